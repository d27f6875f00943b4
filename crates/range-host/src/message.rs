//! What the hosts of two nodes say to each other.

use bytes::Bytes;
use quorate_raft::{Configuration, Entry, EntryId, EntryIds, Envelope, LogIndex, Term};
use quorate_range_placement::RangeId;
use quorate_replica::repair::LogAnswer;
use serde::{Deserialize, Serialize};

use crate::record::Record;

/// Marks the description of a replica's [history](crate::history). No repair reaches this round.
pub(crate) const HISTORY_ROUND: u64 = u64::MAX;

/// A message for another node's host. It may be lost, late or repeated, but it must not reach a
/// later run of that node.
#[derive(Debug, Serialize, Deserialize)]
pub struct PeerMessage(pub(crate) Message);

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    Raft(#[serde(with = "envelope")] Envelope),
    /// A leader has discarded entries that the receiver lacks, up to `at_least`.
    OfferSnapshot {
        range: RangeId,
        at_least: LogIndex,
    },
    /// A step in the transfer of a snapshot, under a number that its receiver chose.
    Transfer(u64, Transfer),
    /// Requests copies of entries for a repair.
    AskLog {
        range: RangeId,
        round: u64,
        from: LogIndex,
        to: LogIndex,
    },
    /// With the round [`HISTORY_ROUND`], no question precedes it.
    AnswerLog {
        range: RangeId,
        round: u64,
        log: Box<LogDescription>,
    },
    /// The leader has committed its log up to its end, and sends no more heartbeats.
    Rest {
        range: RangeId,
        last: EntryId,
    },
    /// `AnswerLog` with [`LogAnswer::damaged`]. Since level 4.
    AnswerDamagedLog {
        range: RangeId,
        round: u64,
        log: Box<LogDescription>,
        damaged: EntryId,
    },
}

impl Message {
    /// The answer to `AskLog`.
    pub(crate) fn answer_log(range: RangeId, round: u64, log: Box<LogDescription>) -> Self {
        match log.damaged {
            Some(damaged) => Self::AnswerDamagedLog { range, round, log, damaged },
            None => Self::AnswerLog { range, round, log },
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Transfer {
    /// Asks the sender to fix a view of the range.
    Open(RangeId),
    /// The state in that view, and the sender's term.
    Opened { record: Box<Record>, term: Term },
    /// Requests about `bytes` of rows, from this key of the engine on.
    Fetch { from: Bytes, bytes: usize },
    /// Answers `Fetch`; without rows at the end. It names the view's last entry, because a late
    /// `Open` can give the sender another view.
    Rows { last: EntryId, from: Bytes, rows: Vec<(Bytes, Bytes)> },
    /// The sender has no such view.
    Refused,
    /// The receiver no longer needs the view.
    Close,
}

/// A [`LogAnswer`] on the wire.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LogDescription {
    term: Term,
    leads: bool,
    commit: LogIndex,
    runs: Vec<EntryId>,
    last: LogIndex,
    configuration: Configuration,
    is_searching: bool,
    pub(crate) entries: Vec<Entry>,
    /// It travels beside the description, whose format is frozen.
    #[serde(skip)]
    pub(crate) damaged: Option<EntryId>,
}

impl LogDescription {
    pub(crate) fn new(answer: LogAnswer) -> Self {
        let LogAnswer {
            term,
            leads,
            commit,
            ids,
            configuration,
            is_searching,
            entries,
            damaged,
            ..
        } = answer;
        let (runs, last) = (ids.runs().to_vec(), ids.last().index);
        Self { term, leads, commit, runs, last, configuration, is_searching, entries, damaged }
    }

    /// Describes only these committed entries.
    pub(crate) fn of_committed(ids: EntryIds) -> Self {
        Self::new(LogAnswer::new(ids.last().term, ids))
    }

    /// `None` if its IDs do not rise.
    pub(crate) fn into_answer(self) -> Option<LogAnswer> {
        let mut answer = LogAnswer::new(self.term, EntryIds::from_runs(self.runs, self.last)?);
        answer.leads = self.leads;
        answer.commit = self.commit;
        answer.configuration = self.configuration;
        answer.is_searching = self.is_searching;
        answer.entries = self.entries;
        answer.damaged = self.damaged;
        Some(answer)
    }
}

/// Encodes an envelope with the commands of its entries apart, as byte strings. The derived encoding
/// would handle them byte by byte.
mod envelope {
    use std::mem;
    use std::sync::Arc;

    use quorate_raft::{Envelope, Message, Payload};
    use serde::de::Error as _;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(whole: &Envelope, out: S) -> Result<S::Ok, S::Error> {
        let mut envelope = whole.clone();
        let commands = Vec::from_iter(commands_of(&mut envelope).map(mem::take));
        let strings = Vec::from_iter(commands.iter().map(|data| serde_bytes::Bytes::new(data)));
        (envelope, strings).serialize(out)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(input: D) -> Result<Envelope, D::Error> {
        let (mut envelope, strings) = <(Envelope, Vec<&[u8]>)>::deserialize(input)?;
        if commands_of(&mut envelope).count() != strings.len() {
            return Err(D::Error::custom("the commands do not match the entries"));
        }
        commands_of(&mut envelope).zip(strings).for_each(|(data, string)| *data = string.into());
        Ok(envelope)
    }

    fn commands_of(envelope: &mut Envelope) -> impl Iterator<Item = &mut Arc<[u8]>> {
        let entries = match &mut envelope.message {
            Message::AppendRequest { entries, .. } => &mut entries[..],
            _ => &mut [],
        };
        entries.iter_mut().filter_map(|entry| match &mut entry.payload {
            Payload::Command { data, .. } => Some(data),
            Payload::Empty | Payload::Configuration { .. } => None,
        })
    }
}
