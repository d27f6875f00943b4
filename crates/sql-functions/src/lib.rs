#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod aggregate;
mod calendar;
mod call;
mod cast;
mod context;
mod function;
mod polymorphic;
mod regex;
mod resolve;
mod scalar;
mod sets;
mod signatures;
mod template;

pub use aggregate::AggregateState;
pub use cast::{Cast, common_type, find_cast};
pub use context::{Fact, FunctionContext, SettingScope};
pub use function::{Comparison, Effect, Function, FunctionKind, Volatility};
pub use quorate_sql_types::CastContext;
pub use resolve::{Resolved, is_aggregate, resolve_function, resolve_operator};
pub use sets::Rows;
pub use signatures::{function_name, function_oids};
