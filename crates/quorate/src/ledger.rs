//! The part of the replicated state that this crate keeps beside the program's. It decides which commands
//! of an entry reach the program.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_raft::{Configuration, EntryId, LogIndex, SnapshotMeta};
use quorate_replica::{SessionCommand, SessionError, SessionId, SessionLimits, Sessions};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding;
use crate::entry::{Command, Commands, Guard};
use crate::level::Level;
use crate::position::Position;
use crate::skips::Skips;
use crate::snapshots::MachineError;
use crate::ticket::Ticket;

/// Part of the format: members with other limits would apply other commands.
pub(crate) const SERIES_LIMITS: SessionLimits =
    SessionLimits { sessions_max: 16_384, answers_max: 1, answer_bytes_max: 4096 };

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Ledger {
    /// The last entry that the state is known to have. Later ones have had no commands.
    pub(crate) last: EntryId,
    pub(crate) configuration: Configuration,
    /// The number of commands that the program has applied.
    pub(crate) commands: u64,
    pub(crate) level: Level,
    pub(crate) series: Sessions,
    pub(crate) skips: Skips,
    /// `None` unless the state is on disk.
    pub(crate) unstored: Option<Changes>,
}

/// The parts of a ledger that differ from their stored [records](crate::stored).
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Changes {
    pub(crate) configuration: bool,
    pub(crate) skips: bool,
    /// Also the expired ones.
    pub(crate) series: BTreeSet<SessionId>,
}

/// The result of an entry.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Applied<R> {
    Response(R),
    /// The encoded response of an earlier entry with the same ticket.
    Repeated(Arc<[u8]>),
    Refused(SessionError),
    /// The command was for another term than that of its entry.
    Deposed,
    /// A series of tickets has begun at this entry.
    Begun(LogIndex),
    /// The entry has changed nothing. This many commands are applied.
    Unchanged(u64),
    /// The results of a batch, in the order of its commands.
    Batch(Vec<Self>),
}

/// The commands of one entry, on their way to the program.
#[derive(Clone, Copy)]
pub(crate) struct Work<'a> {
    pub(crate) commands: Commands<'a>,
    /// Asked before each command. A test of crashes copies the state there, and before each record.
    pub(crate) is_abandoned: &'a dyn Fn() -> bool,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            last: EntryId::default(),
            configuration: Configuration::default(),
            commands: 0,
            level: Level::FIRST,
            series: Sessions::new(SERIES_LIMITS),
            skips: Skips::default(),
            unstored: None,
        }
    }
}

impl Ledger {
    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last: self.last, configuration: self.configuration.clone() }
    }

    pub(crate) fn configure(&mut self, configuration: &Configuration) {
        if self.configuration != *configuration {
            self.configuration.clone_from(configuration);
            self.note(|changes| changes.configuration = true);
        }
    }

    pub(crate) fn begin_series<R>(&mut self, index: LogIndex, first: Option<u64>) -> Applied<R> {
        match self.series.open(index) {
            Ok(opened) => {
                self.series.count_from(opened.session, first.unwrap_or(0));
                self.note(|it| {
                    it.series.extend(opened.expired.into_iter().chain([opened.session]));
                });
                Applied::Begun(opened.session.0)
            }
            Err(refused) => Applied::Refused(refused),
        }
    }

    /// Passes the commands that their guards admit to `apply`. Nothing reads or saves the state after an
    /// error, so half a batch does no harm.
    pub(crate) fn run<C: DeserializeOwned, R: Serialize + DeserializeOwned>(
        &mut self,
        Work { mut commands, is_abandoned }: Work<'_>,
        mut apply: impl FnMut(Position, C) -> Result<R, MachineError>,
    ) -> Result<Applied<R>, MachineError> {
        let (mut results, mut previous) = (Vec::new(), None);
        while let Some(taken) = commands.take() {
            // A lone command is over soon, and its caller then gets an answer.
            if is_abandoned() && commands.is_batch() {
                return Err(MachineError::Abandoned);
            }
            let (position, Command { guard, bytes }) =
                taken.map_err(|_| MachineError::UnknownEntry)?;
            // A member that skipped what it cannot decode would differ from members that decode it.
            let command = encoding::decode(bytes).map_err(MachineError::Command)?;
            let result = self.guard(position.entry(), guard, || apply(position, command))?;
            if let Applied::Response(_) = result {
                self.commands += 1;
            } else {
                self.skips.add(position, previous);
                self.note(|changes| changes.skips = true);
            }
            if !commands.is_batch() {
                return Ok(result);
            }
            results.push(result);
            previous = Some(position);
        }
        Ok(Applied::Batch(results))
    }

    fn guard<R: Serialize + DeserializeOwned>(
        &mut self,
        entry: EntryId,
        guard: Option<Guard>,
        apply: impl FnOnce() -> Result<R, MachineError>,
    ) -> Result<Applied<R>, MachineError> {
        match guard {
            Some(Guard::Ticket(ticket)) => self.apply_once(entry.index, ticket, apply),
            // Release 0.5.0 skips these bytes, as an expired ticket.
            Some(Guard::Term(term)) if term != entry.term || self.level < Level::BATCHES => {
                Ok(Applied::Deposed)
            }
            Some(Guard::Term(_)) | None => apply().map(Applied::Response),
        }
    }

    fn apply_once<R: Serialize + DeserializeOwned>(
        &mut self,
        index: LogIndex,
        ticket: Ticket,
        apply: impl FnOnce() -> Result<R, MachineError>,
    ) -> Result<Applied<R>, MachineError> {
        let Ticket { series, sequence } = ticket;
        let session = SessionId(LogIndex(series));
        // A stranger's ticket would outdate those of the series' owner.
        let is_far = |latest| self.level >= Level::BATCHES && ticket.is_far_from(latest);
        if self.series.answered_below(session).is_none_or(is_far) {
            return Ok(Applied::Refused(SessionError::Expired));
        }
        self.note(|changes| _ = changes.series.insert(session));
        let numbered = SessionCommand { session, sequence, answered_below: sequence };
        let mut fresh = None;
        let kept = self.series.apply(index, numbered, || {
            let response = fresh.insert(apply()?);
            // If it cannot be encoded, a repeated call cannot decode it, and reports it as lost.
            Ok::<_, MachineError>(Arc::from(&*encoding::encode(response).unwrap_or_default()))
        })?;
        Ok(match (fresh, kept) {
            (Some(response), _) => Applied::Response(response),
            (None, Ok(kept)) => Applied::Repeated(kept),
            (None, Err(refused)) => Applied::Refused(refused),
        })
    }

    fn note(&mut self, change: impl FnOnce(&mut Changes)) {
        if let Some(changes) = &mut self.unstored {
            change(changes);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft::Term;

    use super::*;
    use crate::entry::Entry;

    #[test]
    fn a_fenced_command_counts_only_in_an_entry_of_its_term() {
        let command = Command { guard: Some(Guard::Term(Term(3))), bytes: b"\x07" };
        let bytes = Entry::Command(command).encode();
        let result = |level, term| {
            let commands = Entry::decode(&bytes).unwrap().commands(EntryId::new(term, 9)).unwrap();
            let work = Work { commands, is_abandoned: &|| false };
            Ledger { level, ..Ledger::default() }.run(work, |_, it: u8| Ok(it)).unwrap()
        };
        assert_eq!(result(Level::BATCHES, 3), Applied::Response(7));
        assert_eq!(result(Level::BATCHES, 4), Applied::Deposed);
        assert_eq!(result(Level::FIRST, 3), Applied::Deposed);
    }
}
