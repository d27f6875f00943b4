//! Calls of functions, in the usual syntax or in their own.

use quorate_sql_types::{Keyword, Result};

use crate::Tokens;
use crate::ast::{Call, Expr, ExprKind, QualifiedName, TypeName};

pub(super) fn built_in(name: &str, arguments: Vec<Expr>, position: u32) -> ExprKind {
    ExprKind::Call(Call::plain(QualifiedName::built_in(name, position), arguments).into())
}

/// A call that has a syntax of its own.
pub(super) fn with_keywords(name: &str, arguments: Vec<Expr>, position: u32) -> ExprKind {
    let call = Call::plain(QualifiedName::built_in(name, position), arguments);
    ExprKind::Call(Call { has_keywords: true, ..call }.into())
}

impl Tokens<'_> {
    /// Everything after the name of a function.
    pub(crate) fn call(&mut self, name: QualifiedName) -> Result<ExprKind> {
        let mut call = Call::plain(name, Vec::new());
        self.expect("(")?;
        call.star = self.eat("*");
        if !call.star && !self.peek(")") {
            call.distinct = self.eat_any(&["all", "distinct"]) == Some("distinct");
            call.arguments = self.list(|tokens| tokens.argument(&mut call))?;
            call.order_by = self.order_by()?;
        }
        self.expect(")")?;
        call.within_group = self.eat_all(&["within", "group"]);
        if call.within_group {
            if call.distinct || call.variadic || !call.order_by.is_empty() {
                return Err(
                    self.error("cannot use DISTINCT, VARIADIC or ORDER BY with WITHIN GROUP")
                );
            }
            call.order_by = self.parenthesized(Self::order_by)?;
            if call.order_by.is_empty() {
                return Err(self.error("WITHIN GROUP requires ORDER BY"));
            }
        }
        self.aggregate_clauses(&mut call)?;
        Ok(ExprKind::Call(call.into()))
    }

    /// `[FILTER (…)] [OVER …]`.
    pub(super) fn aggregate_clauses(&mut self, call: &mut Call) -> Result<()> {
        if self.eat("filter") {
            self.expect_all(&["(", "where"])?;
            call.filter = Some(self.expression_before(")")?);
        }
        call.over = self.after("over", Self::over)?;
        Ok(())
    }

    fn argument(
        &mut self,
        Call { argument_names: names, variadic, .. }: &mut Call,
    ) -> Result<Expr> {
        if std::mem::replace(variadic, self.eat("variadic")) {
            return Err(self.syntax_error());
        }
        if matches!(self.symbol(1), "=>" | ":=") {
            names.push(self.label()?);
            self.advance();
        } else if !names.is_empty() {
            return Err(self.error("positional argument cannot follow named argument"));
        }
        self.expression()
    }

    /// Zero or more expressions before a closing parenthesis.
    pub(super) fn arguments(&mut self) -> Result<Vec<Expr>> {
        if self.peek(")") { Ok(Vec::new()) } else { self.list(Self::expression) }
    }

    /// A call that starts with a keyword, if one is next.
    pub(super) fn keyword_call(&mut self) -> Result<Option<ExprKind>> {
        let (word, position) = (self.symbol(0), self.position());
        match (word, self.symbol(1)) {
            ("current_schema", "(") => Ok(None),
            ("current_time" | "current_timestamp" | "localtime" | "localtimestamp", _) => {
                self.advance();
                Ok(Some(ExprKind::SessionValue(word.into(), self.precision()?)))
            }
            ("current_date" | "current_catalog" | "current_schema" | "current_role", _)
            | ("current_user" | "session_user" | "system_user" | "user", _) => {
                self.advance();
                Ok(Some(ExprKind::SessionValue(word.into(), None)))
            }
            ("cast" | "coalesce" | "greatest" | "grouping" | "least" | "nullif", "(")
            | ("extract" | "normalize" | "overlay" | "position" | "substring" | "trim", "(") => {
                self.advance();
                self.parenthesized(|tokens| tokens.keyword_arguments(word, position)).map(Some)
            }
            ("collation", "for") => {
                self.expect_all(&[word, "for"])?;
                self.parenthesized(|tokens| tokens.keyword_arguments(word, position)).map(Some)
            }
            ("json" | "json_array" | "json_arrayagg" | "json_object" | "json_objectagg", "(")
            | (
                "json_exists" | "json_query" | "json_scalar" | "json_serialize" | "json_value",
                "(",
            ) => self.json_call().map(Some),
            ("json_table", "(") => Err(self.error("JSON_TABLE is allowed only in FROM")),
            ("merge_action", "(") => {
                self.expect_all(&[word, "(", ")"]).map(|()| Some(ExprKind::MergeAction))
            }
            ("treat", "(") => Err(self.unsupported("TREAT")),
            (_, "(") if word.starts_with("xml") && Keyword::find(word).is_some() => {
                Err(self.unsupported(word.to_uppercase()))
            }
            _ => Ok(None),
        }
    }

    fn keyword_arguments(&mut self, word: &str, position: u32) -> Result<ExprKind> {
        Ok(match word {
            "coalesce" => ExprKind::Coalesce(self.list(Self::expression)?),
            "greatest" => ExprKind::Greatest(self.list(Self::expression)?),
            "grouping" => ExprKind::Grouping(self.list(Self::expression)?),
            "least" => ExprKind::Least(self.list(Self::expression)?),
            "cast" => {
                ExprKind::Cast(self.expression_before("as")?.into(), self.type_name()?.into())
            }
            "nullif" => {
                ExprKind::NullIf(self.expression_before(",")?.into(), self.expression()?.into())
            }
            "collation" => with_keywords("pg_collation_for", vec![self.expression()?], position),
            "extract" => {
                let field = self.eat_string().map_or_else(|| self.identifier(), Ok)?;
                self.expect("from")?;
                with_keywords(
                    word,
                    vec![ExprKind::String(field).at(position), self.expression()?],
                    position,
                )
            }
            "normalize" => {
                let mut arguments = vec![self.expression()?];
                arguments.extend(
                    self.after(",", |it| it.unicode_form().ok_or_else(|| it.syntax_error()))?,
                );
                with_keywords(word, arguments, position)
            }
            "position" => {
                let needle = self.restricted_expression()?;
                self.expect("in")?;
                with_keywords(word, vec![self.restricted_expression()?, needle], position)
            }
            "overlay" | "substring" => {
                let mut arguments = self.arguments()?;
                if arguments.len() != 1 || self.peek(")") {
                    return Ok(built_in(word, arguments, position));
                }
                if word == "overlay" {
                    self.expect("placing")?;
                    arguments.extend([self.expression_before("from")?, self.expression()?]);
                    arguments.extend(self.after("for", Self::expression)?);
                } else {
                    self.substring_arguments(&mut arguments)?;
                }
                with_keywords(word, arguments, position)
            }
            _ => self.trim(position)?,
        })
    }

    pub(super) fn unicode_form(&mut self) -> Option<Expr> {
        let position = self.position();
        Some(
            ExprKind::String(self.eat_any(&["nfc", "nfd", "nfkc", "nfkd"])?.to_uppercase())
                .at(position),
        )
    }

    fn expression_before(&mut self, symbol: &str) -> Result<Expr> {
        let expr = self.expression()?;
        self.expect(symbol)?;
        Ok(expr)
    }

    fn substring_arguments(&mut self, arguments: &mut Vec<Expr>) -> Result<()> {
        let position = self.position();
        if self.eat("similar") {
            arguments.extend([self.expression_before("escape")?, self.expression()?]);
        } else if self.eat("from") {
            arguments.push(self.expression()?);
            arguments.extend(self.after("for", Self::expression)?);
        } else if let Some(length) = self.after("for", Self::expression)? {
            if let Some(start) = self.after("from", Self::expression)? {
                arguments.extend([start, length]);
            } else {
                let integer = TypeName::built_in("int4", position);
                let length = ExprKind::Cast(length.into(), integer.into());
                arguments.extend([ExprKind::Integer(1).at(position), length.at(position)]);
            }
        }
        Ok(())
    }

    fn trim(&mut self, position: u32) -> Result<ExprKind> {
        let name = match self.eat_any(&["both", "leading", "trailing"]) {
            Some("leading") => "ltrim",
            Some("trailing") => "rtrim",
            _ => "btrim",
        };
        let mut arguments =
            if self.peek("from") { Vec::new() } else { self.list(Self::expression)? };
        if arguments.len() <= 1 && self.eat("from") {
            arguments.splice(..0, self.list(Self::expression)?);
        }
        Ok(with_keywords(name, arguments, position))
    }
}
