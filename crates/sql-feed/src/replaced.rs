//! Decides what a slot sends for a table that has got a new storage without an entry in the change log.
//!
//! That is a rewrite of release 0.5.0, or a truncation beside a rewrite below format level 4. Both look
//! like deletes of all former rows, and inserts of the new rows. If either kind is missing, that is true.
//! Otherwise a subscriber could lose the values of its own columns, so the stream ends.

use quorate_range_placement::Timestamp;
use quorate_sql_store::Lsn;
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use crate::Detail;
use crate::regroupings::Regroupings;
use crate::schema::Schema;
use crate::service::Shared;
use crate::table_rows::{Direction, TableRows};

/// The schemas around one commit.
pub(crate) struct Replacements<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) before: &'a Schema,
    pub(crate) after: &'a Schema,
    pub(crate) commit: Timestamp,
}

impl Replacements<'_> {
    /// Fails if the commit may have rewritten a table with rows. The `truncated` tables have entries.
    pub(crate) async fn refuse_rewrites(
        &self,
        regroupings: &Regroupings,
        truncated: &[Oid],
    ) -> Result<()> {
        let Self { before, after, .. } = *self;
        let logged = regroupings.rewritten(&after.catalog, truncated);
        for old in before.tables.values().map(|former| &former.table) {
            let has_left_rewritten = regroupings.follow_rewrite_of(old);
            let is_replaced = !truncated.contains(&old.oid)
                && after.catalog.table(old.oid).is_some_and(|new| new.storage != old.storage);
            if logged.contains(&old.oid) || !(has_left_rewritten || is_replaced) {
                continue;
            }
            let own = |schema: &Schema| schema.only(|followed| followed.table.oid == old.oid);
            if (has_left_rewritten || self.has_rows(own(after)).await?)
                && self.has_rows(own(before)).await?
            {
                return Err(self.refusal(&old.name));
            }
        }
        Ok(())
    }

    /// The tables that a slot must not truncate, since that would also remove a subscriber's rows from
    /// other sources. It deletes their rows instead, unless a subscriber could not apply that.
    pub(crate) async fn emptied_by_row(&self) -> Result<Vec<Oid>> {
        let Self { before, after, .. } = *self;
        let (mut tables, replaced) = (Vec::new(), after.replaced_since(before));
        for old in &replaced {
            let can_delete = before.catalog.partial_publication(old).is_none()
                && before.catalog.identifies_published_rows(old);
            if can_delete || !self.has_rows(before.shown_as(old.oid)).await? {
                tables.push(old.oid);
            }
        }
        // A table was truncated together with its parent, unless the commit has dropped that foreign key.
        let is_truncated = |oid, tables: &[Oid]| {
            !tables.contains(&oid) && replaced.iter().any(|table| table.oid == oid)
        };
        while let Some(place) = tables.iter().position(|oid| {
            let [old, new] = [before, after].map(|schema| schema.parents_of(*oid));
            old.intersection(&new).any(|parent| is_truncated(*parent, &tables))
        }) {
            tables.remove(place);
        }
        Ok(tables)
    }

    /// Like ALTER TABLE, this sees the transaction's own deletes in a former storage.
    async fn has_rows(&self, tables: Schema) -> Result<bool> {
        if tables.tables.is_empty() {
            return Ok(false);
        }
        let next = Timestamp(self.commit.0 + 1);
        let mut rows = TableRows::before(self.shared, tables, next, Direction::Delete).await?;
        Ok(rows.next(self.shared, Detail::EachChange).await?.is_some())
    }

    fn refusal(&self, table: &str) -> SqlError {
        let position = Lsn::after(self.commit);
        let message =
            format!("cannot send the replaced rows of table \"{table}\" at position {position}");
        SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail(
                "The log does not tell whether the transaction has rewritten the table, or has \
                 truncated and filled it. Deletes and inserts would reset a subscriber's own columns.",
            )
            .with_hint(format!(
                "Repeat the transaction at the subscriber, or copy its tables again. Then move the \
                 slot to {position} with pg_replication_slot_advance, which skips the whole transaction."
            ))
    }
}
