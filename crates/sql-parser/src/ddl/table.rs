//! CREATE TABLE, and the definitions of columns.

use quorate_sql_types::{Result, SqlError, SqlState};

use super::ast::*;
use super::partition::{self, ColumnClauses};
use super::{
    collation, column_names, constraint, default_only, new_name, refuse, sequence,
    storage_parameters,
};
use crate::utility::optional_list;
use crate::{QualifiedName, Tokens, TypeName};

const INCLUSIONS: [(&str, Inclusion); 9] = [
    ("comments", Inclusion::Comments),
    ("constraints", Inclusion::Constraints),
    ("defaults", Inclusion::Defaults),
    ("generated", Inclusion::Generated),
    ("identity", Inclusion::Identity),
    ("indexes", Inclusion::Indexes),
    ("compression", Inclusion::Compression),
    ("statistics", Inclusion::Statistics),
    ("storage", Inclusion::Storage),
];

pub(super) fn create(tokens: &mut Tokens<'_>, persistence: Persistence) -> Result<Ddl> {
    let name = new_name(tokens, persistence)?;
    refuse(tokens, "CREATE TABLE ... ", "of")?;
    let (mut elements, mut constraints, mut partition_of) = (Vec::new(), Vec::new(), None);
    if tokens.eat_all(&["partition", "of"]) {
        partition_of = Some(partition::of(tokens, &name.name.name, &mut constraints)?);
    } else if !tokens.peek("(") || matches!(tokens.symbol(2), "," | ")") {
        // A definition would have a type after the first name.
        return create_as(tokens, name);
    } else if !tokens.eat_all(&["(", ")"]) {
        tokens.parenthesized_list(|tokens| {
            match constraint::is_next(tokens) {
                true => constraints.push(constraint::of_table(tokens)?),
                false if tokens.eat("like") => elements.push(like(tokens)?),
                false => elements.push(TableElement::Column(column(
                    tokens,
                    &name.name.name,
                    &mut constraints,
                )?)),
            }
            Ok(())
        })?;
    }
    let partition_by = partition::key(tokens)?;
    let (parameters, on_commit) = (storage(tokens)?, on_commit(tokens)?);
    Ok(Ddl::CreateTable(
        CreateTable {
            name,
            elements,
            on_commit,
            constraints,
            parameters,
            partition_of,
            partition_by,
        }
        .into(),
    ))
}

fn like(tokens: &mut Tokens<'_>) -> Result<TableElement> {
    let (source, mut included) = (tokens.qualified_name()?, Vec::new());
    while let Some(verb) = tokens.eat_any(&["including", "excluding"]) {
        let word = tokens.eat_any(&["all"]);
        let word = word.map_or_else(|| tokens.expect_any(&INCLUSIONS.map(|(word, _)| word)), Ok)?;
        for (_, inclusion) in
            INCLUSIONS.into_iter().filter(|(name, _)| word == "all" || *name == word)
        {
            included.retain(|other| *other != inclusion);
            included.extend((verb == "including").then_some(inclusion));
        }
    }
    Ok(TableElement::Like(source, included))
}

fn create_as(tokens: &mut Tokens<'_>, name: NewName) -> Result<Ddl> {
    let (columns, parameters) = (column_names(tokens)?, storage(tokens)?);
    let on_commit = on_commit(tokens)?;
    tokens.expect("as")?;
    let query = if tokens.eat("execute") {
        TableQuery::Prepared(tokens.identifier()?, optional_list(tokens, Tokens::expression)?)
    } else {
        TableQuery::Written(tokens.select()?.into())
    };
    let with_data = with_data(tokens);
    Ok(Ddl::CreateTableAs(
        CreateTableAs { name, columns, parameters, query, with_data, on_commit }.into(),
    ))
}

/// `[WITH [NO] DATA]`.
pub(super) fn with_data(tokens: &mut Tokens<'_>) -> bool {
    tokens.eat_all(&["with", "data"]) || !tokens.eat_all(&["with", "no", "data"])
}

pub(super) fn storage(tokens: &mut Tokens<'_>) -> Result<Vec<Parameter>> {
    refuse(tokens, "CREATE TABLE ... ", "inherits")?;
    default_only(tokens, "using", "heap")?;
    tokens.eat_all(&["without", "oids"]);
    storage_parameters(tokens)
}

/// Also takes the TABLESPACE that follows.
fn on_commit(tokens: &mut Tokens<'_>) -> Result<Option<OnCommit>> {
    let action = tokens.after("on", |tokens| {
        tokens.expect("commit")?;
        match tokens.expect_any(&["drop", "delete", "preserve"])? {
            "drop" => Ok(OnCommit::Drop),
            "delete" => tokens.expect("rows").map(|()| OnCommit::DeleteRows),
            _ => tokens.expect("rows").map(|()| OnCommit::PreserveRows),
        }
    })?;
    default_only(tokens, "tablespace", "pg_default").map(|()| action)
}

/// Adds the column's constraints to the list, with the NOT NULL that a sequence implies.
pub(super) fn column(
    tokens: &mut Tokens<'_>,
    table: &str,
    constraints: &mut Vec<Constraint>,
) -> Result<ColumnDefinition> {
    let (name, mut ty) = (tokens.identifier()?, tokens.type_name()?);
    let tuning = super::tuning::column_clauses(tokens)?;
    refuse(tokens, "a column with ", "options")?;
    let ColumnClauses { name, collation, source } =
        column_clauses(tokens, table, name, serial(&mut ty)?, constraints)?;
    Ok(ColumnDefinition { name, ty, collation, source, tuning })
}

/// All after the type, which may have implied a `source`.
pub(super) fn column_clauses(
    tokens: &mut Tokens<'_>,
    table: &str,
    name: String,
    mut source: Option<ValueSource>,
    constraints: &mut Vec<Constraint>,
) -> Result<ColumnClauses> {
    let conflict = |problem, position| {
        let message = format!("{problem} for column \"{name}\" of table \"{table}\"");
        SqlError::new(SqlState::SYNTAX_ERROR, message).with_position(position)
    };
    let (start, first) = (tokens.position(), constraints.len());
    let (mut collated, mut null_position) = (None, None);
    loop {
        collated = collation(tokens)?.or(collated);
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
            let plain = Constraint::new(label, rule, position);
            constraints.push(constraint::finish(tokens, plain, Some(&name))?);
        } else if label.is_some() {
            return Err(tokens.syntax_error());
        } else {
            break;
        }
    }
    if matches!(source, Some(ValueSource::Serial | ValueSource::Identity(_))) {
        constraints.push(Constraint::new(None, Rule::NotNull(name.clone()), start));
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
    Ok(ColumnClauses { name, collation: collated, source })
}

fn clash(old: &ValueSource, new: &ValueSource) -> &'static str {
    match [old, new].map(|source| matches!(source, ValueSource::Identity(_))) {
        _ if [old, new].iter().any(|it| matches!(it, ValueSource::Generated { .. })) => {
            "both a generation expression and another source specified"
        }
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
    tokens.after("generated", |tokens| {
        let is_always = when_generated(tokens)?;
        tokens.expect("as")?;
        if !is_always || !tokens.peek("(") {
            return Ok(ValueSource::Identity(
                Identity { is_always, options: identity(tokens)? }.into(),
            ));
        }
        let expression = tokens.parenthesized(|it| it.sourced(Tokens::expression))?.into();
        Ok(ValueSource::Generated {
            expression,
            is_virtual: tokens.eat_any(&["stored", "virtual"]) != Some("stored"),
        })
    })
}

/// True for ALWAYS, and false for BY DEFAULT.
pub(super) fn when_generated(tokens: &mut Tokens<'_>) -> Result<bool> {
    if tokens.eat("always") {
        Ok(true)
    } else {
        tokens.expect_all(&["by", "default"]).map(|()| false)
    }
}

pub(super) fn identity(tokens: &mut Tokens<'_>) -> Result<SequenceOptions> {
    tokens.expect("identity")?;
    match tokens.peek("(") {
        true => tokens.parenthesized(sequence::identity_options),
        false => Ok(SequenceOptions::default()),
    }
}
