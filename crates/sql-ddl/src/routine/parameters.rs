//! The parameters and the result of a new routine.

use quorate_sql_bind::{describe_parameter_default, resolve_type};
use quorate_sql_exec::Host;
use quorate_sql_parser::ddl::{self, ColumnName, DeclaredType, ParameterDeclaration};
use quorate_sql_schema::{ParameterMode, Routine, RoutineBody, RoutineKind, RoutineParameter};
use quorate_sql_types::{Category, Result, Type};

use super::lookup::type_list;
use crate::parts::{Locks, Lookup, Notices};

/// As in PostgreSQL.
const INPUTS_MAX: usize = 100;
/// The inputs, and the columns of the widest result.
const PARAMETERS_MAX: usize = INPUTS_MAX + 1664;

/// The polymorphic types that stand for the common type of their arguments.
const COMPATIBLE: [Type; 4] = [
    Type::ANYCOMPATIBLE,
    Type::ANYCOMPATIBLEARRAY,
    Type::ANYCOMPATIBLENONARRAY,
    Type::ANYCOMPATIBLERANGE,
];

pub(super) fn declared_type(
    lookup: Lookup<'_>,
    host: &dyn Host,
    declared: &DeclaredType,
) -> Result<Type> {
    match declared {
        DeclaredType::Named(name) => Ok(lookup.bind(host, |scope| resolve_type(name, scope))?.0),
        DeclaredType::OfColumn(ColumnName { table, column }) => {
            let relation = lookup.find(table)?;
            let name = &table.name;
            let found = relation.columns().iter().find(|own| own.name == *column);
            found.map(|own| own.ty).ok_or_else(|| {
                error!(
                    UNDEFINED_COLUMN,
                    "column \"{column}\" of relation \"{name}\" does not exist"
                )
            })
        }
    }
}

/// A routine does not follow later changes of a column, so `%TYPE` gets a notice.
pub(super) fn adopt_type(
    lookup: Lookup<'_>,
    host: &dyn Host,
    notices: &mut Notices<'_>,
    declared: &DeclaredType,
) -> Result<Type> {
    let ty = declared_type(lookup, host, declared)?;
    if let DeclaredType::OfColumn(ColumnName { table, column }) = declared {
        let name = type_list(lookup, &[ty]);
        notices.notify(format!("type reference {table}.{column}%TYPE converted to {name}"));
    }
    Ok(ty)
}

pub(crate) async fn declare_parameters(
    locks: &mut Locks<'_>,
    host: &mut dyn Host,
    notices: &mut Notices<'_>,
    declarations: &[ParameterDeclaration],
    kind: RoutineKind,
) -> Result<Vec<RoutineParameter>> {
    let inputs = declarations.iter().filter(|declared| mode_of(declared).is_input());
    if inputs.count() > INPUTS_MAX || declarations.len() > PARAMETERS_MAX {
        return Err(error!(
            TOO_MANY_ARGUMENTS,
            "functions cannot have more than {INPUTS_MAX} arguments"
        ));
    }
    let mut parameters = Vec::new();
    for declared in declarations {
        let ty = adopt_type(locks.lookup(), host, notices, &declared.ty)?;
        let mut default = None;
        if let Some(problem) = problem_of(declared, ty, &parameters, kind) {
            return Err(
                error!(INVALID_FUNCTION_DEFINITION, "{problem}").with_position(declared.position)
            );
        }
        if let Some(source) = &declared.default {
            let bound = locks.bind_stored(host, |scope| {
                Ok((describe_parameter_default(source, ty, scope)?, ()))
            });
            default = Some(bound.await?.0);
        }
        parameters.push(RoutineParameter {
            name: declared.name.clone(),
            mode: mode_of(declared),
            ty,
            default,
        });
    }
    Ok(parameters)
}

/// The outputs imply a type, which RETURNS may repeat.
pub(super) fn result_type(
    lookup: Lookup<'_>,
    host: &dyn Host,
    notices: &mut Notices<'_>,
    stated: Option<&DeclaredType>,
    parameters: &[RoutineParameter],
    kind: RoutineKind,
) -> Result<Type> {
    let outputs = Vec::from_iter(parameters.iter().filter(|own| own.mode.is_output()));
    let implied = match (&outputs[..], kind) {
        ([], RoutineKind::Procedure) => Some(Type::VOID),
        ([], _) => None,
        ([only], RoutineKind::Function) => Some(only.ty),
        _ => Some(Type::RECORD),
    };
    let demand = match (
        stated.map(|stated| adopt_type(lookup, host, notices, stated)).transpose()?,
        implied,
    ) {
        (Some(stated), Some(implied)) if stated != implied => {
            format!("{} because of OUT parameters", type_list(lookup, &[implied]))
        }
        (Some(ty), _) | (_, Some(ty)) => return Ok(ty),
        (None, None) => "specified".into(),
    };
    Err(error!(INVALID_FUNCTION_DEFINITION, "function result type must be {demand}"))
}

fn mode_of(declared: &ParameterDeclaration) -> ParameterMode {
    match declared.mode {
        None | Some(ddl::ParameterMode::In) => ParameterMode::In,
        Some(ddl::ParameterMode::Out) => ParameterMode::Out,
        Some(ddl::ParameterMode::InOut) => ParameterMode::InOut,
        Some(ddl::ParameterMode::Variadic) => ParameterMode::Variadic,
        Some(ddl::ParameterMode::Table) => ParameterMode::Table,
    }
}

/// Why a parameter cannot follow the earlier ones.
fn problem_of(
    declared: &ParameterDeclaration,
    ty: Type,
    earlier: &[RoutineParameter],
    kind: RoutineKind,
) -> Option<String> {
    let mode = mode_of(declared);
    let name = &declared.name;
    // An input and an output may share a name.
    let collides = |other: &RoutineParameter| {
        other.name == *name
            && (other.mode.is_input() && mode.is_input()
                || other.mode.is_output() && mode.is_output())
    };
    if !name.is_empty() && earlier.iter().any(collides) {
        return Some(format!("parameter name \"{name}\" used more than once"));
    }
    let follows_variadic = earlier.iter().any(|other| other.mode == ParameterMode::Variadic);
    let lacks_default =
        declared.default.is_none() && earlier.iter().any(|other| other.default.is_some());
    let is_array = ty.is_array() || matches!(ty, Type::ANYARRAY | Type::ANYCOMPATIBLEARRAY);
    let problem = match (mode.is_input(), kind) {
        (true, _) if follows_variadic => "no input parameter can follow the VARIADIC one",
        (true, _) if mode == ParameterMode::Variadic && !is_array => {
            "VARIADIC parameter must be an array"
        }
        (true, _) if lacks_default => {
            "a parameter with a default cannot be followed by an input without one"
        }
        (false, _) if declared.default.is_some() => "an output parameter takes no default",
        // CALL has an argument for each output too.
        (false, RoutineKind::Procedure) if follows_variadic => {
            "no parameter can follow the VARIADIC one"
        }
        (false, RoutineKind::Procedure) if lacks_default => {
            "in a procedure, OUT parameters must come before those with defaults"
        }
        _ => return None,
    };
    Some(problem.into())
}

/// A call can decide a polymorphic result only from an input of the same family.
pub(super) fn check_polymorphism(routine: &Routine) -> Result<()> {
    let family = |ty: Type| ty.is_polymorphic().then(|| COMPATIBLE.contains(&ty));
    let mut results = routine.outputs().map(|output| output.ty).chain([routine.result]);
    let is_open = |ty: &Type| match *ty {
        // Several range types can have one subtype.
        Type::ANYRANGE | Type::ANYCOMPATIBLERANGE => routine.inputs().all(|input| input.ty != *ty),
        _ => ty.is_polymorphic() && routine.inputs().all(|input| family(input.ty) != family(*ty)),
    };
    let Some(ty) = results.find(is_open) else { return Ok(()) };
    let choices = match ty {
        Type::ANYRANGE | Type::ANYCOMPATIBLERANGE => ty.name(),
        _ if COMPATIBLE.contains(&ty) => {
            "anycompatible, anycompatiblearray, anycompatiblenonarray, or anycompatiblerange"
        }
        _ => "anyelement, anyarray, anynonarray, anyenum, or anyrange",
    };
    let detail = format!(
        "To resolve its result type {ty}, the function needs an argument of type {choices}."
    );
    Err(error!(INVALID_FUNCTION_DEFINITION, "cannot determine result data type")
        .with_detail(detail))
}

/// Each language handles only some pseudo-types.
pub(super) fn check_pseudo_types(routine: &Routine) -> Result<()> {
    let is_refused = |ty: Type, allowed: &[Type]| {
        matches!(ty.category(), Category::Pseudo | Category::Unknown)
            && !ty.is_polymorphic()
            && !allowed.contains(&ty)
    };
    let result = routine.result;
    if let RoutineBody::PlPgSql(_) = routine.body {
        if is_refused(result, &[Type::RECORD, Type::VOID, Type::TRIGGER]) {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "PL/pgSQL functions cannot return type {result}"
            ));
        }
        let refused = routine.parameters.iter().find(|own| is_refused(own.ty, &[Type::RECORD]));
        return refused.map_or(Ok(()), |own| {
            Err(error!(FEATURE_NOT_SUPPORTED, "PL/pgSQL functions cannot accept type {}", own.ty))
        });
    }
    let problem = match routine.inputs().find(|input| is_refused(input.ty, &[])) {
        _ if is_refused(result, &[Type::RECORD, Type::VOID]) => format!("return type {result}"),
        Some(input) => format!("have arguments of type {}", input.ty),
        None => return Ok(()),
    };
    Err(error!(INVALID_FUNCTION_DEFINITION, "SQL functions cannot {problem}"))
}
