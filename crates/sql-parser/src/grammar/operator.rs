//! Operators, by precedence climbing.

use quorate_sql_types::Result;

use super::call::{built_in, with_keywords};
use crate::Tokens;
use crate::ast::{Expr, ExprKind, Operator, Quantifier, Test};
use crate::lexer::Kind;
use crate::tokens::parse_integer;

/// PostgreSQL's levels of precedence, from the loosest.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
enum Level {
    None,
    Or,
    And,
    Not,
    Is,
    Comparison,
    /// BETWEEN, IN, LIKE, ILIKE and SIMILAR TO.
    Membership,
    /// Every operator without a level of its own, such as `||`.
    Other,
    Sum,
    Product,
    Power,
    TimeZone,
    Collate,
    Sign,
    Cast,
}

#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    Full,
    /// Without the keywords that could also continue the surrounding clause.
    Restricted,
}

impl Tokens<'_> {
    pub fn expression(&mut self) -> Result<Expr> {
        self.above(Level::None, Syntax::Full)
    }

    /// An expression that ends before AND, NOT, IN, COLLATE and the like, as a column's DEFAULT.
    pub fn restricted_expression(&mut self) -> Result<Expr> {
        self.above(Level::None, Syntax::Restricted)
    }

    /// An expression whose operators bind more tightly than `floor`.
    fn above(&mut self, floor: Level, syntax: Syntax) -> Result<Expr> {
        self.nested(|tokens| {
            let mut left = tokens.prefixed(syntax)?;
            loop {
                let level = tokens.level(syntax);
                // These levels do not associate: `a < b < c` is an error.
                if level == floor
                    && matches!(level, Level::Is | Level::Comparison | Level::Membership)
                {
                    return Err(tokens.syntax_error());
                }
                if level <= floor {
                    return Ok(left);
                }
                let position = tokens.position();
                tokens.grow()?;
                left = tokens.continued(left, level, syntax)?.at(position);
            }
        })
    }

    /// The level of the next token as an infix or postfix operator.
    fn level(&self, syntax: Syntax) -> Level {
        match (self.symbol(0), self.symbol(1)) {
            ("," | ")", _) => Level::None,
            ("=" | "<" | ">" | "<=" | ">=" | "<>", _) => Level::Comparison,
            ("+" | "-", _) => Level::Sum,
            ("*" | "/" | "%", _) => Level::Product,
            ("^", _) => Level::Power,
            ("::", _) => Level::Cast,
            ("operator", "(") => Level::Other,
            _ if self.kind(0) == Kind::Operator => Level::Other,
            ("is", _) => Level::Is,
            _ if syntax == Syntax::Restricted => Level::None,
            ("or", _) => Level::Or,
            ("and", _) => Level::And,
            ("isnull" | "notnull", _) => Level::Is,
            ("between" | "in" | "like" | "ilike", _)
            | ("similar", "to")
            | ("not", "between" | "in" | "like" | "ilike" | "similar") => Level::Membership,
            ("at", "time" | "local") => Level::TimeZone,
            ("collate", _) => Level::Collate,
            _ => Level::None,
        }
    }

    fn prefixed(&mut self, syntax: Syntax) -> Result<Expr> {
        let position = self.position();
        if syntax == Syntax::Full && self.eat("not") {
            return Ok(ExprKind::Not(self.above(Level::Not, syntax)?.into()).at(position));
        }
        let level = match self.level(Syntax::Restricted) {
            Level::Sum => Level::Sign,
            Level::Other => Level::Other,
            _ => return self.operand(),
        };
        let operator = self.operator()?;
        let operand = self.above(level, syntax)?;
        // The sign is part of a constant, so that -2147483648 is an `integer`.
        let negates = level == Level::Sign && operator == "-";
        let kind = match &operand.kind {
            ExprKind::Integer(number) if negates => number.checked_neg().map_or_else(
                || ExprKind::Number(number.unsigned_abs().to_string()),
                ExprKind::Integer,
            ),
            ExprKind::Number(text) if negates => {
                let text = text.strip_prefix('-').map_or_else(|| format!("-{text}"), str::to_owned);
                parse_integer(&text).map_or(ExprKind::Number(text), ExprKind::Integer)
            }
            _ => ExprKind::Prefix(operator, operand.into()),
        };
        Ok(kind.at(position))
    }

    /// An operator's symbol, or `OPERATOR([database.]schema.symbol)`.
    pub(crate) fn operator(&mut self) -> Result<Operator> {
        if let Some(common) = self.eat_any(&["=", "+", "-", "*", "<", ">", "<=", ">=", "<>"]) {
            return Ok(common.into());
        }
        let qualified = self.eat_all(&["operator", "("]);
        let mut name = String::new();
        if qualified && self.peek_label() {
            let schema = self.identifier()?;
            self.expect(".")?;
            if self.peek_label() {
                name = format!("{schema}.{}.", self.identifier()?);
                self.expect(".")?;
            } else {
                name = schema + ".";
            }
        }
        if self.kind(0) != Kind::Operator {
            return Err(self.syntax_error());
        }
        name += self.symbol(0);
        self.advance();
        if qualified {
            self.expect(")")?;
        }
        Ok(name.into())
    }

    /// Applies the next operator, whose level is `level`, to `left`.
    fn continued(&mut self, left: Expr, level: Level, syntax: Syntax) -> Result<ExprKind> {
        let position = self.position();
        Ok(match level {
            Level::Or => ExprKind::Or(self.chain(left, "or", level)?),
            Level::And => ExprKind::And(self.chain(left, "and", level)?),
            Level::Is => self.test(left, syntax)?,
            Level::Membership => self.membership(left)?,
            Level::TimeZone if self.eat_all(&["at", "local"]) => {
                with_keywords("timezone", vec![left], position)
            }
            Level::TimeZone => {
                self.expect_all(&["at", "time", "zone"])?;
                with_keywords("timezone", vec![self.above(level, syntax)?, left], position)
            }
            Level::Collate => {
                self.advance();
                ExprKind::Collate(left.into(), self.qualified_name()?.into())
            }
            Level::Cast => {
                self.advance();
                ExprKind::Cast(left.into(), self.type_name()?.into())
            }
            _ => {
                let operator = self.operator()?;
                if syntax == Syntax::Full && self.peek_quantifier() {
                    return self.quantified(left, operator);
                }
                ExprKind::Infix(left.into(), operator, self.above(level, syntax)?.into())
            }
        })
    }

    fn chain(&mut self, first: Expr, word: &str, level: Level) -> Result<Vec<Expr>> {
        let mut operands = vec![first];
        while self.eat(word) {
            operands.push(self.above(level, Syntax::Full)?);
        }
        Ok(operands)
    }

    fn peek_quantifier(&self) -> bool {
        matches!(self.symbol(0), "any" | "some" | "all")
    }

    fn quantified(&mut self, left: Expr, operator: Operator) -> Result<ExprKind> {
        let quantifier = if self.peek("all") { Quantifier::All } else { Quantifier::Any };
        self.advance();
        Ok(if self.peek_subquery() {
            ExprKind::QuantifiedQuery(left.into(), operator, quantifier, self.subquery()?)
        } else {
            let array = self.parenthesized(Self::expression)?;
            ExprKind::QuantifiedArray(left.into(), operator, quantifier, array.into())
        })
    }

    fn test(&mut self, left: Expr, syntax: Syntax) -> Result<ExprKind> {
        let (left, position) = (Box::new(left), self.position());
        if syntax == Syntax::Full {
            if self.eat("isnull") || self.eat_all(&["is", "null"]) {
                return Ok(ExprKind::Is(left, Test::Null));
            }
            if self.eat("notnull") || self.eat_all(&["is", "not", "null"]) {
                return Ok(ExprKind::Is(left, Test::NotNull));
            }
        }
        self.expect("is")?;
        let negated = self.eat("not");
        let kind = if self.eat("distinct") {
            self.expect("from")?;
            ExprKind::IsDistinct(left, self.above(Level::Is, syntax)?.into())
        } else if syntax == Syntax::Full && self.eat("json") {
            self.json_test(*left)
        } else if syntax == Syntax::Full
            && (self.peek("normalized") || self.symbol(0).starts_with("nf"))
        {
            let arguments = [*left].into_iter().chain(self.unicode_form()).collect();
            self.expect("normalized")?;
            with_keywords("is_normalized", arguments, position)
        } else {
            let test = match self.symbol(0) {
                _ if syntax == Syntax::Restricted => return Err(self.syntax_error()),
                "true" => Test::True,
                "false" => Test::False,
                "unknown" => Test::Unknown,
                "document" => return Err(self.unsupported("IS DOCUMENT")),
                _ => return Err(self.syntax_error()),
            };
            self.advance();
            ExprKind::Is(left, test)
        };
        Ok(if negated { ExprKind::Not(kind.at(position).into()) } else { kind })
    }

    fn membership(&mut self, left: Expr) -> Result<ExprKind> {
        let position = self.position();
        let negated = self.eat("not");
        let kind = match self.expect_any(&["in", "between", "like", "ilike", "similar"])? {
            "in" if self.peek_subquery() => ExprKind::QuantifiedQuery(
                left.into(),
                "=".into(),
                Quantifier::Any,
                self.subquery()?,
            ),
            "in" => ExprKind::InList(left.into(), self.parenthesized_list(Self::expression)?),
            "between" => {
                let symmetric = self.eat_any(&["symmetric", "asymmetric"]) == Some("symmetric");
                let low = self.restricted_expression()?;
                self.expect("and")?;
                let operands = Box::new([left, low, self.above(Level::Membership, Syntax::Full)?]);
                if symmetric {
                    ExprKind::BetweenSymmetric(operands)
                } else {
                    ExprKind::Between(operands)
                }
            }
            "like" => return self.like(left, if negated { "!~~" } else { "~~" }),
            "ilike" => return self.like(left, if negated { "!~~*" } else { "~~*" }),
            _ => {
                self.expect("to")?;
                let pattern = built_in("similar_to_escape", self.pattern()?, position).at(position);
                ExprKind::Infix(left.into(), "~".into(), pattern.into())
            }
        };
        Ok(if negated { ExprKind::Not(kind.at(position).into()) } else { kind })
    }

    fn like(&mut self, left: Expr, operator: &'static str) -> Result<ExprKind> {
        if self.peek_quantifier() {
            return self.quantified(left, operator.into());
        }
        let position = self.position();
        let pattern = match <[Expr; 1]>::try_from(self.pattern()?) {
            Ok([pattern]) => pattern,
            Err(with_escape) => built_in("like_escape", with_escape, position).at(position),
        };
        Ok(ExprKind::Infix(left.into(), operator.into(), pattern.into()))
    }

    /// `pattern [ESCAPE character]`.
    fn pattern(&mut self) -> Result<Vec<Expr>> {
        let operand = |tokens: &mut Self| tokens.above(Level::Membership, Syntax::Full);
        let mut operands = vec![operand(self)?];
        operands.extend(self.after("escape", operand)?);
        Ok(operands)
    }
}
