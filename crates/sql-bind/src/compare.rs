//! Binds the syntax of operators, and the comparisons that are built from them.

use quorate_sql_parser::ast::{self, ExprKind, Quantifier};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{Result, Type};

use crate::domain::without_domain;
use crate::extract::copy_expr;
use crate::operator::{pairs, without_catalog};
use crate::{Binder, unsupported};

fn is_row(expr: &Expr) -> bool {
    matches!(expr.op, Op::Row(_))
}

impl Binder<'_> {
    pub(crate) fn prefix(&mut self, operator: &str, operand: &ast::Expr) -> Result<Expr> {
        let operator = without_catalog(self.lookup.operator_symbol(operator)?);
        let operand = self.expr(operand)?;
        let resolved = self.lookup.resolver().operator(operator, None, operand.ty)?;
        self.typer().apply(&resolved, vec![operand])
    }

    pub(crate) fn infix(
        &mut self,
        left: &ast::Expr,
        operator: &str,
        right: &ast::Expr,
    ) -> Result<Expr> {
        match (&left.kind, &right.kind) {
            (ExprKind::Row(_), ExprKind::Subquery(query)) => {
                // As a row, the subquery differs from a scalar one with the same text.
                let row = ExprKind::Row(vec![right.clone()]).at(right.position);
                self.shared(&row, |binder| binder.row_subquery(left, operator, query))
            }
            (ExprKind::Row(left), ExprKind::Row(right)) => {
                let left = self.expanded(left)?;
                let right = self.expanded(right)?;
                self.typer().compare_rows(left, operator, right)
            }
            _ => {
                let left = self.expr(left)?;
                let right = self.expr(right)?;
                self.typer().operator(left, operator, right)
            }
        }
    }

    /// `left op ANY (array)` or `left op ALL (array)`.
    pub(crate) fn any_or_all(
        &mut self,
        left: &ast::Expr,
        operator: &str,
        quantifier: Quantifier,
        array: &ast::Expr,
    ) -> Result<Expr> {
        let operands = [self.expr(left)?, self.expr(array)?];
        let operator = self.lookup.operator_symbol(operator)?;
        self.typer().quantified_array(operands, operator, quantifier)
    }

    pub(crate) fn between(&mut self, [operand, low, high]: [&ast::Expr; 3]) -> Result<Expr> {
        let bounds = vec![self.infix(operand, ">=", low)?, self.infix(operand, "<=", high)?];
        Ok(Expr::connect(Op::And, bounds))
    }

    pub(crate) fn between_symmetric(&mut self, [operand, a, b]: &[ast::Expr; 3]) -> Result<Expr> {
        Ok(Expr::connect(
            Op::Or,
            vec![self.between([operand, a, b])?, self.between([operand, b, a])?],
        ))
    }

    pub(crate) fn is_distinct(&mut self, left: &ast::Expr, right: &ast::Expr) -> Result<Expr> {
        let has_null = left.kind == ExprKind::Null || right.kind == ExprKind::Null;
        let left = self.expr(left)?;
        let right = self.expr(right)?;
        if has_null {
            return Ok(Expr::new(Op::IsDistinct, vec![left, right], Type::BOOL));
        }
        let fields = if is_row(&left) && is_row(&right) {
            pairs(left.args, right.args)
        } else {
            pairs(vec![left], vec![right])
        };
        let tests = fields?.map(|(left, right)| {
            // The operator refuses known fields of different types.
            let are_alike_rows = [&left, &right].iter().all(|side| {
                side.ty.is_row() && self.records.fields_of(&self.lookup, side).is_some()
            });
            // Such a variable has no fields while it is NULL, and is bound again once it has some.
            let has_unassigned_record = [&left, &right].iter().any(|side| {
                matches!(side.op, Op::Parameter(_))
                    && side.ty == Type::RECORD
                    && self.text.variables.get().is_some()
            });
            let equal = self.typer().operator(left, "=", right)?;
            match equal.op {
                Op::Compare(_) => {}
                // A trigger that compares OLD and NEW must outlive a new column of type `json`.
                _ if are_alike_rows || has_unassigned_record => {}
                _ => return Err(unsupported("IS DISTINCT FROM on these types", 0)),
            }
            Ok(Expr { op: Op::IsDistinct, ..equal })
        });
        Ok(Expr::connect(Op::Or, tests.collect::<Result<_>>()?))
    }

    pub(crate) fn null_if(&mut self, left: &ast::Expr, right: &ast::Expr) -> Result<Expr> {
        let mut left = self.expr(left)?;
        let right = self.expr(right)?;
        let equals = self.lookup.resolver().operator("=", Some(left.ty), right.ty)?;
        // The result has the type of the operator's left side. PostgreSQL has operators that take
        // these types as they are, where we widen them.
        left = without_domain(&self.lookup, left);
        if !matches!(left.ty, Type::FLOAT4 | Type::DATE | Type::TIMESTAMP) {
            left = self.typer().cast(left, equals.arguments[0])?;
        }
        let Expr { ty, typmod, .. } = left;
        let operand = left.as_operand();
        let collation = left.collation.with(right.collation);
        let equal = self.typer().apply(&equals, vec![operand.clone(), right])?;
        let case = Expr::new(Op::Case, vec![equal, Expr::null(ty), operand], ty);
        Ok(Expr { collation, typmod, ..Expr::new(Op::Let, vec![left, case], ty) })
    }

    /// The items that read no column form one array if they have a common type. Each other item
    /// has its own comparison, and so its own operator.
    pub(crate) fn in_list(&mut self, left: &ast::Expr, list: &[ast::Expr]) -> Result<Expr> {
        let left = self.expr(left)?;
        let mut items = self.exprs(list)?;
        let first_var = self.level().first_var;
        let is_fixed = |item: &Expr| !item.reads(&|var| var >= first_var);
        let fixed = items.iter().filter(|item| is_fixed(item));
        let types = Vec::from_iter([&left].into_iter().chain(fixed).map(|item| item.ty));
        let mut tests = Vec::new();
        if types.len() > 2
            && let Ok(ty) = self.lookup.resolver().common_type(&types, "IN")
            && let Some(array_type) = ty.array().filter(|_| ty != Type::RECORD)
        {
            let elements =
                items.extract_if(.., |item| is_fixed(item)).map(|item| self.typer().cast(item, ty));
            let array = Expr::new(Op::Array, elements.collect::<Result<_>>()?, array_type);
            let operands = [copy_expr(&mut self.plan, &mut self.budget, &left)?, array];
            tests.push(self.typer().quantified_array(operands, "=", Quantifier::Any)?);
        }
        for item in items {
            let left = copy_expr(&mut self.plan, &mut self.budget, &left)?;
            tests.push(if is_row(&left) && is_row(&item) {
                self.typer().compare_rows(left.args, "=", item.args)?
            } else {
                self.typer().operator(left, "=", item)?
            });
        }
        Ok(Expr::connect(Op::Or, tests))
    }
}
