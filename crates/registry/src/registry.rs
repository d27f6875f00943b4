//! Applies commands atomically, and runs the verbs that all kinds of items share.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::command::{Command, DecodeError, Failure, Operation, Outcome, Verb};
use crate::names::{COLLECTION, LAST, Table};
use crate::recent::RecentServices;
use crate::rows::{Changes, Item, Row, Rows};
use crate::scope::Scope;
use crate::tags::Copies;
use crate::types::{Document, Indexed, Stored};

/// Memory of a row beyond its encoding: its place in the map, and the headers of its strings.
const ROW_OVERHEAD_BYTES: usize = 200;

/// The result of one operation.
pub(crate) type Step = Result<Vec<Row>, Failure>;

/// The state machine. Its state depends only on the applied commands.
#[derive(Debug, Default)]
pub struct Registry {
    pub(crate) rows: Rows,
    /// The index of the current command.
    pub(crate) now: u64,
    pub(crate) copies: Copies,
    /// The nodes for all of whose services the current command has raised the index.
    pub(crate) touched_nodes: BTreeSet<String>,
    pub(crate) recent_services: RecentServices,
}

/// An item whose writes keep other rows up to date.
pub(crate) trait Writable: Item {
    fn write(self, registry: &mut Registry) -> Result<(), Failure>;
    fn delete(&self, registry: &mut Registry);
}

impl Registry {
    /// Loads the rows that flushes have stored.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn load(rows: impl IntoIterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<Self, DecodeError> {
        let mut registry = Self::default();
        rows.into_iter().try_for_each(|(name, encoded)| registry.rows.load(name, &encoded))?;
        registry.recent_services.complete_after = registry.index();
        Ok(registry)
    }

    /// An empty registry whose next change gets a higher index than this one.
    pub fn after_index(index: u64) -> Self {
        let mut registry = Self { now: index, ..Self::default() };
        registry.touch(LAST);
        registry.rows.commit();
        registry.recent_services.complete_after = index;
        registry
    }

    /// The names and contents of the rows that changed since the last call; removed ones are empty.
    pub fn take_flush(&mut self) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.rows.take_flush()
    }

    /// A checksum of all rows; 0 without any.
    pub fn digest(&self) -> u64 {
        self.rows.totals.digest
    }

    /// The size of all encoded rows in bytes.
    pub fn stored_bytes(&self) -> u64 {
        self.rows.totals.bytes
    }

    /// The approximate size of all rows in memory, in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.stored_bytes() as usize + self.rows.len() * ROW_OVERHEAD_BYTES
    }

    /// The index of the last change; 1 before the first.
    pub fn index(&self) -> u64 {
        self.mark(LAST).unwrap_or(1)
    }

    /// Applies the command of a log entry with this term.
    pub fn apply(&mut self, term: u64, command: Command) -> (Outcome, Changes) {
        self.now = self.index() + 1;
        let mut outcome = Ok(Vec::new());
        match command {
            Command::Transaction(operations) => {
                outcome = gather(operations.into_iter().map(|operation| self.run(operation)));
            }
            Command::Expire { term: seen_in, timers } if seen_in == term => self.expire(&timers),
            Command::Expire { .. } => {}
            Command::Stage { restore, rows } => self.stage(&restore, rows),
            Command::Restore { restore, rows } => outcome = gather([self.restore(&restore, rows)]),
            Command::Mirror(prefix) => self.rows.set(Table::Mirror.name(&[]), Row::Link(prefix)),
        }
        (self.copies, self.touched_nodes) = Default::default();
        if outcome.is_err() {
            self.rows.roll_back();
        } else if self.rows.is_changed() {
            self.reap_tombstones();
            self.touch(LAST);
        }
        let changes = self.rows.commit();
        self.recent_services.note(self.now, &changes);
        (outcome, changes)
    }

    /// Runs a transaction that only reads.
    ///
    /// # Errors
    /// See [`Outcome`].
    ///
    /// # Panics
    /// If an operation is not a [read](Operation::is_read).
    pub fn read(&self, operations: &[Operation]) -> Outcome {
        gather(operations.iter().map(|operation| self.look(operation)))
    }

    /// The document with this ID.
    pub fn document(&self, collection: &str, id: &str) -> Option<&Stored<Document>> {
        self.rows.item(&Table::Documents.name(&[collection, id]))
    }

    /// The documents whose IDs have this prefix, ordered by ID.
    pub fn documents(&self, collection: &str, prefix: &str) -> Vec<Stored<Document>> {
        self.rows.items(Table::Documents.name(&[collection]) + prefix)
    }

    fn run(&mut self, operation: Operation) -> Step {
        match operation {
            // A missing key is as the client wants it, whatever the index.
            Operation::Key(Verb::DeleteAt(_), entry) if self.entry(&entry.key).is_none() => {
                Ok(Vec::new())
            }
            Operation::Key(verb, entry) => self.change(verb, entry),
            Operation::Node(verb, node) if verb != Verb::Get => self.change(verb, node),
            Operation::Service(verb, service) => self.change(verb, service),
            Operation::Check(verb, check) => self.change(verb, check),
            Operation::Document(verb, document) => self.change(verb, document),
            Operation::Lock(entry) => self.lock(entry),
            Operation::Unlock(entry) => self.unlock(entry),
            Operation::CreateSession(session) => self.create_session(session),
            Operation::RenewSession(id) => self.renew_session(&id),
            Operation::DestroySession(id) => {
                self.end_session(&Table::Sessions.name(&[&id]));
                Ok(Vec::new())
            }
            Operation::DeleteTree(prefix) => {
                self.delete_entries(self.entries(&prefix).iter().map(|entry| &entry.item));
                Ok(Vec::new())
            }
            read => self.look(&read),
        }
    }

    fn look(&self, operation: &Operation) -> Step {
        match operation {
            Operation::Key(Verb::Get, entry) => self.found(&entry.row_name()),
            Operation::Node(Verb::Get, node) if node.id.is_empty() => self.found(&node.row_name()),
            Operation::Node(Verb::Get, node) => {
                self.found(&self.node_with_id(&node.id).ok_or(Failure::Missing)?.row_name())
            }
            Operation::Service(Verb::Get, service) => self.found(&service.row_name()),
            Operation::Check(Verb::Get, check) => self.found(&check.row_name()),
            Operation::Document(Verb::Get, document) => self.found(&document.row_name()),
            Operation::GetTree(prefix) => {
                Ok(self.entries(prefix).into_iter().map(Row::Entry).collect())
            }
            Operation::ExpectIndex(key, index) => match self.entry(key).ok_or(Failure::Missing)? {
                entry if entry.modify_index == *index => self.found(&entry.row_name()),
                entry => Err(Failure::OtherIndex(entry.modify_index)),
            },
            Operation::ExpectSession(key, id) => match self.entry(key).ok_or(Failure::Missing)? {
                entry if entry.session == *id => self.found(&entry.row_name()),
                entry => Err(Failure::OtherSession(entry.session.clone())),
            },
            Operation::ExpectAbsent(key) if self.entry(key).is_some() => Err(Failure::Exists),
            Operation::ExpectAbsent(_) => Ok(Vec::new()),
            Operation::ExpectCollection(collection, expected) => {
                match self.index_of(&Scope::Collection(collection.clone())) {
                    index if index == *expected => Ok(Vec::new()),
                    index => Err(Failure::OtherIndex(index)),
                }
            }
            _ => panic!("only reads can bypass the log"),
        }
    }

    fn change<T: Writable>(&mut self, verb: Verb, item: T) -> Step {
        let name = item.row_name();
        let index = self.rows.item::<T>(&name).map_or(0, |stored| stored.modify_index);
        match verb {
            Verb::SetAt(expected) | Verb::DeleteAt(expected) if expected != index => {
                return Err(Failure::OtherIndex(index));
            }
            Verb::Get => {}
            Verb::Ensure if index != 0 => {}
            Verb::Set | Verb::SetAt(_) | Verb::Ensure => item.write(self)?,
            Verb::Delete | Verb::DeleteAt(_) => {
                item.delete(self);
                return Ok(Vec::new());
            }
        }
        self.found(&name)
    }

    pub(crate) fn found(&self, name: &str) -> Step {
        Ok(vec![self.rows.get(name).ok_or(Failure::Missing)?.clone()])
    }

    /// Writes an item unless an equal one exists. Returns whether it wrote.
    pub(crate) fn put<T: Item>(&mut self, item: T) -> bool {
        let name = item.row_name();
        let create_index = match self.rows.item::<T>(&name) {
            Some(stored) if stored.item == item => return false,
            Some(stored) => stored.create_index,
            None => self.now,
        };
        self.rows
            .set(name, T::row(Arc::new(Indexed { create_index, modify_index: self.now, item })));
        true
    }

    pub(crate) fn mark(&self, mark: &[&str]) -> Option<u64> {
        self.rows.latest(Table::Marks.name(mark))
    }

    /// Raises a mark to the index of the current command.
    pub(crate) fn touch(&mut self, mark: &[&str]) {
        self.rows.set(Table::Marks.name(mark), Row::Mark(self.now));
    }
}

fn gather(steps: impl IntoIterator<Item = Step>) -> Outcome {
    let (mut results, mut failures) = (Vec::new(), Vec::new());
    for (place, step) in steps.into_iter().enumerate() {
        match step {
            Ok(rows) => results.push(rows),
            Err(failure) => failures.push((place, failure)),
        }
    }
    if failures.is_empty() { Ok(results) } else { Err(failures) }
}

impl Writable for Document {
    fn write(self, registry: &mut Registry) -> Result<(), Failure> {
        let collection = self.collection.clone();
        if registry.put(self) {
            registry.touch(&[COLLECTION, &collection]);
        }
        Ok(())
    }

    fn delete(&self, registry: &mut Registry) {
        if registry.rows.remove(&self.row_name()).is_some() {
            registry.touch(&[COLLECTION, &self.collection]);
        }
    }
}
