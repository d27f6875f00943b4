//! Prints users' routines.

use std::sync::Arc;

use quorate_sql_bind::{print_body, print_parameter_default};
use quorate_sql_schema::{
    Parallel, ParameterMode, Routine, RoutineBody, RoutineKind, RoutineParameter, RoutineSetting,
};
use quorate_sql_types::{
    Oid, Result, SqlError, SqlState, StringSyntax, Volatility, quote_identifier, split_identifiers,
};

use super::{clause, join, when};
use crate::SqlText;

/// What a list of parameters shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Defaults {
    /// For CREATE.
    Shown,
    /// For ALTER and DROP.
    Hidden,
}

/// The name in `pg_language`.
pub(crate) fn language(routine: &Routine) -> &'static str {
    match routine.body {
        RoutineBody::PlPgSql(_) => "plpgsql",
        RoutineBody::Sql(_) | RoutineBody::Return(_) | RoutineBody::Atomic(_) => "sql",
        RoutineBody::Aggregate(_) => "internal",
    }
}

/// The column `prosrc`.
pub(crate) fn source(routine: &Routine) -> &str {
    match &routine.body {
        RoutineBody::PlPgSql(text) | RoutineBody::Sql(text) => text,
        RoutineBody::Return(_) | RoutineBody::Atomic(_) => "",
        RoutineBody::Aggregate(_) => "aggregate_dummy",
    }
}

impl SqlText<'_> {
    pub(crate) fn routine_arguments(self, routine: &Routine, defaults: Defaults) -> Result<String> {
        let listed = routine.parameters.iter().filter(|own| own.mode != ParameterMode::Table);
        join(listed.map(|parameter| {
            let mode = match parameter.mode {
                ParameterMode::In | ParameterMode::Table => {
                    when(routine.kind == RoutineKind::Procedure, "IN ")
                }
                ParameterMode::Out => "OUT ",
                ParameterMode::InOut => "INOUT ",
                ParameterMode::Variadic => "VARIADIC ",
            };
            let default =
                if defaults == Defaults::Shown { self.parameter_default(parameter)? } else { None };
            let default = clause(" DEFAULT ", &default.unwrap_or_default(), "");
            Ok(format!("{mode}{}{default}", self.name_and_type(parameter)))
        }))
    }

    fn name_and_type(self, RoutineParameter { name, ty, .. }: &RoutineParameter) -> String {
        let ty = self.type_name(ty.oid(), None).unwrap_or_default();
        if name.is_empty() { ty } else { format!("{} {ty}", quote_identifier(name)) }
    }

    pub(crate) fn parameter_default(self, parameter: &RoutineParameter) -> Result<Option<String>> {
        let print = |sql| print_parameter_default(sql, parameter.ty, &self.scope());
        parameter.default.as_ref().map(print).transpose()
    }

    /// `number` counts all parameters from 1.
    pub(crate) fn argument_default(self, oid: Oid, number: Option<i64>) -> Result<Option<String>> {
        let find =
            || self.objects().routine(oid)?.parameters.get(usize::try_from(number? - 1).ok()?);
        find().map_or(Ok(None), |parameter| self.parameter_default(parameter))
    }

    pub(super) fn routine_defaults(self, routine: &Routine) -> Result<String> {
        join(routine.inputs().filter_map(|input| self.parameter_default(input).transpose()))
    }

    /// `None` for a procedure.
    pub(crate) fn routine_result(self, routine: &Routine) -> Option<String> {
        let columns = routine.outputs().filter(|own| own.mode == ParameterMode::Table);
        match &Vec::from_iter(columns.map(|column| self.name_and_type(column)))[..] {
            _ if routine.kind == RoutineKind::Procedure => None,
            [] => Some(
                when(routine.returns_set, "SETOF ").to_owned()
                    + &self.type_name(routine.result.oid(), None)?,
            ),
            columns => Some(format!("TABLE({})", columns.join(", "))),
        }
    }

    /// `None` unless the body is in standard SQL.
    pub(crate) fn standard_body(self, oid: Oid) -> Result<Option<String>> {
        self.objects().routine(oid).map_or(Ok(None), |routine| print_body(routine, &self.scope()))
    }

    pub(crate) fn routine_definition(self, routine: &Arc<Routine>) -> Result<String> {
        if routine.kind == RoutineKind::Aggregate {
            let message = format!("\"{}\" is an aggregate function", routine.name);
            return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message));
        }
        Ok(format!(
            "CREATE OR REPLACE {} {}({})\n{} LANGUAGE {}\n{}{}{}\n",
            routine.kind.noun().to_uppercase(),
            self.qualified_name(routine.schema, &routine.name),
            self.routine_arguments(routine, Defaults::Shown)?,
            clause(" RETURNS ", &self.routine_result(routine).unwrap_or_default(), "\n"),
            language(routine),
            clause("", &properties(routine), "\n"),
            String::from_iter(
                routine
                    .settings
                    .iter()
                    .map(|setting| set_clause(setting, self.scope().string_syntax()))
            ),
            print_body(routine, &self.scope())?.unwrap_or_else(|| quoted_body(routine)),
        ))
    }
}

/// The clauses that differ from the defaults.
fn properties(routine: &Routine) -> String {
    let has_estimate =
        routine.returns_set && routine.rows.to_bits() != Routine::DEFAULT_ROWS.to_bits();
    [
        when(routine.volatility == Volatility::Immutable, " IMMUTABLE"),
        when(routine.volatility == Volatility::Stable, " STABLE"),
        when(routine.parallel == Parallel::Safe, " PARALLEL SAFE"),
        when(routine.parallel == Parallel::Restricted, " PARALLEL RESTRICTED"),
        when(routine.is_strict, " STRICT"),
        when(routine.is_security_definer, " SECURITY DEFINER"),
        when(routine.is_leakproof, " LEAKPROOF"),
        when(
            routine.cost.to_bits() != Routine::DEFAULT_COST.to_bits(),
            &format!(" COST {}", routine.cost),
        ),
        when(has_estimate, &format!(" ROWS {}", routine.rows)),
    ]
    .concat()
}

fn set_clause(RoutineSetting { name, value }: &RoutineSetting, syntax: StringSyntax) -> String {
    let list =
        split_identifiers(value, ',').filter(|list| name == "search_path" && !list.is_empty());
    let values = list.as_deref().unwrap_or(std::slice::from_ref(value));
    let literals = Vec::from_iter(values.iter().map(|value| syntax.quote(value)));
    format!(" SET {} TO {}\n", quote_identifier(name), literals.join(", "))
}

/// The delimiter has one more `x` than any similar text in the body.
fn quoted_body(routine: &Routine) -> String {
    let (text, stem) = (source(routine), format!("${}", routine.kind.noun()));
    let runs =
        text.split(&stem).skip(1).map(|rest| rest.len() - rest.trim_start_matches('x').len());
    let suffix = "x".repeat(runs.max().map_or(0, |longest| longest + 1));
    format!("AS {stem}{suffix}${text}{stem}{suffix}$")
}
