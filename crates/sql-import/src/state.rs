//! What the import has done. It is stored in the copy, and commits together with the work.

use std::collections::{BTreeMap, BTreeSet};

use crate::database::{self, READ_ONLY};
use crate::definitions::{Definitions, POSTPONED_STEPS};
use crate::dump::{Entry, Stage};
use crate::flags::Action;
use crate::quote::{identifier, list, literal};
use crate::side::Session;
use crate::slot::{self, Position};
use crate::table::{self, Table};
use crate::{Import, ImportError, Result, Server, grants, roles};

/// Of the tables below, and of the query for definitions.
const VERSION: &str = "2";
/// An import of this format can only be abandoned.
const RELEASED_VERSION: &str = "1";
const TABLES: &str = "CREATE SCHEMA quorate_import; \
    CREATE TABLE quorate_import.state (version int PRIMARY KEY, id uuid, source text, phase text, \
      applied text, skipped text[], has_readers bool DEFAULT true, \
      is_amending bool DEFAULT false, late_write text); \
    CREATE TABLE quorate_import.dump (number int PRIMARY KEY, stage text, label text, sql text); \
    CREATE TABLE quorate_import.comparisons (id bigint PRIMARY KEY, file text, columns text, \
      membership text, ended_at timestamptz DEFAULT now()); \
    CREATE TABLE quorate_import.steps (number int PRIMARY KEY, stage text, label text, sql text); \
    CREATE TABLE quorate_import.tables (id bigint PRIMARY KEY, copied_at text, fingerprint text); \
    CREATE TABLE quorate_import.definitions (name text, hash text); \
    CREATE TABLE quorate_import.settings (reset text PRIMARY KEY); \
    CREATE TABLE quorate_import.role_map (old_name text PRIMARY KEY, new_name text); \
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
        let can_abandon = version == RELEASED_VERSION && phase != Some(Phase::Switched);
        let is_known =
            version == VERSION || can_abandon && import.options.action() == Action::Abandon;
        let Some(phase) = phase.filter(|_| is_known) else {
            let choice = if can_abandon { ", or run --abandon and start again" } else { "" };
            return Err(ImportError::Refused(format!(
                "this import has format {version}: continue with the program that has begun it{choice}"
            )));
        };
        if source != slot::identify(import).await? {
            return Err(ImportError::Refused(format!(
                "the database {} in Quorate is the copy of another source",
                import.target.database()
            )));
        }
        if import.options.action() != Action::Abandon {
            import.role_map.adopt(&mut target).await?;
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
        import.role_map.record(target).await?;
        roles::adopt_marked(target).await?;
        let mut steps = entries.to_vec();
        for entry in entries {
            grants::close_routine(&mut steps, entry);
        }
        store_schema(target, &steps, entries, definitions).await?;
        target.query("COMMIT").await?;
        Ok(Self { id, phase: Phase::Schema })
    }
}

/// Begins the transaction that [`commit_plan`] commits.
pub(crate) async fn begin_amendment(target: &mut Session) -> Result<()> {
    let sql = "UPDATE quorate_import.state SET is_amending = true \
        WHERE NOT is_amending AND phase <> 'Switched'";
    claim(target, sql).await
}

/// Replaces the stored schema, together with the steps that lead to it.
pub(crate) async fn commit_plan(
    target: &mut Session,
    steps: &[Entry],
    dump: &[Entry],
    definitions: &Definitions,
) -> Result<()> {
    target.query("DELETE FROM quorate_import.dump; DELETE FROM quorate_import.definitions").await?;
    store_schema(target, steps, dump, definitions).await?;
    target.query("COMMIT").await.map(drop)
}

/// Ends any amendment, and leaves the remaining steps to the next. The stored dump then lacks their
/// objects, so that amendment creates each object that the source still has.
pub(crate) async fn postpone_steps(target: &mut Session) -> Result<()> {
    claim(target, "UPDATE quorate_import.state SET is_amending = false WHERE phase <> 'Switched'")
        .await?;
    let sql = format!(
        "WITH postponed AS (DELETE FROM quorate_import.steps RETURNING label) \
         DELETE FROM quorate_import.dump WHERE label IN (SELECT label FROM postponed); \
         INSERT INTO quorate_import.definitions VALUES ('{POSTPONED_STEPS}', ''); COMMIT"
    );
    target.query(&sql).await.map(drop)
}

async fn store_schema(
    target: &mut Session,
    steps: &[Entry],
    dump: &[Entry],
    definitions: &Definitions,
) -> Result<()> {
    for (table, entries) in [("steps", steps), ("dump", dump)] {
        let rows = entries.iter().enumerate().map(|(number, Entry { label, sql, stage })| {
            format!("({number}, '{stage:?}', {}, {})", literal(label), literal(sql))
        });
        insert(target, table, rows, "").await?;
    }
    let hashes = definitions.0.iter();
    let hashes = hashes.map(|(name, hash)| format!("({}, {})", literal(name), literal(hash)));
    insert(target, "definitions", hashes, "").await
}

/// The source's objects as the copy has them.
pub(crate) async fn dump(target: &mut Session) -> Result<Vec<Entry>> {
    let sql = "SELECT stage, label, sql FROM quorate_import.dump ORDER BY number";
    let entries = target.rows(sql).await?.into_iter().map(|[name, label, sql]| {
        let stage = Stage::ALL.into_iter().find(|stage| format!("{stage:?}") == name);
        Ok(Entry { label, sql, stage: stage.ok_or(ImportError::Unreadable(Server::Target))? })
    });
    entries.collect()
}

/// `clause` ends each statement.
pub(crate) async fn insert(
    target: &mut Session,
    table: &str,
    rows: impl Iterator<Item = String>,
    clause: &str,
) -> Result<()> {
    for rows in Vec::from_iter(rows).chunks(ROWS_PER_INSERT) {
        let sql = format!("INSERT INTO quorate_import.{table} VALUES {} {clause}", list(rows));
        target.query(&sql).await?;
    }
    Ok(())
}

/// Lets later commands leave out this object too.
pub(crate) async fn record_skipped(target: &mut Session, label: &str) -> Result<()> {
    let sql = format!(
        "UPDATE quorate_import.state SET skipped = array_append(skipped, {}::text)",
        literal(label)
    );
    target.query(&sql).await.map(drop)
}

pub(crate) async fn skipped(target: &mut Session) -> Result<Vec<String>> {
    target.column("SELECT unnest(skipped) FROM quorate_import.state").await
}

/// Records the tables to import, and the start of the slot.
pub(crate) async fn begin_rows(
    target: &mut Session,
    tables: &[Table],
    start: Position,
) -> Result<()> {
    target.query(&format!("BEGIN; {}, applied = '{start}'", Phase::Rows.enter())).await?;
    record_tables(target, tables).await?;
    target.query("COMMIT").await.map(drop)
}

/// They must be published already.
pub(crate) async fn record_tables(target: &mut Session, tables: &[Table]) -> Result<()> {
    insert(target, "tables", tables.iter().map(|table| format!("({})", table.oid)), "").await
}

/// Forgets all other tables.
pub(crate) async fn keep_tables(target: &mut Session, tables: &[Table]) -> Result<()> {
    let oids = list(tables.iter().map(|table| table.oid.to_string()));
    let others = format!("WHERE id <> ALL ('{{{oids}}}')");
    let sql = format!(
        "DELETE FROM quorate_import.tables {others}; DELETE FROM quorate_import.comparisons {others}"
    );
    target.query(&sql).await.map(drop)
}

/// Describes the recorded tables that the source still has.
pub(crate) async fn tables(source: &mut Session, target: &mut Session) -> Result<Vec<Table>> {
    let recorded =
        BTreeSet::from_iter(target.column("SELECT id FROM quorate_import.tables").await?);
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
