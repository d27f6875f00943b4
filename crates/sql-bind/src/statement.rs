//! The entry points that return a plan.

use std::sync::Arc;

use quorate_sql_parser::ast::{self, Action, Body};
use quorate_sql_plan::expr::{Expr, Op, Var};
use quorate_sql_plan::tree::{Kind, Limit, Node};
use quorate_sql_plan::{Command, Plan, PlanContext, ResultColumn, optimize};
use quorate_sql_schema::{
    self as schema, Catalog, Privileges, RelationUse, StoredSql, Table, TableLock, View,
};
use quorate_sql_types::{CastContext, Oid, Result, SqlError, Type};

use crate::body_result::shape_result;
use crate::coerce::note_text_form;
use crate::index::plain_scan;
use crate::inline::Inlining;
use crate::names::{Clause, row_vars};
use crate::typer::Typer;
use crate::{Binder, Column, Parameters, Purpose, Rows, Scope, error};

/// Plans a query or a change.
///
/// # Errors
/// Those of PostgreSQL, with their position; 0A000 for a missing feature; 54001 beyond a limit.
pub fn plan(
    query: &ast::Query,
    scope: &Scope<'_>,
    parameters: Parameters<'_>,
    context: &dyn PlanContext,
) -> Result<Plan> {
    let mut binder = Binder::new(scope, parameters);
    binder.parameter_values = context.parameters();
    let rows = binder.statement(query)?;
    binder.finish(rows, context)
}

/// A plan with only the columns, parameters and relations of a query. It must not run.
/// Fails like [`plan`], but computes no constants.
pub fn outline(query: &ast::Query, scope: &Scope<'_>, parameters: Parameters<'_>) -> Result<Plan> {
    let mut binder = Binder::new(scope, parameters);
    let mut rows = binder.statement(query)?;
    binder.complete_outline(&mut rows)?;
    Ok(binder.plan)
}

/// Whether PostgreSQL may raise this error of [`plan`] only when the query runs, as for `1 / 0` or an
/// unpopulated view. [`outline`] then decides.
pub fn can_wait_for_run(error: &SqlError) -> bool {
    ["22", "23", "55000"].iter().any(|class| error.code.as_str().starts_with(class))
}

/// The relations that [`plan`] opens before it ends, also if it fails.
pub fn relations_reached(
    query: &ast::Query,
    scope: &Scope<'_>,
    parameters: Parameters<'_>,
) -> Vec<RelationUse> {
    let mut binder = Binder::new(scope, parameters);
    drop(binder.query(query));
    binder.rights.take_in_order_of_locks()
}

/// Plans one row with the arguments of EXECUTE, cast to these types. Fails like [`plan`].
pub fn plan_arguments(arguments: &[ast::Expr], types: &[Type], scope: &Scope<'_>) -> Result<Plan> {
    if arguments.len() != types.len() {
        return Err(error!(SYNTAX_ERROR, 0, "wrong number of parameters for prepared statement"));
    }
    let mut binder = Binder::new(scope, Parameters::None);
    binder.open_level(Clause::Arguments);
    let mut columns = Vec::new();
    for (number, (argument, &ty)) in (1..).zip(arguments.iter().zip(types)) {
        let value = binder.expr(argument)?;
        let value = binder.typer().convert(value, ty, CastContext::Assignment, &|from| {
            let problem = "has no cast to the declared type";
            error!(DATATYPE_MISMATCH, 0, "parameter ${number} of type {from} {problem} {ty}")
        })?;
        columns.push(Column::new("", value));
    }
    binder.finish(Rows { node: Node::default(), columns, first_var: Var(0) }, scope.catalog)
}

/// Plans one row with the default of a column. Fails like [`plan`].
pub fn plan_default(column: &schema::Column, scope: &Scope<'_>) -> Result<Plan> {
    let mut binder = Binder::new(scope, Parameters::None);
    let columns = vec![Column::new(&column.name, binder.default_of(column)?)];
    binder.finish(Rows { node: Node::default(), columns, first_var: Var(0) }, scope.catalog)
}

/// Plans a query that has a row if a stored row violates this CHECK. Fails like [`plan`].
pub fn plan_validation(table: &Arc<Table>, check: &StoredSql, scope: &Scope<'_>) -> Result<Plan> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.rights.use_relation(
        &binder.text.chain,
        table.oid,
        TableLock::AccessShare,
        Privileges::NONE,
    );
    let vars = row_vars(&mut binder.plan, table);
    let violated = binder.stored_expression(check, table, vars, Purpose::Check)?.test(Op::Not);
    let node = plain_scan(&mut binder, table, &table.name, vars)?
        .then(Kind::Filter(vec![violated]))
        .then(Kind::Limit(Limit::first_row()));
    binder.finish(Rows { node, columns: Vec::new(), first_var: Var(0) }, scope.catalog)
}

/// Plans the query of a view. Fails like [`plan`].
pub fn plan_view(view: &View, scope: &Scope<'_>, context: &dyn PlanContext) -> Result<Plan> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.inliner.allow(Inlining::Nothing);
    let rows = binder.view(view)?;
    binder.finish(rows, context)
}

impl<'a> Binder<'a> {
    pub(crate) fn statement(&mut self, query: &ast::Query) -> Result<Rows<'a>> {
        self.inliner.allow(Inlining::All);
        if let Body::Change(change) = &query.body {
            self.plan.returns_rows = change.returning.is_some();
            self.plan.command = match change.action {
                Action::Insert(_) => Command::Insert,
                Action::Update(..) => Command::Update,
                Action::Delete(_) => Command::Delete,
                Action::Merge(_) => Command::Merge,
            };
        }
        let mut rows = self.query(query)?;
        if let Some(call) = self.text.variables.result() {
            shape_result(&mut self.typer(), &mut rows, call)?;
        }
        Ok(rows)
    }

    fn complete_outline(&mut self, rows: &mut Rows<'a>) -> Result<()> {
        self.plan.columns = result_columns(&mut self.typer(), rows)?.into();
        for number in 1..=self.plan.parameters.len() {
            let ty = self.plan.parameters[number - 1];
            if ty == Type::UNKNOWN {
                let problem = "could not determine data type of parameter";
                return Err(error!(INDETERMINATE_DATATYPE, 0, "{problem} ${number}"));
            }
            note_text_form(&mut self.plan, ty);
        }
        self.plan.relations = self.rights.take_in_order_of_locks();
        Ok(())
    }

    pub(crate) fn finish(mut self, mut rows: Rows<'a>, context: &dyn PlanContext) -> Result<Plan> {
        self.complete_outline(&mut rows)?;
        let mut plan = self.plan;
        let mut tables =
            plan.relations.iter().filter_map(|relation| self.lookup.catalog().table(relation.oid));
        if let Some(Table { name, .. }) =
            tables.find(|table| !table.is_populated()).map(Arc::as_ref)
        {
            return Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                0, "materialized view \"{name}\" has not been populated"
            )
            .with_hint("REFRESH MATERIALIZED VIEW fills it."));
        }
        plan.main = rows.into_tree();
        optimize(&mut plan, context)?;
        plan.note_consulted_rows(self.lookup.catalog());
        // Without a snapshot, it reads at most one table. A commit takes a timestamp too, but in a block
        // the client has its answer before that.
        plan.has_unread_tables =
            !plan.reads_snapshot && uses_several_tables(&plan, self.lookup.catalog());
        plan.size += size_of::<Plan>()
            + self.budget.size() * size_of::<Expr>()
            + plan.node_count * size_of::<Node>();
        Ok(plan)
    }
}

pub(crate) fn result_columns(
    typer: &mut Typer<'_, '_>,
    rows: &mut Rows<'_>,
) -> Result<Vec<ResultColumn>> {
    let describe = |Column { name, expr, origin, .. }: &mut Column<'_>| {
        typer.settle(expr)?;
        note_text_form(typer.plan, expr.ty);
        let name = std::mem::take(name).into_owned();
        Ok(ResultColumn {
            name,
            ty: expr.ty,
            typmod: expr.typmod,
            collation: typer.lookup.declared_collation(expr),
            origin: *origin,
        })
    };
    rows.columns.iter_mut().map(describe).collect()
}

fn uses_several_tables(plan: &Plan, catalog: &Catalog) -> bool {
    let named = plan.relations.iter().map(|relation| relation.oid);
    // A change of a row type that a routine uses fences former members in all ranges. So the routine's
    // statements need no timestamp for it, which each firing of an audit trigger would otherwise pay.
    let consulted = plan.consulted_rows.relations().filter(|_| plan.variables.is_empty());
    let mut used = named.chain(consulted);
    let is_table = |oid: &Oid| catalog.table(*oid).is_some();
    used.find(is_table).is_some_and(|first| used.any(|other| other != first && is_table(&other)))
}
