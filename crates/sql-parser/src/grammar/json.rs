//! The constructors and the predicate of SQL/JSON. Each becomes a call, with its options in the
//! function's name or in constant arguments.

use quorate_sql_types::Result;

use super::call::with_keywords;
use crate::Tokens;
use crate::ast::{Call, Expr, ExprKind, QualifiedName, TypeName};

impl Tokens<'_> {
    /// `JSON_OBJECT`, `JSON_ARRAY` or one of their aggregates.
    pub(super) fn json_constructor(&mut self) -> Result<ExprKind> {
        let (word, position) = (self.symbol(0), self.position());
        let (is_object, is_aggregate) = (word.contains("object"), word.ends_with("agg"));
        self.advance();
        if self.peek_subquery() && self.symbol(1) != "(" {
            return Err(self.unsupported("a query in a JSON constructor"));
        }
        self.expect("(")?;
        let mut call = Call::plain(QualifiedName::built_in(word, position), Vec::new());
        let mut has_more = is_aggregate || !matches!(self.symbol(0), ")" | "returning");
        while has_more {
            call.arguments.push(self.json_value()?);
            // An ordinary function on arrays has the same name.
            if word == "json_object"
                && call.arguments.len() == 1
                && matches!(self.symbol(0), "," | ")")
            {
                call.arguments.extend(self.after(",", Self::expression)?);
                return self.expect(")").map(|()| ExprKind::Call(call.into()));
            }
            if is_object {
                self.expect_any(&[":", "value"])?;
                call.arguments.push(self.json_value()?);
            }
            has_more = !is_aggregate && self.eat(",");
        }
        if word == "json_arrayagg" {
            call.order_by = self.order_by()?;
        }
        let skips_nulls = self.eat_all(&["absent", "on", "null"])
            || !self.eat_all(&["null", "on", "null"]) && !is_object;
        let is_unique = is_object && self.unique_keys();
        let returning = self.after("returning", Self::json_result)?;
        self.expect(")")?;

        // Without RETURNING, the binder chooses the prefix by the types of the arguments.
        let prefix = returning
            .as_ref()
            .map_or("", |ty| if ty.name.name == "jsonb" { "jsonb" } else { "json" });
        call.has_keywords = true;
        call.name.name = if is_aggregate {
            self.aggregate_clauses(&mut call)?;
            let parts = [
                (is_object, "_object"),
                (true, "_agg"),
                (is_unique, "_unique"),
                (skips_nulls, "_strict"),
            ];
            parts
                .iter()
                .filter(|(applies, _)| *applies)
                .fold(prefix.to_owned(), |name, (_, part)| name + part)
        } else {
            let options = [skips_nulls].into_iter().chain(is_object.then_some(is_unique));
            call.arguments.splice(..0, options.map(|it| ExprKind::Bool(it).at(position)));
            word.replace("json", prefix).to_uppercase()
        };
        let call = ExprKind::Call(call.into());
        Ok(match returning {
            Some(ty) => ExprKind::Cast(call.at(position).into(), ty.into()),
            None => call,
        })
    }

    fn json_value(&mut self) -> Result<Expr> {
        let (value, position) = (self.expression()?, self.position());
        Ok(if self.json_format()? {
            ExprKind::FormatJson(value.into()).at(position)
        } else {
            value
        })
    }

    fn json_format(&mut self) -> Result<bool> {
        let is_given = self.eat_all(&["format", "json"]);
        if is_given && self.peek("encoding") {
            return Err(self.unsupported("FORMAT JSON with ENCODING"));
        }
        Ok(is_given)
    }

    fn json_result(&mut self) -> Result<TypeName> {
        let ty = self.type_name()?;
        self.json_format()?;
        match (ty.name.name.as_str(), &ty.modifiers[..], ty.is_array) {
            ("json" | "jsonb" | "text" | "varchar", [], false) => Ok(ty),
            _ => Err(self.unsupported("RETURNING a type other than json, jsonb or text")),
        }
    }

    fn unique_keys(&mut self) -> bool {
        let is_unique = self.eat_all(&["with", "unique"]);
        if is_unique || self.eat_all(&["without", "unique"]) {
            self.eat("keys");
        }
        is_unique
    }

    /// What follows `IS [NOT] JSON`.
    pub(super) fn json_test(&mut self, operand: Expr, position: u32) -> ExprKind {
        let kind = self.eat_any(&["value", "object", "array", "scalar"]).unwrap_or("value");
        let (kind, is_unique) = (ExprKind::String(kind.into()), ExprKind::Bool(self.unique_keys()));
        with_keywords("IS JSON", vec![operand, kind.at(position), is_unique.at(position)], position)
    }
}
