//! Publications, with their tables and schemas.

use quorate_sql_bind::Style;
use quorate_sql_schema::{Class, ColumnId, Operation, Publication, Table};
use quorate_sql_types::{Array, Oid, Result, Type, Value};

use crate::definitions::Tree;
use crate::{Sink, Viewer, emit};

const PG_PUBLICATION_NAMESPACE: Oid = 6237;

pub(crate) fn publications(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for it in viewer.catalog.publications(viewer.path.database) {
        emit!(
            out,
            oid = it.oid,
            pubname = &it.name,
            pubowner = it.owner,
            puballtables = it.has_all_tables,
            pubinsert = it.operations.contains(&Operation::Insert),
            pubupdate = it.operations.contains(&Operation::Update),
            pubdelete = it.operations.contains(&Operation::Delete),
            pubtruncate = it.operations.contains(&Operation::Truncate),
            pubviaroot = it.is_via_root,
            pubgencols = if it.has_generated_columns { b's' } else { b'n' },
        );
    }
}

pub(crate) fn schemas(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for publication in viewer.catalog.publications(viewer.path.database) {
        for it in publication.schemas.iter().filter(|it| viewer.is_listed(it.schema)) {
            emit!(out, oid = it.oid, pnpubid = publication.oid, pnnspid = it.schema);
        }
    }
}

/// The rows of `pg_depend` for published schemas, by which a parallel restore orders them.
pub(super) fn schema_dependencies(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for publication in viewer.catalog.publications(viewer.path.database) {
        for entry in publication.schemas.iter().filter(|entry| viewer.is_listed(entry.schema)) {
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

pub(crate) fn listings(_: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for it in &table.listings {
        emit!(
            out,
            oid = it.oid,
            prpubid = it.publication,
            prrelid = table.oid,
            prqual = it.filter.as_ref().map(|_| Tree::Filter.of(table, it.publication)),
            prattrs = vector(&it.columns),
        );
    }
    Ok(())
}

pub(crate) fn tables(viewer: Viewer<'_>, table: &Table, out: &mut Sink<'_>) -> Result<()> {
    for it in viewer.catalog.all_publications().filter(|it| it.shows_table(viewer.catalog, table)) {
        let printed = |tree: String| viewer.expression(&tree, Style::Plain);
        emit!(
            out,
            pubname = &it.name,
            schemaname = viewer.schema_name(table.schema),
            tablename = &table.name,
            attnames =
                Vec::from_iter(it.positions(table).iter().map(|at| &table.columns[*at].name)),
            rowfilter = filter(it, table).and_then(printed).transpose()?,
        );
    }
    Ok(())
}

impl Viewer<'_> {
    /// `pg_get_publication_tables`.
    pub(crate) fn published_tables(self, arguments: &[Value]) -> Result<Value> {
        let names =
            if let [Value::Array(names)] = arguments { names.elements() } else { arguments };
        let (types, mut rows) =
            ([Type::OID, Type::OID, Type::INT2VECTOR, Type::PG_NODE_TREE], Vec::new());
        for name in names.iter().filter_map(Value::as_str) {
            let it = self.catalog.publication_named(self.path.database, name)?;
            for table in it.tables(self.catalog) {
                let ids =
                    Vec::from_iter(it.positions(table).iter().map(|at| table.columns[*at].id));
                let [publication, relation] = [it.oid, table.oid].map(Value::Oid);
                let fields = vec![publication, relation, vector(&ids), filter(it, table).into()];
                rows.push(Value::record(types, fields));
            }
        }
        Ok(Value::array(rows))
    }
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
