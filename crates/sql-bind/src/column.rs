//! Binds the references to columns and to whole rows.

use quorate_sql_parser::ast::QualifiedName;
use quorate_sql_plan::expr::Expr;
use quorate_sql_schema::{Privileges, SystemColumn};
use quorate_sql_types::Result;

use crate::budget::Budget;
use crate::call::field_as_call;
use crate::layout::Term;
use crate::lookup::Lookup;
use crate::names::{Clause, EntryKind, Whole, only_column, open_columns};
use crate::partition::check_outside_partition_key;
use crate::record::Field;
use crate::rights::Rights;
use crate::stored::add_once;
use crate::system_column::{bind_system_column, means_function};
use crate::{Binder, Column, error};

impl<'a> Binder<'a> {
    pub(crate) fn column(
        &mut self,
        table: Option<&QualifiedName>,
        name: &str,
        position: u32,
    ) -> Result<Column<'a>> {
        if self.level().clause == Clause::Default {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                position, "cannot use column reference in DEFAULT expression"
            ));
        }
        if let Some(value) = self.named_variable(table, name, position)? {
            return Ok(Column::new(name.to_owned(), value));
        }
        let mut levels = self.text.names.levels().iter().rev();
        let found = match table {
            Some(table) => {
                let entry = self.text.names.entry(&self.lookup, table)?;
                only_column([entry].into_iter(), name, position)?
            }
            None => {
                levels.find_map(|level| level.column(name, position).transpose()).transpose()?
            }
        };
        if let Some(mut column) = found.cloned() {
            let Self { lookup, rights, budget, .. } = self;
            use_column(lookup, rights, budget, &mut column, position)?;
            return Ok(column);
        }
        check_outside_partition_key(&self.text.names, name)?;
        if SystemColumn::NAMES.contains(&name)
            && !means_function(self, table, name)?
            && let Some(column) = bind_system_column(self, table, name, position)?
        {
            return Ok(column);
        }
        if let Some(table) = table
            && let row_type = self.text.names.entry(&self.lookup, table)?.whole_type()
            && let Some(call) = field_as_call(&mut self.lookup, name, row_type)
        {
            let row = self.whole_row(table)?;
            return Ok(Column::new(name.to_owned(), self.call_with(&call, vec![row], Vec::new())?));
        }
        let as_table = QualifiedName { database: None, schema: None, name: name.into(), position };
        Err(match table {
            None if self.text.names.find_entry(&self.lookup, &as_table)?.is_some() => {
                return Ok(Column::new(name.to_owned(), self.whole_row(&as_table)?));
            }
            None => error!(UNDEFINED_COLUMN, position, "column \"{name}\" does not exist"),
            Some(table) => {
                error!(UNDEFINED_COLUMN, position, "column {}.{name} does not exist", table.name)
            }
        })
    }

    pub(crate) fn star(
        &mut self,
        table: Option<&QualifiedName>,
        position: u32,
    ) -> Result<Vec<Column<'a>>> {
        let mut columns = match table {
            Some(table) => self.text.names.entry(&self.lookup, table)?.columns.clone(),
            None if self.level().entries.is_empty() => {
                return Err(error!(SYNTAX_ERROR, position, "SELECT * needs a FROM clause"));
            }
            None => open_columns(&self.level().entries),
        };
        columns.iter_mut().try_for_each(|column| {
            use_column(&mut self.lookup, &mut self.rights, &mut self.budget, column, position)
        })?;
        Ok(columns)
    }

    pub(crate) fn whole_row(&mut self, table: &QualifiedName) -> Result<Expr> {
        let entry = self.text.names.entry(&self.lookup, table)?;
        if matches!(entry.kind, EntryKind::Scalar) {
            return Ok(self.star(Some(table), table.position)?.remove(0).expr);
        }
        let mut row = entry.row_value(table.position);
        let range = entry.range;
        if matches!(entry.whole, Whole::OwnRow) {
            self.budget.spend(row.size())?;
            if let Some(sql) = self.lookup.recorded() {
                add_once(&mut sql.user_types, row.ty.oid());
            }
        } else {
            let fields = self.use_all_columns(table)?;
            row = self.records.with_fields(&self.lookup, row, fields);
        }
        self.printer.show(|out| {
            let term = range.map_or_else(|| out.term(&row.args[1]), Term::Row);
            out.attach(&mut row, term);
        });
        Ok(row)
    }

    /// Returns the fields of the whole row, under the names that the text knows.
    fn use_all_columns(&mut self, table: &QualifiedName) -> Result<Vec<Field>> {
        let columns = self.star(Some(table), table.position)?;
        let present = self.text.names.entry(&self.lookup, table)?.present.clone();
        for column in present.iter().flatten() {
            self.rights.need_on(column, Privileges::SELECT);
        }
        // Only USING knows columns that the value lacks. Their fields would shift the others.
        let known = present.filter(|present| present.len() < columns.len()).unwrap_or(columns);
        Ok(known
            .iter()
            .map(|column| self.records.field_for(&self.lookup, &column.name, &column.expr))
            .collect())
    }
}

/// Accounts for one reference to a column. It needs SELECT, a text that will be stored depends on the
/// column, and its expression counts towards the size.
pub(crate) fn use_column(
    lookup: &mut Lookup<'_>,
    rights: &mut Rights,
    budget: &mut Budget,
    column: &mut Column<'_>,
    position: u32,
) -> Result<()> {
    column.expr.position = position;
    column.expr.collation = column.expr.collation.implicit();
    rights.need_on(column, Privileges::SELECT);
    if let Some(recording) = lookup.recording() {
        recording.columns.extend(column.origin);
    }
    budget.spend(column.expr.size())
}
