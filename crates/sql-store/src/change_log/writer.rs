//! Decides which changes of a transaction need an entry, and writes it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_placement::FormatLevel;
use quorate_range_txn::{Epoch, Transaction, VALUE_BYTES_MAX};
use quorate_sql_resources::{OnDemand, on_demand};
use quorate_sql_schema::{Catalog, ColumnId, Message, Object, Row, StorageId, Table};
use quorate_sql_types::{LargeRef, Oid, Result, SqlError, SqlState, Value};

use super::rewrite::NotedRewrite;
use super::{LogEntry, LoggedChange, MESSAGES};
use crate::Lsn;
use crate::errors::{Attempt, Fault};
use crate::format::keys::Shelf;
use crate::format::large::{encode_referring, references_of};
use crate::format::row::{Handle, convert_values};
use crate::large::{PIECES_PER_READ, lost_pieces};
use crate::rows::{Bulk, RowAccess};
use crate::schema::Draft;

/// The changes in one entry.
const CHANGES_PER_ENTRY: usize = 4096;
/// The prefix and the content of a message. The rest of a value is room for its other fields.
const MESSAGE_BYTES_MAX: usize = VALUE_BYTES_MAX - 1024;

/// What a transaction remembers about its changes to published tables. A rollback to a savepoint
/// only [withdraws excuses](Self::withdraw_excuses). The rest can cause a needless entry, or a needless
/// refusal of a rewrite below format level 4.
#[derive(Default)]
pub(crate) struct ChangeLog {
    has_changes: bool,
    /// Changes without an entry count as the first ones. So once a table has an entry, all its later
    /// changes need one, even if it leaves its publication for a while.
    tables_with_entries: BTreeSet<Oid>,
    /// By table: its columns at its regroupings. A slot sends the earlier changes with these.
    former_columns: BTreeMap<Oid, BTreeSet<ColumnId>>,
    truncations: Vec<Truncation>,
    /// By the new storage.
    pub(super) rewrites: BTreeMap<StorageId, NotedRewrite>,
}

on_demand!(ChangeLog);

/// What a TRUNCATE does to the sequences of its tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Identities {
    /// They go on counting.
    Continue,
    /// RESTART IDENTITY.
    Restart,
}

#[derive(Clone, Copy)]
pub(super) struct Truncation {
    pub(super) ordinal: u64,
    pub(super) former: StorageId,
    successor: StorageId,
    table: Oid,
    identities: Identities,
    /// If not, the table was unpublished, and only a later regrouping or publication needs the truncation.
    is_logged: bool,
}

impl ChangeLog {
    pub(crate) fn has_truncations(&self) -> bool {
        !self.truncations.is_empty()
    }

    /// A slot must be able to tell on which side of it each change of the table lies.
    pub(super) fn note_regrouping(&mut self, table: &Table) {
        self.has_changes = true;
        self.tables_with_entries.insert(table.oid);
        let columns = table.columns.iter().map(|column| column.id);
        self.former_columns.entry(table.oid).or_default().extend(columns);
        for truncation in &mut self.truncations {
            truncation.is_logged |= truncation.table == table.oid;
        }
    }

    fn has_lost_sent_column(&self, table: &Table) -> bool {
        let is_dropped = |id| table.columns.binary_search_by_key(id, |column| column.id).is_err();
        self.former_columns.get(&table.oid).is_some_and(|ids| ids.iter().any(is_dropped))
    }

    /// The truncations that have led to a storage, last first. A rolled-back truncation leads nowhere.
    pub(super) fn truncations_to(&self, storage: StorageId) -> Vec<Truncation> {
        let mut wanted = storage;
        let leads_there = |truncation: &Truncation| {
            let does = truncation.is_logged && truncation.successor == wanted;
            if does {
                wanted = truncation.former;
            }
            does
        };
        self.truncations.iter().rev().copied().filter(leads_there).collect()
    }

    pub(crate) fn covers(&self, table: &Table, catalog: &Catalog) -> bool {
        self.tables_with_entries.contains(&table.oid) || catalog.is_published(table)
    }
}

pub(super) async fn write(
    transaction: &mut Transaction,
    storage: StorageId,
    epoch: Epoch,
    entry: LogEntry,
) -> Attempt {
    Ok(transaction.write_covered(entry.key(storage, epoch), Some(entry.into_value())).await?)
}

pub(crate) fn check_message_size(message: &Message) -> Result<()> {
    let size = message.prefix.len() + message.content.len();
    if size <= MESSAGE_BYTES_MAX {
        return Ok(());
    }
    let text = format!("logical message is too big: size {size}, maximum size {MESSAGE_BYTES_MAX}");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, text))
}

/// Writes the entries of one transaction. It only reads the catalog.
pub(crate) struct LogWriter<'a> {
    pub(super) change_log: &'a mut OnDemand<ChangeLog>,
    pub(super) access: &'a mut RowAccess,
    pub(super) draft: &'a Draft,
    bulk: &'a Bulk,
}

impl<'a> LogWriter<'a> {
    pub(crate) fn new(
        change_log: &'a mut OnDemand<ChangeLog>,
        access: &'a mut RowAccess,
        draft: &'a Draft,
        bulk: &'a Bulk,
    ) -> Self {
        Self { change_log, access, draft, bulk }
    }
}

impl LogWriter<'_> {
    fn logs_changes_of(&self, table: &Table) -> bool {
        self.change_log.covers(table, &self.draft.catalog)
    }

    pub(crate) fn log_inserts(&mut self, table: &Table) {
        if !self.change_log.has_changes && self.logs_changes_of(table) {
            self.change_log.make().has_changes = true;
        }
    }

    /// Takes the locked rows that are being updated or deleted, in order.
    pub(crate) async fn log_changes<'a>(
        &mut self,
        table: &Table,
        old_rows: impl Iterator<Item = &'a Row> + Clone,
    ) -> Attempt {
        if !self.logs_changes_of(table) {
            return Ok(());
        }
        let (mut changes, mut stored) = (Vec::new(), Vec::new().into_iter());
        if self.change_log.has_lost_sent_column(table) {
            stored = Box::pin(self.own_versions(table, old_rows.clone())).await?.into_iter();
        }
        for row in old_rows {
            let Handle { header, read_at, .. } = Handle::of_row(table, row)?;
            let follows_others = std::mem::replace(&mut self.change_log.make().has_changes, true);
            let ordinal = self.access.shared.new_number();
            if read_at <= self.bulk.last_own_version(table) {
                // Neither form has the writer. That can be the placeholder, which is replaced only in rows.
                let version = match stored.next() {
                    Some(version) => version,
                    None => {
                        encode_referring(table, header.by(None), row, &references_of(table, row)?)?
                    }
                };
                self.write_entry(table, LogEntry::Overwrite { ordinal, version }).await?;
            } else if follows_others {
                changes.push(LoggedChange { ordinal, row: [header.id.epoch, header.id.number] });
            }
        }
        for part in changes.chunks(CHANGES_PER_ENTRY) {
            self.write_entry(table, LogEntry::Changes(part.into())).await?;
        }
        Ok(())
    }

    /// The stored form of each locked row that the transaction has written, with its dropped columns.
    async fn own_versions<'a>(
        &mut self,
        table: &Table,
        rows: impl Iterator<Item = &'a Row>,
    ) -> Attempt<Vec<Bytes>> {
        let mut keys = Vec::new();
        for row in rows {
            let Handle { read_at, key, .. } = Handle::of_row(table, row)?;
            keys.extend((read_at <= self.bulk.last_own_version(table)).then_some(key));
        }
        let mut versions = Vec::new();
        for stored in self.access.inner.get_many_latest(&keys).await? {
            let stored = stored.ok_or_else(|| SqlError::internal("a locked row is missing"))?;
            versions.push(convert_values(&stored.value, &Value::clone)?);
        }
        Ok(versions)
    }

    async fn write_entry(&mut self, table: &Table, entry: LogEntry) -> Attempt {
        self.change_log.make().tables_with_entries.insert(table.oid);
        let epoch = self.access.epoch();
        write(&mut self.access.inner, table.storage, epoch, entry).await
    }

    pub(crate) fn log_truncation(&mut self, tables: &[Arc<Table>], identities: Identities) {
        let ordinal = self.access.shared.new_number();
        for table in tables {
            let Some(now) = self.draft.catalog.table(table.oid) else { continue };
            let former = table.storage;
            let successor = now.storage;
            let is_logged = self.logs_changes_of(table);
            let truncation =
                Truncation { ordinal, former, successor, table: table.oid, identities, is_logged };
            self.change_log.make().truncations.push(truncation);
            self.change_log.make().has_changes |= is_logged;
        }
    }

    /// Comes before the commit, when the last storage of each table is known.
    pub(crate) async fn write_truncations(&mut self) -> Attempt {
        // Another transaction may have published a table since its truncation. Without an entry, the new
        // storage would look like a rewrite.
        let Draft { catalog, committed, .. } = self.draft;
        for truncation in &mut self.change_log.make().truncations {
            truncation.is_logged |= committed.table(truncation.table).is_some()
                && catalog.table(truncation.table).is_some_and(|now| catalog.is_published(now));
        }
        self.write_restarts().await?;
        let mut entries = Vec::new();
        for object in self.draft.changes().into_values().flatten() {
            let Object::Table(table) = object else { continue };
            let truncations = self.change_log.truncations_to(table.storage);
            let first = truncations.last().map_or(table.storage, |truncation| truncation.former);
            let committed = self.draft.committed.table(table.oid);
            // A slot begins with a rewrite that has no entry, and may truncate for it. Tables that
            // reference each other must be truncated together, so then all truncations come first.
            if committed.is_some_and(|before| before.storage != first)
                && !self.change_log.rewrites.get(&first).is_some_and(|rewrite| rewrite.is_logged)
                && self.logs_changes_of(&table)
            {
                return Ok(());
            }
            entries.extend(truncations.into_iter().map(
                |Truncation { ordinal, former, .. }| {
                    (table.storage, LogEntry::Truncation { ordinal, former })
                },
            ));
        }
        let epoch = self.access.epoch();
        for (storage, entry) in entries {
            write(&mut self.access.inner, storage, epoch, entry).await?;
        }
        Ok(())
    }

    /// Also for the truncations that only a regrouping lists.
    async fn write_restarts(&mut self) -> Attempt {
        if self.access.format_level() < FormatLevel::FOUR {
            return Ok(());
        }
        let ordinals: BTreeSet<u64> = self
            .change_log
            .truncations
            .iter()
            .filter(|own| own.is_logged && own.identities == Identities::Restart)
            .map(|own| own.ordinal)
            .collect();
        let epoch = self.access.epoch();
        for ordinal in ordinals {
            write(&mut self.access.inner, MESSAGES, epoch, LogEntry::Restart { ordinal }).await?;
        }
        Ok(())
    }

    pub(crate) async fn write_message(&mut self, message: Message) -> Attempt<Lsn> {
        let is_transactional = message.is_transactional;
        let epoch = self.access.epoch();
        let entry = LogEntry::Message { ordinal: self.access.shared.new_number(), message };
        self.access.count_side_trip();
        if is_transactional {
            self.change_log.make().has_changes = true;
            write(&mut self.access.inner, MESSAGES, epoch, entry).await?;
            let now = self.access.shared.node.timestamp().await;
            return Ok(Lsn::after(now.map_err(quorate_range_txn::Error::from)?));
        }
        // No commit checks the rows from which this message may derive.
        if self.access.inner.has_unconfirmed_rows() {
            self.access.inner.verify_locks().await?;
        }
        let mut transaction = self.access.shared.side_transaction();
        transaction.set_epoch(epoch);
        write(&mut transaction, MESSAGES, epoch, entry).await?;
        let at = transaction.commit().await.map_err(Fault::of_side_commit)?;
        Ok(Lsn::after(at.expect("the transaction has a write")))
    }

    /// A value that one transaction writes and removes leaves no version. If the change log refers to
    /// it, the log gets a copy.
    pub(crate) async fn keep_for_slots(
        &mut self,
        table: &Table,
        row: &[Value],
        removed: Vec<LargeRef>,
    ) -> Attempt {
        if Handle::of_row(table, row)?.read_at > self.bulk.last_own_version(table)
            || !self.logs_changes_of(table)
        {
            return Ok(());
        }
        'values: for value in removed {
            let mut copies = Shelf::ChangeLog(table.storage).keys(value).into_iter();
            for keys in Shelf::Rows(table.storage).keys(value).chunks(PIECES_PER_READ) {
                for (piece, key) in
                    self.access.inner.get_many_latest(keys).await?.into_iter().zip(&mut copies)
                {
                    let piece = piece.ok_or_else(lost_pieces)?;
                    if piece.version > Some(self.bulk.last_own_version(table)) {
                        continue 'values;
                    }
                    self.access.inner.write_covered(key, Some(piece.value)).await?;
                }
            }
        }
        Ok(())
    }
}
