//! WITH, and its clauses SEARCH and CYCLE.

use std::collections::BTreeSet;

use quorate_sql_types::{Result, work};

use crate::Tokens;
use crate::ast::{CommonTable, Cycle, Expr, ExprKind, SearchOrder, Tracking, With};

/// A part of WITH RECURSIVE, and the names of the other tables in its text.
struct Part {
    table: CommonTable,
    reads: Vec<String>,
}

impl Tokens<'_> {
    pub(super) fn with(&mut self) -> Result<With> {
        if matches!(self.symbol(1), "as" | "(") || !self.eat("recursive") {
            let tables = self.list(Self::common_table)?;
            return Ok(With { recursive: false, tables });
        }
        let parts = self.list(|tokens| {
            let first = tokens.read_tables.get_or_insert_default().len();
            let table = tokens.common_table()?;
            let mut reads = tokens.read_tables.get_or_insert_default()[first..].to_vec();
            reads.retain(|name| *name != table.alias.table.name);
            Ok(Part { table, reads })
        })?;
        Ok(in_order_of_needs(parts))
    }

    fn common_table(&mut self) -> Result<CommonTable> {
        let alias = self.alias()?;
        self.expect("as")?;
        let inlined = self.eat_all(&["not", "materialized"]);
        let materialized = (inlined || self.eat("materialized")).then_some(!inlined);
        let query = self.parenthesized(Self::query)?;
        let (search, cycle) =
            (self.after("search", Self::search_order)?, self.after("cycle", Self::cycle)?);
        let tracking =
            (search.is_some() || cycle.is_some()).then(|| Tracking { search, cycle }.into());
        Ok(CommonTable { alias, materialized, query, tracking })
    }

    fn search_order(&mut self) -> Result<SearchOrder> {
        let is_breadth_first = self.expect_any(&["breadth", "depth"])? == "breadth";
        self.expect_all(&["first", "by"])?;
        let keys = self.list(Self::identifier)?;
        self.expect("set")?;
        Ok(SearchOrder { is_breadth_first, keys, sequence: self.identifier()? })
    }

    fn cycle(&mut self) -> Result<Cycle> {
        let keys = self.list(Self::identifier)?;
        self.expect("set")?;
        let mark = self.identifier()?;
        let values = self.after("to", |tokens| {
            let in_cycle = tokens.mark_value()?;
            tokens.expect("default")?;
            Ok([in_cycle, tokens.mark_value()?])
        })?;
        self.expect("using")?;
        Ok(Cycle { keys, mark, values, path: self.identifier()? })
    }

    /// A constant. Dumps add a cast to it.
    fn mark_value(&mut self) -> Result<Expr> {
        use ExprKind::{BitString, Bool, Cast, Integer, Null, Number, String};
        let value = self.expression()?;
        let constant = if let Cast(inner, _) = &value.kind { inner } else { &value };
        if matches!(
            constant.kind,
            Null | Bool(_) | Integer(_) | Number(_) | String(_) | BitString(_)
        ) {
            return Ok(value);
        }
        Err(self.error("a mark of CYCLE must be a constant"))
    }
}

/// Puts each part after the parts that it reads. Parts that read each other stay in the order of the
/// text: an inner WITH may hide one of the names, which only the binder can tell.
fn in_order_of_needs(mut parts: Vec<Part>) -> With {
    let mut with = With { recursive: true, tables: Vec::new() };
    let mut waiting =
        BTreeSet::from_iter(parts.iter().map(|part| part.table.alias.table.name.clone()));
    while !parts.is_empty() {
        work::spend(parts.len());
        let is_ready =
            |part: &Part| !work::stepping(part.reads.iter()).any(|name| waiting.contains(name));
        let next = parts.iter().position(is_ready).unwrap_or(0);
        let table = parts.remove(next).table;
        waiting.remove(&table.alias.table.name);
        with.tables.push(table);
    }
    with
}
