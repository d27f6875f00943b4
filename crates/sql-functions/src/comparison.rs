//! The operators that compare values.

use std::cmp::Ordering;

use quorate_sql_types::{Result, SqlError, SqlState, Type, Value};
use serde::{Deserialize, Serialize};

use crate::CollationUse::PatternOrder;
use crate::registry::{Body, Definition, define, scalar};

pub(crate) const DEFINITIONS: &[Definition] = &[
    define("=(!xid, _); =(xid, xid)", Body::Comparison(Comparison::Eq)),
    define("<>(!xid|point, _); <>(xid, xid)", Body::Comparison(Comparison::Ne)),
    define("<", Body::Comparison(Comparison::Lt)),
    define("~<~", Body::Comparison(Comparison::Lt)).uses(PatternOrder),
    define("<=", Body::Comparison(Comparison::Le)),
    define("~<=~", Body::Comparison(Comparison::Le)).uses(PatternOrder),
    define(">", Body::Comparison(Comparison::Gt)),
    define("~>~", Body::Comparison(Comparison::Gt)).uses(PatternOrder),
    define(">=", Body::Comparison(Comparison::Ge)),
    define("~>=~", Body::Comparison(Comparison::Ge)).uses(PatternOrder),
    scalar("=(xid, int4)", |c| Ok((c.int(0)? as u32 == c.int(1)? as u32).into())),
    scalar("<>(xid, int4)", |c| Ok((c.int(0)? as u32 != c.int(1)? as u32).into())),
];

/// An operator that agrees with the order, the hash and the key encoding of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Comparison {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
}

impl Comparison {
    /// Reads an operator of SQL, or of a JSON path.
    pub fn from_symbol(symbol: &str) -> Option<Self> {
        Some(match symbol {
            "=" => Self::Eq,
            "<>" => Self::Ne,
            "<" => Self::Lt,
            "<=" => Self::Le,
            ">" => Self::Gt,
            ">=" => Self::Ge,
            _ => return None,
        })
    }

    /// The result for operands in this order.
    #[inline]
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Eq => order.is_eq(),
            Self::Ne => order.is_ne(),
            Self::Lt => order.is_lt(),
            Self::Le => order.is_le(),
            Self::Gt => order.is_gt(),
            Self::Ge => order.is_ge(),
        }
    }
}

/// Arrays and records have comparisons whatever they hold, but some types have none.
pub(crate) fn check_comparable(ty: Type) -> Result<()> {
    let ty @ (Type::JSON
    | Type::JSONPATH
    | Type::POINT
    | Type::XML
    | Type::PG_SNAPSHOT
    | Type::TXID_SNAPSHOT) = ty.leaf()
    else {
        return Ok(());
    };
    let message = format!("could not identify a comparison function for type {ty}");
    Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message))
}

/// The order of two values that may hold records. Only the values tell whether their fields have
/// equal types.
pub(crate) fn checked_order(a: &Value, b: &Value) -> Result<Ordering> {
    let mismatch = |what: &str| {
        Err(SqlError::new(SqlState::DATATYPE_MISMATCH, format!("cannot compare {what}")))
    };
    match (a, b) {
        (Value::Array(a), Value::Array(b)) => {
            for (a, b) in a.elements().iter().zip(b.elements()) {
                if checked_order(a, b)?.is_ne() {
                    break;
                }
            }
        }
        (Value::Record(a), Value::Record(b)) => {
            for (place, (left, right)) in a.types.iter().zip(&*b.types).enumerate() {
                if left != right {
                    return mismatch(&format!("dissimilar column types {left} and {right}"));
                }
                check_comparable(*left)?;
                let order = checked_order(&a.values[place], &b.values[place])?;
                if order.is_ne() {
                    return Ok(order);
                }
            }
            if a.types.len() != b.types.len() {
                return mismatch("record types with different numbers of columns");
            }
        }
        _ => {}
    }
    Ok(a.cmp(b))
}
