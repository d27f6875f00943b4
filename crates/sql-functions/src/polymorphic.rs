//! Matches arguments to parameters, and gives polymorphic parameters their actual types.

use quorate_sql_types::{CastContext, Oid, Result, SqlError, SqlState, Type};

use crate::cast::{common_type, exists};

pub(crate) const ANY: Oid = 2276;
const ARRAY: Oid = 2277;
const ELEMENT: Oid = 2283;
const NON_ARRAY: Oid = 2776;
const ENUM: Oid = 3500;
const COMPATIBLE: Oid = 5077;
const COMPATIBLE_ARRAY: Oid = 5078;

/// Whether this is a polymorphic type for which Quorate has actual types.
pub(crate) fn is_supported(ty: Oid) -> bool {
    matches!(ty, ANY | ARRAY | ELEMENT | NON_ARRAY | ENUM | COMPATIBLE | COMPATIBLE_ARRAY)
}

/// What the two families of polymorphic types stand for in one call.
pub(crate) struct Binding {
    /// `anyelement`, whose arguments must have one type.
    element: Option<Type>,
    /// `anyarray`. It may be a vector, which `element` does not tell.
    array: Option<Type>,
    /// `anycompatible`, whose arguments are cast to their common type.
    compatible: Type,
}

impl Binding {
    /// `None` if an argument has no implicit cast to its parameter.
    pub(crate) fn new(parameters: &[Oid], arguments: &[Type]) -> Option<Self> {
        let (mut element, mut array, mut compatibles) = (None, None, Vec::new());
        for (&parameter, &argument) in parameters.iter().zip(arguments) {
            // Only these can stand for a domain itself.
            let keeps_domain = matches!(parameter, ELEMENT | ENUM | NON_ARRAY | COMPATIBLE);
            let argument = if keeps_domain { argument } else { argument.base() };
            let agrees = |slot: &mut Option<Type>, ty| *slot.get_or_insert(ty) == ty;
            let fits = match parameter {
                _ if argument == Type::UNKNOWN => true,
                ANY => true,
                ELEMENT | ENUM => agrees(&mut element, argument),
                NON_ARRAY => !argument.base().is_array() && agrees(&mut element, argument),
                ARRAY => agrees(&mut array, argument) && agrees(&mut element, argument.element()?),
                COMPATIBLE | COMPATIBLE_ARRAY => {
                    compatibles.push(if parameter == COMPATIBLE {
                        argument
                    } else {
                        argument.element()?
                    });
                    true
                }
                _ => exists(argument, parameter, CastContext::Implicit),
            };
            if !fits {
                return None;
            }
        }
        if parameters.contains(&ENUM) && !element?.is_enum() {
            return None;
        }
        let compatible = common_type(&compatibles, "").ok()?;
        Some(Self { element, array, compatible })
    }

    /// The actual type of a parameter or result.
    pub(crate) fn actual(&self, declared: Oid) -> Result<Type> {
        let element = || {
            self.element.ok_or_else(|| {
                let message = "could not determine polymorphic type because input has type unknown";
                SqlError::new(SqlState::DATATYPE_MISMATCH, message)
            })
        };
        let array_of = |ty: Type| {
            ty.array().ok_or_else(|| {
                let message = format!("could not find array type for data type {ty}");
                SqlError::new(SqlState::UNDEFINED_OBJECT, message)
            })
        };
        match declared {
            ELEMENT | NON_ARRAY | ENUM => element(),
            ARRAY => self.array.map_or_else(|| array_of(element()?), Ok),
            COMPATIBLE => Ok(self.compatible),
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
        let (argument, element) = (argument.base(), argument.leaf());
        let needs_type = element.is_oid_alias() || matches!(element, Type::CIDR | Type::UNKNOWN);
        Ok(match argument {
            Type::INT2VECTOR | Type::OIDVECTOR if result == Type::TEXT.oid() => Type::TEXT,
            _ if needs_type && argument.is_array() => Type::TEXT_ARRAY,
            _ if needs_type => Type::TEXT,
            _ => argument,
        })
    }
}
