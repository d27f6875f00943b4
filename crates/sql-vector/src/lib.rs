#![doc = include_str!("../README.md")]
//!
//! # Floors
//!
//! A vector's *code* gives a *floor*: a number that its distance to a query is very unlikely to be
//! below. A scan yields rows in the order of their floors, and a sort computes exact distances.
//! `sql-plan/src/optimize/nearest.rs` has the plan, and `sql-store/src/rows/nearest` the scan. Take
//! a search for two rows:
//!
//! | row | floor | distance | the sort |
//! |---|---|---|---|
//! | 7 | 0.10 | 0.31 | |
//! | 2 | 0.12 | | never sees it, because a filter rejects it |
//! | 9 | 0.15 | 0.22 | has two rows, and the farther one is at 0.31 |
//! | 4 | 0.21 | 0.26 | now has 9 and 4 |
//! | 5 | 0.27 | 0.40 | stops, since no later row can be below 0.27 |
//!
//! So no setting fixes the number of candidates. Imprecise codes make a search fetch more rows,
//! instead of lowering its recall.
//!
//! A floor is an estimate minus a *margin* of two standard deviations. About one floor in 40 is
//! then too high, but that loses a row only if the floor also exceeds the last distance of the
//! result. Each doubling of `hnsw.ef_search` or `ivfflat.probes` adds half a deviation.
//!
//! # Why not a graph
//!
//! Each hop through a graph is a read that depends on the last, and could go to another node. Each
//! insert changes neighbours that other transactions change too. Here a row has one entry, which
//! depends on nothing but that row. So transactions, splits, backups, CONCURRENTLY and the check
//! need nothing new.
//!
//! The price is a search that reads all entries. Tens of millions of rows would need a tree of
//! clusters above the codes, with training and background work.

#![forbid(unsafe_code)]

mod code;
mod distance;
mod grid;
pub mod half;
mod rotation;
mod signs;

pub use code::{Estimator, encode};
pub use distance::{Metric, inner_product, norm, squared_distance};
