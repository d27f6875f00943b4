//! The handles of range types.

use super::{DRAWN_OIDS_END, Oid, Type};

/// The high half of a user's range type has this plus the OID of its subtype. No type has so high an OID.
pub(super) const RANGE_MARK: Oid = 3 * DRAWN_OIDS_END;

impl Type {
    /// The user's range type with this even OID.
    ///
    /// # Panics
    /// If the subtype is a user's type.
    pub fn of_range(oid: Oid, subtype: Self) -> Self {
        assert!(!subtype.is_user_defined(), "a subtype is built in");
        Self(u64::from(RANGE_MARK + subtype.oid()) << Oid::BITS | Self::of_enum(oid).0)
    }

    /// The type of the bounds, if this is a range type or a domain over one.
    pub fn subtype(self) -> Option<Self> {
        match self.base() {
            Self::INT4RANGE => Some(Self::INT4),
            Self::INT8RANGE => Some(Self::INT8),
            Self::NUMRANGE => Some(Self::NUMERIC),
            Self::TSRANGE => Some(Self::TIMESTAMP),
            Self::TSTZRANGE => Some(Self::TIMESTAMPTZ),
            Self::DATERANGE => Some(Self::DATE),
            own => Self::from_oid(own.subtype_oid().filter(|_| !own.is_array())?),
        }
    }

    /// Whether its values are [`crate::Value::Range`].
    pub fn is_range(self) -> bool {
        self.subtype().is_some()
    }

    /// The type that remains inside all domains, arrays and range types.
    #[must_use]
    pub fn innermost(self) -> Self {
        self.leaf().subtype().unwrap_or(self.leaf())
    }

    pub(super) fn subtype_oid(self) -> Option<Oid> {
        self.high_half().checked_sub(RANGE_MARK)
    }
}
