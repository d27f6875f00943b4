//! CREATE, ALTER and DROP of functions and procedures.

use quorate_sql_types::{Keyword, Result, SqlError, SqlState, Volatility};

use super::ast::*;
use super::{behavior, if_exists, refuse, set_once, user_type, value};
use crate::{QualifiedName, Query, Statement, Tokens, access};

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_FUNCTION_DEFINITION, message)
}

/// Consumes FUNCTION, PROCEDURE, AGGREGATE or ROUTINE.
pub(crate) fn class(tokens: &mut Tokens<'_>) -> Option<RoutineClass> {
    use RoutineClass::{Aggregate, Function, Procedure, Routine};
    [Function, Procedure, Aggregate, Routine].into_iter().find(|class| tokens.eat(class.noun()))
}

pub(super) fn create(tokens: &mut Tokens<'_>, existing: Existing) -> Result<Ddl> {
    let class = class(tokens).ok_or_else(|| tokens.syntax_error())?;
    let name = tokens.function_name()?;
    let mut parameters = parameter_list(tokens, parameter_with_default)?;
    let (mut result, mut returns_set) = (None, false);
    if class == RoutineClass::Function && tokens.symbol(1) != "null" && tokens.eat("returns") {
        returns_set = tokens.peek("table") || tokens.peek("setof");
        if !tokens.eat("table") {
            tokens.eat("setof");
            result = Some(declared_type(tokens)?);
        } else if let Some(output) = parameters.iter().find(|own| is_output(own)) {
            let message = "a function with RETURNS TABLE takes no OUT or INOUT parameters";
            return Err(
                SqlError::new(SqlState::SYNTAX_ERROR, message).with_position(output.position)
            );
        } else {
            parameters.extend(tokens.parenthesized_list(table_column)?);
        }
    }
    let (mut options, mut language, mut texts) = (RoutineOptions::default(), None, None);
    loop {
        let at = tokens.position();
        if class == RoutineClass::Procedure && tokens.eat("window") {
            options.function_clause.get_or_insert(at);
        } else if tokens.eat("as") {
            set_once(&mut texts, tokens.list(Tokens::string)?, at)?;
        } else if tokens.eat("language") {
            set_once(&mut language, value(tokens)?, at)?;
        } else if !option(tokens, &mut options)? {
            break;
        }
    }
    let body = body(tokens, language.as_deref(), texts.as_deref())?;
    let create = CreateRoutine { name, existing, parameters, result, returns_set, body, options };
    Ok(Ddl::Routine(class, RoutineStatement::Create(create.into()).into()))
}

/// `texts` has the strings after AS.
fn body(
    tokens: &mut Tokens<'_>,
    language: Option<&str>,
    texts: Option<&[String]>,
) -> Result<BodySource> {
    let standard = standard_body(tokens)?;
    if !tokens.at_end() {
        return Err(tokens.syntax_error());
    }
    let language = language.or(standard.as_ref().map(|_| "sql"));
    let language = language.ok_or_else(|| invalid("no language specified"))?;
    let of_text = match language {
        "sql" => BodySource::Sql,
        "plpgsql" => BodySource::PlPgSql,
        other => return Err(other_language(other)),
    };
    match (standard, texts) {
        (None, None) => Err(invalid("no function body specified")),
        (Some(_), Some(_)) => Err(invalid("duplicate function body specified")),
        (Some(body), None) if language == "sql" => Ok(body),
        (Some(_), None) => Err(invalid("a body that is not a string needs LANGUAGE SQL")),
        (None, Some([text])) => Ok(of_text(text.clone())),
        (None, Some(_)) => {
            Err(invalid(&format!("language \"{language}\" takes a single string after AS")))
        }
    }
}

/// By convention, the names of all procedural languages begin with `pl`.
fn other_language(name: &str) -> SqlError {
    let error = if matches!(name, "c" | "internal") || name.starts_with("pl") {
        SqlError::unsupported(format_args!("LANGUAGE {name}"))
    } else {
        SqlError::new(SqlState::UNDEFINED_OBJECT, format!("language \"{name}\" does not exist"))
    };
    error.with_hint("Routines can be written in sql and plpgsql.")
}

fn standard_body(tokens: &mut Tokens<'_>) -> Result<Option<BodySource>> {
    if tokens.eat("return") {
        return Ok(Some(BodySource::Return(tokens.sourced(Tokens::expression)?.into())));
    }
    if !tokens.eat_all(&["begin", "atomic"]) {
        return Ok(None);
    }
    let mut statements = Vec::new();
    while !tokens.eat("end") {
        if !tokens.peek(";") {
            statements.push(tokens.sourced(body_statement)?);
        }
        tokens.expect(";")?;
    }
    Ok(Some(BodySource::Atomic(statements)))
}

/// A statement within BEGIN ATOMIC, where RETURN selects one value.
pub(crate) fn body_statement(tokens: &mut Tokens<'_>) -> Result<Statement> {
    match tokens.after("return", Tokens::expression)? {
        Some(value) => Ok(Statement::Query(Query::selecting(value))),
        None => tokens.statement(),
    }
}

/// Returns whether a clause was next.
fn option(tokens: &mut Tokens<'_>, options: &mut RoutineOptions) -> Result<bool> {
    let at = tokens.position();
    refuse(tokens, "a routine with ", "window,support,transform,depends on,no depends on")?;
    if tokens.peek("set") || tokens.peek("reset") {
        options.settings.push(access::setting_change(tokens)?);
    } else if tokens.eat("security") || tokens.eat_all(&["external", "security"]) {
        let is_definer = tokens.expect_any(&["definer", "invoker"])? == "definer";
        set_once(&mut options.is_security_definer, is_definer, at)?;
    } else if function_option(tokens, options)? {
        options.function_clause.get_or_insert(at);
    } else {
        return Ok(false);
    }
    Ok(true)
}

fn function_option(tokens: &mut Tokens<'_>, options: &mut RoutineOptions) -> Result<bool> {
    let (start, at, word) = (tokens.mark(), tokens.position(), tokens.symbol(0));
    let number = |tokens: &mut Tokens<'_>| {
        tokens.number()?.parse::<f32>().map_err(|_| tokens.syntax_error())
    };
    tokens.advance();
    match word {
        "immutable" => set_once(&mut options.volatility, Volatility::Immutable, at)?,
        "stable" => set_once(&mut options.volatility, Volatility::Stable, at)?,
        "volatile" => set_once(&mut options.volatility, Volatility::Volatile, at)?,
        "strict" => set_once(&mut options.is_strict, true, at)?,
        "returns" if tokens.eat_all(&["null", "on", "null", "input"]) => {
            set_once(&mut options.is_strict, true, at)?;
        }
        "called" if tokens.eat_all(&["on", "null", "input"]) => {
            set_once(&mut options.is_strict, false, at)?;
        }
        "leakproof" => set_once(&mut options.is_leakproof, true, at)?,
        "not" if tokens.eat("leakproof") => set_once(&mut options.is_leakproof, false, at)?,
        "parallel" => set_once(&mut options.parallel, tokens.identifier()?, at)?,
        "cost" => set_once(&mut options.cost, number(tokens)?, at)?,
        "rows" => set_once(&mut options.rows, number(tokens)?, at)?,
        _ => {
            tokens.reset(start);
            return Ok(false);
        }
    }
    Ok(true)
}

pub(super) fn alter(tokens: &mut Tokens<'_>, class: RoutineClass) -> Result<Ddl> {
    let name = name_of(tokens, class)?;
    if let Some(change) = user_type::header_change(tokens)? {
        return Ok(Ddl::Routine(class, RoutineStatement::AlterHeader(name, change).into()));
    }
    let mut options = RoutineOptions::default();
    if class == RoutineClass::Aggregate || !option(tokens, &mut options)? {
        return Err(tokens.syntax_error());
    }
    while option(tokens, &mut options)? {}
    tokens.eat("restrict");
    Ok(Ddl::Routine(class, RoutineStatement::Alter(name, options).into()))
}

pub(super) fn drop(tokens: &mut Tokens<'_>, class: RoutineClass) -> Result<Ddl> {
    let (if_exists, names) = (if_exists(tokens), tokens.list(|tokens| name_of(tokens, class))?);
    let drop = DropRoutines { names, if_exists, behavior: behavior(tokens) };
    Ok(Ddl::Routine(class, RoutineStatement::Drop(drop).into()))
}

pub(crate) fn name_of(tokens: &mut Tokens<'_>, class: RoutineClass) -> Result<RoutineName> {
    if class != RoutineClass::Aggregate {
        return name(tokens);
    }
    Ok(RoutineName {
        name: tokens.function_name()?,
        parameters: Some(aggregate_parameters(tokens)?),
    })
}

/// `name [( parameter, … )]`.
pub(super) fn name(tokens: &mut Tokens<'_>) -> Result<RoutineName> {
    let name =
        if tokens.peek_identifier() { tokens.qualified_name()? } else { tokens.function_name()? };
    let parameters = tokens.peek("(").then(|| parameter_list(tokens, parameter)).transpose()?;
    Ok(RoutineName { name, parameters })
}

/// `(*)` or `( parameter, … )`.
pub(super) fn aggregate_parameters(tokens: &mut Tokens<'_>) -> Result<Vec<ParameterDeclaration>> {
    if tokens.eat_all(&["(", "*", ")"]) {
        return Ok(Vec::new());
    }
    tokens.parenthesized_list(|tokens| {
        refuse(tokens, "an aggregate with ", "order by")?;
        let declared = parameter(tokens)?;
        if is_output(&declared) {
            let message = "aggregates cannot have output arguments";
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                .with_position(declared.position));
        }
        refuse(tokens, "an aggregate with ", "order by").map(|()| declared)
    })
}

fn is_output(declared: &ParameterDeclaration) -> bool {
    matches!(declared.mode, Some(ParameterMode::Out | ParameterMode::InOut))
}

fn parameter_list(
    tokens: &mut Tokens<'_>,
    rule: fn(&mut Tokens<'_>) -> Result<ParameterDeclaration>,
) -> Result<Vec<ParameterDeclaration>> {
    if tokens.eat_all(&["(", ")"]) { Ok(Vec::new()) } else { tokens.parenthesized_list(rule) }
}

fn parameter_with_default(tokens: &mut Tokens<'_>) -> Result<ParameterDeclaration> {
    let mut declared = parameter(tokens)?;
    if tokens.eat_any(&["default", "="]).is_some() {
        declared.default = Some(tokens.sourced(Tokens::expression)?);
    }
    Ok(declared)
}

fn parameter(tokens: &mut Tokens<'_>) -> Result<ParameterDeclaration> {
    let (position, mut mode, mut name) = (tokens.position(), parameter_mode(tokens), String::new());
    // The first word is a name, unless the parameter consists of a type alone.
    let start = tokens.mark();
    tokens.eat("setof");
    let is_type = declared_type(tokens).is_ok()
        && matches!(tokens.symbol(0), "," | ")" | "=" | "default" | "order");
    tokens.reset(start);
    if !is_type {
        name = parameter_name(tokens)?;
        mode = mode.or_else(|| parameter_mode(tokens));
    }
    if tokens.peek("setof") {
        return Err(invalid("functions cannot accept set arguments").with_position(position));
    }
    Ok(ParameterDeclaration { name, mode, ty: declared_type(tokens)?, default: None, position })
}

fn table_column(tokens: &mut Tokens<'_>) -> Result<ParameterDeclaration> {
    Ok(ParameterDeclaration {
        position: tokens.position(),
        name: parameter_name(tokens)?,
        mode: Some(ParameterMode::Table),
        ty: declared_type(tokens)?,
        default: None,
    })
}

fn parameter_name(tokens: &mut Tokens<'_>) -> Result<String> {
    match Keyword::find(tokens.symbol(0)) {
        None | Some(Keyword::TypeOrFunctionName) => tokens.label(),
        Some(_) => Err(tokens.syntax_error()),
    }
}

fn parameter_mode(tokens: &mut Tokens<'_>) -> Option<ParameterMode> {
    Some(match tokens.eat_any(&["in", "out", "inout", "variadic"])? {
        "in" if !tokens.eat("out") => ParameterMode::In,
        "out" => ParameterMode::Out,
        "variadic" => ParameterMode::Variadic,
        _ => ParameterMode::InOut,
    })
}

fn declared_type(tokens: &mut Tokens<'_>) -> Result<DeclaredType> {
    let start = tokens.mark();
    if tokens.symbol(1) == "."
        && let column = tokens.column_with_table()?
        && tokens.eat_all(&["%", "type"])
    {
        return Ok(DeclaredType::OfColumn(column));
    }
    tokens.reset(start);
    tokens.type_name().map(DeclaredType::Named)
}

/// Old schemas install PL/pgSQL in this way. As in PostgreSQL, it means CREATE EXTENSION.
pub(super) fn create_language(tokens: &mut Tokens<'_>, existing: Existing) -> Result<Ddl> {
    tokens.eat("trusted");
    tokens.eat("procedural");
    tokens.expect("language")?;
    let name = value(tokens)?;
    if name != "plpgsql" || !tokens.at_end() {
        return Err(tokens.unsupported("CREATE LANGUAGE"));
    }
    let name = QualifiedName::built_in(&name, 0);
    let if_not_exists = existing == Existing::Replace;
    Ok(Ddl::CreateExtension(super::CreateExtension { name, if_not_exists, version: None }))
}
