//! Queries inside expressions.

use quorate_sql_parser::ast::{self, Quantifier};
use quorate_sql_plan::expr::{Expr, Notes, Op, SubqueryRef};
use quorate_sql_plan::tree::Definition;
use quorate_sql_plan::{Subquery, SubqueryKind, Tree};
use quorate_sql_types::{Result, Type, work};

use crate::coerce::array_of;
use crate::extract::Extractor;
use crate::names::Clause;
use crate::operator::without_catalog;
use crate::{Binder, Column, Rows, error};

/// A subquery whose rows are compared with a row of the outer query.
struct Compared<'a> {
    rows: Rows<'a>,
    /// The fields of the outer row.
    operands: Vec<Definition>,
    test: Expr,
}

/// A subquery as the text has it, with its place in the plan.
pub(crate) struct KnownSubquery {
    written: ast::Expr,
    bound: Expr,
    id: usize,
}

fn renumbered(bound: &Expr, from: usize, to: usize) -> Expr {
    let mut copy = bound.clone();
    copy.replace(&mut |part| match part.op {
        Op::Subquery(own) if own.id == from => {
            Some(Expr { op: Op::Subquery(SubqueryRef { id: to, ..own }), ..part.clone() })
        }
        _ => None,
    });
    copy
}

impl<'a> Binder<'a> {
    /// Binds a subquery so that it equals an earlier one with the same text. GROUP BY, ORDER BY and
    /// DISTINCT recognise their keys by that.
    pub(crate) fn shared(
        &mut self,
        written: &ast::Expr,
        bind: impl FnOnce(&mut Self) -> Result<Expr>,
    ) -> Result<Expr> {
        use Clause::{Filter, GroupBy, Having, Select, Window};
        let first = self.plan.subqueries.len();
        let first_table = self.plan.common_tables.len();
        let bound = bind(self)?;
        // In other clauses, names can mean something else. And two volatile subqueries have two values.
        let tables = self.plan.common_tables[first_table..].iter().map(|table| &table.tree);
        let trees =
            self.plan.subqueries[first..].iter().map(|subquery| &subquery.tree).chain(tables);
        let clause = self.text.names.levels().last().map(|level| level.clause);
        if !matches!(clause, Some(Select | GroupBy | Having | Window | Filter))
            || trees.flatten().any(Tree::is_volatile)
        {
            return Ok(bound);
        }
        let id = self.plan.subqueries.len() - 1;
        let known = &mut self.level().subqueries;
        work::spend(known.len());
        // The same text can read other columns, as in the FILTER of an outer query's aggregate.
        let repeats = |earlier: &&KnownSubquery| {
            earlier.written == *written && earlier.bound == renumbered(&bound, id, earlier.id)
        };
        let Some(earlier) = known.iter().find(repeats).map(|earlier| earlier.id) else {
            known.push(KnownSubquery { written: written.clone(), bound: bound.clone(), id });
            return Ok(bound);
        };
        self.plan.subqueries[earlier].is_shared = true;
        Ok(renumbered(&bound, id, earlier))
    }

    pub(crate) fn scalar_subquery(&mut self, query: &ast::Query, position: u32) -> Result<Expr> {
        let mut rows = self.single_column(query)?;
        let column = rows.columns.remove(0);
        self.text.names.name_subquery(position, column.name);
        Ok(enclose(&mut self.extractor(), SubqueryKind::Scalar, rows, Vec::new(), column.expr))
    }

    pub(crate) fn array_subquery(&mut self, query: &ast::Query) -> Result<Expr> {
        let mut rows = self.single_column(query)?;
        let mut element = rows.columns.remove(0).expr;
        // A vector has elements like an array, but arrays can hold it.
        if let (Some(inner), Some(_)) = (element.ty.element(), element.ty.array())
            && self.lookup.keeps_former_type(&self.text.variables)
        {
            element = self.typer().cast(element, array_of(inner)?)?;
        }
        let ty = element
            .ty
            .array()
            .map_or_else(|| array_of(element.ty.element().unwrap_or(element.ty)), Ok)?;
        Ok(Expr {
            ty,
            ..enclose(&mut self.extractor(), SubqueryKind::Array, rows, Vec::new(), element)
        })
    }

    pub(crate) fn exists(&mut self, query: &ast::Query) -> Result<Expr> {
        let rows = self.subquery(query)?;
        Ok(enclose(
            &mut self.extractor(),
            SubqueryKind::Exists,
            rows,
            Vec::new(),
            Expr::truth(true),
        ))
    }

    /// The only row of a query as a record, with the types of its fields.
    pub(crate) fn record_subquery(&mut self, query: &ast::Query) -> Result<(Expr, Vec<Type>)> {
        let rows = self.subquery(query)?;
        let record = Expr::new(Op::Row([].into()), rows.exprs(), Type::RECORD);
        let types = record.args.iter().map(|field| field.ty).collect();
        Ok((enclose(&mut self.extractor(), SubqueryKind::Scalar, rows, Vec::new(), record), types))
    }

    /// `(a, b) = (SELECT …)`.
    pub(crate) fn row_subquery(
        &mut self,
        left: &ast::Expr,
        operator: &str,
        query: &ast::Query,
    ) -> Result<Expr> {
        let left = self.expr(left)?.args;
        let (record, types) = self.record_subquery(query)?;
        check_width(types.len(), left.len())?;
        let operand = Expr::new(Op::Operand, Vec::new(), Type::RECORD);
        let fields = self.records.fields_of(&self.lookup, &record).unwrap_or_default();
        let field = |(place, ty)| {
            let value = Expr::new(Op::Field(place), vec![operand.clone()], ty);
            Expr { collation: fields[place].collation, ..value }
        };
        let test = self.typer().compare_rows(
            left,
            operator,
            types.into_iter().enumerate().map(field).collect(),
        )?;
        let mut bound = Expr::new(Op::Let, vec![record, test], Type::BOOL);
        self.printer.show(|out| out.row_subquery(without_catalog(operator), &mut bound));
        Ok(bound)
    }

    pub(crate) fn quantified_query(
        &mut self,
        left: &ast::Expr,
        operator: &str,
        quantifier: Quantifier,
        query: &ast::Query,
    ) -> Result<Expr> {
        let operator = self.lookup.operator_symbol(operator)?;
        let Compared { rows, operands, test } = self.compared(left, operator, query)?;
        let kind = SubqueryKind::Any { operands: operands.len() };
        Ok(match quantifier {
            Quantifier::Any => enclose(&mut self.extractor(), kind, rows, operands, test),
            Quantifier::All => {
                enclose(&mut self.extractor(), kind, rows, operands, test.test(Op::Not))
                    .test(Op::Not)
            }
        })
    }

    fn compared(
        &mut self,
        left: &ast::Expr,
        operator: &str,
        query: &ast::Query,
    ) -> Result<Compared<'a>> {
        let rows = self.subquery(query)?;
        let mut rows = self.typer().compute_all(rows)?;
        for Column { expr, .. } in &mut rows.columns {
            expr.collation = expr.collation.implicit();
        }
        let mut fields = match self.expr(left)? {
            Expr { op: Op::Row(_), args, .. } => args,
            single => vec![single],
        };
        check_width(rows.columns.len(), fields.len())?;
        // A literal stays in the test, where the operator decides its type.
        let typed = fields.iter_mut().filter(|field| field.ty != Type::UNKNOWN);
        let operands = typed
            .map(|field| {
                self.printer.show(|out| out.attach(field, out.term(field)));
                self.extractor().extract(field)
            })
            .collect();
        let test = self.typer().compare_rows(fields, operator, rows.exprs())?;
        self.check_use_of_xmin(&test)?;
        Ok(Compared { test, rows, operands })
    }

    fn single_column(&mut self, query: &ast::Query) -> Result<Rows<'a>> {
        let rows = self.subquery(query)?;
        if rows.columns.len() != 1 {
            return Err(error!(SYNTAX_ERROR, 0, "subquery must return only one column"));
        }
        Ok(rows)
    }

    fn subquery(&mut self, query: &ast::Query) -> Result<Rows<'a>> {
        if let clause @ (Clause::Default | Clause::OfRow(_) | Clause::Arguments) =
            self.level().clause
        {
            let place = clause.name().trim_end_matches('s');
            return Err(error!(FEATURE_NOT_SUPPORTED, 0, "cannot use subquery in {place}"));
        }
        self.text.chain.check_policy_recursion()?;
        self.text.names.enter_subquery();
        let mut rows = self.query(query)?;
        self.text.names.leave_subquery();
        rows.columns.iter_mut().try_for_each(|column| self.typer().settle(&mut column.expr))?;
        Ok(rows)
    }
}

/// Adds a subquery to the plan, and returns the expression that runs it.
fn enclose(
    extractor: &mut Extractor<'_>,
    kind: SubqueryKind,
    rows: Rows<'_>,
    operands: Vec<Definition>,
    mut output: Expr,
) -> Expr {
    extractor.records.keep_fields(extractor.lookup, extractor.budget, &mut output);
    let Expr { ty, typmod, collation, notes: Notes { fields, .. }, .. } = output;
    let mut tree = Tree { root: rows.node, outputs: vec![output] };
    let captured = extractor.capture(&mut tree, rows.first_var);
    // A subquery that ignores the outer row runs once, even if it calls `random()`.
    let is_volatile = !captured.is_empty() && tree.is_volatile();
    let (parameters, args) =
        operands.into_iter().chain(captured).map(|Definition { var, expr }| (var, expr)).unzip();
    let id = extractor.plan.subqueries.len();
    extractor.plan.subqueries.push(Subquery {
        kind,
        parameters,
        is_shared: false,
        tree: Some(tree),
    });
    let call = Expr::new(Op::Subquery(SubqueryRef { id, is_volatile }), args, ty);
    Expr { typmod, collation: collation.implicit(), notes: Notes { fields, term: None }, ..call }
}

fn check_width(columns: usize, expected: usize) -> Result<()> {
    if columns == expected {
        return Ok(());
    }
    let amount = if columns > expected { "many" } else { "few" };
    Err(error!(SYNTAX_ERROR, 0, "subquery has too {amount} columns"))
}
