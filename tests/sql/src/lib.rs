//! Servers and programs for the tests and benchmarks of SQL. Its functions panic instead of
//! returning errors.

pub mod cluster;
pub mod network;
pub mod postgres;
pub mod programs;
