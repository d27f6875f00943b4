//! Loads `--hba-file` at the start, and again after each SIGHUP.

use std::io;
use std::path::Path;
use std::sync::Arc;

use quorate_net::tls::ProtocolServer;
use quorate_range_node::GuestError;
use quorate_sql::AccessRules as _;
use quorate_sql_wire::RuleFile;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::spawn_blocking;

pub(crate) fn load(path: &Path, tls: Option<&ProtocolServer>) -> Result<Arc<RuleFile>, GuestError> {
    let unusable = |error| GuestError::file("--hba-file", path, error);
    let hangups = signal(SignalKind::hangup()).map_err(unusable)?;
    let rules = RuleFile::open(std::path::absolute(path).map_err(unusable)?, tls);
    let rules = Arc::new(rules.map_err(|error| unusable(io::Error::other(error.message.clone())))?);
    tokio::spawn(reload_after(hangups, Arc::clone(&rules)));
    Ok(rules)
}

async fn reload_after(mut hangups: Signal, rules: Arc<RuleFile>) {
    while hangups.recv().await.is_some() {
        let rules = Arc::clone(&rules);
        // The reload logs its outcome. This thread drives Raft, so it must not wait for a file.
        let _ = spawn_blocking(move || rules.reload()).await;
    }
}
