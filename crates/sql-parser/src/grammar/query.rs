//! SELECT, VALUES, set operations and WITH.

use quorate_sql_types::Result;

use super::catalog_update::invalidated_constraints;
use crate::ast::{Body, ExprKind, FromItem, GroupItem, IntoTable, LockStrength};
use crate::ast::{LockWait, Locking, OrderItem, Query, Select, SelectItem, SetOperation};
use crate::ast::{SetOperator, With};
use crate::ddl::{CreateTableAs, Ddl, NewName, Persistence, persistence};
use crate::{Statement, Tokens};

/// The symbols that can follow the items of SELECT.
const AFTER_ITEMS: &[&str] = &[
    "from",
    ")",
    "where",
    "group",
    "having",
    "window",
    "union",
    "intersect",
    "except",
    "order",
    "limit",
    "offset",
    "fetch",
    "for",
    "into",
    "on",
    "returning",
    "with",
];

/// The other keywords that name a result column only after AS.
const NEED_AS: &[&str] = &[
    "array",
    "char",
    "character",
    "create",
    "day",
    "filter",
    "grant",
    "hour",
    "minute",
    "month",
    "over",
    "overlaps",
    "precision",
    "second",
    "to",
    "varying",
    "within",
    "without",
    "year",
];

impl Tokens<'_> {
    /// Whether [`Self::query`] applies.
    pub fn peek_query(&self) -> bool {
        matches!(self.symbol(0), "select" | "values" | "table" | "with" | "(") || self.peek_change()
    }

    /// A query as a whole statement, where SELECT may have INTO.
    pub(crate) fn query_statement(&mut self) -> Result<Statement> {
        let mut query = self.query()?;
        if let Some(constraints) = invalidated_constraints(&query) {
            return Ok(Statement::Ddl(Ddl::InvalidateConstraints(constraints.into())));
        }
        let mut first = &mut query.body;
        while let Body::SetOperation(operation) = first {
            first = &mut operation.left.body;
        }
        let into = if let Body::Select(select) = first { select.into.take() } else { None };
        let Some(into) = into else { return Ok(Statement::Query(query)) };
        let name = NewName { name: into.name, if_not_exists: false, persistence: into.persistence };
        let query = crate::ddl::TableQuery::Written(query.into());
        let (columns, parameters) = Default::default();
        let create =
            CreateTableAs { name, columns, parameters, query, with_data: true, on_commit: None };
        Ok(Statement::Ddl(Ddl::CreateTableAs(create.into())))
    }

    /// A query, which may also be an INSERT, an UPDATE or a DELETE.
    pub fn query(&mut self) -> Result<Query> {
        self.nested(|tokens| {
            let with = tokens.after("with", Self::with)?;
            if tokens.peek_change() {
                return Ok(Query { with, ..Body::Change(tokens.change()?.into()).into() });
            }
            tokens.select_after(with)
        })
    }

    /// A query whose main part only reads.
    pub fn select(&mut self) -> Result<Query> {
        self.nested(|tokens| {
            let with = tokens.after("with", Self::with)?;
            tokens.select_after(with)
        })
    }

    /// Whether parentheses are next, and hold a [`Self::select`].
    pub fn peek_subquery(&self) -> bool {
        self.token(0).opens_query
    }

    pub(super) fn subquery(&mut self) -> Result<Box<Query>> {
        self.parenthesized(Self::select).map(Box::new)
    }

    /// Clauses outside parentheses belong to the query inside: `(SELECT …) ORDER BY x`.
    fn select_after(&mut self, with: Option<With>) -> Result<Query> {
        let mut query = self.set_operations(&["union", "except"], |tokens| {
            tokens.nested(|tokens| tokens.set_operations(&["intersect"], Self::simple_query))
        })?;
        if let Some(with) = with {
            self.set_once(&mut query.with, with, "WITH")?;
        }
        if query.order_by.is_empty() {
            query.order_by = self.order_by()?;
        } else if self.peek("order") {
            return Err(self.error("multiple ORDER BY clauses not allowed"));
        }
        let locks_first = self.peek("for");
        self.locking(&mut query.locking)?;
        self.limits(&mut query)?;
        if !locks_first {
            self.locking(&mut query.locking)?;
        }
        if query.with_ties && query.order_by.is_empty() {
            return Err(self.error("WITH TIES needs ORDER BY"));
        }
        if query.with_ties && query.locking.iter().any(|locking| locking.wait == LockWait::Skip) {
            return Err(self.error("SKIP LOCKED and WITH TIES options cannot be used together"));
        }
        Ok(query)
    }

    pub(super) fn set_once<T>(&self, slot: &mut Option<T>, value: T, clause: &str) -> Result<()> {
        match slot.replace(value) {
            None => Ok(()),
            Some(_) => Err(self.error(format!("multiple {clause} clauses not allowed"))),
        }
    }

    fn set_operations(
        &mut self,
        words: &[&'static str],
        operand: fn(&mut Self) -> Result<Query>,
    ) -> Result<Query> {
        let mut left = operand(self)?;
        while let Some(word) = self.eat_any(words) {
            let operator = match word {
                "union" => SetOperator::Union,
                "except" => SetOperator::Except,
                _ => SetOperator::Intersect,
            };
            let all = self.eat_any(&["all", "distinct"]) == Some("all");
            let right = operand(self)?;
            self.grow()?;
            left = Body::SetOperation(SetOperation { operator, all, left, right }.into()).into();
        }
        Ok(left)
    }

    fn simple_query(&mut self) -> Result<Query> {
        let position = self.position();
        let body = match self.eat_any(&["select", "values", "table"]) {
            Some("select") => Body::Select(self.select_clauses()?.into()),
            Some("values") => {
                Body::Values(self.list(|row| row.parenthesized_list(Self::expression))?)
            }
            Some(_) => {
                let items =
                    vec![SelectItem { expr: ExprKind::Star(None).at(position), alias: None }];
                let from = vec![FromItem { source: self.named_source()?, alias: None }];
                Body::Select(Select { items, from, ..Select::default() }.into())
            }
            None => return self.parenthesized(Self::select),
        };
        Ok(body.into())
    }

    fn select_clauses(&mut self) -> Result<Select> {
        let mut select = Select::default();
        if self.eat_any(&["all", "distinct"]) == Some("distinct") {
            let on = self.after("on", |tokens| tokens.parenthesized_list(Self::expression))?;
            select.distinct = Some(on.unwrap_or_default());
        }
        if select.distinct.is_some() || !(self.at_end() || AFTER_ITEMS.contains(&self.symbol(0))) {
            select.items = self.list(Self::select_item)?;
        }
        if self.eat("into") {
            let is_name = AFTER_ITEMS.contains(&self.symbol(1));
            let persistence = if is_name { Persistence::Permanent } else { persistence(self) };
            self.eat("table");
            select.into = Some(IntoTable { persistence, name: self.qualified_name()? }.into());
        }
        select.from = self.tables_after("from")?;
        select.filter = self.after("where", Self::expression)?;
        if self.eat("group") {
            self.expect("by")?;
            select.distinct_sets = self.eat_any(&["all", "distinct"]) == Some("distinct");
            select.group_by = self.list(Self::group_item)?;
        }
        select.having = self.after("having", Self::expression)?;
        if self.eat("window") {
            select.windows = self.list(Self::named_window)?;
        }
        Ok(select)
    }

    pub(super) fn select_item(&mut self) -> Result<SelectItem> {
        let position = self.position();
        if self.eat("*") {
            return Ok(SelectItem { expr: ExprKind::Star(None).at(position), alias: None });
        }
        let expr = self.expression()?;
        let next = self.symbol(0);
        let named = self.eat("as")
            || self.peek_label() && !AFTER_ITEMS.contains(&next) && !NEED_AS.contains(&next);
        Ok(SelectItem { expr, alias: if named { Some(self.label()?) } else { None } })
    }

    fn group_item(&mut self) -> Result<GroupItem> {
        let position = self.position();
        if self.eat_all(&["grouping", "sets"]) {
            self.nested(|tokens| tokens.parenthesized_list(Self::group_item)).map(GroupItem::Sets)
        } else if self.symbol(1) == "(" && self.eat("rollup") {
            self.parenthesized_list(Self::expression).map(GroupItem::Rollup)
        } else if self.symbol(1) == "(" && self.eat("cube") {
            self.parenthesized_list(Self::expression).map(GroupItem::Cube)
        } else if self.eat_all(&["(", ")"]) {
            Ok(GroupItem::Key(ExprKind::Row(Vec::new()).at(position)))
        } else {
            self.expression().map(GroupItem::Key)
        }
    }

    pub(super) fn order_by(&mut self) -> Result<Vec<OrderItem>> {
        if !self.eat("order") {
            return Ok(Vec::new());
        }
        self.expect("by")?;
        self.list(|tokens| {
            let expr = tokens.expression()?;
            let descending = match tokens.after("using", Self::operator)?.as_deref() {
                None => tokens.eat_any(&["asc", "desc"]) == Some("desc"),
                Some("<" | "pg_catalog.<") => false,
                Some(">" | "pg_catalog.>") => true,
                Some(other) => {
                    return Err(tokens.unsupported(format_args!("ORDER BY USING {other}")));
                }
            };
            let nulls = tokens.after("nulls", |tokens| tokens.expect_any(&["first", "last"]))?;
            Ok(OrderItem {
                expr,
                descending,
                nulls_first: nulls.map_or(descending, |end| end == "first"),
            })
        })
    }

    fn limits(&mut self, query: &mut Query) -> Result<()> {
        while let Some(word) = self.eat_any(&["limit", "offset", "fetch"]) {
            let position = self.position();
            let count = match word {
                "limit" if self.eat("all") => ExprKind::Null.at(position),
                "fetch" => {
                    self.expect_any(&["first", "next"])?;
                    let count = match self.symbol(0) {
                        "row" | "rows" => ExprKind::Integer(1).at(position),
                        "+" | "-" => ExprKind::Integer(self.integer()?).at(position),
                        _ => self.operand()?,
                    };
                    self.expect_any(&["row", "rows"])?;
                    query.with_ties = self.eat("with");
                    self.expect(if query.with_ties { "ties" } else { "only" })?;
                    count
                }
                _ => self.expression()?,
            };
            if word == "offset" {
                self.eat_any(&["row", "rows"]);
                self.set_once(&mut query.offset, count.into(), "OFFSET")?;
            } else {
                self.set_once(&mut query.limit, count.into(), "LIMIT")?;
            }
        }
        Ok(())
    }

    fn locking(&mut self, clauses: &mut Vec<Locking>) -> Result<()> {
        if self.eat_all(&["for", "read", "only"]) {
            return Ok(());
        }
        while self.eat("for") {
            let (strength, words): (_, &[_]) = match self.symbol(0) {
                "no" => (LockStrength::NoKeyUpdate, &["no", "key", "update"]),
                "key" => (LockStrength::KeyShare, &["key", "share"]),
                "share" => (LockStrength::Share, &["share"]),
                _ => (LockStrength::Update, &["update"]),
            };
            self.expect_all(words)?;
            let tables = self.after("of", |tokens| tokens.list(Self::located_identifier))?;
            let wait = match self.eat_any(&["nowait", "skip"]) {
                None => LockWait::Wait,
                Some("nowait") => LockWait::Fail,
                Some(_) => self.expect("locked").map(|()| LockWait::Skip)?,
            };
            clauses.push(Locking { strength, tables: tables.unwrap_or_default(), wait });
        }
        Ok(())
    }
}
