//! Casts, and the types of literals and parameters.

use std::mem::take;

use quorate_sql_functions::{Function, find_cast};
use quorate_sql_parser::ast::{QualifiedName, TypeName};
use quorate_sql_plan::Plan;
use quorate_sql_plan::expr::{Derivation, Expr, Op};
use quorate_sql_schema::{Column, oids};
use quorate_sql_types::{CastContext, Category, Result, SqlError, Type, Typmod, Value};

use crate::typer::Typer;
use crate::{Reach, Scope, at, error, unsupported};

const STANDARD_DOMAINS: [&str; 5] =
    ["cardinal_number", "character_data", "sql_identifier", "time_stamp", "yes_or_no"];

/// Finds a type and checks its modifiers.
///
/// # Errors
/// 42704 if there is no such type, 0A000 if only PostgreSQL has it, and 22023 for a bad modifier.
pub fn resolve_type(type_name: &TypeName, scope: &Scope<'_>) -> Result<(Type, Typmod)> {
    let name = &type_name.name;
    check_database(name, scope)?;
    let ty = scope.catalog.resolve_type(scope.path, name.schema.as_deref(), &name.name).map_err(
        |error| match name.schema.as_deref() {
            Some("information_schema") if STANDARD_DOMAINS.contains(&&*name.name) => {
                unsupported(format_args!("the domain {name}"), name.position)
            }
            _ => at(name.position)(error),
        },
    )?;
    modified(ty, type_name)
}

/// Applies the modifiers and brackets that follow the name of a type.
pub(crate) fn modified(
    ty: Type,
    TypeName { name, modifiers, is_array }: &TypeName,
) -> Result<(Type, Typmod)> {
    let undefined = || error!(UNDEFINED_OBJECT, name.position, "type \"{name}\" does not exist");
    let typmod = Typmod::new(ty, modifiers).map_err(at(name.position))?;
    Ok((if *is_array { ty.array().ok_or_else(undefined)? } else { ty }, typmod))
}

/// Whether the name can stand for a built-in function or collation.
pub(crate) fn is_built_in(name: &QualifiedName, scope: &Scope<'_>) -> Result<bool> {
    check_database(name, scope)?;
    let Some(schema) = name.schema.as_ref().filter(|schema| *schema != "pg_catalog") else {
        return Ok(true);
    };
    if schema == "pg_temp" && scope.path.temporary.is_some() {
        return Ok(false);
    }
    match scope.catalog.schema_named(scope.path.database, schema) {
        Some(schema) => Ok(schema.oid == oids::INFORMATION_SCHEMA && name.name.starts_with("_pg_")),
        None => {
            Err(error!(INVALID_SCHEMA_NAME, name.position, "schema \"{schema}\" does not exist"))
        }
    }
}

pub(crate) fn check_database(name: &QualifiedName, scope: &Scope<'_>) -> Result<()> {
    let current = || scope.catalog.database(scope.path.database).map(|database| &database.name);
    if name.database.is_none() || name.database.as_ref() == current() {
        return Ok(());
    }
    Err(error!(
        FEATURE_NOT_SUPPORTED,
        name.position, "cross-database references are not implemented: {name}"
    ))
}

pub(crate) fn array_of(element: Type) -> Result<Type> {
    element.array().ok_or_else(|| {
        error!(UNDEFINED_OBJECT, 0, "could not find array type for data type {element}")
    })
}

pub(crate) fn fit(expr: Expr, typmod: Typmod, context: CastContext) -> Expr {
    if typmod == Typmod::NONE || typmod == expr.typmod {
        return expr.with_typmod(typmod);
    }
    let Expr { ty, position, .. } = expr;
    Expr { typmod, position, ..Expr::new(Op::Fit(typmod, context), vec![expr], ty) }
}

impl Typer<'_, '_> {
    /// Converts to `ty`. `refusal` builds the error for a type that has no such cast.
    pub(crate) fn convert(
        &mut self,
        mut expr: Expr,
        ty: Type,
        context: CastContext,
        refusal: &dyn Fn(Type) -> SqlError,
    ) -> Result<Expr> {
        let Expr { ty: from, position, .. } = expr;
        match (&mut expr.op, from) {
            _ if from == ty => return Ok(expr),
            // A row keeps its type where any record will do.
            _ if ty == Type::RECORD && from.is_row()
                || ty == Type::RECORD_ARRAY && from.base().element().is_some_and(Type::is_row) =>
            {
                self.records.note_field(self.lookup, from, Derivation::Default);
                return Ok(expr);
            }
            (_, Type::RECORD) if ty.is_composite() => {
                return self.convert_record(expr, ty, context, refusal);
            }
            (op, _)
                if ty.is_domain() && !matches!((&*op, from), (Op::Parameter(_), Type::UNKNOWN)) =>
            {
                return self.convert_to_domain(expr, ty, context, refusal);
            }
            (Op::Constant(Value::Null), Type::UNKNOWN) => {}
            (Op::Constant(_), Type::UNKNOWN) if matches!(ty, Type::TEXT | Type::VARCHAR) => {}
            (Op::Constant(value), Type::UNKNOWN) => {
                let text = value.as_str().unwrap_or_default();
                *value =
                    self.lookup.literal(self.plan, text, ty, expr.typmod).map_err(at(position))?;
            }
            (Op::Parameter(index), Type::UNKNOWN) => {
                let earlier = std::mem::replace(&mut self.plan.parameters[*index], ty);
                if earlier != Type::UNKNOWN && earlier != ty {
                    let problem = "inconsistent types deduced for parameter";
                    let error = error!(AMBIGUOUS_PARAMETER, position, "{problem} ${}", *index + 1);
                    return Err(
                        error.with_detail(format!("It is used both as {earlier} and as {ty}."))
                    );
                }
            }
            _ if let Some(cast) = self.lookup.user_cast(from, ty) => {
                if cast.context > context {
                    return Err(at(position)(refusal(from)));
                }
                expr = self.apply_user_cast(cast, expr, ty)?;
            }
            _ => {
                let cast =
                    find_cast(from, ty, context).ok_or_else(|| at(position)(refusal(from)))?;
                self.plan.casts_node_tree |= from == Type::PG_NODE_TREE;
                if !cast.is_noop() {
                    note_text_form(self.plan, from);
                    note_text_form(self.plan, ty);
                }
                expr = Expr::new(Op::Cast(cast), vec![expr], ty);
            }
        }
        let collation = match expr.collation {
            derived if derived != Derivation::Default && ty.is_collatable() => derived,
            _ => self.lookup.collation_of_type(ty),
        };
        let converted = Expr { ty, typmod: Typmod::NONE, collation, position, ..expr };
        match (from.category(), from.leaf().category()) {
            (Category::Unknown | Category::String, _) => {
                self.guarded(converted, CastContext::Assignment, Reach::Nested)
            }
            // Each element is read from its text.
            (_, Category::String) => self.guarded(converted, context, Reach::Nested),
            _ => self.guarded(converted, context, Reach::Outer),
        }
    }

    /// Like `convert`, and enforces a length or precision.
    pub(crate) fn convert_to_fit(
        &mut self,
        mut expr: Expr,
        (ty, typmod): (Type, Typmod),
        context: CastContext,
        refusal: &dyn Fn(Type) -> SqlError,
    ) -> Result<Expr> {
        // The fields of an interval decide what its literal means: `INTERVAL '1' DAY`.
        if expr.ty == Type::UNKNOWN && ty == Type::INTERVAL {
            expr.typmod = typmod;
        }
        // Only a length completes the cast from an integer to `bit`.
        let is_one_bit = ty.leaf() == Type::BIT
            && expr.ty.leaf().is_integer()
            && matches!(
                self.lookup.catalog().base_type(ty, typmod),
                (Type::BIT | Type::BIT_ARRAY, Typmod::NONE)
            );
        if is_one_bit {
            expr = fit(self.convert(expr, ty.base(), context, refusal)?, Typmod(1), context);
            return self.convert(expr, ty, context, refusal);
        }
        Ok(fit(self.convert(expr, ty, context, refusal)?, typmod, context))
    }

    pub(crate) fn cast(&mut self, expr: Expr, ty: Type) -> Result<Expr> {
        if expr.ty == ty { Ok(expr) } else { self.cast_to_fit(expr, (ty, Typmod::NONE), 0) }
    }

    /// Converts a value to the type that the function takes.
    pub(crate) fn cast_argument(&mut self, expr: Expr, ty: Type, of: Function) -> Result<Expr> {
        let is_compared = expr.ty != ty && of.comparison().is_some();
        let mut expr = self.cast(expr, ty)?;
        if is_compared && let Op::Cast(cast) = &mut expr.op {
            *cast = cast.for_comparison();
        }
        Ok(expr)
    }

    pub(crate) fn cast_to_fit(
        &mut self,
        expr: Expr,
        target: (Type, Typmod),
        position: u32,
    ) -> Result<Expr> {
        let refusal =
            |from| error!(CANNOT_COERCE, position, "cannot cast type {from} to {}", target.0);
        // A cast to a polymorphic type only tests the value's type.
        let fits = match target.0 {
            Type::ANYELEMENT | Type::ANYCOMPATIBLE => true,
            Type::ANYNONARRAY | Type::ANYCOMPATIBLENONARRAY => !expr.ty.base().is_array(),
            Type::ANYCOMPATIBLEARRAY => expr.ty.base().is_array() || expr.ty == Type::UNKNOWN,
            Type::ANYENUM => expr.ty.is_enum(),
            Type::ANYRANGE | Type::ANYCOMPATIBLERANGE if expr.ty.is_range() => true,
            _ => return self.convert_to_fit(expr, target, CastContext::Explicit, &refusal),
        };
        if fits { Ok(expr) } else { Err(refusal(expr.ty)) }
    }

    /// Converts a value for a column. `ty` is the column's type, or that of its elements.
    pub(crate) fn assign(&mut self, expr: Expr, column: &Column, ty: Type) -> Result<Expr> {
        self.convert_to_fit(expr, (ty, column.typmod), CastContext::Assignment, &|from| {
            let types = format!("is of type {ty} but expression is of type {from}");
            error!(DATATYPE_MISMATCH, 0, "column \"{}\" {types}", column.name)
                .with_hint("Add a cast, or give a value of the column's type.")
        })
    }

    /// Converts the argument of a construct, such as WHERE or LIMIT, that takes only one type.
    pub(crate) fn require(&mut self, expr: Expr, ty: Type, construct: &str) -> Result<Expr> {
        self.convert(expr, ty, CastContext::Assignment, &|from| {
            error!(
                DATATYPE_MISMATCH,
                0, "argument of {construct} must be type {ty}, not type {from}"
            )
        })
    }

    /// Makes an expression `text` if nothing has decided its type.
    pub(crate) fn settle(&mut self, expr: &mut Expr) -> Result<()> {
        if expr.ty == Type::UNKNOWN {
            *expr = self.cast(take(expr), Type::TEXT)?;
        }
        Ok(())
    }

    /// Converts expressions to their common type. They keep a modifier only if all have the same.
    pub(crate) fn unify(
        &mut self,
        mut exprs: Vec<&mut Expr>,
        construct: &str,
    ) -> Result<(Type, Typmod)> {
        let types = Vec::from_iter(exprs.iter().map(|expr| expr.ty));
        // In 0.3.0 all rows had the type `record`, so a stored text can mix them.
        let are_rows = types.iter().all(|ty| ty.is_row() || *ty == Type::UNKNOWN);
        let common = self.lookup.resolver().common_type(&types, construct).or_else(|error| {
            match self.lookup.stored() {
                Some(_) if are_rows => Ok(Type::RECORD),
                _ => Err(error),
            }
        });
        let ty = common.map_err(|error| {
            let mut known = exprs.iter().filter(|expr| expr.ty != Type::UNKNOWN);
            let category = known.next().map(|first| first.ty.category());
            at(known
                .find(|expr| Some(expr.ty.category()) != category)
                .map_or(0, |odd| odd.position))(error)
        })?;
        for expr in &mut exprs {
            **expr = self.convert(take(expr), ty, CastContext::Implicit, &|from| {
                error!(CANNOT_COERCE, 0, "{construct} could not convert type {from} to {ty}")
            })?;
        }
        let typmods = exprs.iter().map(|expr| expr.typmod);
        Ok((
            ty,
            typmods.reduce(|a, b| if a == b { a } else { Typmod::NONE }).unwrap_or(Typmod::NONE),
        ))
    }
}

/// Notes that a value of this type may be read from text, or written as text.
pub(crate) fn note_text_form(plan: &mut Plan, ty: Type) {
    plan.reads_catalog |= ty.leaf().is_oid_alias();
}
