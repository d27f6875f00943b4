#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod aggregate;
mod arithmetic;
mod calendar;
mod call;
mod candidate;
mod cast;
mod collation;
mod comparison;
mod context;
mod extensions;
mod function;
mod hosted;
mod index_test;
mod json;
mod named;
mod polymorphic;
mod regex;
mod registry;
mod resolve;
mod scalar;
mod search;
mod sets;
mod template;
mod work;

pub use aggregate::AggregateState;
pub use arithmetic::Arithmetic;
pub use candidate::{CallShape, Overloads, RoutineMatch, Signature};
pub use cast::{Cast, find_cast, is_listed_cast};
pub use collation::CollationUse;
pub use comparison::Comparison;
pub use context::{ChannelFunction, Fact, FunctionContext, SettingScope};
pub use extensions::{EXTENSIONS, Extension, ExtensionCast};
pub use function::{Function, FunctionKind};
pub use hosted::catalog::{CatalogFunction, Searched, Subject, TypeSize};
pub use hosted::effect::{
    AdvisoryAction, AdvisoryMode, CheckFunction, Effect, Measure, Persistence, SessionFunction,
    SlotAction,
};
pub use hosted::inquiry::Inquiry;
pub use hosted::large_object::LargeObjectFunction;
pub use hosted::monitoring::CounterScope;
pub use hosted::window::WindowFunction;
pub use index_test::IndexTest;
pub use json::path::check_patterns;
pub use json::standard::{Fallback, JsonQuery, JsonTable, JsonVariable, NestedPath};
pub use json::standard::{Occasion, Outcome, SqlJson, blames_value};
pub use named::{Argument, arrange_arguments};
pub use polymorphic::Binding;
pub use quorate_sql_types::{CastContext, Volatility};
pub use regex::matches_regex;
pub use registry::{Class, Entry, Home, Role};
pub use registry::{entries, entry_with_oid, extensions_with, function_oids, functions, home_of};
pub use resolve::{Resolved, Resolver, resolve_function, resolve_operator};
pub use scalar::partition_hash::{can_hash_partitions, partition_hash};
pub use scalar::random::SeededRandom;
pub use scalar::range::range_constructor;
pub use sets::{Rows, elements};
