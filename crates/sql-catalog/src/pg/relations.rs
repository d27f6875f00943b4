//! One row for each relation.

use quorate_sql_bind::{Style, view_column_origins};
use quorate_sql_schema::{Relation, Table, View, part_oid};
use quorate_sql_types::{Oid, Result, Type};

use super::columns;
use crate::definitions::Tree;
use crate::fixed::access_method;
use crate::{Objects, Sink, Viewer, emit, fill};

pub(crate) fn class(viewer: Viewer<'_>, relation: &Relation, out: &mut Sink<'_>) -> Result<()> {
    let (kind, method, options): (_, _, &[String]) = match relation {
        Relation::Table(table) if table.is_partitioned() => (b'p', "", &table.options),
        Relation::Table(table) if table.materialized.is_none() => (b'r', "heap", &table.options),
        Relation::Table(table) => (b'm', "heap", &table.options),
        Relation::Index(table, place) => (
            if table.is_partitioned() { b'I' } else { b'i' },
            table.indexes[*place].declared_method().name(),
            &table.indexes[*place].options,
        ),
        Relation::Sequence(_) => (b'S', "", &[]),
        Relation::Composite(_) => (b'c', "", &[]),
        Relation::View(view) => (b'v', "", &view.options),
        Relation::Virtual(table) if table.is_view => (b'v', "", &[]),
        Relation::Virtual(_) => (b'r', "heap", &[]),
    };
    fill!(
        out,
        reltuples = -1.0_f32,
        relreplident = b'n',
        relhastriggers = !relation.triggers().is_empty()
    );
    if let Relation::Table(table) = relation {
        fill!(
            out,
            reltuples = viewer.catalog.row_count(table).map_or(-1.0, |rows| rows as f32),
            relhasindex = !table.indexes.is_empty(),
            reltoastrelid = table.toast_oid().unwrap_or(0),
            relchecks = table.checks.len(),
            relpartbound = table.parent().map(|_| Tree::Bound.of(table, 0)),
            relrowsecurity = table.has_row_security,
            relforcerowsecurity = table.forces_row_security,
            relhastriggers = has_triggers(viewer.objects(), table),
            relreplident = table.replica_identity.letter(),
        );
    }
    emit!(
        out,
        oid = relation.oid(),
        relname = relation.name(),
        relnamespace = relation.schema(),
        reltype = relation.row_type().map_or(0, Type::oid),
        relowner = relation.owner(),
        relfilenode = storage(relation).unwrap_or(0),
        relam = access_method(method),
        relpersistence = persistence(viewer.objects(), relation),
        relkind = kind,
        relispartition = relation.parent().is_some(),
        relhassubclass = !viewer.objects().partitions_of(relation).is_empty(),
        relnatts = columns::count(relation),
        relhasrules = matches!(kind, b'v' | b'm'),
        relispopulated =
            viewer.catalog.table(relation.oid()).is_none_or(|table| table.is_populated()),
        relacl = (kind != b'c').then(|| viewer.objects().stored_acl(relation.oid())),
        reloptions =
            Vec::from_iter(options.iter().filter(|own| !own.starts_with(Table::TOAST_PREFIX))),
    );
    if let Relation::Table(table) = relation {
        super::tuning::toast_class(table, out);
    }
    Ok(())
}

/// No storage has this bit in its number.
const PRIMARY_KEY_FILE: Oid = quorate_sql_types::DRAWN_OIDS_END;

/// Stands for the number of a file: TRUNCATE and rewrites change it.
pub(crate) fn storage(relation: &Relation) -> Option<Oid> {
    match relation {
        Relation::Table(table) | Relation::Index(table, _) if table.is_partitioned() => None,
        Relation::Table(table) => Some(table.storage.0),
        Relation::Sequence(sequence) => Some(sequence.storage.0),
        // A primary key has no entries apart from the rows.
        Relation::Index(table, place) if table.indexes[*place].is_primary() => {
            Some(table.storage.0 | PRIMARY_KEY_FILE)
        }
        Relation::Index(table, place) => Some(table.indexes[*place].storage.0),
        Relation::Virtual(table) if !table.is_view => Some(relation.oid()),
        _ => None,
    }
}

fn persistence(objects: Objects<'_>, relation: &Relation) -> u8 {
    match relation {
        _ if objects.catalog.is_temporary(relation.schema()) => b't',
        Relation::Table(table) | Relation::Index(table, _) if table.is_unlogged => b'u',
        Relation::Sequence(sequence) if sequence.is_unlogged => b'u',
        _ => b'p',
    }
}

/// PostgreSQL enforces foreign keys with triggers, so its tools look for them only in such tables.
fn has_triggers(objects: Objects<'_>, table: &Table) -> bool {
    !table.triggers.is_empty()
        || !table.foreign_keys.is_empty()
        || table.indexes.iter().any(|index| index.deferral.is_deferrable())
        || objects.catalog.references_to(table.oid).next().is_some()
        || objects
            .catalog
            .ancestors(table)
            .any(|above| objects.catalog.references_to(above.oid).next().is_some())
}

pub(crate) fn summary(viewer: Viewer<'_>, relation: &Relation, out: &mut Sink<'_>) -> Result<()> {
    let (schema, name) = (viewer.objects().schema_name(relation.schema()), relation.name());
    let table = viewer.catalog.table(relation.oid());
    match (&*out.scan.table.name, relation.noun(), table) {
        ("pg_tables", "table", _) => emit!(
            out,
            schemaname = schema,
            tablename = name,
            tableowner = viewer.objects().role_name(relation.owner()),
            hasindexes = table.is_some_and(|table| !table.indexes.is_empty()),
            hasrules = false,
            hastriggers = table.is_some_and(|table| has_triggers(viewer.objects(), table)),
            rowsecurity = table.is_some_and(|table| table.has_row_security),
        ),
        ("pg_views", "view", _) => emit!(
            out,
            schemaname = schema,
            viewname = name,
            viewowner = viewer.objects().role_name(relation.owner()),
            definition = viewer.sql_text().view_definition(relation.oid(), Style::Plain)?,
        ),
        ("pg_matviews", "materialized view", Some(table)) => emit!(
            out,
            schemaname = schema,
            matviewname = name,
            matviewowner = viewer.objects().role_name(table.owner),
            hasindexes = !table.indexes.is_empty(),
            ispopulated = table.is_populated(),
            definition = viewer.sql_text().view_definition(table.oid, Style::Plain)?,
        ),
        ("pg_indexes", _, Some(table)) => {
            for index in &table.indexes {
                emit!(
                    out,
                    schemaname = schema,
                    tablename = name,
                    indexname = &index.name,
                    indexdef = viewer.sql_text().index_definition(index.oid, 0, Style::Plain)?
                );
            }
        }
        _ => {}
    }
    Ok(())
}

pub(crate) fn sequence(viewer: Viewer<'_>, relation: &Relation, out: &mut Sink<'_>) -> Result<()> {
    let Relation::Sequence(sequence) = relation else { return Ok(()) };
    if out.scan.table.is_view && viewer.access().is_foreign_temporary(sequence.schema) {
        return Ok(());
    }
    fill!(
        out,
        seqrelid = sequence.oid,
        seqtypid = sequence.ty,
        seqstart = sequence.start,
        seqincrement = sequence.increment
    );
    fill!(
        out,
        seqmax = sequence.max,
        seqmin = sequence.min,
        seqcache = sequence.cache,
        seqcycle = sequence.cycles
    );
    fill!(
        out,
        data_type = sequence.ty,
        start_value = sequence.start,
        increment_by = sequence.increment
    );
    fill!(
        out,
        max_value = sequence.max,
        min_value = sequence.min,
        cache_size = sequence.cache,
        cycle = sequence.cycles
    );
    emit!(
        out,
        schemaname = viewer.objects().schema_name(sequence.schema),
        sequencename = &sequence.name,
        sequenceowner = viewer.objects().role_name(sequence.owner),
        // The session replaces the OID with what it reads from the counter.
        last_value = sequence.oid,
    );
    Ok(())
}

/// The dependencies of a view belong to its rule.
pub(crate) fn rule(viewer: Viewer<'_>, relation: &Relation, out: &mut Sink<'_>) -> Result<()> {
    let materialized = viewer.catalog.table(relation.oid()).and_then(|table| table.as_view());
    let view: &View = match (relation, &materialized) {
        (Relation::View(view), _) => view,
        (_, Some(view)) => view,
        _ => return Ok(()),
    };
    fill!(out, oid = part_oid(relation.oid(), 0), rulename = "_RETURN", ev_class = relation.oid());
    fill!(out, ev_type = b'1', ev_enabled = b'O', is_instead = true, ev_qual = "<>");
    emit!(out, ev_action = query_tree(viewer, view)?);
    Ok(())
}

/// The parts of PostgreSQL's tree that tools read: the relations of a view, and the source of each
/// column. PostgREST finds the keys of views by them.
fn query_tree(viewer: Viewer<'_>, view: &View) -> Result<String> {
    let list = |nodes: Vec<String>| match nodes.is_empty() {
        true => "<>".to_owned(),
        false => format!("({})", nodes.join(" ")),
    };
    let relations = view.query.bindings.iter();
    let relations = relations.map(|named| format!("{{RANGETBLENTRY :relid {}}}", named.oid));
    let origins = view_column_origins(view, &viewer.sql_text().scope())?;
    let targets = origins.iter().zip(1..).map(|(origin, number)| {
        let (table, column) = origin.map_or((0, 0), |origin| (origin.table, origin.column));
        format!("{{TARGETENTRY :resno {number} :resorigtbl {table} :resorigcol {column}}}")
    });
    let (relations, targets) = (list(relations.collect()), list(targets.collect()));
    Ok(format!("({{QUERY :rtable {relations} :targetList {targets}}})"))
}
