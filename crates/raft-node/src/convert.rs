//! Converts between the paper's two RPCs and the core's messages. The API's numbers are signed and
//! short. Numbers that do not fit are refused in both directions.

use std::sync::Arc;

use quorate_raft::{
    AppendResult, Entry, EntryId, Envelope, GroupId, LogIndex, Message, NodeId, Payload, RequestId,
    Term,
};
use thiserror::Error;

use super::machine::{MapCommand, Operation};
use crate::proto as wire;

/// The sender and the receiver of a message.
type Between = (NodeId, NodeId);

/// Why a received message is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(super) enum ArgumentError {
    #[error("{field} is {value}, and must not be negative")]
    Negative { field: &'static str, value: i32 },
    #[error("{field} is {value}, and must be at least 1")]
    NotPositive { field: &'static str, value: i32 },
    #[error("unknown operation {value}: 0 is Put, 1 is Delete")]
    UnknownOperation { value: i32 },
    /// `field` must repeat `From`.
    #[error("{field} is {value}, but the message is from {from}")]
    NotTheSender { field: &'static str, value: i32, from: i32 },
}

/// Why the API cannot express a message of the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(super) enum UnsupportedError {
    #[error("{field} is {value}, which is too large for the RaftNode API")]
    TooLarge { field: &'static str, value: u64 },
    #[error("entry {entry} is not a command that the RaftNode API supports")]
    NoCommand { entry: EntryId },
}

fn number(field: &'static str, value: i32) -> Result<u64, ArgumentError> {
    u64::try_from(value).map_err(|_| ArgumentError::Negative { field, value })
}

/// A positive number of milliseconds.
pub(super) fn milliseconds(field: &'static str, value: i32) -> Result<u64, ArgumentError> {
    match u64::try_from(value) {
        Ok(ms) if ms > 0 => Ok(ms),
        _ => Err(ArgumentError::NotPositive { field, value }),
    }
}

pub(super) fn operation(value: i32) -> Result<Operation, ArgumentError> {
    match wire::Operation::try_from(value) {
        Ok(wire::Operation::Put) => Ok(Operation::Put),
        Ok(wire::Operation::Delete) => Ok(Operation::Delete),
        Err(_) => Err(ArgumentError::UnknownOperation { value }),
    }
}

/// `named` is the field that repeats the sender.
fn between(from: i32, to: i32, field: &'static str, named: i32) -> Result<Between, ArgumentError> {
    if named != from {
        return Err(ArgumentError::NotTheSender { field, value: named, from });
    }
    Ok((NodeId(number("From", from)?), NodeId(number("To", to)?)))
}

fn envelope((from, to): Between, term: i32, message: Message) -> Result<Envelope, ArgumentError> {
    Ok(Envelope { group: GroupId(0), from, to, term: Term(number("Term", term)?), message })
}

pub(super) fn vote_request_from_wire(
    args: wire::RequestVoteArgs,
) -> Result<Envelope, ArgumentError> {
    let between = between(args.from, args.to, "CandidateId", args.candidate_id)?;
    let last_term = number("LastLogTerm", args.last_log_term)?;
    let last = EntryId::new(last_term, number("LastLogIndex", args.last_log_index)?);
    envelope(between, args.term, Message::VoteRequest { last, transfer: false })
}

/// The position of an entry in the message defines its index. Entries have no request ID, because
/// only the node that received the proposal needs it.
pub(super) fn append_request_from_wire(
    args: wire::AppendEntriesArgs,
    sequence: u64,
) -> Result<Envelope, ArgumentError> {
    let between = between(args.from, args.to, "LeaderId", args.leader_id)?;
    let previous_term = number("PrevLogTerm", args.prev_log_term)?;
    let previous = EntryId::new(previous_term, number("PrevLogIndex", args.prev_log_index)?);
    let entries = (previous.index.0 + 1..).zip(args.entries).map(|(index, entry)| {
        let id = EntryId::new(number("Term of an entry", entry.term)?, index);
        let (operation, key, value) = (operation(entry.op)?, entry.key, entry.value);
        let data = Arc::from(MapCommand { operation, key, value }.encode());
        Ok(Entry { id, payload: Payload::Command { request: RequestId::default(), data } })
    });
    let entries = entries.collect::<Result<_, ArgumentError>>()?;
    let commit = LogIndex(number("LeaderCommit", args.leader_commit)?);
    envelope(between, args.term, Message::AppendRequest { sequence, previous, entries, commit })
}

fn short(field: &'static str, value: u64) -> Result<i32, UnsupportedError> {
    i32::try_from(value).map_err(|_| UnsupportedError::TooLarge { field, value })
}

/// The fields that all messages share: sender, receiver and term.
fn header((from, to): Between, term: Term) -> Result<(i32, i32, i32), UnsupportedError> {
    Ok((short("From", from.0)?, short("To", to.0)?, short("Term", term.0)?))
}

pub(super) fn vote_request_to_wire(
    between: Between,
    term: Term,
    last: EntryId,
) -> Result<wire::RequestVoteArgs, UnsupportedError> {
    let (from, to, term) = header(between, term)?;
    Ok(wire::RequestVoteArgs {
        from,
        to,
        term,
        candidate_id: from,
        last_log_index: short("LastLogIndex", last.index.0)?,
        last_log_term: short("LastLogTerm", last.term.0)?,
    })
}

pub(super) fn append_request_to_wire(
    between: Between,
    term: Term,
    previous: EntryId,
    entries: &[Entry],
    commit: LogIndex,
) -> Result<wire::AppendEntriesArgs, UnsupportedError> {
    let (from, to, term) = header(between, term)?;
    Ok(wire::AppendEntriesArgs {
        from,
        to,
        term,
        leader_id: from,
        prev_log_index: short("PrevLogIndex", previous.index.0)?,
        prev_log_term: short("PrevLogTerm", previous.term.0)?,
        entries: entries.iter().map(entry_to_wire).collect::<Result<_, _>>()?,
        leader_commit: short("LeaderCommit", commit.0)?,
    })
}

fn entry_to_wire(entry: &Entry) -> Result<wire::LogEntry, UnsupportedError> {
    let no_command = UnsupportedError::NoCommand { entry: entry.id };
    let Payload::Command { data, .. } = &entry.payload else { return Err(no_command) };
    let MapCommand { operation, key, value } = MapCommand::decode(data).map_err(|_| no_command)?;
    let op = match operation {
        Operation::Put => wire::Operation::Put,
        Operation::Delete => wire::Operation::Delete,
    };
    let term = short("Term of an entry", entry.id.term.0)?;
    Ok(wire::LogEntry { term, op: op.into(), key, value })
}

/// Converts the core's answer to a VoteRequest into the reply of its call.
pub(super) fn vote_reply_to_wire(
    answer: &Envelope,
    vote_granted: bool,
) -> Result<wire::RequestVoteReply, UnsupportedError> {
    let (from, to, term) = header((answer.from, answer.to), answer.term)?;
    Ok(wire::RequestVoteReply { from, to, term, vote_granted })
}

/// Converts the core's answer to an AppendRequest into the reply of its call.
pub(super) fn append_reply_to_wire(
    answer: &Envelope,
    result: AppendResult,
) -> Result<wire::AppendEntriesReply, UnsupportedError> {
    let (from, to, term) = header((answer.from, answer.to), answer.term)?;
    let (success, match_index) = match result {
        AppendResult::Accepted { matched } => (true, short("MatchIndex", matched.0)?),
        AppendResult::Rejected { .. } => (false, 0),
    };
    Ok(wire::AppendEntriesReply { from, to, term, success, match_index })
}

/// Converts a peer's reply to this node's VoteRequest.
pub(super) fn vote_reply_from_wire(
    between: Between,
    reply: wire::RequestVoteReply,
) -> Result<Envelope, ArgumentError> {
    envelope(between, reply.term, Message::VoteResponse { granted: reply.vote_granted })
}

/// The parts of an AppendRequest that its reply does not repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Asked {
    pub(super) sequence: u64,
    pub(super) previous: EntryId,
    /// The last index in the request.
    pub(super) last: LogIndex,
}

/// Converts a peer's reply to this node's AppendRequest. The reply cannot match more than the
/// request contained. A rejection only says that the peer lacks `previous`, so the next request
/// begins one entry earlier (paper, section 5.3).
pub(super) fn append_reply_from_wire(
    between: Between,
    Asked { sequence, previous, last }: Asked,
    reply: wire::AppendEntriesReply,
) -> Result<Envelope, ArgumentError> {
    let result = if reply.success {
        let matched = LogIndex(number("MatchIndex", reply.match_index)?);
        AppendResult::Accepted { matched: matched.min(last) }
    } else {
        let hint = EntryId { term: previous.term, index: previous.index.previous() };
        AppendResult::Rejected { previous, hint }
    };
    envelope(between, reply.term, Message::AppendResponse { sequence, result })
}

#[cfg(test)]
mod tests;
