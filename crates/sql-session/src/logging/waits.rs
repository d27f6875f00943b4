//! The lines for long lock waits and for deadlocks.
//!
//! A watcher runs beside the step, and samples whether that waits. So the paths that take locks need
//! no clock and no hook.
//!
//! `holder_pids` lists the blocking sessions on any node. The user, application, state and latest
//! statement of the first one follow, unless its node takes over 3 s to answer, or 100 ms in a
//! deadlock. These lines never show constants.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use quorate_sql_schema::{AdvisoryKey, Catalog};
use quorate_sql_store::{LockReport, LockTarget, SessionReport};

use super::settings::Rank;
use super::{LogLevel, LogLine, Logger, begin_line, secrets};
use crate::Service;
use crate::settings::Values;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);
const LISTED_SESSIONS_MAX: usize = 16;

struct Watcher {
    service: Arc<Service>,
    process_id: i32,
    origin: Arc<LogLine>,
    settings: Arc<Values>,
    statement: Option<Arc<String>>,
}

/// Logs its end when it is dropped, because the watcher ends with the step.
struct LongWait<'a> {
    service: &'a Service,
    line: LogLine,
    began: Duration,
}

impl LongWait<'_> {
    fn timed_line(&self) -> LogLine {
        self.line.clone().duration(self.service.platform.clock().saturating_sub(self.began))
    }
}

impl Drop for LongWait<'_> {
    fn drop(&mut self) {
        self.timed_line().write(LogLevel::Info, "lock wait ended");
    }
}

impl Watcher {
    async fn run(self) -> ! {
        loop {
            if let Some(lock) = self.next_sample().await {
                Box::pin(self.follow(lock)).await;
            }
        }
    }

    async fn next_sample(&self) -> Option<LockReport> {
        self.service.sleep(SAMPLE_INTERVAL).await;
        self.service.store.awaited_lock(self.process_id)
    }

    /// Returns when the wait for this lock has ended.
    async fn follow(&self, lock: LockReport) {
        let (service, clock) = (&*self.service, || self.service.platform.clock());
        // A wait for a row shows only after its first search for a deadlock, which takes about as long.
        let began = clock().saturating_sub(SAMPLE_INTERVAL);
        while clock() < began + self.settings.logging.long_wait {
            if self.next_sample().await != Some(lock) {
                return;
            }
        }
        let catalog = service.store.catalog();
        let line = with_lock(begin_line(&self.origin, &self.settings), lock, &catalog);
        let wait = LongWait { service, line, began };
        let holders = service.store.sessions_blocking(self.process_id).await;
        let mut line = with_sessions(wait.timed_line(), "holder", &holders, &catalog);
        // Only the running step knows whether a routine has used a constant as a password.
        if let Some(text) = &self.statement {
            line = line.statement(&secrets::concealed(text));
        }
        line.write(LogLevel::Info, "lock wait");
        drop((holders, catalog));
        while self.next_sample().await == Some(lock) {}
    }
}

fn with_lock(line: LogLine, lock: LockReport, catalog: &Catalog) -> LogLine {
    let name = |oid| match (catalog.relation(oid), catalog.database(oid)) {
        (Some(relation), _) => format!("relation {}", relation.name()),
        (_, Some(database)) => format!("database {}", database.name),
        _ => format!("object {oid}"),
    };
    let target = match lock.target {
        LockTarget::Object(oid) => name(oid),
        LockTarget::Row(Some(table)) => format!("row of {}", name(table)),
        LockTarget::Row(None) => "object of the catalog".into(),
        LockTarget::Advisory(AdvisoryKey::One(key)) => format!("advisory lock {key}"),
        LockTarget::Advisory(AdvisoryKey::Two(high, low)) => format!("advisory lock {high}, {low}"),
    };
    line.text("lock", &target).plain("mode", format_args!("{:?}Lock", lock.mode))
}

/// Lists the sessions, and describes the first.
fn with_sessions(
    line: LogLine,
    part: &str,
    sessions: &[SessionReport],
    catalog: &Catalog,
) -> LogLine {
    let Some(SessionReport { user, activity, .. }) = sessions.first() else { return line };
    let ids =
        sessions.iter().take(LISTED_SESSIONS_MAX).map(|session| session.process_id.to_string());
    line.plain(&format!("{part}_pids"), Vec::from_iter(ids).join(","))
        .name(&format!("{part}_user"), catalog.role(*user).map_or("", |role| &role.name))
        .name(&format!("{part}_application"), &activity.application)
        .text(&format!("{part}_state"), activity.state.name())
        .text(&format!("{part}_statement"), &secrets::masked(&activity.query))
}

impl Logger<'_> {
    /// Poll it beside a step. `None` without `log_lock_waits`.
    pub(crate) fn watch_lock_waits(&self) -> Option<BoxFuture<'static, !>> {
        if !(self.log_settings().lock_waits && self.log_settings().admits_events()) {
            return None;
        }
        let watcher = Watcher {
            service: Arc::clone(self.service),
            process_id: self.log.process_id,
            origin: Arc::clone(&self.log.origin),
            settings: Arc::clone(self.settings),
            statement: self.log.subject.as_ref().map(|subject| Arc::clone(&subject.text)),
        };
        Some(Box::pin(watcher.run()))
    }

    /// Names the other side of a deadlock. Call it while the victim still has its locks.
    pub(crate) async fn log_deadlock(self) {
        if self.log_settings().least_message > Rank::Error {
            return;
        }
        let waiters = self.service.store.sessions_blocked_by(self.log.process_id).await;
        self.log_throttled(LogLevel::Warning, "deadlock", || {
            with_sessions(self.log_line(), "waiter", &waiters, self.catalog)
        });
    }
}
