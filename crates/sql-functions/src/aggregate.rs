//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use quorate_sql_types::*;
use serde::{Deserialize, Serialize};
#[derive(Clone, Copy)]
pub(crate) struct Kind;
impl Kind {
    pub(crate) fn can_merge(self, t: Type) -> bool {
        unimplemented!()
    }
}
pub(crate) fn find(n: &str, t: Type) -> Option<Kind> {
    unimplemented!()
}
#[derive(Clone, Debug)]
pub struct AggregateState {}
impl AggregateState {
    pub(crate) fn new(k: Kind, t: Type) -> Self {
        unimplemented!()
    }
    pub fn update(&mut self, arguments: &[Value]) -> Result<()> {
        unimplemented!()
    }
    pub fn finish(&self) -> Result<Value> {
        unimplemented!()
    }
    pub fn memory_size(&self) -> usize {
        unimplemented!()
    }
    pub fn partial(&self) -> Value {
        unimplemented!()
    }
    pub fn merge(&mut self, partial: &Value) -> Result<()> {
        unimplemented!()
    }
}
