//! The characters that one atom of a pattern matches.

use std::ops::RangeInclusive;

use quorate_sql_types::collation::CharClass;
use quorate_sql_types::work::stepping;
use quorate_sql_types::{Collation, Result};

use super::{Flags, invalid};

/// No later character has case.
const LAST_CASED: char = '\u{1E943}';

type Ranges = [RangeInclusive<char>];

#[derive(Default)]
pub(super) struct Set {
    /// A bit for each ASCII character.
    ascii: u128,
    /// The other characters that the pattern lists. [`finish`](Self::finish) sorts them.
    listed: Vec<RangeInclusive<char>>,
    /// The locale's classes have hundreds of ranges, so sets share them.
    classes: Vec<Class>,
    pub negated: bool,
}

#[derive(Clone, Copy)]
struct Class {
    members: &'static Ranges,
    polarity: Polarity,
}

/// Whether a class stands for its members, as `\w` does, or for all others, as `\W` does.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Polarity {
    Members,
    Others,
}

impl Set {
    pub(super) fn contains(&self, c: char) -> bool {
        let is_listed = if c.is_ascii() {
            self.ascii >> c as u8 & 1 == 1
        } else {
            has(&self.listed, c)
                || self
                    .classes
                    .iter()
                    .any(|class| has(class.members, c) == (class.polarity == Polarity::Members))
        };
        is_listed != self.negated
    }

    pub(super) fn add(&mut self, first: char, last: char) {
        (first..=last).take_while(char::is_ascii).for_each(|c| self.ascii |= 1 << c as u8);
        self.listed.extend((!last.is_ascii()).then_some(first..=last));
    }

    /// Adds a class such as `alpha`.
    pub(super) fn add_class(&mut self, name: &str, polarity: Polarity, flags: Flags) -> Result<()> {
        let of_locale = |class| flags.collation.members(class);
        let members: &'static Ranges = match name {
            "alnum" | "word" => of_locale(CharClass::Alnum),
            "alpha" => of_locale(CharClass::Alpha),
            "lower" | "upper" if flags.ignore_case => of_locale(CharClass::Alpha),
            #[expect(clippy::single_range_in_vec_init, reason = "a class is a list of ranges")]
            "ascii" => &['\0'..='\x7F'],
            "blank" => &['\t'..='\t', ' '..=' '],
            "cntrl" => &['\0'..='\x1F', '\x7F'..='\u{9F}'],
            "digit" => of_locale(CharClass::Digit),
            "graph" => of_locale(CharClass::Graph),
            "lower" => of_locale(CharClass::Lower),
            "print" => of_locale(CharClass::Print),
            "punct" => of_locale(CharClass::Punct),
            "space" => of_locale(CharClass::Space),
            "upper" => of_locale(CharClass::Upper),
            "xdigit" => &['0'..='9', 'A'..='F', 'a'..='f'],
            _ => return Err(invalid("invalid character class")),
        };
        let ascii = members.iter().cloned().flatten().take_while(char::is_ascii);
        let bits = ascii
            .chain((name == "word").then_some('_'))
            .fold(0_u128, |bits, c| bits | 1 << c as u8);
        self.ascii |= if polarity == Polarity::Members { bits } else { !bits };
        let is_same =
            |class: &Class| std::ptr::eq(class.members, members) && class.polarity == polarity;
        if !self.classes.iter().any(is_same) {
            self.classes.push(Class { members, polarity });
        }
        Ok(())
    }

    /// Applies the flags, and prepares the set for searches.
    pub(super) fn finish(mut self, flags: Flags) -> Self {
        self.merge();
        if flags.ignore_case {
            self.add_other_cases(flags.collation);
            self.merge();
        }
        if self.negated && flags.stop_at_newline {
            self.add('\n', '\n');
        }
        self
    }

    fn add_other_cases(&mut self, collation: Collation) {
        let bits = self.ascii;
        let letters = ('A'..='Z').chain('a'..='z').filter(|c| bits >> *c as u8 & 1 == 1);
        let last = if collation.has_ascii_case() { '\x7F' } else { LAST_CASED };
        let listed = self.listed.clone().into_iter();
        let others = listed.flat_map(|range| *range.start()..=last.min(*range.end()));
        for c in stepping(letters.chain(others)) {
            for other in collation.cases_of(c).into_iter().filter(|other| *other != c) {
                self.add(other, other);
            }
        }
    }

    fn merge(&mut self) {
        self.listed.sort_unstable_by_key(|range| *range.start());
        self.listed.dedup_by(|later, earlier| {
            let overlaps = later.start() <= earlier.end();
            if overlaps {
                *earlier = *earlier.start()..=*earlier.end().max(later.end());
            }
            overlaps
        });
    }

    /// All characters of the set, as if it were not negated. The ranges may overlap.
    pub(super) fn ranges(&self) -> Vec<RangeInclusive<char>> {
        let mut beyond_ascii = self.listed.clone();
        for Class { members, polarity } in &self.classes {
            match polarity {
                Polarity::Members => beyond_ascii.extend_from_slice(members),
                Polarity::Others => beyond_ascii.extend(gaps(members)),
            }
        }
        let beyond_ascii = beyond_ascii.into_iter().filter(|range| !range.end().is_ascii());
        let ascii = ('\0'..='\x7F').filter(|c| self.ascii >> *c as u8 & 1 == 1).map(|c| c..=c);
        ascii.chain(beyond_ascii.map(|range| '\u{80}'.max(*range.start())..=*range.end())).collect()
    }
}

fn has(ranges: &Ranges, c: char) -> bool {
    ranges
        .get(ranges.partition_point(|range| *range.end() < c))
        .is_some_and(|range| range.contains(&c))
}

/// The characters between and around ascending ranges.
fn gaps(ranges: &Ranges) -> impl Iterator<Item = RangeInclusive<char>> {
    let firsts = ranges.iter().map(|range| (*range.end()..=char::MAX).nth(1));
    let lasts = ranges.iter().map(|range| ('\0'..*range.start()).next_back());
    let ends = [Some('\0')].into_iter().chain(firsts).zip(lasts.chain([Some(char::MAX)]));
    ends.filter_map(|(first, last)| Some(first?..=last?)).filter(|gap| !gap.is_empty())
}
