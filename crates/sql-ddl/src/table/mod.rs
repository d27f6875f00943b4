//! Builds and changes tables. CREATE TABLE alters a table that has no columns and no rows.

mod column;
mod constraint;
mod create;
mod index;
mod rows;

use std::sync::Arc;

pub(crate) use column::{columns_of_query, remove_column};
use quorate_sql_schema::{Object, Table};
use quorate_sql_types::Result;

use crate::Context;

/// A descriptor on its way to the catalog. The transaction has locked or created the table.
pub(crate) struct Editor<'a, 'b> {
    pub(crate) context: &'a mut Context<'b>,
    pub(crate) table: Table,
    pub(crate) contents: Contents,
}

/// Whether a change must deal with rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Contents {
    /// This statement has created the table.
    Empty,
    Stored,
}

impl Editor<'_, '_> {
    pub(crate) fn save(&mut self) -> Arc<Table> {
        let table = Arc::new(self.table.clone());
        self.context.transaction.put(Object::Table(table.clone()));
        table
    }
}

pub(crate) fn position_of(table: &Table, column: &str) -> Result<usize> {
    table.position(column).ok_or_else(|| {
        error!(
            UNDEFINED_COLUMN,
            "column \"{column}\" of relation \"{}\" does not exist", table.name
        )
    })
}
