#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod bind;
mod explain;
pub mod expr;
mod optimize;
mod plan;
pub mod tree;

pub use bind::statement::{plan, plan_arguments, plan_copy_from, plan_default, plan_validation};
pub use bind::stored::{describe_check, describe_default, describe_view};
pub use bind::{Parameters, Scope, resolve_type};
pub use explain::{ExplainOptions, Measured};
pub use plan::{Command, CommonTable, Plan, ResultColumn, Subquery, SubqueryKind, Timing, Tree};
