#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod effect;
mod execution;
mod host;
mod lone;
mod operator;
mod program;
mod routine;
mod run;
mod spill;
mod subquery;

pub use effect::SequenceValues;
pub use execution::Execution;
pub use host::{Context, Firing, Host, RoleSwitch, RowStream, TransitionRows};
pub use lone::{LonePlan, LonePrograms};
pub use program::{SentProgram, load_program};
pub use routine::evaluate;
pub use spill::{BufferPosition, Finger, RowArray, RowBuffer};

/// A fixed seed keeps executions deterministic.
type Hasher = foldhash::quality::FixedState;

/// The most rows in a batch, for the client or for the storage.
const BATCH_ROWS_MAX: usize = quorate_sql_plan::tree::BATCH_ROWS_MAX;
