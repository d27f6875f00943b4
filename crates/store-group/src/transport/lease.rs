//! Encodes the lease messages of `store.proto` as notices, and decodes them.

use prost::Message as _;
use quorate_kv::{LeaseAnswer, LeaseId, LeaseMessage, LeaseRefusal, LeaseRequest, LeaseTime};
use quorate_net::transport::{CodecError, Notice, NoticeKind, for_each_part};

use crate::proto as wire;
use wire::lease_answer::Outcome;

/// The number of `LeaseRequest.leases` and of `LeaseAnswer.times`.
const LIST_FIELD: u32 = 3;

pub(super) fn encode(message: &LeaseMessage) -> Notice {
    let (kind, body) = match message {
        &LeaseMessage::Request(LeaseRequest { sequence, renew, ref leases }) => {
            let leases = leases.iter().map(|lease| lease.0).collect();
            (NoticeKind::Request, wire::LeaseRequest { sequence, renew, leases }.encode_to_vec())
        }
        LeaseMessage::Answer(answer) => {
            (NoticeKind::Answer, answer_to_wire(answer).encode_to_vec())
        }
    };
    Notice { kind, body: body.into() }
}

/// Decodes a message with at most `leases_max` leases. They are counted first: decoded, a time takes
/// many times its length.
pub(super) fn decode(notice: Notice, leases_max: usize) -> Result<LeaseMessage, CodecError> {
    let (Notice { kind, body }, mut leases) = (notice, 0);
    for_each_part(&body, |field, part| {
        leases += match kind {
            _ if field != LIST_FIELD => 0,
            // One field holds all leases, as numbers of fixed size.
            NoticeKind::Request => part.len() / size_of::<i64>(),
            NoticeKind::Answer => 1,
        };
        if leases > leases_max { Err(CodecError::TooMany { limit: leases_max }) } else { Ok(()) }
    })?;
    match kind {
        NoticeKind::Request => {
            let wire::LeaseRequest { sequence, renew, leases } = wire::LeaseRequest::decode(body)?;
            let leases = leases.into_iter().map(LeaseId).collect();
            Ok(LeaseMessage::Request(LeaseRequest { sequence, renew, leases }))
        }
        NoticeKind::Answer => answer_from_wire(wire::LeaseAnswer::decode(body)?),
    }
}

fn answer_to_wire(answer: &LeaseAnswer) -> wire::LeaseAnswer {
    let time_to_wire = |time: &Option<LeaseTime>| {
        let time = time.unwrap_or(LeaseTime { ttl_seconds: 0, remaining_ms: 0 });
        wire::LeaseTime { ttl_seconds: time.ttl_seconds, remaining_ms: time.remaining_ms }
    };
    let (outcome, times) = match &answer.outcome {
        Ok(times) => (Outcome::Done, times.iter().map(time_to_wire).collect()),
        Err(LeaseRefusal::NotLeader) => (Outcome::NotLeader, Vec::new()),
        Err(LeaseRefusal::Overload) => (Outcome::Overload, Vec::new()),
    };
    wire::LeaseAnswer { sequence: answer.sequence, outcome: outcome.into(), times }
}

fn answer_from_wire(answer: wire::LeaseAnswer) -> Result<LeaseMessage, CodecError> {
    let time_from_wire = |time: wire::LeaseTime| {
        let wire::LeaseTime { ttl_seconds, remaining_ms } = time;
        // Every lease has a positive TTL; 0 stands for a lease that does not exist.
        (ttl_seconds > 0).then_some(LeaseTime { ttl_seconds, remaining_ms })
    };
    let outcome = match Outcome::try_from(answer.outcome) {
        Ok(Outcome::Done) => Ok(answer.times.into_iter().map(time_from_wire).collect()),
        Ok(Outcome::NotLeader) => Err(LeaseRefusal::NotLeader),
        Ok(Outcome::Overload) => Err(LeaseRefusal::Overload),
        Ok(Outcome::Unspecified) | Err(_) => {
            let (what, value) = ("lease request outcome", answer.outcome);
            return Err(CodecError::UnknownValue { what, value });
        }
    };
    Ok(LeaseMessage::Answer(LeaseAnswer { sequence: answer.sequence, outcome }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ITEMS_MAX: usize = 10;

    fn messages() -> Vec<LeaseMessage> {
        let time = LeaseTime { ttl_seconds: 60, remaining_ms: 59_999 };
        let outcomes = [
            Ok(vec![Some(time), None]),
            Ok(Vec::new()),
            Err(LeaseRefusal::NotLeader),
            Err(LeaseRefusal::Overload),
        ];
        let answers =
            outcomes.map(|outcome| LeaseMessage::Answer(LeaseAnswer { sequence: 7, outcome }));
        let leases = vec![LeaseId(1), LeaseId(-1), LeaseId(i64::MAX)];
        let requests = [(true, leases), (false, Vec::new())].map(|(renew, leases)| {
            LeaseMessage::Request(LeaseRequest { sequence: u64::MAX, renew, leases })
        });
        answers.into_iter().chain(requests).collect()
    }

    #[test]
    fn every_lease_message_is_decoded_as_it_was_encoded() {
        for message in messages() {
            assert_eq!(decode(encode(&message), ITEMS_MAX), Ok(message));
        }
    }

    /// Members of other releases read these bytes.
    #[test]
    fn the_encoding_of_lease_messages_is_that_of_earlier_releases() {
        let in_envelope = |Notice { kind, body }| {
            let field = if kind == NoticeKind::Request { 0xF2 } else { 0xFA };
            [&[16, 1, 24, 2, field, 1, body.len() as u8][..], &body].concat()
        };
        let bytes: Vec<u8> = messages().iter().map(encode).flat_map(in_envelope).collect();
        assert_eq!((bytes.len(), crc32c::crc32c(&bytes)), (118, 3_390_253_211));
    }

    #[test]
    fn a_message_with_too_many_leases_is_refused_before_it_is_decoded() {
        let many = 3 * ITEMS_MAX;
        let (sequence, renew, leases) = (1, true, vec![LeaseId(1); many]);
        let request = LeaseMessage::Request(LeaseRequest { sequence, renew, leases });
        let answer = LeaseMessage::Answer(LeaseAnswer { sequence, outcome: Ok(vec![None; many]) });
        for message in [request, answer] {
            let refused = decode(encode(&message), ITEMS_MAX);
            assert_eq!(refused, Err(CodecError::TooMany { limit: ITEMS_MAX }));
        }
    }

    #[test]
    fn damaged_bytes_never_panic() {
        for message in messages() {
            let Notice { kind, body } = encode(&message);
            let bytes = body.to_vec();
            for at in 0..bytes.len() {
                let _ = decode(Notice { kind, body: body.slice(..at) }, ITEMS_MAX);
                for value in [0, 1, 0x7f, 0x80, 0xff] {
                    let mut damaged = bytes.clone();
                    damaged[at] = value;
                    let _ = decode(Notice { kind, body: damaged.into() }, ITEMS_MAX);
                }
            }
        }
    }
}
