//! COMMENT.

use quorate_sql_types::Result;

use super::{Access, Class, Subject, large_object, object_name, role_name};
use crate::Tokens;
use crate::ddl::{ColumnName, routine};

pub(super) fn statement(tokens: &mut Tokens<'_>) -> Result<Access> {
    tokens.expect("on")?;
    let subject = subject(tokens)?;
    tokens.expect("is")?;
    Ok(Access::Comment(subject, if tokens.eat("null") { String::new() } else { tokens.string()? }))
}

fn subject(tokens: &mut Tokens<'_>) -> Result<Subject> {
    let materialized = tokens.eat_all(&["materialized", "view"]).then_some("materialized view");
    if let Some(noun) =
        materialized.or_else(|| tokens.eat_any(&["table", "view", "index", "sequence"]))
    {
        return Ok(Subject::Relation(noun, tokens.qualified_name()?));
    }
    if let Some(class) = routine::class(tokens) {
        return Ok(Subject::Routine(class, routine::name_of(tokens, class)?));
    }
    if let Some(kind) = crate::ddl::search::kind(tokens, "COMMENT ON ")? {
        return Ok(Subject::Search(kind, tokens.qualified_name()?));
    }
    let class = match &*tokens.label()? {
        "database" => Class::Database,
        "schema" => Class::Schema,
        "type" => Class::Type,
        "domain" => Class::Domain,
        "statistics" => return tokens.qualified_name().map(Subject::Statistics),
        "role" => return role_name(tokens).map(Subject::Role),
        "extension" => return tokens.identifier().map(Subject::Extension),
        "publication" => return tokens.identifier().map(Subject::Publication),
        "collation" => return tokens.qualified_name().map(Subject::Collation),
        "column" => {
            let ColumnName { table, column } = tokens.column_with_table()?;
            return Ok(Subject::Column(table, column));
        }
        "cast" => return Ok(Subject::Cast(crate::ddl::cast::types(tokens)?.into())),
        "large" => {
            tokens.expect("object")?;
            return large_object(tokens).map(Subject::LargeObject);
        }
        "trigger" => {
            let name = tokens.identifier()?;
            tokens.expect("on")?;
            return Ok(Subject::Trigger(tokens.qualified_name()?, name));
        }
        "policy" => {
            let name = tokens.identifier()?;
            tokens.expect("on")?;
            return Ok(Subject::Policy(tokens.qualified_name()?, name));
        }
        "constraint" => {
            let name = tokens.identifier()?;
            tokens.expect("on")?;
            if tokens.peek("domain") && !matches!(tokens.symbol(1), "is" | ".") {
                tokens.advance();
                return Ok(Subject::DomainConstraint(tokens.qualified_name()?, name));
            }
            return Ok(Subject::Constraint(tokens.qualified_name()?, name));
        }
        other => {
            return Err(tokens.unsupported(format_args!("COMMENT ON {}", other.to_uppercase())));
        }
    };
    Ok(Subject::Object(class, object_name(tokens, class)?))
}
