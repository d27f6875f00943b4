//! The operators of exclusion constraints.

use quorate_sql_functions::resolve_operator;
use quorate_sql_schema::DeclaredMethod::{self, Btree, Gist, Hash, SpGist};
use quorate_sql_schema::{ExclusionOperator, IndexColumn, Table};
use quorate_sql_types::inverted::Operator;
use quorate_sql_types::{Result, SqlError, Type};

use crate::parts::Lookup;

/// These tell their sides apart, whatever the type.
const NOT_COMMUTATIVE: [&str; 10] = ["<", "<=", ">", ">=", "@>", "<@", "<<", ">>", "&<", "&>"];

pub(super) fn check_method(method: DeclaredMethod) -> Result<()> {
    if !matches!(method, Btree | Hash | Gist | SpGist) {
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            "access method \"{}\" does not support exclusion constraints",
            method.name()
        ));
    }
    Ok(())
}

/// Removes the schema from an extension's operator on this type, which dumps write with it.
pub(super) fn without_schema<'w>(lookup: Lookup<'_>, written: &'w str, ty: Type) -> &'w str {
    let Some((schema, symbol)) = written.rsplit_once('.') else { return written };
    let home = || {
        let function = resolve_operator(symbol, Some(ty), ty).ok()?.function;
        let name = function.entry().extension()?.name;
        let database = lookup.current_database().ok()?;
        let installed = database.extensions.iter().find(|extension| extension.name == name)?;
        lookup.catalog().schema(installed.schema)
    };
    if home().is_some_and(|home| home.name == schema) { symbol } else { written }
}

/// Checks the operator after WITH. `earlier` has the parts before this one.
pub(super) fn exclusion_operator(
    symbol: &str,
    column: &IndexColumn,
    earlier: &[IndexColumn],
    table: &Table,
    method: DeclaredMethod,
) -> Result<ExclusionOperator> {
    let ty = column.ty(table);
    resolve_operator(symbol, Some(ty), ty)?;
    let unfit = |problem: &str| error!(WRONG_OBJECT_TYPE, "operator {symbol} on {ty} {problem}");
    let is_ordered = matches!(method, Btree | Hash);
    let is_ranged = |part: &IndexColumn| part.exclusion != Some(ExclusionOperator::Equal);
    match ExclusionOperator::named(symbol) {
        _ if NOT_COMMUTATIVE.contains(&symbol) => Err(unfit("is not commutative")),
        Some(ExclusionOperator::Equal)
            if is_ordered || column.term_class(table).serves(Operator::Equal) =>
        {
            Ok(ExclusionOperator::Equal)
        }
        _ if is_ordered || symbol == "=" => Err(unfit("is not in the operator class of the index")),
        Some(_) if earlier.iter().any(is_ranged) => {
            Err(SqlError::unsupported("an exclusion constraint with two operators other than ="))
        }
        Some(operator) if ty.is_range() => Ok(operator),
        _ => Err(SqlError::unsupported(format_args!(
            "an exclusion constraint with the operator {symbol} on {ty}"
        ))),
    }
}
