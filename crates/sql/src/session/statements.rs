//! The prepared statements of one session. The protocol and PREPARE share their names.
//!
//! A tree and a plan take far more memory than their text, and most sessions of a pool prepare the same
//! statements. So a session keeps only texts and types. Each use finds the rest in the node's cache, or
//! makes it again.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_plan::ResultColumn;
use quorate_sql_resources::{Need, Reservation, Share};
use quorate_sql_types::{Result, SqlError, SqlState, Type};

use crate::cache::{Declared, Key, Source};
use crate::environment::Environment;

/// About the memory of a statement apart from its texts: its entry, and the heads of its allocations.
const ENTRY_BYTES: usize = 256;

/// A statement with the types that its client relies on.
#[derive(Default)]
pub(super) struct Prepared {
    /// `None` if it has no statement.
    pub(super) text: Option<Arc<String>>,
    pub(super) declared: Declared,
    pub(super) parameters: Vec<Type>,
    pub(super) columns: Option<Vec<ResultColumn>>,
    pub(super) memory: Reservation,
}

#[derive(Default)]
pub(super) struct PreparedStatements {
    by_name: BTreeMap<String, Arc<Prepared>>,
    /// Its first use usually follows at once, and the cache does not take a text at first sight.
    latest: Option<Latest>,
}

struct Latest {
    source: Arc<Source>,
    memory: Reservation,
}

impl Prepared {
    fn bytes(&self) -> usize {
        let column = |column: &ResultColumn| size_of::<ResultColumn>() + column.name.len();
        ENTRY_BYTES
            + self.text.as_ref().map_or(0, |text| text.len())
            + 2 * size_of_val(&self.parameters[..])
            + self.columns.iter().flatten().map(column).sum::<usize>()
    }
}

/// Charges a statement or a portal. A small unnamed one is free: a session has only one, and needs it
/// to end its transaction however little memory there is.
pub(super) fn reserve_for(name: &str, bytes: usize, share: &Share) -> Result<Reservation> {
    let mut memory = Reservation::default();
    if name.is_empty() && memory.try_resize(bytes, Need::Keep, share) {
        return Ok(memory);
    }
    Reservation::exactly(bytes, Need::Keep, share)
}

impl PreparedStatements {
    pub(super) fn get(&self, name: &str) -> Result<&Arc<Prepared>> {
        self.by_name.get(name).ok_or_else(|| {
            let message = format!("prepared statement \"{name}\" does not exist");
            SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.by_name.remove(name);
    }

    pub(super) fn insert(
        &mut self,
        name: String,
        mut prepared: Prepared,
        share: &Share,
    ) -> Result<()> {
        if self.by_name.contains_key(&name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, message));
        }
        prepared.memory = reserve_for(&name, name.len() + prepared.bytes(), share)?;
        self.by_name.insert(name, Arc::new(prepared));
        Ok(())
    }

    /// The memory of its tree and plan has passed a check while they were made.
    pub(super) fn keep_latest(&mut self, source: &Arc<Source>, share: &Share) {
        let mut memory = Reservation::default();
        memory.record(source.derived_bytes(), share);
        self.latest = Some(Latest { source: Arc::clone(source), memory });
    }

    /// Drops the latest statement's tree and plan unless the node can spare their memory. Call it
    /// before the session rests.
    pub(super) fn review_latest(&mut self, share: &Share) {
        self.latest.take_if(|Latest { source, memory }| {
            // A new plan can be larger than the charged plan.
            memory.record(source.derived_bytes(), share);
            !share.admits(0, Need::Comfort)
        });
    }

    /// The tree and plan of a statement, unless it is empty.
    pub(super) fn source(
        &self,
        name: &str,
        environment: &Environment,
    ) -> Result<Option<Arc<Source>>> {
        let Prepared { text: Some(text), declared, .. } = &**self.get(name)? else {
            return Ok(None);
        };
        if let Some(Latest { source, .. }) = &self.latest
            && Arc::ptr_eq(&source.text, text)
        {
            return Ok(Some(Arc::clone(source)));
        }
        let service = &environment.service;
        let key = Key::of_any_length(text, declared, &environment.path);
        if let Some(source) = service.cache.get(key, text, declared) {
            return Ok(Some(source));
        }
        let (parsed, tree_bytes) = service.measure(|| service.parse(text));
        let statement = parsed?.pop().expect("the text was a statement before").statement;
        let source = Source::new(Arc::clone(text), statement, declared.clone(), tree_bytes);
        // The unnamed statement may never return, and must not displace named statements.
        if !name.is_empty() {
            service.cache.keep(key, &source);
        }
        Ok(Some(source))
    }
}
