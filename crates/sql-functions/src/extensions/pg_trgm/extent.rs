//! Finds the run of a text's trigrams that is most similar to a set.
//!
//! The search is greedy, as PostgreSQL's results require. It moves the end of the run forward, and at
//! each possible end drops the beginning whose loss helps most. A dropped part never returns.

use quorate_sql_types::trigram::{self, Similarity, Trigram};
use quorate_sql_types::{Collation, work};

/// A trigram at one place of the text.
struct Occurrence {
    trigram: Trigram,
    is_sought: bool,
    can_begin: bool,
    can_end: bool,
    /// The nearest places with the same trigram.
    previous: Option<usize>,
    next: Option<usize>,
}

/// A run, with its distinct trigrams.
#[derive(Clone, Copy, Default)]
struct Extent {
    start: usize,
    shared: usize,
    foreign: usize,
}

impl Extent {
    fn counter(&mut self, occurrence: &Occurrence) -> &mut usize {
        if occurrence.is_sought { &mut self.shared } else { &mut self.foreign }
    }
}

pub(super) fn best_similarity(
    sought: &[Trigram],
    text: &str,
    kind: Similarity,
    locale: Collation,
) -> f32 {
    let all = occurrences(sought, text, kind, locale);
    let similarity = |run: Extent| trigram::ratio(run.shared, sought.len() + run.foreign);
    let (mut run, mut best) = (Extent::default(), 0.0_f32);
    for (end, added) in work::stepping(&all).enumerate() {
        if added.previous.is_none_or(|place| place < run.start) {
            *run.counter(added) += 1;
        }
        if !added.can_end {
            continue;
        }
        let mut shorter = run;
        // Without a shared trigram, no shorter run is better.
        while shorter.start < end && shorter.shared > 0 {
            work::spend(1);
            let dropped = &all[shorter.start];
            if dropped.next.is_none_or(|place| place > end) {
                *shorter.counter(dropped) -= 1;
            }
            shorter.start += 1;
            if all[shorter.start].can_begin && similarity(shorter) > similarity(run) {
                run = shorter;
            }
        }
        best = best.max(similarity(run));
    }
    best
}

fn occurrences(
    sought: &[Trigram],
    text: &str,
    kind: Similarity,
    locale: Collation,
) -> Vec<Occurrence> {
    let (mut all, is_strict) = (Vec::new(), kind == Similarity::StrictWord);
    trigram::each_word(text, locale, |word| {
        all.extend(work::stepping(word).enumerate().map(|(place, &trigram)| {
            let is_sought = sought.binary_search(&trigram).is_ok();
            let can_begin = !is_strict || place == 0;
            let can_end = if is_strict { place + 1 == word.len() } else { is_sought };
            Occurrence { trigram, is_sought, can_begin, can_end, previous: None, next: None }
        }));
    });
    let mut places = Vec::from_iter(0..all.len());
    places.sort_by_key(|place| {
        work::spend(1);
        all[*place].trigram
    });
    for pair in work::stepping(places.windows(2)) {
        if all[pair[0]].trigram == all[pair[1]].trigram {
            all[pair[0]].next = Some(pair[1]);
            all[pair[1]].previous = Some(pair[0]);
        }
    }
    all
}
