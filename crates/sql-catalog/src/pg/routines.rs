//! `pg_proc`, and the functions that describe its rows.

use std::sync::Arc;

use quorate_sql_bind::RoutineSignature;
use quorate_sql_functions::{Class, Entry, Volatility, entry_with_oid, function_oids};
use quorate_sql_schema::{Parallel, ParameterMode, Routine, RoutineBody, RoutineKind, oids};
use quorate_sql_types::{Array, Oid, Result, SqlError, Type, Value, quote_identifier};

use super::{casts, operators};
use crate::definitions::Tree;
use crate::definitions::routine::{Defaults, language, source};
use crate::fixed::Fixed;
use crate::{Objects, Sink, SqlText, emit, fill};

const LANGUAGE_INTERNAL: Oid = 12;
const FUNCTION_CLASS: Oid = quorate_sql_schema::Class::Routine as Oid;

pub(crate) fn functions(objects: Objects<'_>, out: &mut Sink<'_>) {
    if let Some(oid) = out.sought("oid").and_then(Value::as_oid) {
        listed_function(oid).into_iter().for_each(|entry| built_in_row(objects, entry, out));
        objects.routine(oid).into_iter().for_each(|routine| user_row(objects, routine, out));
    } else {
        quorate_sql_functions::functions().for_each(|entry| built_in_row(objects, entry, out));
        objects.routines().for_each(|routine| user_row(objects, routine, out));
    }
}

fn built_in_row(objects: Objects<'_>, entry: &Entry, out: &mut Sink<'_>) {
    let Some(schema) = objects.function_schema(entry) else { return };
    let parameters = entry.parameters.iter().copied().map(Value::Oid);
    emit!(
        out,
        oid = entry.oid,
        proname = entry.name,
        pronamespace = schema,
        proowner = oids::FIRST_ROLE,
        prolang = LANGUAGE_INTERNAL,
        prokind = kind_letter(entry.class),
        proleakproof = entry.is_leakproof,
        proisstrict = entry.is_strict,
        proretset = entry.class == Class::SetReturning,
        provolatile = volatility_letter(entry.volatility),
        pronargs = entry.parameters.len(),
        prorettype = entry.result,
        proargtypes = Value::from(Array::vector(parameters.collect())),
        prosrc = entry.name,
    );
}

fn user_row(objects: Objects<'_>, routine: &Routine, out: &mut Sink<'_>) {
    parameter_columns(routine, out);
    let is_standard = matches!(routine.body, RoutineBody::Return(_) | RoutineBody::Atomic(_));
    let settings = routine.settings.iter().map(|own| format!("{}={}", own.name, own.value));
    emit!(
        out,
        oid = routine.oid,
        proname = &routine.name,
        pronamespace = routine.schema,
        proowner = routine.owner,
        prolang = Fixed::of("pg_language").find([("lanname", language(routine).into())]),
        procost = routine.cost,
        prorows = routine.rows,
        prokind = match routine.kind {
            RoutineKind::Function => b'f',
            RoutineKind::Procedure => b'p',
            RoutineKind::Aggregate => b'a',
        },
        prosecdef = routine.is_security_definer,
        proleakproof = routine.is_leakproof,
        proisstrict = routine.is_strict,
        proretset = routine.returns_set,
        provolatile = volatility_letter(routine.volatility),
        proparallel = match routine.parallel {
            Parallel::Safe => b's',
            Parallel::Restricted => b'r',
            Parallel::Unsafe => b'u',
        },
        prorettype = routine.result,
        prosrc = source(routine),
        prosqlbody = is_standard.then(|| Tree::with_texts(
            Tree::Body.of_object(routine.oid),
            routine.body.stored_sql()
        )),
        proconfig = Vec::from_iter(settings),
        proacl = objects.stored_acl(routine.oid),
    );
}

/// The arrays are NULL where they would add nothing to `proargtypes`.
fn parameter_columns(routine: &Routine, out: &mut Sink<'_>) {
    let all = || routine.parameters.iter();
    if all().any(|own| own.mode != ParameterMode::In) {
        let modes = all().map(|own| match own.mode {
            ParameterMode::In => b'i',
            ParameterMode::Out => b'o',
            ParameterMode::InOut => b'b',
            ParameterMode::Variadic => b'v',
            ParameterMode::Table => b't',
        });
        fill!(
            out,
            proallargtypes = Vec::from_iter(all().map(|own| own.ty)),
            proargmodes = Vec::from_iter(modes)
        );
    }
    if all().any(|own| !own.name.is_empty()) {
        fill!(out, proargnames = Vec::from_iter(all().map(|own| &own.name)));
    }
    if let Some(variadic) = all().find(|own| own.mode == ParameterMode::Variadic) {
        let open =
            if variadic.ty == Type::ANYARRAY { Type::ANYELEMENT } else { Type::ANYCOMPATIBLE };
        fill!(out, provariadic = variadic.ty.element().unwrap_or(open));
    }
    let defaults = all().filter(|own| own.default.is_some()).count();
    let inputs = routine.inputs().map(|input| Value::Oid(input.ty.oid()));
    fill!(
        out,
        pronargs = routine.inputs().count(),
        pronargdefaults = defaults,
        proargtypes = Value::from(Array::vector(inputs.collect())),
        proargdefaults = (defaults > 0).then(|| {
            let texts =
                routine.parameters.iter().filter_map(|parameter| parameter.default.as_ref());
            Tree::with_texts(Tree::Default.of_object(routine.oid), texts)
        }),
    );
}

/// The rows of `pg_depend` that make objects members of their extensions. pg_dump skips those.
pub(crate) fn memberships(objects: Objects<'_>, out: &mut Sink<'_>) {
    for installed in objects.extensions() {
        let is_member =
            |entry: &&Entry| entry.extension().is_some_and(|own| own.name == installed.name);
        let functions = quorate_sql_functions::functions().filter(is_member);
        let types = Type::of_extension(&installed.name)
            .map(|ty| (quorate_sql_schema::Class::Type as Oid, ty.oid()));
        let operators = operators::of_extension(&installed.name)
            .map(|operator| (operators::PG_OPERATOR, operator.oid));
        let casts = casts::of_extension(&installed.name)
            .map(|(oid, _)| (quorate_sql_schema::Class::Cast as Oid, oid));
        for (class, member) in functions
            .map(|entry| (FUNCTION_CLASS, entry.oid))
            .chain(types)
            .chain(operators)
            .chain(casts)
            .chain(super::search::members_of(&installed.name))
        {
            emit!(
                out,
                classid = class,
                objid = member,
                objsubid = 0,
                refclassid = quorate_sql_schema::Class::Extension,
                refobjid = installed.oid,
                refobjsubid = 0,
                deptype = b'e'
            );
        }
    }
}

fn kind_letter(class: Class) -> u8 {
    match class {
        Class::Aggregate => b'a',
        Class::Window => b'w',
        Class::Function | Class::Operator | Class::SetReturning => b'f',
    }
}

fn volatility_letter(volatility: Volatility) -> u8 {
    match volatility {
        Volatility::Immutable => b'i',
        Volatility::Stable => b's',
        Volatility::Volatile => b'v',
    }
}

pub(crate) fn listed_function(oid: Oid) -> Option<&'static Entry> {
    entry_with_oid(oid).filter(|entry| entry.is_listed_function())
}

impl SqlText<'_> {
    /// The routines that an unqualified name can stand for.
    fn visible_routines(self, name: &str) -> Vec<Oid> {
        self.scope()
            .signatures_named(None, name)
            .unwrap_or_default()
            .iter()
            .map(|own| own.oid)
            .collect()
    }

    pub(crate) fn is_routine_visible(self, oid: Oid) -> Option<bool> {
        match self.objects().routine(oid) {
            Some(routine) => Some(self.visible_routines(&routine.name).contains(&oid)),
            None => listed_function(oid).map(|entry| self.is_function_visible(entry)),
        }
    }

    /// The text form of `regproc`, which needs the schema unless the name alone finds the routine.
    pub(crate) fn routine_name(self, oid: Oid) -> Option<String> {
        let (schema, name, is_unique) = if let Some(routine) = self.objects().routine(oid) {
            (routine.schema, &*routine.name, self.visible_routines(&routine.name) == [oid])
        } else {
            let entry = listed_function(oid)?;
            let is_unique = function_oids(entry.name).len() == 1
                && self.is_function_visible(entry)
                && self
                    .visible_routines(entry.name)
                    .iter()
                    .all(|other| self.objects().routine(*other).is_none());
            (
                self.objects().function_schema(entry).unwrap_or(oids::PG_CATALOG),
                entry.name,
                is_unique,
            )
        };
        Some(if is_unique {
            quote_identifier(name).into()
        } else {
            self.qualified_name(schema, name)
        })
    }

    /// The text form of `regprocedure`.
    pub(crate) fn routine_signature(self, oid: Oid) -> Option<String> {
        let Some(routine) = self.objects().routine(oid) else {
            return listed_function(oid).map(|entry| self.function_signature(entry));
        };
        let name = match self.is_routine_visible(oid)? {
            true => quote_identifier(&routine.name).into(),
            false => self.qualified_name(routine.schema, &routine.name),
        };
        let inputs = Vec::from_iter(routine.inputs().map(|input| input.ty.oid()));
        Some(format!("{name}({})", self.type_names(&inputs).join(",")))
    }

    fn is_function_visible(self, entry: &Entry) -> bool {
        let is_hidden = |schema| !self.path.searched().any(|searched| searched == schema);
        let home = self.objects().function_schema(entry);
        let earlier = self.path.searched_for_routines().take_while(|schema| Some(*schema) != home);
        let is_shadowed = earlier
            .flat_map(|schema| self.catalog.routines_named(schema, entry.name))
            .any(|routine| RoutineSignature::of(routine).inputs == entry.parameters);
        !entry.is_copy() && !home.is_some_and(is_hidden) && !is_shadowed
    }

    fn function_signature(self, entry: &Entry) -> String {
        let name = match self.objects().function_schema(entry) {
            Some(schema) if !self.is_function_visible(entry) => {
                self.qualified_name(schema, entry.name)
            }
            _ => quote_identifier(entry.name).into(),
        };
        format!("{name}({})", self.type_names(&entry.parameters).join(","))
    }

    pub(crate) fn function_arguments(self, oid: Oid, defaults: Defaults) -> Result<Option<String>> {
        if let Some(routine) = self.objects().routine(oid) {
            return self.routine_arguments(routine, defaults).map(Some);
        }
        let Some(entry) = listed_function(oid) else { return Ok(None) };
        let types = self.type_names(&entry.parameters).into_iter().enumerate();
        let parameters = types.map(|(place, ty)| match entry.parameter_name(place) {
            Some(name) => format!("{} {ty}", quote_identifier(name)),
            None => ty,
        });
        Ok(Some(Vec::from_iter(parameters).join(", ")))
    }

    pub(crate) fn function_result(self, oid: Oid) -> Option<String> {
        if let Some(routine) = self.objects().routine(oid) {
            return self.routine_result(routine);
        }
        let entry = listed_function(oid)?;
        let prefix = if entry.class == Class::SetReturning { "SETOF " } else { "" };
        Some(format!("{prefix}{}", self.type_name(entry.result, None)?))
    }

    pub(crate) fn function_definition(self, oid: Oid) -> Result<Option<String>> {
        match listed_function(oid) {
            Some(_) => Err(SqlError::unsupported("printing the definition of a built-in function")),
            None => self
                .objects()
                .routine(oid)
                .map(|routine| self.routine_definition(routine))
                .transpose(),
        }
    }
}

impl<'a> Objects<'a> {
    /// The users' routines of the session's database.
    pub(crate) fn routines(self) -> impl Iterator<Item = &'a Arc<Routine>> {
        self.catalog.routines(self.database)
    }

    pub(crate) fn routine(self, oid: Oid) -> Option<&'a Arc<Routine>> {
        self.catalog.routine(oid).filter(|routine| self.is_listed(routine.schema))
    }

    /// `None` if this database has not installed the function's extension.
    pub(crate) fn function_schema(self, entry: &Entry) -> Option<Oid> {
        entry
            .extension()
            .map_or(Some(oids::PG_CATALOG), |extension| self.extension_schema(extension))
    }
}
