//! The state machine of a member: it applies entries, installs snapshots, and provides the snapshots
//! for peers. Its state is the list of the applied entries, which is the beginning of the member's log.

use std::collections::VecDeque;

use quorate_raft::{
    Configuration, Entry, Envelope, GroupId, LogIndex, Message, NodeId, Payload, SnapshotMeta,
};

use super::clients::requests_in;
use super::disk::count;
use super::member::Member;
use super::network::Packet;
use crate::checkers::Verdict;
use crate::violation::{Checker, Violation};

#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Machine {
    pub(crate) applied: LogIndex,
    /// The last entries of the snapshots that wait to be installed, oldest first.
    pub(crate) installs: VecDeque<LogIndex>,
}

impl Member {
    /// The applied entries.
    pub(crate) fn state(&self) -> &[Entry] {
        self.log_to(self.machine.applied)
    }

    fn log_to(&self, index: LogIndex) -> &[Entry] {
        &self.log[..count(index).min(self.log.len())]
    }

    pub(crate) fn apply(&mut self, entry: &Entry) -> Verdict {
        let (id, applied) = (self.node.id(), self.machine.applied);
        let is_logged = self.log_to(entry.id.index).last() == Some(entry);
        Checker::StateMachineSafety
            .require(is_logged, || format!("{id} applies {}, which is not in its log", entry.id))?;
        Checker::StateMachineSafety.require(entry.id.index == applied.next(), || {
            format!("{id} applies {} to a state that ends at {applied}", entry.id)
        })?;
        let is_new = requests_in([entry]) & requests_in(self.state()) == 0;
        Checker::StateMachineSafety
            .require(is_new, || format!("{id} applies a request again, as {}", entry.id))?;
        self.machine.applied = entry.id.index;
        self.node.applied(entry.id.index);
        Ok(())
    }

    /// Installs the oldest snapshot that waits.
    pub(crate) fn install(&mut self) -> Verdict {
        let Some(index) = self.machine.installs.pop_front() else { return Ok(()) };
        let applied = std::mem::replace(&mut self.machine.applied, index);
        Checker::StateMachineSafety.require(index > applied, || {
            format!("{} has applied {applied}, and installs a snapshot of {index}", self.node.id())
        })?;
        self.node.applied(index);
        Ok(())
    }

    /// Sends a peer every state from the beginning of the log to the present, because a host may
    /// choose any of them.
    pub(crate) fn send_snapshots(&self, to: NodeId, sent: &mut Vec<Packet>) -> Verdict {
        let (from, term) = (self.node.id(), self.node.term());
        let (first, last) = (self.node.status().compacted.index, self.machine.applied);
        Checker::Snapshots.require(first <= last, || {
            format!("{from} must send {to} a snapshot of {first}, but has applied only {last}")
        })?;
        for index in (first.0..=last.0).map(LogIndex) {
            let snapshot = self.snapshot_at(index)?;
            let message = Message::InstallSnapshot { snapshot };
            let envelope = Envelope { group: GroupId(0), from, to, term, message };
            sent.push(Packet { envelope, state: self.log_to(index).to_vec() });
        }
        Ok(())
    }

    /// The core's description of a snapshot, which must agree with the snapshot's state.
    fn snapshot_at(&self, index: LogIndex) -> Result<SnapshotMeta, Violation> {
        let state = self.log_to(index);
        let agrees = |snapshot: &SnapshotMeta| {
            state.last().is_some_and(|entry| entry.id == snapshot.last)
                && configuration_in(state) == Some(&snapshot.configuration)
        };
        self.node.snapshot_at(index).filter(agrees).ok_or_else(|| {
            let id = self.node.id();
            let evidence = format!("the snapshot of {id} at {index} misdescribes its state");
            Violation::new(Checker::Snapshots, evidence)
        })
    }

    /// Checks the snapshot that the log starts from, and the configuration that follows from both.
    pub(crate) fn check_snapshot(&self) -> Verdict {
        let compacted = self.node.status().compacted.index;
        if compacted == LogIndex(0) {
            return Ok(());
        }
        self.snapshot_at(compacted)?;
        let is_latest = configuration_in(&self.log) == Some(self.node.configuration());
        Checker::Snapshots.require(is_latest, || {
            format!("{} follows another configuration than its snapshot and log", self.node.id())
        })
    }
}

/// The latest configuration among these entries.
fn configuration_in(entries: &[Entry]) -> Option<&Configuration> {
    entries.iter().rev().find_map(|entry| match &entry.payload {
        Payload::Configuration { configuration, .. } => Some(&**configuration),
        _ => None,
    })
}
