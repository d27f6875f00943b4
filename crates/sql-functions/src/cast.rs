//! The interface; the next commit brings the implementation.
#![allow(warnings, missing_docs, clippy::unimplemented)]
use crate::*;
use quorate_sql_types::*;
use serde::{Deserialize, Serialize};
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cast {}
impl Cast {
    /// Also for NULL. The caller applies a typmod afterwards.
    pub fn apply(&self, value: Value, context: &dyn FormatContext) -> Result<Value> {
        unimplemented!()
    }
    /// The value stays as it is: varchar to text, int4 to int8.
    pub fn is_noop(&self) -> bool {
        unimplemented!()
    }
    pub fn can_fail(&self) -> bool {
        unimplemented!()
    }
    pub fn volatility(&self) -> Volatility {
        unimplemented!()
    }
    pub fn source(&self) -> Type {
        unimplemented!()
    }
    pub fn target(&self) -> Type {
        unimplemented!()
    }
}
pub fn find_cast(from: Type, to: Type, context: CastContext) -> Option<Cast> {
    unimplemented!()
}
/// `construct` is "UNION", "CASE" …, for 42804 and 42846. All unknown gives text.
pub fn common_type(types: &[Type], construct: &str) -> Result<Type> {
    unimplemented!()
}
pub(crate) fn exists(from: Type, to: Oid, context: CastContext) -> bool {
    unimplemented!()
}
