//! Describes the source's tables.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::Result;
use crate::compare::reprint;
use crate::quote::{identifier, list};
use crate::side::Session;

/// A condition on `pg_namespace n`. It excludes temporary schemas too.
pub(crate) const USER_SCHEMA: &str = "n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'";
/// A condition on `pg_class c`.
pub(crate) const NOT_OF_EXTENSION: &str = "NOT EXISTS (SELECT FROM pg_depend e \
    WHERE e.classid = 'pg_class'::regclass AND e.objid = c.oid AND e.deptype = 'e')";
/// The label of a row of `pg_class` and `pg_namespace`. See [`crate::dump::as_label`].
pub(crate) const LABEL: &str = r"translate(format('TABLE %s.%s', nspname, relname), E'\n\r', '  ')";

/// A table that has rows: a partition, but not its parent.
#[derive(Clone, Debug)]
pub(crate) struct Table {
    /// In the source.
    pub(crate) oid: u32,
    /// Quoted, with its schema.
    pub(crate) name: String,
    /// Its name for `--skip`.
    pub(crate) label: String,
    /// The columns that the import writes: all but the generated ones.
    pub(crate) columns: Vec<Column>,
    /// The quoted names of the generated columns.
    pub(crate) generated: Vec<String>,
    /// The places in `columns` that identify a row. Empty without a usable key.
    pub(crate) key: Vec<usize>,
    pub(crate) tracking: Tracking,
    /// Including those of exclusion constraints.
    pub(crate) unique_indexes: u32,
    /// An estimate of its size on disk, without indexes.
    pub(crate) bytes: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct Column {
    /// Quoted.
    pub(crate) name: String,
    /// As in a cast.
    pub(crate) type_name: String,
    /// GENERATED ALWAYS AS IDENTITY, which UPDATE cannot set.
    pub(crate) is_always_identity: bool,
    /// A cast to its type runs checks.
    pub(crate) is_domain: bool,
    /// Whether `unnest` returns its values from an array of them, unlike arrays and composites.
    pub(crate) is_scalar: bool,
    /// Whether the stream and the copy can print the same value differently.
    pub(crate) is_unstable: bool,
}

/// How a table's changes reach the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tracking {
    /// Through the slot.
    Slot,
    /// Through the slot, once the import has set REPLICA IDENTITY FULL.
    NeedsFullIdentity,
    /// It cannot be published, so the switch copies it: an unlogged table, or a table with a
    /// virtual column whose identity is the whole row.
    AtSwitch,
}

impl Table {
    /// The table with its columns, as COPY takes them.
    pub(crate) fn with_columns(&self) -> String {
        if self.columns.is_empty() {
            return self.name.clone();
        }
        format!("{} ({})", self.name, list(self.columns.iter().map(|column| &column.name)))
    }
}

/// Lists the tables, the largest first. It locks none of them.
pub(crate) async fn describe(source: &mut Session) -> Result<Vec<Table>> {
    // `k` is the key. A deferrable one has duplicates within a transaction, and before version 18
    // a slot omits generated columns.
    let from = format!(
        "pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace AND c.relkind = 'r' \
           AND {USER_SCHEMA} AND {NOT_OF_EXTENSION} \
         LEFT JOIN pg_index k ON k.indrelid = c.oid AND k.indimmediate AND k.indisvalid \
           AND CASE c.relreplident WHEN 'i' THEN k.indisreplident ELSE k.indisprimary END \
           AND NOT EXISTS (SELECT FROM pg_attribute g WHERE g.attrelid = c.oid \
             AND g.attnum = ANY (k.indkey) AND g.attgenerated <> '')"
    );
    let of_tables = format!(
        "SELECT c.oid, format('%I.%I', nspname, relname), {LABEL}, \
           CASE WHEN relpersistence = 'u' THEN 'switch' \
             WHEN k.indrelid IS NOT NULL AND relreplident IN ('d', 'i') THEN 'slot' \
             WHEN EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attgenerated = 'v') \
               THEN 'switch' \
             WHEN relreplident = 'f' THEN 'slot' ELSE 'full' END, \
           (SELECT count(*) FROM pg_index u WHERE u.indrelid = c.oid AND (u.indisunique OR u.indisexclusion)), \
           (SELECT sum(greatest(s.relpages, 0)) * current_setting('block_size')::int \
             FROM pg_class s WHERE s.oid IN (c.oid, c.reltoastrelid)) \
         FROM {from}"
    );
    let mut tables = BTreeMap::new();
    for [oid, name, label, tracking, unique_indexes, bytes] in source.rows(&of_tables).await? {
        let table = Table {
            oid: source.parse(&oid)?,
            name,
            label,
            columns: Vec::new(),
            generated: Vec::new(),
            key: Vec::new(),
            tracking: match tracking.as_str() {
                "slot" => Tracking::Slot,
                "full" => Tracking::NeedsFullIdentity,
                _ => Tracking::AtSwitch,
            },
            unique_indexes: source.parse(&unique_indexes)?,
            bytes: source.parse(&bytes)?,
        };
        tables.insert(oid, table);
    }
    add_columns(source, &from, &mut tables).await?;
    // A table that was dropped between the two queries would seem to have no columns.
    let remaining = BTreeSet::from_iter(source.column(&format!("SELECT c.oid FROM {from}")).await?);
    tables.retain(|oid, _| remaining.contains(oid));
    let mut tables = Vec::from_iter(tables.into_values());
    tables.sort_by_key(|table| Reverse(table.bytes));
    Ok(tables)
}

async fn add_columns(
    source: &mut Session,
    from: &str,
    tables: &mut BTreeMap<String, Table>,
) -> Result<()> {
    let sql = format!(
        "SELECT c.oid, attname, format_type(atttypid, atttypmod), attgenerated, attidentity, \
           attnum = ANY (k.indkey[0:k.indnkeyatts - 1]), typtype, \
           typcategory NOT IN ('A', 'C') AND typdelim = ',' \
         FROM {from} JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped \
         JOIN pg_type t ON t.oid = atttypid ORDER BY attnum"
    );
    let unstable = reprint::unstable_columns(source).await?;
    for row in source.rows(&sql).await? {
        let [oid, name, type_name, generated, identity, is_key, kind, is_scalar] = row;
        let Some(table) = tables.get_mut(&oid) else { continue };
        let name = identifier(&name);
        if !generated.is_empty() {
            table.generated.push(name);
            continue;
        }
        if is_key == "t" {
            table.key.push(table.columns.len());
        }
        table.columns.push(Column {
            is_always_identity: identity == "a",
            is_domain: kind == "d",
            is_scalar: is_scalar == "t",
            is_unstable: unstable.get(&table.oid).into_iter().flatten().any(|own| own.name == name),
            name,
            type_name,
        });
    }
    Ok(())
}
