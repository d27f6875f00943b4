//! What the import has done. It is stored in the copy, and commits together with the work.

use std::collections::BTreeMap;

use crate::database::{self, READ_ONLY};
use crate::definitions::Definitions;
use crate::dump::Entry;
use crate::quote::{identifier, list, literal};
use crate::side::Session;
use crate::slot::{self, Position};
use crate::table::{self, Table};
use crate::{Import, ImportError, Result};

/// Of the tables below, and of the query for definitions.
const VERSION: &str = "1";
const TABLES: &str = "CREATE SCHEMA quorate_import; \
    CREATE TABLE quorate_import.state (version int PRIMARY KEY, id uuid, source text, phase text, \
      applied text, skipped text[], has_readers bool DEFAULT true); \
    CREATE TABLE quorate_import.steps (number int PRIMARY KEY, stage text, label text, sql text); \
    CREATE TABLE quorate_import.tables (id bigint PRIMARY KEY, copied_at text); \
    CREATE TABLE quorate_import.definitions (name text, hash text); \
    CREATE TABLE quorate_import.roles (name text PRIMARY KEY, password_digest text)";
const ROWS_PER_INSERT: usize = 50;

/// The work that comes next. Its name is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Schema,
    Rows,
    Links,
    Comparison,
    Following,
    /// The copy serves. Only the import's objects remain to be removed.
    Switched,
}

impl Phase {
    const ALL: [Self; 6] =
        [Self::Schema, Self::Rows, Self::Links, Self::Comparison, Self::Following, Self::Switched];

    /// The statement that enters this phase.
    pub(crate) fn enter(self) -> String {
        format!("UPDATE quorate_import.state SET phase = '{self:?}'")
    }
}

pub(crate) struct State {
    /// The source's publication has it too.
    pub(crate) id: String,
    pub(crate) phase: Phase,
}

impl State {
    /// Reads without waiting for the running command. `None` if no import is under way.
    pub(crate) async fn peek(import: &Import<'_>) -> Result<Option<Self>> {
        Self::read(import, "").await
    }

    /// First waits for the last transaction of a killed command, which may still commit.
    pub(crate) async fn settled(import: &Import<'_>) -> Result<Option<Self>> {
        Self::read(import, "FOR UPDATE").await
    }

    async fn read(import: &Import<'_>, lock: &str) -> Result<Option<Self>> {
        let Some(mut target) = database::open_copy(import).await? else { return Ok(None) };
        if target.holds("to_regclass('quorate_import.state') IS NULL").await? {
            return Ok(None);
        }
        let sql = format!("SELECT version, id, source, phase FROM quorate_import.state {lock}");
        let [version, id, source, name] = target.row(&sql).await?;
        let phase = Phase::ALL.into_iter().find(|phase| format!("{phase:?}") == name);
        let Some(phase) = phase.filter(|_| version == VERSION) else {
            return Err(ImportError::Refused(format!(
                "this import has format {version}: continue with the program that has begun it"
            )));
        };
        if source != slot::identify(import).await? {
            return Err(ImportError::Refused(format!(
                "the database {} in Quorate is the copy of another source",
                import.target.database()
            )));
        }
        Ok(Some(Self { id, phase }))
    }

    /// Stores the work of a new import, and keeps applications from writing to the copy.
    pub(crate) async fn create(
        import: &Import<'_>,
        target: &mut Session,
        entries: &[Entry],
        definitions: &Definitions,
    ) -> Result<Self> {
        let (source, copy) = (slot::identify(import).await?, identifier(import.target.database()));
        let sql = format!(
            "BEGIN; {TABLES}; ALTER DATABASE {copy} SET {READ_ONLY} = on; \
             INSERT INTO quorate_import.state VALUES ({VERSION}, gen_random_uuid(), {}, 'Schema') \
             RETURNING id",
            literal(&source)
        );
        let id = target.value(&sql).await?;
        let steps = entries.iter().enumerate().map(|(number, Entry { label, sql, stage })| {
            format!("({number}, '{stage:?}', {}, {})", literal(label), literal(sql))
        });
        insert(target, "steps", steps).await?;
        let hashes = definitions.0.iter();
        let hashes = hashes.map(|(name, hash)| format!("({}, {})", literal(name), literal(hash)));
        insert(target, "definitions", hashes).await?;
        target.query("COMMIT").await?;
        Ok(Self { id, phase: Phase::Schema })
    }
}

async fn insert(
    target: &mut Session,
    table: &str,
    rows: impl Iterator<Item = String>,
) -> Result<()> {
    for rows in Vec::from_iter(rows).chunks(ROWS_PER_INSERT) {
        target.query(&format!("INSERT INTO quorate_import.{table} VALUES {}", list(rows))).await?;
    }
    Ok(())
}

/// Records the tables to import, and the start of the slot.
pub(crate) async fn begin_rows(
    target: &mut Session,
    tables: &[Table],
    start: Position,
) -> Result<()> {
    target.query(&format!("BEGIN; {}, applied = '{start}'", Phase::Rows.enter())).await?;
    insert(target, "tables", tables.iter().map(|table| format!("({})", table.oid))).await?;
    target.query("COMMIT").await.map(drop)
}

/// Describes the recorded tables.
pub(crate) async fn tables(source: &mut Session, target: &mut Session) -> Result<Vec<Table>> {
    let recorded = target.column("SELECT id FROM quorate_import.tables").await?;
    let mut tables = table::describe(source).await?;
    tables.retain(|table| recorded.contains(&table.oid.to_string()));
    Ok(tables)
}

/// The position of each copied table's snapshot, by its OID.
pub(crate) async fn copies(target: &mut Session) -> Result<BTreeMap<u32, Position>> {
    let sql = "SELECT id, copied_at FROM quorate_import.tables WHERE copied_at IS NOT NULL";
    let rows = target.rows(sql).await?;
    rows.iter().map(|[oid, position]| Ok((target.parse(oid)?, target.parse(position)?))).collect()
}

/// Begins a transaction with a statement that must change one row of the state. That row's lock
/// keeps two commands from doing the same work, even if one has lost its turn unawares.
pub(crate) async fn claim(target: &mut Session, sql: &str) -> Result<()> {
    match target.change(&format!("BEGIN; {sql}")).await? {
        1 => Ok(()),
        _ => Err(ImportError::Disturbed("another attempt has done the same work".into())),
    }
}

pub(crate) async fn remove(import: &Import<'_>) -> Result<()> {
    let mut target = import.target.open().await?;
    target.query("DROP SCHEMA IF EXISTS quorate_import CASCADE").await.map(drop)
}
