//! Finds what the names and literals of a text mean in the catalog.

use quorate_sql_functions::check_patterns;
use quorate_sql_parser::ast::{self, TypeName};
use quorate_sql_plan::Plan;
use quorate_sql_schema::{
    Binding, Catalog, Index, Literal, Relation, SearchPath, StoredSql, TypeBinding,
};
use quorate_sql_types::{Oid, Result, SqlError, Type, Typmod, Value, split_identifiers, text};

use crate::coerce::{modified, note_text_form, resolve_type};
use crate::stored::{Recording, add_once, names_of, parts_of};
use crate::variables::RoutineVariables;
use crate::{Scope, at, error};

/// See [`Lookup::keeps_former_meaning`].
const CORRECTED_LEVEL: u32 = 4;

pub(crate) struct Found<'a> {
    pub(crate) relation: &'a Relation,
    /// Present in a stored text.
    pub(crate) binding: Option<&'a Binding>,
}

/// The catalog as the present text sees it. A statement finds names through the search path. A
/// stored text finds them as its first binding has recorded them; see [`crate::stored`].
///
/// Further methods are in `overload`, `operator`, `user_cast`, `row_type`, `collation` and `comparer`.
pub(crate) struct Lookup<'a> {
    scope: Scope<'a>,
    source: TextSource<'a>,
}

/// How a text relates to the catalog.
pub(crate) struct TextSource<'a> {
    /// Present if the text comes from the catalog.
    stored: Option<&'a StoredSql>,
    /// Present if the text is on its way into the catalog.
    recording: Option<Box<Recording>>,
}

impl<'a> Lookup<'a> {
    pub(crate) fn new(scope: &Scope<'a>, stored: Option<&'a StoredSql>) -> Self {
        Self { scope: *scope, source: TextSource { stored, recording: None } }
    }

    pub(crate) fn scope(&self) -> &Scope<'a> {
        &self.scope
    }

    pub(crate) fn catalog(&self) -> &'a Catalog {
        self.scope.catalog
    }

    pub(crate) fn path(&self) -> &'a SearchPath {
        self.scope.path
    }

    pub(crate) fn stored(&self) -> Option<&'a StoredSql> {
        self.source.stored
    }

    /// Switches to an inner text, which is never recorded. Returns the outer text's source.
    pub(crate) fn enter_text(&mut self, stored: Option<&'a StoredSql>) -> TextSource<'a> {
        std::mem::replace(&mut self.source, TextSource { stored, recording: None })
    }

    pub(crate) fn leave_text(&mut self, outer: TextSource<'a>) {
        self.source = outer;
    }

    pub(crate) fn start_recording(&mut self) {
        let sql = StoredSql { default_collation: self.default_collation(), ..StoredSql::default() };
        self.source.recording = Some(Box::new(Recording { sql, ..Recording::default() }));
    }

    pub(crate) fn is_recording(&self) -> bool {
        self.source.recording.is_some()
    }

    pub(crate) fn recording(&mut self) -> Option<&mut Recording> {
        self.source.recording.as_deref_mut()
    }

    pub(crate) fn into_recording(self) -> Recording {
        *self.source.recording.unwrap_or_default()
    }

    pub(crate) fn find_relation(&mut self, name: &ast::QualifiedName) -> Result<Found<'a>> {
        let found = match name.schema {
            None => self.relation_named(std::slice::from_ref(&name.name)),
            Some(_) => self.relation_named(&parts_of(name)),
        };
        found.map_err(at(name.position))
    }

    fn relation_named(&mut self, name: &[String]) -> Result<Found<'a>> {
        let catalog = self.catalog();
        let binding = self.stored().and_then(|sql| sql.binding(name));
        let relation = match binding {
            Some(Binding { oid, .. }) => catalog.relation(*oid).ok_or_else(|| {
                error!(UNDEFINED_TABLE, 0, "relation with OID {oid} does not exist")
            })?,
            None => catalog.resolve(self.path(), name)?,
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

    pub(crate) fn type_named(
        &mut self,
        plan: &mut Plan,
        type_name: &TypeName,
    ) -> Result<(Type, Typmod)> {
        let name = || parts_of(&type_name.name);
        if let Some(sql) = self.stored() {
            // A type that the text did not record is built in, whatever the search path has today.
            let known =
                sql.types.iter().find(|known| known.name == name()).map(|known| Ok(known.ty));
            return modified(
                known.unwrap_or_else(|| Type::from_name(&type_name.name.name))?,
                type_name,
            );
        }
        let (ty, typmod) = resolve_type(type_name, self.scope())?;
        self.note_type(plan, type_name, ty);
        Ok((ty, typmod))
    }

    /// Makes a plan or a new stored text depend on the type that a name has led to.
    pub(crate) fn note_type(&mut self, plan: &mut Plan, type_name: &TypeName, ty: Type) {
        if self.stored().is_some() {
            return;
        }
        self.note_level(ty.since_level());
        plan.reads_catalog |= !ty.is_in_pg_catalog();
        if let Some(sql) = self.recorded().filter(|_| !ty.is_in_pg_catalog()) {
            let element = ty.element().unwrap_or(ty);
            let named = if type_name.is_array { element } else { ty };
            add_once(&mut sql.types, TypeBinding { name: parts_of(&type_name.name), ty: named });
            match ty.extension() {
                Some(extension) => add_once(&mut sql.extensions, extension.into()),
                None => add_once(&mut sql.user_types, element.oid()),
            }
        }
    }

    /// Reads a string constant as a value of this type.
    pub(crate) fn literal(
        &mut self,
        plan: &mut Plan,
        literal: &str,
        ty: Type,
        typmod: Typmod,
    ) -> Result<Value> {
        let known = self.stored().map_or(&[][..], |sql| &sql.literals);
        if let Ok(place) = known.binary_search_by_key(&(literal, ty, typmod), Literal::key) {
            return self.present_value(&known[place].value, ty);
        }
        if ty == Type::REGCLASS
            && literal != "-"
            && !literal.bytes().all(|byte| byte.is_ascii_digit())
            && let Some(name) = split_identifiers(literal, '.').filter(|name| !name.is_empty())
        {
            plan.reads_catalog |= self.stored().is_none();
            return Ok(Value::Oid(self.relation_named(&name)?.relation.oid()));
        }
        let value = text::input(literal, ty, typmod, self.scope().format)?;
        check_patterns(&value).or_else(|error| self.refuse_unless_stored(error))?;
        if !text::input_is_immutable(ty) {
            let catalog = self.catalog();
            let row_types = self.row_types_within(ty);
            let fields = row_types.iter().filter_map(|own| own.definition());
            for part in fields.flat_map(|oid| catalog.type_parts(oid)).chain([ty]) {
                // A search should not wait for the latest catalog to learn what 'english' means.
                if !(part == Type::REGCONFIG
                    && matches!(value, Value::Oid(..quorate_sql_schema::oids::FIRST_FREE)))
                {
                    note_text_form(plan, part);
                }
                // A time can be `now`, or depend on the session's zone.
                plan.is_cacheable &= text::input_is_immutable(part.innermost())
                    || part.leaf().is_oid_alias()
                    || part.innermost().is_user_defined();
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

    pub(crate) fn schema_name(&self, oid: Oid) -> &'a str {
        self.catalog().schema(oid).map_or("", |schema| &schema.name)
    }

    /// Notes what the name after ON CONSTRAINT means.
    pub(crate) fn record_constraint(&mut self, indexes: &[Index], name: &str) {
        let index = indexes.iter().find(|index| index.name == name);
        if let (Some(sql), Some(oid)) = (self.recorded(), index.and_then(|index| index.constraint))
        {
            sql.key_names.resize(sql.keys.len(), String::new());
            sql.key_names.push(name.into());
            sql.keys.push(oid);
        }
    }

    /// The name that the constraint has by now.
    pub(crate) fn present_constraint_name<'t>(
        &self,
        indexes: &'t [Index],
        written: &'t str,
    ) -> &'t str {
        let Some(sql) = self.stored() else { return written };
        let mut named = sql.keys.iter().zip(&sql.key_names).filter(|(_, name)| *name == written);
        named
            .find_map(|(oid, _)| indexes.iter().find(|index| index.constraint == Some(*oid)))
            .map_or(written, |index| &index.name)
    }

    /// The stored form so far, if the text is on its way into the catalog.
    pub(crate) fn recorded(&mut self) -> Option<&mut StoredSql> {
        self.recording().map(|recording| &mut recording.sql)
    }

    /// For a construct that 0.5.0 bound differently. A text of that time keeps its meaning, because
    /// columns and keys rely on it. A new text gets the level that tells it apart.
    pub(crate) fn keeps_former_meaning(&mut self) -> bool {
        let is_former = self.stored().is_some_and(|sql| sql.function_level < Some(CORRECTED_LEVEL));
        if !is_former {
            self.note_level(CORRECTED_LEVEL);
        }
        is_former
    }

    /// The same for a construct to which 0.3.0 gave another type. Routines never had that type.
    pub(crate) fn keeps_former_type(&mut self, variables: &RoutineVariables<'_>) -> bool {
        variables.get().is_none() && self.keeps_former_meaning()
    }

    /// Notes a function, a type or syntax that the catalog may store only from this format level on.
    pub(crate) fn note_level(&mut self, level: u32) {
        if let Some(sql) = self.recorded() {
            sql.function_level = sql.function_level.max(Some(level));
        }
    }

    /// Fails, except in a stored text, which an earlier release has accepted.
    pub(crate) fn refuse_unless_stored(&self, error: SqlError) -> Result<()> {
        if self.stored().is_some() { Ok(()) } else { Err(error) }
    }
}
