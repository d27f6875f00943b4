//! `pg_type`, `pg_enum` and `pg_range`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_sql_bind::Style;
use quorate_sql_functions::function_oids;
use quorate_sql_schema::{DeclaredMethod, Enum, Object, Relation, Securable, oids};
use quorate_sql_types::{NAME_BYTES_MAX, Oid, Type, Value};

use crate::definitions::Tree;
use crate::fixed::{self, Fixed};
use crate::{Objects, Sink, SqlText, Viewer, emit, fill};

const NO_FUNCTION: Oid = 0;

pub(crate) fn types(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    let catalog = viewer.catalog;
    let definitions = match out.sought("oid").and_then(Value::as_oid) {
        Some(oid) => Vec::from_iter(Type::try_from(oid).ok().and_then(Type::definition)),
        None => definitions(viewer.objects(), out),
    };
    for header in definitions.into_iter().filter_map(|oid| catalog.header(oid)) {
        let is_listed = header.parent.is_some_and(|schema| viewer.objects().is_listed(schema));
        let Some(ty) = catalog.type_defined_by(header.oid).filter(|_| is_listed) else { continue };
        for own in [ty].into_iter().chain(ty.array()) {
            let has_grants = own == ty && header.kind == Some(Securable::Type);
            describe(viewer.sql_text(), own, out);
            emit!(
                out,
                typowner = header.owner,
                typacl = has_grants.then(|| viewer.objects().stored_acl(header.oid))
            );
        }
    }
    for own in viewer
        .objects()
        .extensions()
        .iter()
        .flat_map(|installed| Type::of_extension(&installed.name))
    {
        describe(viewer.sql_text(), own, out);
        emit!(out, typowner = oids::FIRST_ROLE);
    }
}

/// The objects whose types can have the name and the schema that a scan asks for.
fn definitions(objects: Objects<'_>, out: &Sink<'_>) -> Vec<Oid> {
    let catalog = objects.catalog;
    let names = out.sought("typname").and_then(Value::as_str).and_then(defining_names);
    let schema = out.sought("typnamespace").and_then(Value::as_oid);
    let (members, relations): (BTreeSet<_>, BTreeSet<_>) = match (names, schema) {
        (Some(names), _) => {
            let members = names.iter().flat_map(|name| catalog.members_named(schema, name));
            let relations = names.iter().flat_map(|name| catalog.relations_with_name(schema, name));
            (members.map(|own| own.oid).collect(), relations.map(Relation::oid).collect())
        }
        (None, Some(schema)) => (
            catalog.user_oids(schema).filter(|oid| catalog.member(*oid).is_some()).collect(),
            catalog.relations_in(schema).map(Relation::oid).collect(),
        ),
        (None, None) => (
            catalog.members().filter_map(Object::header).map(|own| own.oid).collect(),
            objects.relations().map(Relation::oid).collect(),
        ),
    };
    members.into_iter().chain(relations).collect()
}

/// The names of the objects that can define a type with this name. An array's name is that of its
/// element behind underscores, and may end in a number. `None` if it may have been cut short.
fn defining_names(name: &str) -> Option<Vec<&str>> {
    let (mut names, mut rest) = (vec![name], name);
    while let Some(element) = rest.strip_prefix('_') {
        if name.len() + char::MAX.len_utf8() > NAME_BYTES_MAX {
            return None;
        }
        let numbered = element.rsplit_once('_').filter(|(_, end)| end.parse::<usize>().is_ok());
        names.extend([element].into_iter().chain(numbered.map(|(stem, _)| stem)));
        rest = element;
    }
    Some(names)
}

/// Begins the row of a type that is not in `pg_catalog`.
fn describe(sql_text: SqlText<'_>, ty: Type, out: &mut Sink<'_>) {
    out.copy(&Fixed::of("pg_type").rows[&fixed::model(ty)]);
    describe_kind(sql_text, ty, out);
    if let Some(collation) = sql_text.catalog.domain_collation(ty) {
        fill!(out, typcollation = collation.0);
    }
    let (schema, name) = sql_text.catalog.type_name(sql_text.path.database, ty).unzip();
    fill!(
        out,
        oid = ty,
        typname = name,
        typnamespace = schema,
        typcategory = ty.category() as u8,
        typispreferred = false,
        typstorage = fixed::type_property(ty, "typstorage"),
        typelem = ty.element().map_or(0, Type::oid),
        typarray = ty.array().map_or(0, Type::oid),
        typmodin = NO_FUNCTION,
        typmodout = NO_FUNCTION,
    );
}

/// Sets the columns in which a user's type differs from the built-in type with the same storage.
fn describe_kind(sql_text: SqlText<'_>, ty: Type, out: &mut Sink<'_>) {
    let function = |name| function_oids(name).pop();
    if ty.base().is_enum() {
        fill!(
            out,
            typtype = b'e',
            typinput = function("enum_in"),
            typoutput = function("enum_out")
        );
        fill!(out, typreceive = function("enum_recv"), typsend = function("enum_send"));
    }
    if ty.is_array() {
        fill!(out, typtype = b'b');
    } else if ty.is_composite() {
        fill!(out, typtype = b'c', typrelid = ty.definition());
    } else if let Some(domain) = sql_text.catalog.domain(ty.oid()) {
        fill!(
            out,
            typtype = b'd',
            typinput = function("domain_in"),
            typreceive = function("domain_recv"),
            typsubscript = NO_FUNCTION,
            typnotnull = domain.not_null.is_some(),
            typbasetype = domain.base,
            typtypmod = domain.typmod.0,
            typndims = i64::from(domain.base.is_array()),
            typdefaultbin = domain
                .default
                .as_ref()
                .map(|sql| Tree::with_texts(Tree::Default.of_domain(domain, 0), [sql])),
            typdefault = sql_text.domain_default(domain, Style::Plain).and_then(Result::ok),
        );
    }
}

pub(crate) fn ranges(objects: Objects<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    for member in objects.catalog.members() {
        let Object::RangeType(own) = member else { continue };
        if objects.is_listed(own.schema) {
            // There is no multirange. For zero, pg_dump would write an invalid name.
            emit!(
                out,
                rngtypid = own.oid,
                rngsubtype = own.subtype,
                rngmultitypid = Value::Null,
                rngcollation = fixed::collation(own.subtype, own.collation),
                rngsubopc = fixed::operator_class(DeclaredMethod::Btree, own.subtype, None),
                rngsubdiff = own.difference.unwrap_or(NO_FUNCTION),
            );
        }
    }
}

pub(crate) fn labels(objects: Objects<'_>, out: &mut Sink<'_>) {
    for enumeration in enums(objects, out.sought("enumtypid")) {
        for (label, order) in enumeration.labels.iter().zip(sort_orders(enumeration)) {
            emit!(
                out,
                oid = label.oid,
                enumtypid = enumeration.oid,
                enumsortorder = order,
                enumlabel = &*label.name
            );
        }
    }
}

/// PostgreSQL numbers a new label between its neighbours. The OIDs tell in which order the labels came.
fn sort_orders(Enum { labels, .. }: &Enum) -> impl Iterator<Item = f32> {
    let mut places = Vec::from_iter(0..labels.len());
    places.sort_by_key(|place| labels[*place].oid);
    let mut orders = BTreeMap::<usize, f32>::new();
    for place in places {
        let order = loop {
            match (orders.range(..place).next_back(), orders.range(place..).next()) {
                (None, None) => break 1.0,
                (Some((_, last)), None) => break last + 1.0,
                (None, Some((_, first))) => break first - 1.0,
                (Some((_, &low)), Some((_, &high))) => {
                    let middle = low.midpoint(high);
                    if low < middle && middle < high {
                        break middle;
                    }
                }
            }
            // No number is left between them.
            orders.values_mut().zip(1..).for_each(|(order, number)| *order = number as f32);
        };
        orders.insert(place, order);
    }
    orders.into_values()
}

/// The enum of this type, or else all.
fn enums<'a>(objects: Objects<'a>, sought: Option<&Value>) -> Vec<&'a Enum> {
    let Some(oid) = sought.and_then(Value::as_oid) else { return objects.enums().collect() };
    let ty = objects.catalog.type_with_oid(objects.database, oid);
    Vec::from_iter(ty.and_then(|ty| Some(&**objects.catalog.enum_type(ty.definition()?)?)))
}
