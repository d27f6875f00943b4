//! Records one line for each event of a run. This takes longer than the run itself,
//! so it is off by default. To see the trace of a failed run, repeat its seed.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::io::Write;

use quorate_raft::{AppendResult, Entry, EntryId, Envelope, LogIndex, Message, Node, NodeId};

/// What happens to the lines of a trace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceMode {
    /// No lines are created.
    Off,
    /// This many of the last lines are kept.
    Tail(usize),
    /// All lines are kept, and also the end of each log whenever it changes.
    All,
    /// Lines are printed at once, and not kept.
    Print,
}

/// The trace of a run.
#[derive(Debug)]
pub(crate) struct Trace {
    mode: TraceMode,
    pub(crate) lines: VecDeque<String>,
    /// The simulated time of the next lines.
    pub(crate) now_ms: u64,
    /// The last entry and the commit index in the latest line about each log.
    logs: BTreeMap<NodeId, (EntryId, LogIndex)>,
}

impl Trace {
    pub(crate) fn new(mode: TraceMode) -> Self {
        Self { mode, lines: VecDeque::new(), now_ms: 0, logs: BTreeMap::new() }
    }

    /// Adds a line with the terms of a member's last entries, which the playground draws.
    pub(crate) fn log_of(&mut self, node: &Node) {
        const ENTRIES_MAX: u64 = 24;
        if self.mode != TraceMode::All {
            return;
        }
        let quorate_raft::Status { id, last, commit, .. } = node.status();
        if self.logs.insert(id, (last, commit)) != Some((last, commit)) {
            let shown = last.index.0.saturating_sub(ENTRIES_MAX) + 1..=last.index.0;
            let terms =
                Vec::from_iter(shown.filter_map(|index| Some(node.term_at(LogIndex(index))?.0)));
            self.line(format_args!(
                "{id} has terms {terms:?} up to {}, commit {commit}",
                last.index
            ));
        }
    }

    /// Adds a line. The text is formatted only if the trace is on.
    pub(crate) fn line(&mut self, text: fmt::Arguments<'_>) {
        let lines_max = match self.mode {
            TraceMode::Off => return,
            TraceMode::Print => {
                // A reader that closes the pipe, such as `head`, does not end the run.
                let _ = writeln!(std::io::stdout(), "t={} {text}", self.now_ms);
                return;
            }
            TraceMode::Tail(lines_max) => lines_max,
            TraceMode::All => usize::MAX,
        };
        if self.lines.len() >= lines_max {
            self.lines.pop_front();
        }
        self.lines.push_back(format!("t={} {text}", self.now_ms));
    }
}

/// Returns a checksum of a trace, to compare runs.
pub fn checksum(lines: &[String]) -> u64 {
    fnv(lines.iter().flat_map(|line| line.bytes().chain(*b"\n")))
}

/// FNV-1a with 64 bits: the same on every machine, but not safe against adversaries.
fn fnv(bytes: impl IntoIterator<Item = u8>) -> u64 {
    const OFFSET: u64 = 0xcbf2_9ce4_8422_2325;
    const PRIME: u64 = 0x0000_0100_0000_01b3;
    bytes.into_iter().fold(OFFSET, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(PRIME))
}

/// Formats a message for the trace.
pub(crate) struct Shown<'a>(pub(crate) &'a Envelope);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let yes = |granted: &bool| if *granted { "yes" } else { "no" };
        write!(f, "T{} ", self.0.term)?;
        match &self.0.message {
            Message::PreVoteRequest { campaign_term, last } => {
                write!(f, "PreVote for T{campaign_term} last {last}")
            }
            Message::PreVoteResponse { campaign_term, granted } => {
                write!(f, "PreVoteAnswer for T{campaign_term} {}", yes(granted))
            }
            Message::VoteRequest { last, transfer } => {
                write!(f, "Vote last {last}{}", if *transfer { " (transfer)" } else { "" })
            }
            Message::VoteResponse { granted } => write!(f, "VoteAnswer {}", yes(granted)),
            Message::AppendRequest { sequence, previous, entries, commit } => {
                let entries = Run::new(entries.first(), entries.last());
                write!(f, "Append #{sequence} after {previous} {entries} commit {commit}")
            }
            report if let Some(fitness) = report.reported_fitness() => {
                write!(f, "Fitness {fitness:?}")
            }
            Message::AppendResponse { sequence, result } => match result {
                AppendResult::Accepted { matched } => {
                    write!(f, "AppendAnswer #{sequence} matched {matched}")
                }
                AppendResult::Rejected { previous, hint } => {
                    write!(f, "AppendAnswer #{sequence} no {previous}, perhaps {hint}")
                }
            },
            Message::Heartbeat { sequence, commit } => {
                write!(f, "Heartbeat #{sequence} commit {commit}")
            }
            Message::HeartbeatResponse { sequence } => write!(f, "HeartbeatAnswer #{sequence}"),
            Message::InstallSnapshot { snapshot } => write!(f, "Snapshot {}", snapshot.last),
            Message::SnapshotResponse { snapshot, matched } => {
                write!(f, "SnapshotAnswer {snapshot} matched {matched}")
            }
            Message::ReadRequest { read } => write!(f, "Read {:x}", read.0),
            Message::ReadResponse { read, index: Some(index) } => {
                write!(f, "ReadAnswer {:x} at {index}", read.0)
            }
            Message::ReadResponse { read, index: None } => write!(f, "ReadAnswer {:x} no", read.0),
            Message::Forward { proposals } => write!(f, "Forward {} proposals", proposals.len()),
            Message::ForwardChange { change, .. } => write!(f, "ForwardChange {:?}", change.steps),
            Message::ForwardRefused { requests, reason } => {
                write!(f, "ForwardRefused {} proposals: {reason:?}", requests.len())
            }
            Message::TimeoutNow => f.write_str("TimeoutNow"),
        }
    }
}

/// The first and the last of consecutive entries.
pub(crate) struct Run(Option<(EntryId, EntryId)>);

impl Run {
    pub(crate) fn new(first: Option<&Entry>, last: Option<&Entry>) -> Self {
        Self(first.zip(last).map(|(first, last)| (first.id, last.id)))
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            None => f.write_str("[]"),
            Some((only, last)) if only == last => write!(f, "[{only}]"),
            Some((first, last)) => write!(f, "[{first}..{last}]"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tail_keeps_the_last_lines() {
        let mut trace = Trace::new(TraceMode::Tail(2));
        for number in 0..4 {
            trace.now_ms = number;
            trace.line(format_args!("line {number}"));
        }
        assert_eq!(trace.lines, ["t=2 line 2", "t=3 line 3"]);
    }

    #[test]
    fn checksums_differ_where_lines_do() {
        let lines = |text: &[&str]| text.iter().map(|&line| line.to_owned()).collect::<Vec<_>>();
        assert_ne!(checksum(&lines(&["ab", "c"])), checksum(&lines(&["a", "bc"])));
        assert_eq!(checksum(&lines(&["ab", "c"])), checksum(&lines(&["ab", "c"])));
    }
}
