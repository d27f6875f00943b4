//! Creates, renews and ends sessions.

use crate::command::Failure;
use crate::names::{SESSIONS, Table};
use crate::registry::{Registry, Step, Writable};
use crate::rows::{Item, Row};
use crate::types::{Entry, Health, Session, Stored};

impl Registry {
    /// The session with this ID.
    pub fn session(&self, id: &str) -> Option<&Stored<Session>> {
        self.rows.item(&Table::Sessions.name(&[id]))
    }

    /// The sessions of one node or of all, ordered by ID.
    pub fn sessions(&self, node: Option<&str>) -> Vec<Stored<Session>> {
        self.rows.items(match node {
            Some(node) => Table::Dependents.name(&[node, ""]),
            None => Table::Sessions.name(&[]),
        })
    }

    pub(crate) fn create_session(&mut self, session: Session) -> Step {
        if self.session(&session.id).is_some() {
            return Err(Failure::Exists);
        }
        self.node(&session.node).ok_or(Failure::MissingNode)?;
        for id in &session.checks {
            match self.check(&session.node, id).map(|check| check.health) {
                None => return Err(Failure::MissingCheck(id.clone())),
                Some(Health::Critical) => return Err(Failure::CriticalCheck(id.clone())),
                Some(_) => {}
            }
        }
        let name = session.row_name();
        for link in links(&session) {
            self.rows.set(link, Row::Link(name.clone()));
        }
        self.start_timer(&name, session.lifetime_ms);
        self.put(session);
        self.touch(SESSIONS);
        self.found(&name)
    }

    pub(crate) fn renew_session(&mut self, id: &str) -> Step {
        let session = self.session(id).ok_or(Failure::MissingSession)?.clone();
        self.start_timer(&session.row_name(), session.lifetime_ms);
        Ok(vec![Row::Session(session)])
    }

    /// Ends the sessions that depend on a check, or with an empty ID on the node.
    pub(crate) fn end_dependents(&mut self, node: &str, check: &str) {
        for session in self.rows.items::<Session>(Table::Dependents.name(&[node, check])) {
            self.end_session(&session.row_name());
        }
    }

    /// Ends the session in this row. The lock delay gives its client time to notice the loss.
    pub(crate) fn end_session(&mut self, name: &str) {
        let Some(session) = self.rows.take::<Session>(name) else { return };
        for link in links(&session) {
            self.rows.remove(&link);
        }
        self.rows.remove(&Table::Timers.followed_by(name));
        self.touch(SESSIONS);
        for entry in self.rows.items::<Entry>(Table::Locks.name(&[&session.id])) {
            self.start_timer(&entry.row_name(), session.lock_delay_ms);
            if session.deletes_keys {
                entry.delete(self);
            } else {
                self.release(entry.item.clone());
            }
        }
    }
}

fn links(session: &Session) -> impl Iterator<Item = String> {
    let checks = session.checks.iter().map(String::as_str).chain([""]);
    checks.map(|check| Table::Dependents.name(&[&session.node, check, &session.id]))
}
