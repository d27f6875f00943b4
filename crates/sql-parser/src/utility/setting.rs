//! SET, and the names of settings.

use quorate_sql_types::{Result, SqlError, quote_identifier, quote_literal};

use super::{Utility, transaction};
use crate::ddl::value;
use crate::{QualifiedName, Tokens};

/// Changes when constraints are checked.
#[derive(Clone, Debug)]
pub struct SetConstraints {
    /// Empty for ALL.
    pub names: Vec<QualifiedName>,
    /// DEFERRED, or else IMMEDIATE.
    pub defers: bool,
}

#[derive(Clone, Debug)]
pub struct Set {
    /// "SET LOCAL" or "SET TRANSACTION", if the change ends with the transaction.
    pub local_command: Option<&'static str>,
    /// At least one.
    pub assignments: Vec<Assignment>,
}

#[derive(Clone, Debug)]
pub struct Assignment {
    pub name: String,
    /// Empty for DEFAULT.
    pub values: Vec<String>,
}

impl Assignment {
    /// The name that stands for SET TRANSACTION SNAPSHOT.
    pub const SNAPSHOT: &str = "transaction snapshot";

    /// The values as one text. `None` for DEFAULT.
    ///
    /// # Errors
    /// 22023 if the setting takes no list.
    pub fn text(&self) -> Result<Option<String>> {
        let Self { name, values } = self;
        match &values[..] {
            [] => Ok(None),
            _ if name.eq_ignore_ascii_case("search_path") => Ok(Some(
                Vec::from_iter(values.iter().map(|name| quote_identifier(name))).join(", "),
            )),
            [_, _, ..] if !name.eq_ignore_ascii_case("datestyle") => {
                Err(SqlError::invalid_parameter(format!("SET {name} takes only one argument")))
            }
            _ => Ok(Some(values.join(", "))),
        }
    }
}

pub(super) fn set(tokens: &mut Tokens<'_>) -> Result<Utility> {
    // The keywords of this statement can all be names too.
    let is_plain = |tokens: &Tokens<'_>| ["=", "to", ".", "from"].contains(&tokens.symbol(1));
    let has_scope =
        !is_plain(tokens) && !["characteristics", "authorization"].contains(&tokens.symbol(1));
    let is_local = has_scope && tokens.eat_any(&["local", "session"]) == Some("local");
    let mut local_command = is_local.then_some("SET LOCAL");
    let assignments = if is_plain(tokens) {
        let name = name(tokens)?;
        if tokens.eat_all(&["from", "current"]) {
            return Ok(Utility::SetFromCurrent { local_command, name });
        }
        tokens.expect_any(&["=", "to"])?;
        let values = if tokens.eat("default") { Vec::new() } else { tokens.list(value)? };
        vec![Assignment { name, values }]
    } else if tokens.eat("constraints") {
        let names =
            if tokens.eat("all") { Vec::new() } else { tokens.list(Tokens::qualified_name)? };
        let defers = tokens.expect_any(&["deferred", "immediate"])? == "deferred";
        return Ok(Utility::SetConstraints(SetConstraints { names, defers }));
    } else if tokens.eat("transaction") {
        local_command = Some("SET TRANSACTION");
        if tokens.eat("snapshot") {
            vec![Assignment { name: Assignment::SNAPSHOT.into(), values: vec![value(tokens)?] }]
        } else {
            transaction::modes(tokens, "transaction")?
        }
    } else if tokens.eat_all(&["session", "characteristics", "as", "transaction"]) {
        transaction::modes(tokens, "default_transaction")?
    } else {
        vec![standard_form(tokens)?]
    };
    Ok(Utility::Set(Set { local_command, assignments }))
}

/// The forms without TO, such as SET TIME ZONE.
fn standard_form(tokens: &mut Tokens<'_>) -> Result<Assignment> {
    let name = match name(tokens)?.as_str() {
        "schema" => "search_path".into(),
        "names" => "client_encoding".into(),
        "xml" if tokens.eat("option") => "xmloption".into(),
        name @ ("timezone" | "role" | "session_authorization") => name.to_owned(),
        _ => return Err(tokens.syntax_error()),
    };
    let values = if tokens.eat("default") || (name == "timezone" && tokens.eat("local")) {
        Vec::new()
    } else if name == "timezone" && tokens.eat("interval") {
        let text = tokens.string()?;
        // These fields change nothing in a text such as -08:00.
        if text.matches(':').count() == 1 {
            tokens.eat_all(&["hour", "to", "minute"]);
        }
        vec![format!("INTERVAL {}", quote_literal(&text))]
    } else {
        vec![value(tokens)?]
    };
    Ok(Assignment { name, values })
}

pub(super) fn name(tokens: &mut Tokens<'_>) -> Result<String> {
    for (words, name) in [
        (&["time", "zone"][..], "timezone"),
        (&["transaction", "isolation", "level"], "transaction_isolation"),
        (&["session", "authorization"], "session_authorization"),
    ] {
        if tokens.eat_all(words) {
            return Ok(name.into());
        }
    }
    let mut parts = vec![tokens.identifier()?];
    while tokens.eat(".") {
        parts.push(tokens.identifier()?);
    }
    Ok(parts.join("."))
}
