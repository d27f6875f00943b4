//! Finds the shapes of rows, and follows their changes during a call.

use std::cell::RefCell;
use std::sync::Arc;

use quorate_sql_plan::ResultColumn;
use quorate_sql_schema::{Catalog, Row};
use quorate_sql_types::{Oid, Record, Result, Type, Value, changed_type};

use super::Machine;
use crate::plpgsql::bindings::Bindings;
use crate::plpgsql::error;
use crate::plpgsql::former::FormerFields;
use crate::plpgsql::program::Targets;
use crate::plpgsql::shape::{Field, Shape, Shapes};
use crate::{Results, Runtime};

/// The catalog under which a query was planned, if definitions have changed since.
pub(super) fn outdated_catalog(results: &Results, runtime: &dyn Runtime) -> Option<Arc<Catalog>> {
    results.catalog.as_ref().filter(|planned| !runtime.catalog().has_rows_of(planned)).cloned()
}

impl Machine<'_> {
    /// Forgets all bindings if the catalog, the search path or the role has changed.
    #[inline]
    pub(super) fn follow_scope(&mut self) -> Result<()> {
        let is_current = self.bindings.scope_version == self.runtime.scope_version();
        if is_current { Ok(()) } else { self.enter_new_scope() }
    }

    fn enter_new_scope(&mut self) -> Result<()> {
        self.loaded.keep(&self.bindings);
        let mut fresh = Bindings::new(Arc::clone(&self.bindings.program), self.runtime);
        for shape in self.bindings.shapes.row_types.values() {
            fresh.shapes.add_type(shape.ty, self.runtime.scope().catalog);
        }
        if fresh.shapes.row_types != self.bindings.shapes.row_types {
            self.reshape_variables(&fresh.shapes)?;
        }
        self.bindings = fresh.into();
        self.frame.catalog = Arc::clone(self.runtime.catalog());
        Ok(())
    }

    /// Gives the rows among a query's values the present fields of their types.
    pub(super) fn adopt_row(&self, row: Row, planned: &Catalog) -> Result<Row> {
        let scope = self.runtime.scope();
        row.into_iter().map(|value| scope.catalog.adopt(value, planned, scope.format)).collect()
    }

    /// Assigns a row of a query. `planned` is its [`outdated_catalog`].
    pub(super) async fn assign_result(
        &mut self,
        targets: &Targets,
        mut row: Option<Row>,
        mut shape: Arc<Shape>,
        planned: Option<Arc<Catalog>>,
    ) -> Result<()> {
        self.follow_scope()?;
        if let (Some(planned), Some(values)) = (planned, &mut row) {
            *values = self.adopt_row(std::mem::take(values), &planned)?;
            if let Targets::Whole(slot) = targets {
                self.match_columns(*slot, values, &mut shape, &planned);
            }
        }
        self.assign_row(targets, row, &shape).await
    }

    /// A query's columns stand for the fields that the variable's type had when the query was planned.
    /// This moves each to the present position of its field. New fields get NULL.
    fn match_columns(&self, slot: usize, row: &mut Row, shape: &mut Arc<Shape>, planned: &Catalog) {
        let Some(target) = self.bindings.shapes.of_type(self.program.slots[slot].declared.ty)
        else {
            return;
        };
        let changed = |oid| self.frame.catalog.columns_changed_since(planned, oid);
        let Some(former_ids) = target.ty.definition().and_then(changed) else { return };
        let (mut values, mut fields) = (Row::new(), Vec::new());
        for (position, id) in target.column_ids.iter().enumerate() {
            let column = former_ids.binary_search(id).ok().filter(|column| *column < row.len());
            values.push(column.map(|column| std::mem::take(&mut row[column])).into());
            let declared = column.map_or(target.fields[position], |column| shape.fields[column]);
            fields.push(Field { name: &target.names[position], declared });
        }
        (*row, *shape) = (values, Shape::new(Type::RECORD, fields).into());
    }

    /// Gives the rows in all variables the present fields of their types. Expressions read fields by
    /// position, and trust their types.
    fn reshape_variables(&mut self, present: &Shapes) -> Result<()> {
        let (scope, known) = (self.runtime.scope(), &self.bindings.shapes.row_types);
        let former = |oid: Oid| {
            let (old, new) = (known.get(&oid)?, present.row_types.get(&oid)?);
            let differs = old.column_ids != new.column_ids || old.types != new.types;
            differs.then(|| old.column_ids.clone())
        };
        // The caller's plan still expects the former fields.
        let fields = self.result_shape.iter().flat_map(|shape| shape.types.iter().copied());
        for promised in fields.chain(self.call.map(|call| call.result)) {
            if scope.catalog.definitions_within(promised).iter().any(|oid| former(*oid).is_some()) {
                return Err(changed_type(promised));
            }
        }
        let unchecked = RefCell::new(Vec::new());
        let check_later = |value: &Value, ty| {
            unchecked.borrow_mut().push((value.clone(), ty));
            Ok(())
        };
        let reshape =
            |value: &Value| scope.catalog.reshaped_with(value, &former, scope.format, &check_later);
        // No variable changes unless all can.
        let mut variables = Vec::new();
        for (slot, old) in self.frame.values()[..self.program.slots.len()].iter().enumerate() {
            let (mut value, mut fields) = (reshape(old)?, self.frame.former_fields(slot));
            let row_type = if let Value::Record(row) = old { row.ty } else { Type::RECORD };
            let shapes = self.bindings.shapes.of_type(row_type).zip(present.of_type(row_type));
            if let Some((old_shape, shape)) = shapes {
                fields.add_lost(FormerFields::of(old_shape, old), shape);
            }
            // Former fields outlive the variable's own row type.
            fields.convert(reshape)?;
            if let Some((old_shape, shape)) = shapes {
                fields.restore(&mut value, old_shape, shape);
            }
            variables.push((value, fields));
        }
        for (value, ty) in unchecked.into_inner() {
            self.runtime.host().check_domains(value, ty)?;
        }
        for (slot, (value, fields)) in variables.into_iter().enumerate() {
            if let Some(shape) = &mut self.frame.shapes[slot] {
                *shape = Arc::clone(present.of_type(shape.ty).unwrap_or(shape));
            }
            if !value.is_null() {
                self.frame.store(slot, value)?;
            }
            self.frame.set_former_fields(slot, fields);
        }
        Ok(())
    }

    pub(super) fn shape_of_type(&mut self, ty: Type) -> Result<Arc<Shape>> {
        if let Some(shape) = self.bindings.shapes.of_type(ty) {
            return Ok(Arc::clone(shape));
        }
        let shapes = &mut Arc::make_mut(&mut self.bindings).shapes;
        shapes.add_type(ty, self.runtime.scope().catalog);
        let missing = || error!(UNDEFINED_OBJECT, "type with OID {} does not exist", ty.oid());
        shapes.of_type(ty).cloned().ok_or_else(missing)
    }

    pub(super) fn shape_with<'f>(
        &mut self,
        fields: impl Iterator<Item = Field<'f>> + Clone,
    ) -> Arc<Shape> {
        if let Some(shape) = self.bindings.shapes.with_fields(&fields) {
            return Arc::clone(shape);
        }
        let (shape, catalog) =
            (Shape::new(Type::RECORD, fields).into(), self.runtime.scope().catalog);
        Arc::make_mut(&mut self.bindings).shapes.add_anonymous(&shape, catalog);
        shape
    }

    pub(super) fn shape_of_columns(&mut self, columns: &[ResultColumn]) -> Arc<Shape> {
        self.shape_with(columns.iter().map(Field::from))
    }

    pub(super) fn shape_of_record(&mut self, record: &Record) -> Result<Arc<Shape>> {
        if record.ty != Type::RECORD {
            let shape = self.shape_of_type(record.ty)?;
            return if shape.types == record.types {
                Ok(shape)
            } else {
                Err(changed_type(record.ty))
            };
        }
        let mut names = Arc::clone(&record.names);
        if names.is_empty() {
            names = (1..=record.values.len()).map(|number| format!("f{number}")).collect();
        }
        let fields = names.iter().zip(record.types.iter());
        Ok(self.shape_with(fields.map(|(name, &ty)| Field { name, declared: ty.into() })))
    }
}
