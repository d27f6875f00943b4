//! Arrays, and the subscripts of arrays and other types.

use quorate_sql_parser::ast::{self, ExprKind, Subscript};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{ARRAY_DIMENSIONS_MAX, CastContext, Result, SqlError, Type, Typmod};

use crate::coerce::array_of;
use crate::domain::without_domain;
use crate::{Binder, error};

/// The type of the elements that these subscripts select.
pub(crate) fn subscripted(array: Type, subscripts: &[Subscript]) -> Result<Type> {
    if subscripts.len() > ARRAY_DIMENSIONS_MAX {
        let problem = "number of array dimensions exceeds the maximum allowed";
        return Err(SqlError::shared_limit(format!("{problem} ({ARRAY_DIMENSIONS_MAX})")));
    }
    array.element().ok_or_else(|| {
        let reason = "it does not support subscripting";
        error!(DATATYPE_MISMATCH, 0, "cannot subscript type {array} because {reason}")
    })
}

/// What a subscript selects in a type that is no array. The functions `[]` and `[]=` read and replace it.
pub(crate) fn subscripted_part(ty: Type) -> Option<Type> {
    match ty {
        Type::JSONB => Some(Type::JSONB),
        Type::HSTORE => Some(Type::TEXT),
        Type::POINT => Some(Type::FLOAT8),
        _ => None,
    }
}

impl Binder<'_> {
    /// `ARRAY[…]`. A cast around it gives the type of the elements.
    pub(crate) fn array(
        &mut self,
        elements: &[ast::Expr],
        cast_to: Option<(Type, Typmod)>,
    ) -> Result<Expr> {
        let bind = |element: &ast::Expr| match &element.kind {
            ExprKind::Array(inner) => self.array(inner, cast_to),
            _ => self.expr(element),
        };
        let mut args = elements.iter().map(bind).collect::<Result<Vec<_>>>()?;
        let is_nested = args.iter().any(|arg| arg.ty.is_array() && arg.ty.array().is_none());
        let (ty, typmod) = match cast_to {
            Some((element, length)) => {
                let ty = if is_nested { array_of(element)? } else { element };
                // The length decides which bits an integer keeps. Other lengths can wait for the array.
                let typmod = if element == Type::BIT { length } else { Typmod::NONE };
                let cast = |arg| match typmod {
                    Typmod::NONE => self.typer().cast(arg, ty),
                    _ => self.typer().cast_to_fit(arg, (ty, typmod), 0),
                };
                args = args.into_iter().map(cast).collect::<Result<_>>()?;
                (ty, typmod)
            }
            None if args.is_empty() => {
                return Err(error!(
                    INDETERMINATE_DATATYPE,
                    0, "cannot determine type of empty array"
                )
                .with_hint("Give it a type with a cast, as in ARRAY[]::text[]."));
            }
            None => self.typer().unify(args.iter_mut().collect(), "ARRAY")?,
        };
        let (op, ty) = if is_nested { (Op::NestedArray, ty) } else { (Op::Array, array_of(ty)?) };
        Ok(Expr::new(op, args, ty).with_typmod(typmod))
    }

    pub(crate) fn subscript(
        &mut self,
        array: &ast::Expr,
        subscripts: &[Subscript],
    ) -> Result<Expr> {
        let array = self.expr(array).map(|array| without_domain(&self.lookup, array))?;
        if let (Type::NAME, [Subscript::Index(index)]) = (array.ty, subscripts) {
            return Ok(Expr::new(Op::Element, vec![array, self.index(index)?], Type::CHAR));
        }
        if subscripted_part(array.ty).is_some() {
            let (ty, mut args) = (array.ty, vec![array]);
            for key in self.part_path(ty, subscripts)? {
                args.push(if ty == Type::JSONB {
                    self.typer().cast(key, Type::TEXT)?
                } else {
                    key
                });
            }
            return self.typer().function("[]", args);
        }
        let element = subscripted(array.ty, subscripts)?;
        let typmod = array.typmod;
        let is_slice = subscripts.iter().any(|subscript| matches!(subscript, Subscript::Slice(..)));
        let mut args = vec![array];
        if is_slice {
            // A slice is cut to the array's bounds, so the extremes stand for omitted ends.
            let omitted = [i32::MIN, i32::MAX].map(|end| Expr::constant(end.into(), Type::INT4));
            args.extend(self.slice_bounds(subscripts, &omitted)?);
        } else {
            args.extend(self.indexes(subscripts)?);
        }
        let (op, ty) =
            if is_slice { (Op::Slice, array_of(element)?) } else { (Op::Element, element) };
        Ok(Expr::new(op, args, ty).with_typmod(typmod))
    }

    /// The subscripts of an element. None of them is a slice.
    pub(crate) fn indexes(&mut self, subscripts: &[Subscript]) -> Result<Vec<Expr>> {
        let bind = |subscript: &Subscript| match subscript {
            Subscript::Index(index) => self.index(index),
            Subscript::Slice(..) => unreachable!("one slice makes all subscripts slices"),
        };
        subscripts.iter().map(bind).collect()
    }

    /// The lower and the upper bound of each dimension. Beside a slice, `[n]` means `[1:n]`.
    pub(crate) fn slice_bounds(
        &mut self,
        subscripts: &[Subscript],
        omitted: &[Expr; 2],
    ) -> Result<Vec<Expr>> {
        let mut bounds = Vec::with_capacity(2 * subscripts.len());
        for subscript in subscripts {
            match subscript {
                Subscript::Index(upper) => {
                    bounds.extend([Expr::constant(1.into(), Type::INT4), self.index(upper)?]);
                }
                Subscript::Slice(lower, upper) => {
                    for (end, omitted) in [lower, upper].into_iter().zip(omitted) {
                        bounds
                            .push(end.as_ref().map_or(Ok(omitted.clone()), |end| self.index(end))?);
                    }
                }
            }
        }
        Ok(bounds)
    }

    /// The subscripts of a type that has a [`subscripted_part`].
    pub(crate) fn part_path(&mut self, ty: Type, subscripts: &[Subscript]) -> Result<Vec<Expr>> {
        match ty {
            Type::JSONB => self.document_path(subscripts),
            _ => Ok(vec![self.only_subscript(ty, subscripts)?]),
        }
    }

    /// Each step is an `integer` or a `text`.
    fn document_path(&mut self, subscripts: &[Subscript]) -> Result<Vec<Expr>> {
        let step = |subscript: &Subscript| {
            let Subscript::Index(key) = subscript else {
                return Err(error!(
                    DATATYPE_MISMATCH,
                    0, "jsonb subscript does not support slices"
                ));
            };
            let key = self.expr(key)?;
            let ty = if key.ty.base().is_integer() { Type::INT4 } else { Type::TEXT };
            self.typer().convert(key, ty, CastContext::Implicit, &|from| {
                error!(DATATYPE_MISMATCH, 0, "subscript type {from} is not supported")
            })
        };
        subscripts.iter().map(step).collect()
    }

    /// The key of an `hstore`, or the axis of a `point`.
    fn only_subscript(&mut self, ty: Type, subscripts: &[Subscript]) -> Result<Expr> {
        let [Subscript::Index(key)] = subscripts else {
            return Err(error!(FEATURE_NOT_SUPPORTED, 0, "{ty} takes one subscript, and no slice"));
        };
        if ty == Type::POINT {
            return self.index(key);
        }
        let key = self.expr(key)?;
        self.typer().convert(key, Type::TEXT, CastContext::Assignment, &|_| {
            error!(DATATYPE_MISMATCH, 0, "hstore subscript must have type text")
        })
    }

    fn index(&mut self, index: &ast::Expr) -> Result<Expr> {
        let index = self.expr(index)?;
        self.typer().convert(index, Type::INT4, CastContext::Assignment, &|_| {
            error!(DATATYPE_MISMATCH, 0, "array subscript must have type integer")
        })
    }
}
