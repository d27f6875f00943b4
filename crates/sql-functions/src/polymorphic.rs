//! Matches arguments to parameters, and gives polymorphic parameters their actual types.

use quorate_sql_types::{Oid, Result, SqlError, SqlState, Type};

use crate::Resolver;

pub(crate) const ANY: Oid = 2276;
const ARRAY: Oid = 2277;
const ELEMENT: Oid = 2283;
const NON_ARRAY: Oid = 2776;
const ENUM: Oid = 3500;
const RANGE: Oid = 3831;
const COMPATIBLE: Oid = 5077;
const COMPATIBLE_ARRAY: Oid = 5078;
const COMPATIBLE_NON_ARRAY: Oid = 5079;
const COMPATIBLE_RANGE: Oid = 5080;

/// Whether this is a polymorphic type for which Quorate has actual types.
pub(crate) fn is_supported(ty: Oid) -> bool {
    matches!(ty, ANY | ARRAY | ELEMENT | NON_ARRAY | ENUM | COMPATIBLE | COMPATIBLE_ARRAY)
}

/// What the two families of polymorphic types stand for in one call.
pub struct Binding {
    /// `anyelement`, whose arguments must have one type.
    element: Option<Type>,
    /// `anyarray`. It may be a vector, which `element` does not tell.
    array: Option<Type>,
    /// `anycompatible`, whose arguments are cast to their common type.
    compatible: Type,
    /// `anyrange`, whose subtype is `element`.
    range: Option<Type>,
    /// `anycompatiblerange`, whose subtype is `compatible`.
    compatible_range: Option<Type>,
}

impl Resolver {
    /// Decides what the polymorphic parameters of a user's routine stand for.
    ///
    /// # Errors
    /// 42804 if the arguments disagree.
    pub fn bind_polymorphic(&self, declared: &[Type], arguments: &[Type]) -> Result<Binding> {
        let parameters = declared.iter().map(|ty| if ty.is_polymorphic() { ty.oid() } else { ANY });
        self.bind(&Vec::from_iter(parameters), arguments).ok_or_else(|| {
            SqlError::new(SqlState::DATATYPE_MISMATCH, "polymorphic arguments are not all alike")
        })
    }

    /// `None` if an argument has no implicit cast to its parameter.
    pub(crate) fn bind(&self, parameters: &[Oid], arguments: &[Type]) -> Option<Binding> {
        let (mut element, mut array, mut compatibles) = (None, None, Vec::new());
        let (mut range, mut compatible_range) = (None, None);
        for (&parameter, &argument) in parameters.iter().zip(arguments) {
            // Only these can stand for a domain itself.
            let keeps_domain =
                matches!(parameter, ELEMENT | ENUM | NON_ARRAY | COMPATIBLE | COMPATIBLE_NON_ARRAY);
            let argument = if keeps_domain { argument } else { argument.base() };
            let agrees = |slot: &mut Option<Type>, ty| *slot.get_or_insert(ty) == ty;
            let fits = match parameter {
                _ if argument == Type::UNKNOWN => true,
                ANY => true,
                ELEMENT | ENUM => agrees(&mut element, argument),
                NON_ARRAY => !argument.base().is_array() && agrees(&mut element, argument),
                ARRAY => agrees(&mut array, argument) && agrees(&mut element, argument.element()?),
                RANGE => agrees(&mut element, argument.subtype()?) && agrees(&mut range, argument),
                COMPATIBLE_RANGE => {
                    compatibles.push(argument.subtype()?);
                    agrees(&mut compatible_range, argument)
                }
                COMPATIBLE | COMPATIBLE_NON_ARRAY | COMPATIBLE_ARRAY => {
                    compatibles.push(if keeps_domain { argument } else { argument.element()? });
                    true
                }
                _ if argument == Type::RECORD
                    && Type::try_from(parameter).is_ok_and(Type::is_row) =>
                {
                    true
                }
                _ => self.is_implicit(argument, parameter),
            };
            if !fits {
                return None;
            }
        }
        if parameters.contains(&ENUM) && !element?.is_enum() {
            return None;
        }
        let compatible = self.common_type(&compatibles, "").ok()?;
        if compatible.base().is_array() && parameters.contains(&COMPATIBLE_NON_ARRAY) {
            return None;
        }
        // No cast changes the subtype of a range.
        if compatible_range.is_some_and(|range| range.subtype() != Some(compatible)) {
            return None;
        }
        Some(Binding { element, array, compatible, range, compatible_range })
    }
}

impl Binding {
    /// The actual type of a routine's parameter or result.
    ///
    /// # Errors
    /// 42804 if the arguments do not decide it, and 42704 if it would be an array of arrays.
    pub fn type_for(&self, declared: Type) -> Result<Type> {
        if !declared.is_polymorphic() {
            return Ok(declared);
        }
        let ty = self.actual(declared.oid())?;
        let problem = match declared.oid() {
            NON_ARRAY | COMPATIBLE_NON_ARRAY if ty.base().is_array() => "an array type",
            ENUM if !ty.is_enum() => "not an enum type",
            _ => return Ok(ty),
        };
        let message = format!("type matched to {declared} is {problem}: {ty}");
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message))
    }

    /// The actual type of a parameter or result.
    pub(crate) fn actual(&self, declared: Oid) -> Result<Type> {
        let undecided = || {
            let message = "a polymorphic argument needs a type, but only untyped values were given";
            SqlError::new(SqlState::DATATYPE_MISMATCH, message)
        };
        let element = || self.element.ok_or_else(undecided);
        let array_of = |ty: Type| {
            ty.array().ok_or_else(|| {
                let message = format!("could not find array type for data type {ty}");
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })
        };
        match declared {
            ELEMENT | NON_ARRAY | ENUM => element(),
            ARRAY => self.array.map_or_else(|| array_of(element()?), Ok),
            COMPATIBLE | COMPATIBLE_NON_ARRAY => Ok(self.compatible),
            RANGE => self.range.ok_or_else(undecided),
            COMPATIBLE_RANGE => self.compatible_range.ok_or_else(undecided),
            COMPATIBLE_ARRAY => array_of(self.compatible),
            _ => Type::try_from(declared),
        }
    }

    /// The type that an argument must be cast to.
    pub(crate) fn target(&self, parameter: Oid, argument: Type, result: Oid) -> Result<Type> {
        if parameter != ANY {
            return self.actual(parameter);
        }
        // Such functions print values without their types. That fails only for these.
        let (argument, element) = (argument.base(), argument.innermost());
        let needs_type =
            element.is_oid_alias() || matches!(element, Type::CIDR | Type::TID | Type::UNKNOWN);
        Ok(match argument {
            Type::INT2VECTOR | Type::OIDVECTOR if result == Type::TEXT.oid() => Type::TEXT,
            _ if needs_type && argument.is_array() => Type::TEXT_ARRAY,
            _ if needs_type => Type::TEXT,
            _ => argument,
        })
    }
}
