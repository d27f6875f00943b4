//! The fields of the rows that variables hold.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_sql_plan::{ColumnCollation, RecordField, ResultColumn};
use quorate_sql_schema::{Catalog, ColumnId, Relation, Row};
use quorate_sql_types::{Oid, Record, Type, Value};

use super::program::SlotType;

/// The most shapes without a row type that one program remembers.
const ANONYMOUS_SHAPES_MAX: usize = 32;

/// The present type of a row variable. The operand of CASE has one too, which may be a scalar's.
#[derive(PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) ty: Type,
    pub(super) names: Arc<[String]>,
    /// The rows of this shape share the list.
    pub(super) types: Arc<[Type]>,
    pub(super) fields: Vec<SlotType>,
    /// Only a row type has them.
    pub(super) column_ids: Vec<ColumnId>,
}

/// A field of a shape that may not exist yet.
#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) name: &'a str,
    pub(super) declared: SlotType,
}

impl<'a> From<&'a ResultColumn> for Field<'a> {
    fn from(column: &'a ResultColumn) -> Self {
        let ResultColumn { ty, typmod, collation, .. } = *column;
        let collation = if let ColumnCollation::Own(id) = collation { Some(id) } else { None };
        Self { name: &column.name, declared: SlotType { ty, typmod, collation } }
    }
}

impl<'a> From<&'a RecordField> for Field<'a> {
    fn from(RecordField { name, ty, typmod }: &'a RecordField) -> Self {
        Self { name, declared: SlotType { ty: *ty, typmod: *typmod, collation: None } }
    }
}

impl Shape {
    pub(super) fn new<'a>(ty: Type, fields: impl IntoIterator<Item = Field<'a>>) -> Self {
        let (names, fields): (Vec<_>, Vec<_>) =
            fields.into_iter().map(|field| (field.name.to_owned(), field.declared)).unzip();
        let types = fields.iter().map(|field| field.ty).collect();
        Self { ty, names: names.into(), types, fields, column_ids: Vec::new() }
    }

    pub(super) fn of_relation(relation: &Relation) -> Self {
        let columns = relation.columns().iter();
        let column_ids = columns.clone().map(|column| column.id).collect();
        let fields = columns.map(|column| Field { name: &column.name, declared: column.into() });
        Self { column_ids, ..Self::new(relation.row_type().unwrap_or(Type::RECORD), fields) }
    }

    fn named_fields(&self) -> impl Iterator<Item = Field<'_>> {
        self.names.iter().zip(&self.fields).map(|(name, &declared)| Field { name, declared })
    }

    /// The field's type as expressions see it. A literal in `ROW(…)` has none of its own.
    pub(super) fn field(&self, position: usize) -> SlotType {
        let field = self.fields[position];
        if field.ty == Type::UNKNOWN { Type::TEXT.into() } else { field }
    }

    /// Empty if the catalog has them.
    pub(super) fn record_fields(&self) -> Vec<RecordField> {
        let names = if self.ty == Type::RECORD { &self.names[..] } else { &[] };
        let fields = names.iter().enumerate().map(|(position, name)| {
            let SlotType { ty, typmod, .. } = self.field(position);
            RecordField { name: name.clone(), ty, typmod }
        });
        fields.collect()
    }

    pub(super) fn nulls(&self) -> Row {
        vec![Value::Null; self.fields.len()]
    }

    pub(super) fn row(&self, values: Row) -> Value {
        let names = if self.ty == Type::RECORD { Arc::clone(&self.names) } else { Arc::default() };
        Record { ty: self.ty, names, types: Arc::clone(&self.types), values }.into()
    }
}

/// The shapes that a program has met. Equal ones are usually shared, and so compare quickly.
#[derive(Clone, Default)]
pub(super) struct Shapes {
    /// By relation. It includes the row types inside other types.
    pub(super) row_types: BTreeMap<Oid, Arc<Shape>>,
    anonymous: Vec<Arc<Shape>>,
}

impl Shapes {
    /// That of a row type, or of a domain over one.
    pub(super) fn of_type(&self, ty: Type) -> Option<&Arc<Shape>> {
        self.row_types.get(&ty.base().definition().filter(|_| ty.is_row())?)
    }

    /// Adds all row types within the type.
    pub(super) fn add_type(&mut self, ty: Type, catalog: &Catalog) {
        let definitions = catalog.definitions_within(ty).into_iter();
        for relation in definitions.filter_map(|oid| catalog.relation(oid)) {
            let entry = self.row_types.entry(relation.oid());
            entry.or_insert_with(|| Shape::of_relation(relation).into());
        }
    }

    pub(super) fn with_fields<'a>(
        &self,
        fields: &(impl Iterator<Item = Field<'a>> + Clone),
    ) -> Option<&Arc<Shape>> {
        let pair = |field: Field<'a>| (field.name, field.declared);
        self.anonymous.iter().find(|shape| {
            let mut wanted = fields.clone().map(pair);
            shape.named_fields().all(|own| wanted.next() == Some((own.name, own.declared)))
                && wanted.next().is_none()
        })
    }

    pub(super) fn add_anonymous(&mut self, shape: &Arc<Shape>, catalog: &Catalog) {
        shape.types.iter().for_each(|ty| self.add_type(*ty, catalog));
        self.anonymous.truncate(ANONYMOUS_SHAPES_MAX - 1);
        self.anonymous.insert(0, Arc::clone(shape));
    }
}
