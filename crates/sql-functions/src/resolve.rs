//! Chooses an overload, by the chapter "Type Conversion" of PostgreSQL's manual.

use quorate_sql_types::{Category, Oid, Result, SqlError, SqlState, Type};

use crate::Function;
use crate::comparison::check_comparable;
use crate::polymorphic::{ANY, Binding};
use crate::registry::{Body, Entry, overloads, type_facts};

const ARGUMENTS_MAX: usize = 100;

/// The overload that a call means.
#[derive(Clone, Debug, PartialEq)]
pub struct Resolved {
    /// The function or operator.
    pub function: Function,
    /// The caller casts each argument to its type here, as with an explicit cast.
    pub arguments: Vec<Type>,
    /// The type of the result, or of each row.
    pub result: Type,
}

struct Candidate {
    entry: &'static Entry,
    /// One for each argument.
    parameters: Vec<Oid>,
}

pub(crate) fn check_count(arguments: &[Type]) -> Result<()> {
    if arguments.len() <= ARGUMENTS_MAX {
        return Ok(());
    }
    let message = format!("cannot pass more than {ARGUMENTS_MAX} arguments to a function");
    Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, message))
}

fn describe(name: &str, arguments: &[Type]) -> String {
    format!("function {name}({})", Vec::from_iter(arguments.iter().map(Type::to_string)).join(", "))
}

/// Resolves a call. `count(*)` has no arguments; literals and NULL have the type `unknown`.
///
/// # Errors
/// 42883 if no overload fits, 42725 if several do, and 0A000 if Quorate lacks the fitting overload.
pub fn resolve_function(name: &str, arguments: &[Type]) -> Result<Resolved> {
    // The constructors of SQL/JSON are syntax, so the limit on calls does not apply.
    if !name.starts_with("JSON") {
        check_count(arguments)?;
    }
    let call = || describe(name, arguments);
    let exact = exact(name, arguments);
    if exact.is_none()
        && let [argument] = *arguments
        && let Some(cast) = call_as_cast(name, argument)
    {
        return Ok(cast);
    }
    match &exact.map_or_else(|| best(name, arguments), |found| vec![found])[..] {
        [only] => instantiate(only, arguments)?.ok_or_else(|| SqlError::unsupported(call())),
        [] => Err(match Type::from_name(name) {
            // The call is a cast to a type that Quorate lacks.
            Err(error) if arguments.len() == 1 && error.code == SqlState::FEATURE_NOT_SUPPORTED => {
                error
            }
            _ => undefined("function", format!("{} does not exist", call())),
        }),
        _ => Err(ambiguous("function", format!("{} is not unique", call()))),
    }
}

/// Resolves a call whose last argument has the keyword VARIADIC.
///
/// # Errors
/// As for [`resolve_function`], and 42804 if that argument is not an array.
pub fn resolve_variadic(name: &str, arguments: &[Type]) -> Result<Resolved> {
    let call = || describe(name, arguments);
    let Some(entry) = overloads(name).iter().find(|it| it.is_variadic) else {
        return resolve_function(name, arguments);
    };
    let parameters = entry.parameters.clone();
    if parameters.len() != arguments.len() || Binding::new(&parameters, arguments).is_none() {
        return Err(undefined("function", format!("{} does not exist", call())));
    }
    if parameters.last() == Some(&ANY) && arguments.last().is_some_and(|ty| !ty.base().is_array()) {
        return Err(SqlError::new(
            SqlState::DATATYPE_MISMATCH,
            "VARIADIC argument must be an array",
        ));
    }
    let mut resolved = instantiate(&Candidate { entry, parameters }, arguments)?
        .ok_or_else(|| SqlError::unsupported(call()))?;
    resolved.function.spreads = true;
    Ok(resolved)
}

/// Resolves an operator. A prefix operator has no left operand.
///
/// # Errors
/// As for [`resolve_function`].
pub fn resolve_operator(name: &str, left: Option<Type>, right: Type) -> Result<Resolved> {
    let name = if name == "!=" { "<>" } else { name };
    let both = [left.unwrap_or(right), right];
    let arguments = &both[usize::from(left.is_none())..];
    let call = || match left {
        Some(left) => format!("{left} {name} {right}"),
        None => format!("{name} {right}"),
    };
    let exact = match *arguments {
        [Type::UNKNOWN, known] | [known, Type::UNKNOWN] => exact(name, &[known, known]),
        _ => exact(name, arguments),
    };
    let resolved = match &exact.map_or_else(|| best(name, arguments), |found| vec![found])[..] {
        [only] => instantiate(only, arguments)?,
        [] => return Err(undefined("operator", format!("operator does not exist: {}", call()))),
        _ => return Err(ambiguous("operator", format!("operator is not unique: {}", call()))),
    };
    resolved.ok_or_else(|| SqlError::unsupported(format_args!("operator {}", call())))
}

const CAST_HINT: &str = "You might need to add explicit type casts.";

pub(crate) fn undefined(noun: &str, message: String) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
        .with_hint(format!("No {noun} matches the given name and argument types. {CAST_HINT}"))
}

fn ambiguous(noun: &str, message: String) -> SqlError {
    SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
        .with_hint(format!("Could not choose a best candidate {noun}. {CAST_HINT}"))
}

/// `text(1)` and `date('2000-01-01')` are casts, although no such functions exist.
fn call_as_cast(name: &str, argument: Type) -> Option<Resolved> {
    let ty = Type::from_name(name).ok()?;
    let needs_function = match argument {
        Type::INT2 | Type::INT8 => ty.holds_oid(),
        Type::BOOL | Type::INET | Type::CIDR => matches!(ty, Type::VARCHAR | Type::BPCHAR),
        _ => false,
    };
    crate::find_cast(argument, ty, crate::CastContext::Explicit)
        .filter(|_| !argument.is_row() && !needs_function)?;
    Some(Resolved { function: Function::identity(ty), arguments: vec![ty], result: ty })
}

fn exact(name: &str, arguments: &[Type]) -> Option<Candidate> {
    let oids = || arguments.iter().map(|ty| ty.base().oid());
    let entry = overloads(name)
        .iter()
        .find(|entry| !entry.is_variadic && oids().eq(entry.parameters.iter().copied()))?;
    Some(Candidate { entry, parameters: oids().collect() })
}

fn expand(entry: &'static Entry, count: usize) -> Option<Candidate> {
    let declared = entry.parameters.len();
    if count + entry.defaults < declared || (count > declared && !entry.is_variadic) {
        return None;
    }
    let mut parameters = entry.parameters.clone();
    if entry.is_variadic {
        let last = parameters.pop()?;
        parameters.resize(count, type_facts(last).element.unwrap_or(last));
    }
    parameters.truncate(count);
    Some(Candidate { entry, parameters })
}

/// The overloads that remain after all rules.
fn best(name: &str, arguments: &[Type]) -> Vec<Candidate> {
    let mut candidates: Vec<_> = overloads(name)
        .iter()
        .filter_map(|entry| expand(entry, arguments.len()))
        .filter(|candidate| Binding::new(&candidate.parameters, arguments).is_some())
        .collect();
    // A variadic overload yields to a plain one with the same parameters.
    candidates.retain(|it| {
        !it.entry.is_variadic
            || !overloads(name)
                .iter()
                .any(|plain| !plain.is_variadic && plain.parameters == it.parameters)
    });
    keep_most(&mut candidates, arguments, |parameter, argument| parameter == argument.oid());
    keep_most(&mut candidates, arguments, |parameter, argument| {
        let facts = type_facts(parameter);
        parameter == argument.oid()
            || (facts.preferred && facts.category == argument.category() as u8)
    });
    if candidates.len() > 1 {
        keep_likely_for_unknowns(&mut candidates, arguments);
    }
    // Last, assume that the unknown arguments have the type that all others have.
    let mut known = arguments.iter().filter(|ty| **ty != Type::UNKNOWN);
    if candidates.len() > 1
        && let Some(first) = known.next()
        && known.all(|ty| ty == first)
    {
        let assumed = vec![*first; arguments.len()];
        keep_if_any(&mut candidates, &|c| Binding::new(&c.parameters, &assumed).is_some());
    }
    candidates
}

fn keep_if_any(candidates: &mut Vec<Candidate>, test: &dyn Fn(&Candidate) -> bool) {
    if candidates.iter().any(test) {
        candidates.retain(test);
    }
}

fn keep_most(candidates: &mut Vec<Candidate>, arguments: &[Type], counts: fn(Oid, Type) -> bool) {
    let score = |candidate: &Candidate| {
        let pairs = candidate.parameters.iter().zip(arguments);
        pairs.filter(|(oid, ty)| **ty != Type::UNKNOWN && counts(**oid, ty.base())).count()
    };
    let most = candidates.iter().map(score).max();
    candidates.retain(|candidate| Some(score(candidate)) == most);
}

/// An unknown argument is a string if any candidate takes one there. Otherwise all candidates must
/// agree on its category. Within the category, a preferred type wins.
fn keep_likely_for_unknowns(candidates: &mut Vec<Candidate>, arguments: &[Type]) {
    let facts = |candidate: &Candidate, place: usize| type_facts(candidate.parameters[place]);
    let mut likely = Vec::new();
    for place in (0..arguments.len()).filter(|place| arguments[*place] == Type::UNKNOWN) {
        let offered = || candidates.iter().map(|candidate| facts(candidate, place));
        let string = offered().find(|ty| ty.category == Category::String as u8);
        let first = string.unwrap_or(facts(&candidates[0], place));
        if string.is_none() && offered().any(|ty| ty.category != first.category) {
            return;
        }
        let preferred = offered().find(|ty| ty.category == first.category && ty.preferred);
        likely.push((place, preferred.unwrap_or(first)));
    }
    keep_if_any(candidates, &|candidate| {
        likely.iter().all(|(place, wanted)| {
            let offered = facts(candidate, *place);
            offered.category == wanted.category && offered.preferred == wanted.preferred
        })
    });
}

/// `None` if Quorate lacks the function or one of its types.
fn instantiate(candidate: &Candidate, given: &[Type]) -> Result<Option<Resolved>> {
    let entry = candidate.entry;
    let Some(binding) = Binding::new(&candidate.parameters, given) else { return Ok(None) };
    let targets = candidate
        .parameters
        .iter()
        .zip(given)
        .map(|(oid, ty)| binding.target(*oid, *ty, entry.result));
    let arguments: Result<Vec<_>> = targets.collect();
    let (arguments, result) = match (arguments, binding.actual(entry.result)) {
        (Ok(arguments), Ok(result)) => (arguments, result),
        (Err(error), _) | (_, Err(error)) => {
            return if error.code == SqlState::FEATURE_NOT_SUPPORTED {
                Ok(None)
            } else {
                Err(error)
            };
        }
    };
    let Some(definition) = entry.definition else { return Ok(None) };
    if definition.compares_elements {
        check_comparable(arguments[0])?;
    }
    // Keys and hashes need both sides of a comparison in one type, so we cast the narrower side.
    if matches!(definition.body, Body::Comparison(_)) && arguments[0] != arguments[1] {
        let widest = [Type::FLOAT8, Type::TIMESTAMPTZ, Type::TIMESTAMP];
        if let Some(wide) = widest.into_iter().find(|ty| arguments.contains(ty)) {
            return resolve_operator(entry.name, Some(wide), wide).map(Some);
        }
    }
    let function = Function::new(entry, &arguments, result);
    Ok(function.map(|function| Resolved { function, arguments, result }))
}
