//! Restates a parent's definitions for a partition, whose columns can have other numbers.

use quorate_sql_schema::{
    Column, ColumnId, ForeignKey, Index, KeySource, StoredSql, Table, Trigger,
};
use quorate_sql_types::{Result, Value};

use crate::table::position_of;

/// The results still have the names and OIDs of the parent's parts.
#[derive(Clone, Copy)]
pub(super) struct Translation<'a> {
    pub(super) parent: &'a Table,
    pub(super) partition: &'a Table,
}

impl Translation<'_> {
    fn position(self, position: usize) -> Result<usize> {
        position_of(self.partition, &self.parent.columns[position].name)
    }

    fn id(self, id: ColumnId) -> Result<ColumnId> {
        Ok(self.partition.columns[self.position(self.parent.position_of(id))?].id)
    }

    pub(super) fn ids(self, ids: &[ColumnId]) -> Result<Vec<ColumnId>> {
        ids.iter().map(|id| self.id(*id)).collect()
    }

    fn renumbered(self, sql: &StoredSql) -> Result<StoredSql> {
        let mut sql = sql.clone();
        for column in &mut sql.row {
            column.id = self.id(column.id)?;
        }
        Ok(sql)
    }

    pub(super) fn sql(self, sql: &StoredSql) -> Result<StoredSql> {
        if sql.uses_row_type(self.parent.oid) {
            return Err(error!(FEATURE_NOT_SUPPORTED, "cannot convert whole-row table reference"));
        }
        self.renumbered(sql)
    }

    /// The column with its source. NOT NULL follows with the other constraints.
    pub(super) fn column(self, column: &Column) -> Result<Column> {
        let id = self.id(column.id)?;
        let mut copy = Column {
            id,
            not_null: None,
            missing: Value::Null,
            statistics_target: None,
            ..column.clone()
        };
        copy.tuning.iter_mut().for_each(|tuning| tuning.options.clear());
        if let Some(generation) = &mut copy.generation {
            generation.expression = self.sql(&generation.expression)?;
            generation.columns = self.ids(&generation.columns)?;
        }
        Ok(copy)
    }

    pub(super) fn index(self, index: &Index) -> Result<Index> {
        let mut copy = Index { reads: self.ids(&index.reads)?, ..index.clone() };
        for column in &mut copy.columns {
            match &mut column.source {
                KeySource::Column(position) => *position = self.position(*position)?,
                KeySource::Expression(expression) => expression.sql = self.sql(&expression.sql)?,
            }
        }
        for position in &mut copy.included {
            *position = self.position(*position)?;
        }
        copy.predicate = index.predicate.as_ref().map(|sql| self.sql(sql)).transpose()?;
        Ok(copy)
    }

    pub(super) fn foreign_key(self, key: &ForeignKey) -> Result<ForeignKey> {
        Ok(ForeignKey {
            columns: self.ids(&key.columns)?,
            cleared: self.ids(&key.cleared)?,
            ..key.clone()
        })
    }

    pub(super) fn trigger(self, trigger: &Trigger) -> Result<Trigger> {
        let condition = trigger.condition.as_ref().map(|sql| self.renumbered(sql)).transpose()?;
        Ok(Trigger { columns: self.ids(&trigger.columns)?, condition, ..trigger.clone() })
    }
}
