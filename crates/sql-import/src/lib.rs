#![doc = include_str!("../README.md")]
//!
//! # Phases
//!
//! | phase | work | an interruption repeats |
//! |---|---|---|
//! | start | stores each dumped object as a *step* | all of it |
//! | `Schema` | roles, tables, primary keys, row security; the slot | one step |
//! | `Rows` | copies tables, builds indexes, catches up | unfinished tables or indexes |
//! | `Links` | statistics, foreign keys, triggers, policies | one step |
//! | `Comparison` | compares all rows | all of it |
//! | `Following` | applies changes | one batch |
//! | `Switched` | looks for late writes, and cleans up | all of it |
//!
//! `Links` also fills the materialized views, and repeats those and the statistics after an
//! interruption.
//!
//! The import keeps no file. The schema `quorate_import` in the copy holds the phase, the remaining
//! steps, each table's snapshot, and the applied position. Each step, table and batch changes its
//! row there in the same transaction, and fails if another command has done so. This state has the
//! format 2; an import of format 1 can only be abandoned. The source gets a slot and a publication,
//! both named `quorate_import_` with the database's OID.
//!
//! # Snapshots
//!
//! A temporary slot exports a snapshot with its exact position. Each table is one COPY, which
//! Quorate loads in bulk, so `--jobs` does not divide a table.
//!
//! Suppose that `orders` was copied at position 100, and after a kill `lines` at 180. A transaction
//! that committed at 150 then applies only to `orders`. From 180 on, the copy is consistent, and
//! can get its foreign keys.
//!
//! A comparison takes a new snapshot, applies exactly the commits before it, and holds the copy
//! there. TRUNCATE empties a table even for older snapshots. The import notices the table's new
//! file, and repeats that table with a new snapshot.
//!
//! # Tests
//!
//! `cargo xtask sql-import` runs `tests/sql/suite/import` against a real PostgreSQL, by default
//! without a superuser. Those tests also end the import at each step, by a kill, a hang-up and a
//! lost network, and then either continue or abandon it. `cargo xtask sql-import-older` moves one
//! database from PostgreSQL 14 and 16.

#![forbid(unsafe_code)]

mod abandon;
mod amend;
mod check;
mod command;
mod compare;
mod copy;
mod database;
mod definitions;
mod departures;
mod dump;
mod effects;
mod error;
mod fence;
mod flags;
mod follow;
mod gains;
mod grants;
mod jobs;
mod large_objects;
mod omissions;
mod phases;
mod publication;
mod quote;
mod rewrites;
mod role_map;
mod roles;
mod schema;
mod sequences;
mod settings;
mod side;
mod skips;
mod slot;
mod state;
mod switch;
mod table;
mod turn;
mod unpublished;
mod waits;
mod way_back;
mod way_back_checks;

use std::cell::Cell;
use std::fmt::Display;

pub use crate::command::run;
pub use crate::error::ImportError;
pub use crate::flags::ImportOptions;
use crate::role_map::RoleMap;
pub use crate::side::Server;
use crate::side::Side;
use crate::skips::Skips;

type Result<T, E = ImportError> = std::result::Result<T, E>;

/// The move of one database.
struct Import<'a> {
    source: Side,
    /// The new database, which may not exist yet.
    target: Side,
    options: &'a ImportOptions,
    skips: Skips,
    role_map: RoleMap,
    /// Whether the import has just ended one of its own sessions, to free a lock in the source.
    has_given_way: Cell<bool>,
    output: &'a dyn Fn(&str),
}

impl Import<'_> {
    /// Prints a line for the user.
    fn report(&self, line: impl Display) {
        (self.output)(&line.to_string());
    }
}

#[cfg(test)]
#[global_allocator]
static ALLOCATOR: quorate_fuzz::Counting = quorate_fuzz::Counting;
