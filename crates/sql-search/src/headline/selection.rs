//! Chooses the pieces that a headline shows.

use std::cmp::Reverse;
use std::ops::Range;

use quorate_sql_types::work;

use super::{HeadlineOptions, Piece, Role};
use crate::TokenType;

/// Sets [`Piece::is_shown`].
pub(super) fn choose(
    pieces: &mut [Piece<'_>],
    options: &HeadlineOptions,
    covers: impl FnOnce() -> Vec<Range<usize>>,
) {
    let whole = 0..pieces.len();
    let mut selector = Selector { pieces, options };
    if options.max_fragments != 0 {
        selector.show_fragments(covers());
    } else if options.highlights_all {
        selector.show(whole.clone());
    } else {
        selector.show_excerpt(&covers());
    }
    if !selector.pieces.iter().any(|piece| piece.is_shown) {
        selector.show(0..selector.beginning(&whole, options.min_words).end);
    }
}

struct Selector<'a, 't> {
    pieces: &'a mut [Piece<'t>],
    options: &'a HeadlineOptions,
}

/// A run of pieces, without the one at `end`.
#[derive(Clone, Copy)]
struct Run {
    start: usize,
    end: usize,
    words: i64,
    matches: i64,
}

impl Selector<'_, '_> {
    fn show(&mut self, range: Range<usize>) {
        self.pieces[range].iter_mut().for_each(|piece| piece.is_shown = piece.role != Role::Copy);
    }

    fn is_match(&self, index: usize) -> bool {
        self.pieces[index].role == Role::Match
    }

    /// A run should begin and end with a match or a long word.
    fn is_good_edge(&self, index: usize) -> bool {
        let token = self.pieces[index].token;
        let is_word = !(token.ty.is_filler() || token.ty.has_parts() || token.ty.is_number());
        self.is_match(index) || is_word && token.text.len() as i64 > self.options.short_word_bytes
    }

    /// Adds a piece to the counts of a run, or with the sign -1 removes it.
    fn count(&self, index: usize, sign: i64, run: &mut Run) {
        work::spend(1);
        let ty = self.pieces[index].token.ty;
        run.words +=
            sign * i64::from(!matches!(ty, TokenType::Blank | TokenType::Tag) && !ty.has_parts());
        run.matches += sign * i64::from(self.is_match(index));
    }

    fn grow_end(&self, run: &mut Run, continues: impl Fn(&Run) -> bool) {
        while run.end < self.pieces.len() && continues(run) {
            self.count(run.end, 1, run);
            run.end += 1;
        }
    }

    fn grow_start(&self, run: &mut Run, continues: impl Fn(&Run) -> bool) {
        while run.start > 0 && continues(run) {
            run.start -= 1;
            self.count(run.start, 1, run);
        }
    }

    fn shrink_end(&self, run: &mut Run, continues: impl Fn(&Run) -> bool) {
        while run.end > run.start + 1 && continues(run) {
            run.end -= 1;
            self.count(run.end, -1, run);
        }
    }

    /// The first words of a range.
    fn beginning(&self, range: &Range<usize>, words: i64) -> Run {
        let mut run = Run { start: range.start, end: range.start, words: 0, matches: 0 };
        self.grow_end(&mut run, |run| run.end < range.end && run.words < words);
        run
    }

    /// Prefers a whole cover, then more matches, then a good end, and then the earlier one.
    fn show_excerpt(&mut self, covers: &[Range<usize>]) {
        let best = covers.iter().min_by_key(|cover| {
            let run = self.excerpt(cover);
            Reverse((run.end >= cover.end, run.matches, self.is_good_edge(run.end - 1)))
        });
        if let Some(run) = best.map(|cover| self.excerpt(cover)) {
            self.show(run.start..run.end);
        }
    }

    fn excerpt(&self, cover: &Range<usize>) -> Run {
        let HeadlineOptions { min_words, max_words, .. } = *self.options;
        let mut run = self.beginning(cover, max_words);
        if run.words >= max_words {
            // PostgreSQL begins to look for a good end at the first piece that did not fit.
            let mut shorter = Run { end: cover.end.min(run.end + 1), ..run };
            self.shrink_end(&mut shorter, |run| {
                run.words > min_words && !self.is_good_edge(run.end - 1)
            });
            return Run { end: shorter.end.min(run.end), ..shorter };
        }
        let wants_more = |run: &Run, edge| {
            run.words < min_words || run.words < max_words && !self.is_good_edge(edge)
        };
        self.grow_end(&mut run, |run| wants_more(run, run.end - 1));
        if run.words < min_words {
            self.grow_start(&mut run, |run| wants_more(run, run.start));
        }
        run
    }

    /// Prefers more matches, and then fewer words. Fragments do not overlap.
    fn show_fragments(&mut self, covers: Vec<Range<usize>>) {
        let mut candidates = Vec::new();
        for mut cover in covers {
            while !cover.is_empty() {
                let fragment = self.first_fragment(&cover);
                cover.start = fragment.end;
                candidates.push(fragment);
            }
        }
        for _ in 0..self.options.max_fragments {
            let best =
                work::stepping(&candidates).min_by_key(|run| (Reverse(run.matches), run.words));
            let Some(shown) = best.map(|run| self.with_context(*run)) else { break };
            self.show(shown.start..shown.end);
            candidates.retain(|run| run.end <= shown.start || run.start >= shown.end);
        }
    }

    /// As much of a cover as fits, from a match to a match.
    fn first_fragment(&self, cover: &Range<usize>) -> Run {
        let start = cover.clone().find(|index| self.is_match(*index)).unwrap_or(cover.end - 1);
        let mut run = self.beginning(&(start..cover.end), self.options.max_words);
        run.end = cover.end.min(run.end + 1);
        if run.end < cover.end {
            self.shrink_end(&mut run, |run| !self.is_match(run.end - 1));
        }
        run
    }

    /// Spends up to half of the spare words before a fragment, and the others after it.
    fn with_context(&self, core: Run) -> Run {
        let (mut run, max_words) = (core, self.options.max_words);
        let halfway = core.words + (max_words - core.words) / 2;
        self.grow_start(&mut run, |run| {
            run.words < halfway && !self.pieces[run.start - 1].is_shown
        });
        while run.start < core.start && !self.is_good_edge(run.start) {
            self.count(run.start, -1, &mut run);
            run.start += 1;
        }
        self.grow_end(&mut run, |run| run.words < max_words && !self.pieces[run.end].is_shown);
        self.shrink_end(&mut run, |run| run.end > core.end && !self.is_good_edge(run.end - 1));
        run
    }
}
