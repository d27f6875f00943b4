//! Members connected by loopback sockets, and connections that must be refused.

mod large;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use quorate_raft::{Configuration, Envelope, GroupId, LogIndex, Member, Message, NodeId, Term};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::frame::write;
use super::handshake::{ANSWER_BYTES, Accepted, Hello, Purpose, Refusal, VERSION, decode_answer};
use super::*;
use crate::description::Description;
use crate::identity::Incarnation;
use crate::url::Url;

const CLUSTER: u64 = 0xC1;
const US: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
/// The answer of commit a857804, which supports one connection for messages.
pub(super) const EARLIER: Accepted = Accepted { latest: 0, purposes: 0 };
/// Only a failing test waits this long.
const PATIENCE: Duration = Duration::from_secs(20);

#[derive(Debug, PartialEq)]
enum Arrived {
    Message(Envelope),
    Unreachable(NodeId),
    Reborn(NodeId),
    Disowned,
    Fenced,
    Configuration(Configuration),
}

struct Channel(mpsc::UnboundedSender<Arrived>);

impl Inbox for Channel {
    fn deliver(&self, envelope: Envelope) {
        let _ = self.0.send(Arrived::Message(envelope));
    }

    fn unreachable(&self, peer: NodeId) {
        let _ = self.0.send(Arrived::Unreachable(peer));
    }

    fn reborn(&self, peer: NodeId) {
        let _ = self.0.send(Arrived::Reborn(peer));
    }

    fn disowned(&self) {
        let _ = self.0.send(Arrived::Disowned);
    }

    fn fenced(&self) {
        let _ = self.0.send(Arrived::Fenced);
    }

    fn configuration_received(&self, configuration: Configuration) {
        let _ = self.0.send(Arrived::Configuration(configuration));
    }

    fn snapshot_advanced(&self, _to: NodeId) {}

    fn snapshot_sent(&self, _to: NodeId, _delivery: Delivery) {}

    fn snapshot_offered(&self, _offer: &SnapshotOffer) -> Admission {
        Admission::Unwanted
    }
}

/// A member under test.
struct TestMember {
    port: u16,
    arrived: mpsc::UnboundedReceiver<Arrived>,
    transport: PeerTransport,
}

async fn listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a free port");
    let port = listener.local_addr().expect("its address").port();
    (listener, port)
}

/// A configuration of the member itself and its peers, each at a port of this machine.
pub(super) fn members_at(own: NodeId, peers: &[(NodeId, u16)]) -> Configuration {
    let mut configuration = Configuration::of_voters([own]);
    for &(peer, port) in peers {
        let peer_urls = vec![Url::new("127.0.0.1", port)];
        let context = Description { peer_urls, ..Description::default() }.encode();
        configuration.voters.insert(peer);
        configuration.members.insert(peer, Member { incarnation: 0, context });
    }
    configuration
}

/// A member `id` on `listener` whose only peer is `peer` at `peer_port`.
fn member_on(listener: TcpListener, id: NodeId, peer: NodeId, peer_port: u16) -> TestMember {
    let port = listener.local_addr().expect("its address").port();
    let (sender, arrived) = mpsc::unbounded_channel();
    let inbox: Arc<dyn Inbox> = Arc::new(Channel(sender));
    let identity = PeerIdentity { cluster: CLUSTER, member: id, incarnation: Incarnation(id.0) };
    let config = TransportConfig { reconnect_ms_min: 1, ..TransportConfig::default() };
    let members = members_at(id, &[(peer, peer_port)]);
    let transport = PeerTransport::start(
        &config,
        &Links::default(),
        identity,
        &members,
        vec![PeerListener { listener: listener.into(), tls: None }],
        &inbox,
    );
    TestMember { port, arrived, transport }
}

/// A member whose peer does not exist.
async fn lone_member() -> TestMember {
    let (closed, closed_port) = listener().await;
    drop(closed);
    let (listener, _) = listener().await;
    member_on(listener, US, PEER, closed_port)
}

fn envelope(from: NodeId, to: NodeId, sequence: u64) -> Envelope {
    let message = Message::Heartbeat { sequence, commit: LogIndex(0) };
    Envelope { group: GroupId(0), from, to, term: Term(1), message }
}

fn hello() -> Hello {
    let purpose = Purpose::Messages;
    Hello {
        version: VERSION,
        purpose,
        cluster: CLUSTER,
        sender: PEER,
        incarnation: Incarnation(7),
        receiver: US,
        configuration: 0,
    }
}

/// Connects to the member and sends the Hello. Returns the connection and the member's verdict.
async fn greet(port: u16, hello: &Hello) -> (TcpStream, Result<(), Refusal>) {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).await.expect("it listens");
    stream.write_all(&hello.encode()).await.expect("it hears");
    let mut answer = [0; ANSWER_BYTES];
    stream.read_exact(&mut answer).await.expect("it answers");
    let verdict = decode_answer(&answer).expect("in our language").map(|_latest| ());
    (stream, verdict)
}

/// Waits until the other side closes, and returns the bytes it sent before.
async fn rest(stream: &mut TcpStream) -> Vec<u8> {
    let mut rest = Vec::new();
    // A reset is a close too.
    let closed = tokio::time::timeout(PATIENCE, stream.read_to_end(&mut rest)).await;
    assert!(closed.is_ok(), "the connection is still open");
    rest
}

fn framed(envelope: &Envelope) -> Vec<u8> {
    let mut buffer = bytes::BytesMut::new();
    write(&codec::encode(envelope), 1 << 20, &mut buffer).expect("short");
    buffer.to_vec()
}

#[tokio::test]
async fn a_broken_connection_is_reported_and_replaced() {
    let (first, first_port) = listener().await;
    let (second, second_port) = listener().await;
    let mut a = member_on(first, US, PEER, second_port);
    // The test acts as the peer, so that it can break the connection.
    let mut senders = Vec::new();
    for round in 0..2 {
        let (mut stream, _) = second.accept().await.expect("a dials");
        let mut bytes = [0; handshake::HELLO_BYTES];
        stream.read_exact(&mut bytes).await.expect("a Hello");
        let hello = Hello::decode(&bytes).expect("a good one");
        assert_eq!(
            (hello.sender, hello.receiver, hello.incarnation),
            (US, PEER, Incarnation(US.0))
        );
        stream.write_all(&handshake::encode_answer(Ok(EARLIER))).await.expect("accepted");
        let mut buffer = bytes::BytesMut::new();
        // Messages are dropped until the connection is up, so they are sent until one arrives.
        let mut sequence = 10 * round;
        let payload = loop {
            sequence += 1;
            a.transport.send(vec![envelope(US, PEER, sequence), envelope(US, NodeId(9), 0)]);
            tokio::select! {
                read = stream.read_buf(&mut buffer) => {
                    assert_ne!(read.expect("open"), 0);
                    if let Some(payload) = frame::read(&mut buffer, 1 << 20).expect("good") {
                        break payload;
                    }
                }
                () = tokio::task::yield_now() => {}
            }
        };
        let codec::Received::Raft(message) = codec::decode(payload, 1).expect("a message") else {
            panic!("no notice was sent")
        };
        senders.push(message.from);
        drop(stream);
        assert_eq!(a.arrived.recv().await, Some(Arrived::Unreachable(PEER)));
    }
    assert_eq!(senders, [US, US]);
    assert_eq!(a.port, first_port);
}

#[tokio::test]
async fn a_message_arrives_at_the_other_member() {
    let (first, first_port) = listener().await;
    let (second, second_port) = listener().await;
    let mut a = member_on(first, US, PEER, second_port);
    let b = member_on(second, PEER, US, first_port);
    loop {
        b.transport.send(vec![envelope(PEER, US, 1)]);
        tokio::select! {
            arrived = a.arrived.recv() => {
                assert_eq!(arrived, Some(Arrived::Message(envelope(PEER, US, 1))));
                return;
            }
            () = tokio::task::yield_now() => {}
        }
    }
}

#[tokio::test]
async fn every_refusal_has_its_reason() {
    let member = lone_member().await;
    let cases = [
        (Hello { cluster: 0xC2, ..hello() }, Refusal::WrongCluster { theirs: CLUSTER }),
        (Hello { receiver: NodeId(3), ..hello() }, Refusal::WrongMember { theirs: US.0 }),
        (Hello { sender: NodeId(3), ..hello() }, Refusal::UnknownSender { committed: 0 }),
        (
            Hello { version: VERSION + 1, ..hello() },
            Refusal::NewerVersion { theirs: VERSION.into() },
        ),
        (Hello { version: 1, ..hello() }, Refusal::OlderVersion { theirs: VERSION.into() }),
    ];
    for (hello, refusal) in cases {
        let (mut stream, verdict) = greet(member.port, &hello).await;
        assert_eq!(verdict, Err(refusal));
        assert!(rest(&mut stream).await.is_empty());
    }
    let (_stream, verdict) = greet(member.port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    // The same member with another data directory has forgotten its votes.
    let (_stream, verdict) =
        greet(member.port, &Hello { incarnation: Incarnation(8), ..hello() }).await;
    assert_eq!(verdict, Err(Refusal::OtherIncarnation { theirs: 7 }));
}

#[tokio::test]
async fn another_protocol_gets_no_answer() {
    let member = lone_member().await;
    for words in [&b"GET / HTTP/1.0\r\n\r\n"[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        let mut stream = TcpStream::connect(("127.0.0.1", member.port)).await.expect("it listens");
        stream.write_all(words).await.expect("it hears");
        assert!(rest(&mut stream).await.is_empty());
    }
}

#[tokio::test]
async fn a_bad_frame_ends_the_connection_after_the_messages_before_it() {
    let mut member = lone_member().await;
    let good = framed(&envelope(PEER, US, 1));
    let flipped = {
        let mut bytes = good.clone();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        bytes
    };
    let mut not_a_message = bytes::BytesMut::new();
    write(b"\xFF\xFF\xFF", 9, &mut not_a_message).expect("short");
    let bad = [
        flipped,
        not_a_message.to_vec(),
        vec![0xFF; 8],
        framed(&envelope(NodeId(3), US, 1)),
        framed(&envelope(PEER, NodeId(3), 1)),
    ];
    for (number, bad) in bad.iter().enumerate() {
        let (mut stream, verdict) = greet(member.port, &hello()).await;
        assert_eq!(verdict, Ok(()));
        let sequence = number as u64;
        stream.write_all(&framed(&envelope(PEER, US, sequence))).await.expect("open");
        let arrived = member.arrived.recv().await;
        assert_eq!(arrived, Some(Arrived::Message(envelope(PEER, US, sequence))));
        stream.write_all(bad).await.expect("open");
        assert!(rest(&mut stream).await.is_empty(), "case {number}");
    }
    assert!(member.arrived.try_recv().is_err(), "no bad frame was delivered");
}

#[tokio::test]
async fn a_new_connection_of_a_peer_ends_its_old_one() {
    let member = lone_member().await;
    let (mut old, _) = greet(member.port, &hello()).await;
    let (_new, verdict) = greet(member.port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    assert!(rest(&mut old).await.is_empty());
}

fn reborn(number: u64) -> Hello {
    let incarnation = Incarnation(0x5152_4200_0000_0000 + number);
    Hello { incarnation, ..hello() }
}

/// A member of a cluster of this size, whose peers do not exist.
async fn member_of(members: u64) -> (u16, mpsc::UnboundedReceiver<Arrived>, PeerTransport) {
    let (listener, port) = listener().await;
    let (sender, arrived) = mpsc::unbounded_channel();
    let inbox: Arc<dyn Inbox> = Arc::new(Channel(sender));
    let identity = PeerIdentity { cluster: CLUSTER, member: US, incarnation: Incarnation(1) };
    let nowhere: Vec<_> = (2..=members).map(|id| (NodeId(id), 1)).collect();
    let members = members_at(US, &nowhere);
    let config = TransportConfig::default();
    (
        port,
        arrived,
        PeerTransport::start(
            &config,
            &Links::default(),
            identity,
            &members,
            vec![PeerListener { listener: listener.into(), tls: None }],
            &inbox,
        ),
    )
}

#[tokio::test]
async fn a_member_that_knows_of_its_data_loss_is_admitted_and_its_earlier_incarnation_is_not() {
    let (port, mut arrived, _transport) = member_of(3).await;
    let (mut before, verdict) = greet(port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    before.write_all(&framed(&envelope(PEER, US, 1))).await.expect("open");
    assert_eq!(arrived.recv().await, Some(Arrived::Message(envelope(PEER, US, 1))));
    // Reported once for each incarnation, however often it connects.
    for (incarnation, is_reported) in [(1, true), (1, false), (2, true)] {
        let (mut stream, verdict) = greet(port, &reborn(incarnation)).await;
        assert_eq!(verdict, Ok(()));
        if is_reported {
            assert_eq!(arrived.recv().await, Some(Arrived::Reborn(PEER)));
        }
        stream.write_all(&framed(&envelope(PEER, US, 2))).await.expect("open");
        assert_eq!(arrived.recv().await, Some(Arrived::Message(envelope(PEER, US, 2))));
    }
    assert!(rest(&mut before).await.is_empty());
    let (_stream, verdict) = greet(port, &hello()).await;
    assert_eq!(verdict, Err(Refusal::OtherIncarnation { theirs: reborn(2).incarnation.0 }));
}

#[tokio::test]
async fn only_a_minority_may_return_without_its_data() {
    // Of five members two are a minority.
    let (port, mut arrived, _transport) = member_of(5).await;
    for (peer, expected) in [(2, Ok(())), (3, Ok(())), (4, Err(Refusal::TooManyReborn))] {
        let hello = Hello { sender: NodeId(peer), ..reborn(peer) };
        let (_stream, verdict) = greet(port, &hello).await;
        assert_eq!(verdict, expected);
        if verdict.is_ok() {
            assert_eq!(arrived.recv().await, Some(Arrived::Reborn(NodeId(peer))));
        }
    }
    // These two may lose it again, and member 4 may return with its data.
    let again = Hello { sender: NodeId(2), ..reborn(9) };
    assert_eq!(greet(port, &again).await.1, Ok(()));
    assert_eq!(greet(port, &Hello { sender: NodeId(4), ..hello() }).await.1, Ok(()));
}

/// The log keeps it across restarts.
#[tokio::test]
async fn only_the_recorded_incarnation_is_admitted() {
    let member = lone_member().await;
    let mut configuration = members_at(US, &[(PEER, 1)]);
    let record = |configuration: &mut Configuration, incarnation| {
        let peer = configuration.members.get_mut(&PEER).expect("a member");
        peer.incarnation = incarnation;
    };
    record(&mut configuration, 7);
    member.transport.configure(&configuration);
    let other = Hello { incarnation: Incarnation(8), ..hello() };
    let (_stream, verdict) = greet(member.port, &other).await;
    assert_eq!(verdict, Err(Refusal::OtherIncarnation { theirs: 7 }));
    let (mut connected, verdict) = greet(member.port, &hello()).await;
    assert_eq!(verdict, Ok(()));
    // A new record ends the connection of another incarnation.
    record(&mut configuration, 8);
    member.transport.configure(&configuration);
    connected.write_all(&framed(&envelope(PEER, US, 1))).await.expect("open");
    assert!(rest(&mut connected).await.is_empty());
    assert_eq!(greet(member.port, &hello()).await.1, Err(Refusal::OtherIncarnation { theirs: 8 }));
    assert_eq!(greet(member.port, &other).await.1, Ok(()));
}

#[tokio::test]
async fn added_members_are_admitted_and_removed_ones_are_not() {
    let member = lone_member().await;
    let third = NodeId(3);
    let (added, added_port) = listener().await;
    let both = members_at(US, &[(PEER, 1), (third, added_port)]);
    let from_third = Hello { sender: third, ..hello() };
    assert_eq!(
        greet(member.port, &from_third).await.1,
        Err(Refusal::UnknownSender { committed: 0 })
    );
    member.transport.configure(&both);
    assert_eq!(greet(member.port, &from_third).await.1, Ok(()));
    let mut added = member_on(added, third, US, member.port);
    let message = envelope(US, third, 1);
    // Dropped until there is a connection.
    while added.arrived.try_recv().ok() != Some(Arrived::Message(message.clone())) {
        member.transport.send(vec![message.clone()]);
        tokio::task::yield_now().await;
    }
    member.transport.configure(&members_at(US, &[(PEER, 1)]));
    assert_eq!(
        greet(member.port, &from_third).await.1,
        Err(Refusal::UnknownSender { committed: 0 })
    );
    assert!(member.transport.connected().contains(&third), "it must learn of its removal");
    // The log of a new member has no configuration yet, so the list from its start stays in use.
    member.transport.configure(&Configuration::default());
    assert_eq!(greet(member.port, &hello()).await.1, Ok(()));
}

#[tokio::test]
async fn a_member_sends_its_list_on_request() {
    let member = lone_member().await;
    assert_eq!(greet(member.port, &hello()).await.1, Ok(()));
    let address = Url::new("127.0.0.1", member.port);
    let roster = ask_roster(&TransportConfig::default(), &Links::default(), &address)
        .await
        .expect("it answers");
    assert_eq!(roster.cluster.0, CLUSTER);
    let incarnations = roster.configuration.members.iter();
    let incarnations: Vec<_> = incarnations.map(|(&id, known)| (id, known.incarnation)).collect();
    // The peer's comes from its connection. It is not recorded yet.
    assert_eq!(incarnations, [(US, 0), (PEER, hello().incarnation.0)]);
}

/// While a new member's log catches up, all members of its configurations may be gone.
#[tokio::test]
async fn members_of_a_received_list_are_admitted_until_the_log_reaches_its_version() {
    let third = NodeId(3);
    let received = Configuration { version: 5, ..members_at(US, &[(third, 1)]) };
    let (listener, port) = listener().await;
    let (sender, _arrived) = mpsc::unbounded_channel();
    let inbox: Arc<dyn Inbox> = Arc::new(Channel(sender));
    let identity = PeerIdentity { cluster: CLUSTER, member: US, incarnation: Incarnation(1) };
    let config = TransportConfig::default();
    let transport = PeerTransport::start(
        &config,
        &Links::default(),
        identity,
        &received,
        vec![PeerListener { listener: listener.into(), tls: None }],
        &inbox,
    );
    let from_third = Hello { sender: third, ..hello() };
    transport.configure(&members_at(US, &[(PEER, 1)]));
    assert_eq!(greet(port, &from_third).await.1, Ok(()));
    assert_eq!(greet(port, &hello()).await.1, Ok(()));
    // A new member with the URLs of a removed one must not take its ID.
    let address = Url::new("127.0.0.1", port);
    let answer = ask_roster(&config, &Links::default(), &address).await.expect("it answers");
    assert!(answer.configuration.members.keys().eq(&[US, third]), "{answer:?}");
    transport.configure(&Configuration { version: 5, ..members_at(US, &[(PEER, 1)]) });
    assert_eq!(greet(port, &from_third).await.1, Err(Refusal::UnknownSender { committed: 0 }));
    assert_eq!(greet(port, &hello()).await.1, Ok(()));
}

/// A member whose log has this configuration.
fn member_knowing(
    listener: TcpListener,
    id: NodeId,
    known: &Configuration,
) -> (PeerTransport, mpsc::UnboundedReceiver<Arrived>) {
    member_linked(
        PeerListener { listener: listener.into(), tls: None },
        &Links::default(),
        id,
        known,
    )
}

fn member_linked(
    listener: PeerListener,
    links: &Links,
    id: NodeId,
    known: &Configuration,
) -> (PeerTransport, mpsc::UnboundedReceiver<Arrived>) {
    let (sender, arrived) = mpsc::unbounded_channel();
    let inbox: Arc<dyn Inbox> = Arc::new(Channel(sender));
    let identity = PeerIdentity { cluster: CLUSTER, member: id, incarnation: Incarnation(id.0) };
    let config = TransportConfig { reconnect_ms_min: 1, ..TransportConfig::default() };
    let transport = PeerTransport::start(&config, links, identity, known, vec![listener], &inbox);
    transport.configure(known);
    (transport, arrived)
}

async fn next(arrived: &mut mpsc::UnboundedReceiver<Arrived>) -> Arrived {
    let next = tokio::time::timeout(PATIENCE, arrived.recv()).await;
    next.expect("something arrives").expect("it is up")
}

/// While the member was away, all members that it knew were replaced. It would refuse the new ones,
/// and its log could never catch up.
#[tokio::test]
async fn a_member_that_missed_changes_receives_the_list_from_a_member_that_it_refuses() {
    let (ahead, ahead_port) = listener().await;
    let (behind, behind_port) = listener().await;
    let gone = 1;
    let old = Configuration { version: 3, ..members_at(PEER, &[(NodeId(9), gone)]) };
    let (lagging, mut at_lagging) = member_knowing(behind, PEER, &old);
    let mut now = members_at(US, &[(PEER, behind_port)]);
    now.version = 7;
    let mut own = now.members[&PEER].clone();
    let peer_urls = vec![Url::new("127.0.0.1", ahead_port)];
    own.context = Description { peer_urls, ..Description::default() }.encode();
    now.members.insert(US, own);
    let (leading, _at_leading) = member_knowing(ahead, US, &now);
    leading.committed(7);
    let received = loop {
        match next(&mut at_lagging).await {
            Arrived::Configuration(received) => break received,
            other => assert_eq!(other, Arrived::Unreachable(NodeId(9))),
        }
    };
    assert_eq!((received.version, received.members.contains_key(&US)), (7, true));
    lagging.configuration_received(received);
    let message = envelope(US, PEER, 1);
    loop {
        leading.send(vec![message.clone()]);
        match at_lagging.try_recv() {
            Ok(Arrived::Message(arrived)) => break assert_eq!(arrived, message),
            // The list may have been sent again.
            Ok(_) | Err(_) => tokio::task::yield_now().await,
        }
    }
    while lagging.connected() != [US] {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_later_committed_configuration_ends_a_membership() {
    let (removed, removed_port) = listener().await;
    let (staying, staying_port) = listener().await;
    let mut before = members_at(PEER, &[(US, staying_port)]);
    before.version = 3;
    let after = Configuration { version: 4, ..members_at(US, &[(NodeId(9), 1)]) };
    let (staying, _at_staying) = member_knowing(staying, US, &after);
    let (_removed, mut at_removed) = member_knowing(removed, PEER, &before);
    // An uncommitted configuration may be replaced.
    let from_removed = Hello { configuration: 3, ..hello() };
    let verdict = greet(staying_port, &from_removed).await.1;
    assert_eq!(verdict, Err(Refusal::UnknownSender { committed: 0 }));
    staying.committed(4);
    assert_eq!(next(&mut at_removed).await, Arrived::Disowned);
    // The removed member still accepts a list, even from a member that it does not know.
    let list = Hello { configuration: 5, purpose: Purpose::Tell, sender: NodeId(9), ..hello() };
    assert_eq!(greet(removed_port, &Hello { receiver: PEER, ..list }).await.1, Ok(()));
}

/// A failure to connect to another URL of the peer must not hide the refusal.
#[tokio::test]
async fn a_refusal_at_one_url_of_a_peer_counts() {
    let (staying, staying_port) = listener().await;
    let (removed, _) = listener().await;
    let (closed, closed_port) = listener().await;
    drop(closed);
    let mut before = Configuration { version: 3, ..members_at(PEER, &[(US, staying_port)]) };
    let peer_urls =
        [closed_port, staying_port, closed_port].map(|port| Url::new("127.0.0.1", port));
    let context = Description { peer_urls: peer_urls.into(), ..Description::default() }.encode();
    before.members.insert(US, Member { incarnation: 0, context });
    let after = Configuration { version: 4, ..members_at(US, &[]) };
    let (staying, _at_staying) = member_knowing(staying, US, &after);
    staying.committed(4);
    let (_removed, mut at_removed) = member_knowing(removed, PEER, &before);
    assert_eq!(next(&mut at_removed).await, Arrived::Disowned);
}

#[tokio::test]
async fn after_a_recovery_earlier_members_get_another_refusal_than_later_ones() {
    let (listener, port) = listener().await;
    let recovered = Configuration { version: (1 << 32) | 1, ..members_at(US, &[]) };
    let (transport, _arrived) = member_knowing(listener, US, &recovered);
    transport.committed(recovered.version);
    let before = Hello { configuration: 40, ..hello() };
    assert_eq!(greet(port, &before).await.1, Err(Refusal::Recovered { theirs: 1 }));
    let since = Hello { configuration: (1 << 32) | 2, ..hello() };
    let committed = recovered.version;
    assert_eq!(greet(port, &since).await.1, Err(Refusal::UnknownSender { committed }));
}
