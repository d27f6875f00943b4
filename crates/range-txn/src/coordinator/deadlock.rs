//! Searches for a cycle of waiting transactions.

use std::collections::{BTreeSet, VecDeque};

use quorate_range_mvcc::TransactionId;

use crate::message::{Question, Reply, Status, WaitSite};
use crate::node::Node;

impl Node {
    /// Whether this wait leads back to its own transaction, through older transactions only.
    ///
    /// Every waiter searches, and only the youngest of a cycle finds it. So a cycle has one victim,
    /// and no transaction needs to end another's wait. After a lost message, the next search succeeds.
    pub(crate) async fn is_deadlock_victim(&self, origin: TransactionId, site: WaitSite) -> bool {
        let Status::Active { start: own_start, .. } = self.own_status(origin) else { return false };
        let mut visited = BTreeSet::new();
        let mut pending = VecDeque::from([(origin, site)]);
        while let Some((id, WaitSite { node, key })) = pending.pop_front() {
            let Some(Reply::Blockers(blockers)) =
                self.ask(node, Question::Blockers { id, key }).await
            else {
                continue;
            };
            if blockers.contains(&origin) {
                return true;
            }
            for blocker in blockers {
                if visited.len() < self.config.probed_transactions_max
                    && visited.insert(blocker)
                    && let Some(Status::Active { start, waits, .. }) = self.status(blocker).await
                    && (start, blocker) < (own_start, origin)
                {
                    pending.extend(waits.into_iter().map(|site| (blocker, site)));
                }
            }
        }
        false
    }
}
