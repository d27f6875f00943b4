//! `tableoid`, `ctid`, `xmin` and `xmax`, for the uses in which they act as in PostgreSQL.
//!
//! A stored row does not know the ID of its transaction. So `xmin` can only tell whether a row has
//! changed (`sql-store/src/xmin.rs`), and `xmax` only whether an upsert has updated.

use quorate_sql_functions::CallShape;
use quorate_sql_parser::ast::{self, ExprKind, QualifiedName};
use quorate_sql_plan::expr::{Expr, Op, Var};
use quorate_sql_schema::{Catalog, Privileges, Relation, RoutineKind, SystemColumn};
use quorate_sql_types::{Oid, Result, SqlError, Type, Value};

use crate::layout::Term;
use crate::lookup::Lookup;
use crate::names::{Clause, Entry, EntryKind, Names};
use crate::print::Printing;
use crate::{Binder, Column, unsupported};

/// The variables from which the system columns of an entry follow.
#[derive(Clone, Copy, Default)]
pub(crate) struct Handles {
    /// `None` unless the row is stored.
    pub(crate) own: Option<Var>,
    /// In the RETURNING of INSERT: that of the row which ON CONFLICT has updated, or NULL.
    pub(crate) replaced: Option<Var>,
}

impl Handles {
    pub(crate) fn of_stored_row(handle: Var) -> Self {
        Self { own: Some(handle), replaced: None }
    }
}

/// Texts that are stored with a lower format level prefer a function of the row to a system column.
const COLUMN_FIRST_LEVEL: u32 = 3;

fn prefers_functions(lookup: &Lookup<'_>) -> bool {
    lookup.stored().is_some_and(|sql| sql.function_level < Some(COLUMN_FIRST_LEVEL))
}

/// Whether `table.name` calls a function, although a system column has that name. It does so only in a text
/// that an earlier release has stored, whose meaning must not change.
pub(crate) fn means_function(
    binder: &mut Binder<'_>,
    table: Option<&QualifiedName>,
    name: &str,
) -> Result<bool> {
    let Some(table) = table.filter(|_| name != "tableoid") else { return Ok(false) };
    let row_type = [binder.text.names.entry(&binder.lookup, table)?.whole_type()];
    let function = QualifiedName { database: None, schema: None, name: name.into(), position: 0 };
    let call = CallShape::positional(&row_type);
    if matches!(binder.lookup.find_routine(&function, call, RoutineKind::Function), Ok(None)) {
        return Ok(false);
    }
    binder.lookup.note_level(COLUMN_FIRST_LEVEL);
    Ok(prefers_functions(&binder.lookup))
}

/// Binds `(t).name` and `(t.*).name`. `None` unless `t` is a table, and `name` one of its system columns.
pub(crate) fn bind_system_field(
    binder: &mut Binder<'_>,
    record: &ast::Expr,
    name: &str,
) -> Result<Option<Expr>> {
    if !SystemColumn::NAMES.contains(&name) || prefers_functions(&binder.lookup) {
        return Ok(None);
    }
    let (names, position) = (&binder.text.names, record.position);
    let is_column =
        |name| names.levels().iter().any(|level| !matches!(level.column(name, 0), Ok(None)));
    let table = match &record.kind {
        ExprKind::Star(Some(table)) => QualifiedName::clone(table),
        ExprKind::Column(None, table) if !is_column(table) => {
            QualifiedName { database: None, schema: None, name: table.clone(), position }
        }
        _ => return Ok(None),
    };
    let is_stored_row = |entry: &Entry<'_>| {
        entry.table_oid.is_some() && entry.columns.iter().all(|column| column.name != name)
    };
    let variable = binder.text.variables.get().map(|variables| variables.named(&[&table.name]));
    if matches!(variable, Some(Ok(Some(_))))
        || !names.find_entry(&binder.lookup, &table)?.is_some_and(is_stored_row)
    {
        return Ok(None);
    }
    binder.lookup.note_level(COLUMN_FIRST_LEVEL);
    Ok(bind_system_column(binder, Some(&table), name, position)?.map(|column| column.expr))
}

/// `None` if the reference means no table.
pub(crate) fn bind_system_column<'a>(
    binder: &mut Binder<'a>,
    table: Option<&QualifiedName>,
    name: &str,
    position: u32,
) -> Result<Option<Column<'a>>> {
    let entry = binder.text.names.only_table(&binder.lookup, table, name, position)?;
    let Some(entry @ &Entry { table_oid: Some(oid), range, .. }) = entry else { return Ok(None) };
    let mut value = if name == "tableoid" {
        tableoid_value(&binder.lookup, &binder.text.names, entry, oid)?
    } else {
        version_value(&binder.lookup, &binder.printer, entry, name)
            .ok_or_else(|| refusal(name, position))?
    };
    // A `tableoid` can show the partition key, a `ctid` shows the primary key, and an `xmin` the
    // changes of any column.
    for column in &entry.present.as_ref().unwrap_or(&entry.columns).clone() {
        binder.rights.need_on(column, Privileges::SELECT);
    }
    binder.plan.reads_system_columns |=
        value.any(&|part| matches!(part.op, Op::System(_) | Op::LeafOid(_)));
    if name == "xmin" && matches!(value.op, Op::System(_)) {
        binder.plan.xmin_tables.push(root_of(binder.lookup.catalog(), oid));
    }
    binder.printer.show(|out| out.attach(&mut value, Term::Name(range, name.into())));
    Ok(Some(Column::new(name.to_owned(), value)))
}

/// `tableoid`. For a partitioned table, the row's handle leads to its leaf.
fn tableoid_value(
    lookup: &Lookup<'_>,
    names: &Names<'_>,
    entry: &Entry<'_>,
    oid: Oid,
) -> Result<Expr> {
    let layout = match entry.kind {
        EntryKind::Table(table) => lookup.catalog().partition_layout(table),
        _ => None,
    };
    // Each leaf binds its own copies of checks and generated columns.
    let is_copied = matches!(
        names.levels()[0].clause,
        Clause::OfRow("check constraints" | "column generation expressions")
    );
    match (layout, entry.handles.own) {
        (Some(layout), Some(handle)) => {
            Ok(Expr::new(Op::LeafOid(layout), vec![Expr::var(handle, Type::BYTEA)], Type::OID))
        }
        (Some(_), None) if !is_copied => {
            Err(SqlError::unsupported("tableoid of a partitioned table in this place"))
        }
        _ => Ok(entry.if_present(Expr::constant(Value::Oid(oid), Type::OID))),
    }
}

/// The columns that describe a version of a row. `None` if this place cannot have the column.
fn version_value(
    lookup: &Lookup<'_>,
    printer: &Printing<'_>,
    entry: &Entry<'_>,
    name: &str,
) -> Option<Expr> {
    let xid = |number| Expr::constant(Value::Oid(number), Type::XID);
    match name {
        // Any change of a definition raises the version, and ends this plan.
        "xmin" if matches!(entry.relation, Some(Relation::Virtual(_))) => {
            Some(entry.if_present(xid(lookup.catalog().version().committed as u32)))
        }
        "ctid" => Some(Expr::system_column(SystemColumn::Ctid, entry.handles.own?)),
        "xmin" => {
            let column = match lookup
                .catalog()
                .xmin_tracking(root_of(lookup.catalog(), entry.table_oid?))
            {
                Some(tracking) => SystemColumn::TrackedXmin { block_start: tracking.block_start },
                None => SystemColumn::Xmin,
            };
            Some(Expr::system_column(column, entry.handles.own?))
        }
        "xmax" if printer.is_active() => Some(xid(0)),
        "xmax" => {
            let is_new = Expr::var(entry.handles.replaced?, Type::BYTEA).test(Op::IsNull);
            let own = Expr::system_column(SystemColumn::Xmin, entry.handles.own?);
            Some(Expr::new(Op::Case, vec![is_new, xid(0), own], Type::XID))
        }
        _ => None,
    }
}

/// A row has the same `xmin` in its partition and in all parents.
fn root_of(catalog: &Catalog, table: Oid) -> Oid {
    let root = catalog.table(table).and_then(|table| catalog.ancestors(table).last());
    root.map_or(table, |root| root.oid)
}

fn refusal(name: &str, position: u32) -> SqlError {
    let error = unsupported(format_args!("system column \"{name}\" in this place"), position);
    if name == "xmax" { error.with_hint("Only the RETURNING of INSERT has it.") } else { error }
}
