//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use quorate_sql_types::*;
use serde::{Deserialize, Serialize};
pub(crate) fn find(n: &str, t: [Type; 3], r: Type) -> Option<call::Scalar> {
    unimplemented!()
}
pub(crate) fn reads_catalog(n: &str) -> bool {
    unimplemented!()
}
