//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use quorate_sql_types::*;
use serde::{Deserialize, Serialize};
pub type Rows = Box<dyn Iterator<Item = Result<Value>> + Send + Sync>;
pub(crate) type Start = fn(&mut call::Call<'_>) -> Result<Rows>;
pub(crate) fn find(n: &str, t: Type) -> Option<Start> {
    unimplemented!()
}
pub(crate) fn columns(n: &str, t: Type) -> Vec<(&'static str, Type)> {
    unimplemented!()
}
