//! A plain model of the registry with one node and one check. It predicts which session gets each
//! lock, and records when timers start and end.

use std::collections::BTreeMap;

use quorate_raft::EntryId;
use quorate_registry::{Command, Entry, Health, Operation, Session, Verb};

use super::{Ledger, RegistryAnswer};

/// The expected state of the registry.
#[derive(Debug, Default)]
pub struct RegistryModel {
    state: State,
    /// The number of commands that changed something.
    changes: u64,
    /// Timers that expired, each with the entry of its end.
    expired: Vec<(Timer, EntryId)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct State {
    entries: BTreeMap<String, (Entry, u64)>,
    sessions: BTreeMap<String, (Session, Timer)>,
    lock_delays: BTreeMap<String, Timer>,
    /// The address of the node.
    node: Option<String>,
    check: Option<Health>,
    /// Names by ID.
    services: BTreeMap<String, String>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
struct Timer {
    entry: EntryId,
    index: u64,
    duration_ms: u64,
}

impl RegistryModel {
    pub(super) fn read(&self) -> RegistryAnswer {
        let entries = self.state.entries.values().cloned().collect();
        let sessions = self.state.sessions.keys().cloned().collect();
        RegistryAnswer { failed: Vec::new(), entries, sessions }
    }

    pub(super) fn apply(&mut self, command: &Command, entry: EntryId) -> RegistryAnswer {
        let now = Timer { entry, index: self.changes + 2, duration_ms: 0 };
        let (mut next, mut is_changed, mut failed) = (self.state.clone(), false, Vec::new());
        match command {
            Command::Transaction(operations) => {
                for (place, operation) in operations.iter().enumerate() {
                    failed.extend(next.run(operation, now).is_none().then_some(place));
                    is_changed |= next != self.state;
                }
            }
            Command::Expire { term, timers } if *term == entry.term.0 => {
                let ended =
                    timers.iter().filter_map(|(name, index)| next.expire(name, *index, now));
                self.expired.extend(ended.map(|timer| (timer, entry)));
                is_changed = next != self.state;
            }
            _ => {}
        }
        if failed.is_empty() {
            self.state = next;
            self.changes += u64::from(is_changed);
        }
        RegistryAnswer { failed, ..RegistryAnswer::default() }
    }

    /// No lifetime and no lock delay ended early, even by the fastest clock.
    pub(super) fn check_timers(&self, ledger: &Ledger) -> Result<(), String> {
        for (timer, end) in &self.expired {
            let lasted_ms = ledger.applied_ms[end] - ledger.applied_ms[&timer.entry];
            if lasted_ms * (1000 + ledger.drift_permille_max) < timer.duration_ms * 1000 {
                return Err(format!("{timer:?} ended in entry {end} after only {lasted_ms} ms"));
            }
        }
        Ok(())
    }
}

impl State {
    /// Returns `None` if the operation fails.
    fn run(&mut self, operation: &Operation, now: Timer) -> Option<()> {
        match operation {
            Operation::Key(Verb::Delete, entry) => _ = self.entries.remove(&entry.key),
            Operation::Key(_, entry) => self.put(entry, (self.holder(entry).0, 0), now),
            Operation::DeleteTree(prefix) => self.entries.retain(|key, _| !key.starts_with(prefix)),
            Operation::Lock(entry) => {
                let (holder, locks) = self.holder(entry);
                self.sessions.get(&entry.session)?;
                (!self.lock_delays.contains_key(&entry.key)).then_some(())?;
                (holder.is_empty() || holder == entry.session).then_some(())?;
                self.put(entry, (entry.session.clone(), locks + u64::from(holder.is_empty())), now);
            }
            Operation::Unlock(entry) => {
                let (holder, locks) = self.holder(entry);
                (holder == entry.session).then(|| self.put(entry, (String::new(), locks), now))?;
            }
            Operation::CreateSession(session) => {
                self.node.as_ref()?;
                (session.checks.is_empty() || self.is_healthy()).then_some(())?;
                let timer = Timer { duration_ms: session.lifetime_ms, ..now };
                self.sessions.insert(session.id.clone(), (session.clone(), timer));
            }
            Operation::RenewSession(id) => {
                let (session, timer) = self.sessions.get_mut(id)?;
                *timer = Timer { duration_ms: session.lifetime_ms, ..now };
            }
            Operation::DestroySession(id) => self.end_sessions(now, |session| session.id == *id),
            Operation::Check(Verb::Delete, _) => self.check = None,
            Operation::Check(_, check) => {
                self.check = Some(self.node.as_ref().map(|_| check.health)?);
            }
            Operation::Service(Verb::Delete, service) => _ = self.services.remove(&service.id),
            Operation::Service(_, service) => {
                self.node.as_ref()?;
                self.services.insert(service.id.clone(), service.name.clone());
            }
            Operation::Node(Verb::Ensure, _) => _ = self.node.get_or_insert_default(),
            Operation::Node(Verb::Set, node) => self.node = Some(node.address.clone()),
            Operation::Node(..) => {
                (self.node, self.check, self.services) = Default::default();
                self.end_sessions(now, |_| true);
            }
            _ => unreachable!("the workload does not draw {operation:?}"),
        }
        if !self.is_healthy() {
            self.end_sessions(now, |session| !session.checks.is_empty());
        }
        Some(())
    }

    fn is_healthy(&self) -> bool {
        self.check.is_some_and(|health| health != Health::Critical)
    }

    fn holder(&self, entry: &Entry) -> (String, u64) {
        let held = self.entries.get(&entry.key);
        held.map(|(held, _)| (held.session.clone(), held.lock_index)).unwrap_or_default()
    }

    fn put(&mut self, entry: &Entry, (session, lock_index): (String, u64), now: Timer) {
        let entry = Entry { session, lock_index, ..entry.clone() };
        self.entries.insert(entry.key.clone(), (entry, now.index));
    }

    fn expire(&mut self, name: &str, index: u64, now: Timer) -> Option<Timer> {
        // Two letters for tables, the session or key, and NUL. No session has the name of a key.
        let subject = &name[2..name.len() - 1];
        let lifetime = self.sessions.get(subject).map(|(_, timer)| timer);
        let timer = *lifetime.or(self.lock_delays.get(subject)).filter(|it| it.index == index)?;
        self.lock_delays.remove(subject);
        self.end_sessions(now, |session| session.id == subject);
        Some(timer)
    }

    fn end_sessions(&mut self, now: Timer, ends: impl Fn(&Session) -> bool) {
        for (id, (session, _)) in self.sessions.extract_if(.., |_, (session, _)| ends(session)) {
            self.entries.retain(|key, (entry, index)| {
                if entry.session != id {
                    return true;
                }
                if session.lock_delay_ms > 0 {
                    let delay = Timer { duration_ms: session.lock_delay_ms, ..now };
                    self.lock_delays.insert(key.clone(), delay);
                }
                (entry.session, *index) = (String::new(), now.index);
                !session.deletes_keys
            });
        }
    }
}
