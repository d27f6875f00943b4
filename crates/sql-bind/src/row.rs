//! Binds row constructors, stars and the selection of fields.

use quorate_sql_functions::resolve_function;
use quorate_sql_parser::ast::{self, ExprKind};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_types::{CastContext, Result, Type};

use crate::call::field_as_call;
use crate::coerce::fit;
use crate::extract::copy_expr;
use crate::record::Field;
use crate::stored::parts_of;
use crate::system_column::bind_system_field;
use crate::typer::Typer;
use crate::{Binder, COLUMNS_MAX, Column, error};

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
            ExprKind::Star(Some(table)) if let Some(row) = self.row_variable(table)? => {
                self.star_columns(&row).map(Some)
            }
            ExprKind::Star(table) => {
                let mut columns = self.star(table.as_deref(), expr.position)?;
                columns.retain(|column| {
                    column.expr.as_var().is_none_or(|var| !self.text.names.is_hidden_from_star(var))
                });
                Ok(Some(columns))
            }
            ExprKind::Field(record, None) => {
                let record = self.expr(record)?;
                self.star_columns(&record).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn star_columns(&mut self, record: &Expr) -> Result<Vec<Column<'a>>> {
        let mut columns = self.typer().field_columns(record)?;
        for column in &mut columns {
            if let Some(field) = self.variable_field(record, &column.name)? {
                column.expr = field;
            }
        }
        Ok(columns)
    }

    pub(crate) fn field(&mut self, record: &ast::Expr, name: &str) -> Result<Expr> {
        if let Some(value) = bind_system_field(self, record, name)? {
            return Ok(value);
        }
        let record = self.expr(record)?;
        self.variable_field(&record, name)?.map_or_else(|| self.field_named(&record, name), Ok)
    }

    pub(crate) fn field_named(&mut self, record: &Expr, name: &str) -> Result<Expr> {
        let fields = self.records.known_fields(&self.lookup, record);
        let place = fields.iter().flatten().position(|field| field.name == name);
        // A record whose fields we have lost track of may well have this one.
        if place.is_none()
            && (fields.is_ok() || !record.ty.is_row())
            && let Some(call) = field_as_call(&mut self.lookup, name, record.ty)
        {
            return self.call_with(&call, vec![record.clone()], Vec::new());
        }
        let fields =
            if self.records.is_shapeless_call(&self.lookup, record) { Vec::new() } else { fields? };
        let place = place.ok_or_else(|| match record.ty {
            Type::RECORD => error!(
                UNDEFINED_COLUMN,
                0, "could not identify column \"{name}\" in record data type"
            ),
            ty => error!(UNDEFINED_COLUMN, 0, "column \"{name}\" not found in data type {ty}"),
        })?;
        self.typer().select_field(record, place, &fields[place])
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
        let fields = self
            .records
            .fields_of(&self.lookup, record)
            .filter(|_| record.ty.is_row())
            .unwrap_or_default();
        let place = fields.iter().position(|field| field.name == call.name.name);
        let place = place.filter(|_| resolve_function(&call.name.name, &[record.ty]).is_err());
        let Some(place) = place else { return Ok(None) };
        let field = self.variable_field(record, &call.name.name)?;
        field.map_or_else(|| self.typer().select_field(record, place, &fields[place]), Ok).map(Some)
    }

    /// `t.*::t`, as a dump writes a whole row. It names the relation, and not its row type.
    pub(crate) fn cast_to_own_row(
        &mut self,
        operand: &ast::Expr,
        ty: &ast::TypeName,
    ) -> Option<Expr> {
        let ExprKind::Star(Some(table)) = &operand.kind else { return None };
        let entry = self
            .text
            .names
            .entry(&self.lookup, table)
            .ok()
            .filter(|_| !ty.is_array && ty.modifiers.is_empty())?;
        let own = entry.table_oid.or(entry.relation.map(|relation| relation.oid()))?;
        let name = parts_of(&ty.name);
        let named = match self.lookup.stored() {
            Some(sql) => sql.binding(&name)?.oid,
            None => self.lookup.catalog().resolve(self.lookup.path(), &name).ok()?.oid(),
        };
        (named == own)
            .then(|| self.lookup.find_relation(&ty.name).and_then(|_| self.whole_row(table)).ok())?
    }
}

impl<'a> Typer<'_, 'a> {
    pub(crate) fn field_columns(&mut self, record: &Expr) -> Result<Vec<Column<'a>>> {
        let fields = self.records.known_fields(self.lookup, record)?.into_iter().enumerate();
        fields
            .map(|(place, field)| {
                self.select_field(record, place, &field).map(|value| Column::new(field.name, value))
            })
            .collect()
    }

    fn select_field(&mut self, record: &Expr, place: usize, field: &Field) -> Result<Expr> {
        let value =
            Expr::new(Op::Field(place), vec![copy_expr(self.plan, self.budget, record)?], field.ty);
        let value = Expr { collation: field.collation, ..value };
        let (mut value, name) = if record.ty == Type::RECORD {
            (fit(value, field.typmod, CastContext::Assignment), &field.name)
        } else {
            self.lookup.record_attributes(record.ty, Some(place));
            let present = self.lookup.attributes(record.ty).get(place);
            (value.with_typmod(field.typmod), present.map_or(&field.name, |own| &own.name))
        };
        self.printer.show(|out| out.field(record, place, name, &mut value));
        Ok(value)
    }
}
