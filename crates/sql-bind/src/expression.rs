//! The dispatch over all expressions, and the simple ones among them.

use quorate_sql_parser::ast::{self, ExprKind, QualifiedName, Test};
use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Derivation, Expr, Op};
use quorate_sql_schema::{CollationBinding, NamedCollation};
use quorate_sql_types::{CastContext, Numeric, Result, SqlError, Type, Typmod, Value};

use crate::budget::Budget;
use crate::collation::{Compared, check_collatable, resolve_collation};
use crate::grouping_sets::has_binding_collate;
use crate::json::bind_json;
use crate::lookup::Lookup;
use crate::merge::merge_action;
use crate::names::Clause;
use crate::stored::{add_once, parts_of};
use crate::{Binder, Reach, at, error, unsupported};

/// The protocol counts parameters in 16 bits.
const PARAMETERS_MAX: u32 = 65_535;

impl Binder<'_> {
    pub(crate) fn expr(&mut self, expr: &ast::Expr) -> Result<Expr> {
        self.budget.spend(1)?;
        let narrowings = self.xids.narrowed.enter();
        let bound = self.nested(|binder| binder.dispatch(expr)).map_err(at(expr.position));
        let mut bound = bound.inspect_err(|_| self.xids.narrowed.abandon(narrowings))?;
        self.check_narrowing(expr, &bound, narrowings)?;
        self.lookup.check_explicit(bound.collation).map_err(at(expr.position))?;
        self.check_use_of_xmin(&bound).map_err(at(expr.position))?;
        self.records.keep_fields(&self.lookup, &mut self.budget, &mut bound);
        let inner = [bound.position, bound.args.first().map_or(0, |first| first.position)];
        bound.position = inner.into_iter().filter(|inner| *inner > 0).fold(expr.position, u32::min);
        self.printer.show(|out| out.expression(expr, &mut bound));
        Ok(bound)
    }

    pub(crate) fn exprs(&mut self, exprs: &[ast::Expr]) -> Result<Vec<Expr>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    pub(crate) fn condition(&mut self, expr: &ast::Expr, construct: &str) -> Result<Expr> {
        let bound = self.without_sets(construct, |binder| binder.expr(expr))?;
        self.typer().require(bound, Type::BOOL, construct)
    }

    /// The conditions of an optional clause, such as WHERE. For the printer, they stay one.
    pub(crate) fn filter(&mut self, expr: Option<&ast::Expr>, clause: Clause) -> Result<Vec<Expr>> {
        let Some(expr) = expr else { return Ok(Vec::new()) };
        let outer = std::mem::replace(&mut self.level().clause, clause);
        let condition =
            self.condition(expr, if clause == Clause::On { "JOIN/ON" } else { clause.name() })?;
        self.level().clause = outer;
        Ok(if self.printer.is_active() { vec![condition] } else { condition.into_conjuncts() })
    }

    fn dispatch(&mut self, expr: &ast::Expr) -> Result<Expr> {
        let position = expr.position;
        match &expr.kind {
            ExprKind::Null => Ok(Expr::null(Type::UNKNOWN)),
            ExprKind::Bool(value) => Ok(Expr::truth(*value)),
            ExprKind::Integer(number) => Ok(integer(*number)),
            ExprKind::Number(text) => {
                constant(&mut self.budget, Numeric::parse(text)?.into(), Type::NUMERIC)
            }
            ExprKind::String(text) => constant(&mut self.budget, Value::text(text), Type::UNKNOWN),
            ExprKind::BitString(text) => {
                bit_string(&mut self.lookup, &mut self.plan, &mut self.budget, text, position)
            }
            ExprKind::Parameter(number) => self.parameter(*number),
            ExprKind::Default => {
                Err(error!(SYNTAX_ERROR, 0, "DEFAULT is not allowed in this context"))
            }
            ExprKind::Column(table, name) => {
                Ok(self.column(table.as_deref(), name, position)?.expr)
            }
            ExprKind::Star(Some(table)) => {
                self.row_variable(table)?.map_or_else(|| self.whole_row(table), Ok)
            }
            ExprKind::Star(None) | ExprKind::Field(_, None) => {
                Err(unsupported("row expansion via \"*\" in this place", 0))
            }
            ExprKind::Field(record, Some(name)) => self.field(record, name),
            ExprKind::Subscript(array, subscripts) => self.subscript(array, subscripts),
            ExprKind::Prefix(operator, operand) => self.prefix(operator, operand),
            ExprKind::Infix(left, operator, right) => {
                let symbol = self.lookup.operator_symbol(operator)?;
                self.infix(left, symbol, right)
            }
            ExprKind::And(operands) => self.logical(Op::And, operands, "AND"),
            ExprKind::Or(operands) => self.logical(Op::Or, operands, "OR"),
            ExprKind::Not(operand) => self.logical(Op::Not, std::slice::from_ref(operand), "NOT"),
            ExprKind::Is(operand, test) => self.is(operand, *test),
            ExprKind::IsDistinct(left, right) => self.is_distinct(left, right),
            ExprKind::Between(operands) => self.between(operands.each_ref()),
            ExprKind::BetweenSymmetric(operands) => self.between_symmetric(operands),
            ExprKind::InList(left, list) => self.in_list(left, list),
            ExprKind::QuantifiedArray(left, operator, quantifier, array) => {
                self.any_or_all(left, operator, *quantifier, array)
            }
            ExprKind::QuantifiedQuery(left, operator, quantifier, query) => self
                .shared(expr, |binder| binder.quantified_query(left, operator, *quantifier, query)),
            ExprKind::Subquery(query) => {
                self.shared(expr, |binder| binder.scalar_subquery(query, position))
            }
            ExprKind::Exists(query) => self.shared(expr, |binder| binder.exists(query)),
            ExprKind::ArrayQuery(query) => self.shared(expr, |binder| binder.array_subquery(query)),
            ExprKind::Array(elements) => self.array(elements, None),
            ExprKind::Row(fields) => self.row(fields),
            ExprKind::Cast(operand, ty) => self.explicit_cast(operand, ty, position),
            ExprKind::Json(json) => bind_json(self, json, position),
            ExprKind::Collate(operand, collation) => self.collate(operand, collation),
            ExprKind::Case(case) => self.without_sets("CASE", |binder| binder.case(case)),
            ExprKind::Coalesce(list) => self
                .without_sets("COALESCE", |binder| binder.choice(Op::Coalesce, list, "COALESCE")),
            ExprKind::Greatest(list) => self.choice(Op::Greatest, list, "GREATEST"),
            ExprKind::Least(list) => self.choice(Op::Least, list, "LEAST"),
            ExprKind::NullIf(left, right) => self.null_if(left, right),
            ExprKind::SessionValue(keyword, precision) => {
                self.typer().session_value(keyword, *precision)
            }
            ExprKind::Call(call) => self.call(call, Vec::new()),
            ExprKind::MergeAction => merge_action(&self.text.names),
            ExprKind::Grouping(keys) => self.grouping(keys),
        }
    }

    fn parameter(&mut self, number: u32) -> Result<Expr> {
        if let Some(variables) = self.text.variables.get() {
            let place = (number as usize).checked_sub(1);
            if let Some(variable) = place.and_then(|place| variables.numbered(place)) {
                return self.variable(variable);
            }
        }
        if !self.takes_parameters
            || self.text.variables.get().is_some()
            || !(1..=PARAMETERS_MAX).contains(&number)
        {
            return Err(error!(UNDEFINED_PARAMETER, 0, "there is no parameter ${number}"));
        }
        let types = &mut self.plan.parameters;
        let index = number as usize - 1;
        types.resize(types.len().max(index + 1), Type::UNKNOWN);
        let parameter = Expr::new(Op::Parameter(index), Vec::new(), types[index]);
        self.typer().guarded(parameter, CastContext::Assignment, Reach::Nested)
    }

    fn logical(&mut self, op: Op, operands: &[ast::Expr], construct: &str) -> Result<Expr> {
        let operands = operands.iter().map(|operand| self.condition(operand, construct));
        Ok(Expr::new(op, operands.collect::<Result<_>>()?, Type::BOOL))
    }

    fn is(&mut self, operand: &ast::Expr, test: Test) -> Result<Expr> {
        Ok(match test {
            Test::Null => self.expr(operand)?.test(Op::IsNull),
            Test::NotNull => self.expr(operand)?.test(Op::IsNotNull),
            Test::True => self.condition(operand, "IS TRUE")?.test(Op::IsTrue),
            Test::False => self.condition(operand, "IS FALSE")?.test(Op::Not).test(Op::IsTrue),
            Test::Unknown => self.condition(operand, "IS UNKNOWN")?.test(Op::IsNull),
        })
    }

    fn explicit_cast(
        &mut self,
        operand: &ast::Expr,
        ty: &ast::TypeName,
        position: u32,
    ) -> Result<Expr> {
        if let Some(row) = self.cast_to_own_row(operand, ty) {
            return Ok(row);
        }
        let (ty, typmod) = self.lookup.type_named(&mut self.plan, ty)?;
        let (base, length) = self.lookup.catalog().base_type(ty, typmod);
        let operand = match (&operand.kind, base.element()) {
            (ExprKind::Array(elements), Some(element)) => {
                self.array(elements, Some((element, length)))?
            }
            _ => self.expr(operand)?,
        };
        self.typer().cast_to_fit(operand, (ty, typmod), position)
    }

    fn case(&mut self, ast::Case { operand, branches, otherwise }: &ast::Case) -> Result<Expr> {
        let mut operand = operand.as_ref().map(|operand| self.expr(operand)).transpose()?;
        operand.iter_mut().try_for_each(|operand| self.typer().settle(operand))?;
        let mut args = Vec::with_capacity(2 * branches.len() + 1);
        for (when, then) in branches {
            let mut condition = self.expr(when)?;
            if let Some(operand) = &operand {
                let operand = operand.as_operand();
                condition =
                    self.typer().operator(operand, "=", condition).map_err(at(when.position))?;
            }
            args.extend([
                self.typer().require(condition, Type::BOOL, "CASE/WHEN")?,
                self.expr(then)?,
            ]);
        }
        let mut otherwise =
            otherwise.as_ref().map_or(Ok(Expr::default()), |last| self.expr(last))?;
        // ELSE has the first say in the common type.
        let results = [&mut otherwise].into_iter().chain(args.iter_mut().skip(1).step_by(2));
        let (ty, typmod) = self.typer().unify(results.collect(), "CASE")?;
        args.push(otherwise);
        let mut case = Expr::new(Op::Case, args, ty);
        if let Some(operand) = operand {
            case = Expr::new(Op::Let, vec![operand, case], ty);
        }
        Ok(case.with_typmod(typmod))
    }

    /// An operation that returns one of its arguments.
    fn choice(&mut self, op: Op, list: &[ast::Expr], construct: &str) -> Result<Expr> {
        let mut args = self.exprs(list)?;
        let (ty, typmod) = self.typer().unify(args.iter_mut().collect(), construct)?;
        if op == Op::Coalesce {
            return Ok(Expr::new(op, args, ty).with_typmod(typmod));
        }
        self.comparer().check_ordered(&args[0])?;
        let collating = self.comparer().collate_arguments(&mut args, Compared::Order)?;
        Ok(Expr::new(op, args, ty).with_typmod(typmod).uncollated(&collating))
    }

    /// Binds a construct in which no function may return a set.
    pub(crate) fn without_sets<T>(
        &mut self,
        construct: &str,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let before = self.level().set_calls;
        let bound = bind(self)?;
        if self.level().set_calls == before {
            Ok(bound)
        } else {
            Err(crate::call::misplaced_set(construct))
        }
    }

    /// `operand COLLATE name`.
    fn collate(&mut self, operand: &ast::Expr, name: &QualifiedName) -> Result<Expr> {
        let mut operand = self.expr(operand)?;
        check_collatable(operand.ty)?;
        let id = match self.lookup.stored() {
            // A text records every collation but those of format level 1.
            Some(sql) => {
                let known = sql.collations.iter().find(|known| known.name == parts_of(name));
                let id = known.map(|known| known.id);
                id.or_else(|| NamedCollation::built_in_named(&name.name))
                    .ok_or_else(|| SqlError::corrupt("collation"))?
            }
            None => resolve_collation(name, operand.ty, self.lookup.scope())?,
        };
        if let Some(sql) = self.lookup.recorded()
            && NamedCollation::name_at_level_1(id).is_none()
        {
            add_once(&mut sql.collations, CollationBinding { name: parts_of(name), id });
        }
        // GROUP BY must still find an operand with its own COLLATE. Folding removes this wrapper.
        if operand.ty != Type::UNKNOWN && has_binding_collate(&operand) {
            self.printer.show(|out| {
                let term = out.term(&operand);
                out.attach(&mut operand, term);
            });
            operand = operand.within(Op::Coalesce);
        }
        Ok(Expr { collation: Derivation::Explicit(id), ..operand })
    }
}

pub(crate) fn constant(budget: &mut Budget, value: Value, ty: Type) -> Result<Expr> {
    budget.spend_on_constant(value.memory_size())?;
    Ok(Expr::constant(value, ty))
}

fn bit_string(
    lookup: &mut Lookup<'_>,
    plan: &mut Plan,
    budget: &mut Budget,
    text: &str,
    position: u32,
) -> Result<Expr> {
    let value = lookup.literal(plan, text, Type::BIT, Typmod::NONE).map_err(at(position))?;
    constant(budget, value, Type::BIT)
}

/// An integer literal is an `integer` if it fits, and else a `bigint`.
fn integer(number: i64) -> Expr {
    let ty = if i32::try_from(number).is_ok() { Type::INT4 } else { Type::INT8 };
    Expr::constant(Value::Int(number), ty)
}
