//! Publications, with their tables and schemas.

use quorate_sql_bind::Style;
use quorate_sql_schema::{Class, ColumnId, Operation, Publication, Table};
use quorate_sql_types::{Array, Oid, Result, Type, Value};

use crate::definitions::Tree;
use crate::{Objects, Sink, Viewer, emit};

const PG_PUBLICATION_NAMESPACE: Oid = 6237;

pub(crate) fn publications(objects: Objects<'_>, out: &mut Sink<'_>) {
    for publication in objects.catalog.publications(objects.database) {
        emit!(
            out,
            oid = publication.oid,
            pubname = &publication.name,
            pubowner = publication.owner,
            puballtables = publication.has_all_tables,
            pubinsert = publication.operations.contains(&Operation::Insert),
            pubupdate = publication.operations.contains(&Operation::Update),
            pubdelete = publication.operations.contains(&Operation::Delete),
            pubtruncate = publication.operations.contains(&Operation::Truncate),
            pubviaroot = publication.is_via_root,
            pubgencols = if publication.has_generated_columns { b's' } else { b'n' },
        );
    }
}

pub(crate) fn schemas(objects: Objects<'_>, out: &mut Sink<'_>) {
    for publication in objects.catalog.publications(objects.database) {
        for entry in publication.schemas.iter().filter(|entry| objects.is_listed(entry.schema)) {
            emit!(out, oid = entry.oid, pnpubid = publication.oid, pnnspid = entry.schema);
        }
    }
}

/// The rows of `pg_depend` for published schemas, by which a parallel restore orders them.
pub(super) fn schema_dependencies(objects: Objects<'_>, out: &mut Sink<'_>) {
    for publication in objects.catalog.publications(objects.database) {
        for entry in publication.schemas.iter().filter(|entry| objects.is_listed(entry.schema)) {
            for (class, needed) in
                [(Class::Publication, publication.oid), (Class::Schema, entry.schema)]
            {
                emit!(
                    out,
                    classid = PG_PUBLICATION_NAMESPACE,
                    objid = entry.oid,
                    objsubid = 0,
                    refclassid = class,
                    refobjid = needed,
                    refobjsubid = 0,
                    deptype = b'a'
                );
            }
        }
    }
}

pub(crate) fn entries(_: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for entry in &table.publication_entries {
        emit!(
            out,
            oid = entry.oid,
            prpubid = entry.publication,
            prrelid = table.oid,
            prqual = entry
                .filter
                .as_ref()
                .map(|sql| Tree::with_texts(Tree::Filter.of(table, entry.publication), [sql])),
            prattrs = vector(&entry.columns),
        );
    }
    Ok(())
}

pub(crate) fn tables(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for publication in viewer
        .catalog
        .all_publications()
        .filter(|publication| publication.shows_table(viewer.catalog, table))
    {
        let printed = |tree: String| viewer.sql_text().expression(&tree, Style::Plain);
        emit!(
            out,
            pubname = &publication.name,
            schemaname = viewer.objects().schema_name(table.schema),
            tablename = &table.name,
            attnames = Vec::from_iter(
                publication.positions(table).iter().map(|at| &table.columns[*at].name)
            ),
            rowfilter = filter(publication, table).and_then(printed).transpose()?,
        );
    }
    Ok(())
}

/// `pg_get_publication_tables`.
pub(crate) fn published_tables(objects: Objects<'_>, arguments: &[Value]) -> Result<Value> {
    let names = if let [Value::Array(names)] = arguments { names.elements() } else { arguments };
    let types = [Type::OID, Type::OID, Type::INT2VECTOR, Type::PG_NODE_TREE];
    let mut rows = Vec::new();
    for name in names.iter().filter_map(Value::as_str) {
        let publication = objects.catalog.publication_named(objects.database, name)?;
        for table in publication.tables(objects.catalog) {
            let ids =
                Vec::from_iter(publication.positions(table).iter().map(|at| table.columns[*at].id));

            let fields = vec![
                Value::Oid(publication.oid),
                Value::Oid(table.oid),
                vector(&ids),
                filter(publication, table).into(),
            ];
            rows.push(Value::record(types, fields));
        }
    }
    Ok(Value::array(rows))
}

fn filter(publication: &Publication, table: &Table) -> Option<String> {
    publication.filter(table).map(|_| Tree::Filter.of(table, publication.oid))
}

fn vector(ids: &[ColumnId]) -> Value {
    match ids {
        [] => Value::Null,
        _ => Array::vector(ids.iter().copied().map(Value::from).collect()).into(),
    }
}
