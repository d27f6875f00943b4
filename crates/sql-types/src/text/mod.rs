//! The text forms of literals, parameters, results and COPY.

mod find;
pub(crate) mod number;

use std::fmt;
use std::io::Write;

use crate::base::Io;
pub use crate::base::bytea::{parse_escaped, parse_hex, write_hex};
use crate::user_types::form_of;
use crate::{CastContext, Category, FormatContext, Result, SqlError, SqlState};
use crate::{Type, Typmod, Value, work};
pub use find::find;
pub(crate) use number::{split_radix, split_sign, without_underscores};

/// Reads a value, and applies `typmod` as an assignment does. The modifier of an interval also
/// gives bare numbers their unit. A domain is read as its base, and the caller enforces its constraints.
///
/// # Errors
/// Those of PostgreSQL, such as 22P02 for wrong syntax and 22003 for a number that is too large.
pub fn input(text: &str, ty: Type, typmod: Typmod, context: &dyn FormatContext) -> Result<Value> {
    work::read(text.len());
    let (ty, typmod) = form_of(ty, typmod, context);
    let value = (ty.readers().text)(text, Io { ty, typmod, context })?;
    // An array has applied the modifier to each element.
    if ty.is_array() { Ok(value) } else { typmod.apply(value, CastContext::Assignment) }
}

/// Whether [`input`] ignores the settings, the time and the catalog for this type.
pub fn input_is_immutable(ty: Type) -> bool {
    let ty = ty.leaf();
    !ty.is_oid_alias()
        && !ty.is_user_defined()
        && !matches!(ty.innermost().category(), Category::DateTime | Category::Timespan)
}

/// The same for [`output`], apart from `extra_float_digits` and `bytea_output`. A time of day can be
/// read from `now`, but has only one text.
pub fn output_is_immutable(ty: Type) -> bool {
    input_is_immutable(ty) || matches!(ty.base(), Type::TIME | Type::TIMETZ)
}

/// Appends a value in UTF-8. NULL appends nothing. The type matters only for OID aliases, `cidr`
/// and the catalog's vectors.
///
/// # Errors
/// 54000 if an array or record is too large.
pub fn output(
    value: &Value,
    ty: Type,
    context: &dyn FormatContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    work::spend(1 + value.steps());
    value.write_text(Io { ty: ty.base(), typmod: Typmod::NONE, context }, out)
}

/// As [`output`], into a new string.
pub fn to_string(value: &Value, ty: Type, context: &dyn FormatContext) -> Result<String> {
    let mut bytes = Vec::new();
    output(value, ty, context, &mut bytes)?;
    Ok(String::from_utf8(bytes).expect("text forms are UTF-8"))
}

/// Checks text from a client.
///
/// # Errors
/// 22021 for invalid UTF-8 or a zero byte.
pub fn from_utf8(bytes: &[u8]) -> Result<&str> {
    let rest = match str::from_utf8(bytes) {
        Ok(text) if !bytes.contains(&0) => return Ok(text),
        Ok(_) => &[0],
        Err(error) => &bytes[error.valid_up_to()..],
    };
    let length = if let length @ 2..=4 = rest[0].leading_ones() { length as usize } else { 1 };
    let shown: Vec<_> = rest.iter().take(length).map(|byte| format!("{byte:#04x}")).collect();
    let message = format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" "));
    Err(SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message))
}

/// Reads `true`, `yes`, `on`, `1`, their opposites, or an unambiguous prefix.
pub fn parse_bool(text: &str) -> Option<bool> {
    let starts = |word: &&str| word.get(..text.len()).is_some_and(|w| w.eq_ignore_ascii_case(text));
    let yes = ["true", "yes", "on", "1"].iter().any(starts);
    let no = ["false", "no", "off", "0"].iter().any(starts);
    (yes != no).then_some(yes)
}

/// White space in the locale C. Unlike Rust's, it includes the vertical tab.
pub fn is_space(c: char) -> bool {
    matches!(c, ' ' | '\t'..='\r')
}

pub(crate) fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

pub(crate) fn no_input(ty: Type) -> SqlError {
    SqlError::unsupported(format_args!("input of type {ty}"))
}

pub(crate) fn put(out: &mut Vec<u8>, text: fmt::Arguments<'_>) {
    out.write_fmt(text).expect("a vector accepts all bytes");
}
