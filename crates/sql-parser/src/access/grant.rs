//! GRANT, REVOKE and ALTER DEFAULT PRIVILEGES.

use quorate_sql_types::Result;

use super::ast::*;
use super::{large_object, object_name, role_name};
use crate::Tokens;
use crate::ddl::{RoleName, RoutineClass, behavior, routine, set_once};

/// The start of a statement. Only the next word shows whether it lists privileges or roles.
struct Opening {
    grants: bool,
    /// The word before OPTION FOR.
    option: Option<&'static str>,
    privileges: Vec<Privilege>,
}

pub(super) fn statement(tokens: &mut Tokens<'_>) -> Result<Access> {
    let opening = opening(tokens)?;
    if !tokens.eat("on") {
        return membership(tokens, opening).map(Access::Membership);
    }
    let (class, objects) = if tokens.eat("all") {
        let class =
            plural(tokens, &["tables", "sequences", "functions", "procedures", "routines"])?;
        tokens.expect_all(&["in", "schema"])?;
        (class, Objects::InSchemas(tokens.list(Tokens::identifier)?))
    } else {
        let class = singular(tokens)?;
        let objects = match class {
            Class::Routine(own) => {
                Objects::Routines(own, tokens.list(|tokens| routine::name_of(tokens, own))?)
            }
            Class::LargeObject => Objects::LargeObjects(tokens.list(large_object)?),
            _ => Objects::Named(tokens.list(|tokens| object_name(tokens, class))?),
        };
        (class, objects)
    };
    Ok(Access::Grant(closing(tokens, opening, class)?, objects))
}

pub(super) fn default_privileges(tokens: &mut Tokens<'_>) -> Result<Access> {
    tokens.expect_all(&["default", "privileges"])?;
    let (mut creators, mut schemas) = (None, None);
    while let Some(word) = tokens.eat_any(&["for", "in"]) {
        let at = tokens.position();
        if word == "for" {
            tokens.expect_any(&["role", "user"])?;
            set_once(&mut creators, tokens.list(role_name)?, at)?;
        } else {
            tokens.expect("schema")?;
            set_once(&mut schemas, tokens.list(Tokens::identifier)?, at)?;
        }
    }
    let opening = opening(tokens)?;
    tokens.expect("on")?;
    let class = if tokens.eat_all(&["large", "objects"]) {
        Class::LargeObject
    } else {
        plural(tokens, &["tables", "sequences", "types", "schemas", "functions", "routines"])?
    };
    Ok(Access::DefaultPrivileges(DefaultPrivileges {
        creators: creators.unwrap_or_else(|| vec![RoleName::Current]),
        schemas: schemas.unwrap_or_default(),
        grant: closing(tokens, opening, class)?,
    }))
}

fn opening(tokens: &mut Tokens<'_>) -> Result<Opening> {
    let grants = tokens.expect_any(&["grant", "revoke"])? == "grant";
    let mut options = ["grant", "admin", "inherit", "set"].into_iter();
    let option = options.find(|word| !grants && tokens.eat_all(&[word, "option", "for"]));
    let privileges = tokens.list(|tokens| {
        let name =
            if tokens.eat_all(&["all", "privileges"]) { "all".into() } else { tokens.label()? };
        let columns = tokens.peek("(").then(|| tokens.parenthesized_list(Tokens::identifier));
        Ok(Privilege { name, columns: columns.transpose()?.unwrap_or_default() })
    })?;
    Ok(Opening { grants, option, privileges })
}

impl Opening {
    fn grantees(&self, tokens: &mut Tokens<'_>) -> Result<Vec<RoleName>> {
        tokens.expect(if self.grants { "to" } else { "from" })?;
        tokens.list(|tokens| {
            tokens.eat("group");
            role_name(tokens)
        })
    }

    fn verb(&self, tokens: &mut Tokens<'_>) -> Verb {
        if self.grants { Verb::Grant } else { Verb::Revoke(behavior(tokens)) }
    }
}

fn closing(tokens: &mut Tokens<'_>, opening: Opening, class: Class) -> Result<Grant> {
    let grantees = opening.grantees(tokens)?;
    let names_option = match opening.option {
        None => opening.grants && tokens.eat_all(&["with", "grant", "option"]),
        Some("grant") => true,
        Some(_) => return Err(tokens.error("privileges have only the GRANT option")),
    };
    let (grantor, verb) = (grantor(tokens)?, opening.verb(tokens));
    Ok(Grant { verb, privileges: opening.privileges, class, grantees, names_option, grantor })
}

fn membership(tokens: &mut Tokens<'_>, opening: Opening) -> Result<MembershipChange> {
    if opening.privileges.iter().any(|it| !it.columns.is_empty()) {
        return Err(tokens.syntax_error());
    }
    let mut change = MembershipChange { members: opening.grantees(tokens)?, ..Default::default() };
    let mut options = Vec::from_iter(opening.option.map(|name| (name.to_owned(), "false")));
    if opening.grants && tokens.eat("with") {
        options =
            tokens.list(|it| Ok((it.label()?, it.expect_any(&["option", "true", "false"])?)))?;
    }
    for (name, value) in options {
        let option = match &*name {
            "admin" => &mut change.is_admin,
            "inherit" => &mut change.inherits,
            "set" => &mut change.can_set,
            _ => return Err(tokens.error(format!("unrecognized role option \"{name}\""))),
        };
        *option = Some(value != "false");
    }
    (change.grantor, change.verb) = (grantor(tokens)?, opening.verb(tokens));
    change.groups = opening.privileges.into_iter().map(|it| RoleName::Named(it.name)).collect();
    Ok(change)
}

fn grantor(tokens: &mut Tokens<'_>) -> Result<Option<RoleName>> {
    tokens.eat_all(&["granted", "by"]).then(|| role_name(tokens)).transpose()
}

fn singular(tokens: &mut Tokens<'_>) -> Result<Class> {
    let class = match tokens.symbol(0) {
        // A table can have any of these words as its name.
        _ if ["to", "from", ",", "."].contains(&tokens.symbol(1)) => return Ok(Class::Table),
        "table" => Class::Table,
        "sequence" => Class::Sequence,
        "database" => Class::Database,
        "schema" => Class::Schema,
        "type" => Class::Type,
        "domain" => Class::Domain,
        "function" => Class::Routine(RoutineClass::Function),
        "procedure" => Class::Routine(RoutineClass::Procedure),
        "routine" => Class::Routine(RoutineClass::Routine),
        "large" => return tokens.expect_all(&["large", "object"]).map(|()| Class::LargeObject),
        word @ ("foreign" | "language" | "parameter" | "tablespace") => {
            return Err(tokens.unsupported(format_args!("a grant ON {}", word.to_uppercase())));
        }
        _ => return Ok(Class::Table),
    };
    tokens.advance();
    Ok(class)
}

fn plural(tokens: &mut Tokens<'_>, words: &[&'static str]) -> Result<Class> {
    Ok(match tokens.expect_any(words)? {
        "tables" => Class::Table,
        "sequences" => Class::Sequence,
        "types" => Class::Type,
        "schemas" => Class::Schema,
        "functions" => Class::Routine(RoutineClass::Function),
        "procedures" => Class::Routine(RoutineClass::Procedure),
        _ => Class::Routine(RoutineClass::Routine),
    })
}
