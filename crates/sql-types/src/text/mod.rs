//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
/// Applies `typmod` as an assignment does. Pass it for COPY and for interval literals.
pub fn input(text: &str, ty: Type, typmod: Typmod, context: &dyn FormatContext) -> Result<Value> {
    unimplemented!()
}
/// Appends a value that is not NULL.
pub fn output(
    value: &Value,
    ty: Type,
    context: &dyn FormatContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    unimplemented!()
}
pub fn to_string(value: &Value, ty: Type, context: &dyn FormatContext) -> Result<String> {
    unimplemented!()
}
/// 22021 for bad UTF-8 or a zero byte.
pub fn from_utf8(bytes: &[u8]) -> Result<&str> {
    unimplemented!()
}
pub fn parse_bool(text: &str) -> Option<bool> {
    unimplemented!()
}
/// Whether `input` ignores settings, time and catalog for this type.
pub fn input_is_immutable(ty: Type) -> bool {
    unimplemented!()
}
pub fn is_space(c: char) -> bool {
    unimplemented!()
}
