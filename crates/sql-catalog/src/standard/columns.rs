//! Columns, and the standard's description of their types.

use quorate_sql_bind::Style;
use quorate_sql_schema::{Column, Generated, Relation, Securable};
use quorate_sql_types::{CollationId, Result, Type, Typmod};

use super::yes_no;
use crate::{Objects, Sink, UserAccess, Viewer, emit, fill};

/// The modifiers of strings and numerics count this header.
const HEADER_BYTES: i32 = 4;
const CHARACTER_BYTES_MAX: i32 = 4;
/// What PostgreSQL states for a string without a length.
const UNLIMITED_BYTES: i32 = 1 << 30;
const FRACTION_DIGITS_MAX: i32 = 6;

impl UserAccess<'_> {
    pub(super) fn shows_column(self, relation: &Relation, column: &Column) -> bool {
        let (rights, oid) = (self.rights(), relation.oid());
        let is_granted = || {
            (rights.on(oid) | rights.on_column(oid, column.id)).intersects(Securable::Column.all())
        };
        matches!(relation.noun(), "table" | "view")
            && !self.is_foreign_temporary(relation.schema())
            && (rights.acts_as(relation.owner()) || is_granted())
    }
}

impl Objects<'_> {
    pub(super) fn refuses_null(self, column: &Column) -> bool {
        let domain = self.catalog.domain_chain(column.ty).next();
        column.not_null.is_some() || domain.is_some_and(|own| own.not_null.is_some())
    }
}

pub(crate) fn columns(viewer: Viewer<'_>, relation: &Relation, out: &mut Sink<'_>) -> Result<()> {
    for (position, column) in relation
        .columns()
        .iter()
        .enumerate()
        .filter(|(_, column)| viewer.access().shows_column(relation, column))
    {
        viewer.objects().name_table(relation, out);
        match viewer.catalog.domain_chain(column.ty).next() {
            Some(domain) => {
                viewer.objects().name_domain(domain, out);
                describe_type(viewer.objects(), domain.base, domain.typmod, out);
            }
            None => describe_type(viewer.objects(), column.ty, column.typmod, out),
        }
        describe_identity(viewer.objects(), column, out);
        describe_collation(viewer.objects(), column.ty, column.collation, out);
        if let Relation::Table(table) = relation {
            let expression = || viewer.sql_text().column_expression(table, column, Style::Plain);
            match column.generation {
                Some(_) => fill!(out, generation_expression = expression()?),
                None => fill!(out, column_default = expression()?),
            }
        } else if let (Relation::View(view), Some(_)) = (relation, &column.default) {
            let table = view.as_table();
            fill!(
                out,
                column_default =
                    viewer.sql_text().column_expression(&table, column, Style::Plain)?
            );
        }
        emit!(
            out,
            column_name = &column.name,
            ordinal_position = column.id,
            is_nullable = yes_no(!viewer.objects().refuses_null(column)),
            dtd_identifier = column.id.to_string(),
            is_self_referencing = "NO",
            is_generated = if column.generation.is_some() { "ALWAYS" } else { "NEVER" },
            is_updatable = yes_no(viewer.sql_text().is_updatable(relation, Some(position))),
        );
    }
    Ok(())
}

pub(super) fn describe_collation(
    objects: Objects<'_>,
    ty: Type,
    declared: Option<CollationId>,
    out: &mut Sink<'_>,
) {
    let id = declared.unwrap_or(CollationId::of_type(ty));
    if let Some(collation) = objects.collation(id).filter(|_| id != CollationId::DEFAULT) {
        fill!(
            out,
            collation_catalog = objects.database_name(),
            collation_schema = objects.schema_name(collation.schema),
            collation_name = &collation.name
        );
    }
}

fn describe_identity(objects: Objects<'_>, column: &Column, out: &mut Sink<'_>) {
    fill!(out, is_identity = yes_no(column.identity.is_some()), identity_cycle = "NO");
    if let Some(identity) = column.identity
        && let Some(sequence) = objects.catalog.sequence(identity.sequence)
    {
        fill!(
            out,
            identity_generation =
                if identity.generated == Generated::Always { "ALWAYS" } else { "BY DEFAULT" },
            identity_start = sequence.start.to_string(),
            identity_increment = sequence.increment.to_string(),
            identity_maximum = sequence.max.to_string(),
            identity_minimum = sequence.min.to_string(),
            identity_cycle = yes_no(sequence.cycles),
        );
    }
}

pub(crate) fn element_types(
    viewer: Viewer<'_>,
    relation: &Relation,
    out: &mut Sink<'_>,
) -> Result<()> {
    for column in
        relation.columns().iter().filter(|column| viewer.access().shows_column(relation, column))
    {
        let Some(element) = column.ty.element() else { continue };
        name_type(viewer.objects(), element, out);
        emit!(
            out,
            object_catalog = viewer.objects().database_name(),
            object_schema = viewer.objects().schema_name(relation.schema()),
            object_name = relation.name(),
            object_type = "TABLE",
            collection_type_identifier = column.id.to_string(),
            dtd_identifier = format!("a{}", column.id),
        );
    }
    Ok(())
}

pub(super) fn name_type(objects: Objects<'_>, ty: Type, out: &mut Sink<'_>) {
    let Some((schema, name)) = objects.catalog.type_name(objects.database, ty) else { return };
    fill!(out, udt_catalog = objects.database_name(), udt_schema = objects.schema_name(schema));
    fill!(out, udt_name = name, data_type = data_type(ty));
}

pub(super) fn data_type(ty: Type) -> String {
    match ty {
        _ if ty.is_array() => "ARRAY".into(),
        _ if !ty.is_in_pg_catalog() => "USER-DEFINED".into(),
        _ => ty.to_string(),
    }
}

pub(super) fn describe_type(objects: Objects<'_>, ty: Type, typmod: Typmod, out: &mut Sink<'_>) {
    name_type(objects, ty, out);
    let sizes = Sizes::of(ty, typmod);
    fill!(
        out,
        character_maximum_length = sizes.characters,
        character_octet_length = sizes.bytes,
        numeric_precision = sizes.precision,
        numeric_precision_radix = sizes.radix,
        numeric_scale = sizes.scale,
        datetime_precision = sizes.fraction_digits,
    );
    if ty == Type::INTERVAL {
        fill!(out, interval_type = interval_fields(typmod));
    }
}

/// The limits of a type, as far as they apply to it.
#[derive(Default)]
pub(crate) struct Sizes {
    pub(crate) characters: Option<i32>,
    pub(crate) bytes: Option<i32>,
    pub(crate) precision: Option<i32>,
    pub(crate) radix: Option<i32>,
    pub(crate) scale: Option<i32>,
    pub(crate) fraction_digits: Option<i32>,
}

impl Sizes {
    pub(crate) fn of(ty: Type, Typmod(typmod): Typmod) -> Self {
        let (stated, none) = ((typmod >= 0).then(|| typmod - HEADER_BYTES), Self::default());
        let binary = |bits, scale| Self { precision: Some(bits), radix: Some(2), scale, ..none };
        match ty {
            Type::TEXT | Type::VARCHAR | Type::BPCHAR => {
                let bytes = stated
                    .map_or(UNLIMITED_BYTES, |length| length.saturating_mul(CHARACTER_BYTES_MAX));
                Self { characters: stated, bytes: Some(bytes), ..none }
            }
            Type::INT2 | Type::INT4 | Type::INT8 => binary(8 * i32::from(ty.length()), Some(0)),
            Type::BIT | Type::VARBIT => {
                Self { characters: (typmod >= 0).then_some(typmod), ..none }
            }
            Type::FLOAT4 => binary(f32::MANTISSA_DIGITS.cast_signed(), None),
            Type::FLOAT8 => binary(f64::MANTISSA_DIGITS.cast_signed(), None),
            Type::NUMERIC => Self {
                precision: stated.map(|packed| packed >> 16),
                radix: Some(10),
                scale: stated.map(|packed| packed & 0xffff),
                ..none
            },
            Type::DATE => Self { fraction_digits: Some(0), ..none },
            Type::TIME | Type::TIMETZ | Type::TIMESTAMP | Type::TIMESTAMPTZ | Type::INTERVAL => {
                Self { fraction_digits: Some(FRACTION_DIGITS_MAX.min(typmod & 0xffff)), ..none }
            }
            _ => none,
        }
    }
}

/// Such as `DAY TO SECOND(3)`.
pub(crate) fn interval_fields(typmod: Typmod) -> Option<String> {
    typmod.format(Type::INTERVAL).strip_prefix("interval ").map(str::to_uppercase)
}
