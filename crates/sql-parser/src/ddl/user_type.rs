//! Enums, composite types, range types and extensions.

use quorate_sql_types::Result;

use super::alter::drop_part;
use super::{
    ColumnDefinition, Ddl, DropPart, Renaming, RoleName, behavior, collation, object, refuse,
    set_once, value,
};
use crate::ast::TypeName;
use crate::{QualifiedName, Tokens};

#[derive(Clone, Debug)]
pub enum TypeChange {
    /// `ADD VALUE`.
    AddLabel {
        label: String,
        /// Its place in the order.
        place: LabelPlace,
        /// Whether a taken label is only a notice.
        if_not_exists: bool,
    },
    /// `RENAME VALUE old TO new`.
    RenameLabel(String, String),
    /// `RENAME TO`, `OWNER TO` or `SET SCHEMA`.
    Header(HeaderChange),
    /// `ADD`, `DROP` and `ALTER ATTRIBUTE`.
    Attributes(Vec<AttributeChange>),
    /// `RENAME ATTRIBUTE`.
    RenameAttribute(Renaming),
}

/// `CREATE TYPE … AS RANGE`.
#[derive(Clone, Debug)]
pub struct CreateRange {
    pub name: QualifiedName,
    pub subtype: TypeName,
    /// `SUBTYPE_OPCLASS`.
    pub class: Option<String>,
    pub collation: Option<QualifiedName>,
    /// `SUBTYPE_DIFF`.
    pub difference: Option<QualifiedName>,
}

/// A change of a composite type.
#[derive(Clone, Debug)]
pub enum AttributeChange {
    /// `ADD ATTRIBUTE`.
    Add(ColumnDefinition),
    /// `DROP ATTRIBUTE`.
    Drop(DropPart),
    /// `ALTER ATTRIBUTE … TYPE`.
    SetType(ColumnDefinition),
}

/// The changes that every object in a schema has.
#[derive(Clone, Debug)]
pub enum HeaderChange {
    Rename(String),
    /// `OWNER TO`.
    Owner(RoleName),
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

#[derive(Clone, Debug)]
pub struct CreateExtension {
    /// Its name, in the schema that the clause SCHEMA gives.
    pub name: QualifiedName,
    pub version: Option<String>,
    /// Whether an installed extension is only a notice.
    pub if_not_exists: bool,
}

#[derive(Clone, Debug)]
pub enum ExtensionChange {
    /// `UPDATE [TO version]`.
    Update(Option<String>),
    Schema(String),
}

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let name = tokens.qualified_name()?;
    match (tokens.symbol(0), tokens.symbol(1)) {
        ("as", "(") => {
            tokens.advance();
            let mut attributes = Vec::new();
            if !tokens.eat_all(&["(", ")"]) {
                attributes = tokens.parenthesized_list(attribute)?;
            }
            return Ok(Ddl::CreateComposite(name, attributes));
        }
        ("as", "range") => return create_range(tokens, name),
        _ if tokens.peek("(") || tokens.at_end() => return Err(tokens.unsupported("a base type")),
        _ => tokens.expect_all(&["as", "enum"])?,
    }
    let is_empty = tokens.eat_all(&["(", ")"]);
    let labels = if is_empty { Vec::new() } else { tokens.parenthesized_list(Tokens::string)? };
    Ok(Ddl::CreateEnum(name, labels))
}

fn create_range(tokens: &mut Tokens<'_>, name: QualifiedName) -> Result<Ddl> {
    tokens.expect_all(&["as", "range"])?;
    let (mut subtype, mut class, mut collation) = (None, None, None);
    let (mut difference, mut multirange) = (None, None);
    tokens.parenthesized_list(|tokens| {
        let (at, option) = (tokens.position(), tokens.label()?);
        tokens.expect("=")?;
        let named = match option.as_str() {
            "subtype" => return set_once(&mut subtype, tokens.type_name()?, at),
            "subtype_opclass" => &mut class,
            "collation" => &mut collation,
            "subtype_diff" => &mut difference,
            // Every dump has it, although no multirange may follow.
            "multirange_type_name" => &mut multirange,
            "canonical" => return Err(tokens.unsupported("a range type with CANONICAL")),
            _ => return Err(tokens.error(format!("type attribute \"{option}\" not recognized"))),
        };
        let position = tokens.position();
        let quoted = tokens.eat_string();
        let quoted =
            quoted.map(|name| QualifiedName { database: None, schema: None, name, position });
        set_once(named, quoted.map_or_else(|| tokens.qualified_name(), Ok)?, at)
    })?;
    let subtype = subtype.ok_or_else(|| tokens.error("type attribute \"subtype\" is required"))?;
    let class = class.map(|class| class.name);
    Ok(Ddl::CreateRange(CreateRange { name, subtype, class, collation, difference }.into()))
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let name = tokens.qualified_name()?;
    refuse(tokens, "ALTER TYPE ... ", "drop value,set (")?;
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
    } else if tokens.eat_all(&["rename", "attribute"]) {
        let old = tokens.identifier()?;
        tokens.expect("to")?;
        let new = tokens.identifier()?;
        // CASCADE concerns only typed tables, which do not exist.
        behavior(tokens);
        TypeChange::RenameAttribute(Renaming { old, new })
    } else if let Some(change) = header_change(tokens)? {
        TypeChange::Header(change)
    } else {
        TypeChange::Attributes(tokens.list(attribute_change)?)
    };
    Ok(Ddl::AlterType(name, change))
}

pub(super) fn header_change(tokens: &mut Tokens<'_>) -> Result<Option<HeaderChange>> {
    Ok(Some(if tokens.eat_all(&["rename", "to"]) {
        HeaderChange::Rename(tokens.identifier()?)
    } else if tokens.eat_all(&["owner", "to"]) {
        HeaderChange::Owner(object::role_name(tokens)?)
    } else if tokens.eat_all(&["set", "schema"]) {
        HeaderChange::Schema(tokens.identifier()?)
    } else {
        return Ok(None);
    }))
}

fn attribute(tokens: &mut Tokens<'_>) -> Result<ColumnDefinition> {
    let name = tokens.identifier()?;
    typed(tokens, name)
}

fn typed(tokens: &mut Tokens<'_>, name: String) -> Result<ColumnDefinition> {
    let (ty, collation) = (tokens.type_name()?, collation(tokens)?);
    Ok(ColumnDefinition { name, ty, collation, source: None, tuning: Vec::new() })
}

fn attribute_change(tokens: &mut Tokens<'_>) -> Result<AttributeChange> {
    let verb = tokens.expect_any(&["add", "drop", "alter"])?;
    tokens.expect("attribute")?;
    let change = match verb {
        "add" => AttributeChange::Add(attribute(tokens)?),
        "drop" => return drop_part(tokens).map(AttributeChange::Drop),
        _ => {
            let name = tokens.identifier()?;
            tokens.eat_all(&["set", "data"]);
            tokens.expect("type")?;
            AttributeChange::SetType(typed(tokens, name)?)
        }
    };
    behavior(tokens);
    Ok(change)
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

pub(super) fn alter_extension(tokens: &mut Tokens<'_>) -> Result<Ddl> {
    let name = tokens.identifier()?;
    refuse(tokens, "ALTER EXTENSION ... ", "add,drop")?;
    let change = if tokens.eat("update") {
        ExtensionChange::Update(tokens.after("to", value)?)
    } else {
        tokens.expect_all(&["set", "schema"])?;
        ExtensionChange::Schema(tokens.identifier()?)
    };
    Ok(Ddl::AlterExtension(name, change))
}
