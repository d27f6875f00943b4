//! Tests of imports, and of changed input.

mod fuzz;
mod snapshots;
