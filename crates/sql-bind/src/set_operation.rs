//! UNION, INTERSECT and EXCEPT.

use quorate_sql_functions::{Comparison, resolve_function};
use quorate_sql_parser::ast::{self, SetOperator};
use quorate_sql_plan::expr::{AggregateSpec, Aggregator, Expr, Op, Vars};
use quorate_sql_plan::tree::{Aggregate, AggregateCall, Definition, Kind, Node};
use quorate_sql_types::{Result, Type};

use crate::locking::not_lockable;
use crate::{Binder, Column, Rows, error};

impl<'a> Binder<'a> {
    pub(crate) fn set_operation(
        &mut self,
        operation: &ast::SetOperation,
        recursive: Option<usize>,
    ) -> Result<Rows<'a>> {
        let ast::SetOperation { operator, all, left, right } = operation;
        if !left.locking.is_empty() || !right.locking.is_empty() {
            return Err(not_lockable("UNION/INTERSECT/EXCEPT"));
        }
        let mut left = self.query(left)?;
        let recursive = recursive.filter(|_| *operator == SetOperator::Union);
        recursive.map_or(Ok(()), |name| self.open_working_table(name, &mut left))?;
        let mut right = self.query(right)?;
        self.print(|out| out.set_operation(operation));
        if let Some(name) = recursive
            && let Some(working) = self.close_working_table(name, &left, &mut right)?
        {
            return self.recursive_union(operation, [left, right], &working);
        }
        if *operator == SetOperator::Union {
            let rows = self.append([left, right], "UNION")?;
            return if *all { Ok(rows) } else { self.distinct(rows) };
        }

        // The others count how often each side has a row.
        let construct = if *operator == SetOperator::Except { "EXCEPT" } else { "INTERSECT" };
        if *operator == SetOperator::Except {
            self.refuse_working_table(&right.node, construct)?;
        }
        left.columns.push(Column::new("", Expr::truth(true)));
        right.columns.push(Column::new("", Expr::truth(false)));
        let mut rows = self.append([left, right], construct)?;
        let [in_left, in_right] = self.count_sides(&mut rows)?;
        if *all {
            let copies = match operator {
                SetOperator::Except => self.operator(in_left, "-", in_right)?,
                _ => Expr::new(Op::Least, vec![in_left, in_right], Type::INT8),
            };
            let mut series = self.function("generate_series", vec![Expr::bigint(1), copies])?;
            self.expand_sets(vec![&mut series]).into_iter().for_each(|step| rows.push(step));
        } else {
            let wanted =
                if *operator == SetOperator::Except { Comparison::Eq } else { Comparison::Gt };
            let zero = || Expr::bigint(0);
            rows.push(Kind::Filter(vec![
                in_left.compare(Comparison::Gt, zero()),
                in_right.compare(wanted, zero()),
            ]));
        }
        Ok(rows)
    }

    /// Groups by all columns but the last, which is true for the rows of the left side.
    fn count_sides(&mut self, rows: &mut Rows<'a>) -> Result<[Expr; 2]> {
        let is_left = rows.columns.remove(rows.columns.len() - 1).expr;
        rows.columns.iter().try_for_each(|column| self.check_groupable(&column.expr))?;
        let mut keys =
            Vec::from_iter(rows.columns.iter_mut().map(|column| self.extract(&mut column.expr)));
        let plain_keys = self.collate_group_keys(&mut keys)?;
        let function = Aggregator::BuiltIn(resolve_function("count", &[])?.function);
        let calls = [is_left.clone(), is_left.test(Op::Not)].map(|side| AggregateCall {
            var: self.plan.new_var(),
            spec: AggregateSpec { function: function.clone(), distinct: false, order: Vec::new() },
            args: Vec::new(),
            filter: vec![side],
        });
        let counts = calls.each_ref().map(|call| Expr::var(call.var, Type::INT8));
        rows.push(Kind::Aggregate(Aggregate {
            keys,
            calls: calls.into(),
            merges: false,
            totals: Vec::new(),
        }));
        rows.push(plain_keys);
        Ok(counts)
    }

    fn append(&mut self, sides: [Rows<'a>; 2], construct: &str) -> Result<Rows<'a>> {
        let vars = self.plan.new_vars(sides[0].columns.len());
        self.append_into(vars, sides, construct)
    }

    /// Converts both sides to common types, and has both set `vars`.
    pub(crate) fn append_into(
        &mut self,
        vars: Vars,
        [mut left, mut right]: [Rows<'a>; 2],
        construct: &str,
    ) -> Result<Rows<'a>> {
        if left.columns.len() != right.columns.len() {
            let position = right.columns.first().map_or(0, |column| column.expr.position);
            return Err(error!(
                SYNTAX_ERROR,
                position, "each {construct} query must have the same number of columns"
            ));
        }
        let mut columns = Vec::new();
        for ((a, b), var) in left.columns.iter_mut().zip(&mut right.columns).zip(vars.iter()) {
            let (_, typmod) = self.unify(vec![&mut a.expr, &mut b.expr], construct)?;
            self.keep_common_fields(&mut a.expr, &b.expr);
            self.trace_xids(&a.expr, var);
            self.trace_xids(&b.expr, var);
            let collation = a.expr.collation.with(b.expr.collation);
            self.check_explicit(collation)?;
            let value = Expr { typmod, collation: collation.implicit(), ..a.expr.stand_in(var) };
            columns.push(Column::new(a.name.clone(), value));
        }
        self.print(|out| out.unified([&left, &right]));
        let inputs = [left, right].map(|side| {
            let definitions = vars
                .iter()
                .zip(side.columns)
                .map(|(var, column)| Definition { var, expr: column.expr });
            side.node.then(Kind::Compute(definitions.collect()))
        });
        Ok(Rows {
            node: Node::new(Kind::Append, inputs.into()),
            columns,
            first_var: self.level().first_var,
        })
    }
}
