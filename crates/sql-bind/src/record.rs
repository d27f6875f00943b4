//! Records and their fields. The type `record` does not name those, so the binder tracks them.

use std::num::NonZeroU32;
use std::sync::Arc;

use quorate_sql_functions::Role;
use quorate_sql_functions::resolve_function;
use quorate_sql_parser::ast::{self, ExprKind};
use quorate_sql_plan::expr::{Derivation, Expr, Op};
use quorate_sql_types::{CastContext, Result, Type, Typmod, Value};

use crate::coerce::fit;
use crate::stored::parts_of;
use crate::{Binder, COLUMNS_MAX, Column, error, unsupported};

#[derive(Clone, PartialEq)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) ty: Type,
    pub(crate) typmod: Typmod,
    pub(crate) collation: Derivation,
    /// Its own fields, if it is a record without a type that has them.
    pub(crate) inner: Option<Arc<[Field]>>,
}

impl Field {
    pub(crate) fn of(name: &str, value: &Expr) -> Self {
        let ty = if value.ty == Type::UNKNOWN { Type::TEXT } else { value.ty };
        Self {
            name: name.into(),
            ty,
            typmod: value.typmod,
            collation: value.collation.implicit(),
            inner: None,
        }
    }

    /// Counts those within them too.
    fn count(fields: &[Self]) -> usize {
        fields.iter().map(|field| 1 + field.inner.as_deref().map_or(0, Self::count)).sum()
    }
}

impl<'a> Binder<'a> {
    pub(crate) fn row(&mut self, fields: &[ast::Expr]) -> Result<Expr> {
        Ok(Expr::new(Op::Row([].into()), self.expanded(fields)?, Type::RECORD))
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
        let place = fields.iter().position(|field| field.name == name);
        let place = place.ok_or_else(|| match record.ty {
            Type::RECORD => error!(
                UNDEFINED_COLUMN,
                0, "could not identify column \"{name}\" in record data type"
            ),
            ty => error!(UNDEFINED_COLUMN, 0, "column \"{name}\" not found in data type {ty}"),
        })?;
        self.select_field(&record, place, &fields[place])
    }

    /// `name(row)` means `(row).name`, unless a function fits.
    pub(crate) fn call_as_field(
        &mut self,
        call: &ast::Call,
        args: &[Expr],
    ) -> Result<Option<Expr>> {
        let ([record], None, []) = (args, &call.name.schema, &call.argument_names[..]) else {
            return Ok(None);
        };
        let fields = self.fields_of(record).filter(|_| record.ty.is_row()).unwrap_or_default();
        let place = fields.iter().position(|field| field.name == call.name.name);
        let place = place.filter(|_| resolve_function(&call.name.name, &[record.ty]).is_err());
        place.map(|place| self.select_field(record, place, &fields[place])).transpose()
    }

    pub(crate) fn field_columns(&mut self, record: &Expr) -> Result<Vec<Column<'a>>> {
        let fields = self.known_fields(record)?.into_iter().enumerate();
        fields
            .map(|(place, field)| {
                self.select_field(record, place, &field).map(|value| Column::new(field.name, value))
            })
            .collect()
    }

    fn select_field(&mut self, record: &Expr, place: usize, field: &Field) -> Result<Expr> {
        let value = Expr::new(Op::Field(place), vec![self.copy(record)?], field.ty);
        let value = Expr { collation: field.collation, ..value };
        let (mut value, name) = if record.ty == Type::RECORD {
            (fit(value, field.typmod, CastContext::Assignment), &field.name)
        } else {
            self.record_attributes(record.ty, Some(place));
            let present = self.attributes(record.ty).get(place);
            (value.with_typmod(field.typmod), present.map_or(&field.name, |own| &own.name))
        };
        self.print(|out| out.field(record, place, name, &mut value));
        Ok(value)
    }

    /// `t.*::t`, as a dump writes a whole row. It names the relation, so format level 1 can store it.
    pub(crate) fn cast_to_own_row(
        &mut self,
        operand: &ast::Expr,
        ty: &ast::TypeName,
    ) -> Option<Expr> {
        let ExprKind::Star(Some(table)) = &operand.kind else { return None };
        let entry = self.entry(table).ok().filter(|_| !ty.is_array && ty.modifiers.is_empty())?;
        let own = entry.table_oid.or(entry.relation.map(|relation| relation.oid()))?;
        let name = parts_of(&ty.name);
        let named = match self.text.stored {
            Some(sql) => sql.binding(&name)?.oid,
            None => self.scope.catalog.resolve(self.scope.path, &name).ok()?.oid(),
        };
        (named == own)
            .then(|| self.find_relation(&ty.name).and_then(|_| self.whole_row(table)).ok())?
    }

    pub(crate) fn with_fields(&mut self, mut record: Expr, fields: Vec<Field>) -> Expr {
        self.record_fields.push(fields);
        record.notes.fields = NonZeroU32::new(self.record_fields.len() as u32);
        record
    }

    /// Puts the fields into the notes, before a variable replaces the expression.
    pub(crate) fn keep_fields(&mut self, expr: &mut Expr) {
        if expr.notes.fields.is_none()
            && expr.ty.leaf() == Type::RECORD
            && let Some(fields) = self.fields_of(expr)
        {
            *expr = self.with_fields(std::mem::take(expr), fields);
        }
    }

    /// The same for a variable that can also take the value of `other`. Its fields stay known if
    /// both records have the same names and types.
    pub(crate) fn keep_common_fields(&mut self, expr: &mut Expr, other: &Expr) {
        self.keep_fields(expr);
        let (own, mut others) = (self.fields_of(expr), self.fields_of(other));
        if own == others {
            return;
        }
        expr.notes.fields = None;
        let Some(mut fields) = own else { return };
        for (field, other) in fields.iter_mut().zip(others.iter_mut().flatten()) {
            field.collation = field.collation.with(other.collation);
            (other.collation, other.inner) = (field.collation, field.inner.clone());
        }
        if others.as_ref() == Some(&fields) {
            *expr = self.with_fields(std::mem::take(expr), fields);
        }
    }

    fn known_fields(&self, record: &Expr) -> Result<Vec<Field>> {
        match record.ty {
            ty if ty.is_row() => self
                .fields_of(record)
                .ok_or_else(|| unsupported("selecting a field of this record", record.position)),
            ty => Err(error!(WRONG_OBJECT_TYPE, record.position, "type {ty} is not composite")),
        }
    }

    /// The fields of a record, or of all records in an array.
    pub(crate) fn fields_of(&self, record: &Expr) -> Option<Vec<Field>> {
        match (&record.op, record.notes.fields) {
            _ if !record.ty.leaf().is_row() => None,
            (_, Some(number)) => Some(self.record_fields[number.get() as usize - 1].clone()),
            _ if record.ty.leaf().is_composite() => Some(self.visible_fields(record.ty.leaf())),
            (
                Op::Element | Op::Slice | Op::Aggregate { .. } | Op::Collate(_) | Op::Uncollate(_),
                _,
            ) => self.fields_of(&record.args[0]),
            (Op::Call(function), _) if function.role() == Some(Role::Unnest) => {
                self.fields_of(&record.args[0])
            }
            (Op::Call(function), _) => {
                let fields = function
                    .columns()
                    .into_iter()
                    .map(|(name, ty)| Field::of(name, &Expr::null(ty)));
                Some(Vec::from_iter(fields)).filter(|fields| !fields.is_empty())
            }
            (Op::Row(_), _) => {
                let field = |(number, value): (usize, &Expr)| {
                    let inner = (value.ty.leaf() == Type::RECORD).then(|| self.fields_of(value));
                    // Subqueries can double a record at each level, so only a small one is kept.
                    let inner = inner.flatten().filter(|inner| Field::count(inner) <= COLUMNS_MAX);
                    Field { inner: inner.map(Arc::from), ..Field::of(&format!("f{number}"), value) }
                };
                Some((1..).zip(&record.args).map(field).collect())
            }
            (Op::Field(place), _) => {
                Some(self.fields_of(&record.args[0])?.get(*place)?.inner.as_ref()?.to_vec())
            }
            (Op::Let, _) => self.fields_of(&record.args[1]),
            (Op::Case | Op::Coalesce | Op::Array, _) => self.common_fields(&record.args),
            _ => None,
        }
    }

    /// The fields of the records among these expressions, if they all have the same types.
    fn common_fields(&self, exprs: &[Expr]) -> Option<Vec<Field>> {
        let is_null = |expr: &Expr| expr.as_constant().is_some_and(Value::is_null);
        let mut records = exprs.iter().filter(|expr| expr.ty.leaf().is_row() && !is_null(expr));
        let first = self.fields_of(records.next()?)?;
        let types = Some(Vec::from_iter(first.iter().map(|field| field.ty)));
        records.all(|other| self.field_types(other) == types).then_some(first)
    }

    fn field_types(&self, record: &Expr) -> Option<Vec<Type>> {
        Some(self.fields_of(record)?.iter().map(|field| field.ty).collect())
    }

    /// Records compare without casts, so their fields must have the same types.
    pub(crate) fn check_same_fields(&self, left: &Expr, right: &Expr) -> Result<()> {
        match (self.field_types(left), self.field_types(right)) {
            (Some(a), Some(b)) if a != b => {
                // A row type can change after a text was stored. Then the comparison itself fails.
                let message = "cannot compare records with dissimilar columns";
                self.refuse_unless_stored(error!(DATATYPE_MISMATCH, 0, "{message}"))
            }
            _ => Ok(()),
        }
    }
}
