//! `pg_depend`, by which pg_dump orders objects, and ORMs find the sequence of a column.

use std::collections::BTreeSet;

use quorate_sql_schema::{ColumnId, Index, Relation, Rule, StoredSql, Table, oids};
use quorate_sql_types::Oid;

use super::{Address, class, part_oid};
use crate::{Sink, Viewer, emit, fill};

/// The values of `deptype`.
#[derive(Clone, Copy)]
enum Kind {
    /// Dropping the needed object takes CASCADE.
    Normal = b'n' as isize,
    /// The dependent goes with it.
    Automatic = b'a' as isize,
    /// The dependent is a part of it.
    Internal = b'i' as isize,
}

struct Edges<'a, 'b> {
    viewer: Viewer<'a>,
    out: &'a mut Sink<'b>,
}

pub(crate) fn all(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    let candidates = viewer.candidates(out);
    let mut edges = Edges { viewer, out };
    candidates.into_iter().for_each(|relation| edges.of_relation(relation));
    for it in viewer.enums() {
        let own = Address::of(class::TYPE, it.oid);
        edges.add(own, Address::of(class::SCHEMA, it.schema), Kind::Normal);
        if let Some(array) = it.ty().array() {
            edges.add(Address::of(class::TYPE, array.oid()), own, Kind::Internal);
        }
    }
    for it in viewer.extensions() {
        edges.add(
            Address::of(class::EXTENSION, it.oid),
            Address::of(class::SCHEMA, it.schema),
            Kind::Normal,
        );
    }
}

impl Edges<'_, '_> {
    fn of_relation(&mut self, relation: &Relation) {
        let own = Address::column(relation.oid(), 0);
        match relation {
            Relation::Index(..) | Relation::Virtual(_) => return,
            Relation::Table(table) => self.of_table(table),
            Relation::View(_) => {}
            Relation::Sequence(sequence) => {
                if let Some(column) = sequence.owned_by {
                    let kind = if self.viewer.is_identity(sequence) {
                        Kind::Internal
                    } else {
                        Kind::Automatic
                    };
                    self.add(own, Address::column(column.table, column.column), kind);
                }
            }
        }
        if let Some(query) = relation.query() {
            let rule = Address::of(class::RULE, part_oid(relation.oid(), 0));
            self.add(rule, own, Kind::Internal);
            self.on_sql(rule, query);
        }
        self.add(own, Address::of(class::SCHEMA, relation.schema()), Kind::Normal);
        for column in relation.columns() {
            self.add(
                Address { column: column.id, ..own },
                Address::of(class::TYPE, column.ty.oid()),
                Kind::Normal,
            );
        }
    }

    fn of_table(&mut self, table: &Table) {
        for column in &table.columns {
            let Some(sql) = column.stored_sql() else { continue };
            let own = Address::of(class::DEFAULT, part_oid(table.oid, column.id));
            let kind = if column.generation.is_some() { Kind::Internal } else { Kind::Automatic };
            self.add(own, Address::column(table.oid, column.id), kind);
            sql.row
                .iter()
                .for_each(|it| self.add(own, Address::column(table.oid, it.id), Kind::Normal));
            self.on_sql(own, sql);
        }
        for it in table.constraints() {
            let own = Address::of(class::CONSTRAINT, it.oid);
            self.on_columns(own, table.oid, &it.rule.columns(table), Kind::Automatic);
            match it.rule {
                Rule::NotNull(_) => {}
                Rule::Check(check) => self.on_sql(own, &check.condition),
                Rule::Key(index) => self.add(Address::column(index.oid, 0), own, Kind::Internal),
                Rule::Foreign(key) => {
                    self.on_columns(own, key.parent, &key.parent_columns, Kind::Normal);
                    self.add(own, Address::column(key.index, 0), Kind::Normal);
                }
            }
        }
        table
            .indexes
            .iter()
            .filter(|it| it.constraint.is_none())
            .for_each(|it| self.of_index(table, it));
    }

    fn of_index(&mut self, table: &Table, index: &Index) {
        let own = Address::column(index.oid, 0);
        let used = (0..table.columns.len()).filter(|position| index.uses(table, *position));
        self.on_columns(
            own,
            table.oid,
            &Vec::from_iter(used.map(|it| table.columns[it].id)),
            Kind::Automatic,
        );
        index.stored_sql().for_each(|sql| self.on_sql(own, sql));
    }

    fn on_sql(&mut self, dependent: Address, sql: &StoredSql) {
        let mut needed =
            BTreeSet::from_iter(sql.bindings.iter().flat_map(|it| addresses(it.oid, &it.columns)));
        let Viewer { catalog, path, .. } = self.viewer;
        let is_local = |oid: &Oid| catalog.database_with(*oid) == Some(path.database);
        needed.extend(sql.needed_enums().filter(is_local).map(|oid| Address::of(class::TYPE, oid)));
        needed.extend(
            sql.needed_schemas().filter(is_local).map(|oid| Address::of(class::SCHEMA, oid)),
        );
        needed.extend(sql.keys.iter().map(|oid| Address::of(class::CONSTRAINT, *oid)));
        let extensions =
            self.viewer.extensions().iter().filter(|it| sql.extensions.contains(&it.name));
        needed.extend(extensions.map(|it| Address::of(class::EXTENSION, it.oid)));
        needed.into_iter().for_each(|it| self.add(dependent, it, Kind::Normal));
    }

    fn on_columns(&mut self, dependent: Address, relation: Oid, columns: &[ColumnId], kind: Kind) {
        addresses(relation, columns).for_each(|it| self.add(dependent, it, kind));
    }

    /// As in PostgreSQL, built-in objects have no rows, since nothing can drop them.
    fn add(&mut self, dependent: Address, needed: Address, kind: Kind) {
        if needed.object >= oids::FIRST_FREE
            || needed == Address::of(class::SCHEMA, oids::FIRST_PUBLIC)
        {
            fill!(
                self.out,
                classid = dependent.class,
                objid = dependent.object,
                objsubid = dependent.column
            );
            emit!(
                self.out,
                refclassid = needed.class,
                refobjid = needed.object,
                refobjsubid = needed.column,
                deptype = kind as u8
            );
        }
    }
}

/// These columns, or else the whole relation.
fn addresses(relation: Oid, columns: &[ColumnId]) -> impl Iterator<Item = Address> {
    let columns = if columns.is_empty() { &[0] } else { columns };
    columns.iter().map(move |id| Address::column(relation, *id))
}
