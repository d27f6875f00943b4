//! CREATE TABLE, ALTER TABLE, and their columns.

use quorate_sql_types::{Result, SqlError, SqlState};

use super::ast::*;
use super::{behavior, collation, column_names, constraint, default_only, if_exists, new_name};
use super::{object, refuse, sequence, storage_parameters, unknown};
use crate::{QualifiedName, Tokens, TypeName};

const UNSUPPORTED_ACTIONS: &str = "alter constraint,attach,cluster,detach,disable,enable,force,\
    inherit,no force,no inherit,not of,of,options,rename,replica identity,reset,set,validate";
const UNSUPPORTED_COLUMN_ACTIONS: &str = "drop expression,drop identity,options,reset,restart,\
    set data type,set,type";

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let name = new_name(tokens)?;
    refuse(tokens, "CREATE TABLE ... ", "of,partition of")?;
    // A definition has a type after the first name.
    if !tokens.peek("(") || matches!(tokens.symbol(2), "," | ")") {
        return create_as(tokens, name);
    }
    let (mut columns, mut constraints) = (Vec::new(), Vec::new());
    if !tokens.eat_all(&["(", ")"]) {
        tokens.parenthesized_list(|tokens| {
            refuse(tokens, "CREATE TABLE ... ", "like")?;
            match constraint::is_next(tokens) {
                true => constraints.push(constraint::of_table(tokens)?),
                false => columns.push(column(tokens, &name.name.name, &mut constraints)?),
            }
            Ok(())
        })?;
    }
    let parameters = storage(tokens)?;
    Ok(Ddl::CreateTable(CreateTable { name, columns, constraints, parameters }.into()))
}

fn create_as(tokens: &mut Tokens<'_>, name: NewName) -> Result<Ddl> {
    let (columns, parameters) = (column_names(tokens)?, storage(tokens)?);
    tokens.expect("as")?;
    refuse(tokens, "CREATE TABLE AS ", "execute")?;
    let query = tokens.select()?;
    let with_data = tokens.eat_all(&["with", "data"]) || !tokens.eat_all(&["with", "no", "data"]);
    Ok(Ddl::CreateTableAs(CreateTableAs { name, columns, parameters, query, with_data }.into()))
}

fn storage(tokens: &mut Tokens<'_>) -> Result<Vec<Parameter>> {
    refuse(tokens, "CREATE TABLE ... ", "inherits,partition by")?;
    default_only(tokens, "using", "heap")?;
    tokens.eat_all(&["without", "oids"]);
    let parameters = storage_parameters(tokens)?;
    refuse(tokens, "CREATE TABLE ... ", "on commit")?;
    default_only(tokens, "tablespace", "pg_default")?;
    Ok(parameters)
}

/// Adds the column's constraints to the list, with the NOT NULL that a sequence implies.
fn column(
    tokens: &mut Tokens<'_>,
    table: &str,
    constraints: &mut Vec<Constraint>,
) -> Result<ColumnDefinition> {
    let (name, mut ty) = (tokens.identifier()?, tokens.type_name()?);
    refuse(tokens, "a column with ", "storage,compression,options")?;
    let conflict = |problem, position| {
        let message = format!("{problem} for column \"{name}\" of table \"{table}\"");
        SqlError::new(SqlState::SYNTAX_ERROR, message).with_position(position)
    };
    let (mut source, first) = (serial(&mut ty)?, constraints.len());
    let (mut is_collated, mut null_position) = (false, None);
    loop {
        is_collated |= collation(tokens)?;
        let position = tokens.position();
        let label = tokens.after("constraint", Tokens::identifier)?;
        if tokens.eat("null") {
            null_position = Some(position);
        } else if let Some(new) = value_source(tokens)? {
            if let Some(old) = &source {
                return Err(conflict(clash(old, &new), position));
            }
            source = Some(new);
        } else if let Some(rule) = constraint::rule(tokens, Some(&name))? {
            constraints.push(Constraint { name: label, rule, position });
        } else if label.is_some() {
            return Err(tokens.syntax_error());
        } else {
            break;
        }
    }
    if matches!(source, Some(ValueSource::Serial | ValueSource::Identity(_))) {
        let (rule, position) = (Rule::NotNull(name.clone()), ty.name.position);
        constraints.push(Constraint { name: None, rule, position });
    }
    let refuses_null = |it: &Constraint| {
        matches!(
            it.rule,
            Rule::NotNull(_) | Rule::Key(IndexDefinition { uniqueness: Uniqueness::Primary, .. })
        )
    };
    if let Some(position) = null_position
        && constraints[first..].iter().any(refuses_null)
    {
        return Err(conflict("conflicting NULL/NOT NULL declarations", position));
    }
    Ok(ColumnDefinition { name, ty, is_collated, source })
}

fn clash(old: &ValueSource, new: &ValueSource) -> &'static str {
    match [old, new].map(|source| matches!(source, ValueSource::Identity(_))) {
        [false, false] => "multiple default values specified",
        [true, true] => "multiple identity specifications",
        _ => "both default and identity specified",
    }
}

/// Replaces `serial` and its kinds by their integer types.
fn serial(ty: &mut TypeName) -> Result<Option<ValueSource>> {
    let integer = match (&ty.name.schema, &*ty.name.name) {
        (None, "smallserial" | "serial2") => "int2",
        (None, "serial" | "serial4") => "int4",
        (None, "bigserial" | "serial8") => "int8",
        _ => return Ok(None),
    };
    if ty.is_array {
        return Err(SqlError::unsupported("array of serial").with_position(ty.name.position));
    }
    ty.name = QualifiedName::built_in(integer, ty.name.position);
    Ok(Some(ValueSource::Serial))
}

fn value_source(tokens: &mut Tokens<'_>) -> Result<Option<ValueSource>> {
    if tokens.eat("default") {
        return Ok(Some(ValueSource::Default(
            tokens.sourced(Tokens::restricted_expression)?.into(),
        )));
    }
    tokens.after("generated", identity)
}

fn identity(tokens: &mut Tokens<'_>) -> Result<ValueSource> {
    let is_always = tokens.eat("always");
    tokens.expect_all(if is_always { &["as"] } else { &["by", "default", "as"] })?;
    if tokens.peek("(") {
        return Err(tokens.unsupported("a generated column"));
    }
    tokens.expect("identity")?;
    let options = match tokens.peek("(") {
        true => tokens.parenthesized(sequence::identity_options)?,
        false => SequenceOptions::default(),
    };
    Ok(ValueSource::Identity(Identity { is_always, options }.into()))
}

pub(super) fn alter(tokens: &mut Tokens<'_>, kind: ObjectKind) -> Result<Ddl> {
    let context = format!("{} ... ", kind.alter_command());
    refuse(tokens, &context, "all in tablespace")?;
    let (if_exists, name) = (if_exists(tokens), tokens.relation()?);
    let actions = tokens.list(|tokens| {
        refuse(tokens, &context, UNSUPPORTED_ACTIONS)?;
        match kind {
            _ if tokens.eat_all(&["owner", "to"]) => {
                object::role_name(tokens).map(Action::SetOwner)
            }
            ObjectKind::Table => action(tokens, &name.name),
            ObjectKind::Sequence if !tokens.at_end() => {
                Ok(Action::SetOptions(sequence::plain_options(tokens)?.into()))
            }
            _ => Err(unknown(tokens, &context, "alter")),
        }
    })?;
    Ok(Ddl::AlterRelation(AlterRelation { kind, name, if_exists, actions }))
}

fn action(tokens: &mut Tokens<'_>, table: &str) -> Result<Action> {
    let verb = tokens.expect_any(&["add", "drop", "alter"])?;
    if verb == "add" && constraint::is_next(tokens) {
        return constraint::of_table(tokens).map(Action::AddConstraint);
    }
    if verb == "drop" && tokens.eat("constraint") {
        return drop_part(tokens).map(Action::DropConstraint);
    }
    tokens.eat("column");
    match verb {
        "add" => {
            let (if_not_exists, mut constraints) =
                (tokens.eat_all(&["if", "not", "exists"]), Vec::new());
            let column = column(tokens, table, &mut constraints)?;
            Ok(Action::AddColumn(AddColumn { column, constraints, if_not_exists }.into()))
        }
        "drop" => drop_part(tokens).map(Action::DropColumn),
        _ => alter_column(tokens),
    }
}

fn drop_part(tokens: &mut Tokens<'_>) -> Result<DropPart> {
    Ok(DropPart {
        if_exists: if_exists(tokens),
        name: tokens.identifier()?,
        behavior: behavior(tokens),
    })
}

fn alter_column(tokens: &mut Tokens<'_>) -> Result<Action> {
    let (position, column) = (tokens.position(), tokens.identifier()?);
    Ok(if tokens.eat_all(&["set", "default"]) {
        Action::SetSource(
            column,
            Some(ValueSource::Default(tokens.sourced(Tokens::expression)?.into())),
        )
    } else if tokens.eat_all(&["drop", "default"]) {
        Action::SetSource(column, None)
    } else if tokens.eat_all(&["add", "generated"]) {
        Action::SetSource(column, Some(identity(tokens)?))
    } else if tokens.eat_all(&["set", "not", "null"]) {
        Action::AddConstraint(Constraint { name: None, rule: Rule::NotNull(column), position })
    } else if tokens.eat_all(&["drop", "not", "null"]) {
        Action::DropNotNull(column)
    } else {
        return Err(unknown(tokens, "ALTER COLUMN ... ", UNSUPPORTED_COLUMN_ACTIONS));
    })
}
