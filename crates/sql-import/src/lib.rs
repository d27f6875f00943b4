#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod check;
mod command;
mod compare;
mod copy;
mod database;
mod definitions;
mod dump;
mod error;
mod fence;
mod flags;
mod follow;
mod jobs;
mod phases;
mod publication;
mod quote;
mod roles;
mod schema;
mod sequences;
mod side;
mod slot;
mod state;
mod switch;
mod table;
mod turn;
mod way_back;

use std::fmt::Display;

pub use crate::command::run;
pub use crate::error::ImportError;
pub use crate::flags::ImportOptions;
pub use crate::side::Server;
use crate::side::Side;

type Result<T, E = ImportError> = std::result::Result<T, E>;

/// The move of one database.
struct Import<'a> {
    source: Side,
    /// The new database, which may not exist yet.
    target: Side,
    options: &'a ImportOptions,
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
