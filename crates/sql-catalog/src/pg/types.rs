//! `pg_type` and `pg_enum`.

use quorate_sql_functions::function_oids;
use quorate_sql_schema::Enum;
use quorate_sql_types::{Type, Value};

use crate::fixed::{self, Fixed};
use crate::{Sink, Viewer, emit, fill};

pub(crate) fn types(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    for it in enums(viewer, out.sought("oid")) {
        let begin = |out: &mut Sink<'_>, ty: Type| {
            out.copy(&Fixed::of("pg_type").rows[&fixed::model(ty)]);
            fill!(
                out,
                oid = ty,
                typnamespace = it.schema,
                typowner = it.owner,
                typispreferred = false
            );
        };
        let array = it.ty().array().expect("every enum has an array");
        begin(out, it.ty());
        emit!(
            out,
            typname = &it.name,
            typtype = b'e',
            typcategory = b'E',
            typarray = array,
            typinput = function_oids("enum_in").pop(),
            typoutput = function_oids("enum_out").pop(),
            typreceive = function_oids("enum_recv").pop(),
            typsend = function_oids("enum_send").pop(),
            typacl = viewer.stored_acl(it.oid),
        );
        begin(out, array);
        emit!(out, typname = it.array_name(), typelem = it.oid);
    }
}

pub(crate) fn labels(viewer: Viewer<'_>, out: &mut Sink<'_>) {
    for it in enums(viewer, out.sought("enumtypid")) {
        for (label, order) in it.labels.iter().zip(1..) {
            emit!(
                out,
                oid = label.oid,
                enumtypid = it.oid,
                enumsortorder = order as f32,
                enumlabel = &*label.name
            );
        }
    }
}

/// The enum of this type, or else all.
fn enums<'a>(viewer: Viewer<'a>, sought: Option<&Value>) -> Vec<&'a Enum> {
    let Some(oid) = sought.and_then(Value::as_oid) else { return viewer.enums().collect() };
    let ty = viewer.catalog.type_with_oid(viewer.path.database, oid);
    Vec::from_iter(ty.and_then(|ty| Some(&**viewer.catalog.enum_type(ty.definition()?)?)))
}
