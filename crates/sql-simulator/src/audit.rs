//! Compares indexes with their tables. It reads the storage directly, so no plan can avoid an index.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_sql_schema::{
    Privileges, Relation, RelationUse, Row, Scan, Storage, Table, TableLock, oids,
};
use quorate_sql_store::{Begun, Extent, Isolation, SqlTransaction, Store};
use quorate_sql_types::{Result, Value};

/// Panics at a difference, or at a duplicate in a unique index.
pub(crate) async fn check_indexes(store: &Store) -> Result<()> {
    for relation in store.catalog().all_relations() {
        let Relation::Table(table) = relation else { continue };
        let mut transaction = store.begin(Isolation::RepeatableRead, oids::FIRST_ROLE);
        let used = [RelationUse::new(table.oid, TableLock::AccessShare, Privileges::SELECT)];
        let mut begun = Begun::PlanAgain;
        while begun == Begun::PlanAgain {
            begun = transaction
                .begin_statement(&used, transaction.catalog().version(), Extent::Part)
                .await?;
        }
        if let Some(table) = transaction.catalog().table(table.oid).cloned() {
            check_table(&mut transaction, &table).await?;
        }
    }
    Ok(())
}

async fn check_table(transaction: &mut SqlTransaction, table: &Arc<Table>) -> Result<()> {
    for (place, index) in table.indexes.iter().enumerate().filter(|(_, index)| index.is_readable) {
        let covered =
            Vec::from_iter((0..table.columns.len()).filter(|it| table.covers(index, *it)));
        let all = Scan::all(table, &covered);
        let rows = sorted(transaction, all).await?;
        if !index.is_primary() {
            let entries = sorted(transaction, Scan { index: Some(place), ..all }).await?;
            assert_eq!(entries, rows, "{} differs from its table", index.name);
        }
        let mut seen = BTreeSet::new();
        for row in rows.iter().filter(|_| index.is_unique()) {
            let key = Vec::from_iter(index.positions().map(|it| row[it].clone()));
            assert!(
                key.contains(&Value::Null) || seen.insert(key),
                "{} repeats {row:?}",
                index.name
            );
        }
    }
    Ok(())
}

async fn sorted(transaction: &mut SqlTransaction, scan: Scan<'_>) -> Result<Vec<Row>> {
    let (mut cursor, mut rows) = (transaction.scan(scan)?, Vec::new());
    while let Some(page) = transaction.next(&mut cursor).await? {
        rows.extend(page);
    }
    rows.sort();
    Ok(rows)
}
