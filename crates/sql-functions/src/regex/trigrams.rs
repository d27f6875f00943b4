//! Derives the trigrams that a text needs in order to match a pattern.
//!
//! A part of the pattern that matches only a few strings is *spelled out*. Neighbouring parts are
//! spelled out together, so `colou?r.*red` needs `color` or `colour`, and `red`.

use quorate_sql_types::inverted::{Search, trigrams};
use quorate_sql_types::{Collation, work};

use super::Flags;
use super::parse::{Anchor, Node, Quantifier, parse};

/// The most strings of a part that is spelled out.
const STRINGS_MAX: usize = 16;
/// The most bytes in each.
const STRING_BYTES_MAX: usize = 64;

/// `locale` is that of the index. `None` if the pattern is invalid.
pub(crate) fn required_trigrams(pattern: &str, flags: Flags, locale: Collation) -> Option<Search> {
    Some(Speller { locale }.required(&parse(pattern, flags).ok()?.0))
}

struct Speller {
    locale: Collation,
}

impl Speller {
    fn required(&self, node: &Node) -> Search {
        match node {
            Node::Group(_, inner) | Node::Repeat(Quantifier { min: 1.., .. }, inner) => {
                self.required(inner)
            }
            Node::Choice(choices) => Search::any(choices.iter().map(|one| self.required(one))),
            Node::Sequence(parts) => self.required_by_sequence(parts),
            _ => Search::EVERYTHING,
        }
    }

    fn required_by_sequence(&self, parts: &[Node]) -> Search {
        let (mut searches, mut run) = (Vec::new(), vec![String::new()]);
        for part in parts {
            let own = self.strings(part);
            if let Some(longer) = own.as_ref().and_then(|own| product(&run, own)) {
                run = longer;
                continue;
            }
            searches.push(self.containing_any(&run));
            searches.extend(own.is_none().then(|| self.required(part)));
            run = own.unwrap_or_else(|| vec![String::new()]);
        }
        searches.push(self.containing_any(&run));
        Search::all(searches)
    }

    fn containing_any(&self, strings: &[String]) -> Search {
        Search::any(strings.iter().map(|string| trigrams::containing(string, self.locale)))
    }

    /// All that the node can match, apart from case. `None` if that is too much.
    fn strings(&self, node: &Node) -> Option<Vec<String>> {
        work::spend(STRINGS_MAX);
        let strings = match node {
            Node::Set(set) if !set.negated => {
                let members = set.ranges().into_iter().flatten().take(STRINGS_MAX + 1);
                let mut strings =
                    Vec::from_iter(members.map(|member| self.locale.lower(&member.to_string())));
                if strings.len() <= STRINGS_MAX {
                    strings.sort();
                    strings.dedup();
                }
                strings
            }
            Node::Anchor(Anchor::Start | Anchor::End) => vec![" ".into()],
            Node::Anchor(_) | Node::Look(..) => vec![String::new()],
            Node::Group(_, inner) => self.strings(inner)?,
            Node::Sequence(parts) => parts
                .iter()
                .try_fold(vec![String::new()], |run, part| product(&run, &self.strings(part)?))?,
            Node::Choice(choices) => {
                choices.iter().map(|one| self.strings(one)).collect::<Option<Vec<_>>>()?.concat()
            }
            Node::Repeat(Quantifier { max: Some(1), .. }, inner) => {
                [self.strings(inner)?, vec![String::new()]].concat()
            }
            _ => return None,
        };
        (strings.len() <= STRINGS_MAX).then_some(strings)
    }
}

fn product(heads: &[String], tails: &[String]) -> Option<Vec<String>> {
    if heads.len() * tails.len() > STRINGS_MAX {
        return None;
    }
    let joined =
        heads.iter().flat_map(|head| tails.iter().map(move |tail| format!("{head}{tail}")));
    joined.map(|string| (string.len() <= STRING_BYTES_MAX).then_some(string)).collect()
}
