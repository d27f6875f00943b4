//! Ties the foreign keys of a restored table to the tables that the database has now.

use quorate_sql_schema::{KeyAlias, Object, Table, TableLock, Wait};
use quorate_sql_store::SqlTransaction;
use quorate_sql_types::{NAME_BYTES_MAX, Oid};

use crate::error::Result;

/// As for ADD FOREIGN KEY, the lock excludes the writers that do not know the new key.
pub(super) async fn lock_parent(transaction: &mut SqlTransaction, parent: Oid) -> Result {
    let mut pending = vec![parent];
    while let Some(oid) = pending.pop() {
        transaction.lock_object(oid, TableLock::ShareRowExclusive, Wait::Block).await?;
        pending.extend(transaction.catalog().children(oid));
    }
    Ok(())
}

/// `pg_constraint` lists a key once more for each partition that it references.
pub(super) async fn add_aliases(transaction: &mut SqlTransaction, child: &Table) -> Result {
    for key in child.foreign_keys.iter().filter(|key| child.inheritance_of(key.oid).is_none()) {
        let numbered = (1..u64::MAX).map(|number| {
            let ending = format!("_{number}");
            key.name[..key.name.floor_char_boundary(NAME_BYTES_MAX - ending.len())].to_owned()
                + &ending
        });
        let derived = transaction.catalog().derived_keys(child);
        let taken = Vec::from_iter(derived.map(|derived| derived.alias.name.clone()));
        let names = numbered.filter(|name| !child.has_constraint(name) && !taken.contains(name));
        let partitions = transaction.catalog().partition_tree(key.parent).into_iter().skip(1);
        for (partition, name) in Vec::from_iter(partitions.zip(names)) {
            let oid = transaction.new_oid().await?;
            let Some(table) = transaction.catalog().table(partition) else { continue };
            let mut table = Table::clone(table);
            if table.alias_of(key.oid).is_none()
                && let Some(place) = &mut table.partition
            {
                place.key_aliases.push(KeyAlias { key: key.oid, oid, name });
                transaction.put(Object::Table(table.into()));
            }
        }
    }
    Ok(())
}
