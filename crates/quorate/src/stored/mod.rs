//! What a program implements for a state on disk.
//!
//! The program's engine decides when its writes become durable, so a crash can leave its state after any
//! batch. The member must then know that batch, the members there, and the latest command of each series
//! of tickets. A file of its own could not follow the engine atomically. So the member gives the program
//! these facts as [records], which it stores together with each batch.

pub(crate) mod records;

use std::io::{self, Read};
use std::ops::Deref;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::ledger::{Applied, Changes, Ledger, Work};
use crate::machine::{Machine, Snapshot, sealed};
use crate::position::Position;
use crate::replicated::State;
use crate::snapshots::MachineError;
use records::Slots;

/// A replicated state that lives on disk, such as an SQLite database or an LSM tree. Start its member
/// with [`Member::start_stored`](crate::Member::start_stored).
///
/// The state keeps all its files in the directory that it was opened with, and closes them when it is
/// dropped. A member opens a new directory for each state that it gets from a peer.
///
/// An error of [`apply`](Self::apply) or [`flush`](Self::flush) stops this member, and the others
/// continue. After [`io::ErrorKind::StorageFull`], it waits for room, and opens the state again.
pub trait StoredMachine: Send + Sized + 'static {
    /// As [`StateMachine::Command`](crate::StateMachine::Command).
    type Command: Serialize + DeserializeOwned;

    /// The result of a command. Use a `Result` for commands that can fail.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Applies committed commands: calls [`Batch::run`], and stores the records that it returns.
    ///
    /// **The changes and the records must be atomic:** after a crash, the state must have all of a batch
    /// or nothing, and no batch without the earlier ones. It need not be durable, so do not sync here.
    /// As in memory, the changes and responses must be deterministic.
    ///
    /// # Errors
    /// The disk has failed. The refusal of a command belongs into its response.
    fn apply(&mut self, batch: Batch<'_, Self>) -> io::Result<()>;

    /// Returns all stored records, in any order: the last value of each key. A new state has none.
    /// The member calls it when it has opened a state, and after its first batch, which must show.
    ///
    /// # Errors
    /// With [`io::ErrorKind::InvalidData`], a starting member replaces the state by a peer's.
    fn records(&self) -> io::Result<Vec<Record>>;

    /// Makes all batches so far durable, also those of an earlier process. The member then removes them
    /// from its log. Commands wait during this call, but not while another thread runs its result.
    ///
    /// # Errors
    /// The disk has failed.
    fn flush(&mut self) -> io::Result<Flush>;

    /// Captures the state with its records, for a member that lacks it. It follows a
    /// [`flush`](Self::flush) at once. Another thread writes the result while later batches are applied,
    /// and must not see them.
    ///
    /// # Errors
    /// The member logs the error, continues, and tries again.
    fn export(&self) -> io::Result<Snapshot>;

    /// Fills a new state with an export. `input` is buffered, and its checksums are verified. The member
    /// then flushes the state, drops it, and opens its directory under another name.
    ///
    /// # Errors
    /// The member logs the error, keeps its present state, and tries again.
    fn import(&mut self, input: &mut dyn Read) -> io::Result<()>;
}

/// A piece of the member's own state, such as its position, which a [`StoredMachine`] stores for it.
/// A record replaces the earlier one with its key. There are at most 16,387 keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// A small number.
    pub key: u32,
    /// Opaque bytes, usually fewer than 100.
    pub value: Vec<u8>,
}

/// The slow part of a [`flush`](StoredMachine::flush).
#[must_use = "return it from `flush`"]
pub struct Flush(pub(crate) Box<dyn FnOnce() -> io::Result<()> + Send>);

impl Flush {
    /// The state is durable when `sync` has returned.
    pub fn new(sync: impl FnOnce() -> io::Result<()> + Send + 'static) -> Self {
        Self(Box::new(sync))
    }

    /// The state is durable already.
    pub fn done() -> Self {
        Self::new(|| Ok(()))
    }
}

/// The commands of one entry of the log. Before a flush, there is a batch without commands.
#[must_use = "call `run`, and store its records"]
pub struct Batch<'a, S: StoredMachine> {
    work: Work<'a>,
    ledger: &'a mut Ledger,
    slots: &'a mut Slots,
    /// Kept here, because the program's code between us may change or ignore an error.
    outcome: &'a mut Option<Result<Applied<S::Response>, MachineError>>,
}

impl<'a, S: StoredMachine> Batch<'a, S> {
    /// Calls `apply` for each command, in their order. Returns the records that belong to this batch.
    ///
    /// # Errors
    /// `apply` has failed, or the member stops. Store nothing of the batch, and return the error.
    pub fn run(
        self,
        mut apply: impl FnMut(Position, S::Command) -> io::Result<S::Response>,
    ) -> io::Result<Records<'a>> {
        let Self { work, ledger, slots, outcome } = self;
        let applied =
            ledger.run(work, |position, it| apply(position, it).map_err(MachineError::Stored));
        if let Err(error) = outcome.insert(applied) {
            return Err(io::Error::other(error.to_string()));
        }
        Ok(Records { remaining: slots.changed_records(ledger).into_iter(), work })
    }
}

/// The records that a [`StoredMachine`] must store with a batch.
#[must_use = "store each record together with the batch"]
pub struct Records<'a> {
    remaining: std::vec::IntoIter<Record>,
    work: Work<'a>,
}

impl Iterator for Records<'_> {
    type Item = Record;

    fn next(&mut self) -> Option<Record> {
        // The batch is nearly done, so it goes on in any case.
        let _is_abandoned = (self.work.is_abandoned)();
        self.remaining.next()
    }
}

/// A [`StoredMachine`] within its member. Reads get a reference to it, which leads to `S`.
pub struct Stored<S> {
    pub(crate) machine: S,
    pub(crate) directory: PathBuf,
    slots: Slots,
    /// Whether the program has shown that it stores records.
    is_checked: bool,
}

impl<S> Deref for Stored<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.machine
    }
}

impl<S: StoredMachine> sealed::Sealed for Stored<S> {}

impl<S: StoredMachine> Machine for Stored<S> {
    type Command = S::Command;
    type Response = S::Response;
}

impl<S: StoredMachine> State<Stored<S>> {
    /// Reads the ledger from the machine's records.
    pub(crate) fn of(machine: S, directory: &Path, cluster: u64) -> Result<Self, MachineError> {
        let stored = machine.records().map_err(|it| MachineError::of_opening(directory, it))?;
        let (ledger, slots) = records::read(stored, cluster).map_err(|it| it.at(directory))?;
        let directory = directory.to_owned();
        Ok(Self { machine: Stored { machine, directory, slots, is_checked: false }, ledger })
    }

    pub(crate) fn apply(&mut self, work: Work<'_>) -> Result<Applied<S::Response>, MachineError> {
        let Self { machine: Stored { machine, slots, is_checked, .. }, ledger } = self;
        let mut outcome = None;
        let stored = machine.apply(Batch { work, ledger, slots, outcome: &mut outcome });
        let applied = outcome.transpose()?;
        stored.map_err(MachineError::Stored)?;
        let applied = applied.ok_or(MachineError::Misuse("`apply` has not called `Batch::run`"))?;
        ledger.unstored = Some(Changes::default());
        // Otherwise the mistake would show only after a restart, when all members have it.
        if !std::mem::replace(is_checked, true) {
            let stored = machine.records().map_err(MachineError::Stored)?;
            if !records::read(stored, slots.cluster).is_ok_and(|(read, _)| read == *ledger) {
                return Err(MachineError::Misuse(
                    "`records` does not return the records that `Batch::run` has given to `apply`",
                ));
            }
        }
        Ok(applied)
    }
}
