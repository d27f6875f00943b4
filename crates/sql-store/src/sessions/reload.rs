//! Carries `pg_reload_conf()` to all nodes.

use std::collections::BTreeMap;

use super::{SessionAnswer, SessionQuestion};
use crate::Store;
use crate::store::Shared;

/// Reads a node's files again, and returns the problem if they are invalid.
pub(crate) type ReloadHandler = Box<dyn Fn() -> Option<String> + Send + Sync>;

impl Store {
    /// Sets this node's part in [`reload`](Self::reload).
    pub fn on_reload(&self, handler: ReloadHandler) {
        self.shared.on_reload.get_or_init(|| handler);
    }

    /// Lets all nodes load their files and the cluster's settings. Returns a warning for each node that
    /// may not have.
    pub async fn reload(&self) -> Vec<String> {
        let answers = BTreeMap::from_iter(self.ask_at_level_two(|| SessionQuestion::Reload).await);
        let warnings = self.nodes().filter_map(|node| match answers.get(&node) {
            Some(SessionAnswer::Reloaded { problem }) => {
                Some(format!("node {node} keeps its previous rules: {}", problem.as_ref()?))
            }
            _ => Some(format!("node {node} has not confirmed the reload")),
        });
        warnings.collect()
    }
}

impl Shared {
    pub(super) async fn reload(&self) -> SessionAnswer {
        let problem = self.on_reload.get().and_then(|reload| reload());
        match Box::pin(self.refresh()).await {
            Ok(_) => SessionAnswer::Reloaded { problem },
            Err(_) => SessionAnswer::Refused,
        }
    }
}
