//! Changes of the schema.

mod aggregate;
mod alter;
mod ast;
pub(crate) mod cast;
mod collation;
mod constraint;
mod domain;
mod index;
mod maintenance;
mod materialized;
mod object;
mod partition;
mod policy;
mod publication;
pub(crate) mod routine;
pub(crate) mod search;
mod sequence;
mod table;
mod trigger;
mod tuning;
mod user_type;
mod vacuum;

pub use aggregate::{AggregateOptions, CreateAggregate, StepOptions};
pub use ast::*;
pub use cast::{CreateCast, DropCast};
pub use collation::{CollationChange, CollationSource, CreateCollation};
pub use domain::{CreateDomain, DomainChange, DomainConstraint};
pub use materialized::{CreateMaterialized, Refresh};
pub use partition::{
    Bound, ColumnClauses, NamedTable, PartitionBy, PartitionChange, PartitionOf, Reach, Strategy,
};
pub use policy::{PolicyChange, PolicyClauses, PolicyCommand, PolicyStatement, RowSecuritySwitch};
pub use publication::{
    CreatePublication, PublicationChange, PublishedObjects, PublishedTable, ReplicaIdentity,
};
use quorate_sql_types::{Result, SqlError, SqlState};
pub use search::{MappingChange, SearchAction, SearchOption, SearchStatement};
pub use trigger::{CreateTrigger, TriggerChoice, TriggerEvent, TriggerSwitch, TriggerTiming};
pub use tuning::{ClusteredTable, ColumnClause, CreateStatistics, StatisticsChange, Tuning};
pub use user_type::{
    AttributeChange, CreateExtension, CreateRange, ExtensionChange, HeaderChange, LabelPlace,
    TypeChange,
};

use crate::{QualifiedName, Tokens};

/// PostgreSQL's other objects. A longer name comes before its prefix.
const UNSUPPORTED_OBJECTS: &str = "access method,\
    conversion,default conversion,event trigger,foreign data wrapper,\
    foreign table,language,operator,\
    procedural language,rule,server,\
    subscription,tablespace,transform,user mapping";
const UNSUPPORTED_COMMANDS: &str = "import foreign schema,security label";

/// Returns `None` if the statement belongs to another grammar.
pub(crate) fn parse(tokens: &mut Tokens<'_>) -> Result<Option<Ddl>> {
    let rule = match tokens.symbol(0) {
        "create" | "alter" | "drop" if tokens.symbol(1) == "policy" => {
            return policy::statement(tokens).map(Some);
        }
        "create" => create,
        "alter" => alter,
        "drop" => drop,
        "truncate" => maintenance::truncate,
        "reindex" => maintenance::reindex,
        "refresh" => materialized::refresh,
        "cluster" => tuning::cluster,
        "checkpoint" => |_: &mut Tokens<'_>| Ok(Ddl::Checkpoint),
        "lock" => maintenance::lock,
        "vacuum" => vacuum::vacuum,
        "analyze" | "analyse" => vacuum::analyze,
        _ => return refuse(tokens, "", UNSUPPORTED_COMMANDS).map(|()| None),
    };
    tokens.advance();
    rule(tokens).map(Some)
}

fn create(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let start = tokens.mark();
    let existing =
        if tokens.eat_all(&["or", "replace"]) { Existing::Replace } else { Existing::Refuse };
    match tokens.symbol(0) {
        "function" | "procedure" => return routine::create(tokens, existing),
        "aggregate" => return aggregate::create(tokens, existing),
        _ if existing == Existing::Refuse && tokens.eat("cast") => return cast::create(tokens),
        "trigger" | "constraint" => return trigger::create(tokens, existing),
        "trusted" | "procedural" | "language" => return routine::create_language(tokens, existing),
        _ => tokens.reset(start),
    }
    let persistence = persistence(tokens);
    if matches!(tokens.symbol(0), "or" | "recursive" | "view") {
        tokens.reset(start);
        return object::create_view(tokens);
    }
    if persistence != Persistence::Permanent && !matches!(tokens.symbol(0), "table" | "sequence") {
        return Err(unknown(tokens, "CREATE ", UNSUPPORTED_OBJECTS));
    }
    if tokens.peek("unique") || tokens.peek("index") {
        return index::create(tokens);
    }
    match object_kind(tokens, "CREATE ")? {
        ObjectKind::Database => object::create_database(tokens),
        ObjectKind::Schema => object::create_schema(tokens),
        ObjectKind::Table => table::create(tokens, persistence),
        ObjectKind::Sequence => sequence::create(tokens, persistence),
        ObjectKind::MaterializedView => materialized::create(tokens),
        ObjectKind::Collation => collation::create(tokens),
        kind @ (ObjectKind::SearchConfiguration | ObjectKind::SearchDictionary) => {
            search::create(tokens, kind)
        }
        ObjectKind::Statistics => tuning::create_statistics(tokens),
        ObjectKind::Type => user_type::create(tokens),
        ObjectKind::Domain => domain::create(tokens),
        ObjectKind::Extension => user_type::create_extension(tokens),
        ObjectKind::Publication => publication::create(tokens),
        ObjectKind::Index | ObjectKind::View => unreachable!("handled above"),
    }
}

pub(crate) fn persistence(tokens: &mut Tokens<'_>) -> Persistence {
    if matches!(tokens.symbol(1), "temp" | "temporary") {
        tokens.eat_any(&["global", "local"]);
    }
    match tokens.eat_any(&["temp", "temporary", "unlogged"]) {
        None => Persistence::Permanent,
        Some("unlogged") => Persistence::Unlogged,
        Some(_) => Persistence::Temporary,
    }
}

fn alter(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    if tokens.eat("system") {
        return maintenance::alter_system(tokens);
    }
    if tokens.eat("trigger") {
        return trigger::alter(tokens);
    }
    if let Some(class) = routine::class(tokens) {
        return routine::alter(tokens, class);
    }
    match object_kind(tokens, "ALTER ")? {
        kind @ (ObjectKind::Database | ObjectKind::Schema) => {
            let name = tokens.identifier()?;
            if tokens.eat_all(&["rename", "to"]) {
                return Ok(Ddl::Rename(kind, Renaming { old: name, new: tokens.identifier()? }));
            }
            if kind == ObjectKind::Database && !matches!(tokens.symbol(0), "owner" | "refresh") {
                // Another grammar has taken every SET but that of the tablespace.
                tokens.eat("set");
                return Ok(Ddl::AlterDatabase(name, object::database_options(tokens)?));
            }
            if !tokens.at_end() && !tokens.eat_all(&["owner", "to"]) {
                return Err(
                    tokens.unsupported(format_args!("this form of {}", kind.alter_command()))
                );
            }
            Ok(Ddl::AlterOwner(kind, name, object::role_name(tokens)?))
        }
        ObjectKind::Collation => collation::alter(tokens),
        kind @ (ObjectKind::SearchConfiguration | ObjectKind::SearchDictionary) => {
            search::alter(tokens, kind)
        }
        ObjectKind::Type => user_type::alter(tokens),
        ObjectKind::Domain => domain::alter(tokens),
        ObjectKind::Publication => publication::alter(tokens),
        ObjectKind::Extension => user_type::alter_extension(tokens),
        ObjectKind::Statistics => tuning::alter_statistics(tokens),
        kind => alter::relation(tokens, kind),
    }
}

fn drop(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    if tokens.eat("cast") {
        return cast::drop(tokens);
    }
    if tokens.eat("trigger") {
        return trigger::drop(tokens);
    }
    if let Some(class) = routine::class(tokens) {
        return routine::drop(tokens, class);
    }
    let kind = object_kind(tokens, "DROP ")?;
    let is_concurrent = kind == ObjectKind::Index && tokens.eat("concurrently");
    let if_exists = if_exists(tokens);
    let simple_name = |tokens: &mut Tokens<'_>| {
        let position = tokens.position();
        Ok(QualifiedName { database: None, schema: None, name: tokens.identifier()?, position })
    };
    let (names, behavior) = match kind {
        ObjectKind::Database => (vec![simple_name(tokens)?], Behavior::Restrict),
        ObjectKind::Schema | ObjectKind::Extension | ObjectKind::Publication => {
            (tokens.list(simple_name)?, behavior(tokens))
        }
        _ => (tokens.list(Tokens::qualified_name)?, behavior(tokens)),
    };
    let is_forced = kind == ObjectKind::Database && (tokens.eat("with") || tokens.peek("("));
    if is_forced {
        tokens.parenthesized_list(|it| it.expect("force"))?;
    }
    Ok(Ddl::Drop(DropObjects { kind, names, if_exists, is_concurrent, is_forced, behavior }))
}

fn object_kind(tokens: &mut Tokens<'_>, verb: &str) -> Result<ObjectKind> {
    if tokens.eat_all(&["materialized", "view"]) {
        return Ok(ObjectKind::MaterializedView);
    }
    if let Some(kind) = search::kind(tokens, verb)? {
        return Ok(kind);
    }
    let kind = match tokens.symbol(0) {
        "collation" => ObjectKind::Collation,
        "database" => ObjectKind::Database,
        "schema" => ObjectKind::Schema,
        "statistics" => ObjectKind::Statistics,
        "table" => ObjectKind::Table,
        "index" => ObjectKind::Index,
        "type" => ObjectKind::Type,
        "domain" => ObjectKind::Domain,
        "extension" => ObjectKind::Extension,
        "publication" => ObjectKind::Publication,
        "view" => ObjectKind::View,
        "sequence" => ObjectKind::Sequence,
        _ => return Err(unknown(tokens, verb, UNSUPPORTED_OBJECTS)),
    };
    tokens.advance();
    Ok(kind)
}

/// Fails with 0A000 if one of these phrases is next. Commas separate them.
fn refuse(tokens: &Tokens<'_>, context: &str, phrases: &str) -> Result<()> {
    let is_next =
        |phrase: &&str| phrase.split(' ').zip(0..).all(|(word, at)| tokens.symbol(at) == word);
    match phrases.split(',').find(is_next) {
        Some(phrase) => Err(tokens.unsupported(format_args!("{context}{}", phrase.to_uppercase()))),
        None => Ok(()),
    }
}

/// Like `refuse`, but anything else is a syntax error.
fn unknown(tokens: &Tokens<'_>, context: &str, phrases: &str) -> SqlError {
    refuse(tokens, context, phrases).err().unwrap_or_else(|| tokens.syntax_error())
}

fn if_exists(tokens: &mut Tokens<'_>) -> bool {
    tokens.eat_all(&["if", "exists"])
}

fn new_name(tokens: &mut Tokens<'_>, persistence: Persistence) -> Result<NewName> {
    let if_not_exists = tokens.eat_all(&["if", "not", "exists"]);
    Ok(NewName { if_not_exists, persistence, name: tokens.qualified_name()? })
}

pub(crate) fn behavior(tokens: &mut Tokens<'_>) -> Behavior {
    match tokens.eat_any(&["cascade", "restrict"]) {
        Some("cascade") => Behavior::Cascade,
        _ => Behavior::Restrict,
    }
}

/// `[( name, … )]`.
fn column_names(tokens: &mut Tokens<'_>) -> Result<Vec<String>> {
    if tokens.peek("(") { tokens.parenthesized_list(Tokens::identifier) } else { Ok(Vec::new()) }
}

pub(crate) fn dotted_name(tokens: &mut Tokens<'_>) -> Result<Vec<String>> {
    let mut parts = vec![tokens.label()?];
    while tokens.eat(".") {
        parts.push(tokens.label()?);
    }
    Ok(parts)
}

/// A string, a number or a word.
pub(crate) fn value(tokens: &mut Tokens<'_>) -> Result<String> {
    match tokens.eat_string() {
        Some(text) => Ok(text),
        None if tokens.peek_number() => tokens.number(),
        None => tokens.label(),
    }
}

/// `[WITH ( name [= value], … )]`.
fn storage_parameters(tokens: &mut Tokens<'_>) -> Result<Vec<Parameter>> {
    Ok(tokens.after("with", parameter_list)?.unwrap_or_default())
}

fn parameter_list(tokens: &mut Tokens<'_>) -> Result<Vec<Parameter>> {
    tokens.parenthesized_list(|tokens| {
        let name = dotted_name(tokens)?.join(".");
        Ok(Parameter { name, value: tokens.after("=", value)?.unwrap_or_else(|| "true".into()) })
    })
}

/// The list after RESET.
fn parameter_names(tokens: &mut Tokens<'_>) -> Result<Vec<String>> {
    tokens.parenthesized_list(|tokens| Ok(dotted_name(tokens)?.join(".")))
}

/// `[keyword name]`, where only PostgreSQL's default is supported.
fn default_only(tokens: &mut Tokens<'_>, keyword: &str, default: &str) -> Result<()> {
    match tokens.after(keyword, Tokens::located_identifier)? {
        Some(given) if given.name != default => {
            let clause = format_args!("{} {}", keyword.to_uppercase(), given.name);
            Err(SqlError::unsupported(clause).with_position(given.position))
        }
        _ => Ok(()),
    }
}

/// `[COLLATE name]`.
fn collation(tokens: &mut Tokens<'_>) -> Result<Option<QualifiedName>> {
    tokens.after("collate", Tokens::qualified_name)
}

pub(crate) fn set_once<T>(option: &mut Option<T>, value: T, position: u32) -> Result<()> {
    option.replace(value).map_or(Ok(()), |_| Err(redundant(position)))
}

fn redundant(position: u32) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options")
        .with_position(position)
}
