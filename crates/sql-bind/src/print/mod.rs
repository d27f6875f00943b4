//! Prints stored SQL in PostgreSQL's normal form.
//!
//! That form shows every cast, and today's names. So the text is bound again, while a [`Printer`]
//! watches. It attaches a term to each expression of the source. A cast that has no term was added
//! by the binder, and so is implicit. A constant has none either, since its type is settled later.

mod body;
mod call;
mod change;
mod expression;
mod from;
mod json;
mod names;
mod partition;
mod query;
mod routine;

use std::num::NonZeroU32;

use quorate_sql_plan::expr::{Derivation, Expr};
use quorate_sql_schema::{IndexColumn, Relation, StoredSql, Table, View};
use quorate_sql_types::{Result, Type, Typmod, quote_identifier};

pub(crate) use self::change::printed_change;
use self::names::Merges;
pub(crate) use self::routine::printed_head;
use crate::layout::{Piece, Query, Range, Style, Term, Writer};
use crate::names::{Level, Names, row_vars};
use crate::trigger_condition::{stored_trigger_condition, trigger_rows};
use crate::{Binder, Parameters, Purpose, Rows, Scope};

pub use self::body::print_body;
pub use self::expression::print_operator;
pub use self::partition::{print_partition_bound, print_partition_constraint};
pub use self::routine::print_parameter_default;

/// What `pg_get_expr` returns. Fails like [`plan`](crate::plan()).
pub fn print_expression(
    sql: &StoredSql,
    table: &Table,
    purpose: Purpose<'_>,
    style: Style,
    scope: &Scope<'_>,
) -> Result<String> {
    let (printer, expr) = watch_expression(sql, table, purpose, scope)?;
    let term = printer.term(&expr);
    Writer::new(style, printer.ranges).row_expression(&term)
}

/// A part of a key as it stands in `pg_get_indexdef`, without its options. Fails like
/// [`plan`](crate::plan()).
pub fn print_index_key(
    key: &IndexColumn,
    table: &Table,
    style: Style,
    scope: &Scope<'_>,
) -> Result<String> {
    let Some(stored) = key.expression() else {
        return Ok(quote_identifier(key.name(table)).into());
    };
    let (printer, expr) = watch_expression(&stored.sql, table, Purpose::IndexKey, scope)?;
    let term = match printer.term(&expr) {
        // It belongs to the key, and not to the expression.
        Term::Collate(operand, _) => Term::clone(&operand),
        term => term,
    };
    Writer::new(style, printer.ranges).index_key(&term)
}

/// The condition as it stands in `pg_get_triggerdef`. Fails like [`plan`](crate::plan()).
pub fn print_trigger_condition(
    sql: &StoredSql,
    relation: &Relation,
    style: Style,
    scope: &Scope<'_>,
) -> Result<String> {
    let (printer, condition) = watch(scope, Merges::default(), |binder| {
        let rows = trigger_rows(&mut binder.plan, relation);
        stored_trigger_condition(binder, sql, relation, rows)
    })?;
    let term = printer.term(&condition);
    Writer::new(style, printer.ranges).qualified_expression(&term)
}

/// What `pg_get_viewdef` returns. Fails like [`plan`](crate::plan()).
pub fn print_view(view: &View, style: Style, scope: &Scope<'_>) -> Result<String> {
    let mut printer = watch_query(scope, |binder| binder.within_view(view, Binder::query))?;
    let query = printer.take_query();
    let names = Vec::from_iter(view.columns.iter().map(|column| column.name.as_str()));
    Writer::new(style, printer.ranges).view(&query, &names)
}

fn watch_query<'a>(
    scope: &Scope<'a>,
    bind: impl Fn(&mut Binder<'a>) -> Result<Rows<'a>>,
) -> Result<Printer<'a>> {
    watch_joins(scope, bind).map(|(printer, _)| printer)
}

/// For a text that can have joins, whose merged columns may need a second run.
fn watch_joins<'a, T>(
    scope: &Scope<'a>,
    bind: impl Fn(&mut Binder<'a>) -> Result<T>,
) -> Result<(Printer<'a>, T)> {
    let (printer, bound) = watch(scope, Merges::default(), &bind)?;
    match printer.merges.for_second_run() {
        Some(merges) => watch(scope, merges, &bind),
        None => Ok((printer, bound)),
    }
}

fn watch_expression<'a>(
    sql: &'a StoredSql,
    table: &'a Table,
    purpose: Purpose<'_>,
    scope: &Scope<'a>,
) -> Result<(Printer<'a>, Expr)> {
    watch_joins(scope, |binder| {
        let row = row_vars(&mut binder.plan, table);
        binder.stored_expression(sql, table, row, purpose)
    })
}

fn watch<'a, T>(
    scope: &Scope<'a>,
    merges: Merges,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<T>,
) -> Result<(Printer<'a>, T)> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.rights.ignore_policies();
    binder.printer.printer = Some(Box::new(Printer {
        scope: *scope,
        notes: Vec::new(),
        ranges: Vec::new(),
        row_types: Vec::new(),
        open: Vec::new(),
        finished: Vec::new(),
        compared: Vec::new(),
        compared_by: String::new(),
        merges,
    }));
    let bound = bind(&mut binder)?;
    Ok((*binder.printer.printer.expect("the printer stays"), bound))
}

pub(crate) struct Printer<'a> {
    scope: Scope<'a>,
    notes: Vec<Note>,
    ranges: Vec<Range>,
    /// For each range, the type of its whole row.
    row_types: Vec<Piece>,
    /// The open queries, from the outermost.
    open: Vec<query::Open>,
    /// The closed queries that have no place in another yet.
    finished: Vec<Query>,
    /// The left fields of the last comparison of rows, with their casts.
    compared: Vec<Term>,
    /// The operator of that comparison.
    compared_by: String,
    merges: Merges,
}

enum Note {
    /// With the modifier that the expression had. A cast may drop that, and change nothing else.
    Term(Term, Typmod),
    /// The collation of a constant.
    Collation(String),
}

impl Printer<'_> {
    fn note(&self, expr: &Expr) -> Option<&Note> {
        Some(&self.notes[expr.notes.term?.get() as usize - 1])
    }

    fn add_note(&mut self, expr: &mut Expr, note: Note) {
        self.notes.push(note);
        expr.notes.term = NonZeroU32::new(self.notes.len() as u32);
    }

    pub(crate) fn attach(&mut self, expr: &mut Expr, term: Term) {
        self.add_note(expr, Note::Term(term, expr.typmod));
    }

    fn type_name(&self, ty: Type, typmod: Typmod) -> String {
        self.scope.catalog.format_type(self.scope.path, ty, typmod)
    }

    /// The name after the COLLATE that an expression ends with.
    fn collation_name(&self, expr: &Expr) -> String {
        let Derivation::Explicit(id) = expr.collation else { return String::new() };
        self.scope.catalog.format_collation(self.scope.path, id).unwrap_or_default()
    }

    fn take_query(&mut self) -> Query {
        self.finished.pop().expect("a query has just been bound")
    }
}

/// The place of the printer in a binder. It is empty unless the binder runs only to print a text.
#[derive(Default)]
pub(crate) struct Printing<'a> {
    printer: Option<Box<Printer<'a>>>,
}

impl<'a> Printing<'a> {
    pub(crate) fn is_active(&self) -> bool {
        self.printer.is_some()
    }

    pub(crate) fn get(&self) -> Option<&Printer<'a>> {
        self.printer.as_deref()
    }

    pub(crate) fn get_mut(&mut self) -> Option<&mut Printer<'a>> {
        self.printer.as_deref_mut()
    }

    /// For the code that runs only to print.
    fn out(&mut self) -> &mut Printer<'a> {
        self.get_mut().expect("only the printer comes here")
    }

    /// Shows a step to the printer, if there is one.
    pub(crate) fn show(&mut self, show: impl FnOnce(&mut Printer<'a>)) {
        if let Some(printer) = self.get_mut() {
            show(printer);
        }
    }

    /// Attaches a term that was built before the expression. There is one only with a printer.
    pub(crate) fn printed_as(&mut self, mut expr: Expr, term: Option<Term>) -> Expr {
        if let (Some(printer), Some(term)) = (self.get_mut(), term) {
            printer.attach(&mut expr, term);
        }
        expr
    }

    /// Like `show`, with the open query.
    pub(crate) fn show_with_level(
        &mut self,
        names: &Names<'a>,
        show: impl FnOnce(&mut Printer<'a>, &Level<'a>),
    ) {
        if let (Some(printer), Some(level)) = (self.get_mut(), names.levels().last()) {
            show(printer, level);
        }
    }
}
