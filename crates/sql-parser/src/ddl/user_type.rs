//! Enums and extensions.

use quorate_sql_types::Result;

use super::{Ddl, RoleName, object, refuse, set_once, value};
use crate::{QualifiedName, Tokens};

/// What `ALTER TYPE` does.
#[derive(Clone, Debug)]
pub enum TypeChange {
    /// `ADD VALUE`.
    AddLabel {
        /// The new label.
        label: String,
        /// Its place in the order.
        place: LabelPlace,
        /// Whether a taken label is only a notice.
        if_not_exists: bool,
    },
    /// `RENAME VALUE old TO new`.
    RenameLabel(String, String),
    /// `RENAME TO`.
    Rename(String),
    /// `OWNER TO`.
    Owner(RoleName),
    /// `SET SCHEMA`.
    Schema(String),
}

/// Where a new label sorts.
#[derive(Clone, Debug)]
pub enum LabelPlace {
    /// Directly before this label.
    Before(String),
    /// Directly after this label.
    After(String),
    /// After all labels.
    Last,
}

/// `CREATE EXTENSION`.
#[derive(Clone, Debug)]
pub struct CreateExtension {
    /// Its name, in the schema that the clause SCHEMA gives.
    pub name: QualifiedName,
    /// `VERSION`.
    pub version: Option<String>,
    /// Whether an installed extension is only a notice.
    pub if_not_exists: bool,
}

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let name = tokens.qualified_name()?;
    match (tokens.symbol(0), tokens.symbol(1)) {
        ("as", "(") => return Err(tokens.unsupported("a composite type")),
        ("as", "range") => return Err(tokens.unsupported("a range type")),
        _ if tokens.peek("(") || tokens.at_end() => return Err(tokens.unsupported("a base type")),
        _ => tokens.expect_all(&["as", "enum"])?,
    }
    let is_empty = tokens.eat_all(&["(", ")"]);
    let labels = if is_empty { Vec::new() } else { tokens.parenthesized_list(Tokens::string)? };
    Ok(Ddl::CreateEnum(name, labels))
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    const UNSUPPORTED: &str =
        "add attribute,alter attribute,drop attribute,rename attribute,drop value,set (";
    let name = tokens.qualified_name()?;
    refuse(tokens, "ALTER TYPE ... ", UNSUPPORTED)?;
    let change = if tokens.eat_all(&["add", "value"]) {
        let if_not_exists = tokens.eat_all(&["if", "not", "exists"]);
        let label = tokens.string()?;
        let place = match tokens.eat_any(&["before", "after"]) {
            Some("before") => LabelPlace::Before(tokens.string()?),
            Some(_) => LabelPlace::After(tokens.string()?),
            None => LabelPlace::Last,
        };
        TypeChange::AddLabel { label, place, if_not_exists }
    } else if tokens.eat_all(&["rename", "value"]) {
        let old = tokens.string()?;
        tokens.expect("to")?;
        TypeChange::RenameLabel(old, tokens.string()?)
    } else if tokens.eat_all(&["rename", "to"]) {
        TypeChange::Rename(tokens.identifier()?)
    } else if tokens.eat_all(&["owner", "to"]) {
        TypeChange::Owner(object::role_name(tokens)?)
    } else {
        tokens.expect_all(&["set", "schema"])?;
        TypeChange::Schema(tokens.identifier()?)
    };
    Ok(Ddl::AlterType(name, change))
}

pub(super) fn create_extension(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let if_not_exists = tokens.eat_all(&["if", "not", "exists"]);
    let (position, name) = (tokens.position(), tokens.identifier()?);
    let (mut schema, mut version) = (None, None);
    tokens.eat("with");
    while !tokens.at_end() {
        let at = tokens.position();
        match tokens.expect_any(&["schema", "version", "cascade"])? {
            "schema" => set_once(&mut schema, tokens.identifier()?, at)?,
            "version" => set_once(&mut version, value(tokens)?, at)?,
            // None of our extensions needs another.
            _ => {}
        }
    }
    let name = QualifiedName { database: None, schema, name, position };
    Ok(Ddl::CreateExtension(CreateExtension { name, version, if_not_exists }))
}
