//! Functions that read a text in some notation.

use quorate_sql_types::text::{self, is_space};
use quorate_sql_types::{Numeric, Result, SqlError, SqlState, Type, Typmod, Value, work};

use super::array::collect;
use crate::CatalogFunction;
use crate::call::Call;
use crate::registry::{Definition, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("parse_ident", parse_ident),
    scalar("pg_size_bytes", size_bytes),
    scalar("pg_input_is_valid", |c| Ok(input_error(c)?.is_none().into())),
    scalar("pg_input_error_info", input_error_info),
    scalar("unistr", unistr),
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
    if work::stepping(number.chars()).any(|c| !"0123456789+-.eE".contains(c) && !is_space(c)) {
        return Err(invalid());
    }
    let bytes =
        Numeric::parse(number).map_err(|_| invalid())?.multiply(&(1_i64 << (10 * power)).into())?;
    crate::cast::numeric_to_integer(&bytes, Type::INT8)
}

/// The reason why a text is no value of a type.
fn input_error(call: &mut Call<'_>) -> Result<Option<SqlError>> {
    let oid = call.context.object_oid(Type::REGTYPE, call.text(1)?)?;
    let known = call.context.user_types().and_then(|types| types.handle(oid));
    let ty = known.map_or_else(|| Type::try_from(oid), Ok)?;
    let typmod =
        call.context.catalog_function(CatalogFunction::TypeModifier, call.from(1))?.as_int();
    let typmod = typmod.map_or(Typmod::NONE, |typmod| Typmod(typmod as i32));
    let read = text::input(call.text(0)?, ty, typmod, call.context);
    let checked = match read {
        Ok(value) if ty.is_user_defined() => match call.context.check_domains(value, ty) {
            // A check that cannot be computed is no verdict. Lengths and precisions give the first two.
            Err(error) if !["22001", "22003", "23502", "23514"].contains(&error.code.as_str()) => {
                return Err(error);
            }
            checked => checked,
        },
        read => read,
    };
    match checked {
        // Our own limits say nothing about the text.
        Err(error) if ["0A", "54"].contains(&&error.code.as_str()[..2]) => Err(error),
        read => Ok(read.err().map(|error| error.name_types(call.context))),
    }
}

fn input_error_info(call: &mut Call<'_>) -> Result<Value> {
    let fields = match input_error(call)? {
        Some(error) => vec![
            error.message.as_str().into(),
            error.detail.as_deref().into(),
            error.hint.as_deref().into(),
            error.code.as_str().into(),
        ],
        None => vec![Value::Null; 4],
    };
    let names = Vec::from_iter(call.function.columns().into_iter().map(|(name, _)| name.into()));
    Ok(Value::named_record(names, vec![Type::TEXT; 4], fields))
}

fn unistr(call: &mut Call<'_>) -> Result<Value> {
    let bad_pair = || SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode surrogate pair");
    let (mut rest, mut out) = (call.text(0)?, String::new());
    while let Some((plain, escaped)) = rest.split_once('\\') {
        work::spend(1);
        out.push_str(plain);
        rest = escaped;
        let mut code = take_escape(&mut rest)?;
        if let high @ 0xD800..0xDC00 = code {
            rest = rest.strip_prefix('\\').ok_or_else(bad_pair)?;
            let low @ 0xDC00..0xE000 = take_escape(&mut rest)? else { return Err(bad_pair()) };
            code = 0x1_0000 + ((high - 0xD800) << 10) + (low - 0xDC00);
        }
        out.push(char::from_u32(code).ok_or_else(bad_pair)?);
    }
    Ok((out + rest).into())
}

/// Reads what follows a backslash, as a code point that may be a surrogate.
fn take_escape(rest: &mut &str) -> Result<u32> {
    let (start, end) = match rest.bytes().next() {
        Some(b'\\') => {
            *rest = &rest[1..];
            return Ok('\\'.into());
        }
        Some(b'u') => (1, 5),
        Some(b'+') => (1, 7),
        Some(b'U') => (1, 9),
        _ => (0, 4),
    };
    let digits =
        rest.get(start..end).filter(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()));
    let Some(code) = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()) else {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, "invalid Unicode escape")
            .with_hint(r"Write \XXXX, \+XXXXXX, \uXXXX or \UXXXXXXXX."));
    };
    if code == 0 || code > char::MAX.into() {
        return Err(SqlError::invalid_parameter(format!("invalid Unicode code point: {code:04X}")));
    }
    *rest = &rest[end..];
    Ok(code)
}
