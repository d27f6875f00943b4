//! The lock waits, retries and conflicts of each statement. Unlike its times, they include the runs
//! that failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_sql_types::{SqlError, SqlState};
use serde::{Deserialize, Serialize};

use super::{
    Connection, LockReport, SessionAnswer, SessionQuestion, SessionState, StatementKey, lock,
};
use crate::Store;

/// What other transactions have cost a statement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Contention {
    /// The time that it has waited for locks, from samples.
    pub wait_ms: u64,
    /// How often the node has repeated it.
    pub retries: u64,
    /// How often its client got a serialization failure or a deadlock.
    pub conflicts: u64,
}

impl Connection {
    /// Counts that the session repeats its statement.
    pub fn count_retry(&self) {
        self.count(|sum| sum.retries += 1);
    }

    /// Counts the error of the session's statement, if it is a conflict.
    pub fn count_failure(&self, error: &SqlError) {
        if [SqlState::SERIALIZATION_FAILURE, SqlState::DEADLOCK_DETECTED].contains(&error.code) {
            self.count(|sum| sum.conflicts += 1);
        }
        if error.code == SqlState::DEADLOCK_DETECTED && !error.is_raised {
            lock(&self.store.shared.usage).database(self.database()).deadlocks += 1;
        }
    }

    fn count(&self, add: impl FnOnce(&mut Contention)) {
        let Some(key) = self.activity().statement else { return };
        add(lock(&self.store.shared.statements).contention_of(key));
    }
}

impl Store {
    /// Charges `period` to each statement of this node that waits for a lock now. Sampling keeps
    /// clocks out of the paths that take locks.
    pub fn sample_waits(&self, period: Duration) {
        let shared = &self.shared;
        let mut active = Vec::from_iter(lock(&shared.sessions).open.values().cloned());
        active.retain(|session| lock(&session.activity).state == SessionState::Active);
        if active.is_empty() {
            return;
        }
        let at_tables = waiters(shared.table_locks());
        let at_advisory = waiters(lock(&shared.tickets).reports());
        for session in active {
            let transaction = *lock(&session.transaction);
            let at_row = |id| !self.node().transactions().awaited_keys(id).is_empty();
            let waits = at_advisory.contains(&session.process_id)
                || transaction.is_some_and(|id| at_tables.contains(&id) || at_row(id));
            let statement = lock(&session.activity).statement;
            if let Some(key) = statement.filter(|_| waits) {
                lock(&shared.statements).contention_of(key).wait_ms += period.as_millis() as u64;
            }
        }
    }

    /// The sums over all nodes that answer. Below format level 2, only this node counts.
    pub async fn contention(&self) -> BTreeMap<StatementKey, Contention> {
        let mut all = BTreeMap::<_, Contention>::new();
        for (_, answer) in self.ask_at_level_two(|| SessionQuestion::Contention).await {
            let SessionAnswer::Contention(listed) = answer else { continue };
            for (key, part) in listed {
                let sum = all.entry(key).or_default();
                sum.wait_ms += part.wait_ms;
                sum.retries += part.retries;
                sum.conflicts += part.conflicts;
            }
        }
        all
    }
}

fn waiters<T: Ord>(locks: BTreeMap<T, Vec<LockReport>>) -> BTreeSet<T> {
    let waiting =
        locks.into_iter().filter(|(_, own)| own.iter().any(|request| !request.is_granted));
    waiting.map(|(owner, _)| owner).collect()
}
