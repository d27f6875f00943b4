//! The text form of `tid`, whose values are those of `bytea`.
//!
//! PostgreSQL's page and offset have 48 bits, which cannot hold the key of a row.

use super::bytea::{parse_hex, write_hex};
use crate::{Result, SqlError, Type, Value};

pub(super) fn read_text(text: &str) -> Result<Value> {
    let invalid = || SqlError::invalid_text(Type::TID, text);
    let digits = text.trim().strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let digits = digits.ok_or_else(invalid)?;
    if digits.contains(',') {
        return Err(SqlError::unsupported("a tid with a page and an offset")
            .with_hint("Tables have no pages. Divide a table by ranges of its primary key."));
    }
    parse_hex(digits).map(Value::from).map_err(|_| invalid())
}

pub(super) fn write_text(bytes: &[u8], out: &mut Vec<u8>) {
    out.push(b'(');
    write_hex(bytes, out);
    out.push(b')');
}

pub(super) fn no_binary_form() -> SqlError {
    SqlError::unsupported("the binary form of tid")
        .with_hint("Select ctid::text, and send it back as $1::text::tid.")
}
