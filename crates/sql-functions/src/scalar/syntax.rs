//! Functions that read a text in some notation.

use quorate_sql_types::text::{self, is_space};
use quorate_sql_types::{Numeric, Result, SqlError, Type, Typmod, Value};

use super::array::collect;
use crate::CatalogFunction;
use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("parse_ident", parse_ident),
    scalar("pg_size_bytes", size_bytes),
    scalar("pg_input_is_valid", input_is_valid),
];

fn parse_ident(call: &mut Call<'_>) -> Result<Value> {
    let (text, is_strict) = (call.text(0)?, call.arguments.len() == 1 || call.flag(1));
    let invalid =
        || SqlError::invalid_parameter(format!("string is not a valid identifier: \"{text}\""));
    let mut next = Some(text);
    collect(&mut std::iter::from_fn(|| {
        let Some((name, rest)) = identifier(next?.trim_matches(is_space)) else {
            return Some(Err(invalid()));
        };
        next = rest.trim_start_matches(is_space).strip_prefix('.');
        Some(if is_strict && next.is_none() && !rest.is_empty() {
            Err(invalid())
        } else {
            Ok(name.into())
        })
    }))
}

/// The first identifier, and the text after it.
fn identifier(text: &str) -> Option<(String, &str)> {
    let is_letter = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
    let mut rest = text;
    if text.starts_with(is_letter) {
        rest = text.trim_start_matches(|c| is_letter(c) || matches!(c, '0'..='9' | '$'));
        return Some((text[..text.len() - rest.len()].to_ascii_lowercase(), rest));
    }
    while let Some(quoted) = rest.strip_prefix('"') {
        rest = quoted.split_once('"')?.1;
    }
    let length = text.len() - rest.len();
    (length > 2).then(|| (text[1..length - 1].replace("\"\"", "\""), rest))
}

fn size_bytes(call: &mut Call<'_>) -> Result<Value> {
    let text = call.text(0)?.trim_matches(is_space);
    let invalid = || SqlError::invalid_parameter(format!("invalid size: \"{text}\""));
    let (number, unit) = text.split_at(text.trim_end_matches(char::is_alphabetic).len());
    let power = match &*unit.to_ascii_lowercase() {
        "" | "bytes" => 0,
        unit => ["b", "kb", "mb", "gb", "tb", "pb"]
            .iter()
            .position(|it| *it == unit)
            .ok_or_else(invalid)?,
    };
    if number.contains(|c| !"0123456789+-.eE".contains(c) && !is_space(c)) {
        return Err(invalid());
    }
    let bytes =
        Numeric::parse(number).map_err(|_| invalid())?.multiply(&(1_i64 << (10 * power)).into())?;
    crate::cast::numeric_to_integer(&bytes, Type::INT8)
}

fn input_is_valid(call: &mut Call<'_>) -> Result<Value> {
    let ty = Type::try_from(call.context.object_oid(Type::REGTYPE, call.text(1)?)?)?;
    let typmod =
        call.context.catalog_function(CatalogFunction::TypeModifier, call.from(1))?.as_int();
    match text::input(
        call.text(0)?,
        ty,
        typmod.map_or(Typmod::NONE, |it| Typmod(it as i32)),
        call.context,
    ) {
        // Our own limits say nothing about the text.
        Err(error) if ["0A", "54"].contains(&&error.code.as_str()[..2]) => Err(error),
        read => Ok(read.is_ok().into()),
    }
}
