//! Compares the columns of a foreign key whose types differ.

use quorate_sql_functions::find_cast;
use quorate_sql_types::{CastContext, FormatContext, Result, SqlError, Type, Value};

/// The types of a family compare by their exact values.
const FAMILIES: [&[Type]; 5] = [
    &[Type::INT2, Type::INT4, Type::INT8],
    &[Type::FLOAT4, Type::FLOAT8],
    &[Type::TEXT, Type::VARCHAR, Type::NAME],
    &[Type::DATE, Type::TIMESTAMP, Type::TIMESTAMPTZ],
    &[Type::INET, Type::CIDR],
];

/// Whether a column of the first type can reference one of the second.
pub fn can_reference(child: Type, parent: Type) -> bool {
    let (child, parent) = (child.base(), parent.base());
    Conversion { child, parent }.is_exact()
        || (!parent.is_array() && find_cast(child, parent, CastContext::Implicit).is_some())
}

#[derive(Clone, Copy)]
pub(crate) struct Conversion {
    pub(crate) child: Type,
    pub(crate) parent: Type,
}

impl Conversion {
    fn is_exact(self) -> bool {
        self.child == self.parent
            || FAMILIES.iter().any(|it| it.contains(&self.child) && it.contains(&self.parent))
    }

    /// Whether all children of a parent have equal values, so that an index finds them. Otherwise the
    /// cast can round, or ignore spaces.
    pub(crate) fn is_reversible(self) -> bool {
        self.is_exact()
            || self.child == Type::BPCHAR
            || (self.child.is_integer() && self.parent == Type::NUMERIC)
    }

    /// The value that the parent must have. `None` if its type has no such value.
    pub(crate) fn to_parent(self, value: &Value, format: &dyn FormatContext) -> Option<Value> {
        let converted = cast(value, self.child, self.parent, format).ok()?;
        let is_equal = !self.is_exact() || self.to_child(&converted, format).ok()? == *value;
        (is_equal && !value.is_null()).then_some(converted)
    }

    pub(crate) fn to_child(self, value: &Value, format: &dyn FormatContext) -> Result<Value> {
        cast(value, self.parent, self.child, format)
    }
}

fn cast(value: &Value, from: Type, to: Type, format: &dyn FormatContext) -> Result<Value> {
    if from == to {
        return Ok(value.clone());
    }
    let missing = || SqlError::unsupported(format_args!("a cascade from {from} to {to}"));
    find_cast(from, to, CastContext::Explicit).ok_or_else(missing)?.apply(value.clone(), format)
}
