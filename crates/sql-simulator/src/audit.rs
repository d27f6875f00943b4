//! Ends a simulation with the check that users run. That check computes entries with the code of writes,
//! so this module also compares indexes with their tables through scans, as queries read them.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_constraints::compile_index;
use quorate_sql_schema::{
    FloorSource, Index, IndexKind, IndexMethod, KeySpan, Nearest, Privileges, Relation,
    RelationUse, Row, Scan, Storage, Table, TableLock, TermSpan, oids,
};
use quorate_sql_session::{Login, Service, Session};
use quorate_sql_store::{Begun, Extent, Isolation, PlanLocks, SqlTransaction, Store};
use quorate_sql_types::inverted::Search;
use quorate_sql_types::{Oid, Result, SqlState, Value};

use crate::league::NUMBERS;

const CHECK: &str = "SELECT found.* FROM pg_class, quorate.check_table(oid) found \
    WHERE relkind IN ('r', 'm') AND relpersistence <> 't' AND oid >= 16384";
const ATTEMPTS_MAX: u32 = 100;

/// Panics at a finding in the first database, at a difference, or at a duplicate in a unique index.
pub(crate) async fn check_indexes(service: &Arc<Service>) -> Result<()> {
    let mut session = Session::open(service, Login::new("postgres")).await?;
    let mut attempts = 0;
    let findings = loop {
        attempts += 1;
        match Box::pin(session.query(CHECK)).await {
            // Another client has dropped a table since the listing.
            Err(error) if error.code == SqlState::UNDEFINED_TABLE && attempts < ATTEMPTS_MAX => {}
            answer => break answer?.rows,
        }
    };
    assert!(findings.is_empty(), "the check has found {findings:?}");
    let store = service.store();
    for relation in store.catalog().all_relations() {
        let Relation::Table(table) = relation else { continue };
        let mut transaction = begin_reading(store, table.oid).await?;
        if let Some(table) = transaction.catalog().table(table.oid).cloned() {
            check_table(&mut transaction, &table).await?;
        }
    }
    Ok(())
}

pub(crate) async fn begin_reading(store: &Store, table: Oid) -> Result<SqlTransaction> {
    let mut transaction = store.begin(Isolation::RepeatableRead, oids::FIRST_ROLE);
    let used = [RelationUse::new(table, TableLock::AccessShare, Privileges::SELECT)];
    let mut begun = Begun::PlanAgain;
    while begun == Begun::PlanAgain {
        begun = transaction
            .begin_statement(
                &used,
                transaction.catalog().version(),
                Extent::Part,
                PlanLocks::Needed,
            )
            .await?;
    }
    Ok(transaction)
}

async fn check_table(transaction: &mut SqlTransaction, table: &Arc<Table>) -> Result<()> {
    let columns = Vec::from_iter(0..table.columns.len());
    let rows = sorted(transaction, Scan::all(table, &columns)).await?;
    for (place, index) in table.indexes.iter().enumerate().filter(|(_, index)| index.is_readable) {
        let program = compile_index(transaction.catalog(), table, index)?;
        let covered = Vec::from_iter(columns.iter().copied().filter(|it| table.covers(index, *it)));
        let mut expected = BTreeMap::<Row, Vec<Row>>::new();
        for row in &rows {
            let Some(key) = program.key(row)? else { continue };
            let mut entry = vec![Value::Null; row.len()];
            covered.iter().for_each(|it| entry[*it] = row[*it].clone());
            for prefix in prefixes(table, index, key) {
                expected.entry(prefix).or_default().push(entry.clone());
            }
        }
        for (key, rows) in expected.iter().filter(|_| index.kind != IndexKind::Plain) {
            assert!(
                rows.len() == 1 || key.contains(&Value::Null),
                "{} repeats {rows:?}",
                index.name
            );
        }
        for (prefix, mut rows) in probes(table, index, expected) {
            let spans = &[span(index, prefix)];
            // A search for NULL returns every row of a vector index, with the floor NULL.
            let nearest = index.metric().map(|metric| {
                let source = FloorSource::Codes { margin_tenths: 0 };
                Nearest { metric, query: Value::Null, source, wanted: 1 }
            });
            let (nearest, with_handles) = (nearest.as_ref(), nearest.is_some());
            let all = Scan::all(table, &covered);
            let scan = Scan { index: Some(place), spans, nearest, with_handles, ..all };
            let mut found = sorted(transaction, scan).await?;
            found.iter_mut().for_each(|row| row.truncate(table.columns.len()));
            rows.sort();
            assert_eq!(found, rows, "{} differs from its table", index.name);
        }
    }
    Ok(())
}

fn span(index: &Index, prefix: Row) -> KeySpan {
    match (index.method, &prefix[..]) {
        (IndexMethod::Gin, [Value::Bytea(term)]) => {
            let terms =
                TermSpan { search: Search::Term(term.to_vec()).in_part(0), is_exact: false };
            KeySpan { search: Some(terms.into()), ..KeySpan::default() }
        }
        _ => KeySpan { prefix, ..KeySpan::default() },
    }
}

/// Where a scan must find the row that has this key.
fn prefixes(table: &Table, index: &Index, key: Row) -> Vec<Row> {
    match index.method {
        IndexMethod::Hash if key[0].is_null() => Vec::new(),
        IndexMethod::Btree | IndexMethod::Hash => vec![key],
        IndexMethod::Vector => vec![Row::new()],
        IndexMethod::Gin => {
            let terms = index.columns[0].term_class(table).terms(&key[0]).into_iter();
            terms.map(|term| vec![Value::from(term)]).collect()
        }
    }
}

/// Adds the scans that would find stray entries. Only a B-tree or a vector index can be read as a whole.
fn probes(
    table: &Table,
    index: &Index,
    mut expected: BTreeMap<Row, Vec<Row>>,
) -> BTreeMap<Row, Vec<Row>> {
    if index.method == IndexMethod::Vector {
        expected.entry(Row::new()).or_default();
        return expected;
    }
    if index.method == IndexMethod::Btree {
        let all = expected.values().flatten().cloned().collect();
        // Other entries repeat their keys in their values.
        expected.retain(|_, _| index.is_computed());
        expected.insert(Row::new(), all);
        return expected;
    }
    for number in (0..NUMBERS.cast_signed()).map(Value::Int) {
        let value =
            if index.method == IndexMethod::Gin { Value::array(vec![number]) } else { number };
        for prefix in prefixes(table, index, vec![value]) {
            expected.entry(prefix).or_default();
        }
    }
    expected
}

pub(crate) async fn read_all(transaction: &mut SqlTransaction, scan: Scan<'_>) -> Result<Vec<Row>> {
    let (mut cursor, mut rows) = (transaction.scan(scan)?, Vec::new());
    while let Some(page) = transaction.next(&mut cursor).await? {
        rows.extend(page);
    }
    Ok(rows)
}

async fn sorted(transaction: &mut SqlTransaction, scan: Scan<'_>) -> Result<Vec<Row>> {
    let mut rows = read_all(transaction, scan).await?;
    rows.sort();
    Ok(rows)
}
