//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
pub const ARRAY_DIMENSIONS_MAX: usize = 6;
pub const ARRAY_ELEMENTS_MAX: usize = 1 << 21;
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Dimension {
    pub lower: i32,
    pub length: i32,
}
#[derive(Clone, Debug, Default)]
pub struct Array {}
impl Array {
    pub fn from_elements(elements: Vec<Value>) -> Self {
        unimplemented!()
    }
    pub fn new(dimensions: Vec<Dimension>, elements: Vec<Value>) -> Result<Self> {
        unimplemented!()
    }
    /// `ARRAY[a, b]` where a and b are arrays or NULL.
    pub fn from_subarrays(parts: &[Value]) -> Result<Self> {
        unimplemented!()
    }
    pub fn elements(&self) -> &[Value] {
        unimplemented!()
    }
    pub fn dimensions(&self) -> &[Dimension] {
        unimplemented!()
    }
    /// `a[i][j]`; NULL outside the bounds.
    pub fn get(&self, subscripts: &[i32]) -> Value {
        unimplemented!()
    }
    /// `a[i:j]`; `None` is an omitted bound.
    pub fn slice(&self, bounds: &[(Option<i32>, Option<i32>)]) -> Self {
        unimplemented!()
    }
    /// `SET a[i] = value`
    pub fn with_element(&self, subscripts: &[i32], value: Value) -> Result<Self> {
        unimplemented!()
    }
    pub(crate) fn shape(&self) -> std::vec::IntoIter<i32> {
        unimplemented!()
    }
}
