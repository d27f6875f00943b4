//! Running statements and lock waits, hidden as in `pg_stat_activity`.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use quorate_sql_schema::{Catalog, Rights, oids};
use quorate_sql_store::{LockReport, LockTarget, SessionReport, SessionState, Store};
use quorate_sql_types::{Oid, Timestamp};
use serde_json::{Value, json};

/// The rows of each list.
const ROWS_MAX: usize = 25;
/// The sessions that one wait names.
const BLOCKERS_MAX: usize = 3;

/// The work of all nodes at about one moment.
pub(crate) struct Work {
    now: Timestamp,
    /// The longest in their state first.
    sessions: Vec<SessionReport>,
    /// For the sessions that have waited longest.
    blockers: BTreeMap<i32, Vec<i32>>,
}

impl Work {
    pub(crate) async fn of(store: &Store) -> Self {
        let mut sessions = store.sessions().await;
        let now =
            Timestamp::from_unix_micros(store.node().runtime().unix_ms().cast_signed() * 1000);
        sessions.sort_by_key(|it| it.activity.state_changed);
        let waiting =
            Vec::from_iter(sessions.iter().filter(|it| awaited(it).is_some()).take(ROWS_MAX));
        let asked = Vec::from_iter(waiting.iter().map(|it| store.blockers(it, &sessions)));
        let found = join_all(asked).await;
        let blockers = waiting.iter().map(|it| it.process_id).zip(found).collect();
        Self { now, sessions, blockers }
    }

    pub(crate) fn seen_with(&self, catalog: &Catalog, rights: &Rights<'_>) -> Value {
        let shown = |session| self.session(session, catalog, rights);
        let waits = self.sessions.iter().filter_map(|waiter| {
            let ids = self.blockers.get(&waiter.process_id)?;
            let blockers = self.sessions.iter().filter(|it| ids.contains(&it.process_id));
            Some(json!({
                "waiter": shown(waiter),
                "lock": lock_name(awaited(waiter)?, waiter.user, catalog, rights),
                "blockers": Vec::from_iter(blockers.take(BLOCKERS_MAX).map(shown)),
            }))
        });
        let busy = self
            .sessions
            .iter()
            .filter(|it| it.activity.state != SessionState::Idle && may_watch(rights, it.user));
        json!({
            "session_count": self.sessions.len(),
            "wait_count": self.sessions.iter().filter_map(awaited).count(),
            "waits": Vec::from_iter(waits),
            "running": Vec::from_iter(busy.take(ROWS_MAX).map(shown)),
        })
    }

    fn session(&self, session: &SessionReport, catalog: &Catalog, rights: &Rights<'_>) -> Value {
        let activity = may_watch(rights, session.user).then_some(&session.activity);
        json!({
            "pid": session.process_id,
            "user": catalog.role(session.user).map(|it| &it.name),
            "database": catalog.database(session.database).map(|it| &it.name),
            "application": session.activity.application,
            "text": activity.map(|it| &it.query),
            "state": activity.map(|it| it.state.name()),
            "for_ms": activity.map(|it| (self.now.0 - it.state_changed).max(0) / 1000),
        })
    }
}

pub(crate) fn may_watch(rights: &Rights<'_>, user: Oid) -> bool {
    rights.acts_as(user) || rights.acts_as(oids::READ_ALL_STATS)
}

fn awaited(session: &SessionReport) -> Option<&LockReport> {
    session.locks.iter().find(|lock| !lock.is_granted)
}

fn lock_name(lock: &LockReport, waiter: Oid, catalog: &Catalog, rights: &Rights<'_>) -> String {
    // The object may be in a database that is closed to the viewer. `pg_locks` has only its OID.
    let name = |oid| match catalog.header(oid).filter(|_| may_watch(rights, waiter)) {
        Some(object) => object.name.to_owned(),
        None => format!("object {oid}"),
    };
    match lock.target {
        LockTarget::Object(oid) => format!("{:?}Lock on {}", lock.mode, name(oid)),
        LockTarget::Row(Some(table)) => format!("a row of {}", name(table)),
        LockTarget::Row(None) => "a change of the schema".into(),
        LockTarget::Advisory(_) => "an advisory lock".into(),
    }
}
