//! Applies operators to bound operands.

use quorate_sql_functions::{Comparison, Resolved, extensions_with};
use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ast::Quantifier;
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_plan::too_complex;
use quorate_sql_schema::{Extension, oids};
use quorate_sql_types::{Result, Type};

use crate::coerce::{array_of, check_database};
use crate::domain::without_domain;
use crate::extract::copy_expr;
use crate::lookup::Lookup;
use crate::stored::add_once;
use crate::typer::Typer;
use crate::{error, unsupported};

/// Each field of `(a, b) < (c, d)` adds two levels to the expression. An index has no more columns.
const ORDERED_FIELDS_MAX: usize = 32;
/// An operator keeps this schema until it is resolved, because it excludes those of extensions.
const CATALOG_PREFIX: &str = "pg_catalog.";

/// The symbol of an operator from [`Lookup::operator_symbol`].
pub(crate) fn without_catalog(operator: &str) -> &str {
    operator.strip_prefix(CATALOG_PREFIX).unwrap_or(operator)
}

impl Typer<'_, '_> {
    pub(crate) fn operator(&mut self, left: Expr, operator: &str, right: Expr) -> Result<Expr> {
        if left.ty.is_row() {
            self.records.check_same_fields(self.lookup, &left, &right)?;
        }
        let are_alike =
            left.ty.base() == right.ty.base() && self.lookup.is_ordered_row(left.ty.base());
        let resolved = self.lookup.resolve_infix(left.ty, operator, right.ty)?;
        let mut bound = self.apply(&resolved, vec![left, right])?;
        // Such rows need no look at the types of their fields, so indexes and hashes can serve.
        if are_alike && let Some(comparison) = Comparison::from_symbol(without_catalog(operator)) {
            bound.op = Op::Compare(comparison);
        }
        if resolved.function.takes_columns() { self.guarded_row(bound) } else { Ok(bound) }
    }

    /// Spells the comparison out with AND and OR, from which the planner derives key ranges.
    pub(crate) fn compare_rows(
        &mut self,
        left: Vec<Expr>,
        written: &str,
        right: Vec<Expr>,
    ) -> Result<Expr> {
        let operator = without_catalog(written);
        let mut tests = Vec::with_capacity(left.len());
        // The `<>` of points belongs to no order, so PostgreSQL cannot extend it to rows.
        if left.len() > 1
            && left.iter().chain(&right).any(|own| own.ty.base() == Type::POINT)
            && operator == "<>"
        {
            return Err(unsupported("comparing rows that contain a point", 0));
        }
        for (left, right) in pairs(left, right)? {
            let test = self.operator(left, written, right)?;
            tests.push(self.require(test, Type::BOOL, "a row comparison")?);
        }
        let term = self.printer.get_mut().map(|out| out.rows(operator, &tests));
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
            let decides =
                Expr { op: Op::Compare(strict), ..copy_expr(self.plan, self.budget, &test)? };
            let ties = Expr { op: Op::Compare(Comparison::Eq), ..test };
            Ok(Expr::connect(Op::Or, vec![decides, Expr::connect(Op::And, vec![ties, rest])]))
        })?;
        if let Some(term) = term {
            self.printer.show(|out| out.attach(&mut ordered, term));
        }
        Ok(ordered)
    }

    pub(crate) fn quantified_array(
        &mut self,
        [left, mut array]: [Expr; 2],
        operator: &str,
        quantifier: Quantifier,
    ) -> Result<Expr> {
        array = without_domain(self.lookup, array);
        let requires = |what| error!(WRONG_OBJECT_TYPE, 0, "op ANY/ALL (array) requires {what}");
        let element = match array.ty {
            Type::UNKNOWN => Type::UNKNOWN,
            ty => ty.element().ok_or_else(|| requires("array on right side"))?,
        };
        let resolved = self.lookup.resolve_infix(left.ty, operator, element)?;
        if resolved.result != Type::BOOL {
            return Err(requires("operator to yield boolean"));
        }
        let left = self.cast_argument(left, resolved.arguments[0], resolved.function)?;
        if element != resolved.arguments[1] {
            array =
                self.cast_argument(array, array_of(resolved.arguments[1])?, resolved.function)?;
        }
        let mut function = resolved.function;
        let mut args = vec![left, array];
        self.comparer().collate_call(&mut function, &mut args)?;
        let op = match quantifier {
            Quantifier::Any => Op::Any(function),
            Quantifier::All => Op::All(function),
        };
        Ok(Expr::new(op, args, Type::BOOL))
    }
}

impl Lookup<'_> {
    fn extensions(&self) -> &[Extension] {
        self.catalog().database(self.path().database).map_or(&[], |own| &own.extensions)
    }

    /// An extension's operators compete only where it is installed. A stored text keeps its choice.
    fn resolve_infix(&mut self, left: Type, written: &str, right: Type) -> Result<Resolved> {
        let operator = without_catalog(written);
        let is_offered = |name: &str| {
            [left, right].iter().any(|ty| ty.leaf().extension() == Some(name))
                || match self.stored() {
                    Some(sql) => sql.extensions.iter().any(|own| own == name),
                    None => self.extensions().iter().any(|own| own.name == name),
                }
        };
        let resolved = self
            .resolver()
            .operator_among(operator, Some(left), right, &|own| is_offered(own.name))?;
        let Some(extension) = resolved.function.entry().extension() else { return Ok(resolved) };
        let is_in_catalog = |name: &str| {
            self.extensions().iter().any(|own| own.name == name && own.schema == oids::PG_CATALOG)
        };
        // Stored texts have always ignored that schema, so a new one cannot rely on it.
        if written != operator && self.stored().is_none() && !is_in_catalog(extension.name) {
            let built_in = self
                .resolver()
                .operator_among(operator, Some(left), right, &|own| is_in_catalog(own.name))?;
            if self.is_recording() {
                let what = format!("OPERATOR({written}) on {} in a definition", extension.name);
                return Err(unsupported(what, 0).with_hint("Cast the operands to text."));
            }
            return Ok(built_in);
        }
        if let Some(sql) = self.recorded() {
            add_once(&mut sql.extensions, extension.name.into());
        }
        Ok(resolved)
    }

    /// Removes the schema from `OPERATOR(schema.symbol)`, if an extension there has that operator.
    /// `pg_catalog` stays.
    pub(crate) fn operator_symbol<'t>(&mut self, written: &'t str) -> Result<&'t str> {
        let Some((mut schema, symbol)) = written.rsplit_once('.') else { return Ok(written) };
        if let Some((database, rest)) = schema.rsplit_once('.')
            && self.catalog().schema_named(self.path().database, schema).is_none()
        {
            if self.stored().is_none() {
                let name = QualifiedName {
                    database: Some(database.into()),
                    schema: Some(rest.into()),
                    name: symbol.into(),
                    position: 0,
                };
                check_database(&name, self.scope())?;
            }
            schema = rest;
        }
        if schema == "pg_catalog" {
            return Ok(&written[written.len() - CATALOG_PREFIX.len() - symbol.len()..]);
        }
        let has_it = |own: &Extension| {
            self.schema_name(own.schema) == schema
                && extensions_with(symbol).any(|known| known.name == own.name)
        };
        // A stored text may be older than the schema's name.
        let exists = self.stored().is_some() || self.extensions().iter().any(has_it);
        Ok(if exists { symbol } else { written })
    }
}

pub(crate) fn pairs(
    left: Vec<Expr>,
    right: Vec<Expr>,
) -> Result<impl Iterator<Item = (Expr, Expr)>> {
    if left.len() != right.len() {
        return Err(error!(SYNTAX_ERROR, 0, "the two rows have different numbers of fields"));
    }
    Ok(left.into_iter().zip(right))
}
