//! ALTER TABLE, ALTER INDEX, ALTER VIEW and ALTER SEQUENCE.

use quorate_sql_types::Result;

use super::ast::*;
use super::partition::{self, NamedTable, named_table};
use super::table::{column, identity, when_generated};
use super::{
    behavior, collation, constraint, if_exists, object, parameter_list, parameter_names, policy,
    publication, refuse, sequence, set_once, trigger, tuning, unknown,
};
use crate::Tokens;

const UNSUPPORTED_ACTIONS: &str = "depends on,\
    disable rule,enable always rule,enable replica rule,enable rule,inherit,\
    no depends on,no inherit,not of,of,options";

pub(super) fn relation(tokens: &mut Tokens<'_>, kind: ObjectKind) -> Result<Ddl> {
    let context = format!("{} ... ", kind.alter_command());
    refuse(tokens, &context, "all in tablespace")?;
    let (if_exists, NamedTable { name, reach }) = (if_exists(tokens), named_table(tokens)?);
    let actions = match lone_action(tokens, kind)? {
        Some(action) => vec![action],
        None => tokens.list(|tokens| {
            refuse(tokens, &context, UNSUPPORTED_ACTIONS)?;
            match (property(tokens)?, kind) {
                (Some(action), _) => Ok(action),
                (None, ObjectKind::Table) => action(tokens, &name.name),
                (None, ObjectKind::View | ObjectKind::MaterializedView | ObjectKind::Index)
                    if tokens.peek("alter") =>
                {
                    action(tokens, &name.name)
                }
                (None, ObjectKind::Sequence) if !tokens.at_end() => {
                    Ok(Action::SetOptions(sequence::plain_options(tokens)?.into()))
                }
                _ => Err(unknown(tokens, &context, "alter")),
            }
        })?,
    };
    Ok(Ddl::AlterRelation(AlterRelation { kind, name, if_exists, actions, reach }))
}

/// ATTACH, DETACH, RENAME and SET SCHEMA, which stand alone.
fn lone_action(tokens: &mut Tokens<'_>, kind: ObjectKind) -> Result<Option<Action>> {
    if let Some(action) = partition::change(tokens, kind)? {
        return Ok(Some(action));
    }
    if tokens.eat_all(&["set", "schema"]) {
        return Ok(Some(Action::SetSchema(tokens.identifier()?)));
    }
    tokens.after("rename", |tokens| {
        let action = match tokens.eat_any(&["to", "constraint", "column"]) {
            Some("to") => return tokens.identifier().map(Action::Rename),
            Some("constraint") => Action::RenameConstraint,
            _ => Action::RenameColumn,
        };
        let old = tokens.identifier()?;
        tokens.expect("to")?;
        Ok(action(Renaming { old, new: tokens.identifier()? }))
    })
}

/// The actions that several kinds of relations have.
fn property(tokens: &mut Tokens<'_>) -> Result<Option<Action>> {
    Ok(Some(if let Some(tuning) = tuning::action(tokens)? {
        Action::Tune(tuning)
    } else if tokens.eat_all(&["owner", "to"]) {
        Action::SetOwner(object::role_name(tokens)?)
    } else if tokens.eat_all(&["set", "logged"]) {
        Action::SetPersistence(Persistence::Permanent)
    } else if tokens.eat_all(&["set", "unlogged"]) {
        Action::SetPersistence(Persistence::Unlogged)
    } else if tokens.eat("set") {
        Action::SetParameters(parameter_list(tokens)?)
    } else if tokens.eat("reset") {
        Action::ResetParameters(parameter_names(tokens)?)
    } else {
        return Ok(None);
    }))
}

fn action(tokens: &mut Tokens<'_>, table: &str) -> Result<Action> {
    if let Some(switch) = policy::switch(tokens)? {
        return Ok(switch);
    }
    if matches!(tokens.symbol(0), "enable" | "disable") {
        return trigger::switch(tokens);
    }
    if tokens.eat_all(&["validate", "constraint"]) {
        return tokens.identifier().map(Action::Validate);
    }
    if tokens.eat_all(&["replica", "identity"]) {
        return publication::replica_identity(tokens).map(Action::SetReplicaIdentity);
    }
    if tokens.eat_all(&["alter", "constraint"]) {
        return Ok(Action::AlterConstraint(tokens.identifier()?, constraint::change(tokens)?));
    }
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
        _ if tokens.peek_number() => tuning::key_statistics(tokens).map(Action::Tune),
        _ => alter_column(tokens),
    }
}

pub(super) fn drop_part(tokens: &mut Tokens<'_>) -> Result<DropPart> {
    Ok(DropPart {
        if_exists: if_exists(tokens),
        name: tokens.identifier()?,
        behavior: behavior(tokens),
    })
}

fn alter_column(tokens: &mut Tokens<'_>) -> Result<Action> {
    let (position, column) = (tokens.position(), tokens.identifier()?);
    Ok(if let Some(clause) = tuning::column_action(tokens)? {
        Action::Tune(super::Tuning::Column(column, clause))
    } else if tokens.eat_all(&["set", "default"]) {
        Action::SetSource(
            column,
            Some(ValueSource::Default(tokens.sourced(Tokens::expression)?.into())),
        )
    } else if tokens.eat_all(&["drop", "default"]) {
        Action::SetSource(column, None)
    } else if tokens.eat_all(&["add", "generated"]) {
        let is_always = when_generated(tokens)?;
        tokens.expect("as")?;
        Action::SetSource(
            column,
            Some(ValueSource::Identity(Identity { is_always, options: identity(tokens)? }.into())),
        )
    } else if tokens.eat_all(&["set", "not", "null"]) {
        let plain = Constraint::new(None, Rule::NotNull(column), position);
        Action::AddConstraint(Constraint { validates_present: true, ..plain })
    } else if tokens.eat_all(&["drop", "not", "null"]) {
        Action::DropNotNull(column)
    } else if tokens.peek_all(&["set", "statistics"]) {
        Action::SetStatistics(column, tuning::statistics_target(tokens)?)
    } else if tokens.eat("type") || tokens.eat_all(&["set", "data", "type"]) {
        let (ty, collation) = (tokens.type_name()?, collation(tokens)?);
        let using = tokens.after("using", |it| it.sourced(Tokens::expression))?;
        Action::SetType(NewType { column, ty, collation, using }.into())
    } else if tokens.eat_all(&["set", "expression", "as"]) {
        Action::SetExpression(
            column,
            tokens.parenthesized(|it| it.sourced(Tokens::expression))?.into(),
        )
    } else if tokens.eat("drop") {
        let is_identity = tokens.expect_any(&["identity", "expression"])? == "identity";
        let part =
            DropPart { name: column, if_exists: if_exists(tokens), behavior: Behavior::Restrict };
        if is_identity { Action::DropIdentity(part) } else { Action::DropExpression(part) }
    } else {
        refuse(tokens, "ALTER COLUMN ... ", "options")?;
        Action::SetIdentity(identity_change(tokens, column)?.into())
    })
}

fn identity_change(tokens: &mut Tokens<'_>, column: String) -> Result<IdentityChange> {
    let (mut is_always, mut options) = (None, SequenceOptions::default());
    loop {
        let at = tokens.position();
        if !tokens.peek("restart") {
            tokens.expect("set")?;
        }
        if tokens.eat("generated") {
            set_once(&mut is_always, when_generated(tokens)?, at)?;
        } else if matches!(tokens.symbol(0), "as" | "owned" | "sequence")
            || !sequence::option(tokens, &mut options)?
        {
            return Err(tokens.syntax_error());
        }
        if !matches!(tokens.symbol(0), "set" | "restart") {
            return Ok(IdentityChange { column, is_always, options });
        }
    }
}
