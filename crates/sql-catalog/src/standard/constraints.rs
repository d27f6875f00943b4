//! Constraints, and the columns that they use.

use quorate_sql_bind::Style;
use quorate_sql_schema::{
    Deferral, ForeignKey, Index, IndexKind, Privileges, Relation, Rule, Table,
};
use quorate_sql_types::{Oid, Result};

use super::yes_no;
use crate::definitions::action_words;
use crate::{Sink, Viewer, emit, fill};

impl<'a> Viewer<'a> {
    fn name_constraint(self, table: &Table, name: &str, out: &mut Sink<'_>) {
        fill!(
            out,
            constraint_catalog = self.database_name(),
            constraint_schema = self.schema_name(table.schema),
            constraint_name = name
        );
    }

    /// The table, if the user may do more than read it.
    fn changeable(self, table: Oid) -> Option<&'a Relation> {
        self.relation(table).filter(|it| self.concerns(it, Privileges::SELECT))
    }

    fn own(self, table: Oid) -> Option<&'a Relation> {
        self.relation(table).filter(|it| self.rights().acts_as(it.owner()))
    }

    fn referenced(self, key: &ForeignKey) -> Option<(&'a Table, &'a Index)> {
        let Relation::Index(parent, place) = self.relation(key.index)? else { return None };
        Some((parent, &parent.indexes[*place]))
    }
}

pub(crate) fn table_constraints(
    viewer: Viewer<'_>,
    table: &Table,
    out: &mut Sink<'_>,
) -> Result<()> {
    let Some(relation) = viewer.changeable(table.oid) else { return Ok(()) };
    for it in viewer.catalog.with_derived_keys(table).constraints() {
        let kind = match it.rule {
            Rule::NotNull(_) | Rule::Check(_) => "CHECK",
            Rule::Foreign(_) => "FOREIGN KEY",
            Rule::Trigger(_) => continue,
            Rule::Key(index) if index.kind == IndexKind::Primary => "PRIMARY KEY",
            Rule::Key(index) => {
                fill!(out, nulls_distinct = yes_no(index.kind == IndexKind::Unique));
                "UNIQUE"
            }
        };
        viewer.name_constraint(table, it.name, out);
        viewer.name_table(relation, out);
        emit!(
            out,
            constraint_type = kind,
            is_deferrable = yes_no(it.rule.deferral().is_deferrable()),
            initially_deferred = yes_no(it.rule.deferral() == Deferral::InitiallyDeferred),
            enforced = yes_no(it.rule.is_enforced()),
        );
    }
    Ok(())
}

pub(crate) fn checks(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for it in table.constraints().take_while(|_| viewer.own(table.oid).is_some()) {
        match it.rule {
            Rule::NotNull(column) => {
                fill!(out, check_clause = format!("{} IS NOT NULL", column.name));
            }
            Rule::Check(check) => {
                fill!(out, check_clause = viewer.condition(table, check, Style::Plain)?);
            }
            Rule::Key(_) | Rule::Foreign(_) | Rule::Trigger(_) => continue,
        }
        viewer.name_constraint(table, it.name, out);
        out.end_row();
    }
    Ok(())
}

pub(crate) fn key_columns(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    let Some(relation) = viewer.relation(table.oid) else { return Ok(()) };
    for it in viewer
        .catalog
        .with_derived_keys(table)
        .constraints()
        .filter(|it| matches!(it.rule, Rule::Key(_) | Rule::Foreign(_)))
    {
        let columns =
            it.rule.columns(table).into_iter().map(|id| &table.columns[table.position_of(id)]);
        for (place, column) in
            columns.enumerate().filter(|(_, it)| viewer.shows_column(relation, it))
        {
            if let Rule::Foreign(key) = it.rule
                && let Some((parent, index)) = viewer.referenced(key)
            {
                let found = index
                    .positions()
                    .position(|it| parent.columns[it].id == key.parent_columns[place]);
                fill!(out, position_in_unique_constraint = found.map(|it| it + 1));
            }
            viewer.name_constraint(table, it.name, out);
            viewer.name_table(relation, out);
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
        .take_while(|_| viewer.changeable(table.oid).is_some())
    {
        if let Some((parent, index @ Index { constraint: Some(_), .. })) = viewer.referenced(key) {
            fill!(
                out,
                unique_constraint_catalog = viewer.database_name(),
                unique_constraint_schema = viewer.schema_name(parent.schema),
                unique_constraint_name = &index.name
            );
        }
        viewer.name_constraint(table, &key.name, out);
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
    for it in viewer.catalog.with_derived_keys(table).constraints() {
        let (used, ids) = match it.rule {
            Rule::Foreign(key) => (key.parent, key.parent_columns.clone()),
            rule => (table.oid, rule.columns(table)),
        };
        let Some(used) = viewer.own(used) else { continue };
        for column in used.columns().iter().filter(|it| ids.contains(&it.id)) {
            viewer.name_constraint(table, it.name, out);
            viewer.name_table(used, out);
            emit!(out, column_name = &column.name);
        }
    }
    Ok(())
}

pub(crate) fn used_tables(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for it in viewer.catalog.with_derived_keys(table).constraints() {
        let used = match it.rule {
            Rule::Foreign(key) => key.parent,
            Rule::Key(_) => table.oid,
            Rule::NotNull(_) | Rule::Check(_) | Rule::Trigger(_) => continue,
        };
        let Some(used) = viewer.own(used) else { continue };
        viewer.name_constraint(table, it.name, out);
        viewer.name_table(used, out);
        out.end_row();
    }
    Ok(())
}
