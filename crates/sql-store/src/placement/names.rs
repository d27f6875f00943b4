//! Names keys and spans after their tables.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use quorate_range_mvcc::is_single_key;
use quorate_range_placement::{KEY_END, Span};
use quorate_sql_schema::{
    Address, Catalog, Index, IndexMethod, ObjectId, Relation, Rights, SearchPath, StorageId, Table,
};
use quorate_sql_types::key::{self, Order};
use quorate_sql_types::{FormatSettings, Oid, Type, quote_identifier};

use crate::errors;
use crate::format::keys;

/// What an operator needs to know about a span.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SpanName {
    /// "the system range", "the catalog", and tables and sequences as `database.schema.name`.
    pub contents: Vec<String>,
    /// Its first key, such as `/accounts/accounts_pkey/42`. Keys reveal the values of rows.
    pub start_key: String,
    /// The first key after it.
    pub end_key: String,
}

/// The owners of all keys. Building it takes time for each relation, so use it for many spans.
pub struct KeyNames<'a> {
    catalog: &'a Catalog,
    /// By the end of their keys.
    owners: BTreeMap<Bytes, Owner<'a>>,
    /// The tables whose values the reader must not see.
    hidden: BTreeSet<Oid>,
}

struct Owner<'a> {
    start: Bytes,
    storage: StorageId,
    /// A table or a sequence.
    relation: &'a Relation,
    index: Option<&'a Index>,
}

impl<'a> KeyNames<'a> {
    /// For the relations of all databases.
    pub fn of(catalog: &'a Catalog) -> Self {
        let owners = catalog.all_relations().filter_map(|relation| {
            let storage = relation.storage()?;
            let (relation, index) = match relation {
                Relation::Table(table) => (relation, table.primary_key()),
                Relation::Index(table, place) => {
                    (catalog.relation(table.oid)?, Some(&table.indexes[*place]))
                }
                _ => (relation, None),
            };
            let Span { start, end } = keys::all_of(storage);
            Some((end, Owner { start, storage, relation, index }))
        });
        Self { catalog, owners: owners.collect(), hidden: BTreeSet::new() }
    }

    /// Hides the values of the tables whose policies apply to this role.
    #[must_use]
    pub fn seen_with(mut self, rights: &Rights<'_>) -> Self {
        self.hidden.extend(rights.secured_tables());
        self
    }

    /// The empty span stands for the system range.
    pub fn span(&self, span: &Span) -> SpanName {
        let is_unknown = !self.catalog.is_loaded() && span.overlaps(&keys::all_data());
        let unknown = is_unknown.then_some("tables that only another node can name");
        let own = Self::own_data(span).into_iter().chain(unknown).map(Into::into);
        let contents =
            own.chain(self.relations(span).map(|relation| self.full_name(relation))).collect();
        let name = |key| if span.is_empty() { "/system".to_owned() } else { self.key(key) };
        SpanName { contents, start_key: name(&span.start), end_key: name(&span.end) }
    }

    /// Says which object a key of the catalog defines, if the span has just that key.
    pub fn definition(&self, span: &Span) -> Option<String> {
        let id = keys::object_id(&span.start);
        let oid = match id.filter(|_| is_single_key(span) && self.catalog.is_loaded())? {
            ObjectId::Oid(oid) | ObjectId::Properties(oid) => oid,
            ObjectId::Settings => return Some("the settings".to_owned()),
            ObjectId::ZoneVersion => return Some("the version of the time zones".to_owned()),
            ObjectId::Statistics(_) | ObjectId::XminTracking(_) => return None,
        };
        let name = match self.catalog.relation(oid) {
            Some(relation) => Some(format!("{} {}", relation.noun(), self.full_name(relation))),
            None => self.catalog.describe(&SearchPath::default(), Address::of(oid)),
        };
        Some(match name {
            Some(name) => format!("the definition or the rights of {name}"),
            None => format!("a new or dropped object with OID {oid}"),
        })
    }

    /// What the cluster itself keeps in a span.
    pub fn own_data(span: &Span) -> Option<&'static str> {
        match span.is_empty() {
            true => Some("the system range"),
            false => (span.start < keys::all_data().start).then_some("the catalog"),
        }
    }

    /// The tables that can have rows or index entries in a span, in the order of their keys.
    pub fn tables(&self, span: &Span) -> impl Iterator<Item = &'a Table> {
        self.relations(span).filter_map(as_table)
    }

    /// Divides the bytes of a range among its tables and indexes, by their counts of rows.
    pub fn shares(
        &self,
        span: &Span,
        bytes: u64,
    ) -> impl Iterator<Item = (&'a Table, StorageId, u64)> {
        let parts = || {
            self.within(span).filter_map(|owner| Some((as_table(owner.relation)?, owner.storage)))
        };
        let rows = |table| self.catalog.row_count(table).unwrap_or(0) as f64;
        let per_row = bytes as f64 / parts().map(|(table, _)| rows(table)).sum::<f64>().max(1.0);
        parts().map(move |(table, storage)| (table, storage, (rows(table) * per_row) as u64))
    }

    fn relations(&self, span: &Span) -> impl Iterator<Item = &'a Relation> {
        let mut seen = BTreeSet::new();
        self.within(span)
            .map(|owner| owner.relation)
            .filter(move |relation| seen.insert(relation.oid()))
    }

    fn within(&self, span: &Span) -> impl Iterator<Item = &Owner<'a>> {
        let later = self.owners.range::<Bytes, _>((Bound::Excluded(&span.start), Bound::Unbounded));
        later.map(|(_, owner)| owner).take_while(|owner| owner.start < span.end)
    }

    fn full_name(&self, relation: &Relation) -> String {
        let schema = self.catalog.schema(relation.schema());
        let database = schema.and_then(|schema| self.catalog.database(schema.database?));
        let parts = [
            database.map(|database| &*database.name),
            schema.map(|schema| &*schema.name),
            Some(relation.name()),
        ];
        Vec::from_iter(parts.into_iter().flatten().map(quote_identifier)).join(".")
    }

    fn key(&self, key: &Bytes) -> String {
        let next = self.owners.range::<Bytes, _>(key..).next();
        let Some((end, owner)) = next.filter(|(_, owner)| owner.start <= key) else {
            return match &key[..] {
                [] => "/min".to_owned(),
                KEY_END => "/max".to_owned(),
                // It may be left over from a hidden table, as after TRUNCATE.
                _ if !self.hidden.is_empty() => "/hidden".to_owned(),
                _ => format!("/{key:x}"),
            };
        };
        let rest = key.slice(owner.start.len()..);
        let place = match rest.is_empty() {
            true => "min".to_owned(),
            false if key == end => "max".to_owned(),
            false if self.hidden.contains(&owner.relation.oid()) => "hidden".to_owned(),
            false => owner.values(&rest).unwrap_or_else(|| format!("{rest:x}")),
        };
        let index = owner.index.map(|index| format!("/{}", index.name)).unwrap_or_default();
        format!("/{}{index}/{place}", owner.relation.name())
    }
}

impl Owner<'_> {
    fn values(&self, mut columns: &[u8]) -> Option<String> {
        let table = as_table(self.relation)?;
        let Some(index) = self.index else {
            let mut part = || key::decode(&mut columns, Type::INT8, Order::ASC).ok()?.as_int();
            return Some(format!("{}.{}", part()?, part()?));
        };
        let values = (index.method == IndexMethod::Btree)
            .then(|| keys::decode(table, index, columns, None))?;
        Some(errors::key_text(table, index, &values.ok()?, &FormatSettings::default()))
    }
}

fn as_table(relation: &Relation) -> Option<&Table> {
    if let Relation::Table(table) = relation { Some(table) } else { None }
}
