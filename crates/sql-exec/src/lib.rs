#![doc = include_str!("../README.md")]
//!
//! # Design
//!
//! Operators pull single rows, so `LIMIT` stops functions and errors where PostgreSQL does, except
//! below a lookup, which reads a batch ahead. Each pull says how many more rows the consumer wants.
//! That number sizes pages, lookups and lock requests, and bounds a sort.
//!
//! Expressions are synchronous. At a subquery, a routine or `nextval`, the evaluator stops with a
//! request. The executor records the answer in a journal and evaluates again. The journal also
//! holds the results of volatile functions, so nothing runs twice.
//!
//! | beyond its memory | what happens |
//! |---|---|
//! | sort | sorted stretches go to a file, and merge in as many passes as needed |
//! | hash table | becomes a file sorted by hash; a join sorts its other side likewise |
//! | groups, `DISTINCT` | known keys stay in memory; rows with new keys are sorted |
//! | window | later rows of the partition go to a file with a sparse index |
//! | `WITH`, `RETURNING` | later rows go to a file |
//!
//! Sorted groups, incremental sorts and merges hold one group, or one row of each input. A window
//! reads only as far ahead as its functions need. A sliding aggregate is a queue of two stacks of
//! partial results. It needs no inverse function, so `min` and `max` are linear too.

#![forbid(unsafe_code)]

mod effect;
mod execution;
mod host;
mod lone;
mod operator;
mod program;
mod routine;
mod run;
mod sequence_values;
mod spill;
mod subquery;

pub use execution::Execution;
pub use host::{Context, Firing, Host, RoleSwitch, RowStream, TransitionRows};
pub use lone::{LonePlan, LonePrograms};
pub use program::{SentProgram, load_program};
pub use routine::evaluate;
pub use sequence_values::SequenceValues;
pub use spill::{BufferPosition, Finger, RowArray, RowBuffer};

/// A fixed seed keeps executions deterministic.
type Hasher = foldhash::quality::FixedState;

/// The most rows in a batch, for the client or for the storage.
const BATCH_ROWS_MAX: usize = quorate_sql_plan::tree::BATCH_ROWS_MAX;
