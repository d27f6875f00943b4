//! Inlines functions in SQL, so that the planner sees through them.
//!
//! A separate binder tries the body first. If that fails, the call stays, and reports the error when
//! it runs.

use std::mem::take;
use std::sync::Arc;

use quorate_sql_parser::{Statement, ast};
use quorate_sql_plan::expr::{Expr, InlineBody, Op};
use quorate_sql_plan::tree::{Kind, Node};
use quorate_sql_plan::{FormatSet, Plan, RoutineCall};
use quorate_sql_schema::{Routine, RoutineBody};
use quorate_sql_types::{Oid, Result, Type, Volatility};

use crate::body_result::shape_result;
use crate::budget::Budget;
use crate::lookup::Lookup;
use crate::names::Entry;
use crate::print::Printing;
use crate::routine::adopt_routines;
use crate::select::BoundQuery;
use crate::variables::RoutineVariables;
use crate::{Arguments, Binder, Column, Parameters, Rows, parse_body};

/// The most bodies inside each other.
const NESTING_MAX: usize = 8;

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

fn only_query(routine: &Routine, lookup: &Lookup<'_>, plan: &mut Plan) -> Option<ast::Query> {
    if matches!(&routine.body, RoutineBody::Sql(text) if text.contains('\\')) {
        plan.formats = plan.formats | FormatSet::STRING_SYNTAX;
    }
    let body = parse_body(routine, lookup.scope().string_syntax()).ok()?;
    let [only] = <[_; 1]>::try_from(body).ok()?;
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

/// Decides which calls are replaced with the bodies of their functions.
pub(crate) struct Inliner {
    inlining: Inlining,
    /// The routines whose bodies are being inlined, from the outermost.
    open_routines: Vec<Oid>,
}

impl Inliner {
    pub(crate) fn new(inlining: Inlining) -> Self {
        Self { inlining, open_routines: Vec::new() }
    }

    pub(crate) fn inlining(&self) -> Inlining {
        self.inlining
    }

    pub(crate) fn allow(&mut self, inlining: Inlining) {
        self.inlining = inlining;
    }

    fn may_inline(
        &self,
        lookup: &Lookup<'_>,
        budget: &Budget,
        printer: &Printing<'_>,
        call: &RoutineCall,
    ) -> bool {
        let routine = &call.routine;
        self.inlining != Inlining::Nothing
            && !printer.is_active()
            && !matches!(routine.body, RoutineBody::PlPgSql(_) | RoutineBody::Aggregate(_))
            && !routine.is_security_definer
            && routine.settings.is_empty()
            && call.result != Type::VOID
            // Without a session, the names in the body have no search path.
            && lookup.catalog().database(lookup.path().database).is_some()
            && !self.open_routines.contains(&routine.oid)
            && self.open_routines.len() < NESTING_MAX
            && budget.allows_inlining()
    }

    /// A binder for the body of a routine. Its errors do not end ours.
    fn trial_binder<'a>(
        &self,
        lookup: &Lookup<'a>,
        budget: &Budget,
        routine: Oid,
        arguments: &'a Arguments,
    ) -> Binder<'a> {
        let mut trial = Binder::new(lookup.scope(), Parameters::Variables(arguments));
        trial.inliner.open_routines = [&self.open_routines[..], &[routine]].concat();
        trial.budget = budget.continued();
        trial
    }

    /// The expression that can replace a call of a scalar function.
    pub(crate) fn inline_body(
        &self,
        lookup: &Lookup<'_>,
        plan: &mut Plan,
        budget: &mut Budget,
        printer: &Printing<'_>,
        call: &RoutineCall,
        args: &[Expr],
    ) -> Option<InlineBody> {
        if call.routine.returns_set
            || call.result == Type::RECORD
            || !self.may_inline(lookup, budget, printer, call)
        {
            return None;
        }
        let query = only_query(&call.routine, lookup, plan).filter(is_one_expression)?;
        let arguments = Arguments::new(&Arc::new(call.clone()), 1);
        let mut trial = self.trial_binder(lookup, budget, call.routine.oid, &arguments);
        let rows = body_rows(&mut trial, &query, call);
        budget.adopt_size_of_trial(&trial.budget);
        let mut rows = rows.ok()?;
        // An aggregate, a window or a set needs an operator.
        if !matches!(rows.node.kind, Kind::Unit)
            || !trial.plan.subqueries.is_empty()
            || !trial.plan.is_cacheable
        {
            return None;
        }
        let mut body = rows.columns.pop()?.expr;
        body.replace(&mut |part| {
            let Op::Parameter(place) = part.op else { return None };
            Some(Expr::new(Op::Parameter(trial.plan.variables[place].slot), Vec::new(), part.ty))
        });
        plan.reads_catalog |= trial.plan.reads_catalog;
        plan.formats = plan.formats | trial.plan.formats;
        InlineBody::new(body, &call.routine, args).inspect(|_| adopt_routines(plan, &trial.plan))
    }

    /// The query of a set-returning function, if it can stand in FROM in place of the call.
    pub(crate) fn inlinable_query(
        &self,
        lookup: &Lookup<'_>,
        plan: &mut Plan,
        budget: &Budget,
        printer: &Printing<'_>,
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
            || !self.may_inline(lookup, budget, printer, call)
        {
            return None;
        }
        let query = only_query(routine, lookup, plan)?;
        let arguments = Arguments::new(call, 1);
        let mut trial = self.trial_binder(lookup, budget, routine.oid, &arguments);
        trial.inliner.allow(Inlining::Nothing);
        let value = body_rows(&mut trial, &query, call).ok()?.columns.pop()?.expr;
        let field_types = match call.result {
            Type::RECORD => Vec::from_iter(call.fields.iter().map(|field| field.ty)),
            ty => Vec::from_iter(lookup.visible_fields(ty).iter().map(|field| field.ty)),
        };
        let has_columns = !call.result.is_row()
            || matches!(value.op, Op::Row(_))
                && value.args.iter().map(|arg| arg.ty).eq(field_types);
        (has_columns
            && !trial.plan.writes
            && !trial.plan.has_feed
            && trial.budget.allows_inlining())
        .then_some(query)
    }
}

fn body_rows<'a>(
    binder: &mut Binder<'a>,
    query: &ast::Query,
    call: &RoutineCall,
) -> Result<Rows<'a>> {
    let mut rows = binder.query(query)?;
    shape_result(&mut binder.typer(), &mut rows, call).map(|()| rows)
}

/// Binds the query of a function in FROM as a lateral subquery, and completes its entry.
pub(crate) fn inline_set<'a>(
    binder: &mut Binder<'a>,
    call: &Arc<RoutineCall>,
    query: &ast::Query,
    result: &Column<'a>,
    mut entry: Entry<'a>,
) -> Result<(Node, Entry<'a>)> {
    let routine = binder.lookup.routine_with_oid(call.routine.oid)?;
    let inlined =
        InlinedCall { arguments: Arguments::new(call, 1), values: result.expr.args.clone() };
    // Even inside a view, the body has the rights of the user.
    let outer = binder.enter_text(routine.body.stored_sql().first());
    binder.text.variables = RoutineVariables::of_inlined_call(inlined);
    binder.inliner.open_routines.push(routine.oid);
    let BoundQuery { mut rows, is_mergeable } = binder.bind_query(query, None)?;
    shape_result(&mut binder.typer(), &mut rows, call)?;
    binder.inliner.open_routines.pop();
    binder.leave_text(outer);

    let value = take(&mut rows.columns[0].expr);
    let (declared, values) = if call.result.is_row() {
        entry.row_type = Some(call.result).filter(|ty| ty.is_composite());
        (binder.typer().field_columns(&result.expr)?, value.args)
    } else {
        (vec![result.clone()], vec![value])
    };
    // The declaration decides names, modifiers and collations, as it does for a call.
    let mut definitions = Vec::with_capacity(values.len());
    for (mut column, value) in declared.into_iter().zip(values) {
        definitions.push_mut(binder.extractor().extract(&mut column.expr)).expr = value;
        entry.columns.push(column);
    }
    if is_mergeable {
        binder.plan.mergeable_columns.extend(definitions.iter().map(|column| column.var));
    }
    // Aliases do not rename the fields of a row type.
    entry.present = entry.row_type.map(|_| entry.columns.clone());
    Ok((rows.node.then(Kind::Compute(definitions)), entry))
}
