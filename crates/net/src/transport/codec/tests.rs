//! Round trips, the released bytes, and malformed input.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_fuzz::Random;
use quorate_raft::{
    AppendResult, ChangeRefusal, Configuration, ConfigurationChange, DropReason, Entry, EntryId,
    LogIndex, Member, MemberChange, Message, Payload, Proposal, ReadId, RequestId, SnapshotMeta,
};

use super::*;

fn request(sequence: u64) -> RequestId {
    RequestId { member: NodeId(3), boot: u64::MAX, sequence }
}

fn configuration() -> Configuration {
    let mut configuration = Configuration::of_voters([NodeId(1), NodeId(2), NodeId(u64::MAX)]);
    configuration.outgoing.extend([NodeId(1), NodeId(4)]);
    configuration.learners.insert(NodeId(5));
    for id in configuration.replicas() {
        configuration.members.entry(id).or_default().context = Arc::from(&b"where"[..]);
    }
    configuration.members.entry(NodeId(2)).or_default().incarnation = 77;
    configuration.version = 12;
    configuration
}

fn entries() -> Vec<Entry> {
    let data: Arc<[u8]> = Arc::from(&b"command"[..]);
    vec![
        Entry { id: EntryId::new(2, 8), payload: Payload::Empty },
        Entry { id: EntryId::new(2, 9), payload: Payload::Command { request: request(1), data } },
        Entry {
            id: EntryId::new(3, 10),
            payload: Payload::Configuration {
                request: Some(request(6)),
                configuration: configuration().into(),
            },
        },
        Entry {
            id: EntryId::new(3, 11),
            payload: Payload::Command { request: RequestId::default(), data: Arc::default() },
        },
    ]
}

fn refusals() -> Vec<Message> {
    [
        DropReason::NoLeader,
        DropReason::Overload,
        DropReason::Transfer,
        DropReason::TooLarge,
        DropReason::NotLeader { leader: None },
        DropReason::NotLeader { leader: Some(NodeId(0)) },
        DropReason::Stopping,
        DropReason::Change(ChangeRefusal::NotReady),
        DropReason::Change(ChangeRefusal::Pending),
        DropReason::Change(ChangeRefusal::Outdated { in_force: 7 }),
        DropReason::Change(ChangeRefusal::Unchanged),
        DropReason::Change(ChangeRefusal::NoVoters),
        DropReason::Change(ChangeRefusal::TooMany),
        DropReason::Change(ChangeRefusal::Member(NodeId(8))),
        DropReason::Change(ChangeRefusal::NotMember(NodeId(8))),
        DropReason::Change(ChangeRefusal::NotLearner(NodeId(8))),
        DropReason::Change(ChangeRefusal::NotVoter(NodeId(8))),
        DropReason::Change(ChangeRefusal::NotCaughtUp(NodeId(8))),
    ]
    .into_iter()
    .map(|reason| Message::ForwardRefused { requests: vec![request(1), request(2)], reason })
    .collect()
}

fn change() -> ConfigurationChange {
    let (id, member) = (NodeId(9), Member { incarnation: 5, context: Arc::from(&b"at"[..]) });
    let steps = vec![
        MemberChange::AddVoter { id, member: member.clone() },
        MemberChange::AddLearner { id, member: member.clone() },
        MemberChange::Promote { id },
        MemberChange::Demote { id },
        MemberChange::Remove { id },
        MemberChange::Record { id, member },
    ];
    ConfigurationChange { expected: Some(0), steps, always_joint: true }
}

/// Messages of every kind, with every part that has an encoding of its own.
fn messages() -> Vec<Message> {
    let last = EntryId::new(4, 17);
    let mut all = vec![
        Message::PreVoteRequest { campaign_term: Term(5), last },
        Message::PreVoteResponse { campaign_term: Term(5), granted: true },
        Message::VoteRequest { last: EntryId::default(), transfer: true },
        Message::VoteResponse { granted: false },
        Message::VoteResponse { granted: true },
        Message::AppendRequest {
            sequence: 9,
            previous: last,
            entries: entries(),
            commit: LogIndex(16),
        },
        Message::AppendRequest {
            sequence: 0,
            previous: EntryId::default(),
            entries: Vec::new(),
            commit: LogIndex(0),
        },
        Message::AppendResponse {
            sequence: 9,
            result: AppendResult::Accepted { matched: LogIndex(0) },
        },
        Message::AppendResponse {
            sequence: u64::MAX,
            result: AppendResult::Rejected { previous: last, hint: EntryId::new(2, 3) },
        },
        Message::Heartbeat { sequence: 1, commit: LogIndex(u64::MAX) },
        Message::HeartbeatResponse { sequence: 1 },
        Message::InstallSnapshot {
            snapshot: SnapshotMeta { last, configuration: configuration() },
        },
        Message::SnapshotResponse { snapshot: last, matched: LogIndex(20) },
        Message::ReadRequest { read: ReadId(4) },
        Message::ReadResponse { read: ReadId(4), index: None },
        Message::ReadResponse { read: ReadId(4), index: Some(LogIndex(0)) },
        Message::Forward {
            proposals: vec![Proposal { request: request(1), data: Arc::from(&b"x"[..]) }],
        },
        Message::TimeoutNow,
        Message::ForwardChange { request: request(5), change: ConfigurationChange::default() },
        Message::ForwardChange { request: request(5), change: change() },
    ];
    all.extend(refusals());
    all
}

const ITEMS_MAX: usize = 100;

fn decode(bytes: Bytes) -> Result<Envelope, CodecError> {
    match super::decode(bytes, ITEMS_MAX)? {
        Received::Raft(envelope) => Ok(envelope),
        other => panic!("not sent: {other:?}"),
    }
}

fn envelope(message: Message) -> Envelope {
    Envelope { group: GroupId(0), from: NodeId(1), to: NodeId(u64::MAX), term: Term(7), message }
}

#[test]
fn every_message_is_decoded_as_it_was_encoded() {
    for message in messages() {
        let sent = envelope(message);
        assert_eq!(decode(encode(&sent).into()), Ok(sent));
    }
}

/// Members of other releases read these bytes.
#[test]
fn the_encoding_of_every_message_is_that_of_earlier_releases() {
    let bytes: Vec<u8> = messages().into_iter().flat_map(|m| encode(&envelope(m))).collect();
    assert_eq!((bytes.len(), crc32c::crc32c(&bytes)), (1818, 3_583_771_492));
}

/// Members of other releases read these bytes. An empty body is still a notice.
#[test]
fn notices_have_these_bytes() {
    let (from, to) = (NodeId(1), NodeId(2));
    for (kind, body, golden) in [
        (NoticeKind::Request, &[8, 7][..], &[16, 1, 24, 2, 0xF2, 1, 2, 8, 7][..]),
        (NoticeKind::Answer, &[], &[16, 1, 24, 2, 0xFA, 1, 0]),
    ] {
        let notice = Notice { kind, body: Bytes::copy_from_slice(body) };
        assert_eq!(notice_to_wire(from, to, notice.clone()).encode_to_vec(), golden);
        let decoded = super::decode(Bytes::copy_from_slice(golden), ITEMS_MAX);
        assert_eq!(decoded, Ok(Received::Notice { from, to, notice }));
    }
}

fn drawn_configuration(random: &mut Random) -> Configuration {
    let mut number = |end| random.below_u64(end);
    let mut configuration = Configuration::default();
    for _ in 0..number(8) {
        // Numbers of every length, and 0.
        let id = NodeId(number(u64::MAX) >> number(64));
        match number(4) {
            0 => configuration.outgoing.insert(id),
            1 => configuration.learners.insert(id),
            _ => configuration.voters.insert(id),
        };
        let context = (0..number(200)).map(|_| number(256) as u8).collect();
        let incarnation = number(2) * (number(u64::MAX) >> number(64));
        configuration.members.insert(id, Member { incarnation, context });
    }
    configuration.version = number(2) * (number(u64::MAX) >> number(64));
    configuration
}

fn as_protobuf(configuration: &Configuration) -> Vec<u8> {
    let ids = |ids: &BTreeSet<NodeId>| ids.iter().map(|id| id.0).collect();
    let members = configuration.members.iter().map(|(id, member)| wire::Member {
        id: id.0,
        incarnation: member.incarnation,
        context: member.context.to_vec().into(),
    });
    let configuration = wire::Configuration {
        voters: ids(&configuration.voters),
        outgoing: ids(&configuration.outgoing),
        learners: ids(&configuration.learners),
        members: members.collect(),
        version: configuration.version,
    };
    configuration.encode_to_vec()
}

fn from_protobuf(bytes: &[u8]) -> Result<Configuration, CodecError> {
    let decoded = wire::Configuration::decode(bytes).map_err(|_| CodecError::Configuration)?;
    let ids = |ids: Vec<u64>| ids.into_iter().map(NodeId).collect();
    let members = decoded.members.iter().map(|member| {
        let (incarnation, context) = (member.incarnation, Arc::from(&member.context[..]));
        (NodeId(member.id), Member { incarnation, context })
    });
    let mut configuration = Configuration {
        version: decoded.version,
        members: members.collect(),
        voters: ids(decoded.voters),
        outgoing: ids(decoded.outgoing),
        learners: ids(decoded.learners),
    };
    for id in configuration.replicas() {
        configuration.members.entry(id).or_default();
    }
    Ok(configuration)
}

/// `quorate-replica` declares these messages a second time.
#[test]
fn configurations_are_encoded_as_peer_proto_defines() {
    let random = &mut Random::new(7);
    for _ in 0..500 {
        let configuration = drawn_configuration(random);
        let bytes = configuration_to_wire(&configuration).to_vec();
        assert_eq!(bytes, as_protobuf(&configuration));
        assert_eq!(configuration_from_wire(&bytes), Ok(configuration));
        for at in 0..bytes.len().min(100) {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << random.below(8);
            let expected = from_protobuf(&damaged);
            assert_eq!(configuration_from_wire(&damaged), expected, "{damaged:?}");
        }
    }
}

#[test]
fn a_message_with_too_many_items_is_refused_before_it_is_decoded() {
    let lists = [
        |count: usize| {
            let entry = Entry { id: EntryId::default(), payload: Payload::Empty };
            Message::AppendRequest {
                sequence: 1,
                previous: EntryId::default(),
                entries: vec![entry; count],
                commit: LogIndex(0),
            }
        },
        |count| {
            let proposal = Proposal { request: request(1), data: Arc::default() };
            Message::Forward { proposals: vec![proposal; count] }
        },
        |count| Message::ForwardRefused {
            requests: vec![request(1); count],
            reason: DropReason::Overload,
        },
    ];
    for list in lists {
        let most = envelope(list(ITEMS_MAX));
        assert_eq!(decode(encode(&most).into()), Ok(most));
        let bytes = encode(&envelope(list(ITEMS_MAX + 1)));
        assert_eq!(decode(bytes.into()), Err(CodecError::TooMany { limit: ITEMS_MAX }));
    }
}

#[test]
fn fuzz_peer_messages() {
    let samples: Vec<_> = messages().into_iter().map(|it| encode(&envelope(it))).collect();
    quorate_fuzz::fuzz(1, &samples, |input| {
        let decoded = super::decode(Bytes::copy_from_slice(input), ITEMS_MAX);
        let Ok(Received::Raft(envelope)) = decoded else { return decoded.is_ok() };
        assert_eq!(decode(encode(&envelope).into()), Ok(envelope));
        true
    });
}

#[test]
fn errors_name_the_missing_or_unknown_part() {
    let missing = |message: WireMessage| {
        let envelope = wire::Envelope { message: Some(message), ..Default::default() };
        decode(envelope.encode_to_vec().into()).unwrap_err().to_string()
    };
    assert_eq!(
        decode(Bytes::new()).unwrap_err().to_string(),
        "message from peer has no type that this version supports"
    );
    assert_eq!(
        missing(WireMessage::VoteRequest(wire::VoteRequest::default())),
        "message from peer has no entry ID"
    );
    assert_eq!(
        missing(WireMessage::InstallSnapshot(wire::InstallSnapshot::default())),
        "message from peer has no snapshot"
    );
    assert_eq!(
        missing(WireMessage::AppendResponse(wire::AppendResponse::default())),
        "message from peer has no result that this version supports"
    );
    assert_eq!(
        missing(WireMessage::Forward(wire::Forward { proposals: vec![wire::Command::default()] })),
        "message from peer has no request ID for its command"
    );
    for value in [0, 99] {
        let refused = wire::ForwardRefused { reason: value, ..Default::default() };
        assert_eq!(
            missing(WireMessage::ForwardRefused(refused)),
            format!("message from peer has an unknown refusal reason: {value}")
        );
    }
    let garbage = Bytes::from_static(b"GET / HTTP/1.1\r\n\r\n");
    assert!(matches!(decode(garbage), Err(CodecError::Malformed(_))));
}

/// Even if the sender left it out, as `Configuration` requires.
#[test]
fn every_replica_has_a_member_record() {
    let (voters, learners) = (vec![1], vec![2]);
    let sent = wire::Configuration { voters, learners, ..Default::default() };
    let decoded = configuration_from_wire(&sent.encode_to_vec()).expect("valid");
    assert!(decoded.replicas().iter().all(|id| decoded.members.contains_key(id)));
}
