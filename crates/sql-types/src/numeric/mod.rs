//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use serde::{Deserialize, Serialize};
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Numeric {}
impl Numeric {
    pub fn parse(text: &str) -> Result<Self> {
        unimplemented!()
    }
    pub fn scale(&self) -> i32 {
        unimplemented!()
    }
    pub(crate) fn heap_size(&self) -> usize {
        unimplemented!()
    }
}
impl From<i64> for Numeric {
    fn from(n: i64) -> Self {
        unimplemented!()
    }
}
