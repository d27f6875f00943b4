//! Transactions on a small deterministic cluster, in which a test can hold back any message or entry.

mod at_once;
mod batches;
mod changes;
mod cluster;
mod collection;
mod commit_last;
mod contention;
mod cost;
mod dead_spans;
mod failures;
mod fan_out;
mod isolation;
mod large;
mod loads;
mod lock_table;
mod locks;
mod lone;
mod numbers;
mod pace;
mod passes;
mod queues;
mod random;
mod read_ahead;
mod reads;
mod receipts;
mod verify;
