#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod query;
mod term;
mod write_query;
mod write_term;
mod writer;

pub use query::{
    Body, Change, Clause, CommonTable, Item, Join, Query, Range, SetOperation, Source,
};
pub use term::{Case, Connective, Conversion, Kind, Piece, Term, list};
pub use write_query::unique_name;
pub use writer::{Signature, Style, Writer};
