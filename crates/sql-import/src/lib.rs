#![doc = include_str!("../README.md")]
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
mod phases;
mod publication;
mod quote;
mod rewrites;
mod role_map;
mod roles;
mod schema;
mod sequences;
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
