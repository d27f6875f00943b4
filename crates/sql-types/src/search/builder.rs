//! Assembles a query without recursion, and removes its stop words.
//!
//! A stop word still takes a place in a phrase: `cat <-> the <-> hat` becomes `cat <2> hat`. So
//! each operand records the places that have vanished at its ends, until a phrase absorbs them.

use super::query::check_depth;
use super::{Connective, DISTANCE_MAX, LEXEME_BYTES_MAX, QueryNode, Term, TsQuery, exceeded};
use crate::{Result, work};

#[derive(Default)]
struct Operand {
    /// `None` if it had only stop words. Both gaps are then its width.
    node: Option<QueryNode>,
    depth: usize,
    gap_before: usize,
    gap_after: usize,
}

#[derive(Clone, Copy, PartialEq)]
enum Waiting {
    Parenthesis,
    Not,
    Join(Connective),
}

/// A stack of operands. Operators come either after their operands, or in the written order.
#[derive(Default)]
pub struct QueryBuilder {
    operands: Vec<Operand>,
    waiting: Vec<Waiting>,
}

impl QueryBuilder {
    /// Pushes a term.
    pub fn term(&mut self, term: Term) -> Result<()> {
        work::spend(2);
        if term.lexeme.len() > LEXEME_BYTES_MAX {
            return Err(exceeded(format!("word is too long in tsquery: \"{}\"", term.lexeme)));
        }
        self.operands.push(Operand { node: Some(QueryNode::Term(term)), ..Operand::default() });
        Ok(())
    }

    /// Pushes an operand that will vanish.
    pub fn stop_word(&mut self) {
        self.operands.push(Operand::default());
    }

    /// The height of the stack.
    pub fn operand_count(&self) -> usize {
        self.operands.len()
    }

    /// Negates the last operand.
    pub fn negate(&mut self) -> Result<()> {
        let mut operand = self.pop();
        operand.node = operand.node.map(|node| QueryNode::Not(node.into()));
        operand.depth += usize::from(operand.node.is_some());
        self.push(operand)
    }

    /// Connects the last two operands.
    pub fn join(&mut self, connective: Connective) -> Result<()> {
        let (mut right, mut left) = (self.pop(), self.pop());
        let gap = match connective {
            Connective::Phrase(distance) => {
                Some(left.gap_after + usize::from(distance) + right.gap_before)
            }
            _ => None,
        };
        let depth = 1 + left.depth.max(right.depth);
        self.push(match (left.node.take(), right.node.take(), gap) {
            (None, None, _) => {
                let width = gap.unwrap_or(left.gap_after.max(right.gap_before));
                Operand { gap_before: width, gap_after: width, ..left }
            }
            (None, node, _) => {
                Operand { node, gap_before: gap.unwrap_or(right.gap_before), ..right }
            }
            (node, None, _) => Operand { node, gap_after: gap.unwrap_or(left.gap_after), ..left },
            (Some(first), Some(second), Some(gap)) => {
                let phrase = Connective::Phrase(gap.min(DISTANCE_MAX.into()) as u16);
                let node = Some(QueryNode::join(phrase, first, second));
                Operand { node, depth, gap_before: left.gap_before, gap_after: right.gap_after }
            }
            (Some(first), Some(second), None) => {
                let node = Some(QueryNode::join(connective, first, second));
                Operand { node, depth, ..Operand::default() }
            }
        })
    }

    /// Negates the next operand.
    pub fn negate_next(&mut self) {
        self.waiting.push(Waiting::Not);
    }

    /// Connects the last operand with the next one, by the operators' precedence.
    pub fn join_next(&mut self, connective: Connective) -> Result<()> {
        self.reduce(connective.precedence())?;
        self.waiting.push(Waiting::Join(connective));
        Ok(())
    }

    pub(super) fn open(&mut self) {
        self.waiting.push(Waiting::Parenthesis);
    }

    /// Returns whether a parenthesis was open.
    pub(super) fn close(&mut self) -> Result<bool> {
        self.reduce(0).map(|()| self.waiting.pop().is_some())
    }

    /// # Errors
    /// Those of [`TsQuery::new`].
    pub fn finish(mut self) -> Result<TsQuery> {
        self.reduce(0)?;
        TsQuery::new(self.pop().node)
    }

    /// Applies the waiting operators of at least this precedence.
    fn reduce(&mut self, least: u8) -> Result<()> {
        loop {
            match self.waiting.last() {
                Some(Waiting::Not) => self.negate()?,
                Some(&Waiting::Join(connective)) if connective.precedence() >= least => {
                    self.join(connective)?;
                }
                _ => return Ok(()),
            }
            self.waiting.pop();
        }
    }

    fn pop(&mut self) -> Operand {
        work::spend(1);
        self.operands.pop().unwrap_or_default()
    }

    fn push(&mut self, operand: Operand) -> Result<()> {
        check_depth(operand.depth).map(|()| self.operands.push(operand))
    }
}
