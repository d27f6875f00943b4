//! The values of range types.
//!
//! Whether two bounds meet depends on their values, on their inclusion, and on which end each is. So a
//! range is kept as two *cuts*, which lie between values:
//!
//! ```text
//! [1,5)   from below 1 to below 5
//! (1,5]   from above 1 to above 5
//! [5,)    from below 5 to the highest cut
//! ```
//!
//! Cuts have one total order, and every operator is a comparison of cuts. For example, the first and the
//! third range are adjacent, because they share a cut.
//!
//! Invariant: the lower cut precedes the upper one, and neither holds NULL.

use std::cmp::Ordering;

use crate::{Date, Result, SqlError, SqlState, Type, Value};

/// A place between the values of a subtype.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Cut {
    /// Before all values: there is no lower bound.
    Lowest,
    Below(Value),
    Above(Value),
    /// After all values: there is no upper bound.
    Highest,
}

impl Cut {
    /// The start of a range. NULL stands for no bound.
    pub fn lower(value: Value, is_included: bool) -> Self {
        match value {
            Value::Null => Self::Lowest,
            _ if is_included => Self::Below(value),
            _ => Self::Above(value),
        }
    }

    /// The end of a range. NULL stands for no bound.
    pub fn upper(value: Value, is_included: bool) -> Self {
        match value {
            Value::Null => Self::Highest,
            _ if is_included => Self::Above(value),
            _ => Self::Below(value),
        }
    }

    pub fn value(&self) -> Option<&Value> {
        match self {
            Self::Below(value) | Self::Above(value) => Some(value),
            Self::Lowest | Self::Highest => None,
        }
    }

    /// The order of cuts, as a value that Rust can compare.
    fn rank(&self) -> (u8, Option<&Value>, bool) {
        match self {
            Self::Lowest => (0, None, false),
            Self::Below(value) => (1, Some(value), false),
            Self::Above(value) => (1, Some(value), true),
            Self::Highest => (2, None, false),
        }
    }

    /// Appends bytes that sort as the cuts do. They are a part of [keys](crate::key).
    pub fn write_key(&self, out: &mut Vec<u8>) {
        let (kind, value, is_above) = self.rank();
        out.push(kind);
        if let Some(value) = value {
            value.write_key(out);
            out.push(is_above.into());
        }
    }

    /// In a discrete type, the cut above a value is also the cut below the next one.
    fn canonical(self, ty: Type) -> Result<Self> {
        Ok(Self::Below(match (&self, ty) {
            (Self::Above(Value::Int(number)), Type::INT4RANGE) => {
                Value::integer(number.saturating_add(1), Type::INT4)?
            }
            (Self::Above(Value::Int(number)), Type::INT8RANGE) => {
                number.checked_add(1).ok_or_else(|| SqlError::out_of_range(Type::INT8))?.into()
            }
            (Self::Above(Value::Date(date)), Type::DATERANGE) if date.is_finite() => {
                Date::new(i64::from(date.0) + 1)?.into()
            }
            _ => return Ok(self),
        }))
    }
}

impl Ord for Cut {
    fn cmp(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Cut {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A value of any range type. The empty range sorts first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Range(Option<[Cut; 2]>);

impl Range {
    pub const EMPTY: Self = Self(None);

    /// A value of the type `ty`, in its canonical form.
    ///
    /// # Errors
    /// 22000 if the bounds descend, and 22003 or 22008 if a canonical bound is too large.
    pub fn new(lower: Cut, upper: Cut, ty: Type) -> Result<Self> {
        if lower.value().zip(upper.value()).is_some_and(|(lower, upper)| lower > upper) {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(SqlError::new(SqlState::DATA_EXCEPTION, message));
        }
        if lower >= upper {
            return Ok(Self::EMPTY);
        }
        Ok(Self::between(lower.canonical(ty.base())?, upper.canonical(ty.base())?))
    }

    /// For cuts that are canonical already. It is empty unless they ascend.
    pub fn between(lower: Cut, upper: Cut) -> Self {
        Self((lower < upper).then_some([lower, upper]))
    }

    /// The lower and the upper cut, unless it is empty.
    pub fn cuts(&self) -> Option<&[Cut; 2]> {
        self.0.as_ref()
    }

    /// The values of its bounds: none, one or two.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.0.iter().flatten().filter_map(Cut::value)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Applies a test to the cuts of both. It is false if either is empty.
    pub fn relates(&self, other: &Self, test: fn(&[Cut; 2], &[Cut; 2]) -> bool) -> bool {
        self.cuts().zip(other.cuts()).is_some_and(|(own, other)| test(own, other))
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        self.relates(other, |[lower, upper], [from, to]| lower < to && from < upper)
    }

    pub fn is_adjacent_to(&self, other: &Self) -> bool {
        self.relates(other, |[lower, upper], [from, to]| upper == from || to == lower)
    }

    pub fn contains(&self, other: &Self) -> bool {
        other.is_empty()
            || self.relates(other, |[lower, upper], [from, to]| lower <= from && to <= upper)
    }

    pub fn contains_value(&self, value: &Value) -> bool {
        let below = (1, Some(value), false);
        self.cuts().is_some_and(|[lower, upper]| lower.rank() <= below && below < upper.rank())
    }

    /// Of equal bounds, such as 1.0 and 1.00, it keeps its own.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let Some(([lower, upper], [from, to])) = self.cuts().zip(other.cuts()) else {
            return Self::EMPTY;
        };
        Self::between(from.max(lower).clone(), upper.min(to).clone())
    }

    /// The smallest range that contains both. Of equal bounds, it takes those of `other`.
    #[must_use]
    pub fn merge(&self, other: &Self) -> Self {
        match (self.cuts(), other.cuts()) {
            (Some([lower, upper]), Some([from, to])) => {
                Self::between(from.min(lower).clone(), upper.max(to).clone())
            }
            (None, _) => other.clone(),
            (_, None) => self.clone(),
        }
    }

    /// # Errors
    /// 22000 if there is a gap between them.
    pub fn union(&self, other: &Self) -> Result<Self> {
        if self.relates(other, |[lower, upper], [from, to]| upper < from || to < lower) {
            return Err(not_contiguous("union"));
        }
        Ok(self.merge(other))
    }

    /// # Errors
    /// 22000 if two pieces would remain.
    pub fn difference(&self, other: &Self) -> Result<Self> {
        let both = self.cuts().zip(other.cuts()).filter(|_| self.overlaps(other));
        match both {
            None => Ok(self.clone()),
            Some(([lower, upper], [from, to])) if lower < from && to < upper => {
                Err(not_contiguous("difference"))
            }
            Some(([lower, _], [from, _])) if lower < from => {
                Ok(Self::between(lower.clone(), from.clone()))
            }
            Some(([_, upper], [_, to])) => Ok(Self::between(to.clone(), upper.clone())),
        }
    }
}

fn not_contiguous(operation: &str) -> SqlError {
    let message = format!("result of range {operation} would not be contiguous");
    SqlError::new(SqlState::DATA_EXCEPTION, message)
}
