//! Matches patterns with back references.
//!
//! The automaton reads a reference as a copy of its group, so it accepts too much. We try the
//! divisions of each candidate in the order of preference, until all references agree.

use quorate_sql_types::Result;

use super::compile::{Part, Shape};
use super::parse::{Quantifier, Reference};
use super::run::{Matcher, Span};
use super::too_complex;
use crate::work::Work;

/// Each part of a sequence and each round of a repetition takes a level of the stack.
const DEPTH_MAX: usize = 1000;

type Groups<'a> = &'a mut [Option<Span>];

impl Matcher<'_> {
    /// The preferred match that starts here.
    pub(super) fn verified_from(&mut self, start: usize) -> Result<Option<Span>> {
        let (whole, mut groups) = (&self.regex.whole, vec![None; self.regex.groups + 1]);
        for end in self.ends(whole, &(start..self.text.len()))?.into_iter().rev() {
            if self.verify(whole, start..end as usize, &mut groups, 0)? {
                return Ok(Some(start..end as usize));
            }
        }
        Ok(None)
    }

    /// Whether the part matches exactly this span. Only then does it change the groups.
    pub(super) fn verify(
        &mut self,
        part: &Part,
        span: Span,
        groups: Groups<'_>,
        depth: usize,
    ) -> Result<bool> {
        if depth > DEPTH_MAX {
            return Err(too_complex());
        }
        match &part.shape {
            Shape::Reference(reference, quantifier) => match groups[reference.group].clone() {
                Some(taken) => self.repeats(taken, span, reference, *quantifier),
                None => Ok(false),
            },
            Shape::Group(number, inner) => {
                let matches = self.verify(inner, span.clone(), groups, depth + 1)?;
                if matches {
                    groups[*number] = Some(span);
                }
                Ok(matches)
            }
            Shape::Sequence(parts) => self.sequence(parts, span, groups, depth + 1),
            Shape::Choice(branches) => {
                let mut verdicts =
                    branches.iter().map(|it| self.verify(it, span.clone(), groups, depth + 1));
                verdicts.find(|verdict| *verdict != Ok(false)).unwrap_or(Ok(false))
            }
            Shape::Repeats(inner, quantifier) => {
                self.rounds(inner, *quantifier, span, groups, depth + 1)
            }
            Shape::Plain | Shape::Rounds(..) => match self.covers(&part.code, &span)? {
                true => self.divide(part, span, groups).map(|()| true),
                false => Ok(false),
            },
        }
    }

    fn repeats(
        &mut self,
        taken: Span,
        span: Span,
        reference: &Reference,
        times: Quantifier,
    ) -> Result<bool> {
        self.work.spend(1 + span.len() / Work::BYTES_PER_STEP)?;
        let (taken, text) = (&self.text[taken], &self.text[span]);
        let (length, taken_length) = (text.chars().count(), taken.chars().count());
        let Some(count) = length.checked_div(taken_length) else { return Ok(text.is_empty()) };
        let lower = |c| self.regex.flags.collation.cases_of(c)[0];
        let is_equal =
            |(a, b): (char, char)| a == b || reference.ignores_case && lower(a) == lower(b);
        Ok((times.min..=times.max.unwrap_or(u32::MAX)).contains(&(count as u32))
            && length == count * taken_length
            && text.chars().zip(taken.chars().cycle()).all(is_equal))
    }

    fn sequence(
        &mut self,
        parts: &[Part],
        span: Span,
        groups: Groups<'_>,
        depth: usize,
    ) -> Result<bool> {
        match parts {
            [] => Ok(span.is_empty()),
            [last] => self.verify(last, span, groups, depth),
            [first, rest @ ..] => {
                self.split(first, &span, groups, depth, &|matcher, after, groups| {
                    matcher.sequence(rest, after, groups, depth + 1)
                })
            }
        }
    }

    fn rounds(
        &mut self,
        inner: &Part,
        times: Quantifier,
        span: Span,
        groups: Groups<'_>,
        depth: usize,
    ) -> Result<bool> {
        if span.is_empty() {
            return Ok(self.verify(inner, span, groups, depth)? || times.min == 0);
        }
        let rest = Quantifier {
            min: times.min.saturating_sub(1),
            max: times.max.map(|it| it - 1),
            ..times
        };
        let before = groups.to_vec();
        self.split(inner, &span, groups, depth, &|matcher, after, groups| match rest {
            Quantifier { min: 0, .. } if after.is_empty() => Ok(true),
            Quantifier { max: Some(0), .. } => Ok(false),
            _ if after == span && times.min == 0 => Ok(false),
            _ => {
                groups.clone_from_slice(&before);
                matcher.rounds(inner, rest, after, groups, depth + 1)
            }
        })
    }

    /// Whether `first` matches a start of the span, after which `rest` accepts the remainder.
    fn split(
        &mut self,
        first: &Part,
        span: &Span,
        groups: Groups<'_>,
        depth: usize,
        rest: &dyn Fn(&mut Self, Span, Groups<'_>) -> Result<bool>,
    ) -> Result<bool> {
        let before = groups.to_vec();
        for end in self.ends(first, span)?.into_iter().rev().map(|end| end as usize) {
            self.work.spend(groups.len())?;
            if self.verify(first, span.start..end, groups, depth)?
                && rest(self, end..span.end, groups)?
            {
                return Ok(true);
            }
            groups.clone_from_slice(&before);
        }
        Ok(false)
    }
}
