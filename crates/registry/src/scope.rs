//! Gives each read an index, and finds the waiting reads that a command affects.

use std::collections::BTreeMap;
use std::ops::Bound;

use crate::names::{
    CATALOG, CHECKS, COLLECTION, EXTINCTION, KEYS, NODES, REAPED, RESTORED, SERVICES, SESSIONS,
    Table,
};
use crate::registry::Registry;
use crate::rows::Changes;

/// The part of the registry on which the result of a read depends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One key. While it exists, the index is its modify index.
    Key(String),
    /// The keys with this prefix.
    Tree(String),
    /// Only restores, which also change every other scope.
    Restore,
    /// All sessions.
    Sessions,
    /// All nodes.
    Nodes,
    /// All services, without nodes and checks.
    Services,
    /// All checks.
    Checks,
    /// All nodes, services and checks.
    Catalog,
    /// The instances of the service with this name, their nodes and their checks.
    Service(String),
    /// The documents of this collection.
    Collection(String),
}

impl Scope {
    /// A change of the result changes a row with this prefix.
    fn prefix(&self) -> String {
        match self {
            Self::Key(key) => Table::Entries.name(&[key]),
            Self::Tree(prefix) => Table::Entries.followed_by(prefix),
            Self::Restore => Table::Marks.name(RESTORED),
            Self::Sessions => Table::Marks.name(SESSIONS),
            Self::Nodes => Table::Marks.name(NODES),
            Self::Services => Table::Marks.name(SERVICES),
            Self::Checks => Table::Marks.name(CHECKS),
            Self::Catalog => Table::Marks.name(CATALOG),
            Self::Service(name) => Table::ServiceMarks.name(&[name]),
            Self::Collection(name) => Table::Marks.name(&[COLLECTION, name]),
        }
    }
}

impl Registry {
    /// The index of a scope: at least 1, and higher after every change of its result.
    pub fn index_of(&self, scope: &Scope) -> u64 {
        let own = self.rows.latest(scope.prefix());
        let index = match scope {
            Scope::Key(_) => own.or_else(|| self.mark(KEYS)),
            Scope::Tree(prefix) => {
                match own.max(self.rows.latest(Table::Tombstones.followed_by(prefix))) {
                    None => self.mark(KEYS),
                    latest => latest.max(self.mark(REAPED)),
                }
            }
            Scope::Service(_) => own.or_else(|| self.mark(EXTINCTION)),
            _ => own,
        };
        index.max(self.mark(RESTORED)).unwrap_or(1)
    }
}

/// Waiting reads by scope. `T` wakes the reads of one scope.
#[derive(Debug)]
pub struct Waiters<T>(BTreeMap<Vec<u8>, T>);

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Waiters<T> {
    /// The waker of a scope, which `make` creates if there is none.
    pub fn add(&mut self, scope: &Scope, make: impl FnOnce() -> T) -> &T {
        self.0.entry(scope.prefix().into_bytes()).or_insert_with(make)
    }

    /// Removes the waker of a scope if it is unused.
    pub fn remove_if(&mut self, scope: &Scope, is_unused: impl FnOnce(&T) -> bool) {
        let prefix = scope.prefix().into_bytes();
        if self.0.get(&prefix).is_some_and(is_unused) {
            self.0.remove(&prefix);
        }
    }

    /// All wakers, for when a snapshot replaces the registry.
    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.values()
    }

    /// Calls `wake` for each scope whose result may have changed.
    pub fn wake(&self, changes: &Changes, mut wake: impl FnMut(&T)) {
        // Searches the larger of the two maps.
        if self.0.len() < changes.0.len() {
            for (prefix, waker) in &self.0 {
                let prefix = String::from_utf8_lossy(prefix).into_owned();
                if changes.below(prefix).next().is_some() {
                    wake(waker);
                }
            }
            return;
        }
        let mut previous = "";
        for name in changes.0.keys() {
            // The prefixes that it shares with the previous name were visited then.
            let visited = previous.bytes().zip(name.bytes()).take_while(|(a, b)| a == b).count();
            previous = name;
            // Visits the prefixes of the name from the longest, and skips lengths without a waker.
            let mut rest = name.as_bytes();
            while rest.len() > visited
                && let Some((prefix, waker)) =
                    self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(rest))).next_back()
            {
                let mut shared = prefix.iter().zip(rest).take_while(|(a, b)| a == b).count();
                if shared == prefix.len() {
                    if shared > visited {
                        wake(waker);
                    }
                    shared -= 1;
                }
                rest = &rest[..shared];
            }
        }
    }
}
