//! SEARCH and CYCLE. They add columns to both terms of a recursive UNION. `key` is a row of the
//! clause's columns, and `last` is the added column in the working table:
//!
//! | column | first term | recursive term |
//! |---|---|---|
//! | depth first, and the path of CYCLE | `ARRAY[key]` | `last \|\| key` |
//! | breadth first | `ROW(0, key.*)` | `ROW(last.depth + 1, key.*)` |
//! | the mark of CYCLE | false | whether the last path has `key` |

use std::mem::take;

use quorate_sql_parser::{ast, parse_expression};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_plan::tree::Kind;
use quorate_sql_types::{CastContext, Result, Type};

use crate::names::{Clause, Entry, rename_columns};
use crate::select::check_column_count;
use crate::typer::Typer;
use crate::{Binder, Column, Rows, error, unsupported};

/// The clauses of one common table.
pub(crate) struct Tracker {
    clauses: ast::Tracking,
    alias: ast::Alias,
    /// The mark of a row that closes a cycle, and that of any other row.
    pub(crate) marks: [Expr; 2],
    /// The added columns of the working table, once the recursive term has it in its own FROM.
    pub(crate) last: Vec<Expr>,
}

pub(crate) fn added_names(clauses: &ast::Tracking) -> impl Iterator<Item = &String> {
    let of_cycle = clauses.cycle.iter().flat_map(|cycle| [&cycle.mark, &cycle.path]);
    clauses.search.iter().map(|search| &search.sequence).chain(of_cycle)
}

pub(crate) fn bind_tracker(
    binder: &mut Binder<'_>,
    table: &ast::CommonTable,
) -> Result<Option<Tracker>> {
    let Some(clauses) = table.tracking.as_deref() else { return Ok(None) };
    if let ast::Body::SetOperation(union) = &table.query.body {
        check_terms(union)?;
    }
    let mut marks = [true, false].map(Expr::truth);
    if let Some([closing, other]) = clauses.cycle.as_ref().and_then(|cycle| cycle.values.as_ref()) {
        binder.open_level(Clause::Values);
        marks = [binder.expr(closing)?, binder.expr(other)?];
        binder.typer().unify(marks.iter_mut().collect(), "CYCLE")?;
        binder.text.names.close_level();
    }
    Ok(Some(Tracker {
        clauses: clauses.clone(),
        alias: table.alias.clone(),
        marks,
        last: Vec::new(),
    }))
}

pub(crate) fn track_first_term<'a>(
    binder: &mut Binder<'a>,
    tracker: &Tracker,
    rows: &mut Rows<'a>,
) -> Result<()> {
    rename_columns(&mut rows.columns, &tracker.alias)?;
    let mut added = Vec::new();
    if let Some(search) = &tracker.clauses.search {
        let key = key_row(&mut binder.typer(), rows, &search.keys, "search")?;
        added.push(match search.is_breadth_first {
            true => with_depth(Expr::bigint(0), key, &search.keys),
            false => formula(binder, "ARRAY[key]", [("key", key)])?,
        });
    }
    if let Some(cycle) = &tracker.clauses.cycle {
        let key = key_row(&mut binder.typer(), rows, &cycle.keys, "cycle")?;
        added.extend([tracker.marks[1].clone(), formula(binder, "ARRAY[key]", [("key", key)])?]);
    }
    for (name, value) in added_names(&tracker.clauses).zip(added) {
        if rows.columns.iter().any(|column| column.name == *name) {
            return Err(error!(SYNTAX_ERROR, 0, "the WITH query already has a column \"{name}\""));
        }
        rows.columns.push(Column::new(name.clone(), value));
    }
    check_column_count(rows.columns.len())
}

pub(crate) fn track_recursive_term<'a>(
    binder: &mut Binder<'a>,
    tracker: &Tracker,
    first: &Rows<'a>,
    rows: &mut Rows<'a>,
) -> Result<()> {
    let defined = rows.node.defined();
    if !tracker.last.iter().any(|column| column.reads(&|var| defined.contains(&var))) {
        return Err(unsupported("SEARCH or CYCLE with the recursive reference in a subquery", 0));
    }
    if rows.columns.len() + tracker.last.len() != first.columns.len() {
        let message = "the two sides of UNION have different numbers of columns";
        return Err(error!(SYNTAX_ERROR, 0, "{message}"));
    }
    align_terms(&mut binder.typer(), first, rows)?;
    let mut added = Vec::new();
    if let Some(search) = &tracker.clauses.search {
        let key = key_row(&mut binder.typer(), rows, &search.keys, "search")?;
        let last = tracker.last[0].clone();
        added.push(if search.is_breadth_first {
            let depth = Expr::new(Op::Field(0), vec![last], Type::INT8);
            with_depth(formula(binder, "depth + 1", [("depth", depth)])?, key, &search.keys)
        } else {
            formula(binder, "last || key", [("last", last), ("key", key)])?
        });
    }
    if let (Some(cycle), [.., mark, path]) = (&tracker.clauses.cycle, &tracker.last[..]) {
        let [closing, other] = tracker.marks.clone();
        let key = key_row(&mut binder.typer(), rows, &cycle.keys, "cycle")?;
        let values = [
            ("key", key),
            ("last", path.clone()),
            ("mark", mark.clone()),
            ("closing", closing),
            ("other", other),
        ];
        added.push(formula(
            binder,
            "CASE WHEN key = ANY (last) THEN closing ELSE other END",
            values.clone(),
        )?);
        added.push(formula(binder, "last || key", values.clone())?);
        let is_open = formula(binder, "mark <> closing", values)?;
        // DISTINCT keeps any of the equal rows. It must not prefer one whose path has ended.
        let node = match rows.node.kind {
            Kind::Distinct(_) => &mut rows.node.inputs[0],
            _ => &mut rows.node,
        };
        *node = take(node).then(Kind::Filter(vec![is_open]));
    }
    rows.columns.extend(added.into_iter().map(|value| Column::new("", value)));
    Ok(())
}

/// Gives the recursive term the names and types of the first, so that all keys are alike.
fn align_terms<'a>(typer: &mut Typer<'_, 'a>, first: &Rows<'a>, rows: &mut Rows<'a>) -> Result<()> {
    for (column, model) in rows.columns.iter_mut().zip(&first.columns) {
        let ty = if model.expr.ty == Type::UNKNOWN { Type::TEXT } else { model.expr.ty };
        column.name.clone_from(&model.name);
        column.expr =
            typer.convert(take(&mut column.expr), ty, CastContext::Implicit, &|from| {
                error!(DATATYPE_MISMATCH, 0, "UNION types {ty} and {from} cannot be matched")
            })?;
    }
    typer.printer.show(|out| out.unified([first, rows]));
    Ok(())
}

/// The named columns as a record. Each is computed only once.
fn key_row(
    typer: &mut Typer<'_, '_>,
    rows: &mut Rows<'_>,
    names: &[String],
    clause: &str,
) -> Result<Expr> {
    let mut places = Vec::new();
    for name in names {
        let Some(place) = rows.columns.iter().position(|column| column.name == *name) else {
            return Err(error!(
                SYNTAX_ERROR,
                0, "{clause} names column \"{name}\", which the WITH query lacks"
            ));
        };
        if places.contains(&place) {
            return Err(error!(
                DUPLICATE_COLUMN,
                0, "{clause} column \"{name}\" specified more than once"
            ));
        }
        places.push(place);
    }
    typer.compute(rows, &places)?;
    let fields = places.iter().map(|&place| rows.columns[place].expr.clone());
    Ok(Expr::new(Op::Row(names.into()), fields.collect(), Type::RECORD))
}

/// Binds a fixed text on these values. It sees no name of the statement, and is never printed.
fn formula<const N: usize>(
    binder: &mut Binder<'_>,
    text: &str,
    values: [(&'static str, Expr); N],
) -> Result<Expr> {
    let outer = binder.enter_text(None);
    let printer = take(&mut binder.printer);
    binder.open_level(Clause::Values);
    let columns = values.map(|(name, value)| Column::new(name, value)).into();
    binder.level().entries.push(Entry { columns, ..Entry::default() });
    let bound = binder.expr(&parse_expression(text)?).map_err(|mut error| {
        error.position = None;
        error
    });
    binder.leave_text(outer);
    binder.printer = printer;
    bound
}

fn with_depth(depth: Expr, mut key: Expr, names: &[String]) -> Expr {
    key.op = Op::Row(["*DEPTH*".to_owned()].iter().chain(names).cloned().collect());
    key.args.insert(0, depth);
    key
}

fn check_terms(union: &ast::SetOperation) -> Result<()> {
    let rule = "operand of UNION to be a plain SELECT";
    match (&union.left.body, &union.right.body) {
        (ast::Body::SetOperation(_), _) if union.left.is_bare() => {
            Err(error!(FEATURE_NOT_SUPPORTED, 0, "SEARCH and CYCLE need the left {rule}"))
        }
        (_, ast::Body::SetOperation(_)) => {
            Err(error!(SYNTAX_ERROR, 0, "SEARCH and CYCLE need the right {rule}"))
        }
        (_, ast::Body::Select(select))
            if !select.group_by.is_empty() || select.having.is_some() =>
        {
            Err(unsupported("SEARCH or CYCLE with groups in the recursive term", 0))
        }
        _ => Ok(()),
    }
}
