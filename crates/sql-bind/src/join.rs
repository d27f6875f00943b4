//! JOIN, and the columns that USING merges.

use std::ops::Range;

use quorate_sql_parser::ast::{self, JoinCondition};
use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_plan::tree::{Definition, JoinKind, Kind, Node};
use quorate_sql_types::Result;

use crate::binder::Text;
use crate::budget::Budget;
use crate::column::use_column;
use crate::lookup::Lookup;
use crate::names::{Clause, Entry, open_columns};
use crate::print::Printer;
use crate::rights::Rights;
use crate::typer::Typer;
use crate::{Binder, Column, error};

pub(crate) fn bind_join(binder: &mut Binder<'_>, join: &ast::Join) -> Result<Node> {
    use ast::JoinKind::{Full, Inner, Left, Right};
    let ast::Join { kind, left, right, condition } = join;
    binder.printer.show(Printer::open_join);
    let start = binder.level().entries.len();
    let mut left = binder.table(left)?;
    let middle = binder.level().entries.len();
    let left_is_optional = matches!(kind, Right | Full);
    binder.level().entries[start..]
        .iter_mut()
        .for_each(|entry| entry.is_forbidden = left_is_optional);
    let mut right = binder.table(right)?;
    binder.level().entries[start..].iter_mut().for_each(|entry| entry.is_forbidden = false);
    binder.level().check_unique_names(start, middle)?;
    let end = binder.level().entries.len();

    let conditions = match condition {
        JoinCondition::Cross => Vec::new(),
        JoinCondition::On(condition) => {
            binder.level().hidden = start;
            let conditions = binder.filter(Some(condition), Clause::On)?;
            binder.level().hidden = 0;
            conditions
        }
        JoinCondition::Using(..) | JoinCondition::Natural => {
            bind_using(binder, join, start..middle)?
        }
    };
    binder.printer.show(|out| out.join(join, &conditions));
    if left_is_optional {
        left = optional_side(&mut binder.plan, &mut binder.text, left, start..middle)?;
    }
    if matches!(kind, Left | Full) {
        right = optional_side(&mut binder.plan, &mut binder.text, right, middle..end)?;
    }
    Ok(match kind {
        Inner => left.join(JoinKind::Inner, right, conditions),
        Left => left.join(JoinKind::Left, right, conditions),
        Right => right.join(JoinKind::Left, left, conditions),
        Full => left.join(JoinKind::Full, right, conditions),
    })
}

/// Adds a variable that tells a missing row from a row of NULLs.
pub(crate) fn optional_side(
    plan: &mut Plan,
    text: &mut Text<'_>,
    node: Node,
    entries: Range<usize>,
) -> Result<Node> {
    text.common_names.refuse_working_table(&node, "an outer join")?;
    let var = plan.new_var();
    for entry in &mut text.names.level().entries[entries] {
        entry.presence.get_or_insert(var);
    }
    Ok(node.then(Kind::Compute(vec![Definition { var, expr: Expr::truth(true) }])))
}

/// Returns the conditions, and adds an entry that takes over the columns of both sides.
fn bind_using<'a>(
    binder: &mut Binder<'a>,
    join: &ast::Join,
    left_entries: Range<usize>,
) -> Result<Vec<Expr>> {
    let Range { start, end: middle } = left_entries;
    let entries = &mut binder.level().entries;
    let mut left = open_columns(&entries[start..middle]);
    let mut right = open_columns(&entries[middle..]);
    entries[start..].iter_mut().for_each(|entry| entry.needs_qualifier = true);
    binder.budget.spend(left.iter().chain(&right).map(|column| column.expr.size()).sum())?;
    let (names, alias) = if let JoinCondition::Using(names, alias) = &join.condition {
        (names.clone(), alias.as_deref())
    } else {
        let shared =
            left.iter().filter(|column| right.iter().any(|other| column.name == other.name));
        (shared.map(|column| column.name.to_string()).collect(), None)
    };
    let mut conditions = Vec::new();
    let mut columns = Vec::<Column<'a>>::new();
    for name in &names {
        if columns.iter().any(|merged| merged.name == *name) {
            return Err(error!(
                DUPLICATE_COLUMN,
                0, "column name \"{name}\" appears more than once in USING clause"
            ));
        }
        let Binder { lookup, rights, budget, .. } = binder;
        let of_left = take_column(lookup, rights, budget, &mut left, name, "left")?;
        let of_right = take_column(lookup, rights, budget, &mut right, name, "right")?;
        let merged =
            merged_column(&mut binder.typer(), join.kind, of_left.clone(), of_right.clone())?;
        let merged = columns.push_mut(merged);
        binder.printer.show(|out| out.merge([&of_left, &of_right], merged));
        let equal = binder.typer().operator(of_left.expr, "=", of_right.expr)?;
        binder.check_use_of_xmin(&equal)?;
        conditions.push(equal);
    }
    if let Some(alias) = alias {
        let merged = Entry { columns: columns.clone(), needs_qualifier: true, ..Entry::default() };

        let level = binder.level();
        level.entries.push(merged.renamed(alias));
        level.check_unique_names(start, level.entries.len() - 1)?;
    }
    columns.extend(left.into_iter().chain(right));
    binder.level().entries.push(Entry { columns, ..Entry::default() });
    Ok(conditions)
}

fn take_column<'a>(
    lookup: &mut Lookup<'a>,
    rights: &mut Rights,
    budget: &mut Budget,
    columns: &mut Vec<Column<'a>>,
    name: &str,
    side: &str,
) -> Result<Column<'a>> {
    let mut named = columns.extract_if(.., |column| column.name == name);
    match (named.next(), named.next()) {
        (Some(mut column), None) => {
            use_column(lookup, rights, budget, &mut column, 0).map(|()| column)
        }
        (Some(_), Some(_)) => {
            let problem = format!("appears more than once in {side} table");
            Err(error!(AMBIGUOUS_COLUMN, 0, "common column name \"{name}\" {problem}"))
        }
        (None, _) => {
            let problem = format!("of USING is missing on the {side} side of the join");
            Err(error!(UNDEFINED_COLUMN, 0, "column \"{name}\" {problem}"))
        }
    }
}

fn merged_column<'a>(
    typer: &mut Typer<'_, 'a>,
    kind: ast::JoinKind,
    mut left: Column<'a>,
    mut right: Column<'a>,
) -> Result<Column<'a>> {
    let (ty, typmod) = typer.unify(vec![&mut left.expr, &mut right.expr], "JOIN/USING")?;
    let is_unchanged = |column: &Column<'_>| {
        !matches!(column.expr.op, Op::Cast(_)) && column.expr.typmod == typmod
    };
    let mut merged = match kind {
        ast::JoinKind::Inner if !is_unchanged(&left) && is_unchanged(&right) => right,
        ast::JoinKind::Inner | ast::JoinKind::Left => left,
        ast::JoinKind::Right => right,
        ast::JoinKind::Full => {
            Column::new(left.name, Expr::new(Op::Coalesce, vec![left.expr, right.expr], ty))
        }
    };
    merged.origin = merged.origin.filter(|_| is_unchanged(&merged));
    merged.expr.typmod = typmod;
    Ok(merged)
}
