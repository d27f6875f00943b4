//! The terms of inverted indexes.
//!
//! Each [`TermClass`] has a module, which divides a stored value into terms, and turns a condition
//! into a [`Search`] for terms. A search must find every value that meets its condition. It may find
//! others too, since the query tests them again.
//!
//! Terms are on disk: [`crate::codec::VERSION`] covers them.

mod array;
mod jsonb;
pub mod lexemes;
mod network;
mod pairs;
mod paths;
mod ranges;
mod scalar;
mod search;
mod term;
pub mod trigrams;

pub use self::search::Search;
pub use self::term::{Term, after_ordered_term};
use crate::trigram::Similarity;
use crate::{Collation, Value};

/// How an inverted index divides the values of one column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TermClass {
    /// `jsonb_ops`: the terms of `jsonb_path_ops`, and one for each key at the top.
    Jsonb,
    /// `jsonb_path_ops`: a term for each scalar, together with the keys that lead to it.
    JsonbPath,
    /// `array_ops`: a term for each element but NULL.
    Array,
    /// The whole value, which may be NULL.
    Scalar,
    /// The same for an `inet`, and its network.
    Network,
    /// The lexemes of a `tsvector`.
    Lexemes,
    /// The lexemes of a `tsquery`.
    QueryLexemes,
    /// The trigrams of a text, by the letters and the case of this locale.
    Trigrams(Collation),
    /// An `ltree`, and each of its labels.
    Path,
    /// The same for each element of an array.
    Paths,
    /// The cells that cover a range value.
    Range,
    /// The keys and the pairs of an `hstore`.
    Pairs,
}

/// A test that an inverted index can serve. The indexed value is on its left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operator {
    /// `@>`
    Contains,
    /// `<@`
    ContainedBy,
    /// `&&`
    Overlaps,
    /// `@?`
    PathExists,
    /// `@@`, with a `jsonpath` or a `tsquery`.
    Matches,
    /// `?`
    HasKey,
    /// `?|`
    HasAnyKey,
    /// `?&`
    HasAllKeys,
    /// `=`
    Equal,
    /// `<`
    Below,
    /// `<=`
    AtMost,
    /// `>`
    Above,
    /// `>=`
    AtLeast,
    /// IS NULL. Its operand is NULL.
    Is,
    /// `<<=`, or the narrower `<<`.
    Subnet,
    /// `>>=`, or the narrower `>>`.
    Supernet,
    Like,
    /// ILIKE
    LikeIgnoringCase,
    /// `~`
    Regex,
    /// `~*`
    RegexIgnoringCase,
    /// `%`, `%>` or `%>>`
    Similar(Similarity),
    /// `@>` with an `ltree`.
    Ancestor,
    /// `<@` with an `ltree`.
    Descendant,
    /// `~` with an `lquery`.
    MatchesPattern,
    /// `?` with an array of them.
    MatchesAnyPattern,
    /// `@` with an `ltxtquery`.
    HasLabels,
}

impl Operator {
    /// Its spelling in SQL.
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Contains | Self::Ancestor => "@>",
            Self::ContainedBy | Self::Descendant => "<@",
            Self::Overlaps => "&&",
            Self::PathExists => "@?",
            Self::Matches => "@@",
            Self::HasKey | Self::MatchesAnyPattern => "?",
            Self::HasAnyKey => "?|",
            Self::HasAllKeys => "?&",
            Self::Equal => "=",
            Self::Below => "<",
            Self::AtMost => "<=",
            Self::Above => ">",
            Self::AtLeast => ">=",
            Self::Is => "IS",
            Self::Subnet => "<<=",
            Self::Supernet => ">>=",
            Self::Like => "~~",
            Self::LikeIgnoringCase => "~~*",
            Self::Regex | Self::MatchesPattern => "~",
            Self::RegexIgnoringCase => "~*",
            Self::Similar(Similarity::Whole) => "%",
            Self::Similar(Similarity::Word) => "%>",
            Self::Similar(Similarity::StrictWord) => "%>>",
            Self::HasLabels => "@",
        }
    }

    /// The same test with its sides exchanged, if an index on the other side can serve it.
    pub fn mirrored(self) -> Option<Self> {
        Some(match self {
            Self::Contains => Self::ContainedBy,
            Self::ContainedBy => Self::Contains,
            Self::Ancestor => Self::Descendant,
            Self::Descendant => Self::Ancestor,
            Self::Subnet => Self::Supernet,
            Self::Supernet => Self::Subnet,
            Self::Overlaps | Self::Similar(Similarity::Whole) => self,
            _ => return None,
        })
    }

    /// Whether it is `<`, `<=`, `>` or `>=`.
    pub fn is_bound(self) -> bool {
        matches!(self, Self::Below | Self::AtMost | Self::Above | Self::AtLeast)
    }
}

/// What the module of a class provides. [`TermClass`] explains the methods.
trait Class {
    fn terms(&self, value: &Value) -> Vec<Term>;

    fn serves(&self, operator: Operator) -> bool;

    /// `None` stands for all rows.
    fn search(&self, operator: Operator, operand: &Value) -> Option<Search>;
}

impl TermClass {
    fn with_module<T>(self, action: impl FnOnce(&dyn Class) -> T) -> T {
        match self {
            Self::Jsonb => action(&jsonb::Documents::WithKeys),
            Self::JsonbPath => action(&jsonb::Documents::OnlyPaths),
            Self::Array => action(&array::Elements),
            Self::Pairs => action(&pairs::Pairs),
            Self::Scalar => action(&scalar::Scalars),
            Self::Network => action(&network::Networks),
            Self::Lexemes => action(&lexemes::Vectors),
            Self::QueryLexemes => action(&lexemes::Queries),
            Self::Trigrams(locale) => action(&trigrams::Trigrams(locale)),
            Self::Path => action(&paths::Paths::Single),
            Self::Paths => action(&paths::Paths::InArray),
            Self::Range => action(&ranges::Ranges),
        }
    }

    /// The terms of a stored value, sorted and distinct.
    pub fn terms(self, value: &Value) -> Vec<Term> {
        let mut terms = self.with_module(|class| class.terms(value));
        crate::work::sort(&mut terms);
        terms.dedup();
        terms
    }

    /// Whether the index helps with `indexed operator operand`.
    pub fn serves(self, operator: Operator) -> bool {
        self.with_module(|class| class.serves(operator))
    }

    /// The candidates for `indexed operator operand`. Regular expressions and similarities need more
    /// than their operand: see [`trigrams`].
    pub fn search(self, operator: Operator, operand: &Value) -> Search {
        if operand.is_null() && operator != Operator::Is {
            return Search::NOTHING;
        }
        self.with_module(|class| class.serves(operator).then(|| class.search(operator, operand))?)
            .unwrap_or(Search::EVERYTHING)
    }
}
