#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod aggregate;
mod calendar;
mod call;
mod cast;
mod context;
mod function;
mod json;
mod named;
mod polymorphic;
mod regex;
mod resolve;
mod scalar;
mod sets;
mod signatures;
mod template;
mod work;

pub use aggregate::AggregateState;
pub use cast::{Cast, common_type, find_cast};
pub use context::{Fact, FunctionContext, SettingScope};
pub use function::{Comparison, Effect, Function, FunctionKind, Volatility, WindowFunction};
pub use json::path::check_patterns;
pub use named::{Argument, arrange_arguments};
pub use quorate_sql_types::CastContext;
pub use resolve::{Resolved, resolve_function, resolve_operator, resolve_variadic};
pub use scalar::random::SeededRandom;
pub use sets::Rows;
pub use signatures::{Declaration, declarations, extension_of, function_name, function_oids};
