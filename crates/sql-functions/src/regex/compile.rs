//! Turns the tree into instructions, and into a plan that divides a match among the groups.

use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

use quorate_sql_types::Result;
use quorate_sql_types::work;

use super::parse::{Anchor, Look, Node, Preference, Quantifier, Reference, parse};
use super::screen::Screen;
use super::set::Set;
use super::{Flags, too_complex};

/// Counted repetitions multiply the size of a pattern.
const PARTS_MAX: usize = 200_000;
/// The patterns that each thread keeps compiled.
const CACHED_MAX: usize = 16;
/// Compiling even a short pattern takes about this many steps of [`work`].
const COMPILE_STEPS: usize = 1000;

pub(crate) struct Regex {
    pub(super) code: Vec<Instruction>,
    pub(super) whole: Part,
    pub groups: usize,
    pub(super) has_references: bool,
    pub(super) screen: Option<Screen>,
    pattern: String,
    pub(super) flags: Flags,
}

pub(super) enum Instruction {
    Set(Rc<Set>),
    Anchor(Anchor),
    /// Tests the instructions up to this one, and continues there.
    Look(Look, usize),
    /// Continues both with the next instruction and with this one.
    Fork(usize),
    Jump(usize),
}

/// A piece of the pattern. It matches when its instructions reach their end.
pub(super) struct Part {
    pub code: Range<usize>,
    pub preference: Option<Preference>,
    pub shape: Shape,
}

pub(super) enum Shape {
    /// Without groups, and with one preference throughout.
    Plain,
    Group(usize, Box<Part>),
    Sequence(Vec<Part>),
    Choice(Vec<Part>),
    /// Optional rounds of a part. A list holds where each round starts; the last may repeat.
    Rounds(Box<Part>, Vec<usize>),
    /// Rounds that contain a back reference, so that each needs a test.
    Repeats(Box<Part>, Quantifier),
    Reference(Reference, Quantifier),
}

impl Part {
    /// Whether it can merge with a neighbour or parent that has this preference.
    fn is_plain(&self, other: Option<Preference>) -> bool {
        matches!(self.shape, Shape::Plain) && self.preference.zip(other).is_none_or(|(a, b)| a == b)
    }
}

impl Regex {
    /// A statement usually applies the same few patterns to every row.
    pub(crate) fn cached(pattern: &str, flags: Flags) -> Result<Rc<Self>> {
        thread_local!(static RECENT: RefCell<Vec<Rc<Regex>>> = RefCell::default());
        RECENT.with_borrow_mut(|recent| {
            let regex =
                match recent.iter().position(|it| it.pattern == pattern && it.flags == flags) {
                    Some(place) => recent.remove(place),
                    None => Self::new(pattern, flags)?.into(),
                };
            recent.insert(0, regex.clone());
            recent.truncate(CACHED_MAX);
            Ok(regex)
        })
    }

    fn new(pattern: &str, flags: Flags) -> Result<Self> {
        work::spend(COMPILE_STEPS + 16 * pattern.len());
        let (tree, groups) = parse(pattern, flags)?;
        let mut compiler = Compiler { code: Vec::new(), parts: 0, references: 0 };
        let whole = compiler.part(&tree)?;
        work::spend(16 * compiler.code.len());
        Ok(Self {
            code: compiler.code,
            whole,
            groups,
            has_references: compiler.references > 0,
            screen: Screen::new(&tree, flags.collation),
            pattern: pattern.into(),
            flags,
        })
    }
}

struct Compiler {
    code: Vec<Instruction>,
    parts: usize,
    references: usize,
}

impl Compiler {
    /// Leaves room for an instruction whose target is not known yet.
    fn reserve(&mut self) -> usize {
        self.code.push(Instruction::Jump(0));
        self.code.len() - 1
    }

    fn since(&self, start: usize, preference: Option<Preference>, shape: Shape) -> Part {
        Part { code: start..self.code.len(), preference, shape }
    }

    fn part(&mut self, node: &Node) -> Result<Part> {
        self.parts += 1;
        if self.parts > PARTS_MAX {
            return Err(too_complex());
        }
        let start = self.code.len();
        match node {
            Node::Set(set) => self.code.push(Instruction::Set(set.clone())),
            Node::Anchor(anchor) => self.code.push(Instruction::Anchor(*anchor)),
            Node::Look(look, inner) => {
                self.reserve();
                self.code[start] = Instruction::Look(*look, self.part(inner)?.code.end);
            }
            Node::Group(number, inner) => {
                let inner = self.part(inner)?;
                return Ok(self.since(
                    start,
                    inner.preference,
                    Shape::Group(*number, inner.into()),
                ));
            }
            Node::Reference(reference) => {
                self.references += 1;
                self.part(&reference.outline)?;
                let once = Quantifier { min: 1, max: Some(1), preference: None };
                return Ok(self.since(start, None, Shape::Reference(reference.clone(), once)));
            }
            Node::Sequence(nodes) => return self.sequence(nodes),
            Node::Choice(branches) => return self.choice(branches),
            Node::Repeat(quantifier, inner) => return self.repeat(*quantifier, inner),
        }
        Ok(self.since(start, None, Shape::Plain))
    }

    fn sequence(&mut self, nodes: &[Node]) -> Result<Part> {
        let (start, mut parts) = (self.code.len(), Vec::<Part>::new());
        let mut open = false;
        for node in nodes {
            let next = self.part(node)?;
            let run = parts.last_mut().filter(|_| open);
            open = next.is_plain(run.as_ref().and_then(|run| run.preference));
            match run.filter(|_| open) {
                Some(run) => {
                    *run = self.since(
                        run.code.start,
                        run.preference.or(next.preference),
                        Shape::Plain,
                    );
                }
                None => parts.push(next),
            }
        }
        if parts.len() <= 1 {
            return Ok(parts.pop().unwrap_or(self.since(start, None, Shape::Plain)));
        }
        Ok(self.since(start, parts.iter().find_map(|part| part.preference), Shape::Sequence(parts)))
    }

    fn choice(&mut self, branches: &[Node]) -> Result<Part> {
        let (start, mut parts) = (self.code.len(), Vec::new());
        for branch in branches {
            let fork = self.reserve();
            parts.push(self.part(branch)?);
            let next = self.reserve() + 1;
            self.code[fork] =
                Instruction::Fork(if parts.len() < branches.len() { next } else { fork + 1 });
        }
        for part in &parts {
            self.code[part.code.end] = Instruction::Jump(self.code.len());
        }
        let preference = Some(Preference::Longest);
        let plain = parts.iter().all(|part| part.is_plain(preference));
        Ok(self.since(start, preference, if plain { Shape::Plain } else { Shape::Choice(parts) }))
    }

    /// Groups report their last round. So `x{2,4}` becomes `x x? x?` without groups, and then `x`.
    fn repeat(
        &mut self,
        times @ Quantifier { min, max, preference }: Quantifier,
        node: &Node,
    ) -> Result<Part> {
        let (start, references) = (self.code.len(), self.references);
        for _ in 1..min {
            self.part(node)?;
        }
        let (mut rounds, mut last) = (Vec::new(), None);
        for _ in 0..max.map_or(1, |max| max - min) {
            rounds.push(self.reserve());
            last = Some(self.part(node)?);
        }
        self.code.extend(max.is_none().then(|| Instruction::Jump(rounds[0])));
        let end = self.code.len();
        rounds.iter().for_each(|fork| self.code[*fork] = Instruction::Fork(end));
        rounds.extend(max.map(|_| end));
        if min > 0 {
            last = Some(self.part(node)?);
        }
        let Some(last) = last else { return Ok(self.since(start, None, Shape::Plain)) };
        let preference = preference.or(last.preference);
        let shape = match (node, min) {
            (Node::Reference(reference), _) => Shape::Reference(reference.clone(), times),
            _ if self.references > references => Shape::Repeats(last.into(), times),
            _ if last.is_plain(preference) => Shape::Plain,
            (_, 0) => Shape::Rounds(last.into(), rounds),
            _ => Shape::Sequence(vec![
                Part { code: start..end, preference, shape: Shape::Plain },
                last,
            ]),
        };
        Ok(self.since(start, preference, shape))
    }
}
