//! Enforces exclusion constraints.
//!
//! Two conflicting rows, such as bookings of room 7 for `[1,5)` and `[3,8)`, need no common key. So no write
//! of one fails at a write of the other, and neither transaction can read the other's buffer. A lock on the
//! room would order them, but would also make `[1,5)` and `[6,9)` wait for each other. So that lock, the
//! *guard* of the [group](crate::format::exclusion), is held only during the commit:
//!
//! 1. **Wait.** When a new entry is due for its check, the transaction locks the entry's *claims*. The
//!    leader's answer lists the claims that others hold nearby. If one conflicts, the transaction gives its
//!    own back, waits for that one, and begins again. The removal of an entry locks its claims too.
//! 2. **Check.** It [searches](search) for a conflicting entry at a new timestamp, and fails with 23P01.
//! 3. **Confirm.** The commit locks the guards of all its new entries. Then it repeats step 2 for each.
//!
//! # Why no conflict is committed
//!
//! Only step 3 matters for this. Let A and B add conflicting entries. Both lock the same guard, and each
//! takes the timestamp of its search after its grant, at every isolation level.
//!
//! - If B's grant comes after A's commit, B's timestamp is above that commit. So B finds A's entry.
//! - Otherwise both have held the guard together: a failover has lost A's lock, or a deposed leader has
//!   granted B's. Say that A's commit is first in the log. It leaves a stamp on the guard, or an intent,
//!   which B's grant has not seen. So the range refuses B's commit with 40001
//!   (`range-mvcc/src/key_state.rs`).
//!
//! Step 3 follows the transaction's last write, and so sees all its entries at once, as the search needs.
//!
//! Steps 1 and 2 give the client PostgreSQL's waits, and its error at the statement. They rest on a leader's
//! memory, and a large batch skips step 1. If two transactions miss each other there, the later commit fails.
//!
//! DDL excludes all writers, so it [validates](SqlTransaction::validate_exclusion) a new index without locks.

mod search;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{self as txn, Isolation, LockMode, Purpose};
use quorate_sql_resources::{Reservation, SpillFile, SpillReader, on_demand, row_size};
use quorate_sql_schema::{Conflict, Index, Relation, Row, Table};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value};

use self::search::Violation;
pub(crate) use self::search::{Candidate, ConflictSearch};
use super::lock::ascending;
use super::{RowAccess, is_about_row};
use crate::errors::{Attempt, key_text};
use crate::format::exclusion::ExclusionKey;
use crate::format::row::Handle;
use crate::format::{keys, record};
use crate::{PlainFormat, SqlTransaction};

/// A larger batch takes no claims, since each costs a request.
const CLAIMED_ROWS_MAX: usize = 128;
/// How often a row waits for others, before it goes on without its claims.
const WAITS_MAX: usize = 100;
/// A commit locks the guards of this many entries in key order, which rules out deadlocks among them.
const CONFIRMED_ROWS_MAX: usize = 4096;
/// Further unconfirmed entries move to a temporary file.
const UNCONFIRMED_BYTES_MAX: usize = 256 << 10;

/// What step 3 needs. A rollback to a savepoint leaves it here.
pub(crate) struct Unconfirmed {
    /// The entries that have passed step 2.
    entries: SpillFile,
    /// The constraints whose conflicts ON CONFLICT DO NOTHING was to skip.
    arbiters: BTreeSet<Oid>,
}

on_demand!(Unconfirmed);

impl Default for Unconfirmed {
    fn default() -> Self {
        Self { entries: SpillFile::with_memory(UNCONFIRMED_BYTES_MAX), arbiters: BTreeSet::new() }
    }
}

/// The entries of one constraint, within a batch of step 3.
struct Confirmation {
    table: Arc<Table>,
    place: usize,
    candidates: Vec<Candidate>,
}

/// Who has met a violation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Write,
    /// The commit of a row that ON CONFLICT DO NOTHING would have skipped. The client expects no 23P01,
    /// and a retry gives the result that it wanted.
    TooLateToSkip,
    Build,
}

impl SqlTransaction {
    /// Steps 1 and 2. Each row has the values of the index's key, and then the key of its table's row.
    pub(crate) async fn check_exclusion(
        &mut self,
        table: &Arc<Table>,
        index: &Index,
        rows: Vec<Row>,
    ) -> Attempt {
        let mut candidates = Vec::with_capacity(rows.len());
        for row in rows {
            let bytes = record::encode(&(index.oid, &row));
            self.unconfirmed.make().entries.push(&self.access.share, |out| out.extend(&bytes))?;
            candidates.extend(Candidate::of_event(index, row)?);
        }
        self.access.retain_present(&mut candidates).await?;
        if candidates.len() <= CLAIMED_ROWS_MAX {
            for candidate in &candidates {
                self.access.claim(&candidate.key).await?;
            }
        }
        self.refuse_conflicts(table, index, &candidates, Occasion::Write).await
    }

    /// Step 3.
    pub(crate) async fn confirm_exclusions(&mut self) -> Attempt {
        // A wait for a unique key must not happen while others wait for a guard.
        self.check_keys().await?;
        let Unconfirmed { entries: mut file, arbiters } = std::mem::take(self.unconfirmed.make());
        let mut reader = SpillReader::default();
        while reader.offset < file.end() {
            let mut memory = Reservation::default();
            let mut batch = self.next_unconfirmed(&mut file, &mut reader, &mut memory)?;
            for Confirmation { candidates, .. } in &mut batch {
                self.access.retain_present(candidates).await?;
            }
            let candidates = batch.iter().flat_map(|own| &own.candidates);
            let guards = ascending(candidates.map(|candidate| candidate.key.group.clone()));
            self.access.inner.lock_all(&guards, LockMode::NoKeyUpdate, Purpose::Newest).await?;
            for Confirmation { table, place, candidates } in &batch {
                let index = &table.indexes[*place];
                let occasion = if arbiters.contains(&index.oid) {
                    Occasion::TooLateToSkip
                } else {
                    Occasion::Write
                };
                self.refuse_conflicts(table, index, candidates, occasion).await?;
            }
            yield_now().await;
        }
        Ok(())
    }

    fn next_unconfirmed(
        &self,
        file: &mut SpillFile,
        reader: &mut SpillReader,
        memory: &mut Reservation,
    ) -> Result<Vec<Confirmation>> {
        let mut batch = Vec::<Confirmation>::new();
        for _ in 0..CONFIRMED_ROWS_MAX {
            if reader.offset == file.end() || memory.is_full_batch(&self.access.share) {
                break;
            }
            let (oid, row): (Oid, Row) = record::decode(file.read(reader)?)?;
            memory.record(memory.bytes() + row_size(&row), &self.access.share);
            // The transaction may have dropped the constraint since.
            let Some(Relation::Index(table, place)) = self.catalog().relation(oid) else {
                continue;
            };
            let Some(candidate) = Candidate::of_event(&table.indexes[*place], row)? else {
                continue;
            };
            match batch.iter_mut().find(|own| own.table.indexes[own.place].oid == oid) {
                Some(known) => known.candidates.push(candidate),
                None => batch.push(Confirmation {
                    table: table.clone(),
                    place: *place,
                    candidates: vec![candidate],
                }),
            }
        }
        Ok(batch)
    }

    /// Checks all rows of a table against the new entries of an exclusion constraint, within DDL.
    ///
    /// # Errors
    /// 23P01.
    pub async fn validate_exclusion(&mut self, table: &Arc<Table>, index: &Index) -> Result<()> {
        self.write_gathered().await?;
        Box::pin(self.validate_rows(table, index)).await.map_err(|fault| self.explain(fault))
    }

    async fn validate_rows(&mut self, table: &Arc<Table>, index: &Index) -> Attempt {
        let indexer = self.access.shared.programs.indexer(self.catalog(), table, index)?;
        let mut scan = self.scan_inputs(table, &indexer)?;
        while let Some(page) = self.access.next_rows(&mut scan).await? {
            let mut candidates = Vec::new();
            for row in &page {
                match Candidate::of_stored(&indexer, row, &Handle::of_row(table, row)?.key) {
                    // The build has decided to leave this row out.
                    Err(error) if is_about_row(&error) => {}
                    candidate => candidates.extend(candidate?),
                }
            }
            self.refuse_conflicts(table, index, &candidates, Occasion::Build).await?;
            yield_now().await;
        }
        Ok(())
    }

    /// ON CONFLICT DO NOTHING, if an arbiter is an exclusion constraint. A row that is in no conflict
    /// keeps its claims, so that later writers wait for it.
    pub(super) async fn arbitrate_exclusions(
        &mut self,
        table: &Arc<Table>,
        row: &[Value],
        arbiters: &[usize],
    ) -> Attempt<Conflict> {
        let (access, catalog) = (&mut self.access, &self.draft.catalog);
        let (mut claims, mut conflict) = (Vec::new(), Conflict::None);
        let indexes = arbiters.iter().map(|place| &table.indexes[*place]);
        for index in indexes.filter(|index| index.is_exclusion()) {
            let indexer = access.shared.programs.indexer(catalog, table, index)?;
            let Some(candidate) = Candidate::of_proposed(&indexer, row)? else { continue };
            self.unconfirmed.make().arbiters.insert(index.oid);
            claims.extend(access.claim(&candidate.key).await?);
            let mut search = ConflictSearch::newest(access, &indexer)?;
            if let Some(violation) = search.first(&[candidate]).await? {
                access.rely_on(&violation.entry).await?;
                conflict = Conflict::Found;
                break;
            }
        }
        if matches!(conflict, Conflict::None) {
            conflict = access.arbitrate(catalog, table, row, arbiters, None).await?;
        }
        if !matches!(conflict, Conflict::None) {
            access.inner.unlock(ascending(claims.into_iter()));
        }
        Ok(conflict)
    }

    async fn refuse_conflicts(
        &mut self,
        table: &Arc<Table>,
        index: &Index,
        candidates: &[Candidate],
        occasion: Occasion,
    ) -> Attempt {
        let indexer = self.access.shared.programs.indexer(self.catalog(), table, index)?;
        match ConflictSearch::newest(&mut self.access, &indexer)?.first(candidates).await? {
            None => Ok(()),
            Some(violation)
                if occasion == Occasion::TooLateToSkip
                    || self.access.contradicts_reads(table, &violation) =>
            {
                Err(txn::Conflict::Write(violation.entry.key).into())
            }
            Some(violation) => {
                let own = &candidates[violation.candidate].values;
                Err(self.exclusion_error(table, index, [own, &violation.values], occasion)?.into())
            }
        }
    }

    /// Drivers and applications match these texts.
    fn exclusion_error(
        &self,
        table: &Arc<Table>,
        index: &Index,
        keys: [&Row; 2],
        occasion: Occasion,
    ) -> Result<SqlError> {
        let (catalog, name) = (self.catalog(), &index.name);
        let program = self.access.shared.programs.program(catalog, table, index)?;
        let [own, other] = keys.map(|key| {
            format!(
                "({})=({})",
                program.label(),
                key_text(table, index, key, &PlainFormat::new(catalog))
            )
        });
        let (message, detail) = match occasion {
            Occasion::Write | Occasion::TooLateToSkip => (
                format!("conflicting key value violates exclusion constraint \"{name}\""),
                format!("Key {own} conflicts with existing key {other}."),
            ),
            Occasion::Build => (
                format!("could not create exclusion constraint \"{name}\""),
                format!("Key {other} conflicts with key {own}."),
            ),
        };
        Ok(SqlError::new(SqlState::EXCLUSION_VIOLATION, message)
            .with_detail(detail)
            .with_schema(catalog.schema(table.schema).map_or("", |schema| &schema.name))
            .with_table(&table.name)
            .with_constraint(name))
    }
}

impl RowAccess {
    /// Step 1. Returns the claims that it has newly locked.
    async fn claim(&mut self, key: &ExclusionKey) -> Attempt<Vec<Bytes>> {
        let [first, last] = [key.probes.first(), key.probes.last()];
        let Some((first, last)) = first.zip(last) else { return Ok(Vec::new()) };
        let around = Span { start: first.span.start.clone(), end: last.span.end.clone() };
        for _ in 0..WAITS_MAX {
            let (mut taken, mut rivals) = (Vec::new(), Vec::new());
            for claim in &key.claims {
                let (granted, busy) = self.inner.lock_beside(claim, around.clone()).await?;
                taken.extend(granted.is_some_and(|own| own.is_new).then(|| claim.clone()));
                let conflicts = |held: &Bytes| key.probes.iter().any(|probe| probe.finds(held));
                rivals.extend(busy.into_iter().filter(conflicts));
            }
            let Some(rival) = rivals.first() else { return Ok(taken) };
            // A waiter holds no claim for this row, so the rival need not wait for it in turn.
            self.inner.unlock(taken);
            let rival = vec![rival.clone()];
            if self.inner.lock_all(&rival, LockMode::Share, Purpose::Tentative).await?[0].is_new {
                self.inner.unlock(rival);
            }
        }
        Ok(Vec::new())
    }

    /// Drops the candidates whose entries the transaction has removed again.
    async fn retain_present(&mut self, candidates: &mut Vec<Candidate>) -> Attempt {
        let mut entries = Vec::new();
        candidates.iter().for_each(|candidate| entries.extend(candidate.entries.iter().cloned()));
        let mut stored = self.inner.get_many_latest(&entries).await?.into_iter();
        candidates.retain(|candidate| {
            stored.by_ref().take(candidate.entries.len()).flatten().count()
                == candidate.entries.len()
        });
        Ok(())
    }

    /// Precedes the skipping of an insert for this entry. A transaction with one snapshot must see it.
    async fn rely_on(&mut self, entry: &txn::Row) -> Attempt {
        if self.inner.isolation() != Isolation::ReadCommitted
            && entry.version > self.inner.current_snapshot()
        {
            return Err(txn::Conflict::Write(entry.key.clone()).into());
        }
        // The commit does not validate a search at a new timestamp, but it validates this read.
        if self.inner.isolation() == Isolation::Serializable {
            self.inner.get_latest(entry.key.clone()).await?;
        }
        Ok(())
    }

    /// Whether SERIALIZABLE may have looked for the conflicting row, and missed it. The client then
    /// expects 40001, and finds the row in its next attempt.
    fn contradicts_reads(&self, table: &Table, violation: &Violation) -> bool {
        let has_searched = |index: &Index| self.inner.has_read(&keys::all_of(index.storage));
        violation.entry.version > self.inner.current_snapshot()
            && (self.inner.has_read(&Span::of_key(&violation.row_key))
                || table.secondary_indexes().iter().any(has_searched))
    }
}

/// A row as [`SqlTransaction::check_exclusion`] takes it.
pub(super) fn event_row(mut values: Row, row_key: &[u8]) -> Row {
    values.push(row_key.into());
    values
}
