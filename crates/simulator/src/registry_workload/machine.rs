//! Runs the timers and blocking queries of a simulated member, with the types that the server uses.

use std::cell::RefCell;
use std::rc::Rc;

use quorate_kv::{Kv, KvError};
use quorate_raft::{EntryId, Millis};
use quorate_registry::{Changes, Deadlines, Entry, Registry, Row, Scope, Waiters};
use quorate_store_machine::{Applied, Database, Hooks};

use super::{KEYS, Ledger, RegistryOperation, SERVICE};
use crate::workload::{BesideAction, BesideEvent, Moment};

/// The answer to an operation on the registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegistryAnswer {
    /// The places of the operations that failed.
    pub(super) failed: Vec<usize>,
    /// For a read: all keys with their modify indexes, and the IDs of all sessions.
    pub(super) entries: Vec<(Entry, u64)>,
    pub(super) sessions: Vec<String>,
}

impl RegistryAnswer {
    pub(super) fn of(registry: &Registry) -> Self {
        let entries = registry.entries("").into_iter().map(|it| (it.item.clone(), it.modify_index));
        let sessions = registry.sessions(None).into_iter().map(|session| session.id.clone());
        Self { failed: Vec::new(), entries: entries.collect(), sessions: sessions.collect() }
    }
}

impl From<Result<Applied, KvError>> for RegistryAnswer {
    fn from(result: Result<Applied, KvError>) -> Self {
        let Ok(Applied::Registry(outcome)) = result else { panic!("unexpected answer {result:?}") };
        let failed = outcome.err().into_iter().flatten().map(|(place, _)| place).collect();
        Self { failed, ..Self::default() }
    }
}

/// A client that repeats a blocking query, with the last answer that it got.
#[derive(Debug)]
struct Query {
    scope: Scope,
    index: u64,
    result: Vec<Row>,
}

impl Query {
    fn wake(&mut self, registry: &Registry) {
        let index = registry.index_of(&self.scope);
        if index > self.index {
            (self.index, self.result) = (index, result(registry, &self.scope));
        }
    }
}

fn result(registry: &Registry, scope: &Scope) -> Vec<Row> {
    match scope {
        Scope::Key(key) => Vec::from_iter(registry.entry(key).cloned().map(Row::Entry)),
        Scope::Tree(prefix) => registry.entries(prefix).into_iter().map(Row::Entry).collect(),
        Scope::Service(name) => {
            let rows = registry.placements(Some(name)).into_iter().flat_map(|instance| {
                let checks = Vec::from_iter(instance.checks().cloned().map(Row::Check));
                checks.into_iter().chain([Row::Node(instance.node), Row::Service(instance.service)])
            });
            rows.collect()
        }
        _ => registry.sessions(None).into_iter().map(Row::Session).collect(),
    }
}

/// The simulator's additions to the database, for the registry.
#[derive(Debug, Default)]
pub struct RegistryHooks {
    pub(super) moment: Option<Moment>,
    pub(super) ledger: Rc<RefCell<Ledger>>,
    deadlines: Option<Deadlines>,
    expiries: u64,
    is_expiring: bool,
    queries: Vec<Query>,
    /// Places in `queries`.
    waiters: Waiters<usize>,
}

impl RegistryHooks {
    /// A query that still waits must have the current result.
    pub(super) fn check_queries(&self, registry: &Registry) -> Result<(), String> {
        match self.queries.iter().find(|query| query.result != result(registry, &query.scope)) {
            Some(query) => Err(format!("a blocking query missed a change: {query:?}")),
            None => Ok(()),
        }
    }
}

impl Hooks for RegistryHooks {
    type Response = RegistryAnswer;

    fn new(_: &Kv) -> Self {
        let mut hooks = Self::default();
        let trees = ["a", "a/"].map(|prefix| Scope::Tree(prefix.to_owned()));
        let others = [Scope::Key(KEYS[0].into()), Scope::Service(SERVICE.into()), Scope::Sessions];
        for (place, scope) in trees.into_iter().chain(others).enumerate() {
            hooks.waiters.add(&scope, || place);
            hooks.queries.push(Query { scope, index: 0, result: Vec::new() });
        }
        hooks
    }

    fn registry_loaded(&mut self, registry: &Registry) {
        self.deadlines = None;
        self.waiters.all().for_each(|&place| self.queries[place].wake(registry));
    }

    fn registry_changed(&mut self, entry: EntryId, registry: &Registry, changes: &Changes) {
        let moment = self.moment.expect("the simulator reports the time before each entry");
        self.ledger.borrow_mut().applied_ms.entry(entry).or_insert(moment.simulated_ms);
        if let Some(deadlines) = &mut self.deadlines {
            deadlines.note(registry, changes, moment.local.0);
        }
        self.waiters.wake(changes, |&place| self.queries[place].wake(registry));
    }
}

/// Proposes the end of expired timers while the member leads. As in the server, each proposal waits
/// for the outcome of the one before.
pub(super) fn expire(
    machine: &mut Database<RegistryHooks>,
    event: &BesideEvent<RegistryOperation, RegistryAnswer>,
    moment: &Moment,
) -> Vec<BesideAction<RegistryOperation, RegistryAnswer>> {
    let (term, now_ms) = (moment.leads.map(|term| term.0), moment.local.0);
    if machine.hooks().deadlines.as_ref().map(Deadlines::term) != term {
        let deadlines = term.map(|term| Deadlines::new(machine.registry(), term, now_ms));
        machine.hooks_and_kv().0.deadlines = deadlines;
    }
    let hooks = machine.hooks_and_kv().0;
    hooks.is_expiring &= !matches!(event, BesideEvent::Ended { .. });
    let Some(deadlines) = hooks.deadlines.as_mut().filter(|_| !hooks.is_expiring) else {
        return Vec::new();
    };
    let expiry = deadlines.due(now_ms).map(|command| {
        hooks.expiries += 1;
        hooks.is_expiring = true;
        BesideAction::Ask { number: hooks.expiries, operation: RegistryOperation::Write(command) }
    });
    let wake = deadlines.next_ms().map(|at_ms| BesideAction::WakeAt(Millis(at_ms)));
    Vec::from_iter(expiry.or(wake))
}
