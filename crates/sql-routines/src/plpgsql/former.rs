//! The fields that a variable's row has lost to a migration during the call.
//!
//! Code names a field, and expects the value that it has put there. If the column is dropped or renamed,
//! and another gets its name, `row.name` must not silently mean the new one. So the field keeps its name,
//! type and value until the code assigns it or the whole row, as in PostgreSQL.
//!
//! The frame stores these fields as a row in a hidden slot, so expressions read them like any others.

use std::sync::Arc;

use quorate_sql_schema::ColumnId;
use quorate_sql_types::{Result, Type, Value, changed_type};

use super::program::SlotType;
use super::shape::{Field, Shape};

/// No column has this ID.
const NO_COLUMN: ColumnId = 0;

/// Oldest first. A name can repeat, and then means the first of its fields.
#[derive(Default)]
pub(super) struct FormerFields(Vec<FormerField>);

struct FormerField {
    column: ColumnId,
    name: String,
    declared: SlotType,
    value: Value,
}

impl FormerFields {
    /// All fields of a row.
    pub(super) fn of(shape: &Shape, row: &Value) -> Self {
        let Value::Record(row) = row else { return Self::default() };
        let fields = shape.column_ids.iter().zip(&row.values).enumerate();
        let fields = fields.map(|(position, (column, value))| FormerField {
            column: *column,
            name: shape.names[position].clone(),
            declared: shape.fields[position],
            value: value.clone(),
        });
        Self(fields.collect())
    }

    /// The inverse of [`Self::of`]. `None` if there is no field.
    pub(super) fn into_row(self) -> Option<(Shape, Value)> {
        self.0.first()?;
        let fields = self.0.iter().map(|own| Field { name: &own.name, declared: own.declared });
        let column_ids = self.0.iter().map(|field| field.column).collect();
        let shape = Shape { column_ids, ..Shape::new(Type::RECORD, fields) };
        let row = shape.row(self.0.into_iter().map(|field| field.value).collect());
        Some((shape, row))
    }

    /// Follows an assignment to a field of the row. Fails if the code may mean another column by that name.
    pub(super) fn assign(&mut self, shape: &Shape, position: usize, value: &Value) -> Result<()> {
        let (name, column) = (&shape.names[position], shape.column_ids.get(position));
        if let Some(meant) = self.0.iter().find(|field| field.name == *name)
            && Some(&meant.column) != column
            && (shape.column_ids.contains(&meant.column)
                || self.0.iter().any(|field| Some(&field.column) == column && field.name != *name))
        {
            return Err(changed_type(shape.ty));
        }
        self.0.retain(|field| field.name != *name);
        // The column's earlier names must not keep its old value.
        for field in self.0.iter_mut().filter(|field| Some(&field.column) == column) {
            (field.declared, field.value) = (shape.fields[position], value.clone());
        }
        Ok(())
    }

    /// Adds the fields of a row whose names no longer mean their columns.
    pub(super) fn add_lost(&mut self, row: Self, present: &Shape) {
        for field in row.0.into_iter().filter(|field| field.is_lost_in(present)) {
            if !self.0.iter().any(|older| older.name == field.name && older.column == field.column)
            {
                self.0.push(field);
            }
        }
    }

    pub(super) fn convert(&mut self, convert: impl Fn(&Value) -> Result<Value>) -> Result<()> {
        self.0.iter_mut().try_for_each(|field| convert(&field.value).map(|new| field.value = new))
    }

    /// Moves the fields whose columns a rollback has brought back into the row.
    pub(super) fn restore(&mut self, row: &mut Value, earlier: &Shape, present: &Shape) {
        let Value::Record(row) = row else { return };
        let mut restored = Vec::<FormerField>::new();
        for mut field in std::mem::take(&mut self.0) {
            let is_back = |position: &usize| present.fields[*position] == field.declared;
            match field.position_in(present).filter(is_back) {
                Some(position) => {
                    // A column that was only renamed has kept its value.
                    if !earlier.column_ids.contains(&field.column)
                        && let Some(own) = Arc::make_mut(row).values.get_mut(position)
                    {
                        *own = std::mem::take(&mut field.value);
                    }
                    restored.push(field);
                }
                None if restored.iter().any(|older| older.name == field.name) => {}
                None => self.0.push(field),
            }
        }
        // After a rollback, a new column can get the ID of an undone column.
        for field in &mut self.0 {
            if present.column_ids.contains(&field.column)
                && !earlier.column_ids.contains(&field.column)
                && field.position_in(present).is_none()
                && restored.iter().all(|back| back.column != field.column)
            {
                field.column = NO_COLUMN;
            }
        }
    }
}

impl FormerField {
    /// NULL is not converted to a column's new domain, so its first use must check the domain.
    fn is_lost_in(&self, shape: &Shape) -> bool {
        let Some(position) = self.position_in(shape) else { return true };
        let ty = shape.types[position];
        self.value.is_null() && ty != self.declared.ty && ty != ty.base()
    }

    fn position_in(&self, shape: &Shape) -> Option<usize> {
        let position = shape.column_ids.binary_search(&self.column).ok()?;
        (shape.names[position] == self.name).then_some(position)
    }
}
