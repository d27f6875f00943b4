//! Constraints, and the columns that they use.

use quorate_sql_bind::Style;
use quorate_sql_schema::{
    Deferral, ForeignKey, Index, IndexKind, Privileges, Relation, Rule, Table,
};
use quorate_sql_types::{Oid, Result};

use super::yes_no;
use crate::definitions::action_words;
use crate::{Objects, Sink, UserAccess, Viewer, emit, fill};

impl<'a> UserAccess<'a> {
    /// The table, if the user may do more than read it.
    fn changeable(self, table: Oid) -> Option<&'a Relation> {
        self.objects()
            .relation(table)
            .filter(|relation| self.concerns(relation, Privileges::SELECT))
    }

    fn own(self, table: Oid) -> Option<&'a Relation> {
        self.objects().relation(table).filter(|relation| self.rights().acts_as(relation.owner()))
    }
}

fn name_constraint(objects: Objects<'_>, table: &Table, name: &str, out: &mut Sink<'_>) {
    fill!(
        out,
        constraint_catalog = objects.database_name(),
        constraint_schema = objects.schema_name(table.schema),
        constraint_name = name
    );
}

fn referenced<'a>(objects: Objects<'a>, key: &ForeignKey) -> Option<(&'a Table, &'a Index)> {
    let Relation::Index(parent, place) = objects.relation(key.index)? else { return None };
    Some((parent, &parent.indexes[*place]))
}

pub(crate) fn table_constraints(
    viewer: Viewer<'_>,
    table: &Table,
    out: &mut Sink<'_>,
) -> Result<()> {
    let Some(relation) = viewer.access().changeable(table.oid) else { return Ok(()) };
    for constraint in viewer.catalog.with_derived_keys(table).constraints() {
        let kind = match constraint.rule {
            Rule::NotNull(_) | Rule::Check(_) => "CHECK",
            Rule::Foreign(_) => "FOREIGN KEY",
            Rule::Trigger(_) => continue,
            Rule::Key(index) if index.is_exclusion() => continue,
            Rule::Key(index) if index.kind == IndexKind::Primary => "PRIMARY KEY",
            Rule::Key(index) => {
                fill!(out, nulls_distinct = yes_no(index.kind == IndexKind::Unique));
                "UNIQUE"
            }
        };
        name_constraint(viewer.objects(), table, constraint.name, out);
        viewer.objects().name_table(relation, out);
        emit!(
            out,
            constraint_type = kind,
            is_deferrable = yes_no(constraint.rule.deferral().is_deferrable()),
            initially_deferred = yes_no(constraint.rule.deferral() == Deferral::InitiallyDeferred),
            enforced = yes_no(constraint.rule.is_enforced()),
        );
    }
    Ok(())
}

pub(crate) fn checks(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for constraint in table.constraints().take_while(|_| viewer.access().own(table.oid).is_some()) {
        match constraint.rule {
            Rule::NotNull(column) => {
                fill!(out, check_clause = format!("{} IS NOT NULL", column.name));
            }
            Rule::Check(check) => {
                fill!(out, check_clause = viewer.sql_text().condition(table, check, Style::Plain)?);
            }
            Rule::Key(_) | Rule::Foreign(_) | Rule::Trigger(_) => continue,
        }
        name_constraint(viewer.objects(), table, constraint.name, out);
        out.end_row();
    }
    Ok(())
}

pub(crate) fn key_columns(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    let Some(relation) = viewer.objects().relation(table.oid) else { return Ok(()) };
    for constraint in
        viewer.catalog.with_derived_keys(table).constraints().filter(|constraint| match constraint
            .rule
        {
            Rule::Key(index) => !index.is_exclusion(),
            rule => matches!(rule, Rule::Foreign(_)),
        })
    {
        let columns = constraint
            .rule
            .columns(table)
            .into_iter()
            .map(|id| &table.columns[table.position_of(id)]);
        for (place, column) in
            columns.enumerate().filter(|(_, column)| viewer.access().shows_column(relation, column))
        {
            if let Rule::Foreign(key) = constraint.rule
                && let Some((parent, index)) = referenced(viewer.objects(), key)
            {
                let found = index
                    .positions()
                    .position(|position| parent.columns[position].id == key.parent_columns[place]);
                fill!(out, position_in_unique_constraint = found.map(|position| position + 1));
            }
            name_constraint(viewer.objects(), table, constraint.name, out);
            viewer.objects().name_table(relation, out);
            emit!(out, column_name = &column.name, ordinal_position = place + 1);
        }
    }
    Ok(())
}

pub(crate) fn foreign_keys(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for key in viewer
        .catalog
        .with_derived_keys(table)
        .foreign_keys
        .iter()
        .take_while(|_| viewer.access().changeable(table.oid).is_some())
    {
        if let Some((parent, index @ Index { constraint: Some(_), .. })) =
            referenced(viewer.objects(), key)
        {
            fill!(
                out,
                unique_constraint_catalog = viewer.objects().database_name(),
                unique_constraint_schema = viewer.objects().schema_name(parent.schema),
                unique_constraint_name = &index.name
            );
        }
        name_constraint(viewer.objects(), table, &key.name, out);
        emit!(
            out,
            match_option = if key.is_match_full { "FULL" } else { "NONE" },
            update_rule = action_words(key.on_update),
            delete_rule = action_words(key.on_delete)
        );
    }
    Ok(())
}

/// For a foreign key, these are the columns of its parent.
pub(crate) fn used_columns(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for constraint in viewer.catalog.with_derived_keys(table).constraints() {
        let (used, ids) = match constraint.rule {
            Rule::Foreign(key) => (key.parent, key.parent_columns.clone()),
            Rule::Key(index) if index.is_exclusion() => continue,
            rule => (table.oid, rule.columns(table)),
        };
        let Some(used) = viewer.access().own(used) else { continue };
        for column in used.columns().iter().filter(|column| ids.contains(&column.id)) {
            name_constraint(viewer.objects(), table, constraint.name, out);
            viewer.objects().name_table(used, out);
            emit!(out, column_name = &column.name);
        }
    }
    Ok(())
}

pub(crate) fn used_tables(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for constraint in viewer.catalog.with_derived_keys(table).constraints() {
        let used = match constraint.rule {
            Rule::Foreign(key) => key.parent,
            Rule::Key(index) if index.is_exclusion() => continue,
            Rule::Key(_) => table.oid,
            Rule::NotNull(_) | Rule::Check(_) | Rule::Trigger(_) => continue,
        };
        let Some(used) = viewer.access().own(used) else { continue };
        name_constraint(viewer.objects(), table, constraint.name, out);
        viewer.objects().name_table(used, out);
        out.end_row();
    }
    Ok(())
}
