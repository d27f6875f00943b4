//! Encodes and decodes the reasons for which a leader refuses forwarded proposals and changes.

use quorate_raft::{ChangeRefusal, DropReason, Message, NodeId, RequestId};

use super::entry::{request_id_from_wire, request_id_to_wire};
use super::{CodecError, required, wire};

pub(super) fn to_wire(requests: &[RequestId], reason: DropReason) -> wire::ForwardRefused {
    use wire::forward_refused::Reason;
    let (mut leader, mut change) = (None, None);
    let reason = match reason {
        DropReason::NoLeader => Reason::NoLeader,
        DropReason::Overload => Reason::Overload,
        DropReason::Transfer => Reason::Transfer,
        DropReason::TooLarge => Reason::TooLarge,
        DropReason::NotLeader { leader: known } => {
            leader = known.map(|leader| leader.0);
            Reason::NotLeader
        }
        DropReason::Change(refusal) => {
            change = Some(change_to_wire(refusal));
            Reason::Change
        }
        DropReason::Stopping => Reason::Stopping,
    };
    let requests = requests.iter().copied().map(request_id_to_wire).collect();
    wire::ForwardRefused { requests, reason: reason.into(), leader, change }
}

pub(super) fn from_wire(refused: wire::ForwardRefused) -> Result<Message, CodecError> {
    let reason = reason_from_wire(refused.reason, refused.leader, refused.change)?;
    let requests = refused.requests.into_iter().map(request_id_from_wire).collect();
    Ok(Message::ForwardRefused { requests, reason })
}

fn reason_from_wire(
    reason: i32,
    leader: Option<u64>,
    change: Option<wire::ChangeRefusal>,
) -> Result<DropReason, CodecError> {
    use wire::forward_refused::Reason;
    Ok(match Reason::try_from(reason) {
        Ok(Reason::NoLeader) => DropReason::NoLeader,
        Ok(Reason::Overload) => DropReason::Overload,
        Ok(Reason::Transfer) => DropReason::Transfer,
        Ok(Reason::TooLarge) => DropReason::TooLarge,
        Ok(Reason::NotLeader) => DropReason::NotLeader { leader: leader.map(NodeId) },
        Ok(Reason::Change) => {
            let change = required(change, "refusal of its change")?;
            DropReason::Change(change_from_wire(change)?)
        }
        Ok(Reason::Stopping) => DropReason::Stopping,
        Ok(Reason::Unspecified) | Err(_) => {
            return Err(CodecError::UnknownValue { what: "refusal reason", value: reason });
        }
    })
}

fn change_to_wire(refusal: ChangeRefusal) -> wire::ChangeRefusal {
    use wire::change_refusal::Kind;
    let (kind, number) = match refusal {
        ChangeRefusal::NotReady => (Kind::NotReady, 0),
        ChangeRefusal::Pending => (Kind::Pending, 0),
        ChangeRefusal::Outdated { in_force } => (Kind::Outdated, in_force),
        ChangeRefusal::Unchanged => (Kind::Unchanged, 0),
        ChangeRefusal::NoVoters => (Kind::NoVoters, 0),
        ChangeRefusal::TooMany => (Kind::TooMany, 0),
        ChangeRefusal::Member(id) => (Kind::Member, id.0),
        ChangeRefusal::NotMember(id) => (Kind::NotMember, id.0),
        ChangeRefusal::NotLearner(id) => (Kind::NotLearner, id.0),
        ChangeRefusal::NotVoter(id) => (Kind::NotVoter, id.0),
        ChangeRefusal::NotCaughtUp(id) => (Kind::NotCaughtUp, id.0),
    };
    wire::ChangeRefusal { kind: kind.into(), number }
}

fn change_from_wire(refusal: wire::ChangeRefusal) -> Result<ChangeRefusal, CodecError> {
    use wire::change_refusal::Kind;
    let wire::ChangeRefusal { kind, number } = refusal;
    let id = NodeId(number);
    Ok(match Kind::try_from(kind) {
        Ok(Kind::NotReady) => ChangeRefusal::NotReady,
        Ok(Kind::Pending) => ChangeRefusal::Pending,
        Ok(Kind::Outdated) => ChangeRefusal::Outdated { in_force: number },
        Ok(Kind::Unchanged) => ChangeRefusal::Unchanged,
        Ok(Kind::NoVoters) => ChangeRefusal::NoVoters,
        Ok(Kind::TooMany) => ChangeRefusal::TooMany,
        Ok(Kind::Member) => ChangeRefusal::Member(id),
        Ok(Kind::NotMember) => ChangeRefusal::NotMember(id),
        Ok(Kind::NotLearner) => ChangeRefusal::NotLearner(id),
        Ok(Kind::NotVoter) => ChangeRefusal::NotVoter(id),
        Ok(Kind::NotCaughtUp) => ChangeRefusal::NotCaughtUp(id),
        Ok(Kind::Unspecified) | Err(_) => {
            return Err(CodecError::UnknownValue { what: "refusal of a change", value: kind });
        }
    })
}
