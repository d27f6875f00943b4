//! The prepared statements of one session. The protocol and PREPARE share their names.
//!
//! A tree and a plan take far more memory than their text. So a statement keeps them only if the node
//! can spare that. Otherwise each use finds them in the node's cache, or makes them again.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_parser::Statement;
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
    /// `None` if the text is empty.
    pub(super) source: Option<Arc<Source>>,
    pub(super) parameters: Vec<Type>,
    pub(super) columns: Option<Vec<ResultColumn>>,
    /// A portal can outlive its statement's name, so the charge stays with the statement.
    pub(super) memory: Reservation,
}

#[derive(Default)]
pub(super) struct PreparedStatements(BTreeMap<String, Entry>);

struct Entry {
    prepared: Arc<Prepared>,
    /// Present instead of the statement's source.
    text: Option<Text>,
}

struct Text {
    sql: String,
    declared: Declared,
}

impl Prepared {
    /// Without the source.
    fn bytes(&self) -> usize {
        let column = |column: &ResultColumn| size_of::<ResultColumn>() + column.name.len();
        ENTRY_BYTES
            + 2 * size_of_val(&self.parameters[..])
            + self.columns.iter().flatten().map(column).sum::<usize>()
    }
}

impl PreparedStatements {
    fn entry(&self, name: &str) -> Result<&Entry> {
        self.0.get(name).ok_or_else(|| {
            let message = format!("prepared statement \"{name}\" does not exist");
            SqlError::new(SqlState::INVALID_SQL_STATEMENT_NAME, message)
        })
    }

    /// The columns of a statement's result.
    pub(super) fn columns(&self, name: &str) -> Result<Option<&[ResultColumn]>> {
        Ok(self.entry(name)?.prepared.columns.as_deref())
    }

    /// A statement with its source.
    pub(super) fn get(&self, name: &str, environment: &Environment) -> Result<Arc<Prepared>> {
        let Entry { prepared, text } = self.entry(name)?;
        let Some(text) = text else { return Ok(Arc::clone(prepared)) };
        let source = text.source(environment)?;
        Ok(Arc::new(Prepared {
            memory: Reservation::exactly(source.bytes(), Need::Run, &environment.share)?,
            source: Some(source),
            parameters: prepared.parameters.clone(),
            columns: prepared.columns.clone(),
        }))
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub(super) fn insert(
        &mut self,
        name: String,
        mut prepared: Prepared,
        share: &Share,
    ) -> Result<()> {
        if self.0.contains_key(&name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlError::new(SqlState::DUPLICATE_PREPARED_STATEMENT, message));
        }
        let own_bytes = name.len() + prepared.bytes();
        let source_bytes = prepared.source.as_ref().map_or(0, |source| source.bytes());
        let is_dispensable = |source: &mut Arc<Source>| {
            matches!(source.statement, Statement::Query(_))
                && !share.admits(own_bytes + source_bytes, Need::Cache)
        };
        let text = (prepared.source.take_if(is_dispensable))
            .map(|source| Text { sql: source.text.clone(), declared: source.declared.clone() });
        let bytes = own_bytes + text.as_ref().map_or(source_bytes, |text| text.sql.len());
        prepared.memory = Reservation::exactly(bytes, Need::Keep, share)?;
        self.0.insert(name, Entry { prepared: Arc::new(prepared), text });
        Ok(())
    }
}

impl Text {
    fn source(&self, environment: &Environment) -> Result<Arc<Source>> {
        let (Self { sql, declared }, service) = (self, &environment.service);
        let key = Key::of(sql, declared, &environment.path);
        if let Some(source) = key.and_then(|key| service.cache.get(key, sql, declared)) {
            return Ok(source);
        }
        let (parsed, tree_bytes) = service.measure(|| service.parse(sql));
        let statement = parsed?.pop().expect("the text was a statement before").statement;
        let source = Source::new(sql.clone(), statement, declared.clone(), tree_bytes);
        // The plan belongs to the size. If it fails, the run of the statement reports that.
        if environment.plan(&source).is_ok()
            && let Some(key) = key
        {
            service.cache.offer(key, &source);
        }
        Ok(source)
    }
}
