//! The one walk over all OIDs in a descriptor.
//!
//! It finds what each part needs, for DROP and `pg_depend`, and it renumbers the descriptor for a
//! restore. Each function destructures its struct without `..`, so a new field fails to compile
//! until it has a line here.

mod cluster;
mod partition;
mod policy;
mod routine;
mod search;
mod statistics;
mod user_type;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use quorate_sql_types::{BASE_LEVEL, CollationId, EnumValue, Oid, Record, Type, Value};

use crate::DependencyKind::{self, Automatic, Internal, Normal};
use crate::{Acl, AclItem, Address, Binding, Check, CollationBinding, Column, ColumnId, Composite};
use crate::{Constraint, NamedCollation, oids};
use crate::{DefaultAcl, ForeignKey, Generation, Identity, Index, IndexColumn};
use crate::{KeyExpression, KeySource, Literal, Materialized, Object, Part, PublicationEntry};
use crate::{Properties, Publication, PublishedSchema, ReplicaIdentity, Schema, Sequence};
use crate::{RoutineBinding, SessionDefault, StoredSql, Table, TypeBinding, View};

/// A need as the descriptor states it. Only the catalog can tell whether its target exists.
pub(crate) struct Reference {
    pub(crate) dependent: Part,
    pub(crate) needed: Needed,
    pub(crate) kind: DependencyKind,
}

pub(crate) enum Needed {
    /// An index appears here as a whole object.
    Address(Address),
    /// The extension with this name, in the object's database.
    Extension(String),
}

impl Object {
    /// Replaces each OID with the function's result, which must be even for an enum or a domain.
    pub fn renumber(&mut self, new_oid: &dyn Fn(Oid) -> Oid) {
        Walk::new(new_oid).object(self);
    }

    /// The format level that its newest function, type or extension needs.
    pub fn needed_level(&self) -> u32 {
        let mut walk = Walk::new(&|oid| oid);
        walk.object(&mut self.clone());
        walk.level
    }

    /// Objects that are certainly in its database. A constant can hold the OID of any other.
    pub fn certain_needs(&self) -> Vec<Oid> {
        let mut walk = Walk { skips_constants: true, ..Walk::new(&|oid| oid) };
        walk.object(&mut self.clone());
        walk.references.iter().filter_map(Reference::object).collect()
    }

    /// The OIDs that only its constants name. Those within arrays and rows are no dependencies.
    pub fn constant_oids(&self) -> BTreeSet<Oid> {
        let oids = RefCell::new(self.oids());
        let remove = |oid: Oid| {
            oids.borrow_mut().remove(&oid);
            oid
        };
        Walk { skips_constants: true, ..Walk::new(&remove) }.object(&mut self.clone());
        oids.into_inner()
    }

    /// Walks a copy, so that reading and renumbering share all their code.
    pub(crate) fn references(&self) -> Vec<Reference> {
        let mut walk = Walk::new(&|oid| oid);
        walk.object(&mut self.clone());
        walk.references
    }
}

impl Properties {
    /// As [`Object::renumber`].
    pub fn renumber(&mut self, new_oid: &dyn Fn(Oid) -> Oid) {
        Walk::new(new_oid).properties(self);
    }
}

impl StoredSql {
    /// The objects that it names. A constant can also be a number that names nothing.
    pub fn needed_objects(&self) -> Vec<Oid> {
        let mut walk = Walk::new(&|oid| oid);
        walk.sql(&mut self.clone());
        walk.references.iter().filter_map(Reference::object).collect()
    }
}

impl Reference {
    pub(crate) fn object(&self) -> Option<Oid> {
        if let Needed::Address(address) = self.needed { Some(address.object) } else { None }
    }
}

/// Whether values of this type can be the OIDs of a user's objects.
pub(crate) fn names_objects(ty: Type) -> bool {
    matches!(
        ty.leaf(),
        Type::REGCLASS
            | Type::REGTYPE
            | Type::REGNAMESPACE
            | Type::REGROLE
            | Type::REGCOLLATION
            | Type::REGCONFIG
            | Type::REGDICTIONARY
            | Type::REGPROC
            | Type::REGPROCEDURE
    )
}

/// Whether values of this type are, or list, text search configurations or dictionaries.
pub fn names_search_objects(ty: Type) -> bool {
    matches!(ty.leaf(), Type::REGCONFIG | Type::REGDICTIONARY)
}

/// The new number for a value of the type `alias`. A plain `oid` stays as it is.
pub(crate) fn renumbered_alias(oid: Oid, alias: Type, new_oid: &dyn Fn(Oid) -> Oid) -> Oid {
    match alias {
        Type::REGTYPE => Type::try_from(oid).map_or(oid, |named| named.renumbered(new_oid).oid()),
        _ if names_objects(alias) => new_oid(oid),
        _ => oid,
    }
}

/// The values of enums and row types name their types. Their forms in a key do not.
pub fn renumbered_value(value: &Value, new_oid: &dyn Fn(Oid) -> Oid) -> Value {
    renumbered_parts(value, Type::UNKNOWN, new_oid, &|oid, _| oid)
}

/// `alias` converts each OID inside the value, given its type.
pub(crate) fn renumbered_parts(
    value: &Value,
    ty: Type,
    new_oid: &dyn Fn(Oid) -> Oid,
    alias: &dyn Fn(Oid, Type) -> Oid,
) -> Value {
    let part = |(value, ty): (&Value, &Type)| renumbered_parts(value, *ty, new_oid, alias);
    match value {
        Value::Oid(oid) => Value::Oid(alias(*oid, ty.leaf())),
        Value::Enum(label) => {
            Value::Enum(EnumValue { ty: label.ty.renumbered(new_oid), ..label.clone() })
        }
        // This fails only for an array beyond today's limit of size, which an enum's cannot reach.
        Value::Array(array) => array
            .map(&|element| Ok(part((element, &ty))))
            .map_or_else(|_| value.clone(), Value::from),
        Value::Record(record) => Value::from(Record {
            ty: record.ty.renumbered(new_oid),
            names: record.names.clone(),
            types: record.types.iter().map(|ty| ty.renumbered(new_oid)).collect(),
            values: record.values.iter().zip(record.types.iter()).map(part).collect(),
        }),
        other => other.clone(),
    }
}

struct Walk<'a> {
    new_oid: &'a dyn Fn(Oid) -> Oid,
    /// The object that is being walked, and the part that has the next references.
    at: Address,
    references: Vec<Reference>,
    skips_constants: bool,
    /// The format level that the newest function, type or extension so far needs.
    level: u32,
}

impl<'a> Walk<'a> {
    fn new(new_oid: &'a dyn Fn(Oid) -> Oid) -> Self {
        Self {
            new_oid,
            at: Address::of(0),
            references: Vec::new(),
            skips_constants: false,
            level: BASE_LEVEL,
        }
    }

    /// For OIDs that imply no dependency: those of the parts themselves, and of roles.
    fn renumber<'o>(&self, oids: impl IntoIterator<Item = &'o mut Oid>) {
        oids.into_iter().for_each(|oid| *oid = (self.new_oid)(*oid));
    }

    fn needs(&mut self, needed: Address, kind: DependencyKind) {
        let needed = Needed::Address(needed);
        self.references.push(Reference { dependent: self.at.part, needed, kind });
    }

    /// Renumbers an OID, and notes that the present part needs that object.
    fn needs_object(&mut self, oid: &mut Oid, kind: DependencyKind) {
        self.renumber([&mut *oid]);
        self.needs(Address::of(*oid), kind);
    }

    /// These columns, or the whole relation if there are none.
    fn needs_columns(&mut self, relation: Oid, columns: &[ColumnId], kind: DependencyKind) {
        let whole = Address::of(relation);
        columns.iter().for_each(|id| self.needs(whole.with(Part::Column(*id)), kind));
        if columns.is_empty() {
            self.needs(whole, kind);
        }
    }

    fn needs_level(&mut self, level: u32) {
        self.level = self.level.max(level);
    }

    fn needs_type(&mut self, ty: &mut Type) {
        *ty = ty.renumbered(self.new_oid);
        self.needs_level(ty.since_level());
        Address::of_type(*ty).into_iter().for_each(|needed| self.needs(needed, Normal));
        ty.extension().into_iter().for_each(|name| self.needs_extension(name));
    }

    fn needs_extension(&mut self, name: &str) {
        let needed = Needed::Extension(name.into());
        self.references.push(Reference { dependent: self.at.part, needed, kind: Normal });
    }

    fn needs_collation(&mut self, id: &mut CollationId) {
        if id.0 >= oids::FIRST_FREE {
            self.needs_object(&mut id.0, Normal);
        }
    }

    /// Moves on to a part that exists only for another part of the same object.
    fn internal_part(&mut self, part: Part, of: Part) {
        self.at.part = part;
        self.needs(self.at.with(of), Internal);
    }

    /// Begins an object of a schema.
    fn header(&mut self, oid: &mut Oid, schema: &mut Oid, owner: &mut Oid) {
        self.renumber([&mut *oid, owner]);
        self.at = Address::of(*oid);
        self.needs_object(schema, Normal);
    }

    fn row_type(&mut self) {
        self.internal_part(Part::RowType, Part::Whole);
        self.internal_part(Part::ArrayType, Part::RowType);
    }

    fn object(&mut self, object: &mut Object) {
        match object {
            Object::Database(database) => self.database(Arc::make_mut(database)),
            Object::Role(role) => self.role(Arc::make_mut(role)),
            Object::Schema(schema) => {
                let Schema { oid, database, name: _, owner, named_roles } = Arc::make_mut(schema);
                self.renumber([oid, owner].into_iter().chain(database).chain(named_roles));
            }
            Object::Table(table) => self.table(Arc::make_mut(table)),
            Object::View(view) => self.view(Arc::make_mut(view)),
            Object::Sequence(sequence) => self.sequence(Arc::make_mut(sequence)),
            Object::Enum(definition) => self.enum_type(Arc::make_mut(definition)),
            Object::StatisticsObject(statistics) => self.statistics(Arc::make_mut(statistics)),
            Object::Domain(domain) => self.domain(Arc::make_mut(domain)),
            Object::RangeType(own) => self.range_type(Arc::make_mut(own)),
            Object::Composite(composite) => self.composite(Arc::make_mut(composite)),
            Object::Publication(publication) => self.publication(Arc::make_mut(publication)),
            Object::Routine(routine) => self.routine(Arc::make_mut(routine)),
            Object::Cast(cast) => self.cast(Arc::make_mut(cast)),
            Object::SearchConfiguration(own) => self.search_configuration(Arc::make_mut(own)),
            Object::SearchDictionary(own) => self.search_dictionary(Arc::make_mut(own)),
            Object::NamedCollation(collation) => {
                let NamedCollation { oid, schema, owner, name: _, locale: _ } =
                    Arc::make_mut(collation);
                self.header(oid, schema, owner);
            }
            Object::Properties(properties) => self.properties(Arc::make_mut(properties)),
            Object::Settings(_) | Object::Statistics(_) => {}
            // No copy has these, so they keep their numbers.
            Object::XminTracking(_) | Object::ZoneVersion(_) => self.needs_level(4),
        }
    }

    fn table(&mut self, table: &mut Table) {
        let ids = Vec::from_iter(table.columns.iter().map(|column| column.id));
        #[rustfmt::skip]
        let Table {
            policies, has_row_security: _, forces_row_security: _,
            oid, schema, owner, columns, indexes, checks, foreign_keys, replica_identity,
            publication_entries, materialized, triggers, partition_key, partition,
            name: _, last_column: _, is_unlogged: _, on_commit: _, options: _, storage: _,
            valid_from: _, known_recoveries: _,
        } = table;
        self.header(oid, schema, owner);
        self.row_type();
        if let Some(Materialized { query, is_populated: _ }) = materialized {
            self.internal_part(Part::Rule, Part::Whole);
            self.sql(query);
        }
        columns.iter_mut().for_each(|column| self.column(column));
        publication_entries.iter_mut().for_each(|entry| self.publication_entry(entry));
        policies.iter_mut().for_each(|policy| self.policy(policy));
        checks.iter_mut().for_each(|check| self.check(check));
        foreign_keys.iter_mut().for_each(|key| self.foreign_key(key));
        indexes.iter_mut().for_each(|index| self.index(index, &ids));
        triggers.iter_mut().for_each(|trigger| self.trigger(trigger));
        partition_key.iter_mut().for_each(|key| self.partition_key(key));
        partition.iter_mut().for_each(|partition| self.partition(partition));
        if let ReplicaIdentity::Index(index) = replica_identity {
            self.renumber([index]);
        }
    }

    fn column(&mut self, column: &mut Column) {
        #[rustfmt::skip]
        let Column {
            id, ty, not_null, default, identity, generation, collation, missing,
            statistics_target: _, tuning: _,
            name: _, typmod: _,
        } = column;
        self.at.part = Part::Column(*id);
        self.needs_type(ty);
        collation.iter_mut().for_each(|id| self.needs_collation(id));
        *missing = renumbered_value(missing, self.new_oid);
        // The sequence depends on the column, and not the other way round.
        if let Some(Identity { sequence, generated: _ }) = identity {
            self.renumber([sequence]);
        }
        if let Some(default) = default {
            self.at.part = Part::Default(*id);
            self.needs_columns(self.at.object, &[*id], Automatic);
            self.sql(default);
        }
        if let Some(Generation { expression, columns, is_virtual: _ }) = generation {
            self.internal_part(Part::Default(*id), Part::Column(*id));
            columns.iter().for_each(|id| self.needs(self.at.with(Part::Column(*id)), Normal));
            self.sql(expression);
        }
        if let Some(Constraint { oid, name: _, is_unvalidated: _, no_inherit: _ }) = not_null {
            self.constraint(oid, &[*id]);
        }
    }

    /// Begins a constraint, which goes with any of these columns.
    fn constraint(&mut self, oid: &mut Oid, columns: &[ColumnId]) {
        self.renumber([&mut *oid]);
        self.at.part = Part::Constraint(*oid);
        self.needs_columns(self.at.object, columns, Automatic);
    }

    fn check(&mut self, check: &mut Check) {
        let Check {
            oid,
            condition,
            columns,
            name: _,
            is_valid: _,
            no_inherit: _,
            is_unenforced: _,
        } = check;
        self.constraint(oid, columns);
        self.sql(condition);
    }

    fn foreign_key(&mut self, key: &mut ForeignKey) {
        #[rustfmt::skip]
        let ForeignKey {
            oid, columns, parent, parent_columns, index,
            name: _, is_match_full: _, on_update: _, on_delete: _, cleared: _, deferral: _,
            is_valid: _, on_child: _, on_parent: _, is_unenforced: _,
        } = key;
        self.constraint(oid, columns);
        self.renumber([&mut *parent, &mut *index]);
        self.needs_columns(*parent, parent_columns, Normal);
        self.needs(Address { object: *parent, part: Part::Index(*index) }, Normal);
    }

    /// `ids` has the ID of the table's column at each position.
    fn index(&mut self, index: &mut Index, ids: &[ColumnId]) {
        let positions = index.positions().chain(index.included.iter().copied());
        let mut used = Vec::from_iter(positions.filter_map(|position| ids.get(position).copied()));
        #[rustfmt::skip]
        let Index {
            oid, constraint, columns, predicate, reads,
            included: _, name: _, kind: _, deferral: _, method: _, options: _, storage: _,
            valid_from: _, state: _, is_readable: _, says_nulls_not_distinct: _, is_clustered: _,
        } = index;
        let has_only_expressions = used.is_empty();
        used.extend_from_slice(reads);
        self.renumber([&mut *oid]);
        if let Some(constraint) = constraint {
            self.constraint(constraint, &used);
            self.internal_part(Part::Index(*oid), Part::Constraint(*constraint));
        } else {
            self.at.part = Part::Index(*oid);
            self.needs_columns(self.at.object, &used, Automatic);
            if has_only_expressions {
                self.needs(Address::of(self.at.object), Automatic);
            }
        }
        self.key_columns(columns);
        predicate.iter_mut().for_each(|sql| self.sql(sql));
    }

    fn key_columns(&mut self, columns: &mut [IndexColumn]) {
        for column in columns {
            if let Some(extension) = column.listed_class().and_then(|class| class.extension) {
                self.needs_extension(extension);
            }
            #[rustfmt::skip]
            let IndexColumn {
                source, collation, exclusion: _,
                order: _, class: _, class_oid: _, class_options: _, key_collation: _,
            } = column;
            collation.iter_mut().for_each(|id| self.needs_collation(id));
            if let KeySource::Expression(expression) = source {
                let KeyExpression { sql, ty, collation, typmod: _, name: _, statistics_target: _ } =
                    &mut **expression;
                collation.iter_mut().for_each(|id| self.needs_collation(id));
                *ty = ty.renumbered(self.new_oid);
                self.sql(sql);
            }
        }
    }

    fn publication_entry(&mut self, entry: &mut PublicationEntry) {
        let PublicationEntry { oid, publication, columns, filter } = entry;
        self.renumber([&mut *oid]);
        self.at.part = Part::PublicationEntry(*oid);
        self.needs_object(publication, Automatic);
        self.needs(self.at.with(Part::Whole), Automatic);
        let filtered = filter.iter().flat_map(|sql| &sql.row).map(|column| &column.id);
        for id in columns.iter().chain(filtered) {
            self.needs(self.at.with(Part::Column(*id)), Normal);
        }
        filter.iter_mut().for_each(|sql| self.sql(sql));
    }

    fn view(
        &mut self,
        View { oid, schema, owner, columns, query, triggers, name: _, options: _ }: &mut View,
    ) {
        self.header(oid, schema, owner);
        self.row_type();
        self.internal_part(Part::Rule, Part::Whole);
        self.sql(query);
        triggers.iter_mut().for_each(|trigger| self.trigger(trigger));
        columns.iter_mut().for_each(|column| self.column(column));
    }

    fn sequence(&mut self, sequence: &mut Sequence) {
        #[rustfmt::skip]
        let Sequence {
            oid, schema, owner, owned_by,
            name: _, ty: _, start: _, increment: _, min: _, max: _, cache: _, cycles: _,
            is_unlogged: _, storage: _,
        } = sequence;
        self.header(oid, schema, owner);
        if let Some(column) = owned_by {
            self.renumber([&mut column.table]);
            self.needs((*column).into(), Automatic);
        }
    }

    /// Here the relation exists for the type, and not the other way round.
    fn composite(&mut self, composite: &mut Composite) {
        let Composite { oid, schema, owner, columns, name: _, last_column: _ } = composite;
        self.renumber([&mut *oid, owner]);
        self.at = Address { object: *oid, part: Part::RowType };
        self.needs_object(schema, Normal);
        self.internal_part(Part::Whole, Part::RowType);
        self.internal_part(Part::ArrayType, Part::RowType);
        columns.iter_mut().for_each(|column| self.column(column));
    }

    fn publication(&mut self, publication: &mut Publication) {
        #[rustfmt::skip]
        let Publication {
            oid, database, owner, schemas,
            name: _, has_all_tables: _, operations: _, has_generated_columns: _, is_via_root: _,
        } = publication;
        self.renumber([oid, database, owner]);
        // The entry of a dropped schema stays, so it is no dependency.
        schemas.iter_mut().for_each(|PublishedSchema { oid, schema }| self.renumber([oid, schema]));
    }

    fn sql(&mut self, sql: &mut StoredSql) {
        #[rustfmt::skip]
        let StoredSql {
            bindings, types, literals, user_types, extensions, keys, collations, row_types,
            routines, casts, function_level,
            text: _, row: _, default_collation: _, key_names: _, routine_name: _,
        } = sql;
        self.needs_level(function_level.unwrap_or(BASE_LEVEL));
        if self.skips_constants {
            literals.clear();
            bindings.retain(|binding| !binding.columns.is_empty());
        }
        for CollationBinding { id, name: _ } in collations {
            self.needs_collation(id);
        }
        for RoutineBinding { oid, name: _, arguments: _, output: _ } in routines {
            self.needs_object(oid, Normal);
        }
        casts.iter_mut().for_each(|oid| self.needs_object(oid, Normal));
        self.renumber(keys.iter_mut());
        for Binding { oid, columns, name: _, schema: _, names: _ } in bindings {
            self.renumber([&mut *oid]);
            self.needs_columns(*oid, columns, Normal);
            // One of the relations has the key. The other addresses name nothing.
            for key in keys.iter() {
                self.needs(Address { object: *oid, part: Part::Constraint(*key) }, Normal);
            }
        }
        for Binding { oid, columns, name: _, schema: _, names: _ } in row_types {
            self.renumber([&mut *oid]);
            match &columns[..] {
                [] => self.needs(Address { object: *oid, part: Part::RowType }, Normal),
                read => self.needs_columns(*oid, read, Normal),
            }
        }
        for TypeBinding { ty, name: _ } in types {
            *ty = ty.renumbered(self.new_oid);
        }
        user_types.iter_mut().for_each(|oid| self.type_oid(oid));
        literals.iter_mut().for_each(|literal| self.literal(literal));
        literals.sort_by(|a, b| a.key().cmp(&b.key()));
        extensions.iter().for_each(|name| self.needs_extension(name));
    }

    fn type_oid(&mut self, oid: &mut Oid) {
        if let Ok(mut ty) = Type::try_from(*oid) {
            self.needs_type(&mut ty);
            *oid = ty.oid();
        }
    }

    fn literal(&mut self, Literal { ty, value, text: _, typmod: _ }: &mut Literal) {
        // As in PostgreSQL, the elements of an array are no dependencies.
        match (ty.base(), value.as_oid()) {
            (Type::REGCONFIG | Type::REGDICTIONARY, Some(mut oid)) => {
                self.needs_search_object(&mut oid);
            }
            (Type::REGTYPE, Some(mut oid)) => self.type_oid(&mut oid),
            (
                Type::REGNAMESPACE | Type::REGCOLLATION | Type::REGPROC | Type::REGPROCEDURE,
                Some(mut oid),
            ) => self.needs_object(&mut oid, Normal),
            _ => {}
        }
        let new_oid = self.new_oid;
        *value = renumbered_parts(value, *ty, new_oid, &|oid, alias| {
            renumbered_alias(oid, alias, new_oid)
        });
        *ty = ty.renumbered(new_oid);
    }

    fn properties(&mut self, properties: &mut Properties) {
        let Properties { object, acl, column_acls, comments, default_acls, settings } = properties;
        self.renumber([object]);
        acl.iter_mut().chain(column_acls.values_mut()).for_each(|acl| self.acl(acl));
        for SessionDefault { database, name, value } in settings {
            self.renumber(database);
            self.setting(name, value);
        }
        for DefaultAcl { oid, creator, acl, kind: _ } in default_acls {
            self.renumber([oid, creator]);
            self.acl(acl);
        }
        for (mut part, comment) in take(comments) {
            match &mut part {
                Part::Index(oid)
                | Part::Constraint(oid)
                | Part::Extension(oid)
                | Part::Trigger(oid)
                | Part::Policy(oid)
                | Part::PublicationEntry(oid) => self.renumber([oid]),
                Part::Whole | Part::Column(_) | Part::Default(_) => {}
                Part::Rule | Part::RowType | Part::ArrayType => {}
            }
            comments.insert(part, comment);
        }
    }

    fn acl(&self, Acl(items): &mut Acl) {
        for AclItem { grantee, grantor, privileges: _, grantable: _ } in items {
            self.renumber([grantee, grantor]);
        }
    }
}
