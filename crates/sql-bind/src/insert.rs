//! INSERT and ON CONFLICT.

use quorate_sql_parser::ast::{self, Body, Overriding};
use quorate_sql_plan::expr::{Expr, UsedSequences};
use quorate_sql_plan::tree::{Action, ConflictUpdate, Definition, Kind, Node, OnConflict};
use quorate_sql_schema::{Column, Privileges, RowLock};
use quorate_sql_types::Result;

use crate::assign::{always_generated, bind_assignments, is_always_generated, values_or_defaults};
use crate::assign_part::{CastRules, assign_to, part_has_no_default};
use crate::index::find_arbiters;
use crate::lookup::Lookup;
use crate::names::Clause;
use crate::rights::Rights;
use crate::select::{check_column_count, check_same_length};
use crate::stored::add_once;
use crate::target::{Target, assigned_position, target_entry};
use crate::{Binder, Rows, error};

/// The rows to insert.
struct Supplied {
    node: Node,
    /// One for each column of the table. `None` takes the default.
    values: Vec<Option<Expr>>,
}

/// The column for one of the values of each row.
#[derive(Clone, Copy)]
struct Destination<'t> {
    place: usize,
    /// Present if the value is only a part of the column.
    part: Option<&'t ast::Target>,
}

/// The named columns, or all columns if there are no names. Only parts can share a column.
fn destinations<'t>(target: &Target<'_>, named: &'t [ast::Target]) -> Result<Vec<Destination<'t>>> {
    check_column_count(named.len())?;
    let mut all = Vec::<Destination<'t>>::with_capacity(target.columns().len());
    for written in named {
        let ast::Identifier { name, position } = &written.column;
        let part = Some(written).filter(|written| !written.steps.is_empty());
        let new = Destination { place: target.place_of(name, *position)?, part };
        if all.iter().any(|earlier| earlier.overlaps(new)) {
            return Err(error!(
                DUPLICATE_COLUMN,
                *position, "column \"{name}\" specified more than once"
            ));
        }
        all.push(new);
    }
    if all.is_empty() {
        all.extend((0..target.columns().len()).map(|place| Destination { place, part: None }));
    }
    Ok(all)
}

impl Destination<'_> {
    fn overlaps(self, other: Self) -> bool {
        self.place == other.place && (self.part.is_none() || other.part.is_none())
    }
}

/// `surplus` is the position of the first value that has no column, if there is such a value.
fn check_width(width: usize, surplus: Option<u32>, named: &[ast::Target]) -> Result<()> {
    let (position, problem) = match (surplus, named.get(width)) {
        (Some(position), _) => (position, "more values than columns to fill"),
        (None, Some(unused)) => (unused.column.position, "fewer values than columns to fill"),
        (None, None) => return Ok(()),
    };
    Err(error!(SYNTAX_ERROR, position, "INSERT has {problem}"))
}

/// A row's values run in the order of the table's columns, so that their sequences are read in batches.
/// But a query's columns with effects, at these places, must appear to come first and in their own order.
fn is_reordered(values: &[Expr], selected: &[usize]) -> bool {
    selected.iter().enumerate().any(|(turn, &place)| {
        let mut too_early = UsedSequences::default();
        let later = (0..place).filter(|other| !selected[..turn].contains(other));
        later.for_each(|other| too_early.add(&values[other]));
        too_early.meets(&UsedSequences::of(&values[place]))
    })
}

pub(crate) fn bind_insert<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    insert: &ast::Insert,
) -> Result<(Node, Action)> {
    let ast::Insert { columns: named, overriding, rows, on_conflict } = insert;
    let base = target.base.columns();
    let mut places = destinations(target, named)?;
    let mut supplied = Supplied { node: Node::default(), values: vec![None; base.len()] };
    let mut selected = Vec::new();
    match rows {
        None => {}
        Some(query @ ast::Query { body: Body::Values(lists), .. }) if query.is_bare() => {
            binder.level().clause =
                if lists.len() == 1 { Clause::InsertedRow } else { Clause::Values };
            let rows = lists.iter().map(|list| values_or_defaults(binder, list));
            let rows = rows.collect::<Result<Vec<_>>>()?;
            check_same_length(rows.iter().map(Vec::len), lists)?;
            let width = rows[0].len();
            let surplus =
                lists[0].get(places.len()).or(lists[0].last()).filter(|_| width > places.len());
            check_width(width, surplus.map(ast::Expr::start), named)?;
            inserted_columns(&mut binder.lookup, &mut binder.rights, target, &mut places[..width])?;
            inserted_values(binder, target, &places[..width], rows, *overriding, &mut supplied)?;
        }
        Some(query) => {
            let Rows { node, columns, .. } = binder.query(query)?;
            check_width(
                columns.len(),
                columns.get(places.len()).map(|extra| extra.expr.position),
                named,
            )?;
            supplied.node = node;
            inserted_columns(
                &mut binder.lookup,
                &mut binder.rights,
                target,
                &mut places[..columns.len()],
            )?;
            for (given, destination) in columns.into_iter().zip(places) {
                let column = &base[destination.place];
                let slot = &mut supplied.values[destination.place];
                supply(binder, slot, destination, given.expr, column)?;
                if slot.as_ref().is_some_and(Expr::has_effects) {
                    add_once(&mut selected, destination.place);
                }
            }
        }
    }
    let mut values = with_defaults(binder, target, supplied.values, *overriding)?;
    if is_reordered(&values, &selected) {
        let definitions =
            selected.iter().map(|&place| binder.extractor().extract(&mut values[place]));
        supplied.node = supplied.node.then(Kind::Compute(definitions.collect()));
    }
    let on_conflict =
        on_conflict.as_ref().map(|clause| bind_on_conflict(binder, target, clause)).transpose()?;
    Ok((supplied.node, Action::Insert(values, on_conflict)))
}

/// Puts a value into its column's slot. Parts start from NULL, not from the column's default.
fn supply(
    binder: &mut Binder<'_>,
    slot: &mut Option<Expr>,
    destination: Destination<'_>,
    value: Expr,
    column: &Column,
) -> Result<()> {
    *slot = Some(match destination.part {
        Some(part) => assign_to(
            binder,
            slot.take().unwrap_or(Expr::null(column.ty)),
            part,
            value,
            column,
            CastRules::Sql,
        )?,
        None => binder.typer().assign(value, column, column.ty)?,
    });
    Ok(())
}

/// Turns places among the target's columns into positions in its table.
fn inserted_columns(
    lookup: &mut Lookup<'_>,
    rights: &mut Rights,
    target: &Target<'_>,
    places: &mut [Destination<'_>],
) -> Result<()> {
    for field in 0..places.len() {
        places[field].place =
            assigned_position(lookup, rights, target, places[field].place, Privileges::INSERT)?;
        if target.is_view() && places[..field].iter().any(|earlier| earlier.overlaps(places[field]))
        {
            let name = &target.base.columns()[places[field].place].name;
            return Err(error!(SYNTAX_ERROR, 0, "multiple assignments to same column \"{name}\""));
        }
    }
    Ok(())
}

/// Unlike in a query, each value goes directly to its column's type, and may be DEFAULT.
fn inserted_values<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    places: &[Destination<'_>],
    lists: Vec<Vec<Option<Expr>>>,
    overriding: Option<Overriding>,
    supplied: &mut Supplied,
) -> Result<()> {
    let base = target.base.columns();
    // A column that only ever has DEFAULT counts as absent, so its sequence is read in batches. It
    // then follows the other values of its row, which they must not be able to notice.
    let shows_order = lists.len() > 1 && lists.iter().flatten().flatten().any(Expr::has_effects);
    let is_given = |&field: &usize| {
        let column = &base[places[field].place];
        places[field].part.is_some()
            || lists.iter().any(|list| list[field].is_some())
            || shows_order && column.generation.is_none() && !is_always_generated(column)
    };
    let given = Vec::from_iter((0..places.len()).filter(is_given));
    let mut filled = Vec::with_capacity(given.len());
    given.iter().for_each(|&field| add_once(&mut filled, places[field].place));
    let view_defaults = target.view_defaults()?;
    let mut rows = Vec::with_capacity(lists.len());
    for mut list in lists {
        for &field in &given {
            let destination = places[field];
            let column = &base[destination.place];
            let slot = &mut supplied.values[destination.place];
            match (list[field].take(), destination.part) {
                (Some(value), _) => supply(binder, slot, destination, value, column)?,
                (None, Some(part)) => return Err(part_has_no_default(part)),
                // Every row gets a new value later.
                _ if overriding == Some(Overriding::User) && column.identity.is_some() => {
                    *slot = Some(Expr::null(column.ty));
                }
                _ => {
                    let source = view_defaults.get(&destination.place).copied().unwrap_or(column);
                    *slot = Some(binder.default_of(source)?);
                }
            }
        }
        rows.push(Vec::from_iter(filled.iter().filter_map(|&place| supplied.values[place].take())));
    }
    let values = if rows.len() == 1 {
        let steps = binder.extractor().expand_sets(rows[0].iter_mut().collect());
        supplied.node = steps.into_iter().fold(Node::default(), Node::then);
        rows.remove(0)
    } else {
        let vars = binder.plan.new_vars(filled.len());
        let values =
            rows[0].iter().zip(vars.iter()).map(|(value, var)| value.stand_in(var)).collect();
        supplied.node = Node::leaf(Kind::Values(vars, rows));
        values
    };
    for (place, value) in filled.into_iter().zip(values) {
        supplied.values[place] = Some(value);
    }
    Ok(())
}

pub(crate) fn with_defaults<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    mut values: Vec<Option<Expr>>,
    overriding: Option<Overriding>,
) -> Result<Vec<Expr>> {
    // For the table, the default of a view is a given value.
    for (position, column) in target.view_defaults()? {
        if values[position].is_none() {
            values[position] = Some(binder.default_of(column)?);
        }
    }
    let base = target.base.columns();
    let complete = base.iter().zip(values).map(|(column, value)| match (value, overriding) {
        (Some(_), _)
            if column.generation.is_some()
                || overriding.is_none() && is_always_generated(column) =>
        {
            let problem = "cannot insert a non-DEFAULT value into column";
            let error = always_generated(column, &format!("{problem} \"{}\"", column.name));
            let hint = "To store your own value, add OVERRIDING SYSTEM VALUE.";
            Err(if column.identity.is_some() { error.with_hint(hint) } else { error })
        }
        (Some(_), Some(Overriding::User)) if column.identity.is_some() => binder.default_of(column),
        (Some(value), _) => Ok(value),
        (None, _) => binder.default_of(column),
    });
    complete.collect()
}

fn bind_on_conflict<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    clause: &ast::OnConflict,
) -> Result<OnConflict> {
    let ast::OnConflict { arbiter, assignments, filter } = clause;
    let entry = target_entry(&binder.lookup, target, target.old);
    binder.level().entries.push(entry);
    let arbiters = find_arbiters(binder, target, arbiter)?;
    let is_for_any_key = *arbiter == ast::Arbiter::Any;
    if assignments.is_empty() {
        return Ok(OnConflict { arbiters, is_for_any_key, update: None });
    }
    if target
        .table()
        .is_some_and(|table| arbiters.iter().any(|at| table.indexes[*at].is_exclusion()))
    {
        return Err(error!(
            WRONG_OBJECT_TYPE,
            0, "ON CONFLICT DO UPDATE not supported with exclusion constraints"
        ));
    }
    let excluded = binder.plan.new_vars(target.old.count);
    let entry = target_entry(&binder.lookup, target, excluded).renamed("excluded");
    binder.level().entries.push(entry);
    let assignments = bind_assignments(binder, target, assignments)?;
    let filter = binder.filter(filter.as_ref(), Clause::Where)?;
    binder.level().entries.pop();
    let sets_key = |assignment: &Definition| {
        let indexes = target.table().into_iter().flat_map(|table| &table.indexes);
        let mut unique = indexes.filter(|index| index.is_key());
        target
            .new
            .position(assignment.var)
            .is_some_and(|place| unique.any(|index| index.has_key_column(place)))
    };
    let mode =
        if assignments.iter().any(sets_key) { RowLock::Update } else { RowLock::NoKeyUpdate };
    Ok(OnConflict {
        arbiters,
        is_for_any_key,
        update: Some(ConflictUpdate { excluded, mode, filter, assignments }),
    })
}
