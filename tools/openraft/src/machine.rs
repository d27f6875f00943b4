//! The state machine, which adds up the lengths of all commands. Its snapshots stay in memory.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};

use futures_util::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf,
};
use openraft::{EntryPayload, SnapshotMeta};

use crate::{Command, Commands, Several, Total, Types};

type Membership = StoredMembershipOf<Types>;
pub(crate) type Snapshot = SnapshotOf<Types, Total>;

#[derive(Clone, Default)]
struct State {
    applied: Option<LogIdOf<Types>>,
    membership: Membership,
    total: Total,
}

impl State {
    fn apply(&mut self, entry: EntryOf<Types>) -> Several<Total> {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Normal(Commands::Short(commands)) => self.add(&commands),
            EntryPayload::Normal(Commands::Long(commands)) => self.add(&commands),
            EntryPayload::Membership(membership) => {
                self.membership = Membership::new(self.applied, membership);
                Several::One(self.total)
            }
            EntryPayload::Blank => Several::One(self.total),
        }
    }

    fn add<C: Command>(&mut self, commands: &Several<C>) -> Several<Total> {
        let mut add = |command: &C| {
            self.total += command.as_ref().len() as Total;
            self.total
        };
        match commands {
            Several::One(command) => Several::One(add(command)),
            Several::Many(commands) => Several::Many(commands.iter().map(add).collect()),
        }
    }

    fn to_snapshot(&self) -> Snapshot {
        let meta =
            SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        Snapshot { meta, snapshot: self.total }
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
    type SnapshotData = Total;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        self.keep_as_snapshot();
        Ok(self.state.to_snapshot())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Total;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, Membership)> {
        Ok((self.state.applied, self.state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, client)) = entries.try_next().await? {
            let answer = self.state.apply(entry);
            if let Some(client) = client {
                client.send(answer);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        total: Total,
    ) -> io::Result<()> {
        self.state =
            State { applied: meta.last_log_id, membership: meta.last_membership.clone(), total };
        self.keep_as_snapshot();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.latest_snapshot().as_ref().map(State::to_snapshot))
    }
}
