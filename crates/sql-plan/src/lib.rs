#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod explain;
pub mod expr;
mod optimize;
mod plan;
pub mod tree;

pub use explain::{ExplainOptions, Measured};
pub use optimize::{optimize, too_complex};
pub use plan::{
    ColumnCollation, Command, CommonTable, Plan, ResultColumn, Subquery, SubqueryKind, Timing, Tree,
};
