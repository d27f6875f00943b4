#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod context;
mod explain;
pub mod expr;
mod formats;
mod key_access;
mod leaf_use;
mod literals;
mod optimize;
mod plan;
mod pruning;
mod routine;
mod rule;
pub mod tree;

pub use context::PlanContext;
pub use explain::{ExplainFormat, ExplainOptions, Explanation, Measured, Serialization};
pub use formats::FormatSet;
pub use key_access::{KeyAccess, KeySearch};
pub use leaf_use::LeafUse;
pub use optimize::{can_push, optimize, too_complex};
pub use plan::{
    ColumnCollation, Command, CommonTable, Plan, ResultColumn, Subquery, SubqueryKind, Timing, Tree,
};
pub use pruning::partition_for;
pub use routine::{ProcedureCall, RecordField, RoutineCall, Variable, VariableField};
pub use rule::{Rule, Rules};
