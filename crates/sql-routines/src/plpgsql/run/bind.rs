//! Binds simple expressions, and chooses how an assignment changes its variable.

use std::sync::Arc;

use quorate_sql_bind::{Destination, Parameters, bind_conversion, bind_simple};
use quorate_sql_functions::Role;
use quorate_sql_parser::ast::{self, ExprKind};
use quorate_sql_plan::expr::{Op, Var};
use quorate_sql_types::{Result, SqlError, Type, changed_type};

use super::Machine;
use crate::plpgsql::bindings::{Binding, Bound, Conversion, SeenRecord, Store};
use crate::plpgsql::program::{Assignment, Expression, Purpose, Target};
use crate::plpgsql::shape::Shape;
use crate::plpgsql::variables::{Access, View};

/// The most conversions that one program remembers.
const CONVERSIONS_MAX: usize = 128;

/// If the value is the variable's own array with one more or one other element, only that element
/// is computed, and the array changes in place.
fn store_in(slot: usize, bound: &mut Bound) -> Store {
    let first = bound.value.args.first().and_then(|first| first.as_var());
    let store = match bound.value.op {
        _ if first != Some(Var(slot)) => return Store::Whole { slot },
        Op::WithElement => Store::Element { slot },
        Op::Call(function) if function.role() == Some(Role::Append) => {
            Store::Append { slot, function }
        }
        _ => return Store::Whole { slot },
    };
    bound.subscripts = bound.value.args.split_off(2);
    bound.value = bound.value.args.remove(1);
    store
}

impl Machine<'_> {
    /// `None` if the expression needs a query.
    pub(super) fn bound(&mut self, expression: &Expression) -> Result<Option<Arc<Bound>>> {
        self.follow_scope()?;
        if let Some(bound) = self.bindings.simple(expression, &self.frame) {
            return Ok(Some(Arc::clone(bound)));
        }
        let plain = match (&expression.plain, &self.bindings.expressions[expression.id]) {
            (None, _) | (_, Binding::NeedsQuery) => return Ok(None),
            (Some(plain), _) => plain,
        };
        let view = View { frame: &self.frame, access: &Access::Names(expression.sql.visible) };
        let parameters = Parameters::Variables(&view);
        let bound = match &expression.purpose {
            Purpose::Any => self.bind(plain, Destination::Any, parameters),
            Purpose::As(ty) => self.bind(plain, Destination::Type(*ty), parameters),
            Purpose::Operand(slot) => self.bind_operand(plain, *slot, parameters),
            Purpose::Assign(Assignment { target, part, .. }) => {
                self.bind_assignment(plain, target, part, parameters)
            }
        };
        let bound = bound.map_err(|error| expression.sql.quote.blame(error))?.map(Arc::new);
        Arc::make_mut(&mut self.bindings).expressions[expression.id] =
            bound.clone().map_or(Binding::NeedsQuery, Binding::Simple);
        Ok(bound)
    }

    fn bind(
        &self,
        plain: &ast::Expr,
        destination: Destination<'_>,
        parameters: Parameters<'_>,
    ) -> Result<Option<Bound>> {
        let Some(simple) = bind_simple(plain, destination, &self.runtime.scope(), parameters)?
        else {
            return Ok(None);
        };
        self.runtime.check_execute(&simple.routines)?;
        // A constant that fails is an error of the text, so its context quotes that.
        let is_cast = matches!(simple.expr.op, Op::Cast(_));
        let source = if is_cast { &simple.expr.args[0] } else { &simple.expr };
        if let Op::Fail(error) = &source.op {
            return Err(error.clone());
        }
        let mut slots = Vec::from_iter(simple.variables.iter().map(|variable| variable.slot));
        if let Destination::Variable(variable, _) = destination {
            slots.push(variable.slot);
        }
        // A hidden slot changes its shape too.
        let declared = |slot: usize| self.program.slots.get(slot).map(|own| own.declared.ty);
        slots.retain(|slot| declared(*slot).is_none_or(|ty| ty == Type::RECORD));
        slots.dedup();
        let seen = |slot: usize| SeenRecord { slot, shape: self.frame.shapes[slot].clone() };
        Ok(Some(Bound {
            records: slots.into_iter().map(seen).collect(),
            ..Bound::new(simple.expr, self.runtime.catalog())
        }))
    }

    fn bind_operand(
        &self,
        plain: &ast::Expr,
        slot: usize,
        parameters: Parameters<'_>,
    ) -> Result<Option<Bound>> {
        Ok(self.bind(plain, Destination::Any, parameters)?.map(|bound| {
            let ty = bound.value.ty;
            let store = Store::Operand { slot, shape: Shape::new(ty, []).into() };
            bound.with_store((!ty.is_row()).then_some(store))
        }))
    }

    fn bind_assignment(
        &self,
        plain: &ast::Expr,
        target: &Target,
        part: &ast::Target,
        parameters: Parameters<'_>,
    ) -> Result<Option<Bound>> {
        let (slot, declared) = (target.slot, self.program.slots[target.slot].declared.ty);
        if declared.is_row() && target.field.is_none() && part.steps.is_empty() {
            // A row of another type is converted by the fields that its value has.
            return Ok(self.bind(plain, Destination::Any, parameters)?.map(|bound| {
                let has_type = bound.value.ty == declared && declared != Type::RECORD;
                bound.with_store(has_type.then_some(Store::Whole { slot }))
            }));
        }
        let variable = self.frame.describe(slot, target.field.as_deref())?;
        let former = target.field.as_ref().and_then(|name| self.frame.describe_former(slot, name));
        if former.is_some() && !part.steps.is_empty() {
            // The other parts of the new value would come from the wrong column.
            return Err(changed_type(self.frame.shape(slot)?.ty));
        }
        let bound = self.bind(plain, Destination::Variable(&variable, part), parameters)?;
        Ok(bound.map(|mut bound| {
            let store = match variable.field {
                // The whole row must pass the domain's checks again.
                Some(_) if declared.is_domain() => None,
                Some(field) => Some(Store::Field { slot, position: field.position }),
                None => Some(store_in(slot, &mut bound)),
            };
            bound.with_store(store)
        }))
    }

    /// Binds an assignment whose parameters are a query's columns: the value, then the subscripts.
    pub(super) fn bind_after_query(
        &self,
        assignment: &Assignment,
        types: &[Type],
    ) -> Result<Bound> {
        let types = Vec::from_iter(types.iter().map(|ty| Some(ty.base())));
        let Assignment { target, part_after_query, .. } = assignment;
        let value = ExprKind::Parameter(1).at(1);
        self.bind_assignment(&value, target, part_after_query, Parameters::Inferred(&types))?
            .ok_or_else(|| SqlError::unsupported("an assignment whose cast needs a query"))
    }

    pub(super) fn conversion(&mut self, conversion: Conversion) -> Result<Arc<Bound>> {
        if let Some(known) = self.bindings.conversions.get(&conversion) {
            return Ok(Arc::clone(known));
        }
        let Conversion { from, to, typmod } = conversion;
        let simple = bind_conversion(from, to, typmod, &self.runtime.scope())?;
        self.runtime.check_execute(&simple.routines)?;
        let known = &mut Arc::make_mut(&mut self.bindings).conversions;
        if known.len() == CONVERSIONS_MAX {
            known.clear();
        }
        Ok(Arc::clone(
            known
                .entry(conversion)
                .or_insert(Bound::new(simple.expr, self.runtime.catalog()).into()),
        ))
    }
}
