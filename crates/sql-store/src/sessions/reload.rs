//! Carries `pg_reload_conf()` to all nodes.

use std::collections::BTreeMap;

use super::{Monitor, Peers, SessionAnswer, SessionQuestion};

/// Reads a node's files again, and returns the problem if they are invalid.
pub(crate) type ReloadHandler = Box<dyn Fn() -> Option<String> + Send + Sync>;

impl Peers<'_> {
    pub(crate) async fn reload(&self) -> Vec<String> {
        let answers = BTreeMap::from_iter(self.ask_all(|| SessionQuestion::Reload).await);
        let warnings = self.nodes().filter_map(|node| match answers.get(&node) {
            Some(SessionAnswer::Reloaded { problem }) => {
                Some(format!("node {node} keeps its previous rules: {}", problem.as_ref()?))
            }
            _ => Some(format!("node {node} has not confirmed the reload")),
        });
        warnings.collect()
    }
}

impl Monitor {
    pub(crate) fn on_reload(&self, handler: ReloadHandler) {
        self.on_reload.get_or_init(|| handler);
    }
}
