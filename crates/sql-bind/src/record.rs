//! Records. Their type does not name their fields, so the binder tracks those.

use std::num::NonZeroU32;

use quorate_sql_functions::Role;
use quorate_sql_parser::ast::{self, ExprKind};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{CastContext, Result, Type, Typmod};

use crate::coerce::fit;
use crate::stored::parts_of;
use crate::{Binder, COLUMNS_MAX, Column, error, unsupported};

#[derive(Clone, PartialEq)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) ty: Type,
    pub(crate) typmod: Typmod,
}

impl Field {
    pub(crate) fn of(name: &str, value: &Expr) -> Self {
        let ty = if value.ty == Type::UNKNOWN { Type::TEXT } else { value.ty };
        Self { name: name.into(), ty, typmod: value.typmod }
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
        let place = fields.iter().position(|field| field.name == name).ok_or_else(|| {
            error!(UNDEFINED_COLUMN, 0, "could not identify column \"{name}\" in record data type")
        })?;
        self.select_field(&record, place, &fields[place])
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
        let mut value = fit(value, field.typmod, CastContext::Assignment);
        self.print(|out| out.field(record, place, &field.name, &mut value));
        Ok(value)
    }

    /// The casts to the row type of a relation that convert nothing.
    pub(crate) fn cast_to_row(&mut self, operand: &ast::Expr, ty: &ast::TypeName) -> Option<Expr> {
        match &operand.kind {
            _ if ty.is_array || !ty.modifiers.is_empty() => None,
            ExprKind::Null => self.null_row(ty),
            // A dump writes a whole row like this.
            ExprKind::Star(Some(table)) => {
                let named = self.find_relation(&ty.name).ok()?.relation.oid();
                let entry = self.entry(table).ok()?;
                let own = entry.table_oid.or(entry.relation.map(|it| it.oid()));
                self.whole_row(table).ok().filter(|_| own == Some(named))
            }
            _ => None,
        }
    }

    /// `NULL::table`, which names the fields for `json_populate_record` and its relatives.
    fn null_row(&mut self, ty: &ast::TypeName) -> Option<Expr> {
        if self.text.recording.is_some() {
            return None;
        }
        let columns =
            self.scope.catalog.resolve(self.scope.path, &parts_of(&ty.name)).ok()?.columns();
        let fields =
            columns.iter().map(|it| Field { name: it.name.clone(), ty: it.ty, typmod: it.typmod });
        self.plan.reads_catalog = true;
        self.spend(columns.len()).ok()?;
        Some(self.with_fields(Expr::null(Type::RECORD), fields.collect()))
    }

    pub(crate) fn with_fields(&mut self, mut record: Expr, fields: Vec<Field>) -> Expr {
        self.record_fields.push(fields);
        record.notes.fields = NonZeroU32::new(self.record_fields.len() as u32);
        record
    }

    /// Puts the fields into the notes, before a variable replaces the expression.
    pub(crate) fn keep_fields(&mut self, expr: &mut Expr) {
        if expr.notes.fields.is_none()
            && let Some(fields) = self.fields_of(expr)
        {
            *expr = self.with_fields(std::mem::take(expr), fields);
        }
    }

    fn known_fields(&self, record: &Expr) -> Result<Vec<Field>> {
        match record.ty {
            Type::RECORD => self
                .fields_of(record)
                .ok_or_else(|| unsupported("selecting a field of this record", record.position)),
            ty => Err(error!(WRONG_OBJECT_TYPE, record.position, "type {ty} is not composite")),
        }
    }

    /// The fields of a record, or of all records in an array.
    pub(crate) fn fields_of(&self, record: &Expr) -> Option<Vec<Field>> {
        match (&record.op, record.notes.fields) {
            _ if !matches!(record.ty, Type::RECORD | Type::RECORD_ARRAY) => None,
            (_, Some(number)) => Some(self.record_fields[number.get() as usize - 1].clone()),
            (Op::Element | Op::Slice | Op::Aggregate { .. }, _) => self.fields_of(&record.args[0]),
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
            (Op::Row(_), _) => Some(
                (1..)
                    .zip(&record.args)
                    .map(|(number, value)| Field::of(&format!("f{number}"), value))
                    .collect(),
            ),
            _ => None,
        }
    }

    fn field_types(&self, record: &Expr) -> Option<Vec<Type>> {
        Some(self.fields_of(record)?.iter().map(|field| field.ty).collect())
    }

    /// Records compare without casts, so their fields must have the same types.
    pub(crate) fn check_same_fields(&self, left: &Expr, right: &Expr) -> Result<()> {
        match (self.field_types(left), self.field_types(right)) {
            (Some(a), Some(b)) if a != b => {
                Err(error!(DATATYPE_MISMATCH, 0, "cannot compare records with dissimilar columns"))
            }
            _ => Ok(()),
        }
    }
}
