//! Decides whether a match exists, with the lazy DFA of `regex-automata`.

use std::cell::RefCell;

use regex_automata::Input;
use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, Look, Repetition};

use super::parse::{Node, Quantifier};

/// Limits both the library's automaton and its states, and thereby the time to build them.
const MEMORY_BYTES_MAX: usize = 1 << 20;

pub(super) struct Screen {
    dfa: DFA,
    states: RefCell<Cache>,
}

impl Screen {
    /// `None` if the library cannot express the pattern within the limit.
    pub(super) fn new(tree: &Node) -> Option<Self> {
        let small = NFA::config()
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MEMORY_BYTES_MAX));
        let nfa = NFA::compiler().configure(small).build_from_hir(&translate(tree)?).ok()?;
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

fn translate(node: &Node) -> Option<Hir> {
    let all = |nodes: &[Node]| nodes.iter().map(translate).collect::<Option<_>>();
    Some(match node {
        // The library also finds `\Y` between the bytes of one character.
        Node::Look(..) | Node::Reference(_) | Node::Anchor(Look::WordAsciiNegate) => return None,
        Node::Anchor(anchor) => Hir::look(*anchor),
        Node::Set(set) => {
            let ascii = ('\0'..='\x7F').filter(|c| set.contains(*c) != set.negated).map(|c| c..=c);
            let ranges = ascii.chain(set.others.iter().cloned());
            let mut class = ClassUnicode::new(
                ranges.map(|range| ClassUnicodeRange::new(*range.start(), *range.end())),
            );
            if set.negated {
                class.negate();
            }
            Hir::class(Class::Unicode(class))
        }
        Node::Group(_, inner) => translate(inner)?,
        Node::Sequence(nodes) => Hir::concat(all(nodes)?),
        Node::Choice(nodes) => Hir::alternation(all(nodes)?),
        &Node::Repeat(Quantifier { min, max, .. }, ref inner) => {
            Hir::repetition(Repetition { min, max, greedy: true, sub: translate(inner)?.into() })
        }
    })
}
