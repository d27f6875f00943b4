//! The values with which a call starts.

use std::sync::Arc;

use quorate_sql_exec::Firing;
use quorate_sql_plan::RoutineCall;
use quorate_sql_types::{Result, Type, Value, changed_type};

use super::Machine;
use crate::plpgsql::program::FIRST_PARAMETER;
use crate::plpgsql::shape::{Field, Shape};

impl Machine<'_> {
    pub(in crate::plpgsql) fn receive_arguments(
        &mut self,
        call: &RoutineCall,
        arguments: Vec<Value>,
    ) -> Result<()> {
        let parameters = (FIRST_PARAMETER..).zip(&call.routine.parameters);
        let inputs = parameters.filter(|(_, parameter)| parameter.mode.is_input());
        for ((slot, _), value) in inputs.zip(arguments) {
            if let Value::Record(record) = &value {
                self.frame.shapes[slot] = Some(self.shape_of_record(record)?);
            }
            self.frame.store_argument(slot, value)?;
        }
        if call.result.is_user_defined() && call.result.leaf().is_composite() {
            let shape = self.shape_of_type(call.result.leaf())?;
            self.result_shape = call.result.is_row().then_some(shape);
        } else if call.result == Type::RECORD && !call.fields.is_empty() {
            self.result_shape = Some(self.shape_with(call.fields.iter().map(Field::from)));
        }
        Ok(())
    }

    /// Returns the shape of the relation's rows.
    pub(in crate::plpgsql) fn receive_firing(&mut self, firing: &Firing<'_>) -> Result<Arc<Shape>> {
        let shape = match firing.relation.row_type() {
            Some(ty) => self.shape_of_type(ty)?,
            None => Shape::of_relation(firing.relation).into(),
        };
        if !firing.relation.columns().iter().map(|column| &column.ty).eq(shape.types.iter()) {
            return Err(changed_type(shape.ty));
        }
        let mut slots = FIRST_PARAMETER..;
        for (row, slot) in [firing.new, firing.old].into_iter().zip(&mut slots) {
            self.frame.store_as(slot, row.map(|row| shape.row(row.to_vec())).into(), &shape)?;
        }
        for (fact, slot) in self.program.trigger_facts.iter().zip(slots) {
            self.frame.store(slot, (fact.value)(firing, self.runtime.scope().catalog))?;
        }
        Ok(shape)
    }
}
