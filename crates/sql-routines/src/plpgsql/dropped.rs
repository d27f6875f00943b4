//! The values that variables had in columns which were dropped during the call.
//!
//! Code names a field, and expects the value that it has put there. If a migration drops the column and
//! then gives another that name, the value moves to the new column, so that the code never gets a NULL
//! in its place. PostgreSQL has the same effect by keeping a variable's former columns.

use std::sync::Arc;

use quorate_sql_schema::ColumnId;
use quorate_sql_types::{FormatContext, Record, Result, Type, Typmod, Value, text};

use super::shape::Shapes;

#[derive(Default)]
pub(super) struct DroppedFields {
    fields: Vec<DroppedField>,
    /// The memory of those.
    bytes: usize,
}

struct DroppedField {
    slot: usize,
    /// The way from the variable to the row that had the field.
    path: Vec<Step>,
    name: String,
    ty: Type,
    value: Value,
}

#[derive(Clone, Copy)]
enum Step {
    Element(usize),
    Field(ColumnId),
}

/// One change of row types.
#[derive(Clone, Copy)]
pub(super) struct Change<'a> {
    pub(super) former: &'a Shapes,
    pub(super) present: &'a Shapes,
}

impl DroppedFields {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Call it when the variable gets another value.
    #[inline]
    pub(super) fn forget(&mut self, slot: usize) {
        if !self.fields.is_empty() {
            self.retain(&|field| field.slot != slot);
        }
    }

    /// Call it when a field or an element of the variable gets another value.
    #[inline]
    pub(super) fn forget_nested(&mut self, slot: usize) {
        if !self.fields.is_empty() {
            self.retain(&|field| field.slot != slot || field.path.is_empty());
        }
    }

    #[cold]
    fn retain(&mut self, is_kept: &dyn Fn(&DroppedField) -> bool) {
        let fields = std::mem::take(self).fields.into_iter();
        fields.filter(is_kept).for_each(|field| self.push(field));
    }

    fn push(&mut self, field: DroppedField) {
        self.bytes += size_of::<DroppedField>() + field.name.len() + field.value.memory_size();
        self.fields.push(field);
    }

    /// Saves the fields that a change takes from the variables. These still have the former columns.
    pub(super) fn save(&mut self, variables: &[Value], change: Change<'_>) {
        for (slot, value) in variables.iter().enumerate() {
            self.save_within(value, slot, &mut Vec::new(), change);
        }
    }

    fn save_within(
        &mut self,
        value: &Value,
        slot: usize,
        path: &mut Vec<Step>,
        change: Change<'_>,
    ) {
        if let Value::Array(array) = value {
            for (place, element) in array.elements().iter().enumerate() {
                path.push(Step::Element(place));
                self.save_within(element, slot, path, change);
                path.pop();
            }
        }
        let Value::Record(record) = value else { return };
        let shapes = change.former.of_type(record.ty).zip(change.present.of_type(record.ty));
        for (place, field) in record.values.iter().enumerate().filter(|(_, own)| !own.is_null()) {
            let step = match shapes {
                None => Step::Element(place),
                Some((former, present)) => {
                    let Some(&id) = former.column_ids.get(place) else { continue };
                    if !present.column_ids.contains(&id) {
                        let (name, ty) = (former.names[place].clone(), record.types[place]);
                        let (path, value) = (path.clone(), field.clone());
                        self.push(DroppedField { slot, path, name, ty, value });
                        continue;
                    }
                    Step::Field(id)
                }
            };
            path.push(step);
            self.save_within(field, slot, path, change);
            path.pop();
        }
    }

    /// Puts back each field whose name a column has again. The variables have the present columns.
    ///
    /// # Errors
    /// If the new column has another type, which cannot read the value's text.
    pub(super) fn restore(
        &mut self,
        variables: &mut [Value],
        present: &Shapes,
        format: &dyn FormatContext,
    ) -> Result<()> {
        for field in std::mem::take(self).fields {
            let Some(row) = row_at(&mut variables[field.slot], &field.path, present) else {
                continue;
            };
            let Some(shape) = present.of_type(row.ty) else { continue };
            let Some(place) = shape.names.iter().position(|name| *name == field.name) else {
                self.push(field);
                continue;
            };
            // A column that was renamed to this name can have a value of its own.
            if let Some(target @ Value::Null) = row.values.get_mut(place) {
                let column = shape.fields[place];
                let is_alike = column.ty == field.ty && column.typmod == Typmod::NONE;
                *target = if is_alike && !column.ty.leaf().is_row() {
                    field.value
                } else {
                    let written = text::to_string(&field.value, field.ty, format)?;
                    text::input(&written, column.ty, column.typmod, format)?
                };
            }
        }
        Ok(())
    }
}

fn row_at<'a>(mut value: &'a mut Value, path: &[Step], shapes: &Shapes) -> Option<&'a mut Record> {
    for step in path {
        value = match (value, *step) {
            (Value::Array(array), Step::Element(place)) => {
                Arc::make_mut(array).elements_mut().get_mut(place)?
            }
            (Value::Record(record), Step::Element(place)) => {
                Arc::make_mut(record).values.get_mut(place)?
            }
            (Value::Record(record), Step::Field(id)) => {
                let place = shapes.of_type(record.ty)?.column_ids.binary_search(&id).ok()?;
                Arc::make_mut(record).values.get_mut(place)?
            }
            _ => return None,
        };
    }
    let Value::Record(record) = value else { return None };
    Some(Arc::make_mut(record))
}
