//! Reads the tokens of a path into a tree.

use super::lex::{Lexer, Token};
use super::{Expr, JsonPath, Precedence, Step, syntax_error};
use crate::json::{Draft, Jsonb};
use crate::{Numeric, Result, SqlError, SqlState, Type};

/// Limits operators and steps, since evaluation recurses for each. The normal form of a path has
/// no more of them than its source, so a stored path stays readable.
const PARTS_MAX: usize = 500;
/// The normal form can put each part into parentheses.
const DEPTH_MAX: usize = 2 * PARTS_MAX + 2;

const METHODS: &str = "abs bigint boolean ceiling date datetime decimal double floor integer \
    keyvalue number size string time time_tz timestamp timestamp_tz type";

/// Leaves the text of the result empty.
pub(super) fn path(text: &str) -> Result<JsonPath> {
    let mut lexer = Lexer::new(text);
    let token = lexer.next()?;
    if token == Token::End {
        return Err(SqlError::invalid_text(Type::JSONPATH, text));
    }
    let mut parser = Parser { lexer, token, parts: 0, depth: 0, filters: 0, subscripts: 0 };
    let is_strict = !parser.eat("lax")? && parser.eat("strict")?;
    let expr = parser.expr(Precedence::None)?;
    parser.require(parser.token == Token::End)?;
    Ok(JsonPath { text: String::new(), is_strict, expr })
}

struct Parser<'a> {
    lexer: Lexer<'a>,
    token: Token,
    parts: usize,
    depth: usize,
    /// The open filters, within which `@` is valid.
    filters: usize,
    /// The open subscripts, within which `last` is valid.
    subscripts: usize,
}

fn count(counter: &mut usize, limit: usize) -> Result<()> {
    *counter += 1;
    if *counter <= limit {
        return Ok(());
    }
    Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "jsonpath is too complex")
        .with_detail(format!("A path can have at most {PARTS_MAX} operators and steps.")))
}

fn literal(scalar: Draft<'_>) -> Result<Expr> {
    scalar.finish().map(Expr::Literal)
}

impl Parser<'_> {
    fn advance(&mut self) -> Result<Token> {
        Ok(std::mem::replace(&mut self.token, self.lexer.next()?))
    }

    fn at(&self, text: &str) -> bool {
        match &self.token {
            Token::Sign(sign) => *sign == text,
            Token::Word(word) => {
                text.starts_with(char::is_alphabetic) && word.eq_ignore_ascii_case(text)
            }
            _ => false,
        }
    }

    fn eat(&mut self, text: &str) -> Result<bool> {
        if self.at(text) { self.advance().map(|_| true) } else { Ok(false) }
    }

    fn unexpected(&self) -> SqlError {
        syntax_error("syntax error", self.lexer.latest)
    }

    fn require(&self, holds: bool) -> Result<()> {
        if holds { Ok(()) } else { Err(self.unexpected()) }
    }

    fn expect(&mut self, text: &str) -> Result<()> {
        self.eat(text).and_then(|found| self.require(found))
    }

    fn string(&mut self) -> Result<String> {
        if let Token::String(text) = self.advance()? { Ok(text) } else { Err(self.unexpected()) }
    }

    fn integer(&mut self) -> Result<Numeric> {
        if let Token::Integer(number) = self.advance()? {
            Ok(number)
        } else {
            Err(self.unexpected())
        }
    }

    fn value(&mut self, above: Precedence) -> Result<Expr> {
        self.expr(above).and_then(|expr| self.require(!expr.is_predicate()).map(|()| expr))
    }

    fn predicate(&mut self, above: Precedence) -> Result<Expr> {
        self.expr(above).and_then(|expr| self.require(expr.is_predicate()).map(|()| expr))
    }

    fn enclosed(&mut self, inner: fn(&mut Self, Precedence) -> Result<Expr>) -> Result<Expr> {
        self.expect("(")?;
        inner(self, Precedence::None).and_then(|expr| self.expect(")").map(|()| expr))
    }

    /// Reads an operand, and the following operators that bind more tightly than `above`.
    fn expr(&mut self, above: Precedence) -> Result<Expr> {
        count(&mut self.depth, DEPTH_MAX)?;
        let mut left = self.prefixed()?;
        loop {
            let level = match self.token {
                Token::Sign(sign) => Precedence::of(sign),
                _ if self.at("starts") || self.at("like_regex") => Precedence::Comparison,
                _ => Precedence::None,
            };
            if level <= above {
                self.depth -= 1;
                return Ok(left);
            }
            count(&mut self.parts, PARTS_MAX)?;
            self.require(left.is_predicate() == (level < Precedence::Comparison))?;
            left = self.infix(left, level)?;
        }
    }

    fn infix(&mut self, left: Expr, level: Precedence) -> Result<Expr> {
        if self.eat("like_regex")? {
            let pattern = self.string()?;
            let flags = if self.eat("flag")? { flags(&self.string()?)? } else { String::new() };
            return Ok(Expr::LikeRegex { text: left.into(), pattern, flags });
        }
        let Token::Sign(sign) = self.advance()? else {
            self.expect("with")?;
            self.require(matches!(self.token, Token::String(_) | Token::Variable(_)))?;
            return Ok(Expr::Compare("starts with", [left, self.primary()?].into()));
        };
        Ok(match level {
            Precedence::Or | Precedence::And => {
                Expr::Connect(sign, [left, self.predicate(level)?].into())
            }
            Precedence::Comparison => Expr::Compare(sign, [left, self.value(level)?].into()),
            _ => Expr::Arithmetic(sign, [left, self.value(level)?].into()),
        })
    }

    fn prefixed(&mut self) -> Result<Expr> {
        let Some(prefix) = ["+", "-", "!", "exists"].into_iter().find(|it| self.at(it)) else {
            return self.operand();
        };
        count(&mut self.parts, PARTS_MAX)?;
        self.advance()?;
        Ok(match prefix {
            "exists" => Expr::Exists(self.enclosed(Self::value)?.into()),
            "!" if self.at("exists") => Expr::Not(self.prefixed()?.into()),
            "!" => Expr::Not(self.enclosed(Self::predicate)?.into()),
            sign => {
                let operand = self.value(Precedence::Sign)?;
                if let Expr::Literal(scalar) = &operand
                    && let Some(number) = scalar.root().as_number()
                {
                    return literal(Draft::Number(if sign == "-" {
                        number.negate()
                    } else {
                        number
                    }));
                }
                Expr::Sign(sign, operand.into())
            }
        })
    }

    fn operand(&mut self) -> Result<Expr> {
        let head = if self.at("(") { self.enclosed(Self::expr)? } else { self.primary()? };
        if head.is_predicate() && self.eat("is")? {
            count(&mut self.parts, PARTS_MAX)?;
            return self.expect("unknown").map(|()| Expr::IsUnknown(head.into()));
        }
        let mut steps = Vec::new();
        while let Some(step) = self.step()? {
            count(&mut self.parts, PARTS_MAX)?;
            steps.push(step);
        }
        Ok(if steps.is_empty() { head } else { Expr::Steps(head.into(), steps) })
    }

    fn primary(&mut self) -> Result<Expr> {
        let misplaced = |message: &str| Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
        let text = self.lexer.latest;
        match self.advance()? {
            Token::Sign("$") => Ok(Expr::Root),
            Token::Sign("@") if self.filters > 0 => Ok(Expr::Current),
            Token::Sign("@") => misplaced("@ has a value only within a filter"),
            Token::Variable(name) => Ok(Expr::Variable(name)),
            Token::String(text) => literal(Draft::String(text.into())),
            Token::Integer(number) | Token::Decimal(number) => literal(Draft::Number(number)),
            Token::Word(word) if ["null", "true", "false"].contains(&&*word) => {
                Jsonb::parse(&word).map(Expr::Literal)
            }
            Token::Word(word) if word.eq_ignore_ascii_case("last") => match self.subscripts {
                0 => misplaced("LAST has a value only within a subscript"),
                _ => Ok(Expr::Last),
            },
            _ => Err(syntax_error("syntax error", text)),
        }
    }

    fn step(&mut self) -> Result<Option<Step>> {
        if self.eat("?")? {
            self.filters += 1;
            let predicate = self.enclosed(Self::predicate)?;
            self.filters -= 1;
            return Ok(Some(Step::Filter(predicate)));
        }
        if self.eat("[")? {
            let step = if self.eat("*")? { Step::AnyElement } else { self.elements()? };
            return self.expect("]").map(|()| Some(step));
        }
        if !self.eat(".")? {
            return Ok(None);
        }
        Ok(Some(match self.advance()? {
            Token::Sign("*") => Step::AnyKey,
            Token::Sign("**") if self.eat("{")? => {
                let first = self.level()?;
                let last = if self.eat("to")? { self.level()? } else { first };
                self.expect("}").map(|()| Step::Descendants(first..=last))?
            }
            Token::Sign("**") => Step::Descendants(0..=u32::MAX),
            Token::Word(name) if self.at("(") => self.method(&name)?,
            Token::Word(key) | Token::String(key) => Step::Key(key),
            _ => return Err(self.unexpected()),
        }))
    }

    fn elements(&mut self) -> Result<Step> {
        let mut ranges = Vec::new();
        self.subscripts += 1;
        while ranges.is_empty() || self.eat(",")? {
            count(&mut self.parts, PARTS_MAX)?;
            let first = self.value(Precedence::None)?;
            ranges
                .push((first, self.eat("to")?.then(|| self.value(Precedence::None)).transpose()?));
        }
        self.subscripts -= 1;
        Ok(Step::Elements(ranges))
    }

    fn level(&mut self) -> Result<u32> {
        if self.eat("last")? {
            return Ok(u32::MAX);
        }
        let level = self.integer()?.to_i64().and_then(|level| i32::try_from(level).ok());
        level.map(i32::unsigned_abs).ok_or_else(|| SqlError::out_of_range(Type::INT4))
    }

    fn method(&mut self, name: &str) -> Result<Step> {
        let name = METHODS.split(' ').find(|known| known.eq_ignore_ascii_case(name));
        let (name, mut arguments) = (name.ok_or_else(|| self.unexpected())?, Vec::new());
        self.expect("(")?;
        while !self.eat(")")? {
            if !arguments.is_empty() {
                self.expect(",")?;
            }
            let argument = match (name, arguments.len()) {
                ("datetime", 0) => Draft::String(self.string()?.into()),
                ("decimal", 0 | 1) if !self.eat("+")? && self.eat("-")? => {
                    Draft::Number(self.integer()?.negate())
                }
                ("decimal", 0 | 1) | ("time" | "time_tz" | "timestamp" | "timestamp_tz", 0) => {
                    Draft::Number(self.integer()?)
                }
                _ => return Err(self.unexpected()),
            };
            arguments.push(argument.finish()?);
        }
        Ok(Step::Method(name, arguments))
    }
}

fn flags(given: &str) -> Result<String> {
    const FLAGS: &str = "ismxq";
    if let Some(odd) = given.chars().find(|flag| !FLAGS.contains(*flag)) {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            "invalid input syntax for type jsonpath",
        )
        .with_detail(format!("like_regex has no flag \"{odd}\".")));
    }
    if given.contains('x') && !given.contains('q') {
        return Err(SqlError::unsupported_by_postgres("the flag \"x\" of like_regex"));
    }
    Ok(FLAGS.chars().filter(|flag| given.contains(*flag)).collect())
}
