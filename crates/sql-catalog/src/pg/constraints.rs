//! `pg_index` and `pg_constraint`.

use std::cell::LazyCell;
use std::collections::BTreeMap;

use quorate_sql_functions::resolve_operator;
use quorate_sql_schema::{
    ColumnId, Deferral, Domain, ForeignKey, Index, IndexColumn, IndexKind, IndexState, KeyAction,
    ReplicaIdentity, Rule, Table,
};
use quorate_sql_types::{Array, Oid, Result, Type, Value};

use crate::definitions::Tree;
use crate::fixed::{collation, operator_class};
use crate::{Sink, Viewer, emit, fill};

pub(crate) fn indexes(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    let sought = out.sought("indexrelid").and_then(Value::as_oid);
    let [keys, predicates] = [Tree::Keys, Tree::Predicate]
        .map(|tree| LazyCell::new(move || tree.of_indexes(viewer.sql_text(), table)));
    let all = table.indexes.iter().enumerate();
    for (place, index) in all.filter(|(_, index)| sought.is_none_or(|oid| oid == index.oid)) {
        let each_key = |value: &dyn Fn(&IndexColumn) -> Value| {
            Value::from(Array::vector(index.columns.iter().map(value).collect()))
        };
        let positions = index
            .columns
            .iter()
            .map(IndexColumn::position)
            .chain(index.included.iter().copied().map(Some));
        let ids = positions.map(|position| column_id(table, position).into());
        emit!(
            out,
            indexrelid = index.oid,
            indrelid = table.oid,
            indnatts = index.columns.len() + index.included.len(),
            indnkeyatts = index.columns.len(),
            indisunique = index.kind != IndexKind::Plain,
            indnullsnotdistinct = index.has_nulls_not_distinct(),
            indisprimary = index.kind == IndexKind::Primary,
            indisexclusion = index.is_exclusion(),
            indimmediate = !index.deferral.is_deferrable(),
            indisvalid = index.is_ready() && table.is_complete(index),
            indisready = index.state != IndexState::DeleteOnly,
            indisclustered = index.is_clustered,
            indislive = true,
            indisreplident = table.replica_identity == ReplicaIdentity::Index(index.oid),
            indkey = Value::from(Array::vector(ids.collect())),
            indcollation = each_key(&|key| collation(key.ty(table), key.declared_collation(table))),
            indclass =
                each_key(&|key| Value::Oid(key.class_oid.unwrap_or_else(|| operator_class(
                    index.declared_method(),
                    key.compared_type(table),
                    key.class.as_ref()
                )))),
            indoption = each_key(&|key| Value::Int(
                i64::from(key.order.descending) | i64::from(key.order.nulls_first) << 1
            )),
            indexprs = index.columns.iter().find_map(IndexColumn::expression).map(|_| &keys[place]),
            indpred = index.predicate.as_ref().map(|_| &predicates[place]),
        );
    }
    Ok(())
}

fn fill_foreign_key(viewer: Viewer<'_>, table: &Table, key: &ForeignKey, out: &mut Sink<'_>) {
    fill!(
        out,
        connoinherit = true,
        conindid = key.index,
        confrelid = key.parent,
        confupdtype = action_letter(key.on_update),
        confdeltype = action_letter(key.on_delete),
        confmatchtype = if key.is_match_full { b'f' } else { b's' },
        confkey = key.parent_columns.clone(),
        confdelsetcols = key.cleared.clone(),
        conpfeqop = equalities(viewer, table, key, |parent, child| [parent, child]),
        conppeqop = equalities(viewer, table, key, |parent, _| [parent, parent]),
        conffeqop = equalities(viewer, table, key, |_, child| [child, child]),
    );
}

/// The operator `=` for each column of a foreign key. `operands` chooses among the types of the
/// referenced column and the referencing one.
fn equalities(
    viewer: Viewer<'_>,
    table: &Table,
    key: &ForeignKey,
    operands: fn(Type, Type) -> [Type; 2],
) -> Option<Vec<Oid>> {
    let parent = viewer.catalog.table(key.parent)?;
    let type_of = |table: &Table, id: &ColumnId| {
        table.columns.iter().find(|column| column.id == *id).map(|column| column.ty)
    };
    let operators = key.parent_columns.iter().zip(&key.columns).map(|(referenced, own)| {
        let [left, right] = operands(type_of(parent, referenced)?, type_of(table, own)?);
        Some(resolve_operator("=", Some(left), right).ok()?.function.entry().oid)
    });
    operators.collect()
}

pub(crate) fn constraints(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    let (oid, kind) = (out.sought("oid").and_then(Value::as_oid), out.sought("contype"));
    let derived = viewer.catalog.derived_keys(table);
    let sources =
        BTreeMap::from_iter(derived.map(|key| (key.alias.oid, key.source(viewer.catalog))));
    let extended = viewer.catalog.with_derived_keys(table);
    let is_sought = |constraint| oid.is_none_or(|oid| oid == constraint);
    for constraint in extended.constraints().filter(|constraint| is_sought(constraint.oid)) {
        let letter = kind_letter(constraint.rule);
        if kind.is_some_and(|kind| *kind != Value::Char(letter)) {
            continue;
        }
        fill!(out, confupdtype = b' ', confdeltype = b' ', confmatchtype = b' ');
        let mut columns = constraint.rule.columns(table);
        match constraint.rule {
            Rule::NotNull(_) => fill!(out, connoinherit = constraint.rule.says_no_inherit()),
            Rule::Trigger(_) => fill!(out, connoinherit = true),
            Rule::Check(check) => {
                if columns.is_empty() && check.condition.uses_row_type(table.oid) {
                    // PostgreSQL's number for the whole row.
                    columns.push(0);
                }
                fill!(
                    out,
                    connoinherit = check.no_inherit,
                    conbin = Tree::Check.of(table, constraint.oid)
                );
            }
            Rule::Key(index) if index.is_exclusion() => columns = fill_exclusion(table, index, out),
            Rule::Key(index) => fill!(out, connoinherit = true, conindid = index.oid),
            Rule::Foreign(key) => fill_foreign_key(viewer, table, key, out),
        }
        super::partitions::fill_inheritance(
            viewer.objects(),
            table,
            constraint,
            sources.get(&constraint.oid).copied(),
            out,
        );
        emit!(
            out,
            oid = constraint.oid,
            conname = constraint.name,
            connamespace = table.schema,
            contype = letter,
            condeferrable = constraint.rule.deferral().is_deferrable(),
            condeferred = constraint.rule.deferral() == Deferral::InitiallyDeferred,
            conenforced = constraint.rule.is_enforced(),
            convalidated = constraint.rule.is_valid(),
            conrelid = table.oid,
            conkey = columns,
        );
    }
    Ok(())
}

pub(crate) fn of_domain(_: Viewer<'_>, domain: &Domain, out: &mut Sink<'_>) -> Result<()> {
    for (oid, name) in domain.constraints() {
        let check = domain.checks.iter().find(|check| check.oid == oid);
        fill!(out, confupdtype = b' ', confdeltype = b' ', confmatchtype = b' ');
        emit!(
            out,
            oid = oid,
            conname = name,
            connamespace = domain.schema,
            contype = if check.is_some() { b'c' } else { b'n' },
            conenforced = true,
            convalidated = check.is_none_or(|check| check.is_valid),
            contypid = domain.oid,
            conislocal = true,
            conbin = check.map(|_| Tree::Check.of_domain(domain, oid)),
        );
    }
    Ok(())
}

fn kind_letter(rule: Rule<'_>) -> u8 {
    match rule {
        Rule::NotNull(_) => b'n',
        Rule::Check(_) => b'c',
        Rule::Key(index) if index.kind == IndexKind::Primary => b'p',
        Rule::Key(index) if index.is_exclusion() => b'x',
        Rule::Key(_) => b'u',
        Rule::Foreign(_) => b'f',
        Rule::Trigger(_) => b't',
    }
}

/// Returns the constraint's columns.
fn fill_exclusion(table: &Table, index: &Index, out: &mut Sink<'_>) -> Vec<ColumnId> {
    let operators = index.columns.iter().map(|part| exclusion_operator(table, part));
    fill!(
        out,
        connoinherit = true,
        conindid = index.oid,
        conexclop = Value::array(operators.collect())
    );
    index.columns.iter().map(|part| column_id(table, part.position())).collect()
}

/// Zero stands for an expression.
fn column_id(table: &Table, position: Option<usize>) -> ColumnId {
    position.map_or(0, |position| table.columns[position].id)
}

fn exclusion_operator(table: &Table, part: &IndexColumn) -> Value {
    let ty = part.compared_type(table);
    let resolved = part.exclusion.and_then(|own| resolve_operator(own.symbol(), Some(ty), ty).ok());
    Value::Oid(resolved.map_or(0, |found| found.function.entry().oid))
}

fn action_letter(action: KeyAction) -> u8 {
    match action {
        KeyAction::NoAction => b'a',
        KeyAction::Restrict => b'r',
        KeyAction::Cascade => b'c',
        KeyAction::SetNull => b'n',
        KeyAction::SetDefault => b'd',
    }
}
