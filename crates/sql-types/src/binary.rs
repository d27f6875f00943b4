//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
/// Reads a whole parameter or COPY field. The caller applies any typmod.
pub fn input(bytes: &[u8], ty: Type) -> Result<Value> {
    unimplemented!()
}
/// Appends a value that is not NULL, without its length.
pub fn output(value: &Value, ty: Type, out: &mut Vec<u8>) -> Result<()> {
    unimplemented!()
}
