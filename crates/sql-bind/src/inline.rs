//! Inlines functions in SQL, so that the planner sees through them.
//!
//! A separate binder tries the body first. If that fails, the call stays, and reports the error when
//! it runs.

use std::mem::{replace, take};
use std::sync::Arc;

use quorate_sql_parser::{Statement, ast};
use quorate_sql_plan::RoutineCall;
use quorate_sql_plan::expr::{Expr, InlineBody, Op};
use quorate_sql_plan::tree::{Kind, Node};
use quorate_sql_schema::{Routine, RoutineBody};
use quorate_sql_types::{Oid, Result, Type, Volatility};

use crate::names::Entry;
use crate::select::BoundQuery;
use crate::{Arguments, Binder, Column, Parameters, Rows, Text, parse_body};
use crate::{DEPTH_MAX, RELATIONS_MAX, SIZE_MAX};

/// The most bodies inside each other.
const NESTING_MAX: usize = 8;
/// Inlining stops at this fraction of a statement's limits, so that it does not make one fail.
const SHARE_OF_LIMITS: usize = 16;

/// The calls that a binder may inline.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Inlining {
    /// The scope is not that of the role which will run the call, or nothing checks `Plan::routines`.
    Nothing,
    Expressions,
    /// Also sets in FROM.
    All,
}

/// The call whose query is being bound.
pub(crate) struct InlinedCall {
    pub(crate) arguments: Arguments,
    /// One for each input.
    pub(crate) values: Vec<Expr>,
}

fn only_query(routine: &Routine) -> Option<ast::Query> {
    let [only] = <[_; 1]>::try_from(parse_body(routine).ok()?).ok()?;
    let Statement::Query(query) = only.tree else { return None };
    Some(query)
}

/// Whether it is `SELECT value`.
fn is_one_expression(query: &ast::Query) -> bool {
    let ast::Body::Select(select) = &query.body else { return false };
    query.is_bare()
        && select.items.len() == 1
        && **select == ast::Select { items: select.items.clone(), ..ast::Select::default() }
}

impl<'a> Binder<'a> {
    fn may_inline(&self, call: &RoutineCall) -> bool {
        let routine = &call.routine;
        self.inlining != Inlining::Nothing
            && self.printer.is_none()
            && !matches!(routine.body, RoutineBody::PlPgSql(_) | RoutineBody::Aggregate(_))
            && !routine.is_security_definer
            && routine.settings.is_empty()
            && call.result != Type::VOID
            // Without a session, the names in the body have no search path.
            && self.scope.catalog.database(self.scope.path.database).is_some()
            && !self.open_routines.contains(&routine.oid)
            && self.open_routines.len() < NESTING_MAX
            && self.is_far_from_limits()
    }

    fn is_far_from_limits(&self) -> bool {
        self.size < SIZE_MAX / SHARE_OF_LIMITS
            && self.relation_count < RELATIONS_MAX / SHARE_OF_LIMITS
            && (self.depth as usize) < DEPTH_MAX as usize / SHARE_OF_LIMITS
    }

    fn trial<'t>(&self, routine: Oid, arguments: &'t Arguments) -> Binder<'t>
    where
        'a: 't,
    {
        let mut trial = Binder::new(&self.scope, Parameters::Variables(arguments));
        trial.open_routines = [&self.open_routines[..], &[routine]].concat();
        (trial.depth, trial.size) = (self.depth, self.size);
        trial
    }

    fn body_rows(&mut self, query: &ast::Query, call: &RoutineCall) -> Result<Rows<'a>> {
        let mut rows = self.query(query)?;
        self.shape_result(&mut rows, call).map(|()| rows)
    }

    /// The expression that can replace a call of a scalar function.
    pub(crate) fn inline_body(&mut self, call: &RoutineCall, args: &[Expr]) -> Option<InlineBody> {
        if call.routine.returns_set || call.result == Type::RECORD || !self.may_inline(call) {
            return None;
        }
        let query = only_query(&call.routine).filter(is_one_expression)?;
        let arguments = Arguments::new(&Arc::new(call.clone()), 1);
        let mut trial = self.trial(call.routine.oid, &arguments);
        let rows = trial.body_rows(&query, call);
        self.size = trial.size.min(SIZE_MAX / SHARE_OF_LIMITS);
        let (mut rows, plan) = (rows.ok()?, trial.plan);
        // An aggregate, a window or a set needs an operator.
        if !matches!(rows.node.kind, Kind::Unit)
            || !plan.subqueries.is_empty()
            || !plan.is_cacheable
        {
            return None;
        }
        let mut body = rows.columns.pop()?.expr;
        body.replace(&mut |part| {
            let Op::Parameter(place) = part.op else { return None };
            Some(Expr::new(Op::Parameter(plan.variables[place].slot), Vec::new(), part.ty))
        });
        self.plan.reads_catalog |= plan.reads_catalog;
        InlineBody::new(body, &call.routine, args).inspect(|_| self.adopt_routines(&plan))
    }

    /// Binds the query of a function in FROM as a lateral subquery, and completes its entry.
    pub(crate) fn inline_set(
        &mut self,
        call: &Arc<RoutineCall>,
        query: &ast::Query,
        result: &Column<'a>,
        mut entry: Entry<'a>,
    ) -> Result<(Node, Entry<'a>)> {
        let routine = self.routine_with_oid(call.routine.oid)?;
        let inlined =
            InlinedCall { arguments: Arguments::new(call, 1), values: result.expr.args.clone() };
        // Even inside a view, the body has the rights of the user.
        let stored = routine.body.stored_sql().first();
        let text = Text { stored, inlined: Some(inlined.into()), ..Text::default() };
        let outer = replace(&mut self.text, text);
        self.open_routines.push(routine.oid);
        let BoundQuery { mut rows, is_mergeable } = self.bind_query(query, None)?;
        self.shape_result(&mut rows, call)?;
        self.open_routines.pop();
        self.text = outer;

        let value = take(&mut rows.columns[0].expr);
        let (declared, values) = if call.result.is_row() {
            entry.row_type = Some(call.result).filter(|ty| ty.is_composite());
            (self.field_columns(&result.expr)?, value.args)
        } else {
            (vec![result.clone()], vec![value])
        };
        // The declaration decides names, modifiers and collations, as it does for a call.
        let mut definitions = Vec::with_capacity(values.len());
        for (mut column, value) in declared.into_iter().zip(values) {
            definitions.push_mut(self.extract(&mut column.expr)).expr = value;
            entry.columns.push(column);
        }
        if is_mergeable {
            self.plan.mergeable_columns.extend(definitions.iter().map(|column| column.var));
        }
        // Aliases do not rename the fields of a row type.
        entry.present = entry.row_type.map(|_| entry.columns.clone());
        Ok((rows.node.then(Kind::Compute(definitions)), entry))
    }

    /// The query of a set-returning function, if it can stand in FROM in place of the call.
    pub(crate) fn inlinable_query(
        &mut self,
        call: &Arc<RoutineCall>,
        args: &[Expr],
    ) -> Option<ast::Query> {
        let routine = &call.routine;
        let is_unfit = |part: &Expr| {
            matches!(part.op, Op::Subquery(_))
                || part.op.grouped_level().is_some()
                || part.returns_set()
        };
        if self.inlining != Inlining::All
            || !routine.returns_set
            || routine.is_strict
            || routine.volatility == Volatility::Volatile
            || args.iter().any(|arg| arg.is_volatile() || arg.any(&is_unfit))
            || !self.may_inline(call)
        {
            return None;
        }
        let (query, arguments) = (only_query(routine)?, Arguments::new(call, 1));
        let mut trial = self.trial(routine.oid, &arguments);
        trial.inlining = Inlining::Nothing;
        let value = trial.body_rows(&query, call).ok()?.columns.pop()?.expr;
        let field_types = match call.result {
            Type::RECORD => Vec::from_iter(call.fields.iter().map(|field| field.ty)),
            ty => Vec::from_iter(self.visible_fields(ty).iter().map(|field| field.ty)),
        };
        let has_columns = !call.result.is_row()
            || matches!(value.op, Op::Row(_))
                && value.args.iter().map(|arg| arg.ty).eq(field_types);
        (has_columns && !trial.plan.writes && !trial.plan.has_feed && trial.is_far_from_limits())
            .then_some(query)
    }
}
