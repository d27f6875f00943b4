//! Views.

use std::sync::Arc;

use quorate_sql_bind::{Purpose, describe_view};
use quorate_sql_exec::Host;
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ast::ExprKind;
use quorate_sql_parser::ddl::{CreateView, Persistence, ValueSource};
use quorate_sql_schema::{
    Catalog, Column, NamedCollation, Object, Relation, StoredSql, TableLock, View, Wait,
};
use quorate_sql_types::Result;

use crate::errors::wrong_kind;
use crate::names::{creation_schema, reserve_relation_name, try_reserve_relation_name};
use crate::parameters::{Holder, storage_options};
use crate::parts::{Statement, Writer};
use crate::table::{bind_table_expression, columns_of_query, position_of};
use crate::types::stored_values::{columns_of, reshape_stored_values};
use crate::types::use_type;

pub(crate) async fn create_view(statement: &mut Statement<'_>, create: &CreateView) -> Result<()> {
    let (query, results) = statement
        .writer
        .locks
        .bind_stored(statement.host, |scope| describe_view(&create.query, scope))
        .await?;
    if create.columns.len() > results.len() {
        return Err(error!(
            SYNTAX_ERROR,
            "the view has more column names than its query has columns"
        ));
    }
    let mut columns = columns_of_query(&results, &create.columns)?;
    let options = storage_options(Holder::View, &create.parameters)?;
    let mut persistence = create.persistence;
    if persistence == Persistence::Unlogged {
        return Err(error!(SYNTAX_ERROR, "a view stores no rows, so UNLOGGED does not apply"));
    }
    if persistence == Persistence::Permanent && reads_temporary(statement.catalog(), &query) {
        persistence = Persistence::Temporary;
        statement.notices.notify(format!(
            "view \"{}\" uses a temporary object, so it is temporary too",
            create.name.name
        ));
    }
    let schema = creation_schema(&mut statement.writer, &create.name, persistence).await?;
    let name = create.name.name.clone();
    let (oid, owner) = if create.or_replace
        && !try_reserve_relation_name(statement.locks(), schema, &name).await?
    {
        let schema = statement.catalog().schema(schema).map(|schema| schema.name.clone());
        let exact = QualifiedName { schema, ..create.name.clone() };
        let old = statement.locks().open(&exact, TableLock::AccessExclusive, Wait::Block).await?;
        let Relation::View(old) = old else { return Err(wrong_kind(&old, "view")) };
        check_replacement(&old.columns, &columns)?;
        for (column, former) in columns.iter_mut().zip(&old.columns) {
            column.default.clone_from(&former.default);
        }
        (old.oid, old.owner)
    } else {
        reserve_relation_name(statement.locks(), schema, &name).await?;
        (statement.writer.new_oid().await?, statement.user())
    };
    for column in &columns {
        use_type(&mut statement.writer, column.ty, oid).await?;
    }
    // A new definition can add columns.
    let mut former = columns_of(statement.catalog(), [oid]);
    former.retain(|_, ids| ids.len() < columns.len());
    let triggers =
        statement.catalog().relation(oid).map(Relation::triggers).unwrap_or_default().to_vec();
    statement.writer.put(Object::View(
        View { oid, schema, name, owner, columns, query, options, triggers }.into(),
    ));
    reshape_stored_values(statement, former).await
}

pub(crate) async fn set_view_default(
    writer: &mut Writer<'_>,
    host: &mut dyn Host,
    mut view: Arc<View>,
    name: &str,
    source: Option<&ValueSource>,
) -> Result<()> {
    let table = view.as_table();
    let position = position_of(&table, name)?;
    let column = &table.columns[position];
    Arc::make_mut(&mut view).columns[position].default = match source {
        Some(ValueSource::Default(default))
            if default.tree.kind != ExprKind::Null || column.ty.is_domain() =>
        {
            let described =
                bind_table_expression(writer, host, &table, default, Purpose::Default(column))
                    .await?;
            Some(described.sql)
        }
        Some(ValueSource::Default(_)) | None => None,
        Some(_) => return Err(wrong_kind(&Relation::View(view), "table")),
    };
    writer.put(Object::View(view));
    Ok(())
}

pub(crate) fn reads_temporary(catalog: &Catalog, query: &StoredSql) -> bool {
    let mut relations = query.bindings.iter().filter_map(|binding| catalog.relation(binding.oid));
    relations.any(|relation| catalog.is_temporary(relation.schema()))
}

/// Other views may use the old columns, so a new definition can only add some at the end.
fn check_replacement(old: &[Column], new: &[Column]) -> Result<()> {
    if new.len() < old.len() {
        return Err(error!(INVALID_TABLE_DEFINITION, "cannot drop columns from view"));
    }
    for (old, new) in old.iter().zip(new) {
        let name = &old.name;
        if *name != new.name {
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "cannot change name of view column \"{name}\" to \"{}\"", new.name
            ));
        }
        if old.ty == new.ty && has_other_collation(old, new) {
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "cannot change collation of view column \"{name}\""
            ));
        }
        if (old.ty, old.typmod) != (new.ty, new.typmod) {
            let [from, to] = [old, new].map(|column| column.typmod.format(column.ty));
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "cannot change data type of view column \"{name}\" from {from} to {to}"
            ));
        }
    }
    Ok(())
}

/// Views of format level 1 have not recorded collations, but those all had the order of bytes.
fn has_other_collation(old: &Column, new: &Column) -> bool {
    let is_of_level_1 =
        new.collation.is_none_or(|id| NamedCollation::name_at_level_1(id).is_some());
    old.collation != new.collation && !(old.collation.is_none() && is_of_level_1)
}
