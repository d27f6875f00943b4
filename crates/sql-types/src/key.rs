//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Order {
    pub descending: bool,
    pub nulls_first: bool,
}
impl Order {
    pub const ASC: Self = Self { descending: false, nulls_first: false };
    pub const DESC: Self = Self { descending: true, nulls_first: true };
}
/// The first byte of every value but NULL, in any order. No value starts with 0x00 or 0xFF.
pub const NOT_NULL: u8 = 2;
/// Prefix-free; equal values have equal bytes; all integer types encode alike.
pub fn encode(value: &Value, order: Order, out: &mut Vec<u8>) {
    unimplemented!()
}
pub fn decode(input: &mut &[u8], ty: Type, order: Order) -> Result<Value> {
    unimplemented!()
}
/// Whether `decode` returns only an equal value, not the identical one.
pub fn is_lossy(ty: Type) -> bool {
    unimplemented!()
}
