//! Servers and scripts for the tests and benchmarks of SQL. Its functions panic instead of
//! returning errors.

pub mod cluster;
mod exchange;
pub mod logic;
pub mod postgres;
pub mod programs;
