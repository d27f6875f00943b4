//! Decides whether a match exists, with the lazy DFA of `regex-automata`.

use std::cell::RefCell;

use quorate_sql_types::{Collation, work};
use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, Look, Repetition};

use super::parse::{Node, Quantifier};

/// Limits both the library's automaton and its states, and thereby the time to build them.
const MEMORY_BYTES_MAX: usize = 1 << 20;
/// More ranges of characters would not fit into that memory.
const RANGES_MAX: usize = 200_000;

pub(super) struct Screen {
    dfa: DFA,
    states: RefCell<Cache>,
}

impl Screen {
    /// `None` if the library cannot express the pattern within the limit.
    pub(super) fn new(tree: &Node, collation: Collation) -> Option<Self> {
        let hir = Translation { collation, ranges_left: RANGES_MAX }.node(tree)?;
        let small = NFA::config()
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MEMORY_BYTES_MAX));
        let nfa = NFA::compiler().configure(small).build_from_hir(&hir).ok()?;
        let bounded =
            DFA::config().cache_capacity(MEMORY_BYTES_MAX).minimum_cache_clear_count(Some(0));
        let dfa = DFA::builder().configure(bounded).build_from_nfa(nfa).ok()?;
        Some(Self { states: dfa.create_cache().into(), dfa })
    }

    /// `None` if this text needs too many states. A second try starts without the states of
    /// earlier texts, so the answer does not depend on them.
    pub(super) fn has_match(&self, text: &str, from: usize) -> Option<bool> {
        let (input, states) =
            (Input::new(text).range(from..).earliest(true), &mut *self.states.borrow_mut());
        let found = self.dfa.try_search_fwd(states, &input).or_else(|_| {
            *states = self.dfa.create_cache();
            self.dfa.try_search_fwd(states, &input)
        });
        Some(found.ok()?.is_some())
    }
}

/// Turns our tree into the library's.
struct Translation {
    collation: Collation,
    ranges_left: usize,
}

impl Translation {
    fn all(&mut self, nodes: &[Node]) -> Option<Vec<Hir>> {
        nodes.iter().map(|node| self.node(node)).collect()
    }

    fn node(&mut self, node: &Node) -> Option<Hir> {
        Some(match node {
            // The library also finds `\Y` between the bytes of one character.
            Node::Look(..) | Node::Reference(_) | Node::Anchor(Look::WordAsciiNegate) => {
                return None;
            }
            Node::Anchor(Look::WordAscii | Look::WordStartAscii | Look::WordEndAscii)
                if !self.collation.has_ascii_case() =>
            {
                return None;
            }
            Node::Anchor(anchor) => Hir::look(*anchor),
            Node::Set(set) => {
                let ranges = set.ranges();
                self.ranges_left = self.ranges_left.checked_sub(ranges.len())?;
                work::spend(4 * ranges.len());
                let mut class = ClassUnicode::new(
                    ranges.iter().map(|range| ClassUnicodeRange::new(*range.start(), *range.end())),
                );
                if set.negated {
                    class.negate();
                }
                Hir::class(Class::Unicode(class))
            }
            Node::Group(_, inner) => self.node(inner)?,
            Node::Sequence(nodes) => Hir::concat(self.all(nodes)?),
            Node::Choice(nodes) => Hir::alternation(self.all(nodes)?),
            &Node::Repeat(Quantifier { min, max, .. }, ref inner) => Hir::repetition(Repetition {
                min,
                max,
                greedy: true,
                sub: self.node(inner)?.into(),
            }),
        })
    }
}
