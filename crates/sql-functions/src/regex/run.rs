//! Finds matches, and divides them among the groups. Positions count bytes.

use std::ops::Range;

use quorate_sql_types::Collation;
use quorate_sql_types::Result;
use quorate_sql_types::collation::CharClass;

use super::compile::{Instruction, Part, Regex, Shape};
use super::parse::{Anchor, Preference};
use super::screen::Screen;
use crate::work::Work;

pub(super) type Span = Range<usize>;

/// Finds the matches in one text, from left to right.
pub(crate) struct Matcher<'a> {
    pub(super) regex: &'a Regex,
    pub(super) text: &'a str,
    /// Where the next search starts.
    from: usize,
    /// For each instruction, the last step in which a thread reached it.
    visited: Vec<usize>,
    steps: usize,
    /// `None` once the library has given up on this text.
    screen: Option<&'a Screen>,
    pub work: Work,
}

#[derive(Clone, Copy)]
struct Thread {
    instruction: usize,
    start: usize,
}

impl<'a> Matcher<'a> {
    pub(crate) fn new(regex: &'a Regex, text: &'a str, from: usize) -> Self {
        quorate_sql_types::work::read(regex.code.len() * size_of::<usize>());
        Self {
            regex,
            text,
            from,
            visited: vec![0; regex.code.len()],
            steps: 0,
            screen: regex.screen.as_ref(),
            work: Work::default(),
        }
    }

    pub(crate) fn is_match(&mut self) -> Result<bool> {
        if self.regex.has_references {
            return Ok(self.next_match()?.is_some());
        }
        self.screened().map_or_else(|| self.matches_from(&self.regex.whole.code, 0, usize::MAX), Ok)
    }

    fn screened(&mut self) -> Option<bool> {
        let answer = self.screen?.has_match(self.text, self.from);
        self.screen = answer.and(self.screen);
        answer
    }

    pub(crate) fn next_match(&mut self) -> Result<Option<Span>> {
        let (whole, mut best) = (&self.regex.whole, None);
        if self.regex.has_references {
            let text = self.text;
            let mut starts = (self.from..=text.len()).filter(|at| text.is_char_boundary(*at));
            best = starts.find_map(|start| self.verified_from(start).transpose()).transpose()?;
        } else if self.from <= self.text.len() && self.screened() != Some(false) {
            self.run(&whole.code, self.from..self.text.len(), usize::MAX, &mut |span| {
                best.insert(span).start
                    + usize::from(whole.preference != Some(Preference::Shortest))
            })?;
        }
        self.from = match &best {
            Some(span) if span.is_empty() => {
                span.end + self.text[span.end..].chars().next().map_or(1, char::len_utf8)
            }
            Some(span) => span.end,
            None => usize::MAX,
        };
        Ok(best)
    }

    /// The match itself, and then what each group took of it.
    pub(crate) fn groups(&mut self, span: Span) -> Result<Vec<Option<Span>>> {
        let mut groups = vec![None; self.regex.groups + 1];
        self.work.spend(groups.len())?;
        if self.regex.has_references {
            self.verify(&self.regex.whole, span.clone(), &mut groups, 0)?;
        } else if self.regex.groups > 0 {
            self.divide(&self.regex.whole, span.clone(), &mut groups)?;
        }
        groups[0] = Some(span);
        Ok(groups)
    }

    /// Runs some instructions on some text, with a thread from each position below `starts_before`.
    /// `found` receives each match, and returns a new such limit, which also ends later threads.
    fn run(
        &mut self,
        code: &Range<usize>,
        span: Span,
        mut starts_before: usize,
        found: &mut dyn FnMut(Span) -> usize,
    ) -> Result<()> {
        let mut at = span.start;
        let (mut stack, mut advanced) = (Vec::new(), Vec::new());
        loop {
            self.steps += 1;
            let (step, next) = (self.steps, self.text[at..span.end].chars().next());
            // Earlier starts go first, so they win each instruction.
            stack.push(Thread { instruction: code.start, start: at });
            stack.extend(advanced.drain(..).rev());
            while let Some(Thread { instruction, start }) = stack.pop() {
                self.work.spend(1)?;
                if start >= starts_before {
                    continue;
                } else if instruction == code.end {
                    starts_before = found(start..at);
                    continue;
                } else if std::mem::replace(&mut self.visited[instruction], step) == step {
                    continue;
                }
                let to = |instruction| Thread { instruction, start };
                let onward = to(instruction + 1);
                match &self.regex.code[instruction] {
                    Instruction::Set(set) => {
                        advanced.extend(next.is_some_and(|c| set.contains(c)).then_some(onward));
                    }
                    Instruction::Anchor(anchor) => {
                        stack.extend(
                            is_at(*anchor, self.text, at, self.regex.flags.collation)
                                .then_some(onward),
                        );
                    }
                    Instruction::Fork(other) => stack.extend([to(*other), onward]),
                    Instruction::Jump(target) => stack.push(to(*target)),
                    Instruction::Look(look, end) => {
                        let inner = instruction + 1..*end;
                        let holds = if look.behind {
                            self.matches_up_to(&inner, 0..at, usize::MAX)?
                        } else {
                            self.matches_from(&inner, at, at + 1)?
                        };
                        stack.extend((holds != look.negated).then_some(to(*end)));
                    }
                }
            }
            match next {
                Some(c) if !advanced.is_empty() || at + 1 < starts_before => at += c.len_utf8(),
                _ => return Ok(()),
            }
        }
    }

    fn matches_from(
        &mut self,
        code: &Range<usize>,
        from: usize,
        starts_before: usize,
    ) -> Result<bool> {
        let mut matched = false;
        self.run(code, from..self.text.len(), starts_before, &mut |_| {
            matched = true;
            0
        })?;
        Ok(matched)
    }

    fn matches_up_to(
        &mut self,
        code: &Range<usize>,
        span: Span,
        starts_before: usize,
    ) -> Result<bool> {
        let (end, mut matched) = (span.end, false);
        self.run(code, span, starts_before, &mut |found| {
            matched = found.end == end;
            starts_before
        })?;
        Ok(matched)
    }

    pub(super) fn covers(&mut self, code: &Range<usize>, span: &Span) -> Result<bool> {
        self.matches_up_to(code, span.clone(), span.start + 1)
    }

    /// Where a part can end if it starts with the span. It prefers the last of the list.
    pub(super) fn ends(&mut self, part: &Part, span: &Span) -> Result<Vec<u32>> {
        let mut ends = Vec::new();
        self.run(&part.code, span.clone(), span.start + 1, &mut |found| {
            let end = found.end as u32;
            ends.extend((ends.last() != Some(&end)).then_some(end));
            span.start + 1
        })?;
        if part.preference == Some(Preference::Shortest) {
            ends.reverse();
        }
        Ok(ends)
    }

    /// The end that `first` prefers, from `earliest` on, among the ends that let `rest` cover the rest.
    fn boundary(
        &mut self,
        first: &Part,
        rest: &Range<usize>,
        span: &Span,
        earliest: usize,
    ) -> Result<usize> {
        let mut ends = self.ends(first, span)?;
        ends.retain(|end| *end as usize >= earliest);
        // The whole is known to match, so the last candidate needs no test.
        while let Some(end) = ends.pop().map(|end| end as usize) {
            if ends.is_empty() || self.covers(rest, &(end..span.end))? {
                return Ok(end);
            }
        }
        Ok(span.end)
    }

    pub(super) fn divide(
        &mut self,
        part: &Part,
        mut span: Span,
        groups: &mut [Option<Span>],
    ) -> Result<()> {
        match &part.shape {
            Shape::Plain | Shape::Reference(..) | Shape::Repeats(..) => {}
            Shape::Group(number, inner) => {
                groups[*number] = Some(span.clone());
                self.divide(inner, span, groups)?;
            }
            Shape::Sequence(parts) => {
                for first in parts {
                    let end = self.boundary(first, &(first.code.end..part.code.end), &span, 0)?;
                    self.divide(first, span.start..end, groups)?;
                    span.start = end;
                }
            }
            Shape::Choice(branches) => {
                for branch in branches {
                    if self.covers(&branch.code, &span)? {
                        return self.divide(branch, span, groups);
                    }
                }
            }
            Shape::Rounds(inner, _) if span.is_empty() => {
                if inner.preference != Some(Preference::Shortest)
                    && self.covers(&inner.code, &span)?
                {
                    self.divide(inner, span, groups)?;
                }
            }
            Shape::Rounds(inner, starts) => {
                for round in 1.. {
                    let rest = starts[round.min(starts.len() - 1)]..part.code.end;
                    match self.boundary(inner, &rest, &span, span.start + 1)? {
                        end if end == span.end => return self.divide(inner, span, groups),
                        end => span.start = end,
                    }
                }
            }
        }
        Ok(())
    }
}

fn is_at(anchor: Anchor, text: &str, at: usize, collation: Collation) -> bool {
    let (before, after) = (text[..at].chars().next_back(), text[at..].chars().next());
    let is_word = |c: char| c == '_' || collation.is_in(CharClass::Alnum, c);
    let words = [before, after].map(|side| side.is_some_and(is_word));
    match anchor {
        Anchor::Start => before.is_none(),
        Anchor::End => after.is_none(),
        Anchor::StartLF => matches!(before, None | Some('\n')),
        Anchor::EndLF => matches!(after, None | Some('\n')),
        Anchor::WordStartAscii => words == [false, true],
        Anchor::WordEndAscii => words == [true, false],
        Anchor::WordAscii => words[0] != words[1],
        _ => words[0] == words[1],
    }
}
