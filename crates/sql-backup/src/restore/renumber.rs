//! Visits every OID in a descriptor. A new field with an OID or a type needs a line here.

use std::mem::take;
use std::sync::Arc;

use quorate_sql_schema::{
    Column, KeySource, Object, Part, Properties, ReplicaIdentity, StoredSql, Table,
};
use quorate_sql_types::{EnumValue, Oid, Type, Value};

/// Replaces each OID with the function's result, which must be even for an enum.
#[derive(Clone, Copy)]
pub(super) struct Renumbering<'a>(pub(super) &'a dyn Fn(Oid) -> Oid);

/// Whether values of this type can be the OIDs of a user's objects.
pub(super) fn names_objects(ty: Type) -> bool {
    matches!(
        ty.element().unwrap_or(ty),
        Type::REGCLASS | Type::REGTYPE | Type::REGNAMESPACE | Type::REGROLE
    )
}

impl Renumbering<'_> {
    pub(super) fn object(self, object: &mut Object) {
        match object {
            Object::Database(it) => {
                let it = Arc::make_mut(it);
                self.all([&mut it.oid, &mut it.owner]);
                it.extensions.iter_mut().for_each(|it| self.all([&mut it.oid, &mut it.schema]));
            }
            Object::Role(it) => {
                let it = Arc::make_mut(it);
                self.all([&mut it.oid]);
                it.memberships
                    .iter_mut()
                    .for_each(|it| self.all([&mut it.oid, &mut it.group, &mut it.grantor]));
            }
            Object::Schema(it) => {
                let it = Arc::make_mut(it);
                self.all([&mut it.oid, &mut it.owner]);
                self.all(&mut it.database);
            }
            Object::Table(it) => self.table(Arc::make_mut(it)),
            Object::View(it) => {
                let it = Arc::make_mut(it);
                self.all([&mut it.oid, &mut it.schema, &mut it.owner]);
                it.columns.iter_mut().for_each(|column| self.column(column));
                self.sql(&mut it.query);
            }
            Object::Sequence(it) => {
                let it = Arc::make_mut(it);
                self.all([&mut it.oid, &mut it.schema, &mut it.owner]);
                self.all(it.owned_by.as_mut().map(|column| &mut column.table));
            }
            Object::Enum(it) => {
                let it = Arc::make_mut(it);
                self.all([&mut it.oid, &mut it.schema, &mut it.owner]);
                self.all(it.labels.iter_mut().map(|label| &mut label.oid));
            }
            Object::Publication(it) => {
                let it = Arc::make_mut(it);
                self.all([&mut it.oid, &mut it.database, &mut it.owner]);
                it.schemas.iter_mut().for_each(|it| self.all([&mut it.oid, &mut it.schema]));
            }
            Object::Properties(it) => self.properties(Arc::make_mut(it)),
            Object::Statistics(_) | Object::Settings(_) => {}
        }
    }

    fn all<'o>(self, oids: impl IntoIterator<Item = &'o mut Oid>) {
        oids.into_iter().for_each(|oid| *oid = self.0(*oid));
    }

    fn table(self, table: &mut Table) {
        self.all([&mut table.oid, &mut table.schema, &mut table.owner]);
        table.columns.iter_mut().for_each(|column| self.column(column));
        table.materialized.iter_mut().for_each(|it| self.sql(&mut it.query));
        for index in &mut table.indexes {
            self.all([&mut index.oid]);
            self.all(&mut index.constraint);
            index.predicate.iter_mut().for_each(|sql| self.sql(sql));
            for part in &mut index.columns {
                if let KeySource::Expression(expression) = &mut part.source {
                    expression.ty = self.ty(expression.ty);
                    self.sql(&mut expression.sql);
                }
            }
        }
        for check in &mut table.checks {
            self.all([&mut check.oid]);
            self.sql(&mut check.condition);
        }
        if let ReplicaIdentity::Index(index) = &mut table.replica_identity {
            self.all([index]);
        }
        for listing in &mut table.listings {
            self.all([&mut listing.oid, &mut listing.publication]);
            listing.filter.iter_mut().for_each(|sql| self.sql(sql));
        }
        for key in &mut table.foreign_keys {
            self.all([&mut key.oid, &mut key.parent, &mut key.index]);
        }
    }

    fn column(self, column: &mut Column) {
        column.missing = self.value(&column.missing);
        column.ty = self.ty(column.ty);
        self.all(column.not_null.as_mut().map(|it| &mut it.oid));
        self.all(column.identity.as_mut().map(|it| &mut it.sequence));
        column.default.iter_mut().for_each(|sql| self.sql(sql));
        column.generation.iter_mut().for_each(|it| self.sql(&mut it.expression));
    }

    fn sql(self, sql: &mut StoredSql) {
        self.all(sql.bindings.iter_mut().map(|binding| &mut binding.oid));
        self.all(sql.enums.iter_mut().chain(&mut sql.keys));
        sql.types.iter_mut().for_each(|binding| binding.ty = self.ty(binding.ty));
        // Enums keep their order, so the literals stay sorted.
        for literal in &mut sql.literals {
            let ty = literal.ty.element().unwrap_or(literal.ty);
            literal.ty = self.ty(literal.ty);
            literal.value = each_element(&literal.value, &|value| match *value {
                Value::Oid(oid) if ty == Type::REGTYPE => {
                    Value::Oid(Type::try_from(oid).map_or(oid, |it| self.ty(it).oid()))
                }
                Value::Oid(oid) if names_objects(ty) => Value::Oid(self.0(oid)),
                _ => self.value(value),
            });
        }
    }

    pub(super) fn properties(self, properties: &mut Properties) {
        let Properties { object, acl, column_acls, comments, default_acls, settings } = properties;
        self.all([object]);
        settings.iter_mut().for_each(|setting| self.all(&mut setting.database));
        default_acls.iter_mut().for_each(|it| self.all([&mut it.oid, &mut it.creator]));
        let defaults = default_acls.iter_mut().map(|it| &mut it.acl);
        for acl in acl.iter_mut().chain(column_acls.values_mut()).chain(defaults) {
            acl.0.iter_mut().for_each(|item| self.all([&mut item.grantee, &mut item.grantor]));
        }
        for (mut part, comment) in take(comments) {
            match &mut part {
                Part::Index(oid) | Part::Constraint(oid) | Part::Extension(oid) => self.all([oid]),
                Part::Whole | Part::Column(_) => {}
            }
            comments.insert(part, comment);
        }
    }

    pub(super) fn ty(self, ty: Type) -> Type {
        let Some(element) = ty.enum_oid().map(self.0).map(Type::of_enum) else { return ty };
        element.array().filter(|_| ty.is_array()).unwrap_or(element)
    }

    /// The value of an enum names its type. Its form in a key does not.
    pub(super) fn value(self, value: &Value) -> Value {
        each_element(value, &|value| match value {
            Value::Enum(label) => Value::Enum(EnumValue { ty: self.ty(label.ty), ..label.clone() }),
            other => other.clone(),
        })
    }
}

fn each_element(value: &Value, convert: &dyn Fn(&Value) -> Value) -> Value {
    match value {
        Value::Array(array)
            if array.elements().iter().any(|it| matches!(it, Value::Enum(_) | Value::Oid(_))) =>
        {
            array.map(&|element| Ok(convert(element))).expect("the array keeps its size").into()
        }
        other => convert(other),
    }
}
