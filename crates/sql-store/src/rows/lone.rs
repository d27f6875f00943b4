//! An UPDATE or DELETE by primary key that is a whole transaction, and runs where its row is.
//!
//! An ordinary update holds its row's lock across a round trip and a commit, which limits the rate of
//! changes to a hot row. Here the node sends a *recipe* instead. For example, for `UPDATE counters SET
//! n = n + 1 WHERE id = 7`, the leader computes the new row from the newest one, and commits it.
//!
//! - The change concerns no key but its row's: no index entry, foreign key, piece of a large value or
//!   change log.
//! - A recipe depends only on the stored row. So this node can run it again on the old row, for
//!   RETURNING.
//! - The range reports no error of a recipe. It declines, and the statement runs in the ordinary way.
//! - The table locks last until the outcome is certain, as for any commit.
//!
//! `range-txn` explains why the commit is safe across a failover.

use std::mem;
use std::num::NonZeroU32;
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{Either, select};
use quorate_range_txn::{self as txn, Isolation, LockMode, LoneOutcome, Rewritten};
use quorate_sql_schema::{Evaluator, Operation, Program, Row, Table};
use quorate_sql_types::{Result, SqlError, SqlState, Value, work};
use serde::{Deserialize, Serialize};

use super::lock::LOOK_AFTER_MS;
use super::reader::BRIEF_STEPS_MAX;
use super::scan::primary_key;
use crate::format::row::{Header, Projection};
use crate::format::{large, record};
use crate::locks::HeldLocks;
use crate::{Extent, SqlTransaction};

/// Larger programs stay on the client's node, which charges their values to the session.
const PROGRAM_BYTES_MAX: usize = 64 << 10;

/// The statement, as the executor has compiled it.
pub struct LoneStatement<'a> {
    /// The row's table.
    pub table: &'a Table,
    /// UPDATE or DELETE.
    pub operation: Operation,
    /// The values of the primary key.
    pub key: Row,
    /// The positions of the assigned columns.
    pub assigned: Vec<usize>,
    /// Tests the old row, and computes those columns as the key of a group.
    pub assign: Vec<u8>,
    /// Reads the old and the new row, each with a handle. Computes the CHECKs of an update, and then
    /// the columns of RETURNING.
    pub review: Option<Vec<u8>>,
    /// Whether it has RETURNING.
    pub returns_row: bool,
}

/// A [`LoneStatement`] that is ready for its range.
pub struct LoneChange<'a> {
    table: &'a Table,
    recipe: ChangeRecipe,
    request: txn::LoneChange,
}

/// The result of [`SqlTransaction::change_alone`].
pub enum LoneResult {
    /// The transaction has committed. These are the values of RETURNING, if any.
    Committed(Row),
    /// No row matches.
    Unmatched,
    /// Nothing has happened, and the statement must run in the ordinary way.
    Declined,
    /// Call [`SqlTransaction::await_turn`], and try again.
    Queued,
}

/// All that a range needs for the change.
#[derive(Serialize, Deserialize)]
pub(crate) struct ChangeRecipe {
    projection: Projection,
    assign: Bytes,
    review: Option<Bytes>,
    /// `None` deletes the row.
    update: Option<UpdateRecipe>,
    /// After a long wait, the header of the awaited row. A row that replaces it is no match.
    awaited: Option<Vec<u8>>,
    /// The new row's writer. It follows the other fields only if present, so from format level 4 on.
    #[serde(skip)]
    writer: Option<NonZeroU32>,
}

#[derive(Serialize, Deserialize)]
struct UpdateRecipe {
    assigned: Vec<usize>,
    not_null: Vec<usize>,
    check_count: usize,
    revision_seed: u64,
}

struct Computed {
    rewritten: Rewritten,
    returned: Row,
}

impl ChangeRecipe {
    fn encode(&self) -> Bytes {
        match self.writer {
            Some(writer) => record::encode(&(self, writer)),
            None => record::encode(self),
        }
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        match postcard::take_from_bytes(record::body(bytes).ok()?).ok()? {
            (recipe, []) => Some(recipe),
            (recipe, rest) => {
                Some(Self { writer: Some(postcard::from_bytes(rest).ok()?), ..recipe })
            }
        }
    }

    /// Follows an encoded recipe at a range.
    pub(crate) fn rewrite(evaluator: Evaluator, recipe: &[u8], stored: &[u8]) -> Option<Rewritten> {
        let recipe = Self::decode(recipe)?;
        let mut steps_left = BRIEF_STEPS_MAX;
        Some(work::within_steps(&mut steps_left, || recipe.run(evaluator, stored))??.rewritten)
    }

    /// `None` after any error or violation. The ordinary path then reports it.
    fn run(&self, evaluator: Evaluator, stored: &[u8]) -> Option<Computed> {
        let mut old = Row::new();
        let header = self.projection.read_lazily(stored, &mut old).ok()?;
        let awaited = self.awaited.as_deref().map_or(Ok(header), Header::of).ok()?;
        // Expressions only ask whether a row has a handle.
        old.push(true.into());
        let references = large::references(stored).ok()?;
        if !references.is_empty() && !self.ignores_large_values(evaluator, &old)? {
            return None;
        }
        let mut assign = evaluator(&self.assign).ok()?;
        if awaited.id != header.id || !assign.matches(&old).ok()? {
            return Some(Computed { rewritten: Rewritten::Unmatched, returned: Row::new() });
        }
        let review = |new: &[Value]| match &self.review {
            Some(code) => values(&mut *evaluator(code).ok()?, &[&old, new].concat()),
            None => Some(Row::new()),
        };
        let Some(update) = &self.update else {
            // A row that has moved also has a forward to delete.
            let returned = review(&vec![Value::Null; old.len()]).filter(|_| !header.has_moved)?;
            return Some(Computed { rewritten: Rewritten::Delete, returned });
        };
        let mut new = old.clone();
        for (position, value) in update.assigned.iter().zip(values(&mut *assign, &old)?) {
            *new.get_mut(*position)? = value;
        }
        let reviewed = review(&new)?;
        let (checks, returned) = reviewed.split_at_checked(update.check_count)?;
        if update.not_null.iter().any(|position| new.get(*position).is_none_or(Value::is_null))
            || checks.iter().any(|check| check.as_bool() == Some(false))
        {
            return None;
        }
        let header = header.revised(update.revision_seed).by(self.writer);
        let value = self.projection.write(header, &new);
        // The ordinary path takes values out of a larger row.
        if value.len() > large::INLINE_BYTES_MAX {
            return None;
        }
        let value = large::with_references(&references, value);
        Some(Computed { rewritten: Rewritten::Put(value), returned: returned.to_vec() })
    }

    /// Whether it neither reads nor removes one. The pieces can lie in other ranges.
    fn ignores_large_values(&self, evaluator: Evaluator, old: &[Value]) -> Option<bool> {
        let Some(update) = &self.update else { return Some(false) };
        let codes = self.review.iter().chain([&self.assign]);
        let programs = codes.map(|code| evaluator(code).ok()).collect::<Option<Vec<_>>>()?;
        let is_read = |position| programs.iter().any(|program| program.reads(position));
        let mut unread = (0..old.len()).filter(|position| old[*position].as_unread().is_some());
        Some(!unread.any(|position| {
            update.assigned.contains(&position)
                || is_read(position)
                || is_read(old.len() + position)
        }))
    }
}

fn values(program: &mut dyn Program, row: &[Value]) -> Option<Row> {
    program.accumulate(row).ok()?;
    program.finish().ok()?.pop()
}

impl SqlTransaction {
    /// Whether such a change is all of the transaction, and concerns no key but its row's.
    pub fn may_change_alone(
        &self,
        table: &Table,
        operation: Operation,
        assigned: &[usize],
    ) -> bool {
        let is_free = |position: &usize| {
            let id = table.columns[*position].id;
            table.indexes.iter().all(|index| !index.uses(table, *position))
                && table.foreign_keys.iter().all(|key| !key.columns.contains(&id))
        };
        let has_dependents = || {
            !table.secondary_indexes().is_empty()
                || self.catalog().references_to(table.oid).next().is_some()
        };
        self.access.statement.extent == Extent::WholeTransaction
            && self.access.inner.isolation() == Isolation::ReadCommitted
            && !self.access.inner.has_steps()
            && !self.has_written()
            && self.advisory.count() == 0
            && table.partition.is_none()
            && assigned.iter().all(is_free)
            && !(operation == Operation::Delete && has_dependents())
            && !self.catalog().is_published(table)
    }

    /// For a statement that [may change alone](Self::may_change_alone). `None` if it is too large.
    pub fn prepare_change<'a>(&mut self, statement: LoneStatement<'a>) -> Option<LoneChange<'a>> {
        let LoneStatement { table, operation, key, assigned, assign, review, returns_row } =
            statement;
        let is_required = |position: &usize| table.columns[*position].not_null.is_some();
        let update = (operation == Operation::Update).then(|| UpdateRecipe {
            assigned,
            not_null: (0..table.columns.len()).filter(is_required).collect(),
            check_count: table.checks.len(),
            revision_seed: self.access.revision_seed(),
        });
        let mode = if update.is_some() { LockMode::NoKeyUpdate } else { LockMode::Update };
        let writer = if update.is_some() { self.writer_in(table) } else { None };
        let recipe = ChangeRecipe {
            projection: Projection::whole(table),
            assign: assign.into(),
            review: review.map(Bytes::from),
            update,
            awaited: None,
            writer,
        };
        let program = Some(recipe.encode()).filter(|code| code.len() <= PROGRAM_BYTES_MAX)?;
        let key = primary_key(table, &key).ok()??;
        let request = txn::LoneChange { key, mode, program, returns_old: returns_row };
        Some(LoneChange { table, recipe, request })
    }

    /// Runs and commits the change with one request.
    ///
    /// # Errors
    /// As for [`commit`](Self::commit). The transaction must then be dropped.
    pub async fn change_alone(&mut self, change: &LoneChange<'_>) -> Result<LoneResult> {
        // If the locks ended while the commit was in doubt, DDL could overlook the row.
        let locks =
            Arc::new(mem::replace(&mut self.locks, HeldLocks::new(self.access.shared.clone())));
        let holds = self.advisory.holds_for_commit(&self.access.session);
        self.access.inner.keep_until_decided(Box::new((locks.clone(), holds)));
        locks.writer.begin_commit();
        let outcome = self.access.inner.change_alone(&change.request).await;
        locks.writer.end_commit(outcome.as_ref().map(|outcome| match outcome {
            LoneOutcome::Committed { at, .. } => Some(*at),
            _ => None,
        }));
        let outcome = outcome.map_err(|error| self.explain(error))?;
        self.access.inner.keep_until_decided(Box::new(()));
        self.locks = Arc::into_inner(locks).expect("the other owner was just dropped");

        let LoneChange { table, recipe, .. } = change;
        let (at, old) = match outcome {
            LoneOutcome::Committed { at, old } => (at, old),
            LoneOutcome::Declined => return Ok(LoneResult::Declined),
            LoneOutcome::Queued => return Ok(LoneResult::Queued),
            LoneOutcome::Unmatched => {
                self.access.session.count_key_lookup(table, None::<&()>);
                return Ok(LoneResult::Unmatched);
            }
        };
        self.count_change(change);
        self.access.shared.note_commit(self.catalog(), &self.written, at);
        let Some(old) = old else { return Ok(LoneResult::Committed(Row::new())) };
        // The range has run the same recipe on the same row without an error.
        let computed =
            recipe.run(self.access.shared.services.evaluator, &old).ok_or_else(|| {
                let message = "the statement has committed, but its RETURNING has failed";
                SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
            })?;
        Ok(LoneResult::Committed(computed.returned))
    }

    fn count_change(&mut self, LoneChange { table, recipe, .. }: &LoneChange<'_>) {
        self.access.session.count_key_lookup(table, Some(&()));
        self.access.effort.rows_read += 1;
        let written = self.written.entry(table.storage).or_default();
        if recipe.update.is_some() {
            written.note_updates(1);
            self.access.session.count_use(table.oid, |usage| usage.updated += 1);
        } else {
            written.note_deletes(1);
            self.access.session.count_use(table.oid, |usage| usage.deleted += 1);
        }
    }

    /// Waits for the row's lock. During a long wait, it notes which row has the key.
    pub async fn await_turn(&mut self, change: &mut LoneChange<'_>) -> Result<()> {
        let (seen, waited) = {
            let shared = &self.access.shared;
            let key = change.request.key.clone();
            let looking = pin!(async {
                shared.sleep(LOOK_AFTER_MS).await;
                Box::pin(shared.node.transactions().get(key)).await.ok().flatten()
            });
            match select(pin!(self.access.inner.await_turn(&change.request)), looking).await {
                Either::Left((waited, _)) => (None, waited),
                Either::Right((seen, waiting)) => (seen, waiting.await),
            }
        };
        if let (Some(seen), None) = (seen, &change.recipe.awaited) {
            change.recipe.awaited = Some(Header::of(&seen.value)?.begin());
            change.request.program = change.recipe.encode();
        }
        waited.map_err(|error| self.explain(error))
    }
}
