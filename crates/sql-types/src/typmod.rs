//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Typmod(pub i32);
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum IntervalField {
    Year,
    Month,
    Day,
    Hour,
    Minute,
    Second,
}
impl Typmod {
    pub const NONE: Self = Self(-1);
    /// From the numbers in parentheses; none give `NONE`.
    pub fn new(ty: Type, modifiers: &[i32]) -> Result<Self> {
        unimplemented!()
    }
    /// `INTERVAL first TO last (precision)`
    pub fn interval(
        first: IntervalField,
        last: IntervalField,
        precision: Option<i32>,
    ) -> Result<Self> {
        unimplemented!()
    }
    /// Pads, rounds or refuses; also NULL and arrays.
    pub fn apply(self, value: Value, context: CastContext) -> Result<Value> {
        unimplemented!()
    }
    /// As `format_type` prints it.
    pub fn format(self, ty: Type) -> String {
        unimplemented!()
    }
}
