//! Constraints.

use quorate_sql_types::Result;

use super::ast::*;
use super::index::{included, key_column, nulls};
use super::{column_names, default_only, refuse, set_once, storage_parameters};
use crate::Tokens;

const ACTIONS: [(&[&str], KeyAction); 5] = [
    (&["no", "action"], KeyAction::NoAction),
    (&["restrict"], KeyAction::Restrict),
    (&["cascade"], KeyAction::Cascade),
    (&["set", "null"], KeyAction::SetNull),
    (&["set", "default"], KeyAction::SetDefault),
];

/// Whether a constraint of the table is next, and not a column.
pub(super) fn is_next(tokens: &Tokens<'_>) -> bool {
    match tokens.symbol(0) {
        "constraint" | "check" | "not" | "unique" | "primary" | "foreign" => true,
        "exclude" => matches!(tokens.symbol(1), "(" | "using"),
        _ => false,
    }
}

pub(super) fn of_table(tokens: &mut Tokens<'_>) -> Result<Constraint> {
    let position = tokens.position();
    let name = tokens.after("constraint", Tokens::identifier)?;
    let rule = rule(tokens, None)?.ok_or_else(|| tokens.syntax_error())?;
    finish(tokens, Constraint::new(name, rule, position), None)
}

/// A rule for this column, or a table constraint that names its columns.
pub(super) fn rule(tokens: &mut Tokens<'_>, column: Option<&str>) -> Result<Option<Rule>> {
    let rule = if tokens.eat_all(&["not", "null"]) {
        Rule::NotNull(column.map_or_else(|| tokens.identifier(), |name| Ok(name.into()))?)
    } else if tokens.eat("check") {
        Rule::Check(tokens.parenthesized(|tokens| tokens.sourced(Tokens::expression))?.into())
    } else if tokens.eat("primary") {
        tokens.expect("key")?;
        key(tokens, Uniqueness::Primary, column)?
    } else if tokens.eat("unique") {
        let uniqueness = nulls(tokens);
        key(tokens, uniqueness, column)?
    } else if column.is_none() && tokens.eat("exclude") {
        exclusion(tokens)?
    } else if let Some(column) = column.filter(|_| tokens.peek("references")) {
        reference(tokens, vec![column.into()])?
    } else if column.is_none() && tokens.eat_all(&["foreign", "key"]) {
        let columns = tokens.parenthesized_list(|tokens| match tokens.symbol(1) {
            "," | ")" => tokens.identifier(),
            _ => refuse(tokens, "a foreign key with ", "period").and_then(|()| tokens.identifier()),
        })?;
        reference(tokens, columns)?
    } else {
        return Ok(None);
    };
    Ok(Some(rule))
}

fn key(tokens: &mut Tokens<'_>, uniqueness: Uniqueness, column: Option<&str>) -> Result<Rule> {
    let (names, included) = match column {
        Some(name) => (vec![name.to_owned()], Vec::new()),
        None if tokens.eat_all(&["using", "index"]) => {
            return Ok(Rule::ExistingIndex(uniqueness, tokens.identifier()?));
        }
        None => {
            let names = tokens.parenthesized_list(|tokens| {
                let name = tokens.identifier()?;
                refuse(tokens, "", "without overlaps").map(|()| name)
            })?;
            (names, included(tokens)?)
        }
    };
    let plain = |name| KeyColumn {
        part: KeyPart::Column(name),
        collation: None,
        class: None,
        class_parameters: Vec::new(),
        order: None,
        exclusion: None,
    };
    let columns = names.into_iter().map(plain).collect();
    let parameters = index_parameters(tokens)?;
    Ok(Rule::Key(IndexDefinition {
        uniqueness,
        columns,
        included,
        method: None,
        predicate: None,
        parameters,
    }))
}

fn exclusion(tokens: &mut Tokens<'_>) -> Result<Rule> {
    let method = tokens.after("using", Tokens::identifier)?;
    let columns = tokens.parenthesized_list(|tokens| {
        let column = key_column(tokens)?;
        tokens.expect("with")?;
        let written = tokens.operator()?;
        let operator = written.strip_prefix("pg_catalog.").unwrap_or(&written);
        Ok(KeyColumn { exclusion: Some(operator.into()), ..column })
    })?;
    let (included, parameters) = (included(tokens)?, index_parameters(tokens)?);
    let predicate = tokens.after("where", |tokens| {
        tokens.parenthesized(|tokens| tokens.sourced(Tokens::expression)).map(Box::new)
    })?;
    let uniqueness = Uniqueness::None;
    Ok(Rule::Key(IndexDefinition { uniqueness, columns, included, method, predicate, parameters }))
}

fn index_parameters(tokens: &mut Tokens<'_>) -> Result<Vec<Parameter>> {
    let parameters = storage_parameters(tokens)?;
    if tokens.symbol(2) == "tablespace" && tokens.eat_all(&["using", "index"]) {
        default_only(tokens, "tablespace", "pg_default")?;
    }
    Ok(parameters)
}

fn reference(tokens: &mut Tokens<'_>, columns: Vec<String>) -> Result<Rule> {
    tokens.expect("references")?;
    let (parent, parent_columns) = (tokens.qualified_name()?, column_names(tokens)?);
    refuse(tokens, "", "match partial")?;
    let is_match_full =
        tokens.after("match", |it| it.expect_any(&["full", "simple"]))? == Some("full");
    let (mut on_update, mut on_delete, mut cleared) = (None, None, Vec::new());
    while let at = tokens.position()
        && tokens.eat("on")
    {
        let is_delete = tokens.expect_any(&["delete", "update"])? == "delete";
        let found = ACTIONS.into_iter().find(|(words, _)| tokens.eat_all(words));
        let (words, action) = found.ok_or_else(|| tokens.syntax_error())?;
        set_once(if is_delete { &mut on_delete } else { &mut on_update }, action, at)?;
        if words[0] == "set" && tokens.peek("(") {
            if !is_delete {
                return Err(tokens.unsupported("ON UPDATE with a list of columns"));
            }
            cleared = column_names(tokens)?;
        }
    }
    let [on_update, on_delete] = [on_update, on_delete].map(|it| it.unwrap_or(KeyAction::NoAction));
    Ok(Rule::Reference(
        Reference { columns, parent, parent_columns, is_match_full, on_update, on_delete, cleared }
            .into(),
    ))
}

/// The words after a rule.
#[derive(Default)]
pub(super) struct Attributes {
    pub(super) deferral: Option<Deferral>,
    pub(super) not_valid: bool,
    pub(super) no_inherit: bool,
    pub(super) enforced: Option<bool>,
}

pub(super) fn attributes(tokens: &mut Tokens<'_>) -> Result<Attributes> {
    let (mut attributes, mut is_deferrable, mut initially) = (Attributes::default(), None, None);
    loop {
        let at = tokens.position();
        if tokens.eat("deferrable") {
            set_once(&mut is_deferrable, true, at)?;
        } else if tokens.eat_all(&["not", "deferrable"]) {
            set_once(&mut is_deferrable, false, at)?;
        } else if tokens.eat("initially") {
            set_once(&mut initially, tokens.expect_any(&["deferred", "immediate"])?, at)?;
        } else if tokens.eat_all(&["not", "valid"]) {
            attributes.not_valid = true;
        } else if tokens.eat_all(&["no", "inherit"]) {
            attributes.no_inherit = true;
        } else if tokens.eat("enforced") {
            set_once(&mut attributes.enforced, true, at)?;
        } else if tokens.eat_all(&["not", "enforced"]) {
            set_once(&mut attributes.enforced, false, at)?;
        } else {
            break;
        }
    }
    attributes.deferral = match (is_deferrable, initially) {
        (None, None) => None,
        (Some(false), Some("deferred")) => {
            return Err(tokens.error("INITIALLY DEFERRED contradicts NOT DEFERRABLE"));
        }
        (_, Some("deferred")) => Some(Deferral::InitiallyDeferred),
        (Some(true), _) => Some(Deferral::InitiallyImmediate),
        _ => Some(Deferral::NotDeferrable),
    };
    Ok(attributes)
}

/// What follows `ALTER CONSTRAINT name`.
pub(super) fn change(tokens: &mut Tokens<'_>) -> Result<ConstraintChange> {
    if tokens.eat("inherit") {
        return Ok(ConstraintChange { inherits: Some(true), ..ConstraintChange::default() });
    }
    let Attributes { deferral, not_valid, no_inherit, enforced } = attributes(tokens)?;
    if not_valid {
        return Err(tokens.unsupported("ALTER CONSTRAINT with NOT VALID"));
    }
    Ok(ConstraintChange { deferral, is_enforced: enforced, inherits: no_inherit.then_some(false) })
}

/// Adds the attributes that follow a rule.
pub(super) fn finish(
    tokens: &mut Tokens<'_>,
    plain: Constraint,
    column: Option<&str>,
) -> Result<Constraint> {
    let Attributes { deferral, not_valid, no_inherit, enforced } = attributes(tokens)?;
    let deferral = deferral.unwrap_or(Deferral::NotDeferrable);
    let refused = match plain.rule {
        Rule::NotNull(_) | Rule::Check(_) if deferral != Deferral::NotDeferrable => {
            Some("DEFERRABLE")
        }
        Rule::Check(_) => None,
        Rule::NotNull(_) if not_valid && column.is_some() => return Err(tokens.syntax_error()),
        Rule::NotNull(_) if enforced.is_none() => None,
        _ if no_inherit => Some("NO INHERIT"),
        Rule::Reference(_) => None,
        _ if enforced.is_some() && column.is_some() => {
            return Err(tokens.error("ENFORCED applies only to CHECK and foreign keys"));
        }
        _ if enforced.is_some() => Some("ENFORCED"),
        _ => not_valid.then_some("NOT VALID"),
    };
    let is_unenforced = enforced == Some(false);
    let is_valid = !not_valid && !is_unenforced;
    match refused {
        Some(words) => Err(tokens.unsupported(format_args!("{words} for this kind of constraint"))),
        None => Ok(Constraint { deferral, is_valid, is_unenforced, no_inherit, ..plain }),
    }
}
