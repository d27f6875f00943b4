//! Scans the source's tables for their sizes, their longest rows and their longest keys.

use std::cell::RefCell;

use super::findings::{Findings, Refusal, Verdict};
use crate::quote::{list, literal};
use crate::side::Session;
use crate::table::Table;
use crate::{Import, Result, jobs};

/// Shorter rows and keys are far from any limit, even with the growth of sort keys.
const NOTABLE_BYTES: u32 = 500;
/// A length with leading zeros sorts as text, so that `max` can carry the row's address with it.
const LENGTH_DIGITS: usize = 12;

pub(super) struct Measured {
    pub(super) table: Table,
    pub(super) rows: u64,
    /// The uncompressed rows, and the indexes.
    pub(super) bytes: u64,
    /// An expression for the length of a row.
    pub(super) row_length: String,
    pub(super) extremes: Vec<Extreme>,
}

/// The row that is the longest by one measure.
pub(super) struct Extreme {
    /// Such as `row`, or `key of orders_pkey`.
    pub(super) part: String,
    pub(super) bytes: u64,
    /// Selects the row.
    pub(super) condition: String,
}

/// Leaves out the tables that it cannot read.
pub(super) async fn measure(
    import: &Import<'_>,
    source: &mut Session,
    tables: &[Table],
    findings: &mut Findings,
) -> Result<Vec<Measured>> {
    let is_utf8 = source.holds("getdatabaseencoding() = 'UTF8'").await?;
    let (all, findings) = (RefCell::new(Vec::new()), RefCell::new(findings));
    let work = async |source: &mut Session, table: &Table| {
        source.query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
        let scanned = async {
            if !is_utf8 {
                let convert = "SELECT count(convert_to(concat(t.*), 'UTF8')) FROM ONLY";
                source.query(&format!("{convert} {} t", table.name)).await?;
            }
            scan(source, table).await.map(|measured| all.borrow_mut().push(measured))
        };
        if let Some(refusal) = Refusal::of(scanned.await)? {
            findings.borrow_mut().add(
                Verdict::Fails,
                "PostgreSQL cannot deliver the rows of these tables.",
                "Correct the rights, or the text that has no form in UTF-8. Then check again.",
                format!("{}: {refusal}", table.label),
            );
        }
        source.query("ROLLBACK").await.map(drop)
    };
    jobs::for_each(import, tables, async || import.source.open().await, work).await?;
    let mut all = all.into_inner();
    all.sort_by(|left, right| left.table.name.cmp(&right.table.name));
    Ok(all)
}

async fn scan(source: &mut Session, table: &Table) -> Result<Measured> {
    let measures = source.rows::<2>(&measures_of(table)).await?;
    let lengths = measures.iter().enumerate();
    let lengths = list(lengths.map(|(place, [_, length])| format!("{length} AS length{place}")));
    let longest = list((0..measures.len()).map(|place| {
        format!(
            "coalesce(max(lpad(length{place}::text, {LENGTH_DIGITS}, '0') || address::text \
               COLLATE \"C\") FILTER (WHERE length{place} > {NOTABLE_BYTES}), '')"
        )
    }));
    // OFFSET keeps the planner from computing each length several times.
    let sql = format!(
        "SELECT count(*), coalesce(sum(length0), 0) + pg_indexes_size({}::oid), \
           array_to_string(ARRAY[{longest}], ' ') \
         FROM (SELECT ctid AS address, {lengths} FROM ONLY {} OFFSET 0) lengths",
        table.oid, table.name
    );
    let [rows, bytes, longest] = source.row(&sql).await?;
    let mut extremes = Vec::new();
    for ([part, _], longest) in measures.iter().zip(longest.split(' ')) {
        let Some((bytes, address)) = longest.split_at_checked(LENGTH_DIGITS) else { continue };
        let condition = condition_for(source, table, address).await?;
        extremes.push(Extreme { part: part.clone(), bytes: source.parse(bytes)?, condition });
    }
    let [_, row_length] = measures.into_iter().next().unwrap_or_default();
    let (rows, bytes) = (source.parse(&rows)?, source.parse(&bytes)?);
    Ok(Measured { table: table.clone(), rows, bytes, row_length, extremes })
}

/// A query for the name and the expression of each length: first the row's, then each B-tree's.
/// An index counts the columns that it reads. Its expressions would run with the user's rights.
fn measures_of(Table { oid, .. }: &Table) -> String {
    format!(
        "WITH columns AS (SELECT attnum, CASE WHEN attlen > 0 THEN attlen::text \
             WHEN atttypid IN ('text'::regtype, 'varchar'::regtype, 'bytea'::regtype) \
               THEN format('coalesce(octet_length(%I), 0)', attname) \
             ELSE format('octet_length(concat(%I))', attname) END AS length \
           FROM pg_attribute WHERE attrelid = {oid} AND attnum > 0 AND NOT attisdropped) \
         SELECT 'row', concat('0::bigint', string_agg(' + ' || length, '')) FROM columns \
         UNION ALL SELECT 'key of ' || relname, '0::bigint' || string_agg(' + ' || length, '') \
           FROM pg_index JOIN pg_class i ON i.oid = indexrelid JOIN pg_am m ON m.oid = relam \
           JOIN columns ON attnum = ANY (indkey) OR indexprs IS NOT NULL AND attnum IN ( \
             SELECT refobjsubid FROM pg_depend \
             WHERE classid = 'pg_class'::regclass AND objid = indexrelid) \
           WHERE indrelid = {oid} AND amname = 'btree' GROUP BY relname \
         ORDER BY 1 DESC"
    )
}

/// Prefers a short key to the address, since it survives an update and means more to the user.
async fn condition_for(source: &mut Session, table: &Table, address: &str) -> Result<String> {
    const CONDITION_BYTES_MAX: usize = 200;
    let by_address = format!("ctid = {}", literal(address));
    if table.key.is_empty() {
        return Ok(by_address);
    }
    let terms = table.key.iter().map(|place| &table.columns[*place].name);
    let terms = list(terms.map(|name| format!("format('%s = %L', {}, {name})", literal(name))));
    let sql =
        format!("SELECT concat_ws(' AND ', {terms}) FROM ONLY {} WHERE {by_address}", table.name);
    let by_key: String = source.value(&sql).await?;
    // A user's type has a schema in its name, and its operators are outside the search path.
    let is_built_in = table.key.iter().all(|place| !table.columns[*place].type_name.contains('.'));
    Ok(if is_built_in && by_key.len() <= CONDITION_BYTES_MAX { by_key } else { by_address })
}
