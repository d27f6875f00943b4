//! The expressions of indexes, for scans and for ON CONFLICT.

use std::sync::Arc;

use quorate_sql_parser::ast::{self, Arbiter};
use quorate_sql_plan::expr::{Expr, Op, Vars};
use quorate_sql_plan::tree::{ComputedIndex, Definition, Kind, Node, Scan};
use quorate_sql_plan::{FormatSet, Plan};
use quorate_sql_schema::{Catalog, Index, IndexKind, KeySource, Privileges, Table};
use quorate_sql_types::{Result, SqlError};

use crate::index_inputs::SessionInfluence;
use crate::lookup::Lookup;
use crate::names::Clause;
use crate::styled_text::hidden_settings;
use crate::target::{Target, need_at};
use crate::{Binder, Purpose, Scope, error};

pub(crate) fn plain_scan<'a>(
    binder: &mut Binder<'a>,
    table: &'a Arc<Table>,
    alias: &str,
    row: Vars,
) -> Result<Node> {
    let mut scan = Scan::new(table, alias, row);
    if table.indexes.iter().any(Index::is_computed) && !binder.printer.is_active() {
        let mut computed = binder.without_running(|binder| computed_indexes(binder, table, row))?;
        for (index, computed) in table.indexes.iter().zip(&mut computed) {
            // No condition implies FALSE, so no plan uses such an index.
            if !agrees_with(&binder.lookup, &mut binder.plan, table, index, computed) {
                computed.predicate = Expr::truth(false);
            }
        }
        scan.computed = Some(computed.into());
    }
    Ok(Node::leaf(Kind::Scan(scan.into())))
}

/// Whether the session would get the same results from the index's expressions as the index did.
fn agrees_with(
    lookup: &Lookup<'_>,
    plan: &mut Plan,
    table: &Table,
    index: &Index,
    computed: &ComputedIndex,
) -> bool {
    let Scope { catalog, path, format } = *lookup.scope();
    let mut influence = SessionInfluence::default();
    if catalog.index_calls_routine(index) {
        influence = SessionInfluence::on(catalog, table, index, path);
    }
    for expr in computed.keys.iter().map(|key| &key.expr).chain([&computed.predicate]) {
        influence.formats = influence.formats | hidden_settings(expr);
    }
    plan.formats = plan.formats | influence.formats;
    !influence.finds_other_functions
        && influence.formats.changed_in(format.settings()) == FormatSet::NONE
}

/// The places of the unique and exclusion keys that a session's settings could change.
pub(crate) fn routine_keys(catalog: &Catalog, table: &Table) -> Vec<usize> {
    let places = 0..table.indexes.len();
    places.filter(|&place| is_routine_key(catalog, &table.indexes[place])).collect()
}

/// Whether an index is a unique or exclusion key that calls a routine.
pub fn is_routine_key(catalog: &Catalog, index: &Index) -> bool {
    (index.kind != IndexKind::Plain || index.is_exclusion())
        && index.is_computed()
        && catalog.index_calls_routine(index)
}

/// The settings on which the results of an index's routines can depend.
pub fn formats_of_routines(catalog: &Catalog, table: &Table, index: &Index) -> FormatSet {
    let database = catalog.database_with(table.schema).unwrap_or_default();
    let path = catalog.search_path(database, table.owner, "", &[]);
    SessionInfluence::on(catalog, table, index, &path).formats
}

fn computed_indexes<'a>(
    binder: &mut Binder<'a>,
    table: &'a Table,
    row: Vars,
) -> Result<Vec<ComputedIndex>> {
    let mut indexes = Vec::new();
    let mut distinct = Vec::new();
    for index in &table.indexes {
        let mut keys = Vec::new();
        for key in &index.columns {
            let expr = match &key.source {
                KeySource::Column(position) => Expr::var(row.at(*position), key.ty(table)),
                KeySource::Expression(stored) => {
                    binder.stored_expression(&stored.sql, table, row, Purpose::IndexKey)?.folded()
                }
            };
            let var = expr
                .as_var()
                .or_else(|| binder.extractor().define_once(&mut distinct, &expr).as_var());
            keys.extend(var.map(|var| Definition { var, expr }));
        }
        let predicate = match &index.predicate {
            Some(sql) => {
                binder.stored_expression(sql, table, row, Purpose::IndexPredicate)?.folded()
            }
            None => Expr::truth(true),
        };
        indexes.push(ComputedIndex { keys, predicate });
    }
    Ok(indexes)
}

/// The places of the indexes whose conflicts ON CONFLICT handles.
pub(crate) fn find_arbiters<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    arbiter: &Arbiter,
) -> Result<Vec<usize>> {
    let table = target.base.name();
    let indexes = target.table().map_or(&[][..], |table| &table.indexes);
    let is_candidate =
        |index: &Index| target.table().is_some_and(|table| may_arbitrate(table, index));
    let mut places =
        Vec::from_iter((0..indexes.len()).filter(|&place| is_candidate(&indexes[place])));
    match arbiter {
        Arbiter::Any => {}
        Arbiter::Constraint(name) => {
            binder.lookup.record_constraint(indexes, name);
            let name = binder.lookup.present_constraint_name(indexes, name);
            places.retain(|&place| {
                indexes[place].constraint.is_some() && indexes[place].name == *name
            });
            match places.first() {
                Some(&place) => indexes[place].positions().for_each(|position| {
                    need_at(&mut binder.rights, target, position, Privileges::SELECT);
                }),
                None if target.table().is_some_and(|table| table.has_constraint(name)) => {
                    return Err(error!(
                        WRONG_OBJECT_TYPE,
                        0, "ON CONFLICT can name only a constraint that has an index"
                    ));
                }
                None => {
                    return Err(error!(
                        UNDEFINED_OBJECT,
                        0, "constraint \"{name}\" for table \"{table}\" does not exist"
                    ));
                }
            }
        }
        Arbiter::Keys(keys, predicate) => {
            places.retain(|&place| !indexes[place].is_exclusion());
            infer_arbiters(binder, target, keys, predicate.as_ref(), &mut places)?;
        }
    }
    if places.iter().any(|&place| indexes[place].deferral.is_deferrable()) {
        return Err(deferrable_arbiter());
    }
    Ok(places)
}

/// Keeps the indexes that have these keys in any order, and all rows that meet the predicate.
fn infer_arbiters<'a>(
    binder: &mut Binder<'a>,
    target: &Target<'a>,
    keys: &[ast::Expr],
    predicate: Option<&ast::Expr>,
    places: &mut Vec<usize>,
) -> Result<()> {
    binder.level().clause = Clause::OfRow("index expressions");
    let wanted = Vec::from_iter(binder.exprs(keys)?.into_iter().map(Expr::folded));
    let mut condition = Expr::connect(Op::And, binder.filter(predicate, Clause::Where)?);
    condition.replace(&mut |part| {
        let Op::Parameter(place) = part.op else { return None };
        Some(Expr::constant(binder.parameter_values?.get(place)?.clone(), part.ty))
    });
    let lacks_values = condition.any(&|part| matches!(part.op, Op::Parameter(_)));
    let facts = condition.folded().into_conjuncts();
    let indexes = match target.table() {
        Some(table) => computed_indexes(binder, table, target.old)?,
        None => Vec::new(),
    };
    places.retain(|&place| {
        let keys = &indexes[place].keys;
        keys.iter().all(|key| wanted.iter().any(|given| given.has_value_of(&key.expr)))
            && wanted.iter().all(|given| keys.iter().any(|key| given.has_value_of(&key.expr)))
    });
    let covers_row = |place: &usize| indexes[*place].predicate.follows_from(&facts);
    if lacks_values && !places.iter().all(covers_row) {
        // The values decide which indexes count. So each run needs its own plan, and this one must not run.
        binder.plan.depends_on_values = true;
        binder.plan.refusal.get_or_insert_with(no_arbiter);
        return Ok(());
    }
    places.retain(covers_row);
    if places.is_empty() { Err(no_arbiter()) } else { Ok(()) }
}

fn no_arbiter() -> SqlError {
    let missing = "there is no unique or exclusion constraint";
    error!(INVALID_COLUMN_REFERENCE, 0, "{missing} matching the ON CONFLICT specification")
}

pub(crate) fn may_arbitrate(table: &Table, index: &Index) -> bool {
    (index.kind != IndexKind::Plain || index.is_exclusion())
        && index.is_ready()
        && table.is_complete(index)
}

pub(crate) fn deferrable_arbiter() -> SqlError {
    let message = "ON CONFLICT cannot use a deferrable constraint to find conflicts";
    error!(OBJECT_NOT_IN_PREREQUISITE_STATE, 0, "{message}")
}
