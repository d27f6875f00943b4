//! Joins the single commands of one round into shared entries, for a state machine that has a format
//! for that. Unlike [batches](super::batches), they are proposed once, as each would be by itself.

use std::mem;
use std::sync::Arc;

use quorate_raft::{Entry, Payload};
use quorate_replica::StateMachine;

use super::input::{CommandTimes, Respond, Waiter};

/// While the apply thread has more commands to do, a member refuses those of its own callers. Forwards, and
/// large commands, meet only the replica's limits on unapplied entries and bytes.
pub(super) const UNAPPLIED_COMMANDS_MAX: usize = 5000;

/// A state machine's format for several commands in one entry. `R` is its response.
pub struct EntryFormat<R> {
    /// The bytes that a command takes in a shared entry; `None` if it needs its own.
    pub room_for: fn(&[u8]) -> Option<usize>,
    /// The sum of those bytes for one entry.
    pub bytes_max: usize,
    pub join: fn(&[Arc<[u8]>]) -> Vec<u8>,
    /// The number of commands in any entry.
    pub count: fn(&[u8]) -> usize,
    /// The response to a shared entry, as one for each command.
    pub split: fn(R) -> Vec<R>,
}

impl<R> EntryFormat<R> {
    pub(super) fn commands_in(&self, entry: &Entry) -> usize {
        if let Payload::Command { data, .. } = &entry.payload { (self.count)(data) } else { 0 }
    }
}

type Caller<M> = Respond<(<M as StateMachine>::Response, CommandTimes)>;

/// The commands for the next entry. It is empty between two steps.
pub(super) struct OpenEntry<M: StateMachine> {
    commands: Vec<Arc<[u8]>>,
    callers: Vec<Caller<M>>,
    bytes: usize,
}

impl<M: StateMachine> OpenEntry<M> {
    pub(super) fn new() -> Self {
        Self { commands: Vec::new(), callers: Vec::new(), bytes: 0 }
    }

    /// Passes the entries that are complete to `propose`, in the order of their commands.
    pub(super) fn push(
        &mut self,
        format: Option<&EntryFormat<M::Response>>,
        command: Arc<[u8]>,
        caller: Caller<M>,
        mut propose: impl FnMut(Arc<[u8]>, Waiter<M>),
    ) {
        let Some(format) = format else { return propose(command, Waiter::Command(caller)) };
        let room = (format.room_for)(&command);
        if room.is_none_or(|bytes| self.bytes + bytes > format.bytes_max) {
            self.close(format, &mut propose);
        }
        let Some(bytes) = room else { return propose(command, Waiter::Command(caller)) };
        self.commands.push(command);
        self.callers.push(caller);
        self.bytes += bytes;
    }

    pub(super) fn close(
        &mut self,
        format: &EntryFormat<M::Response>,
        propose: impl FnOnce(Arc<[u8]>, Waiter<M>),
    ) {
        self.bytes = 0;
        if self.commands.len() > 1 {
            let entry = (format.join)(&self.commands);
            self.commands.clear();
            propose(entry.into(), Waiter::Commands(mem::take(&mut self.callers)));
        } else if let Some((command, caller)) = self.commands.pop().zip(self.callers.pop()) {
            propose(command, Waiter::Command(caller));
        }
    }
}
