//! Conditions on the terms of a row.

use super::Term;
use crate::work;

/// Further required terms hardly narrow a search.
const REQUIRED_TERMS_MAX: usize = 64;

/// The rows for which a condition can be true.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Search {
    /// Rows with this term.
    Term(Term),
    /// Rows with an ordered term in a range.
    Range {
        /// Included.
        start: Vec<u8>,
        /// Excluded.
        end: Vec<u8>,
    },
    /// Rows that at least this many of the searches find. AND and OR are the two extremes.
    AtLeast(usize, Vec<Self>),
}

impl Search {
    /// Any row, even without terms. The constructors never nest it in another search.
    pub const EVERYTHING: Self = Self::AtLeast(0, Vec::new());
    /// No row. It is never nested either.
    pub const NOTHING: Self = Self::AtLeast(1, Vec::new());

    /// AND
    pub fn all(searches: impl IntoIterator<Item = Self>) -> Self {
        let parts = flatten(searches, |needed, count| needed == count);
        Self::at_least(parts.len(), parts)
    }

    /// OR
    pub fn any(searches: impl IntoIterator<Item = Self>) -> Self {
        Self::at_least(1, flatten(searches, |needed, _| needed == 1))
    }

    pub(super) fn at_least(needed: usize, mut parts: Vec<Self>) -> Self {
        let granted = parts.extract_if(.., |part| *part == Self::EVERYTHING).count();
        parts.retain(|part| *part != Self::NOTHING);
        match needed.saturating_sub(granted) {
            0 => Self::EVERYTHING,
            needed if needed > parts.len() => Self::NOTHING,
            _ if parts.len() == 1 => parts.remove(0),
            needed => Self::AtLeast(needed, parts),
        }
    }

    /// At least the rows with all these terms.
    pub(super) fn all_terms(terms: impl IntoIterator<Item = Term>) -> Self {
        let terms = Vec::from_iter(terms);
        let step = terms.len().div_ceil(REQUIRED_TERMS_MAX).max(1);
        Self::all(terms.into_iter().step_by(step).map(Self::Term))
    }

    pub(super) fn any_term(terms: impl IntoIterator<Item = Term>) -> Self {
        Self::any(terms.into_iter().map(Self::Term))
    }

    /// AND for two bounds on a value that has only one term in their ranges.
    #[must_use]
    pub fn within(self, other: Self) -> Self {
        match [self, other] {
            [Self::Range { start, end }, Self::Range { start: from, end: to }] => {
                let (start, end) = (start.max(from), end.min(to));
                if start < end { Self::Range { start, end } } else { Self::NOTHING }
            }
            both => Self::all(both),
        }
    }

    /// Puts the place of a column before each term, as the entries of an index have it.
    #[must_use]
    pub fn in_part(mut self, part: usize) -> Self {
        self.prepend(part as u8);
        self
    }

    fn prepend(&mut self, byte: u8) {
        match self {
            Self::Term(term) => term.insert(0, byte),
            Self::Range { start, end } => {
                start.insert(0, byte);
                end.insert(0, byte);
            }
            Self::AtLeast(_, parts) => parts.iter_mut().for_each(|part| part.prepend(byte)),
        }
    }

    /// Whether it finds a row with these terms.
    pub fn finds(&self, terms: &[Term]) -> bool {
        match self {
            Self::Term(term) => terms.contains(term),
            Self::Range { start, end } => terms.iter().any(|term| start <= term && term < end),
            Self::AtLeast(needed, parts) => {
                parts.iter().filter(|part| part.finds(terms)).count() >= *needed
            }
        }
    }

    /// About the bytes of memory that it takes.
    pub fn memory_size(&self) -> usize {
        size_of::<Self>()
            + match self {
                Self::Term(term) => term.len(),
                Self::Range { start, end } => start.len() + end.len(),
                Self::AtLeast(_, parts) => parts.iter().map(Self::memory_size).sum(),
            }
    }
}

/// The distinct operands of an AND or OR, with those of nested searches of the same kind.
fn flatten(
    searches: impl IntoIterator<Item = Search>,
    is_same_kind: fn(usize, usize) -> bool,
) -> Vec<Search> {
    let mut flat = Vec::new();
    for search in work::stepping(searches) {
        match search {
            Search::AtLeast(needed, parts) if is_same_kind(needed, parts.len()) => {
                flat.extend(parts);
            }
            other => flat.push(other),
        }
    }
    work::spend(flat.len());
    flat.sort();
    flat.dedup();
    flat
}
