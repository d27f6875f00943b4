//! Chooses an overload, by the chapter "Type Conversion" of PostgreSQL's manual.

use quorate_sql_types::{Result, SqlError, SqlState, Type};

use crate::Extension;
use crate::Function;
use crate::candidate::{CallShape, Callee, Candidate};
use crate::comparison::check_comparable;
use crate::polymorphic::ANY;
use crate::registry::{Body, Entry, Role, overloads};

const ARGUMENTS_MAX: usize = 100;

/// Chooses overloads and common types. The default knows only the built-in casts.
#[derive(Default)]
pub struct Resolver {
    /// The source and the target of each implicit cast that a user has created.
    pub implicit_casts: Vec<[Type; 2]>,
}

/// The overload that a call means.
#[derive(Clone, Debug, PartialEq)]
pub struct Resolved {
    pub function: Function,
    /// The caller casts each argument to its type here, as with an explicit cast.
    pub arguments: Vec<Type>,
    /// The type of the result, or of each row.
    pub result: Type,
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

/// Resolves a call without users' casts. Fails like [`Resolver::function`].
pub fn resolve_function(name: &str, arguments: &[Type]) -> Result<Resolved> {
    Resolver::default().function(name, arguments)
}

/// Resolves an operator without users' casts. Fails like [`Resolver::function`].
pub fn resolve_operator(name: &str, left: Option<Type>, right: Type) -> Result<Resolved> {
    Resolver::default().operator(name, left, right)
}

impl Resolver {
    /// Resolves a call. `count(*)` has no arguments; literals and NULL have the type `unknown`.
    ///
    /// # Errors
    /// 42883 if no overload fits, 42725 if several do, and 0A000 if Quorate lacks the fitting overload.
    pub fn function(&self, name: &str, arguments: &[Type]) -> Result<Resolved> {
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
        match &exact.map_or_else(|| self.best(name, arguments, &|_| true), |found| vec![found])[..]
        {
            [only] => {
                self.instantiate(only, arguments)?.ok_or_else(|| SqlError::unsupported(call()))
            }
            [] => Err(match Type::from_name(name) {
                // The call is a cast to a type that Quorate lacks.
                Err(error)
                    if arguments.len() == 1 && error.code == SqlState::FEATURE_NOT_SUPPORTED =>
                {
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
    /// As for [`Self::function`], and 42804 if that argument is not an array.
    pub fn variadic(&self, name: &str, arguments: &[Type]) -> Result<Resolved> {
        let call = || describe(name, arguments);
        let Some(entry) = overloads(name).iter().find(|it| it.is_variadic) else {
            return self.function(name, arguments);
        };
        let parameters = entry.parameters.clone();
        if parameters.len() != arguments.len() || self.bind(&parameters, arguments).is_none() {
            return Err(undefined("function", format!("{} does not exist", call())));
        }
        if parameters.last() == Some(&ANY)
            && arguments.last().is_some_and(|ty| !ty.base().is_array())
        {
            return Err(SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                "VARIADIC argument must be an array",
            ));
        }
        let mut resolved = self
            .instantiate(&Candidate::built_in(entry, parameters), arguments)?
            .ok_or_else(|| SqlError::unsupported(call()))?;
        resolved.function.spreads = true;
        Ok(resolved)
    }

    /// Resolves an operator. A prefix operator has no left operand.
    ///
    /// # Errors
    /// As for [`Self::function`].
    pub fn operator(&self, name: &str, left: Option<Type>, right: Type) -> Result<Resolved> {
        self.operator_among(name, left, right, &|_| true)
    }

    /// The same, but of the operators of extensions only the offered ones compete.
    pub fn operator_among(
        &self,
        name: &str,
        left: Option<Type>,
        right: Type,
        is_offered: &dyn Fn(&Extension) -> bool,
    ) -> Result<Resolved> {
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
        let exact = exact.filter(|found| matches!(found.source, Callee::BuiltIn(entry) if entry.extension().is_none_or(is_offered)));
        let resolved = match &exact
            .map_or_else(|| self.best(name, arguments, is_offered), |found| vec![found])[..]
        {
            [only] => self.instantiate(only, arguments)?,
            [] => {
                return Err(undefined("operator", format!("operator does not exist: {}", call())));
            }
            _ => return Err(ambiguous("operator", format!("operator is not unique: {}", call()))),
        };
        resolved.ok_or_else(|| SqlError::unsupported(format_args!("operator {}", call())))
    }

    /// Resolves a call of a known overload, with one argument for each parameter. Fails like
    /// [`Self::function`].
    pub fn entry(&self, entry: &'static Entry, arguments: &[Type]) -> Result<Resolved> {
        let resolved =
            self.instantiate(&Candidate::built_in(entry, entry.parameters.clone()), arguments)?;
        let mut resolved =
            resolved.ok_or_else(|| SqlError::unsupported(describe(entry.name, arguments)))?;
        resolved.function.spreads = entry.is_variadic && entry.parameters.last() != Some(&ANY);
        Ok(resolved)
    }

    /// The built-in overloads that remain after all rules.
    fn best(
        &self,
        name: &str,
        arguments: &[Type],
        is_offered: &dyn Fn(&Extension) -> bool,
    ) -> Vec<Candidate> {
        let call = CallShape::positional(arguments);
        let candidates = overloads(name)
            .iter()
            .filter(|entry| entry.extension().is_none_or(is_offered))
            .filter_map(|entry| Candidate::of_entry(entry, 0, call));
        self.narrow(self.fitting(candidates, arguments), arguments)
    }

    /// `None` if Quorate lacks the function or one of its types.
    fn instantiate(&self, candidate: &Candidate, given: &[Type]) -> Result<Option<Resolved>> {
        let Callee::BuiltIn(entry) = candidate.source else { return Ok(None) };
        let Some(binding) = self.bind(&candidate.parameters, given) else { return Ok(None) };
        let targets = candidate
            .parameters
            .iter()
            .zip(given)
            .map(|(oid, ty)| binding.target(*oid, *ty, entry.result));
        let arguments: Result<Vec<_>> = targets.collect();
        let (mut arguments, result) = match (arguments, binding.actual(entry.result)) {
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
        if definition.role == Some(Role::ReadsFields) && given[0].is_row() {
            arguments[0] = given[0].base();
        }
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
}

const CAST_HINT: &str = "Check the types of the arguments, and cast them if needed.";

pub(crate) fn undefined(noun: &str, message: String) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
        .with_hint(format!("The lookup found no {noun} of this name for these types. {CAST_HINT}"))
}

pub(crate) fn ambiguous(noun: &str, message: String) -> SqlError {
    SqlError::new(SqlState::AMBIGUOUS_FUNCTION, message)
        .with_hint(format!("More than one {noun} fits equally well. {CAST_HINT}"))
}

/// `text(1)` and `date('2000-01-01')` are casts, although no such functions exist.
pub(crate) fn call_as_cast(name: &str, argument: Type) -> Option<Resolved> {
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
    Some(Candidate::built_in(entry, oids().collect()))
}
