//! Arrays and records.

use quorate_sql_parser::ast::{self, ExprKind, Subscript};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{ARRAY_DIMENSIONS_MAX, CastContext, Result, Type, Typmod};

use crate::coerce::array_of;
use crate::{Binder, COLUMNS_MAX, Column, error};

#[derive(Clone)]
pub(crate) struct Field {
    name: String,
    ty: Type,
}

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

impl<'a> Binder<'a> {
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

    pub(crate) fn index(&mut self, index: &ast::Expr) -> Result<Expr> {
        let index = self.expr(index)?;
        self.convert(index, Type::INT4, CastContext::Assignment, &|_| {
            error!(DATATYPE_MISMATCH, 0, "array subscript must have type integer")
        })
    }

    pub(crate) fn row(&mut self, fields: &[ast::Expr]) -> Result<Expr> {
        Ok(Expr::new(Op::Row(Vec::new()), self.expanded(fields)?, Type::RECORD))
    }

    /// Binds the fields of a row, among which a star stands for several.
    pub(crate) fn expanded(&mut self, exprs: &[ast::Expr]) -> Result<Vec<Expr>> {
        let mut fields = Vec::with_capacity(exprs.len());
        for expr in exprs {
            match self.expansion(expr)? {
                Some(columns) => fields.extend(columns.into_iter().map(|column| column.expr)),
                None => fields.push(self.expr(expr)?),
            }
        }
        if fields.len() > COLUMNS_MAX {
            return Err(error!(TOO_MANY_COLUMNS, 0, "rows can have at most {COLUMNS_MAX} entries"));
        }
        Ok(fields)
    }

    /// The columns of an expression that ends with a star.
    pub(crate) fn expansion(&mut self, expr: &ast::Expr) -> Result<Option<Vec<Column<'a>>>> {
        match &expr.kind {
            ExprKind::Star(table) => self.star(table.as_deref(), expr.position).map(Some),
            ExprKind::Field(record, None) => {
                let record = self.expr(record)?;
                self.field_columns(&record).map(Some)
            }
            _ => Ok(None),
        }
    }

    pub(crate) fn field(&mut self, record: &ast::Expr, name: &str) -> Result<Expr> {
        let record = self.expr(record)?;
        let fields = self.known_fields(&record)?;
        let place = fields.iter().position(|field| field.name == name).ok_or_else(|| {
            error!(UNDEFINED_COLUMN, 0, "could not identify column \"{name}\" in record data type")
        })?;
        Ok(Expr::new(Op::Field(place), vec![record], fields[place].ty))
    }

    pub(crate) fn field_columns(&mut self, record: &Expr) -> Result<Vec<Column<'a>>> {
        let fields = self.known_fields(record)?.into_iter().enumerate();
        let columns = fields.map(|(place, Field { name, ty })| {
            Ok(Column::new(name, Expr::new(Op::Field(place), vec![self.copy(record)?], ty)))
        });
        columns.collect()
    }

    fn known_fields(&self, record: &Expr) -> Result<Vec<Field>> {
        self.fields_of(record).ok_or_else(|| match record.ty {
            Type::RECORD => crate::unsupported("selecting a field of this record", record.position),
            ty => error!(WRONG_OBJECT_TYPE, record.position, "type {ty} is not composite"),
        })
    }

    pub(crate) fn fields_of(&self, record: &Expr) -> Option<Vec<Field>> {
        match (&record.op, &record.args[..]) {
            _ if record.ty != Type::RECORD => None,
            (Op::Var(var), _) => self.record_fields.get(var).cloned(),
            (Op::Case, [_, row, otherwise]) if otherwise.as_constant().is_some() => {
                self.fields_of(row)
            }
            (Op::Call(function), _) => {
                let fields = function
                    .columns()
                    .into_iter()
                    .map(|(name, ty)| Field { name: name.into(), ty });
                Some(Vec::from_iter(fields)).filter(|fields| !fields.is_empty())
            }
            (Op::Row(names), values) => {
                let fields = values.iter().enumerate().map(|(place, value)| Field {
                    name: names.get(place).cloned().unwrap_or_else(|| format!("f{}", place + 1)),
                    ty: if value.ty == Type::UNKNOWN { Type::TEXT } else { value.ty },
                });
                Some(fields.collect())
            }
            _ => None,
        }
    }

    /// Records compare without casts, so their fields must have the same types.
    pub(crate) fn check_same_fields(&self, left: &Expr, right: &Expr) -> Result<()> {
        match (self.fields_of(left), self.fields_of(right)) {
            (Some(a), Some(b))
                if a.iter().map(|field| field.ty).ne(b.iter().map(|field| field.ty)) =>
            {
                Err(error!(DATATYPE_MISMATCH, 0, "cannot compare records with dissimilar columns"))
            }
            _ => Ok(()),
        }
    }
}
