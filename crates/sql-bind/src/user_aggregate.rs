//! Calls of users' aggregates.

use quorate_sql_functions::{Binding, entry_with_oid};
use quorate_sql_parser::ast;
use quorate_sql_plan::RoutineCall;
use quorate_sql_plan::expr::{Aggregator, Derivation, Expr, Op, Reduction, Var};
use quorate_sql_schema::{Routine, UserAggregate};
use quorate_sql_types::{Result, Type};

use crate::{Binder, Parameters, error};

impl Binder<'_> {
    pub(crate) fn user_aggregate(
        &mut self,
        written: &ast::Call,
        call: &RoutineCall,
        parts: &UserAggregate,
        binding: &Binding,
        args: Vec<Expr>,
    ) -> Result<Expr> {
        let routine = &call.routine;
        if !written.argument_names.is_empty() && written.over.is_none() {
            return Err(error!(FEATURE_NOT_SUPPORTED, 0, "aggregates cannot use named arguments"));
        }
        self.need_execute(routine.oid);
        // It is the aggregate's owner who needs the right on its functions.
        let functions = Vec::from_iter(parts.finish.into_iter().chain([parts.transition]));
        if let Err(refusal) = self.scope.catalog.check_execute(routine.owner, &functions) {
            self.plan.refusal.get_or_insert(refusal);
        }
        // The parts are no part of our text, so nothing may record or print them.
        let mut inner = Binder::new(&self.scope, Parameters::None);
        inner.depth = self.depth;
        let reduction = inner.reduction(routine, parts, binding.type_for(parts.state)?, &args)?;
        self.adopt_routines(&inner.plan);
        self.plan.is_cacheable &= inner.plan.is_cacheable;
        let function = Aggregator::User(reduction.into());
        let bound = Expr::new(Op::Routine(call.clone().into()), args, call.result);
        match &written.over {
            Some(over) => self.window_call(written, over, function, bound),
            None => self.aggregate(written, function, bound),
        }
    }

    fn reduction(
        &mut self,
        routine: &Routine,
        parts: &UserAggregate,
        state: Type,
        args: &[Expr],
    ) -> Result<Reduction> {
        let initial = match &parts.initial {
            Some(text) => self.cast(Expr::constant(text.as_str().into(), Type::UNKNOWN), state)?,
            None => Expr::null(state),
        };
        let mut present = Expr::var(Var(0), state);
        if state.is_collatable() {
            present.collation = Derivation::of_all(args);
        }
        let operand = |(arg, place): (&Expr, usize)| Expr {
            collation: arg.collation,
            ..Expr::var(Var(place), arg.ty)
        };
        let operands = [present.clone()].into_iter().chain(args.iter().zip(1..).map(operand));
        let transition = self.call_by_oid(parts.transition, operands.collect())?;
        let is_strict = match self.scope.catalog.routine(parts.transition) {
            Some(function) => function.is_strict,
            None => entry_with_oid(parts.transition).is_some_and(|entry| entry.is_strict),
        };
        // ALTER FUNCTION can make it strict after CREATE AGGREGATE has checked this.
        if is_strict
            && parts.initial.is_none()
            && args.first().is_none_or(|first| !has_values_of(first.ty, state))
        {
            let need = "needs to have compatible input type and transition type";
            return Err(error!(
                INVALID_FUNCTION_DEFINITION,
                0, "aggregate {} {need}", routine.name
            ));
        }
        let extra =
            args.iter().filter(|_| parts.finish_takes_arguments).map(|arg| Expr::null(arg.ty));
        let finish = match parts.finish {
            Some(function) => {
                self.call_by_oid(function, [present].into_iter().chain(extra).collect())?
            }
            None => present,
        };
        Ok(Reduction { name: routine.name.clone(), initial, transition, is_strict, finish })
    }
}

/// Whether each value of the first type is one of the second, without a conversion.
pub fn has_values_of(source: Type, target: Type) -> bool {
    source == target
        || source.base() == target
        || source.is_row() && target == Type::RECORD
        || matches!(
            (source.base(), target),
            (Type::VARCHAR, Type::TEXT) | (Type::TEXT, Type::VARCHAR) | (Type::CIDR, Type::INET)
        )
        || source.holds_oid() && target == Type::OID
}
