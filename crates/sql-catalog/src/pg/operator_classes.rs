//! `pg_am`, `pg_opclass` and `pg_opfamily`: the fixed rows, and those of installed extensions.

use quorate_sql_schema::{Class, Extension, OperatorClass, oids};
use quorate_sql_types::{Oid, Type};

use crate::{Objects, Sink, emit, fixed};

const PG_OPCLASS: Oid = 2616;
const PG_OPFAMILY: Oid = 2753;

/// An extension's class. It is the only member of a family with the same name.
pub(crate) struct Installed<'a> {
    class: &'static OperatorClass,
    family: Oid,
    input: Type,
    extension: &'a Extension,
}

fn installed(objects: Objects<'_>) -> impl Iterator<Item = Installed<'_>> {
    let database = objects.catalog.database(objects.database);
    OperatorClass::all().iter().filter_map(move |class| {
        let name = class.extension?;
        let extension = database?.extensions.iter().find(|own| own.name == name)?;
        let input = *Type::ALL.iter().find(|ty| ty.name() == class.input)?;
        Some(Installed { class, family: class.oid + 1, input, extension })
    })
}

/// The schema of an extension's class or family.
pub(crate) fn schema_of(objects: Objects<'_>, oid: Oid) -> Option<Oid> {
    Some(installed(objects).find(|own| own.class.oid == oid || own.family == oid)?.extension.schema)
}

pub(crate) fn methods(objects: Objects<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    if objects.extensions().iter().any(|extension| extension.name == "vector") {
        for (oid, method) in fixed::VECTOR_METHODS {
            emit!(out, oid = oid, amname = method.name(), amtype = b'i');
        }
    }
}

pub(crate) fn classes(objects: Objects<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    for Installed { class, family, input, extension } in installed(objects) {
        emit!(
            out,
            oid = class.oid,
            opcmethod = fixed::access_method(class.method.name()),
            opcname = class.name,
            opcnamespace = extension.schema,
            opcowner = oids::FIRST_ROLE,
            opcfamily = family,
            opcintype = input,
            opcdefault = class.is_default
        );
    }
}

pub(crate) fn families(objects: Objects<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    for Installed { class, family, extension, .. } in installed(objects) {
        emit!(
            out,
            oid = family,
            opfmethod = fixed::access_method(class.method.name()),
            opfname = class.name,
            opfnamespace = extension.schema,
            opfowner = oids::FIRST_ROLE
        );
    }
}

/// The rows of `pg_depend` that keep both out of dumps.
pub(crate) fn memberships(objects: Objects<'_>, out: &mut Sink<'_>) {
    for Installed { class, family, extension, .. } in installed(objects) {
        for (table, member) in [(PG_OPCLASS, class.oid), (PG_OPFAMILY, family)] {
            emit!(
                out,
                classid = table,
                objid = member,
                refclassid = Class::Extension,
                refobjid = extension.oid,
                deptype = b'e'
            );
        }
    }
}
