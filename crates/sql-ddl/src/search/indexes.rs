//! Keeps indexes in step with a changed configuration or dictionary.

use std::collections::BTreeSet;

use quorate_sql_schema::{Address, Column, Relation, Scan, Storage, Table, TableLock, Wait};
use quorate_sql_store::Claim;
use quorate_sql_types::{Oid, Result, Type, UserTypes, Value};

use crate::Context;

impl Context<'_> {
    /// A write finds the old entries of a row by computing them again, so an index must follow its
    /// configuration. The claims wait for indexes that are being created.
    pub(super) async fn rebuild_search_indexes(&mut self, changed: Oid) -> Result<()> {
        let (mut waiting, mut users) = (vec![changed], BTreeSet::from([Address::of(changed)]));
        while let Some(oid) = waiting.pop() {
            self.transaction.claim(&[Claim::Existence(oid)]).await?;
            for user in
                self.catalog().dependents(Address::of(oid)).into_iter().map(|need| need.dependent)
            {
                if users.insert(user) && self.catalog().search_mappings(user.object).is_some() {
                    waiting.push(user.object);
                }
            }
        }

        let indexes = self
            .catalog()
            .relations(self.database)
            .filter(|relation| matches!(relation, Relation::Index(..)));
        for index in Vec::from_iter(indexes.cloned()) {
            if !users.contains(&index.address()) && !self.has_row_naming(&index, &users).await? {
                continue;
            }
            let table = index.address().object;
            if self.seize(table).await?.is_some() {
                self.transaction.remove_unfinished_indexes(table).await?;
            }
            if let Some(&Relation::Index(_, place)) = self.catalog().relation(index.oid()) {
                self.rebuild_indexes(table, Some(place)).await?;
            }
        }
        Ok(())
    }

    /// Whether an index takes one of these objects from a column. Any user can change some
    /// configuration, which must not stall the tables of others. So this skips them.
    async fn has_row_naming(
        &mut self,
        index: &Relation,
        objects: &BTreeSet<Address>,
    ) -> Result<bool> {
        let Relation::Index(table, place) = index else { return Ok(false) };
        let is_source = |column: &Column| {
            matches!(column.ty.base(), Type::REGCONFIG | Type::REGDICTIONARY)
                && table.indexes[*place].reads.contains(&column.id)
        };
        let sources = |table: &Table| {
            Vec::from_iter(
                (0..table.columns.len()).filter(|position| is_source(&table.columns[*position])),
            )
        };
        if sources(table).is_empty() || !self.acts_as(table.owner) {
            return Ok(false);
        }
        self.transaction.lock_object(table.oid, TableLock::Share, Wait::Block).await?;
        let Some(table) = self.catalog().table(table.oid).cloned() else { return Ok(false) };
        let mut cursor = self.transaction.scan(Scan::all(&table, &sources(&table)))?;
        while let Some(rows) = self.transaction.next(&mut cursor).await? {
            let mut named = rows.iter().flatten().filter_map(Value::as_oid);
            if named.any(|oid| objects.contains(&Address::of(oid))) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
