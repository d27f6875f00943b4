//! Encodes and decodes the Raft message in an envelope.

use quorate_raft::{AppendResult, LogIndex, Message, ReadId, SnapshotMeta, Term};

use super::entry::{
    command_to_wire, entry_from_wire, entry_id_from_wire, entry_id_to_wire, entry_to_wire,
    proposal_from_wire,
};
use super::{
    CodecError, WireMessage, change, configuration_from_wire, configuration_to_wire, refusal,
    required, wire,
};
use wire::append_response::{Accepted, Rejected, Result as WireAppendResult};

pub(super) fn to_wire(message: &Message) -> WireMessage {
    match *message {
        Message::PreVoteRequest { campaign_term: Term(campaign_term), last } => {
            let last = entry_id_to_wire(last);
            WireMessage::PreVoteRequest(wire::PreVoteRequest { campaign_term, last })
        }
        Message::PreVoteResponse { campaign_term: Term(campaign_term), granted } => {
            WireMessage::PreVoteResponse(wire::PreVoteResponse { campaign_term, granted })
        }
        Message::VoteRequest { last, transfer } => {
            let last = entry_id_to_wire(last);
            WireMessage::VoteRequest(wire::VoteRequest { last, transfer })
        }
        Message::VoteResponse { granted } => {
            WireMessage::VoteResponse(wire::VoteResponse { granted })
        }
        Message::AppendRequest { sequence, previous, ref entries, commit: LogIndex(commit) } => {
            let previous = entry_id_to_wire(previous);
            let entries = entries.iter().map(entry_to_wire).collect();
            WireMessage::AppendRequest(wire::AppendRequest { sequence, previous, entries, commit })
        }
        Message::AppendResponse { sequence, result } => {
            let result = Some(append_result_to_wire(result));
            WireMessage::AppendResponse(wire::AppendResponse { sequence, result })
        }
        Message::Heartbeat { sequence, commit: LogIndex(commit) } => {
            WireMessage::Heartbeat(wire::Heartbeat { sequence, commit })
        }
        Message::HeartbeatResponse { sequence } => {
            WireMessage::HeartbeatResponse(wire::HeartbeatResponse { sequence })
        }
        Message::InstallSnapshot { ref snapshot } => {
            let last = entry_id_to_wire(snapshot.last);
            let configuration = Some(configuration_to_wire(&snapshot.configuration));
            let snapshot = Some(wire::SnapshotMeta { last, configuration });
            WireMessage::InstallSnapshot(wire::InstallSnapshot { snapshot })
        }
        Message::SnapshotResponse { snapshot, matched: LogIndex(matched) } => {
            let snapshot = entry_id_to_wire(snapshot);
            WireMessage::SnapshotResponse(wire::SnapshotResponse { snapshot, matched })
        }
        Message::ReadRequest { read: ReadId(read) } => {
            WireMessage::ReadRequest(wire::ReadRequest { read })
        }
        Message::ReadResponse { read: ReadId(read), index } => {
            let index = index.map(|index| index.0);
            WireMessage::ReadResponse(wire::ReadResponse { read, index })
        }
        Message::Forward { ref proposals } => {
            let proposals = proposals.iter().map(|p| command_to_wire(p.request, &p.data)).collect();
            WireMessage::Forward(wire::Forward { proposals })
        }
        Message::ForwardChange { request, ref change } => {
            WireMessage::ForwardChange(change::forward_to_wire(request, change))
        }
        Message::ForwardRefused { ref requests, reason } => {
            WireMessage::ForwardRefused(refusal::to_wire(requests, reason))
        }
        Message::TimeoutNow => WireMessage::TimeoutNow(wire::TimeoutNow {}),
    }
}

pub(super) fn from_wire(message: Option<WireMessage>) -> Result<Message, CodecError> {
    let unsupported = CodecError::Missing { part: "type that this version supports" };
    Ok(match message.ok_or(unsupported.clone())? {
        WireMessage::PreVoteRequest(m) => Message::PreVoteRequest {
            campaign_term: Term(m.campaign_term),
            last: entry_id_from_wire(m.last)?,
        },
        WireMessage::PreVoteResponse(m) => {
            Message::PreVoteResponse { campaign_term: Term(m.campaign_term), granted: m.granted }
        }
        WireMessage::VoteRequest(m) => {
            Message::VoteRequest { last: entry_id_from_wire(m.last)?, transfer: m.transfer }
        }
        WireMessage::VoteResponse(m) => Message::VoteResponse { granted: m.granted },
        WireMessage::AppendRequest(m) => Message::AppendRequest {
            sequence: m.sequence,
            previous: entry_id_from_wire(m.previous)?,
            entries: m.entries.into_iter().map(entry_from_wire).collect::<Result<_, _>>()?,
            commit: LogIndex(m.commit),
        },
        WireMessage::AppendResponse(m) => Message::AppendResponse {
            sequence: m.sequence,
            result: append_result_from_wire(m.result)?,
        },
        WireMessage::Heartbeat(m) => {
            Message::Heartbeat { sequence: m.sequence, commit: LogIndex(m.commit) }
        }
        WireMessage::HeartbeatResponse(m) => Message::HeartbeatResponse { sequence: m.sequence },
        WireMessage::InstallSnapshot(m) => {
            let snapshot = required(m.snapshot, "snapshot")?;
            let last = entry_id_from_wire(snapshot.last)?;
            let configuration = required(snapshot.configuration, "snapshot configuration")?;
            let configuration = configuration_from_wire(&configuration)?;
            Message::InstallSnapshot { snapshot: SnapshotMeta { last, configuration } }
        }
        WireMessage::SnapshotResponse(m) => Message::SnapshotResponse {
            snapshot: entry_id_from_wire(m.snapshot)?,
            matched: LogIndex(m.matched),
        },
        WireMessage::ReadRequest(m) => Message::ReadRequest { read: ReadId(m.read) },
        WireMessage::ReadResponse(m) => {
            Message::ReadResponse { read: ReadId(m.read), index: m.index.map(LogIndex) }
        }
        WireMessage::Forward(m) => Message::Forward {
            proposals: m.proposals.iter().map(proposal_from_wire).collect::<Result<_, _>>()?,
        },
        WireMessage::ForwardChange(m) => change::forward_from_wire(m)?,
        WireMessage::ForwardRefused(m) => refusal::from_wire(m)?,
        WireMessage::TimeoutNow(wire::TimeoutNow {}) => Message::TimeoutNow,
        WireMessage::RequestNotice(_)
        | WireMessage::AnswerNotice(_)
        | WireMessage::Claim(_)
        | WireMessage::HostedNotice(_) => {
            return Err(unsupported);
        }
    })
}

fn append_result_to_wire(result: AppendResult) -> WireAppendResult {
    match result {
        AppendResult::Accepted { matched: LogIndex(matched) } => {
            WireAppendResult::Accepted(Accepted { matched })
        }
        AppendResult::Rejected { previous, hint } => {
            let (previous, hint) = (entry_id_to_wire(previous), entry_id_to_wire(hint));
            WireAppendResult::Rejected(Rejected { previous, hint })
        }
    }
}

fn append_result_from_wire(result: Option<WireAppendResult>) -> Result<AppendResult, CodecError> {
    Ok(match required(result, "result that this version supports")? {
        WireAppendResult::Accepted(accepted) => {
            AppendResult::Accepted { matched: LogIndex(accepted.matched) }
        }
        WireAppendResult::Rejected(rejected) => AppendResult::Rejected {
            previous: entry_id_from_wire(rejected.previous)?,
            hint: entry_id_from_wire(rejected.hint)?,
        },
    })
}
