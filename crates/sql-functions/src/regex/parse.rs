//! Reads a regular expression into a tree.

use std::ops::RangeInclusive;
use std::rc::Rc;

use quorate_sql_types::text::is_space;
use quorate_sql_types::{Result, SqlError};
pub(super) use regex_syntax::hir::Look as Anchor;

use super::set::{Polarity, Set};
use super::{Flags, invalid, too_complex};

const DEPTH_MAX: usize = 100;
const PATTERN_BYTES_MAX: usize = 100_000;
const REPEATS_MAX: u32 = 255;

pub(super) enum Node {
    Set(Rc<Set>),
    Anchor(Anchor),
    Look(Look, Box<Node>),
    Group(usize, Box<Node>),
    Sequence(Vec<Node>),
    Choice(Vec<Node>),
    Repeat(Quantifier, Box<Node>),
    Reference(Reference),
}

/// `\1` to `\9`.
#[derive(Clone)]
pub(super) struct Reference {
    pub group: usize,
    pub ignores_case: bool,
    /// Matches at least all that the group can take.
    pub outline: Rc<Node>,
}

impl Node {
    /// A copy without groups, and without conditions on its surroundings.
    fn outline(&self) -> Self {
        let all = |nodes: &[Self]| nodes.iter().map(Self::outline).collect();
        match self {
            Self::Set(set) => Self::Set(set.clone()),
            Self::Anchor(_) | Self::Look(..) => Self::Sequence(Vec::new()),
            Self::Group(_, inner) => inner.outline(),
            Self::Sequence(nodes) => Self::Sequence(all(nodes)),
            Self::Choice(nodes) => Self::Choice(all(nodes)),
            Self::Repeat(quantifier, inner) => Self::Repeat(*quantifier, inner.outline().into()),
            Self::Reference(reference) => Self::Reference(reference.clone()),
        }
    }
}

#[derive(Clone, Copy)]
pub(super) struct Quantifier {
    pub min: u32,
    pub max: Option<u32>,
    /// `{n}` has none of its own.
    pub preference: Option<Preference>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Preference {
    Longest,
    Shortest,
}

#[derive(Clone, Copy)]
pub(super) struct Look {
    pub behind: bool,
    pub negated: bool,
}

/// Returns the tree and the number of its groups.
pub(super) fn parse(pattern: &str, flags: Flags) -> Result<(Node, usize)> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(too_complex());
    }
    let mut parser =
        Parser { rest: pattern, flags, groups: 0, open_looks: 0, outlines: Default::default() };
    if !flags.literal {
        parser.options()?;
    }
    if parser.flags.literal {
        return Ok((Node::Sequence(parser.rest.chars().map(|c| parser.literal(c)).collect()), 0));
    }
    let tree = parser.choice(0)?;
    if parser.rest.is_empty() { Ok((tree, parser.groups)) } else { Err(invalid(PARENTHESES)) }
}

const PARENTHESES: &str = "parentheses () not balanced";
const BRACKETS: &str = "brackets [] not balanced";
const ESCAPE: &str = "invalid escape \\ sequence";

struct Parser<'a> {
    rest: &'a str,
    flags: Flags,
    groups: usize,
    /// Parentheses capture nothing within a lookahead or lookbehind.
    open_looks: usize,
    /// For each closed group that a reference can name.
    outlines: [Option<Rc<Node>>; 10],
}

impl<'a> Parser<'a> {
    fn eat(&mut self, text: &str) -> bool {
        self.rest.strip_prefix(text).map(|rest| self.rest = rest).is_some()
    }

    fn next(&mut self, problem: &str) -> Result<char> {
        let c = self.rest.chars().next().ok_or_else(|| invalid(problem))?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    fn until(&mut self, end: &str) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_once(end).unwrap_or((self.rest, ""));
        taken
    }

    fn number(&mut self, radix: u32, digits: RangeInclusive<usize>) -> Option<u32> {
        let length =
            self.rest.chars().take(*digits.end()).take_while(|c| c.is_digit(radix)).count();
        let number = u32::from_str_radix(&self.rest[..length], radix).unwrap_or(u32::MAX);
        self.rest = &self.rest[length..];
        digits.contains(&length).then_some(number)
    }

    fn options(&mut self) -> Result<()> {
        const PROBLEM: &str = "invalid embedded option";
        self.flags.literal = self.eat("***=");
        if self.flags.literal {
            return Ok(());
        }
        self.eat("***:");
        if matches!(self.rest.as_bytes(), [b'(', b'?', b'a'..=b'z', ..]) && self.eat("(?") {
            while !self.eat(")") {
                let letter = self.next(PROBLEM)?;
                self.flags.set(letter)?.then_some(()).ok_or_else(|| invalid(PROBLEM))?;
            }
        }
        Ok(())
    }

    fn skip_comments(&mut self) {
        loop {
            self.rest = self.rest.trim_start_matches(|c| self.flags.expanded && is_space(c));
            if self.eat("(?#") {
                self.until(")");
            } else if self.flags.expanded && self.eat("#") {
                self.until("\n");
            } else {
                return;
            }
        }
    }

    fn choice(&mut self, depth: usize) -> Result<Node> {
        if depth > DEPTH_MAX {
            return Err(too_complex());
        }
        let mut branches = vec![self.sequence(depth)?];
        while self.eat("|") {
            branches.push(self.sequence(depth)?);
        }
        Ok(if branches.len() == 1 { branches.remove(0) } else { Node::Choice(branches) })
    }

    fn sequence(&mut self, depth: usize) -> Result<Node> {
        let mut nodes = Vec::new();
        loop {
            self.skip_comments();
            if self.rest.is_empty() || self.rest.starts_with(['|', ')']) {
                return Ok(Node::Sequence(nodes));
            }
            let node = match self.quantifier()?.map(|quantifier| (quantifier, nodes.pop())) {
                None => self.atom(depth)?,
                Some((_, None | Some(Node::Anchor(_) | Node::Look(..) | Node::Repeat(..)))) => {
                    return Err(invalid("quantifier operand invalid"));
                }
                Some((quantifier, Some(node))) => Node::Repeat(quantifier, node.into()),
            };
            nodes.push(node);
        }
    }

    fn quantifier(&mut self) -> Result<Option<Quantifier>> {
        let (mut min, mut max, mut varies) = (0, None, true);
        if self.eat("+") {
            min = 1;
        } else if self.eat("?") {
            max = Some(1);
        } else if matches!(self.rest.as_bytes(), [b'{', b'0'..=b'9', ..]) && self.eat("{") {
            min = self.number(10, 1..=9).unwrap_or(0);
            varies = self.eat(",");
            max = if varies { self.number(10, 1..=9) } else { Some(min) };
            if !self.eat("}") || !(min..=REPEATS_MAX).contains(&max.unwrap_or(min)) {
                return Err(invalid("invalid repetition count(s)"));
            }
        } else if !self.eat("*") {
            return Ok(None);
        }
        let preference = if self.eat("?") { Preference::Shortest } else { Preference::Longest };
        Ok(Some(Quantifier { min, max, preference: varies.then_some(preference) }))
    }

    fn atom(&mut self, depth: usize) -> Result<Node> {
        if let Some(anchor) = self.anchor() {
            return Ok(Node::Anchor(anchor));
        }
        if let [b'\\', digit @ b'1'..=b'9', after @ ..] = self.rest.as_bytes()
            && !after.first().is_some_and(u8::is_ascii_digit)
        {
            let (group, ignores_case) = (usize::from(digit - b'0'), self.flags.ignore_case);
            let outline = self.outlines[group].clone().filter(|_| self.open_looks == 0);
            let outline = outline.ok_or_else(|| invalid("invalid backreference number"))?;
            self.rest = &self.rest[2..];
            return Ok(Node::Reference(Reference { group, ignores_case, outline }));
        }
        let mut set = Set::default();
        match self.next(ESCAPE)? {
            '(' => return self.group(depth),
            '.' => set.negated = true,
            '[' => self.bracket(&mut set)?,
            '\\' => self.escape(&mut set)?.into_iter().for_each(|c| set.add(c, c)),
            c => return Ok(self.literal(c)),
        }
        Ok(self.with_flags(set))
    }

    fn anchor(&mut self) -> Option<Anchor> {
        let symbols = ["^", "$", "\\A", "\\Z", "\\m", "\\M", "\\y", "\\Y", "[[:<:]]", "[[:>:]]"];
        Some(match symbols.into_iter().find(|symbol| self.eat(symbol))? {
            "^" if self.flags.anchor_lines => Anchor::StartLF,
            "$" if self.flags.anchor_lines => Anchor::EndLF,
            "^" | "\\A" => Anchor::Start,
            "$" | "\\Z" => Anchor::End,
            "\\m" | "[[:<:]]" => Anchor::WordStartAscii,
            "\\M" | "[[:>:]]" => Anchor::WordEndAscii,
            "\\y" => Anchor::WordAscii,
            _ => Anchor::WordAsciiNegate,
        })
    }

    fn group(&mut self, depth: usize) -> Result<Node> {
        let node = if let Some(sign) =
            ["?=", "?!", "?<=", "?<!"].into_iter().find(|sign| self.eat(sign))
        {
            self.open_looks += 1;
            let inner = self.choice(depth + 1)?;
            self.open_looks -= 1;
            Node::Look(
                Look { behind: sign.contains('<'), negated: sign.contains('!') },
                inner.into(),
            )
        } else if self.eat("?:") || self.open_looks > 0 {
            self.choice(depth + 1)?
        } else {
            self.groups += 1;
            let (number, inner) = (self.groups, self.choice(depth + 1)?);
            if let Some(outline) = self.outlines.get_mut(number) {
                *outline = Some(inner.outline().into());
            }
            Node::Group(number, inner.into())
        };
        if self.eat(")") { Ok(node) } else { Err(invalid(PARENTHESES)) }
    }

    fn literal(&self, c: char) -> Node {
        let mut set = Set::default();
        set.add(c, c);
        self.with_flags(set)
    }

    fn with_flags(&self, set: Set) -> Node {
        Node::Set(set.finish(self.flags).into())
    }

    fn bracket(&mut self, set: &mut Set) -> Result<()> {
        let at_range = |rest: &str| rest.starts_with('-') && !rest.starts_with("-]");
        set.negated = self.eat("^");
        loop {
            match (self.member(set)?, at_range(self.rest) && self.eat("-")) {
                (member, false) => member.into_iter().for_each(|c| set.add(c, c)),
                (first, true) => match first.zip(self.member(set)?) {
                    Some((first, last)) if first <= last && !at_range(self.rest) => {
                        set.add(first, last);
                    }
                    _ => return Err(invalid("invalid character range")),
                },
            }
            if self.eat("]") {
                return Ok(());
            }
        }
    }

    /// Returns a character, or adds a class to the set.
    fn member(&mut self, set: &mut Set) -> Result<Option<char>> {
        match self.next(BRACKETS)? {
            '[' if self.eat(":") => {
                let name = self.until(":]");
                set.add_class(name, Polarity::Members, self.flags)?;
                Ok(None)
            }
            '[' if self.rest.starts_with(['.', '=']) => {
                Err(SqlError::unsupported("a collating element in a regular expression"))
            }
            '\\' => self.escape(set),
            c => Ok(Some(c)),
        }
    }

    /// Returns a character, or adds a class to the set.
    fn escape(&mut self, set: &mut Set) -> Result<Option<char>> {
        let letter = self.next(ESCAPE)?;
        if let Some(name) = ["digit", "space", "word"]
            .iter()
            .find(|name| name.starts_with(letter.to_ascii_lowercase()))
        {
            let polarity = if letter.is_uppercase() { Polarity::Others } else { Polarity::Members };
            set.add_class(name, polarity, self.flags)?;
            return Ok(None);
        }
        let code = match letter {
            'c' => Some(u32::from(self.next(ESCAPE)?) & 31),
            'u' => self.number(16, 4..=4),
            'U' => self.number(16, 8..=8),
            'x' => self.number(16, 1..=255),
            '0' => self.number(8, 1..=2).or(Some(0)),
            '1'..='9' => {
                return Err(SqlError::unsupported("this numbered escape in a regular expression"));
            }
            'a'..='z' | 'A'..='Z' => {
                "abBefnrtv".find(letter).map(|at| b"\x07\x08\\\x1B\x0C\n\r\t\x0B"[at].into())
            }
            _ => Some(letter.into()),
        };
        code.and_then(char::from_u32).map(Some).ok_or_else(|| invalid(ESCAPE))
    }
}
