//! The values of full-text search: `tsvector` and `tsquery`. `sql-search` makes and matches them.

mod builder;
mod parse;
mod query;
mod vector;

use std::fmt::{self, Write};

use crate::{Oid, SqlError};
pub use builder::QueryBuilder;
pub use parse::{empty_query_notice, is_query_operator, parse_query};
pub use query::{Connective, QUERY_DEPTH_MAX, QueryNode, Term, TsQuery, WeightSet};
pub use vector::{Lexeme, Position, TsVector, VectorBuilder, Weight};

/// The longest lexeme.
pub const LEXEME_BYTES_MAX: usize = 2046;
/// All lexemes of a value, with their positions.
pub const CONTENT_BYTES_MAX: usize = (1 << 20) - 1;
/// A vector keeps only so many positions of a lexeme.
pub const POSITIONS_MAX: usize = 256;
/// The largest N in `<N>`.
pub const DISTANCE_MAX: u16 = 16_384;

/// A line of a text search configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    /// The number of a type of tokens.
    pub token_type: u32,
    /// They get such a token in turn, until one recognizes it.
    pub dictionaries: Vec<Oid>,
}

/// What a text search dictionary does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DictionarySettings {
    pub template: Oid,
    /// As in `pg_ts_dict.dictinitoption`.
    pub options: String,
}

fn write_quoted(lexeme: &str, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    crate::work::spend(lexeme.len());
    f.write_char('\'')?;
    for character in lexeme.chars() {
        if matches!(character, '\'' | '\\') {
            f.write_char(character)?;
        }
        f.write_char(character)?;
    }
    f.write_char('\'')
}

fn exceeded(message: impl Into<String>) -> SqlError {
    SqlError::shared_limit(message)
}
