//! Asks the other nodes to look for new notifications, with at most one message under way to each.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use quorate_range_placement::NodeNumber;
use quorate_sql_store::Store;
use quorate_sql_types::work::{self, Locked};

/// Milliseconds between two nudges to a node that has no listeners, or does not answer.
const QUIET_MS: u64 = 100;

pub(super) struct Nudges {
    store: Store,
    /// Each of these nodes has a task. The value says whether it needs another nudge.
    due: Mutex<BTreeMap<NodeNumber, bool>>,
}

impl Nudges {
    pub(super) fn new(store: Store) -> Arc<Self> {
        Arc::new(Self { store, due: Mutex::default() })
    }

    pub(super) fn send(self: &Arc<Self>) {
        let own = self.store.node();
        for node in self.store.member_nodes() {
            if node != own.process().node && self.due().insert(node, true).is_none() {
                own.runtime().spawn(Box::pin(Arc::clone(self).serve(node)));
            }
        }
    }

    async fn serve(self: Arc<Self>, node: NodeNumber) {
        while self.take_due(node) {
            if !self.store.nudge(node).await {
                self.store.node().runtime().sleep(QUIET_MS).await;
            }
        }
    }

    fn take_due(&self, node: NodeNumber) -> bool {
        let mut due = self.due();
        let is_due = due.remove(&node) == Some(true);
        due.extend(is_due.then_some((node, false)));
        is_due
    }

    fn due(&self) -> Locked<'_, BTreeMap<NodeNumber, bool>> {
        work::lock(&self.due)
    }
}
