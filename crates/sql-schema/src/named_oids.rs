//! The new OIDs in a copy, for the values of types such as `regclass`. PostgreSQL calls these types
//! aliases of `oid`.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use quorate_sql_types::{Notice, Oid, SqlError, SqlState, Type, Value, work};

use crate::namesakes::{Namesakes, nameable_objects};
use crate::references::{names_objects, names_search_objects, renumbered_alias, renumbered_parts};
use crate::{
    Address, Catalog, ColumnId, KeySource, ListBound, Object, PartitionBound, PartitionStrategy,
    RangeBound, RangeLimit, StoredSql, Table, oids,
};

/// How the values that name objects change in a copy.
#[derive(Default)]
pub struct NamedOids {
    /// One to one, so that the values of a unique key stay distinct.
    changes: BTreeMap<Oid, Oid>,
    /// Values of these aliases keep their numbers.
    kept: BTreeSet<Type>,
    /// The numbers that cannot keep their meaning, each with the reason.
    lost_objects: BTreeMap<Oid, String>,
    lost_roles: BTreeMap<Oid, String>,
    /// For each table, about its first value that has lost its meaning.
    losses: Mutex<BTreeMap<Oid, String>>,
}

/// The places in a copy where a value no longer names its object. Each has one clause.
#[derive(Default)]
pub struct UnmatchedOids(pub Vec<String>);

impl UnmatchedOids {
    /// The error if there are any, and the user has not allowed them. `action` follows "cannot".
    pub fn refusal(&self, action: &str) -> Option<SqlError> {
        let (first, others) = self.0.split_first()?;
        let message = format!("cannot {action}: {first}");
        let error = SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message);
        if others.is_empty() {
            return Some(error);
        }
        Some(error.with_detail(format!("Likewise, {}.", others.join("; "))))
    }

    /// For a user who has allowed them.
    pub fn warnings(&self) -> impl Iterator<Item = Notice> {
        self.0.iter().map(|clause| Notice::warning(SqlState::WARNING, clause.clone()))
    }
}

impl NamedOids {
    /// The objects still have their former numbers, as in `source`. `target` already has their copies.
    pub fn new(
        objects: &[Object],
        source: &Catalog,
        target: &Catalog,
        new_oid: &dyn Fn(Oid) -> Oid,
    ) -> Self {
        let tables = || {
            objects.iter().filter_map(|object| match object {
                Object::Table(table) => Some(&**table),
                _ => None,
            })
        };
        let columns = tables().flat_map(|table| &table.columns);
        let types = columns.map(|column| column.ty).chain(tables().flat_map(types_of_bounds));
        let stored = BTreeSet::from_iter(types.flat_map(|ty| aliases_in(ty, source)));
        let mut numbers = Self::default();
        if stored.is_empty() {
            return numbers;
        }
        numbers.kept.extend(tables().flat_map(|table| needed_by_number(table, source)));
        let copied = BTreeSet::from_iter(objects.iter().flat_map(Object::oids));
        let changed = |old: Oid| Some((old, new_oid(old))).filter(|(old, new)| old != new);
        // A row can name any role, also if no descriptor does.
        numbers.changes.extend(source.roles().filter_map(|role| changed(role.oid)));
        if objects.iter().any(|object| matches!(object, Object::Database(_))) {
            numbers.changes.extend(copied.iter().copied().filter_map(changed));
            numbers.changes = one_to_one(numbers.changes);
        } else if let Some(database) = tables().find_map(|table| source.database_with(table.oid)) {
            let namesakes = Namesakes { source, target, database: new_oid(database) };
            let copy_of = |old| copied.contains(&old).then(|| new_oid(old));
            numbers.match_names(database, &namesakes, &copy_of);
        }
        if stored.contains(&Type::REGROLE) {
            numbers.find_lost_roles(source, target, new_oid);
        }
        numbers
    }

    /// A single table arrives among other objects than it has left. As in a dump, its values follow
    /// the names. So a copy beside the original names that original.
    fn match_names(
        &mut self,
        database: Oid,
        namesakes: &Namesakes<'_>,
        copy_of: &dyn Fn(Oid) -> Option<Oid>,
    ) {
        let Namesakes { source, target, database: destination } = *namesakes;
        let former = nameable_objects(source, database);
        let present = nameable_objects(target, destination);
        for &old in &former {
            match namesakes.of(old).or_else(|| copy_of(old).filter(|new| present.contains(new))) {
                Some(new) => self.changes.extend((old != new).then_some((old, new))),
                None => {
                    let reason = format!("{} is missing", describe(source, old));
                    self.lost_objects.insert(old, reason);
                }
            }
        }
        for &number in present.difference(&former) {
            self.lost_objects.insert(number, gains_meaning(target, number));
        }
    }

    fn find_lost_roles(
        &mut self,
        source: &Catalog,
        target: &Catalog,
        new_oid: &dyn Fn(Oid) -> Oid,
    ) {
        for role in source.roles().filter(|role| role.oid >= oids::FIRST_FREE) {
            if target.role(new_oid(role.oid)).is_none_or(|own| own.name != role.name) {
                self.lost_roles.insert(role.oid, format!("role {} is missing", role.name));
            }
        }
        for number in target.roles().map(|role| role.oid).filter(|oid| *oid >= oids::FIRST_FREE) {
            if source.role(number).is_none() && !self.changes.contains_key(&number) {
                self.lost_roles.insert(number, gains_meaning(target, number));
            }
        }
    }

    /// Whether every value keeps its number and its meaning.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.lost_objects.is_empty() && self.lost_roles.is_empty()
    }

    /// Whether values of this type, which belongs to this catalog, can name objects.
    pub fn concern(ty: Type, catalog: &Catalog) -> bool {
        !aliases_in(ty, catalog).is_empty()
    }

    /// The numbers of the plain type `oid` in a value, its elements and its fields.
    pub fn plain_oids_in(value: &Value, ty: Type) -> Vec<Oid> {
        let found = RefCell::new(Vec::new());
        renumbered_parts(value, ty, &|oid| oid, &|oid, alias| {
            found.borrow_mut().extend((alias == Type::OID).then_some(oid));
            oid
        });
        found.into_inner()
    }

    /// Returns whether this value of the table has changed.
    pub fn renumber(&self, value: &mut Value, ty: Type, table: &Table) -> bool {
        let has_changed = Cell::new(false);
        if names_objects(ty) || ty.leaf().is_composite() {
            *value = renumbered_parts(value, ty, &|oid| oid, &|old, alias| {
                let new = self.new_number(old, alias).unwrap_or_else(|reason| {
                    work::lock(&self.losses).entry(table.oid).or_insert_with(|| {
                        format!(
                            "a value of type {alias} in table \"{}\" loses its meaning, because \
                             {reason}",
                            table.name
                        )
                    });
                    old
                });
                has_changed.set(has_changed.get() || new != old);
                new
            });
        }
        has_changed.get()
    }

    /// The error says why no number has the former meaning.
    fn new_number(&self, old: Oid, alias: Type) -> Result<Oid, &str> {
        let lost = match alias {
            Type::REGROLE => self.lost_roles.get(&old),
            Type::REGTYPE => {
                let definition = Type::try_from(old).ok().and_then(Type::definition);
                definition.and_then(|oid| self.lost_objects.get(&oid))
            }
            _ => self.lost_objects.get(&old).filter(|_| names_objects(alias)),
        };
        let new = renumbered_alias(old, alias, &|old| *self.changes.get(&old).unwrap_or(&old));
        match lost {
            Some(reason) => Err(reason),
            None if new != old && self.kept.contains(&alias) => Err(
                "its object has a new OID, but a key, check or generated column may need the former",
            ),
            None => Ok(new),
        }
    }

    /// The tables in which a renumbered value now names another object, or none.
    pub fn unmatched(&self) -> UnmatchedOids {
        UnmatchedOids(work::lock(&self.losses).values().cloned().collect())
    }

    /// Whether new OIDs could put a row outside its partition of this table. Only the rows can tell.
    pub fn may_misplace_rows(table: &Table, catalog: &Catalog) -> bool {
        let Some(key) = &table.partition_key else { return false };
        let is_plain = key.stored_sql().next().is_none();
        if is_plain && key.strategy != PartitionStrategy::Range {
            return false;
        }
        let used = (0..table.columns.len()).filter(|position| key.uses(table, *position));
        let mut types =
            used.map(|position| table.columns[position].ty).chain(types_of_bounds(table));
        types.any(|ty| !aliases_in(ty, catalog).is_empty())
            || key.stored_sql().any(has_alias_constant)
    }

    /// Only the parent knows the types of a partition's bound.
    pub fn renumber_bound(&self, table: &mut Table, catalog: &Catalog) {
        let Some(mut partition) = table.partition.clone() else { return };
        let Some(parent) = catalog.table(partition.parent) else { return };
        let Some(key) = &parent.partition_key else { return };
        let types = key.columns.iter().map(|part| part.ty(parent)).cycle();
        match &mut partition.bound {
            PartitionBound::Default | PartitionBound::Hash(_) => {}
            PartitionBound::List(ListBound { values }) => {
                for (value, ty) in values.iter_mut().zip(types) {
                    self.renumber(value, ty, table);
                }
            }
            PartitionBound::Range(RangeBound { from, to }) => {
                for (limit, ty) in from.iter_mut().chain(to).zip(types) {
                    if let RangeLimit::Value(value) = limit {
                        self.renumber(value, ty, table);
                    }
                }
            }
        }
        table.partition = Some(partition);
    }
}

/// With its schema.
fn describe(catalog: &Catalog, oid: Oid) -> String {
    let database = catalog.database_with(oid).unwrap_or(0);
    let path = catalog.search_path(database, oids::FIRST_ROLE, "", &[]);
    catalog.describe(&path, Address::of(oid)).unwrap_or_default()
}

fn gains_meaning(target: &Catalog, number: Oid) -> String {
    format!("{number} was the OID of a dropped object, and now names {}", describe(target, number))
}

/// A row can still have the OID of a dropped object, and in another cluster a restored object can get
/// that number. Such a value takes a number that the copy has freed.
fn one_to_one(mut changes: BTreeMap<Oid, Oid>) -> BTreeMap<Oid, Oid> {
    let mut former = BTreeMap::from_iter(changes.iter().map(|(old, new)| (*new, *old)));
    let taken = Vec::from_iter(former.keys().copied().filter(|new| !changes.contains_key(new)));
    for oid in taken {
        let mut free = oid;
        while let Some(earlier) = former.remove(&free) {
            free = earlier;
        }
        changes.insert(oid, free);
    }
    changes
}

/// The types of the values in the bounds of its partitions.
fn types_of_bounds(table: &Table) -> impl Iterator<Item = Type> {
    table.partition_key.iter().flat_map(|key| &key.columns).map(|part| part.ty(table))
}

/// A constant of `regclass` is a binding without columns.
fn has_alias_constant(sql: &StoredSql) -> bool {
    sql.literals.iter().any(|literal| names_objects(literal.ty))
        || sql.bindings.iter().any(|binding| binding.columns.is_empty())
}

/// The aliases whose numbers may decide about a row's partition, or about a constraint.
fn needed_by_number(table: &Table, source: &Catalog) -> BTreeSet<Type> {
    let type_of = |column: &ColumnId| table.columns[table.position_of(*column)].ty;
    let (mut needed, mut suspected) = (Vec::new(), Vec::new());
    if let Some(key) = &table.partition_key {
        let used = (0..table.columns.len()).filter(|position| key.uses(table, *position));
        let types = used.map(|position| table.columns[position].ty);
        let is_plain = key.columns.iter().all(|part| matches!(part.source, KeySource::Column(_)));
        match key.strategy {
            PartitionStrategy::List if is_plain => {}
            // The OIDs of text search objects keep their order, but not those of all others.
            PartitionStrategy::Range if is_plain => suspected.extend(types),
            _ => {
                needed.extend(types);
                // Constants and routines follow the new OIDs. Without them, the key casts a plain number.
                if !key.stored_sql().any(|sql| has_alias_constant(sql) || source.names_routine(sql))
                {
                    needed.extend(types_of_bounds(table));
                }
            }
        }
    }
    for key in &table.foreign_keys {
        let Some(parent) = source.table(key.parent) else { continue };
        for (own, referenced) in key.columns.iter().map(type_of).zip(&key.parent_columns) {
            let referenced = parent.columns[parent.position_of(*referenced)].ty;
            if own.leaf() != referenced.leaf() {
                needed.extend([own, referenced]);
            }
        }
    }
    let is_number =
        |ty: Type| matches!(ty.leaf(), Type::OID | Type::INT4 | Type::INT8 | Type::NUMERIC);
    for check in
        table.checks.iter().filter(|check| check.columns.iter().map(type_of).any(is_number))
    {
        suspected.extend(check.columns.iter().map(type_of));
    }
    for column in &table.columns {
        if let Some(generation) = &column.generation {
            suspected.extend(generation.columns.iter().map(type_of).chain([column.ty]));
        }
    }

    // A suspicion does not suffice for text search objects: without them, no indexed row could change.
    let aliases = |types: Vec<Type>| types.into_iter().flat_map(|ty| aliases_in(ty, source));
    aliases(needed)
        .chain(aliases(suspected).filter(|alias| !names_search_objects(*alias)))
        .collect()
}

/// The aliases in a type, its elements and its fields.
fn aliases_in(ty: Type, catalog: &Catalog) -> BTreeSet<Type> {
    let (mut aliases, mut seen, mut open) = (BTreeSet::new(), BTreeSet::new(), vec![ty]);
    while let Some(leaf) = open.pop().map(Type::leaf) {
        if names_objects(leaf) {
            aliases.insert(leaf);
        } else if leaf.is_composite()
            && seen.insert(leaf)
            && let Some(row) = leaf.definition().and_then(|oid| catalog.relation(oid))
        {
            open.extend(row.columns().iter().map(|column| column.ty));
        }
    }
    aliases
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oid_of_a_dropped_object_makes_way_for_a_restored_one() {
        let changes =
            one_to_one(BTreeMap::from([(10, 12), (12, 14), (20, 30), (40, 42), (42, 40)]));
        let expected = [(10, 12), (12, 14), (14, 10), (20, 30), (30, 20), (40, 42), (42, 40)];
        assert_eq!(changes, BTreeMap::from(expected));
    }
}
