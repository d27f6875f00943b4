#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod analyzer;
pub mod built_in;
mod dictionary;
mod headline;
mod hits;
mod matching;
pub mod options;
mod parser;
pub mod queries;
mod rank;
mod rewrite;
mod stem;
mod syntax;
mod unaccent;
pub mod vectors;

pub use analyzer::{Analyzer, Step};
pub use dictionary::{Dictionary, Verdict};
pub use headline::HeadlineOptions;
pub use matching::matches;
pub use parser::{Token, TokenType, Tokens};
pub use rank::Ranking;
pub use rewrite::Rewriter;
pub use syntax::QuerySyntax;
pub use unaccent::unaccent;
