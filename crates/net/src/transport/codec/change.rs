//! Encodes and decodes forwarded membership changes.

use std::sync::Arc;

use bytes::Bytes;
use quorate_raft::{ConfigurationChange, Member, MemberChange, Message, NodeId, RequestId};

use super::entry::{request_id_from_wire, request_id_to_wire};
use super::{CodecError, required, wire};

pub(super) fn forward_to_wire(
    request: RequestId,
    change: &ConfigurationChange,
) -> wire::ForwardChange {
    wire::ForwardChange {
        request: Some(request_id_to_wire(request)),
        change: Some(wire::ConfigurationChange {
            expected: change.expected,
            steps: change.steps.iter().map(step_to_wire).collect(),
            always_joint: change.always_joint,
        }),
    }
}

pub(super) fn forward_from_wire(forward: wire::ForwardChange) -> Result<Message, CodecError> {
    let request = request_id_from_wire(required(forward.request, "request ID for its change")?);
    let change = required(forward.change, "change")?;
    let steps = change.steps.into_iter().map(step_from_wire).collect::<Result<_, _>>()?;
    let (expected, always_joint) = (change.expected, change.always_joint);
    let change = ConfigurationChange { expected, steps, always_joint };
    Ok(Message::ForwardChange { request, change })
}

fn step_to_wire(step: &MemberChange) -> wire::MemberChange {
    use wire::member_change::Kind;
    let no_record = Member::default();
    let (kind, member) = match step {
        MemberChange::AddVoter { member, .. } => (Kind::AddVoter, member),
        MemberChange::AddLearner { member, .. } => (Kind::AddLearner, member),
        MemberChange::Promote { .. } => (Kind::Promote, &no_record),
        MemberChange::Demote { .. } => (Kind::Demote, &no_record),
        MemberChange::Remove { .. } => (Kind::Remove, &no_record),
        MemberChange::Record { member, .. } => (Kind::Record, member),
    };
    let member = wire::Member {
        id: step.member().0,
        incarnation: member.incarnation,
        context: Bytes::from_owner(Arc::clone(&member.context)),
    };
    wire::MemberChange { kind: kind.into(), member: Some(member) }
}

fn step_from_wire(step: wire::MemberChange) -> Result<MemberChange, CodecError> {
    use wire::member_change::Kind;
    let wire::Member { id, incarnation, context } = required(step.member, "member to change")?;
    let (id, member) = (NodeId(id), Member { incarnation, context: Arc::from(context.as_ref()) });
    Ok(match Kind::try_from(step.kind) {
        Ok(Kind::AddVoter) => MemberChange::AddVoter { id, member },
        Ok(Kind::AddLearner) => MemberChange::AddLearner { id, member },
        Ok(Kind::Promote) => MemberChange::Promote { id },
        Ok(Kind::Demote) => MemberChange::Demote { id },
        Ok(Kind::Remove) => MemberChange::Remove { id },
        Ok(Kind::Record) => MemberChange::Record { id, member },
        Ok(Kind::Unspecified) | Err(_) => {
            return Err(CodecError::UnknownValue { what: "change of a member", value: step.kind });
        }
    })
}
