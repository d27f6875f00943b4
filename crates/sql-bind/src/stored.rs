//! Views and expressions, which the catalog stores as text.
//!
//! The text must keep its meaning in every session, and after every rename. So the first binding
//! records what each name and literal stood for, and later bindings look there first.

use std::collections::BTreeSet;

use quorate_sql_functions::{check_patterns, has_datetime_template};
use quorate_sql_parser::ast;
use quorate_sql_plan::expr::Expr;
use quorate_sql_schema::{
    self as schema, Binding, ColumnName, ColumnRef, Literal, Relation, StoredSql,
};
use quorate_sql_types::{Oid, Result, SqlError, Type, Typmod, Value, split_identifiers, text};

use crate::{Binder, Column, Parameters, Scope, Text, at, error};

/// What the binder has learnt about a text that will be stored.
#[derive(Default)]
pub(crate) struct Recording {
    pub(crate) sql: StoredSql,
    pub(crate) columns: BTreeSet<ColumnRef>,
}

impl Recording {
    pub(crate) fn uses(&self, table: Oid, column: &ColumnName) -> bool {
        self.columns.contains(&ColumnRef { table, column: column.id })
    }

    pub(crate) fn store(mut self, text: &str) -> StoredSql {
        let mut sql = StoredSql { text: text.into(), ..std::mem::take(&mut self.sql) };
        sql.row_types.retain(|own| sql.bindings.iter().all(|named| named.oid != own.oid));
        for Binding { oid, names, columns, .. } in sql.bindings.iter_mut().chain(&mut sql.row_types)
        {
            columns.extend(names.iter().filter(|it| self.uses(*oid, it)).map(|it| it.id));
        }
        sql.literals.sort_by(|a, b| a.key().cmp(&b.key()));
        sql.literals.dedup();
        sql
    }
}

pub(crate) fn add_once<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

pub(crate) fn record<'a, T>(
    scope: &Scope<'a>,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<T>,
) -> Result<(Recording, T)> {
    let mut binder = Binder::new(scope, Parameters::None);
    binder.applies_policies = false;
    let sql = StoredSql { default_collation: binder.default_collation(), ..StoredSql::default() };
    binder.text.recording = Some(Box::new(Recording { sql, ..Recording::default() }));
    let bound = bind(&mut binder)?;
    Ok((*binder.text.recording.unwrap_or_default(), bound))
}

pub(crate) fn names_of(columns: &[schema::Column]) -> impl Iterator<Item = ColumnName> {
    columns.iter().map(|it| ColumnName { id: it.id, name: it.name.clone() })
}

pub(crate) fn parts_of(name: &ast::QualifiedName) -> Vec<String> {
    name.database.iter().chain(&name.schema).chain([&name.name]).cloned().collect()
}

/// The columns as a stored text knows them. A dropped one keeps its place, for lists of aliases.
pub(crate) fn as_stored<'a>(present: &[Column<'a>], names: &'a [ColumnName]) -> Vec<Column<'a>> {
    let columns = names.iter().map(|ColumnName { id, name }| {
        match present.binary_search_by_key(&Some(*id), |it| Some(it.origin?.column)) {
            Ok(place) => Column { name: name.into(), ..present[place].clone() },
            Err(_) => Column::new(name, Expr::default()),
        }
    });
    columns.collect()
}

pub(crate) struct Found<'a> {
    pub(crate) relation: &'a Relation,
    /// Present in a stored text.
    pub(crate) binding: Option<&'a Binding>,
}

impl<'a> Binder<'a> {
    pub(crate) fn find_relation(&mut self, name: &ast::QualifiedName) -> Result<Found<'a>> {
        let found = match name.schema {
            None => self.relation_named(std::slice::from_ref(&name.name)),
            Some(_) => self.relation_named(&parts_of(name)),
        };
        found.map_err(at(name.position))
    }

    fn relation_named(&mut self, name: &[String]) -> Result<Found<'a>> {
        let catalog = self.scope.catalog;
        let binding = self.text.stored.and_then(|sql| sql.binding(name));
        let relation = match binding {
            Some(Binding { oid, .. }) => catalog.relation(*oid).ok_or_else(|| {
                error!(UNDEFINED_TABLE, 0, "relation with OID {oid} does not exist")
            })?,
            None => catalog.resolve(self.scope.path, name)?,
        };
        let schema = self.schema_name(relation.schema());
        if let Some(sql) = self.recorded().filter(|sql| sql.binding(name).is_none()) {
            sql.bindings.push(Binding {
                name: name.to_vec(),
                oid: relation.oid(),
                schema: schema.into(),
                names: names_of(relation.columns()).collect(),
                columns: Vec::new(),
            });
        }
        Ok(Found { relation, binding })
    }

    pub(crate) fn schema_name(&self, oid: Oid) -> &'a str {
        self.scope.catalog.schema(oid).map_or("", |schema| &schema.name)
    }

    pub(crate) fn recorded(&mut self) -> Option<&mut StoredSql> {
        self.text.recording.as_mut().map(|recording| &mut recording.sql)
    }

    /// For a construct to which 0.3.0 gave another type. A stored text keeps that type, because
    /// columns have it. Nothing tells old texts from new ones, so new ones keep it too.
    pub(crate) fn keeps_former_type(&self) -> bool {
        (self.text.recording.is_some() || self.text.stored.is_some()) && self.variables().is_none()
    }

    /// Notes syntax that 0.3.0 lacks, which the catalog may store only from format level 2 on.
    pub(crate) fn note_new_syntax(&mut self) {
        if let Some(sql) = self.recorded() {
            sql.function_level = sql.function_level.max(Some(2));
        }
    }

    /// Fails, except in a stored text, which an earlier release has accepted.
    pub(crate) fn refuse_unless_stored(&self, error: SqlError) -> Result<()> {
        if self.text.stored.is_some() { Ok(()) } else { Err(error) }
    }

    /// Reads a string constant as a value of this type.
    pub(crate) fn literal(&mut self, literal: &str, ty: Type, typmod: Typmod) -> Result<Value> {
        let known = self.text.stored.map_or(&[][..], |sql| &sql.literals);
        if let Ok(place) = known.binary_search_by_key(&(literal, ty, typmod), Literal::key) {
            return self.present_value(&known[place].value, ty);
        }
        if ty == Type::REGCLASS
            && literal != "-"
            && !literal.bytes().all(|byte| byte.is_ascii_digit())
            && let Some(name) = split_identifiers(literal, '.').filter(|name| !name.is_empty())
        {
            self.plan.reads_catalog |= self.text.stored.is_none();
            return Ok(Value::Oid(self.relation_named(&name)?.relation.oid()));
        }
        let value = text::input(literal, ty, typmod, self.scope.format)?;
        check_patterns(&value).or_else(|error| self.refuse_unless_stored(error))?;
        if self.text.recording.is_some() && has_datetime_template(&value) {
            self.note_new_syntax();
        }
        if !text::input_is_immutable(ty) {
            let (catalog, row_types) = (self.scope.catalog, self.row_types_within(ty));
            let fields = row_types.iter().filter_map(|own| own.definition());
            for part in fields.flat_map(|oid| catalog.type_parts(oid)).chain([ty]) {
                // A search should not wait for the latest catalog to learn what 'english' means.
                if !(part == Type::REGCONFIG
                    && matches!(value, Value::Oid(..quorate_sql_schema::oids::FIRST_FREE)))
                {
                    self.note_text_form(part);
                }
                // A time can be `now`, or depend on the session's zone.
                self.plan.is_cacheable &= text::input_is_immutable(part)
                    || part.leaf().is_oid_alias()
                    || part.leaf().is_user_defined();
            }
            row_types.into_iter().for_each(|own| self.record_attributes(own, None));
            if let Some(sql) = self.recorded() {
                if ty.is_user_defined() {
                    add_once(&mut sql.user_types, ty.element().unwrap_or(ty).oid());
                }
                sql.literals.push(Literal {
                    text: literal.into(),
                    ty,
                    typmod,
                    value: value.clone(),
                });
            }
        }
        Ok(value)
    }

    /// Binds a stored text, which sees nothing of the statement around it.
    pub(crate) fn within<T>(
        &mut self,
        sql: &'a StoredSql,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        // Parsing takes time too, even if the text is mostly one long literal.
        self.spend(sql.text.len() / size_of::<Expr>())?;
        let outer =
            std::mem::replace(&mut self.text, Text { stored: Some(sql), ..Text::default() });
        let bound = bind(self);
        self.text = outer;
        bound.map_err(|mut error| {
            error.position = None;
            error
        })
    }
}
