//! Which collation an expression has, by the rules of SQL.

use quorate_sql_types::{CollationId, Type};

use super::Expr;

/// A collation with the strength of its source. In an operation on several strings, the strongest
/// wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Derivation {
    /// That of the database, or none at all if the type is not collatable.
    #[default]
    Default,
    /// From a column or a type.
    Implicit(CollationId),
    /// Two implicit collations have met. That is an error only where a collation is needed.
    Indeterminate([CollationId; 2]),
    /// From COLLATE.
    Explicit(CollationId),
    /// Two explicit collations have met, which is always an error.
    Mismatch([CollationId; 2]),
}

impl Derivation {
    /// That of a value of this type, such as a column, with any collation from its definition.
    pub fn of_type(ty: Type, declared: Option<CollationId>) -> Self {
        match declared.unwrap_or_else(|| CollationId::of_type(ty)) {
            CollationId::DEFAULT => Self::Default,
            id => Self::Implicit(id),
        }
    }

    /// That of an operation on all these.
    pub fn of_all<'e>(exprs: impl IntoIterator<Item = &'e Expr>) -> Self {
        exprs.into_iter().fold(Self::Default, |derived, expr| derived.with(expr.collation))
    }

    /// That of an operation on both.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        match (self, other) {
            (Self::Implicit(left), Self::Implicit(right)) if left != right => {
                Self::Indeterminate([left, right])
            }
            (Self::Explicit(left), Self::Explicit(right)) if left != right => {
                Self::Mismatch([left, right])
            }
            _ if other.strength() > self.strength() => other,
            _ => self,
        }
    }

    /// As a query's column has it when another query reads that.
    #[must_use]
    pub fn implicit(self) -> Self {
        match self {
            Self::Explicit(id) => Self::of_type(Type::TEXT, Some(id)),
            Self::Mismatch(both) => Self::Indeterminate(both),
            other => other,
        }
    }

    fn strength(self) -> u8 {
        match self {
            Self::Default => 0,
            Self::Implicit(_) => 1,
            Self::Indeterminate(_) => 2,
            Self::Explicit(_) => 3,
            Self::Mismatch(_) => 4,
        }
    }
}
