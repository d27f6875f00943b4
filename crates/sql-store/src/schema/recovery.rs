//! Makes the catalog safe to use after a forced recovery.
//!
//! Any range may then be turned back or empty, while the others keep what came later: bans, rows with
//! their IDs, and data of tables that the catalog has forgotten. So every counter leaps beyond the
//! numbers that it may have handed out. The first node that joins afterwards does that, under the
//! lock of the head.
//!
//! Column IDs cannot leap, because a row has a value for each. Nor can the keys of enum labels, which
//! give their order. Instead, tables and enums store a count of recoveries, and ADD COLUMN and ADD VALUE
//! take care if that is not the present one.
//!
//! For example, the catalog returns to a state whose last epoch is 5, while a range still bans epoch 9
//! of some node. Without a leap, that node would join with epoch 6, and the range would refuse it.

use std::collections::BTreeSet;

use quorate_range_cluster::Node;
use quorate_range_placement::FormatLevel;
use quorate_range_txn::{Direction, Epoch, Pass, ScanOptions, Snapshot, Transaction};
use quorate_sql_schema::{Catalog, ColumnId, Object, ObjectId, Table, oids};
use quorate_sql_types::work::yield_now;

use super::orphans::homes_for_orphans;
use super::{Changes, Head};
use crate::errors::Attempt;
use crate::format::{descriptor, keys, record, row};
use crate::sequences::{first_undrawn_oid, raise_oid_counter};
use crate::writer_numbers::leap_writer_counter;

/// More than the joins between two recoveries. Each row stores an epoch, so it should stay short.
const EPOCH_LEAP: u64 = 1 << 24;
/// More than the changes of the catalog between two recoveries.
const VERSION_LEAP: u64 = 1 << 40;
/// Added to the highest OID that a key reveals. Constraints and the labels of enums have no keys.
const OID_LEAP: u32 = 1 << 20;

pub(super) async fn repair_catalog(
    node: &Node,
    recovered: u32,
    transaction: &mut Transaction,
    head: &mut Head,
) -> Attempt {
    // Step 1: find the objects that have survived.
    let reader = node.transactions();
    let mut objects = Vec::<Object>::new();
    for row in reader.scan(keys::all_objects(), ScanOptions::default()).await? {
        objects.push(descriptor::decode(&row.value)?);
    }

    // A dropped table may have returned. Its erasure would then take new rows too.
    let mut storages = BTreeSet::from_iter(objects.iter().flat_map(Object::storages));
    for row in reader.scan(keys::all_dropped(), ScanOptions::default()).await? {
        if !storages.insert(record::decode(&row.value)?) {
            transaction.delete_blind(row.key).await?;
        }
    }

    // Step 2: raise the counter of OIDs beyond all objects, dropped storages and keys with data.
    let last =
        ScanOptions { direction: Direction::Backward, limit: Some(1), ..ScanOptions::default() };
    let last = reader.scan(keys::all_data(), last).await?;
    storages.extend(last.iter().filter_map(|row| Some(keys::split(&row.key)?.0)));
    let named = objects.iter().filter_map(|object| match object.id() {
        ObjectId::Oid(oid) | ObjectId::Properties(oid) | ObjectId::XminTracking(oid) => Some(oid),
        ObjectId::Statistics(storage) => Some(storage.0),
        ObjectId::Settings | ObjectId::ZoneVersion => None,
    });
    let highest = named.chain(storages.last().map(|storage| storage.0)).max().unwrap_or(0);
    // The catalog may have lost the leaps of earlier recoveries too.
    let leap = OID_LEAP.saturating_mul(recovered - head.recovered);
    let free_oid = highest.max(first_undrawn_oid(transaction).await?).saturating_add(leap);
    raise_oid_counter(transaction, free_oid.saturating_add(1)).await?;
    if node.format_level() >= FormatLevel::FOUR {
        leap_writer_counter(node, transaction, recovered - head.recovered).await?;
    }

    // Step 3: create what an operator needs to log in, and to reach the surviving objects.
    let mut changes = missing_first_objects(&objects);
    objects.extend(changes.values().flatten().cloned());
    changes.extend(homes_for_orphans(&objects, free_oid));

    // The head may have forgotten members and bans, so all earlier epochs depart.
    head.recovered = recovered;
    head.last_epoch = head.last_epoch.max(Epoch(u64::from(recovered) * EPOCH_LEAP));
    head.members.clear();
    let roster = node.roster();
    let epoch = head.last_epoch;
    head.departed = roster.nodes.iter().map(|record| Pass { node: record.number, epoch }).collect();
    head.version = head.version.max(u64::from(recovered) * VERSION_LEAP);
    head.recent.clear();
    head.add_version(transaction, &changes, node.format_level()).await.map(drop)
}

pub(crate) async fn scan_column_ids(
    transaction: &mut Transaction,
    table: &Table,
) -> Attempt<ColumnId> {
    let spans = vec![keys::all_rows(table)];
    let mut cursor = transaction.open(spans, ScanOptions::default(), Snapshot::Newest)?;
    let mut highest = 0;
    while let Some(page) = transaction.next_page(&mut cursor).await? {
        for stored in &page {
            highest = highest.max(row::last_column(&stored.value)?);
        }
        yield_now().await;
    }
    Ok(highest)
}

/// An operator needs the first superuser, and some database.
fn missing_first_objects(objects: &[Object]) -> Changes {
    let has_database = objects.iter().any(|object| matches!(object, Object::Database(_)));
    let is_needed = |id| id == ObjectId::Oid(oids::FIRST_ROLE) || !has_database;
    let first = Catalog::first_objects().into_iter().map(|object| (object.id(), Some(object)));
    first
        .filter(|(id, _)| is_needed(*id) && objects.iter().all(|object| object.id() != *id))
        .collect()
}
