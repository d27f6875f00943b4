//! Puts named arguments into their places.

use quorate_sql_types::{FormatSettings, Result, SqlError, SqlState, Type, Typmod, Value, text};

use crate::polymorphic::Binding;
use crate::registry::{Entry, overloads};

/// What a parameter receives.
#[derive(Clone, Debug, PartialEq)]
pub enum Argument {
    /// The argument at this place of the call.
    Given(usize),
    /// Its default.
    Default(Value, Type),
}

/// Rewrites a call whose last arguments have these names as a call without names.
///
/// # Errors
/// 42601 if a name occurs twice, and 42883 if no overload has such parameters.
pub fn arrange_arguments(name: &str, types: &[Type], names: &[String]) -> Result<Vec<Argument>> {
    crate::resolve::check_count(types)?;
    if let Some(place) = (0..names.len()).find(|place| names[..*place].contains(&names[*place])) {
        let message = format!("argument name \"{}\" used more than once", names[place]);
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    }
    overloads(name).iter().find_map(|entry| arrange(entry, types, names)).ok_or_else(|| {
        let labels = types[names.len()..].iter().map(|_| String::new());
        let labels = labels.chain(names.iter().map(|name| format!("{name} => ")));
        let list = Vec::from_iter(labels.zip(types).map(|(label, ty)| format!("{label}{ty}")));
        crate::resolve::undefined(
            "function",
            format!("function {name}({}) does not exist", list.join(", ")),
        )
    })
}

fn arrange(entry: &Entry, types: &[Type], names: &[String]) -> Option<Vec<Argument>> {
    let unnamed = types.len() - names.len();
    let mut places = Vec::from_iter(0..unnamed);
    for name in names {
        places.push(entry.names.split(' ').position(|it| it == name).filter(|at| *at >= unnamed)?);
    }
    let parameters: Option<Vec<_>> =
        places.iter().map(|at| entry.parameters.get(*at).copied()).collect();
    Binding::new(&parameters.filter(|_| !entry.is_variadic)?, types)?;
    let argument = |place| match places.iter().position(|given| *given == place) {
        Some(given) => Some(Argument::Given(given)),
        None => default(entry, place),
    };
    (0..entry.parameters.len()).map(argument).collect()
}

fn default(entry: &Entry, place: usize) -> Option<Argument> {
    let ty = Type::from_oid(entry.parameters[place])?;
    let number = (place + entry.defaults).checked_sub(entry.parameters.len())?;
    let value = match entry.default_values.split(' ').nth(number)? {
        "NULL" => Value::Null,
        text => text::input(text, ty, Typmod::NONE, &FormatSettings::default()).ok()?,
    };
    Some(Argument::Default(value, ty))
}
