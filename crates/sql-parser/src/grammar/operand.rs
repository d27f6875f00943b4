//! The expressions that operators combine.

use quorate_sql_types::{Keyword, Result};

use super::call::with_keywords;
use crate::Tokens;
use crate::ast::{Case, Expr, ExprKind, QualifiedName, Subscript, TypeName};
use crate::lexer::Kind;
use crate::tokens::parse_integer;

impl Tokens<'_> {
    pub(crate) fn operand(&mut self) -> Result<Expr> {
        let position = self.position();
        let text = &self.token(0).text;
        let kind = match self.kind(0) {
            Kind::Number => {
                let number = parse_integer(text).map(ExprKind::Integer);
                self.consumed(number.unwrap_or_else(|| ExprKind::Number(text.to_string())))
            }
            Kind::BitString => self.consumed(ExprKind::BitString(text.to_string())),
            Kind::String => ExprKind::String(self.string()?),
            Kind::Parameter => {
                let number = text.parse().map_err(|_| self.error("parameter number too large"))?;
                self.advance();
                return self.selections(ExprKind::Parameter(number).at(position));
            }
            Kind::Word | Kind::QuotedIdentifier => match self.keyword_operand()? {
                Some(kind) => kind,
                None => return self.named_operand(),
            },
            _ if self.peek_subquery() => {
                let subquery = ExprKind::Subquery(self.subquery()?);
                return self.selections(subquery.at(position));
            }
            _ => match <[Expr; 1]>::try_from(self.parenthesized_list(Self::expression)?) {
                Ok([inner]) => return self.selections(inner),
                Err(fields) => self.row(fields)?,
            },
        };
        Ok(kind.at(position))
    }

    fn consumed(&mut self, kind: ExprKind) -> ExprKind {
        self.advance();
        kind
    }

    fn keyword_operand(&mut self) -> Result<Option<ExprKind>> {
        Ok(Some(match (self.symbol(0), self.symbol(1)) {
            ("null", _) => self.consumed(ExprKind::Null),
            ("true", _) => self.consumed(ExprKind::Bool(true)),
            ("false", _) => self.consumed(ExprKind::Bool(false)),
            ("default", _) => self.consumed(ExprKind::Default),
            ("case", _) => self.case()?,
            ("array", next) => {
                self.advance();
                if next == "(" {
                    ExprKind::ArrayQuery(self.subquery()?)
                } else {
                    self.array()?.kind
                }
            }
            ("exists", "(") => {
                self.advance();
                ExprKind::Exists(self.subquery()?)
            }
            ("row", "(") => {
                self.advance();
                let fields = self.parenthesized(Self::arguments)?;
                self.row(fields)?
            }
            _ => match self.keyword_call()? {
                Some(call) => call,
                None => return self.keyword_constant(),
            },
        }))
    }

    /// A column, a call, or a constant such as `date '2000-01-01'`.
    fn named_operand(&mut self) -> Result<Expr> {
        let position = self.position();
        let mut length = 1;
        while self.symbol(length) == "." && self.symbol(length + 1) != "*" {
            length += 2;
        }
        if self.symbol(length) == "(" {
            let name = self.function_name()?;
            return Ok(self.call(name)?.at(position));
        }
        if self.kind(length) == Kind::String {
            let ty =
                TypeName { name: self.function_name()?, modifiers: Vec::new(), is_array: false };
            return Ok(ExprKind::Cast(self.operand()?.into(), ty.into()).at(position));
        }
        if self.symbol(length) == "." {
            let table = self.qualified_name()?;
            self.expect_all(&[".", "*"])?;
            return Ok(ExprKind::Star(Some(table.into())).at(position));
        }
        let mut name = self.identifier()?;
        let mut table: Option<QualifiedName> = None;
        while table.as_ref().is_none_or(|table| table.database.is_none()) && self.eat(".") {
            let (database, schema) =
                table.map_or((None, None), |outer| (outer.schema, Some(outer.name)));
            table = Some(QualifiedName { database, schema, name, position });
            name = self.label()?;
        }
        self.selections(ExprKind::Column(table.map(Box::new), name).at(position))
    }

    /// The name of a function or a type, for which other keywords are reserved than for a column.
    pub(crate) fn function_name(&mut self) -> Result<QualifiedName> {
        match Keyword::find(self.symbol(0)) {
            _ if self.symbol(1) == "." => self.qualified_name(),
            None | Some(Keyword::TypeOrFunctionName) => self.qualified_label(),
            Some(_) => Err(self.syntax_error()),
        }
    }

    /// Applies the subscripts and field names that follow.
    fn selections(&mut self, mut base: Expr) -> Result<Expr> {
        loop {
            let position = base.position;
            let kind = if self.peek("[") {
                ExprKind::Subscript(base.into(), self.subscripts()?)
            } else if self.eat(".") {
                ExprKind::Field(base.into(), if self.eat("*") { None } else { Some(self.label()?) })
            } else {
                return Ok(base);
            };
            self.grow()?;
            base = kind.at(position);
        }
    }

    pub(super) fn subscripts(&mut self) -> Result<Vec<Subscript>> {
        let mut subscripts = Vec::new();
        while self.eat("[") {
            let lower = if self.peek(":") { None } else { Some(self.expression()?) };
            subscripts.push(match (lower, self.eat(":")) {
                (Some(index), false) => Subscript::Index(index),
                (lower, _) if self.peek("]") => Subscript::Slice(lower, None),
                (lower, _) => Subscript::Slice(lower, Some(self.expression()?)),
            });
            self.expect("]")?;
        }
        Ok(subscripts)
    }

    /// Completes a row, or `row OVERLAPS row`.
    fn row(&mut self, mut fields: Vec<Expr>) -> Result<ExprKind> {
        let position = self.position();
        if !self.eat("overlaps") {
            return Ok(ExprKind::Row(fields));
        }
        self.eat("row");
        let right = self.parenthesized_list(Self::expression)?;
        if fields.len() != 2 || right.len() != 2 {
            return Err(self.error("wrong number of parameters in OVERLAPS expression"));
        }
        fields.extend(right);
        Ok(with_keywords("overlaps", fields, position))
    }

    fn array(&mut self) -> Result<Expr> {
        let position = self.position();
        self.expect("[")?;
        let elements = match self.symbol(0) {
            "]" => Vec::new(),
            "[" => self.nested(|tokens| tokens.list(Self::array))?,
            _ => self.list(Self::expression)?,
        };
        self.expect("]")?;
        Ok(ExprKind::Array(elements).at(position))
    }

    fn case(&mut self) -> Result<ExprKind> {
        self.expect("case")?;
        let operand = if self.peek("when") { None } else { Some(self.expression()?) };
        let mut branches = Vec::new();
        while branches.is_empty() || self.peek("when") {
            self.expect("when")?;
            let condition = self.expression()?;
            self.expect("then")?;
            branches.push((condition, self.expression()?));
        }
        let otherwise = self.after("else", Self::expression)?;
        self.expect("end")?;
        Ok(ExprKind::Case(Case { operand, branches, otherwise }.into()))
    }
}
