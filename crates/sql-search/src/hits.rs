//! Matches a query against a part of a document, for cover density and for headlines.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_sql_types::search::Term;
use quorate_sql_types::work;

use crate::matching::Document;

#[derive(Clone, Copy)]
pub(crate) struct Hit {
    /// In the caller's list of words.
    pub index: usize,
    pub place: usize,
}

/// The occurrences of each term of one query. A term's address identifies it.
#[derive(Default)]
pub(crate) struct Hits(BTreeMap<*const Term, Vec<Hit>>);

impl Hits {
    /// Hits must come in ascending order.
    pub(crate) fn push(&mut self, term: &Term, hit: Hit) {
        self.0.entry(std::ptr::from_ref(term)).or_default().push(hit);
    }

    pub(crate) fn within(&self, indexes: Range<usize>) -> Window<'_> {
        Window { hits: self, indexes }
    }
}

pub(crate) struct Window<'a> {
    hits: &'a Hits,
    indexes: Range<usize>,
}

impl Window<'_> {
    fn of(&self, term: &Term) -> impl Iterator<Item = &Hit> {
        let all = self.hits.0.get(&std::ptr::from_ref(term)).map_or(&[][..], Vec::as_slice);
        let first = all.partition_point(|hit| hit.index < self.indexes.start);
        all[first..].iter().take_while(|hit| hit.index < self.indexes.end)
    }
}

impl Document for Window<'_> {
    fn has(&self, term: &Term) -> bool {
        self.of(term).next().is_some()
    }

    fn places(&self, term: &Term) -> Option<Vec<usize>> {
        let mut places = Vec::from_iter(work::stepping(self.of(term)).map(|hit| hit.place));
        places.dedup();
        Some(places)
    }
}
