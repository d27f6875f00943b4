//! The state machine, which adds up the lengths of all commands. Its snapshots stay in memory.

use std::io::Cursor;
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::storage::{RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, SnapshotMeta, StorageIOError, StoredMembership,
};

use crate::{Id, Stored, Total, Types};

type Membership = StoredMembership<Id, BasicNode>;
type SnapshotData = Box<Cursor<Vec<u8>>>;

#[derive(Clone, Default)]
struct State {
    applied: Option<LogId<Id>>,
    membership: Membership,
    total: Total,
}

impl State {
    fn apply(&mut self, entry: Entry<Types>) -> Vec<Total> {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Normal(commands) => Vec::from_iter(commands.iter().map(|command| {
                self.total += command.len() as Total;
                self.total
            })),
            EntryPayload::Membership(membership) => {
                self.membership = Membership::new(self.applied, membership);
                Vec::new()
            }
            EntryPayload::Blank => Vec::new(),
        }
    }

    fn to_snapshot(&self) -> Snapshot<Types> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.membership.clone(),
            snapshot_id: format!("{:?}", self.applied),
        };
        Snapshot { meta, snapshot: Box::new(Cursor::new(self.total.to_le_bytes().to_vec())) }
    }
}

/// A clone builds a snapshot of its own state, while the original goes on applying.
#[derive(Clone, Default)]
pub(crate) struct Machine {
    state: State,
    latest_snapshot: Arc<Mutex<Option<State>>>,
}

impl Machine {
    fn latest_snapshot(&self) -> MutexGuard<'_, Option<State>> {
        self.latest_snapshot.lock().expect("no holder of the lock panics")
    }

    fn keep_as_snapshot(&self) {
        let mut latest = self.latest_snapshot();
        // A build can finish after a newer snapshot has been installed.
        if latest.as_ref().is_none_or(|latest| latest.applied < self.state.applied) {
            *latest = Some(self.state.clone());
        }
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        self.keep_as_snapshot();
        Ok(self.state.to_snapshot())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Stored<(Option<LogId<Id>>, Membership)> {
        Ok((self.state.applied, self.state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<Vec<Total>>>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
    {
        Ok(entries.into_iter().map(|entry| self.state.apply(entry)).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<SnapshotData> {
        Ok(SnapshotData::default())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<Id, BasicNode>,
        data: SnapshotData,
    ) -> Stored<()> {
        let total = data.get_ref().as_slice().try_into().map(Total::from_le_bytes);
        let total = total.map_err(|error| StorageIOError::read_snapshot(None, &error))?;
        self.state =
            State { applied: meta.last_log_id, membership: meta.last_membership.clone(), total };
        self.keep_as_snapshot();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(self.latest_snapshot().as_ref().map(State::to_snapshot))
    }
}
