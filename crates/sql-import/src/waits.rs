//! Watches the waits for locks beside the import's work. In the source, the application comes first.
//! In the copy, the import does.
//!
//! If DDL waits for a table that the import reads, the import gives way within seconds, and later
//! reads that table again. Setting REPLICA IDENTITY FULL holds up a table's clients for at most
//! 0.3 s a try.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::database::OWN_OID;
use crate::side::APPLICATION;
use crate::{Import, Result};

const POLL: Duration = Duration::from_secs(2);
/// All later statements on a table queue behind a migration that waits for the import.
const APPLICATION_WAIT_MAX: &str = "2 seconds";
/// PostgreSQL keeps its log while a reader of the copy holds up the changes.
const READER_GRACE: Duration = Duration::from_secs(10);

/// Reports the import's waits in the source, and ends its sessions that others wait for.
pub(crate) async fn watch_source(import: &Import<'_>) -> ! {
    loop {
        sleep(POLL).await;
        // The work itself reports a server that has gone.
        let _ = poll_source(import).await;
    }
}

async fn poll_source(import: &Import<'_>) -> Result<!> {
    let own =
        format!("(SELECT pid FROM pg_stat_activity WHERE application_name = '{APPLICATION}')");
    let sql = format!(
        "SELECT DISTINCT relation::regclass, blocker, l.pid IN {own} \
         FROM pg_locks l, unnest(pg_blocking_pids(l.pid)) blocker \
         WHERE NOT granted AND locktype = 'relation' AND database = {OWN_OID} \
           AND waitstart < now() - interval '{APPLICATION_WAIT_MAX}' \
           AND (l.pid IN {own}) <> (blocker IN {own})"
    );
    let (mut source, mut reported) = (import.source.open().await?, BTreeSet::new());
    loop {
        let waits = BTreeSet::from_iter(source.rows::<3>(&sql).await?);
        for [table, blocker, is_own_wait] in waits.difference(&reported) {
            if is_own_wait == "t" {
                import.report(format_args!(
                    "Waiting for the session {blocker} in PostgreSQL, which locks {table}."
                ));
            } else {
                import.report(format_args!("Giving way to a client that needs to lock {table}."));
                import.has_given_way.set(true);
                source.query(&format!("SELECT pg_terminate_backend({blocker})")).await?;
            }
        }
        reported = waits;
        sleep(POLL).await;
    }
}

/// Reports the clients that block the import in the copy, and ends them while `may_end` says so.
pub(crate) async fn watch_copy(import: &Import<'_>, may_end: impl Fn() -> bool) -> ! {
    loop {
        sleep(POLL).await;
        let _ = poll_copy(import, &may_end).await;
    }
}

async fn poll_copy(import: &Import<'_>, may_end: impl Fn() -> bool) -> Result<!> {
    let sql = format!(
        "SELECT DISTINCT holder.pid, holder.usename \
         FROM pg_stat_activity waiter, unnest(pg_blocking_pids(waiter.pid)) blocker, \
           pg_stat_activity holder \
         WHERE waiter.datname = current_database() AND waiter.application_name = '{APPLICATION}' \
           AND holder.pid = blocker AND holder.application_name <> '{APPLICATION}' \
           AND holder.backend_type = 'client backend'"
    );
    let (mut target, mut first_seen) = (import.target.open().await?, BTreeMap::new());
    loop {
        let blockers = target.rows::<2>(&sql).await?;
        first_seen.retain(|blocker, _| blockers.contains(blocker));
        for blocker @ [process, user] in &blockers {
            let session = format!("the session {process} of {user} in Quorate");
            let since = first_seen.entry(blocker.clone()).or_insert_with(|| {
                import.report(format_args!("Waiting for {session}, which holds a lock."));
                Instant::now()
            });
            if since.elapsed() >= READER_GRACE && may_end() {
                import.report(format_args!("Ending {session}."));
                target.query(&format!("SELECT pg_terminate_backend({process})")).await?;
            }
        }
        sleep(POLL).await;
    }
}
