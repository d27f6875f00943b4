//! A text has a term for each of its [trigrams](crate::trigram).

use super::{Class, Operator, Search, Term, term};
use crate::collation::CharClass;
use crate::trigram::{self, Trigram};
use crate::{Collation, Value, work};

pub(super) struct Trigrams(pub(super) Collation);

impl Class for Trigrams {
    fn terms(&self, value: &Value) -> Vec<Term> {
        trigram::set_of(value.as_str().unwrap_or_default(), self.0)
            .into_iter()
            .map(stored)
            .collect()
    }

    fn serves(&self, operator: Operator) -> bool {
        use Operator::{Equal, Like, LikeIgnoringCase, Regex, RegexIgnoringCase, Similar};
        matches!(operator, Equal | Like | LikeIgnoringCase | Regex | RegexIgnoringCase | Similar(_))
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        match operator {
            Operator::Equal => Some(Search::all_terms(self.terms(operand))),
            Operator::Like | Operator::LikeIgnoringCase => Some(like(operand.as_str()?, self.0)),
            _ => None,
        }
    }
}

fn stored(trigram: Trigram) -> Term {
    term::ordered(&trigram.bytes())
}

fn like(pattern: &str, locale: Collation) -> Search {
    let (mut characters, mut literal) = (work::stepping(pattern.chars()), String::from(' '));
    let mut trigrams = Vec::new();
    while let Some(character) = characters.next() {
        match character {
            '%' | '_' => add_required(&std::mem::take(&mut literal), locale, &mut trigrams),
            '\\' => match characters.next() {
                Some(escaped) => literal.push(escaped),
                // The test of a row reports the error.
                None => return Search::EVERYTHING,
            },
            _ => literal.push(character),
        }
    }
    literal.push(' ');
    add_required(&literal, locale, &mut trigrams);
    Search::all_terms(trigrams.into_iter().map(stored))
}

/// The texts that contain this string, in any case. A space can also stand for an end of the text.
pub fn containing(literal: &str, locale: Collation) -> Search {
    let mut trigrams = Vec::new();
    add_required(literal, locale, &mut trigrams);
    Search::all_terms(trigrams.into_iter().map(stored))
}

fn add_required(literal: &str, locale: Collation, trigrams: &mut Vec<Trigram>) {
    // The lower case of these depends on their neighbours, which the pattern may not show.
    let is_turkic = locale.cases_of('i')[1] != 'I' || locale.lower("I") != "i";
    let is_uncertain = |character| match character {
        'σ' | 'ς' | '\u{300}'..='\u{36F}' => true,
        'i' | 'ı' => is_turkic,
        _ => false,
    };
    for certain in locale.lower(literal).split(is_uncertain) {
        let words = Vec::from_iter(certain.split(|c| !locale.is_in(CharClass::Alnum, c)));
        for (place, word) in words.iter().enumerate().filter(|(_, word)| !word.is_empty()) {
            // The first and the last word may continue in the text.
            let before = if place > 0 { trigram::BEFORE_WORD } else { "" };
            let after = if place + 1 < words.len() { trigram::AFTER_WORD } else { "" };
            trigram::add_windows(&[before, word, after].concat(), trigrams);
        }
    }
}

/// The texts whose similarity to this one can reach the threshold. No kind of similarity exceeds the
/// share of its trigrams that the other text has.
pub fn similar_to(text: &str, threshold: f64, locale: Collation) -> Search {
    let trigrams = trigram::set_of(text, locale);
    let suffices = |shared: &usize| f64::from(trigram::ratio(*shared, trigrams.len())) >= threshold;
    let needed = (0..=trigrams.len()).find(suffices).unwrap_or(usize::MAX);
    Search::at_least(needed, trigrams.into_iter().map(stored).map(Search::Term).collect())
}
