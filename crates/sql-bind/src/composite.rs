//! Arrays, and the subscripts of arrays and documents.

use quorate_sql_parser::ast::{self, ExprKind, Subscript};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{ARRAY_DIMENSIONS_MAX, CastContext, Result, Type, Typmod};

use crate::coerce::array_of;
use crate::{Binder, error};

/// The type of the elements that these subscripts select.
pub(crate) fn subscripted(array: Type, subscripts: &[Subscript]) -> Result<Type> {
    if subscripts.len() > ARRAY_DIMENSIONS_MAX {
        let problem = "number of array dimensions exceeds the maximum allowed";
        return Err(error!(PROGRAM_LIMIT_EXCEEDED, 0, "{problem} ({ARRAY_DIMENSIONS_MAX})"));
    }
    array.element().ok_or_else(|| {
        let reason = "it does not support subscripting";
        error!(DATATYPE_MISMATCH, 0, "cannot subscript type {array} because {reason}")
    })
}

impl Binder<'_> {
    /// `ARRAY[…]`. A cast around it gives the type of the elements.
    pub(crate) fn array(&mut self, elements: &[ast::Expr], cast_to: Option<Type>) -> Result<Expr> {
        let bind = |element: &ast::Expr| match &element.kind {
            ExprKind::Array(inner) => self.array(inner, cast_to),
            _ => self.expr(element),
        };
        let mut args = elements.iter().map(bind).collect::<Result<Vec<_>>>()?;
        let is_nested = args.iter().any(|arg| arg.ty.is_array() && arg.ty.array().is_none());
        let (ty, typmod) = match cast_to {
            Some(element) => {
                let ty = if is_nested { array_of(element)? } else { element };
                args = args.into_iter().map(|arg| self.cast(arg, ty)).collect::<Result<_>>()?;
                (ty, Typmod::NONE)
            }
            None if args.is_empty() => {
                return Err(error!(
                    INDETERMINATE_DATATYPE,
                    0, "cannot determine type of empty array"
                )
                .with_hint(
                    "Explicitly cast to the desired type, for example ARRAY[]::integer[].",
                ));
            }
            None => self.unify(args.iter_mut().collect(), "ARRAY")?,
        };
        let (op, ty) = if is_nested { (Op::NestedArray, ty) } else { (Op::Array, array_of(ty)?) };
        Ok(Expr::new(op, args, ty).with_typmod(typmod))
    }

    pub(crate) fn subscript(
        &mut self,
        array: &ast::Expr,
        subscripts: &[Subscript],
    ) -> Result<Expr> {
        let array = self.expr(array)?;
        if let (Type::NAME, [Subscript::Index(index)]) = (array.ty, subscripts) {
            return Ok(Expr::new(Op::Element, vec![array, self.index(index)?], Type::CHAR));
        }
        if array.ty == Type::JSONB {
            let mut args = vec![array];
            for key in self.document_path(subscripts)? {
                args.push(self.cast(key, Type::TEXT)?);
            }
            return self.function("[]", args);
        }
        let (element, typmod) = (subscripted(array.ty, subscripts)?, array.typmod);
        let is_slice = subscripts.iter().any(|subscript| matches!(subscript, Subscript::Slice(..)));
        let mut args = vec![array];
        let integer = |number: i32| Expr::constant(number.into(), Type::INT4);
        for subscript in subscripts {
            match subscript {
                Subscript::Index(upper) if is_slice => {
                    args.extend([integer(1), self.index(upper)?]);
                }
                Subscript::Index(index) => args.push(self.index(index)?),
                // A slice is cut to the array's bounds, so the extremes stand for omitted ends.
                Subscript::Slice(lower, upper) => {
                    for (end, omitted) in [(lower, i32::MIN), (upper, i32::MAX)] {
                        args.push(
                            end.as_ref().map_or(Ok(integer(omitted)), |end| self.index(end))?,
                        );
                    }
                }
            }
        }
        let (op, ty) =
            if is_slice { (Op::Slice, array_of(element)?) } else { (Op::Element, element) };
        Ok(Expr::new(op, args, ty).with_typmod(typmod))
    }

    /// Each step is an `integer` or a `text`.
    pub(crate) fn document_path(&mut self, subscripts: &[Subscript]) -> Result<Vec<Expr>> {
        let step = |subscript: &Subscript| {
            let Subscript::Index(key) = subscript else {
                return Err(error!(
                    DATATYPE_MISMATCH,
                    0, "jsonb subscript does not support slices"
                ));
            };
            let key = self.expr(key)?;
            let ty = if key.ty.is_integer() { Type::INT4 } else { Type::TEXT };
            self.convert(key, ty, CastContext::Implicit, &|from| {
                error!(DATATYPE_MISMATCH, 0, "subscript type {from} is not supported")
            })
        };
        subscripts.iter().map(step).collect()
    }

    pub(crate) fn index(&mut self, index: &ast::Expr) -> Result<Expr> {
        let index = self.expr(index)?;
        self.convert(index, Type::INT4, CastContext::Assignment, &|_| {
            error!(DATATYPE_MISMATCH, 0, "array subscript must have type integer")
        })
    }
}
