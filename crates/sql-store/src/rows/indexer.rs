//! Derives the entries of an index from a row.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use quorate_sql_schema::{Catalog, Index, IndexMethod, Row, StorageId, Table};
use quorate_sql_types::inverted::Term;
use quorate_sql_types::work::lock;
use quorate_sql_types::{Result, SqlError, Value};

use super::edits::check_key;
use super::exclusion::event_row;
use crate::IndexProgram;
use crate::format::exclusion::ExclusionKey;
use crate::format::keys;
use crate::services::Compiler;

/// The node forgets all compiled indexes when it has this many.
const PROGRAMS_MAX: usize = 4096;

/// A program, with the descriptor for which it holds.
type Compiled = (Arc<Table>, Arc<dyn IndexProgram>);

/// The compiled expressions and predicates of indexes, which all sessions of a node share.
pub(crate) struct IndexPrograms {
    compiler: Compiler,
    compiled: Mutex<BTreeMap<StorageId, Compiled>>,
}

pub(crate) struct Indexer<'a> {
    pub(crate) table: &'a Table,
    pub(crate) index: &'a Index,
    program: Option<Arc<dyn IndexProgram>>,
}

/// The entries of one row in one index.
#[derive(Default)]
pub(crate) struct Entries {
    /// Ascending. Only an inverted index has several.
    pub(crate) keys: Vec<Bytes>,
    /// The values of the key, if no other row may have them.
    pub(crate) unique: Option<Row>,
    /// Present if another row could conflict with it in an exclusion constraint.
    pub(crate) exclusive: Option<Box<Exclusive>>,
}

/// A row's part in an exclusion constraint.
pub(crate) struct Exclusive {
    pub(crate) claims: Vec<Bytes>,
    /// What its check needs to know.
    pub(crate) event_row: Row,
}

impl Indexer<'_> {
    /// The positions of the columns on which an entry depends.
    pub(crate) fn inputs(&self) -> impl Iterator<Item = usize> {
        let Self { table, index, .. } = *self;
        (0..table.columns.len())
            .filter(move |position| index.uses(table, *position) || table.covers(index, *position))
    }

    /// `None` if the predicate excludes the row.
    pub(crate) fn values(&self, row: &[Value]) -> Result<Option<Row>> {
        match &self.program {
            Some(program) => program.key(row),
            None => Ok(Some(keys::values(self.index, row).cloned().collect())),
        }
    }

    /// The row's key, if no other row may have it.
    pub(crate) fn unique_key(&self, row: &[Value]) -> Result<Option<Bytes>> {
        let values = self.values(row)?.filter(|values| keys::is_unique(self.index, values));
        Ok(values.map(|values| keys::of_values(self.index, &values).into()))
    }

    /// The terms for these values of an inverted index's key, ascending. Each begins with its part.
    pub(crate) fn terms(&self, values: &[Value]) -> impl Iterator<Item = Term> {
        self.index.columns.iter().zip(values).zip(0..).flat_map(|((column, value), part)| {
            let mut terms = column.term_class(self.table).terms(&column.key(value));
            terms.iter_mut().for_each(|term| term.insert(0, part));
            terms
        })
    }

    /// Like `entries`, but fails if a key is too large.
    pub(crate) fn storable_entries(&self, row: &[Value], row_key: &[u8]) -> Result<Entries> {
        let entries = self.entries(row, row_key)?;
        entries.keys.iter().try_for_each(|key| check_key(self.index, key)).map(|()| entries)
    }

    pub(crate) fn entries(&self, row: &[Value], row_key: &[u8]) -> Result<Entries> {
        let (index, Some(values)) = (self.index, self.values(row)?) else {
            return Ok(Entries::default());
        };
        let keys = match index.method {
            IndexMethod::Hash if values[0].is_null() => Vec::new(),
            IndexMethod::Btree | IndexMethod::Hash => vec![keys::entry(index, &values, row_key)],
            IndexMethod::Vector => vec![keys::of_vector(index, &values[0], row_key)],
            IndexMethod::Gin => self
                .terms(&values)
                .map(|term| keys::with_row(keys::of_term(index, &term), row_key))
                .collect(),
        };
        if index.is_exclusion() {
            return Ok(self.with_exclusion(keys, values, row_key));
        }
        let unique = keys::is_unique(index, &values).then_some(values);
        Ok(Entries { keys, unique, exclusive: None })
    }

    fn with_exclusion(&self, mut keys: Vec<Bytes>, values: Row, row_key: &[u8]) -> Entries {
        let exclusive = ExclusionKey::of(self.index, &values).map(|key| {
            if self.index.method == IndexMethod::Gin {
                keys.extend(key.entries(row_key));
            }
            Exclusive { claims: key.claims, event_row: event_row(values, row_key) }.into()
        });
        Entries { keys, unique: None, exclusive }
    }
}

/// Whether an index's expression would fail in the same way for this row at any time, on any node.
pub fn is_about_row(error: &SqlError) -> bool {
    const OF_RESOURCES: [&str; 4] = ["53", "54001", "57", "58"];
    error.is_raised || !OF_RESOURCES.iter().any(|start| error.code.as_str().starts_with(start))
}

impl IndexPrograms {
    pub(crate) fn new(compiler: Compiler) -> Self {
        Self { compiler, compiled: Mutex::default() }
    }

    pub(crate) fn indexer<'a>(
        &self,
        catalog: &Catalog,
        table: &'a Arc<Table>,
        index: &'a Index,
    ) -> Result<Indexer<'a>> {
        let program =
            index.is_computed().then(|| self.program(catalog, table, index)).transpose()?;
        Ok(Indexer { table, index, program })
    }

    /// One for each index that has entries.
    pub(crate) fn indexers<'a>(
        &self,
        catalog: &Catalog,
        table: &'a Arc<Table>,
    ) -> Result<Vec<Indexer<'a>>> {
        table.secondary_indexes().iter().map(|index| self.indexer(catalog, table, index)).collect()
    }

    pub(crate) fn program(
        &self,
        catalog: &Catalog,
        table: &Arc<Table>,
        index: &Index,
    ) -> Result<Arc<dyn IndexProgram>> {
        if let Some((known, program)) = lock(&self.compiled).get(&index.storage)
            && Arc::ptr_eq(known, table)
            && program.holds_in(catalog)
        {
            return Ok(program.clone());
        }
        let program = (self.compiler)(catalog, table, index)?;
        let programs = &mut *lock(&self.compiled);
        // An outdated program keeps a whole catalog alive.
        programs.retain(|_, (_, known)| known.holds_in(catalog));
        if programs.len() >= PROGRAMS_MAX {
            programs.clear();
        }
        programs.insert(index.storage, (table.clone(), program.clone()));
        Ok(program)
    }
}
