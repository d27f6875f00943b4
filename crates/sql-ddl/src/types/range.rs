//! CREATE TYPE … AS RANGE.

use quorate_sql_bind::{find_support_function, resolve_collation, resolve_type};
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::CreateRange;
use quorate_sql_schema::{DeclaredMethod, Object, Privileges, RangeType};
use quorate_sql_types::{Category, CollationId, Oid, Result, SqlError, Type, Volatility};

use super::{new_type_oid, reserve_new_type, use_type};
use crate::collation::use_collation;
use crate::parts::Statement;
use crate::table::classes::class_of_type;

pub(crate) async fn create_range(
    statement: &mut Statement<'_>,
    create: &CreateRange,
) -> Result<()> {
    let schema = reserve_new_type(&mut statement.writer, &create.name).await?;
    let (subtype, _) = statement.bind(|scope| resolve_type(&create.subtype, scope))?;
    check_subtype(subtype, create.class.as_deref())?;
    let collation = collation_of(statement, subtype, create.collation.as_ref())?;
    use_collation(&mut statement.writer, collation).await?;
    let difference = match &create.difference {
        Some(name) => Some(keep_difference(statement, name, subtype).await?),
        None => None,
    };
    let oid = new_type_oid(&mut statement.writer).await?;
    use_type(&mut statement.writer, subtype, oid).await?;
    let (name, owner) = (create.name.name.clone(), statement.user());
    let definition = RangeType { oid, schema, name, owner, subtype, collation, difference };
    statement.writer.put(Object::RangeType(definition.into()));
    Ok(())
}

/// Range values compare without the catalog, so their bounds must have their type's usual order.
fn check_subtype(subtype: Type, class: Option<&str>) -> Result<()> {
    if matches!(subtype.category(), Category::Pseudo | Category::Unknown) {
        return Err(error!(DATATYPE_MISMATCH, "range subtype cannot be {subtype}"));
    }
    if let Some(class) = class_of_type(DeclaredMethod::Btree, subtype, class)? {
        let feature = format_args!("a range type with the operator class {class}");
        return Err(SqlError::unsupported(feature));
    }
    if subtype.is_user_defined()
        || subtype.is_array()
        || subtype.is_range()
        || subtype.is_oid_alias()
    {
        return Err(SqlError::unsupported(format_args!("a range type over {subtype}")));
    }
    Ok(())
}

fn collation_of(
    statement: &mut Statement<'_>,
    subtype: Type,
    name: Option<&QualifiedName>,
) -> Result<Option<CollationId>> {
    if !subtype.is_collatable() {
        let problem = "range collation specified but subtype does not support collation";
        return name.map_or(Ok(None), |_| Err(error!(WRONG_OBJECT_TYPE, "{problem}")));
    }
    let chosen = name.map(|name| statement.bind(|scope| resolve_collation(name, subtype, scope)));
    let chosen = chosen.transpose()?;
    if !statement.lookup().order_of(subtype, chosen)?.is_bytewise() {
        return Err(SqlError::unsupported("a range type whose strings sort by a language")
            .with_hint("Use the subtype text, and add COLLATION = \"C\"."));
    }
    Ok(chosen)
}

/// Checks the function of SUBTYPE_DIFF, and keeps it until the commit.
async fn keep_difference(
    statement: &mut Statement<'_>,
    name: &QualifiedName,
    subtype: Type,
) -> Result<Oid> {
    let function = statement.bind(|scope| find_support_function(name, &[subtype; 2], scope))?;
    let unfit = |demand: &str| {
        error!(INVALID_OBJECT_DEFINITION, "range subtype diff function {name} must {demand}")
    };
    if function.result != Type::FLOAT8 {
        return Err(unfit("return type double precision"));
    }
    if let Some(routine) = statement.catalog().routine(function.oid) {
        if routine.volatility != Volatility::Immutable {
            return Err(unfit("be immutable"));
        }
        statement.lookup().rights().require(function.oid, Privileges::EXECUTE)?;
        statement.locks().keep(&[function.oid]).await?;
    }
    Ok(function.oid)
}
