//! What a program implements.

use std::io::{self, Read, Write};

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::encoding::{self, HiddenSomes};

/// The state of a [`Member`](crate::Member): any [`StateMachine`], or a [`Stored`](crate::Stored) one. Use
/// it as a bound in code that works with both.
pub trait Machine: sealed::Sealed + Send + Sized + 'static {
    /// A change of the state.
    type Command: Serialize + DeserializeOwned;
    /// The result of a command.
    type Response: Serialize + DeserializeOwned + Send + 'static;
}

pub(crate) mod sealed {
    pub trait Sealed {}
}

impl<M: StateMachine> sealed::Sealed for M {}

impl<M: StateMachine> Machine for M {
    type Command = <M as StateMachine>::Command;
    type Response = <M as StateMachine>::Response;
}

/// The state that a group replicates.
///
/// Every member applies the same commands in the same order, so [`apply`](Self::apply) must be
/// deterministic. It must not read a clock, draw random numbers, or depend on the order of a
/// `HashMap`. Put times and random values into the command instead.
///
/// The state lives in memory. After a restart, a member restores its latest snapshot and applies the
/// later commands again. For a larger state, implement [`StoredMachine`](crate::StoredMachine).
pub trait StateMachine: Send + 'static {
    /// A change of the state. Use [`Bytes`](crate::Bytes) for an encoding of your own.
    ///
    /// The log keeps commands as MessagePack, with the names of fields and variants. A member stops
    /// at a command that it cannot decode, so upgrade all members before you propose a new kind.
    /// A command whose `Some(None)` or `Some(())` would arrive as `None` is refused with
    /// [`Error::Encoding`](crate::Error::Encoding).
    type Command: Serialize + DeserializeOwned;

    /// The result of a command. Use a `Result` for commands that can fail.
    type Response: Serialize + DeserializeOwned + Send + 'static;

    /// Applies a committed command. Other commands and all reads wait meanwhile.
    ///
    /// It must not panic: a panic stops every member, and stops it again at each start.
    fn apply(&mut self, command: Self::Command) -> Self::Response;

    /// Captures the current state. Commands wait during this call, but not while another thread
    /// writes the result. So keep large states in parts that are cheap to clone, such as `Arc`s.
    fn snapshot(&self) -> Snapshot;

    /// Reads what a [`Snapshot`] wrote, on this or another member. `self` is always a new initial
    /// state. `input` is buffered, and its checksums are verified.
    ///
    /// # Errors
    /// `input` failed, or this program does not understand it.
    fn restore(&mut self, input: &mut dyn Read) -> io::Result<()>;
}

type Writer = Box<dyn FnOnce(&mut dyn Write) -> io::Result<HiddenSomes> + Send>;

/// A captured state, which is written later.
pub struct Snapshot(pub(crate) Writer);

impl Snapshot {
    /// A snapshot in your own format. `write` gets a buffered output. If it fails, the member stops,
    /// except in an [export](crate::StoredMachine::export).
    /// The output fails when the member stops for another reason, so return its errors.
    pub fn new(write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static) -> Self {
        Self(Box::new(|output| write(output).map(|()| HiddenSomes::default())))
    }

    /// A snapshot of a value, as MessagePack. It is written piece by piece, without a copy in memory.
    ///
    /// MessagePack writes `Some(None)` and `Some(())` like `None`. If the value has one of them, the
    /// member first restores the snapshot as a trial, and stops if that gives `None`. An export fails
    /// with any of them.
    pub fn of(value: impl Serialize + Send + 'static) -> Self {
        Self(Box::new(move |output| encoding::write(output, &value).map_err(io::Error::other)))
    }

    /// Reads the value of [`Snapshot::of`].
    ///
    /// # Errors
    /// `input` failed, or has no value of this type.
    pub fn read<T: DeserializeOwned>(input: &mut dyn Read) -> io::Result<T> {
        rmp_serde::from_read(input).map_err(io::Error::other)
    }
}
