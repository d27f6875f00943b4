//! CREATE, ALTER and DROP ROLE.

use quorate_sql_types::{Result, SqlError, SqlState};

use super::{Access, MembershipChange, RoleOptions, SetDefault};
use crate::Tokens;
use crate::ddl::{RoleName, SettingChange, dotted_name, set_once};
use crate::utility::{self, Assignment, Set, Utility};

pub(crate) fn role_name(tokens: &mut Tokens<'_>) -> Result<RoleName> {
    match tokens.eat_any(&["current_user", "current_role", "session_user"]) {
        Some("session_user") => Ok(RoleName::Session),
        Some(_) => Ok(RoleName::Current),
        None => tokens.identifier().map(RoleName::Named),
    }
}

fn new_name(tokens: &mut Tokens<'_>) -> Result<String> {
    let word = tokens.symbol(0).to_uppercase();
    let RoleName::Named(name) = role_name(tokens)? else {
        let message = format!("{word} cannot be used as a role name here");
        return Err(SqlError::new(SqlState::RESERVED_NAME, message));
    };
    Ok(name)
}

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Access> {
    let is_user = tokens.label()? == "user";
    let (name, mut options, mut changes) = (new_name(tokens)?, RoleOptions::default(), Vec::new());
    let own = || vec![RoleName::Named(name.clone())];
    tokens.eat("with");
    while !tokens.at_end() {
        if tokens.eat("in") {
            tokens.expect_any(&["role", "group"])?;
            let groups = tokens.list(role_name)?;
            changes.push(MembershipChange { groups, members: own(), ..Default::default() });
        } else if let Some(word) = tokens.eat_any(&["role", "user", "admin"]) {
            let (members, is_admin) = (tokens.list(role_name)?, (word == "admin").then_some(true));
            changes.push(MembershipChange {
                groups: own(),
                members,
                is_admin,
                ..Default::default()
            });
        } else {
            option(tokens, &mut options)?;
        }
    }
    options.can_login.get_or_insert(is_user);
    Ok(Access::CreateRole(name, options, changes))
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Access> {
    if tokens.label()? == "group" {
        return Err(tokens
            .unsupported("ALTER GROUP")
            .with_hint("Use GRANT, REVOKE or ALTER ROLE."));
    }
    if tokens.eat("all") {
        return role_default(tokens, None);
    }
    let role = role_name(tokens)?;
    if tokens.eat_all(&["rename", "to"]) {
        return Ok(Access::RenameRole(role, new_name(tokens)?));
    }
    if ["in", "set", "reset"].into_iter().any(|word| tokens.peek(word)) {
        return role_default(tokens, Some(role));
    }
    let mut options = RoleOptions::default();
    tokens.eat("with");
    while !tokens.at_end() {
        option(tokens, &mut options)?;
    }
    Ok(Access::AlterRole(role, options))
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Access> {
    tokens.advance();
    let if_exists = tokens.eat_all(&["if", "exists"]);
    Ok(Access::DropRoles { roles: tokens.list(role_name)?, if_exists })
}

fn role_default(tokens: &mut Tokens<'_>, role: Option<RoleName>) -> Result<Access> {
    let database = tokens.eat_all(&["in", "database"]).then(|| tokens.identifier()).transpose()?;
    if !tokens.peek("set") && !tokens.peek("reset") {
        return Err(tokens.syntax_error());
    }
    let change = setting_change(tokens)?;
    Ok(Access::SetDefault(SetDefault { command: "ALTER ROLE", role, database, change }))
}

pub(super) fn database_default(tokens: &mut Tokens<'_>) -> Result<Access> {
    let database = tokens.after("database", Tokens::identifier)?;
    let change = setting_change(tokens)?;
    Ok(Access::SetDefault(SetDefault { command: "ALTER DATABASE", role: None, database, change }))
}

pub(crate) fn setting_change(tokens: &mut Tokens<'_>) -> Result<SettingChange> {
    let start = tokens.mark();
    if let Ok(Some(name)) = tokens.after("set", dotted_name)
        && tokens.eat_all(&["from", "current"])
    {
        return Ok(SettingChange::FromCurrent(name.join(".")));
    }
    tokens.reset(start);
    Ok(assignment(tokens)?.map_or(SettingChange::ResetAll, SettingChange::Assign))
}

fn assignment(tokens: &mut Tokens<'_>) -> Result<Option<Assignment>> {
    match utility::parse(tokens)? {
        Some(Utility::Reset(name)) => Ok(name.map(|name| Assignment { name, values: Vec::new() })),
        Some(Utility::Set(Set { local_command: None, mut assignments }))
            if assignments.len() == 1 =>
        {
            Ok(assignments.pop())
        }
        _ => Err(tokens.unsupported("this form of SET as a default")),
    }
}

fn option(tokens: &mut Tokens<'_>, options: &mut RoleOptions) -> Result<()> {
    let at = tokens.position();
    if tokens.eat("password") || tokens.eat_all(&["encrypted", "password"]) {
        let password = (!tokens.eat("null")).then(|| tokens.string()).transpose()?;
        return set_once(&mut options.password, password, at);
    }
    if tokens.eat_all(&["connection", "limit"]) {
        return set_once(&mut options.connection_limit, tokens.integer()?, at);
    }
    if tokens.eat_all(&["valid", "until"]) {
        return set_once(&mut options.valid_until, tokens.string()?, at);
    }
    let word = tokens.symbol(0);
    let attribute = match word.strip_prefix("no").unwrap_or(word) {
        "superuser" => &mut options.is_superuser,
        "createdb" => &mut options.can_create_databases,
        "createrole" => &mut options.can_create_roles,
        "login" => &mut options.can_login,
        "inherit" => &mut options.inherits,
        "replication" => &mut options.can_replicate,
        "bypassrls" => &mut options.bypasses_policies,
        _ => return Err(tokens.syntax_error()),
    };
    tokens.advance();
    set_once(attribute, !word.starts_with("no"), at)
}
