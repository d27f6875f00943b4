//! `pg_operator`: the fixed rows, and the operators of installed extensions. Also the text of `regoperator`.

use quorate_sql_functions::{Class, Entry, entries, entry_with_oid};
use quorate_sql_schema::oids;
use quorate_sql_types::{Oid, Result, SqlState, quote_identifier, split_identifiers};

use crate::names::{missing, split_signature};
use crate::{Objects, Sink, SqlText, emit, fixed};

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

impl SqlText<'_> {
    /// As in `tools.%%(NONE,tools.hstore)`. The schema appears unless the path has it.
    pub(crate) fn operator_signature(self, oid: Oid) -> Option<String> {
        let (schema, operator) = (schema_of(self.objects(), oid)?, entry_with_oid(oid)?);
        let types = operands(operator).map(|ty| self.type_name(ty, None).unwrap_or("NONE".into()));
        let signature = format!("{}({})", operator.name, types.join(","));
        if self.path.searched().any(|searched| searched == schema) {
            return Some(signature);
        }
        Some(format!("{}.{signature}", quote_identifier(self.objects().schema_name(schema))))
    }

    /// The reverse of [`Self::operator_signature`].
    pub(crate) fn operator_oid(self, text: &str) -> Result<Oid> {
        let (name, types) = split_signature(text)?;
        let types = types.into_iter().map(|ty| match ty.trim().eq_ignore_ascii_case("none") {
            true => Ok(0),
            false => self.type_oid(ty),
        });
        let types = types.collect::<Result<Vec<_>>>()?;
        let parts = split_identifiers(name, '.').unwrap_or_default();
        let (schema, name) = self.catalog.split_name(self.path.database, &parts)?;
        let is_meant = |own: Oid| match schema {
            Some(name) => self.objects().schema_name(own) == name,
            None => self.path.searched().any(|searched| searched == own),
        };
        let found = entries().find(|entry| {
            entry.name == name
                && schema_of(self.objects(), entry.oid).is_some_and(is_meant)
                && operands(entry) == types[..]
        });
        found
            .map(|entry| entry.oid)
            .ok_or_else(|| missing(SqlState::UNDEFINED_FUNCTION, "operator", text))
    }
}
