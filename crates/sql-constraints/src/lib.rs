#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod actions;
mod bounds;
mod checks;
mod children;
mod conversion;
mod enforcer;
mod expressions;
mod index;
mod link;
mod names;
mod partitions;
mod role_guard;
mod table_check;
mod triggers;

pub use conversion::can_reference;
pub use enforcer::Enforcer;
pub use expressions::Formula;
pub use index::{compile_generated, compile_index};
pub use names::find_constraints;
pub use role_guard::{InSession, RoleGuard};
pub use table_check::{CheckScope, TableCheck};
