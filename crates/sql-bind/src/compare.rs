//! Operators, and the comparisons that are built from them.

use quorate_sql_functions::Comparison;
use quorate_sql_functions::{Resolved, extensions_with};
use quorate_sql_parser::ast::{self, ExprKind, Quantifier};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_schema::Extension;
use quorate_sql_types::{Result, Type};

use crate::coerce::array_of;
use crate::stored::add_once;
use crate::{Binder, error, too_complex, unsupported};

/// Each field of `(a, b) < (c, d)` adds two levels to the expression. An index has no more columns.
const ORDERED_FIELDS_MAX: usize = 32;

fn is_row(expr: &Expr) -> bool {
    matches!(expr.op, Op::Row(_))
}

fn pairs(left: Vec<Expr>, right: Vec<Expr>) -> Result<impl Iterator<Item = (Expr, Expr)>> {
    if left.len() != right.len() {
        return Err(error!(SYNTAX_ERROR, 0, "unequal number of entries in row expressions"));
    }
    Ok(left.into_iter().zip(right))
}

impl Binder<'_> {
    pub(crate) fn prefix(&mut self, operator: &str, operand: &ast::Expr) -> Result<Expr> {
        let operand = self.expr(operand)?;
        self.apply(&self.resolver().operator(operator, None, operand.ty)?, vec![operand])
    }

    pub(crate) fn operator(&mut self, left: Expr, operator: &str, right: Expr) -> Result<Expr> {
        if left.ty.is_row() {
            self.check_same_fields(&left, &right)?;
        }
        let are_alike = left.ty.base() == right.ty.base() && self.is_ordered_row(left.ty.base());
        let resolved = self.resolve_infix(left.ty, operator, right.ty)?;
        let mut bound = self.apply(&resolved, vec![left, right])?;
        // Such rows need no look at the types of their fields, so indexes and hashes can serve.
        if let Some(comparison) = Comparison::from_symbol(operator).filter(|_| are_alike) {
            bound.op = Op::Compare(comparison);
        }
        Ok(bound)
    }

    fn extensions(&self) -> &[Extension] {
        self.scope.catalog.database(self.scope.path.database).map_or(&[], |own| &own.extensions)
    }

    /// An extension's operators compete only where it is installed. A stored text keeps its choice.
    fn resolve_infix(&mut self, left: Type, operator: &str, right: Type) -> Result<Resolved> {
        let is_offered = |name: &str| {
            [left, right].iter().any(|ty| ty.leaf().extension() == Some(name))
                || match &self.text.stored {
                    Some(sql) => sql.extensions.iter().any(|own| own == name),
                    None => self.extensions().iter().any(|own| own.name == name),
                }
        };
        let resolved = self
            .resolver()
            .operator_among(operator, Some(left), right, &|own| is_offered(own.name))?;
        if let Some(extension) = resolved.function.entry().extension()
            && let Some(sql) = self.recorded()
        {
            add_once(&mut sql.extensions, extension.name.into());
        }
        Ok(resolved)
    }

    /// Removes the schema from `OPERATOR(schema.symbol)`, if an extension there has that operator.
    pub(crate) fn operator_symbol<'t>(&self, written: &'t str) -> &'t str {
        let Some((schema, symbol)) = written.rsplit_once('.') else { return written };
        let has_it = |own: &Extension| {
            self.schema_name(own.schema) == schema
                && extensions_with(symbol).any(|known| known.name == own.name)
        };
        // A stored text may be older than the schema's name.
        let exists = self.text.stored.is_some() || self.extensions().iter().any(has_it);
        if exists { symbol } else { written }
    }

    fn is_ordered_row(&self, ty: Type) -> bool {
        ty.is_composite() && self.types_within(ty).all(Type::is_ordered)
    }

    /// Checks that values can be sorted.
    pub(crate) fn check_ordered(&self, expr: &Expr) -> Result<()> {
        self.check_comparable(expr, Type::is_ordered)?;
        self.check_key_is_not_xmin(expr)
    }

    /// Checks that equal values can be found. Two types have equality, but no order.
    pub(crate) fn check_groupable(&self, expr: &Expr) -> Result<()> {
        let has_equality =
            |ty: Type| ty.is_ordered() || matches!(ty.leaf(), Type::XID | Type::ACLITEM);
        self.check_comparable(expr, has_equality)
    }

    fn check_comparable(&self, expr: &Expr, is_comparable: fn(Type) -> bool) -> Result<()> {
        // 0.3.0 did not look at the fields of a table's row, so a stored text may rely on that.
        let has_comparable_fields =
            || self.text.stored.is_some() || self.types_within(expr.ty).all(is_comparable);
        if is_comparable(expr.ty) && has_comparable_fields() {
            return Ok(());
        }
        let problem = "could not identify an ordering operator for type";
        Err(error!(UNDEFINED_FUNCTION, expr.position, "{problem} {}", expr.ty))
    }

    /// The types of all fields, and the bases of all domains, at any depth inside a type.
    fn types_within(&self, ty: Type) -> impl Iterator<Item = Type> {
        let catalog = self.scope.catalog;
        catalog.definitions_within(ty).into_iter().flat_map(|oid| catalog.type_parts(oid))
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
                self.shared(&row, |it| it.row_subquery(left, operator, query))
            }
            (ExprKind::Row(left), ExprKind::Row(right)) => {
                let (left, right) = (self.expanded(left)?, self.expanded(right)?);
                self.compare_rows(left, operator, right)
            }
            _ => {
                let (left, right) = (self.expr(left)?, self.expr(right)?);
                self.operator(left, operator, right)
            }
        }
    }

    /// Spells the comparison out with AND and OR, from which the planner derives key ranges.
    pub(crate) fn compare_rows(
        &mut self,
        left: Vec<Expr>,
        operator: &str,
        right: Vec<Expr>,
    ) -> Result<Expr> {
        let mut tests = Vec::with_capacity(left.len());
        for (left, right) in pairs(left, right)? {
            let test = self.operator(left, operator, right)?;
            tests.push(self.require(test, Type::BOOL, "a row comparison")?);
        }
        let term = self.printer.as_mut().map(|out| out.rows(operator, &tests));
        let strict = match tests.first().map(|test| &test.op) {
            None => {
                return Err(error!(FEATURE_NOT_SUPPORTED, 0, "cannot compare rows of zero length"));
            }
            _ if tests.len() == 1 || operator == "=" => return Ok(Expr::connect(Op::And, tests)),
            _ if operator == "<>" => return Ok(Expr::connect(Op::Or, tests)),
            Some(Op::Compare(Comparison::Lt | Comparison::Le)) => Comparison::Lt,
            Some(Op::Compare(Comparison::Gt | Comparison::Ge)) => Comparison::Gt,
            Some(_) => return Err(unsupported(format_args!("comparing rows with {operator}"), 0)),
        };
        if tests.len() > ORDERED_FIELDS_MAX {
            return Err(too_complex(ORDERED_FIELDS_MAX, "fields in an ordered comparison of rows"));
        }
        let last = tests.remove(tests.len() - 1);
        let mut ordered = tests.into_iter().try_rfold(last, |rest, test| {
            if test.is_volatile() {
                return Err(unsupported("a volatile function in an ordered comparison of rows", 0));
            }
            let decides = Expr { op: Op::Compare(strict), ..self.copy(&test)? };
            let ties = Expr { op: Op::Compare(Comparison::Eq), ..test };
            Ok(Expr::connect(Op::Or, vec![decides, Expr::connect(Op::And, vec![ties, rest])]))
        })?;
        if let Some(term) = term {
            self.print(|out| out.attach(&mut ordered, term));
        }
        Ok(ordered)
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
        let (left, right) = (self.expr(left)?, self.expr(right)?);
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
            let are_alike_rows = [&left, &right]
                .iter()
                .all(|side| side.ty.is_row() && self.fields_of(side).is_some());
            // Such a variable has no fields while it is NULL, and is bound again once it has some.
            let has_unassigned_record = [&left, &right].iter().any(|side| {
                matches!(side.op, Op::Parameter(_))
                    && side.ty == Type::RECORD
                    && self.variables().is_some()
            });
            let equal = self.operator(left, "=", right)?;
            match equal.op {
                Op::Compare(_) => {}
                // A trigger that compares OLD and NEW must outlive a new column of type `json`.
                _ if are_alike_rows || has_unassigned_record => self.note_new_syntax(),
                _ => return Err(unsupported("IS DISTINCT FROM on these types", 0)),
            }
            Ok(Expr { op: Op::IsDistinct, ..equal })
        });
        Ok(Expr::connect(Op::Or, tests.collect::<Result<_>>()?))
    }

    pub(crate) fn null_if(&mut self, left: &ast::Expr, right: &ast::Expr) -> Result<Expr> {
        let (mut left, right) = (self.expr(left)?, self.expr(right)?);
        let equals = self.resolver().operator("=", Some(left.ty), right.ty)?;
        // The result has the type of the operator's left side. PostgreSQL has operators that take
        // these types as they are, where we widen them.
        left = self.without_domain(left);
        if !matches!(left.ty, Type::FLOAT4 | Type::DATE | Type::TIMESTAMP) {
            left = self.cast(left, equals.arguments[0])?;
        }
        let Expr { ty, typmod, .. } = left;
        let (operand, collation) = (left.as_operand(), left.collation.with(right.collation));
        let equal = self.apply(&equals, vec![operand.clone(), right])?;
        let case = Expr::new(Op::Case, vec![equal, Expr::null(ty), operand], ty);
        Ok(Expr { collation, typmod, ..Expr::new(Op::Let, vec![left, case], ty) })
    }

    /// The items that read no column form one array if they have a common type. Each other item
    /// has its own comparison, and so its own operator.
    pub(crate) fn in_list(&mut self, left: &ast::Expr, list: &[ast::Expr]) -> Result<Expr> {
        let (left, mut items) = (self.expr(left)?, self.exprs(list)?);
        let first_var = self.level().first_var;
        let is_fixed = |item: &Expr| !item.reads(&|var| var >= first_var);
        let fixed = items.iter().filter(|item| is_fixed(item));
        let types = Vec::from_iter([&left].into_iter().chain(fixed).map(|item| item.ty));
        let mut tests = Vec::new();
        if types.len() > 2
            && let Ok(ty) = self.resolver().common_type(&types, "IN")
            && let Some(array_type) = ty.array().filter(|_| ty != Type::RECORD)
        {
            let elements =
                items.extract_if(.., |item| is_fixed(item)).map(|item| self.cast(item, ty));
            let array = Expr::new(Op::Array, elements.collect::<Result<_>>()?, array_type);
            let operands = [self.copy(&left)?, array];
            tests.push(self.quantified_array(operands, "=", Quantifier::Any)?);
        }
        for item in items {
            let left = self.copy(&left)?;
            tests.push(if is_row(&left) && is_row(&item) {
                self.compare_rows(left.args, "=", item.args)?
            } else {
                self.operator(left, "=", item)?
            });
        }
        Ok(Expr::connect(Op::Or, tests))
    }

    pub(crate) fn quantified_array(
        &mut self,
        [left, mut array]: [Expr; 2],
        operator: &str,
        quantifier: Quantifier,
    ) -> Result<Expr> {
        array = self.without_domain(array);
        let requires = |what| error!(WRONG_OBJECT_TYPE, 0, "op ANY/ALL (array) requires {what}");
        let element = match array.ty {
            Type::UNKNOWN => Type::UNKNOWN,
            ty => ty.element().ok_or_else(|| requires("array on right side"))?,
        };
        let resolved = self.resolve_infix(left.ty, operator, element)?;
        if resolved.result != Type::BOOL {
            return Err(requires("operator to yield boolean"));
        }
        let left = self.cast_argument(left, resolved.arguments[0], resolved.function)?;
        if element != resolved.arguments[1] {
            array =
                self.cast_argument(array, array_of(resolved.arguments[1])?, resolved.function)?;
        }
        let (mut function, mut args) = (resolved.function, vec![left, array]);
        self.collate_call(&mut function, &mut args)?;
        let op = match quantifier {
            Quantifier::Any => Op::Any(function),
            Quantifier::All => Op::All(function),
        };
        Ok(Expr::new(op, args, Type::BOOL))
    }
}
