//! Defines the interface between the simulator and what it simulates: a state machine, the
//! operations of its clients, and a model that predicts their answers. Implement [`Workload`] to
//! simulate your own state machine. For one in memory, [`Commands`](crate::Commands) needs less
//! code.

use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

use quorate_disk::Disk;
use quorate_raft::{EntryId, LogIndex, Millis, NodeId, Recovered, RequestId, SnapshotMeta, Term};
use quorate_replica::{Readiness, StateMachine};

use crate::Rng;
use crate::counters::{Counter, Counters};
use crate::options::{Options, StorageOptions};

/// A state machine with its clients and its model.
///
/// Write a simple model, separately from the machine. Both must answer every operation alike.
#[expect(unused_variables, reason = "default methods ignore their arguments")]
pub trait Workload {
    /// The replicated state machine.
    type Machine: StateMachine<Response = Self::Response>;
    /// An operation of a client.
    type Operation: Clone + Debug;
    /// The answer to an operation.
    type Response: Clone + Debug + PartialEq;
    /// The expected state after a sequence of operations.
    type Model: Default;

    /// The rare situation to make frequent, where options alone cannot.
    fn focus(&self) -> Option<crate::Focus> {
        None
    }

    /// Whether the machine keeps its state on the member's disk. If so, the simulator flushes it,
    /// truncates the log, and sends and installs snapshots.
    fn keeps_state(&self) -> bool {
        false
    }

    /// Whether the stored state contains the configuration with all attributes of members. If so,
    /// leaders record them. State machines for real use need this.
    fn keeps_attributes(&self) -> bool {
        !self.keeps_state()
    }

    /// Adjusts the options that a seed has drawn, for example to make rare situations frequent.
    fn adjust(&self, options: &mut Options) {}

    /// Opens the machine of a member that starts: an empty one, or the stored state.
    ///
    /// The disk of a machine with a [mender](StateMachine::mender) may be damaged. If the machine
    /// drops a damaged state to apply the log again, [`Opened::reached`] must have
    /// [`Counter::DisksRepaired`].
    ///
    /// # Errors
    /// The stored state cannot be used. This is always a violation.
    fn open(&self, home: &Home<'_>) -> Result<Opened<Self::Machine>, MachineError<Self>>;

    /// Reads the whole durable state of a machine with a mender.
    ///
    /// # Errors
    /// The first damage.
    fn scrub(&self, machine: &Self::Machine) -> Result<(), MachineError<Self>> {
        Ok(())
    }

    /// Whether each record of the durable state is readable, in an order that all members share.
    /// With this, the simulator also damages different records of all members at once.
    fn readable_records(&self, machine: &Self::Machine) -> Vec<bool> {
        Vec::new()
    }

    /// Draws an operation. Use unique values, so that wrong answers are visible.
    fn draw(&mut self, rng: &mut Rng) -> Self::Operation;

    /// Receives the answer to any operation. Later operations may depend on it.
    fn answered(&mut self, response: &Self::Response) {}

    /// Receives the answer to a client's operation, with both simulated times in milliseconds.
    fn heard(
        &mut self,
        operation: &Self::Operation,
        response: &Self::Response,
        asked_ms: u64,
        heard_ms: u64,
    ) {
    }

    /// Whether members have tasks outside the log. If not, `beside` is never called.
    fn goes_beside(&self) -> bool {
        false
    }

    /// Reports the time to the machine before it applies an entry.
    fn tell_time(&self, machine: &mut Self::Machine, moment: &Moment) {}

    /// Runs a member's tasks outside the log, such as lease renewals, and returns their requests.
    fn beside(
        &self,
        machine: &mut Self::Machine,
        event: BesideEvent<Self::Operation, Self::Response>,
        moment: &Moment,
    ) -> Vec<BesideAction<Self::Operation, Self::Response>> {
        Vec::new()
    }

    /// Whether the machine contains nothing with a limited lifetime, such as a lease.
    fn is_spent(&self, machine: &Self::Machine) -> bool {
        true
    }

    /// The maximum of such a lifetime, in milliseconds of a member's clock, without faults and
    /// clients.
    fn spent_within_ms(&self) -> u64 {
        0
    }

    /// Reports whether the member of this machine accepts clients, and whether it has a quorum.
    fn serves(&self, machine: &mut Self::Machine, readiness: Readiness) {}

    /// Counts events before the machine is flushed.
    fn before_flush(&self, machine: &Self::Machine, counters: &mut Counters) {}

    /// Counts events of the whole run at its end.
    fn count(&self, counters: &mut Counters) {}

    /// Returns a write that fails only without a leader.
    fn probe_write(&mut self) -> Self::Operation;

    /// Returns a linearizable read.
    fn probe_read(&mut self) -> Self::Operation;

    /// Decides how an operation is sent to a member.
    fn request(&self, operation: &Self::Operation) -> Request;

    /// Answers a read from the machine.
    fn read(&self, machine: &Self::Machine, operation: &Self::Operation) -> Self::Response;

    /// Begins a read in slices, during which the member applies entries. The answer is that of the
    /// current state. Returns `None` for a read that `read` answers at once.
    fn begin_read(
        &self,
        machine: &mut Self::Machine,
        operation: &Self::Operation,
    ) -> Option<BoxedReading<Self>> {
        None
    }

    /// Applies a write to the model, and returns the expected answer.
    fn model_write(model: &mut Self::Model, operation: &Self::Operation) -> Self::Response;

    /// Does the same for a workload whose answers depend on the entry of a write.
    fn model_write_in(
        model: &mut Self::Model,
        operation: &Self::Operation,
        entry: EntryId,
    ) -> Self::Response {
        Self::model_write(model, operation)
    }

    /// Returns the expected answer to a read.
    fn model_read(model: &Self::Model, operation: &Self::Operation) -> Self::Response;

    /// As [`model_read`](Self::model_read), if the answer depends on the place of the member.
    fn model_read_on(
        model: &Self::Model,
        operation: &Self::Operation,
        _place: usize,
    ) -> Self::Response {
        Self::model_read(model, operation)
    }

    /// Checks what must always hold for a machine. Called after every entry and snapshot.
    ///
    /// # Errors
    /// A description of what does not hold.
    fn check(&self, machine: &Self::Machine) -> Result<(), String> {
        Ok(())
    }

    /// Whether the machine has finished its cleanup, so that the next flush writes the result.
    fn is_tidy(&self, machine: &Self::Machine) -> bool {
        true
    }

    /// Compares everything that a machine keeps with the model. Called at the end of a run, when
    /// the machine has applied all entries and is idle.
    ///
    /// # Errors
    /// A description of what is missing or left over.
    fn audit(&self, machine: &Self::Machine, model: &Self::Model) -> Result<(), String> {
        Ok(())
    }
}

/// The time and place of an event outside the log.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The simulated time in milliseconds, which members do not know.
    pub simulated_ms: u64,
    /// The time on the member's clock.
    pub local: Millis,
    /// The member.
    pub member: NodeId,
    /// The term in which the member leads, as far as it knows.
    pub leads: Option<Term>,
    /// The leader, as far as the member knows.
    pub leader: Option<NodeId>,
    /// Distinguishes the lives of members.
    pub boot: u64,
}

/// An event for a member's tasks outside the log.
#[derive(Clone, Debug)]
pub enum BesideEvent<O, R> {
    /// A client requests an operation.
    Asked(OperationId, O),
    /// A message from another member has arrived.
    Message {
        /// The sender.
        from: NodeId,
        /// The number that the sender gave the message.
        message: u64,
    },
    /// An operation that the tasks requested themselves has ended.
    Ended {
        /// The number of the request.
        number: u64,
        /// The outcome.
        outcome: Outcome<R>,
    },
    /// The requested turn among the applied entries has come.
    Turn,
    /// Time has passed, or something else may have changed.
    Look,
}

/// A request of a member's tasks outside the log.
#[derive(Clone, Debug)]
pub enum BesideAction<O, R> {
    /// Execute an operation at this member, through the log or as a linearizable read.
    Ask {
        /// A number that identifies the request.
        number: u64,
        /// The operation.
        operation: O,
    },
    /// Send a message.
    Send {
        /// The receiver.
        to: NodeId,
        /// A number that identifies the message in the whole cluster.
        message: u64,
    },
    /// Answer a client.
    Answer {
        /// The client's operation.
        operation: OperationId,
        /// The outcome.
        outcome: Outcome<R>,
    },
    /// Send a `Turn` event after the entries that wait to be applied.
    Turn,
    /// Send a `Look` event when the member's clock shows this time.
    WakeAt(Millis),
}

/// The environment in which a machine is opened.
pub struct Home<'a> {
    /// The member's disk, valid for this life.
    pub disk: Arc<dyn Disk>,
    /// The machine's own directory, which may not exist yet.
    pub directory: &'a Path,
    /// The cluster's ID.
    pub cluster: u64,
    /// The member.
    pub member: NodeId,
    /// Everything that the member found in its log.
    pub recovered: &'a Recovered,
    /// What the member knows of damage.
    pub losses: Losses,
    /// Returns the term of an entry in the log, or of the entry before the first one.
    pub log: &'a dyn Fn(LogIndex) -> Option<Term>,
    /// The storage limits of this seed.
    pub storage: &'a StorageOptions,
    /// All options of this seed.
    pub options: &'a Options,
}

/// What a member knows of damage before it opens its machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Losses {
    /// The log has lost entries up to this one, so the state may end at any of them.
    pub lost_through: EntryId,
    /// Whether the last life ended at damage in the state, which a start may not see.
    pub is_state_damaged: bool,
}

/// An opened machine.
pub struct Opened<M> {
    /// The machine.
    pub machine: M,
    /// The last entry in its state; `None` if no entry was applied yet.
    pub position: Option<SnapshotMeta>,
    /// Events to count.
    pub reached: Vec<Counter>,
}

/// The error type of a workload's machine.
pub type MachineError<W> = <<W as Workload>::Machine as StateMachine>::Error;

/// A read in slices. Dropping it cancels the read.
pub trait Reading<W: Workload + ?Sized> {
    /// Does one slice. Returns the answer after the last one.
    fn go_on(&mut self, machine: &mut W::Machine) -> Option<W::Response>;

    /// The error, if the last slice failed. Only the read fails if the machine's mender covers it.
    fn take_failure(&mut self) -> Option<MachineError<W>> {
        None
    }

    /// Decides what happens to the read after a snapshot replaced the machine's state.
    fn state_replaced(&mut self) -> AfterInstall {
        AfterInstall::Fails
    }
}

/// What happens to a read in slices when a snapshot replaces the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterInstall {
    /// The read fails.
    Fails,
    /// The read restarts, and answers from the new state.
    BeginsAnew,
    /// The read already has all it needs, and answers from the old state.
    GoesOn,
}

/// A boxed [`Reading`].
pub type BoxedReading<W> = Box<dyn Reading<W>>;

/// How an operation is sent to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// As a command in the log.
    Command(Arc<[u8]>),
    /// As a linearizable read.
    Read,
    /// As a serializable read, from what the member has applied.
    StaleRead,
    /// To the member's tasks outside the log.
    Beside,
}

/// The position of an operation in the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OperationId(pub usize);

/// How an operation ended for its client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome<R> {
    /// It was answered.
    Ok(R),
    /// It failed, and never has an effect.
    Failed,
    /// It may have had an effect, or may still have one.
    Unknown,
}

/// The history of one operation. Moments are numbers that increase with every request and answer.
#[derive(Clone, Debug)]
pub struct Record<O, R> {
    /// The operation.
    pub operation: O,
    /// How it was sent.
    pub kind: RecordKind,
    /// The place of the member that received it.
    pub member: usize,
    /// The moment of the request.
    pub invoked: u64,
    /// The moment of the end, and the outcome; `None` if it has not ended.
    pub ended: Option<(u64, Outcome<R>)>,
    /// The request ID of a proposed command.
    pub request: Option<RequestId>,
    /// The last entry applied before an answered read.
    pub read_at: Option<LogIndex>,
}

/// A [`Request`] without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordKind {
    /// A command in the log.
    Write,
    /// A linearizable read.
    Read,
    /// A serializable read.
    StaleRead,
    /// An operation for the tasks outside the log.
    Beside,
}

/// All operations of a run, in the order of their requests.
#[derive(Debug)]
pub struct History<O, R> {
    records: Vec<Record<O, R>>,
    moment: u64,
}

impl<O, R> Default for History<O, R> {
    fn default() -> Self {
        Self { records: Vec::new(), moment: 0 }
    }
}

impl<O, R> History<O, R> {
    /// The operations.
    pub fn records(&self) -> &[Record<O, R>] {
        &self.records
    }

    pub(crate) fn record(&self, id: OperationId) -> &Record<O, R> {
        &self.records[id.0]
    }

    pub(crate) fn begin(&mut self, operation: O, kind: RecordKind, member: usize) -> OperationId {
        self.moment += 1;
        self.records.push(Record {
            operation,
            kind,
            member,
            invoked: self.moment,
            ended: None,
            request: None,
            read_at: None,
        });
        OperationId(self.records.len() - 1)
    }

    pub(crate) fn proposed_as(&mut self, id: OperationId, request: RequestId) {
        self.records[id.0].request = Some(request);
    }

    /// Ends an operation. Returns false if it had already ended.
    pub(crate) fn end(
        &mut self,
        id: OperationId,
        outcome: Outcome<R>,
        read_at: Option<LogIndex>,
    ) -> bool {
        self.moment += 1;
        let record = &mut self.records[id.0];
        if record.ended.is_some() {
            return false;
        }
        record.ended = Some((self.moment, outcome));
        record.read_at = read_at;
        true
    }
}
