//! Finds parts of a string under a collation in which different strings can be equal.

use std::ops::Range;

use super::Collation;
use crate::{text, work};

impl Collation {
    /// The lengths of the beginnings of `text` that equal `wanted`, in ascending order.
    pub fn equal_prefixes(self, text: &str, wanted: &str) -> impl Iterator<Item = usize> {
        let collator =
            self.order.filter(|_| !self.is_deterministic()).map(|rules| rules.collator());
        // Equal strings can have any lengths, since the collation may ignore characters.
        let ends = text.char_indices().map(|(at, _)| at).chain([text.len()]);
        ends.filter(move |end| {
            work::spend(4 + wanted.len().min(*end));
            match &collator {
                Some(collator) => collator.compare(&text[..*end], wanted).is_eq(),
                None => text[..*end] == *wanted,
            }
        })
    }

    /// The first part of `text` that equals `wanted`, which is not empty. Of the parts that start at
    /// one place, the longest wins, so that a letter keeps its accents.
    pub fn find(self, text: &str, wanted: &str) -> Option<Range<usize>> {
        if self.is_deterministic() {
            return text::find(text, wanted).map(|start| start..start + wanted.len());
        }
        text.char_indices().find_map(|(start, _)| {
            let length = self.equal_prefixes(&text[start..], wanted).last()?;
            (length > 0).then_some(start..start + length)
        })
    }

    /// The parts of `text` between the occurrences of a delimiter. An empty one never occurs.
    pub fn split<'a>(self, text: &'a str, delimiter: &'a str) -> impl Iterator<Item = &'a str> {
        let mut rest = Some(text);
        std::iter::from_fn(move || {
            work::spend(1);
            let text = rest?;
            let found = if delimiter.is_empty() { None } else { self.find(text, delimiter) };
            rest = found.as_ref().map(|found| &text[found.end..]);
            Some(found.map_or(text, |found| &text[..found.start]))
        })
    }
}
