//! The lock waits, retries and conflicts of each statement. Unlike its times, they include the runs
//! that failed.

use std::collections::BTreeMap;

use quorate_sql_types::{SqlError, SqlState};
use serde::{Deserialize, Serialize};

use super::{Connection, Peers, SessionAnswer, SessionQuestion, StatementKey, lock};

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
            lock(&self.store.shared.monitor.usage).database(self.database()).deadlocks += 1;
        }
    }

    fn count(&self, add: impl FnOnce(&mut Contention)) {
        let Some(key) = self.activity().statement else { return };
        add(lock(&self.store.shared.monitor.statements).contention_of(key));
    }
}

impl Peers<'_> {
    pub(crate) async fn contention(&self) -> BTreeMap<StatementKey, Contention> {
        let mut all = BTreeMap::<_, Contention>::new();
        for (_, answer) in self.ask_all(|| SessionQuestion::Contention).await {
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
