//! `pg_operator`: the fixed rows, and the operators of installed extensions.

use quorate_sql_functions::{Class, Entry, entries, entry_with_oid};
use quorate_sql_schema::oids;
use quorate_sql_types::Oid;

use crate::{Objects, Sink, emit, fixed};

pub(crate) const PG_OPERATOR: Oid = 2617;

pub(crate) fn operators(objects: Objects<'_>, out: &mut Sink<'_>) {
    fixed::emit_rows(out);
    for installed in objects.extensions() {
        for operator in of_extension(&installed.name) {
            let [left, right] = operands(operator);
            emit!(
                out,
                oid = operator.oid,
                oprname = operator.name,
                oprnamespace = installed.schema,
                oprowner = oids::FIRST_ROLE,
                oprkind = if left == 0 { b'l' } else { b'b' },
                oprleft = left,
                oprright = right,
                oprresult = operator.result,
            );
        }
    }
}

pub(crate) fn of_extension(name: &str) -> impl Iterator<Item = &'static Entry> {
    entries().filter(move |entry| {
        entry.class == Class::Operator && entry.extension().is_some_and(|own| own.name == name)
    })
}

/// The schema of an operator, if its extension is installed or it has none.
pub(crate) fn schema_of(objects: Objects<'_>, oid: Oid) -> Option<Oid> {
    objects.function_schema(entry_with_oid(oid).filter(|entry| entry.class == Class::Operator)?)
}

/// The types on both sides. A prefix operator has zero on its left.
pub(crate) fn operands(operator: &Entry) -> [Oid; 2] {
    match operator.parameters[..] {
        [left, right] => [left, right],
        [right] => [0, right],
        _ => unreachable!("an operator has one or two operands"),
    }
}
