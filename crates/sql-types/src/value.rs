//! Values in memory, and their order.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::json::path::JsonPath;
use crate::{Array, Date, Interval, Numeric, Oid, Result, SqlError, SqlState};
use crate::{Inet, Jsonb, Time, TimeTz, Timestamp, Type, work};

/// No function builds a larger value, and no array or record has a larger text form.
pub const VALUE_BYTES_MAX: usize = 64 << 20;

/// Checks the size of a value before or while it is built. Each call counts as a step of [`work`].
///
/// # Errors
/// 54000 above [`VALUE_BYTES_MAX`].
pub fn check_size(bytes: usize) -> Result<()> {
    work::spend(1);
    if bytes <= VALUE_BYTES_MAX {
        return Ok(());
    }
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "requested length too large")
        .with_detail(format!("A value can have at most {VALUE_BYTES_MAX} bytes.")))
}

/// Like [`check_size`], for a value that is built at once from far smaller arguments.
pub fn announce_size(bytes: usize) -> Result<()> {
    // It is built in a buffer, and then copied into a shared allocation.
    check_size(bytes).map(|()| work::allocate(2 * bytes))
}

/// A value of any type. Cloning allocates nothing.
///
/// Types that compare alike share a variant, so the plan knows a value's [`Type`], not the value.
/// Within a variant, `Ord`, `Eq` and `Hash` are those of ORDER BY and GROUP BY: NULL equals NULL
/// and is last, NaN equals NaN, and 1.0 equals 1.00. Values of two variants are never equal.
#[derive(Clone, Debug, Default)]
pub enum Value {
    /// NULL of any type.
    #[default]
    Null,
    /// `boolean`.
    Bool(bool),
    /// `smallint`, `integer` and `bigint`, always within the range of the type.
    Int(i64),
    /// `real`.
    Float4(f32),
    /// `double precision`.
    Float8(f64),
    /// `numeric`.
    Numeric(Numeric),
    /// `text`, `varchar`, `name`, `unknown`, `pg_node_tree`, `aclitem`, and the empty `void`.
    Text(Arc<str>),
    /// `character`, with its padding, which comparisons ignore.
    Bpchar(Arc<str>),
    /// `"char"`.
    Char(u8),
    /// `bytea`.
    Bytea(Arc<[u8]>),
    /// `oid`, its aliases such as `regclass`, and `xid`.
    Oid(Oid),
    /// `date`.
    Date(Date),
    /// `time`.
    Time(Time),
    /// `time with time zone`.
    TimeTz(TimeTz),
    /// `timestamp`.
    Timestamp(Timestamp),
    /// `timestamp with time zone`, in UTC.
    TimestampTz(Timestamp),
    /// `interval`.
    Interval(Interval),
    /// `uuid`.
    Uuid([u8; 16]),
    /// `json`. SQL cannot compare it.
    Json(Arc<str>),
    /// `jsonb`.
    Jsonb(Jsonb),
    /// `jsonpath`. SQL cannot compare it.
    JsonPath(Arc<JsonPath>),
    /// `inet` and `cidr`.
    Inet(Inet),
    /// `pg_lsn`.
    Lsn(u64),
    /// A value of any enum.
    Enum {
        /// The enum, whose labels give the text form.
        ty: Type,
        /// The [`crate::EnumLabel::key`].
        key: Arc<[u8]>,
    },
    /// Any array, `int2vector` and `oidvector`.
    Array(Arc<Array>),
    /// `record`.
    Record(Arc<Record>),
}

const _: () = assert!(size_of::<Value>() <= 32);

/// A row as a value. It holds the types of its fields, because `record` does not name them.
#[derive(Clone, Debug)]
pub struct Record {
    /// One name for each value, or none at all.
    pub names: Arc<[String]>,
    /// One type for each value.
    pub types: Arc<[Type]>,
    /// The fields.
    pub values: Vec<Value>,
}

impl Record {
    /// The name of a field. Those of `ROW(…)` are `f1`, `f2` and so on.
    pub fn name(&self, place: usize) -> Cow<'_, str> {
        self.names.get(place).map_or_else(|| format!("f{}", place + 1).into(), Cow::from)
    }
}

impl Value {
    /// A `text`, `varchar` or `name`.
    pub fn text(text: impl AsRef<str>) -> Self {
        Self::Text(text.as_ref().into())
    }

    /// The result of a function that returns `void`.
    pub fn void() -> Self {
        Self::Text(Arc::default())
    }

    /// An array of one dimension that starts at 1.
    pub fn array(elements: Vec<Self>) -> Self {
        Array::from_elements(elements).into()
    }

    /// A record with one type for each value.
    pub fn record(types: impl Into<Arc<[Type]>>, values: Vec<Self>) -> Self {
        Self::named_record(Arc::<[String]>::default(), types, values)
    }

    /// A record with a name for each field, or with no names.
    pub fn named_record(
        names: impl Into<Arc<[String]>>,
        types: impl Into<Arc<[Type]>>,
        values: Vec<Self>,
    ) -> Self {
        let (names, types) = (names.into(), types.into());
        assert_eq!(types.len(), values.len(), "each field has a type");
        Self::Record(Arc::new(Record { names, types, values }))
    }

    /// An integer of the type `ty`.
    ///
    /// # Errors
    /// 22003 if it does not fit.
    #[inline]
    pub fn integer(number: i64, ty: Type) -> Result<Self> {
        let fits = match ty {
            Type::INT2 => i16::try_from(number).is_ok(),
            Type::INT4 => i32::try_from(number).is_ok(),
            Type::XID8 => number >= 0,
            _ => true,
        };
        if fits { Ok(Self::Int(number)) } else { Err(SqlError::out_of_range(ty)) }
    }

    /// Whether this is NULL. A record of NULLs is not.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The truth value, if this is one.
    #[inline]
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    /// The integer, if this is one.
    #[inline]
    pub fn as_int(&self) -> Option<i64> {
        if let Self::Int(value) = self { Some(*value) } else { None }
    }

    /// The OID, if this is one.
    pub fn as_oid(&self) -> Option<Oid> {
        if let Self::Oid(value) = self { Some(*value) } else { None }
    }

    /// The string with any padding, if this is one.
    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        if let Self::Text(text) | Self::Bpchar(text) = self { Some(text) } else { None }
    }

    /// The array, if this is one.
    pub fn as_array(&self) -> Option<&Array> {
        if let Self::Array(array) = self { Some(array) } else { None }
    }

    /// The bytes of memory that the value takes, itself included, as if it shared nothing.
    pub fn memory_size(&self) -> usize {
        const ALLOCATION: usize = 24;
        let all = |values: &[Self]| values.iter().map(Self::memory_size).sum::<usize>();
        size_of::<Self>()
            + match self {
                Self::Text(text) | Self::Bpchar(text) | Self::Json(text) => ALLOCATION + text.len(),
                Self::Jsonb(document) => ALLOCATION + document.bytes().len(),
                // Each few characters of a path become a node of its tree.
                Self::JsonPath(path) => ALLOCATION + 16 * path.text.len(),
                Self::Bytea(bytes) | Self::Enum { key: bytes, .. } => ALLOCATION + bytes.len(),
                Self::Numeric(number) => number.heap_size(),
                Self::Array(array) => ALLOCATION + size_of::<Array>() + all(array.elements()),
                Self::Record(record) => ALLOCATION + size_of::<Record>() + all(&record.values),
                _ => 0,
            }
    }

    /// About the steps of [`work`] that one pass over the value takes. It does not look into
    /// the elements of an array.
    #[inline]
    pub fn steps(&self) -> usize {
        match self {
            Self::Text(text) | Self::Bpchar(text) | Self::Json(text) => {
                text.len() / work::BYTES_PER_STEP
            }
            Self::Bytea(bytes) => bytes.len() / work::BYTES_PER_STEP,
            Self::Jsonb(document) => document.bytes().len() / work::BYTES_PER_STEP,
            Self::Array(array) => array.elements().len(),
            _ => 0,
        }
    }

    /// Whether no query can tell the two apart. 1.0 and 1.00 are equal, but not identical.
    pub fn is_identical(&self, other: &Self) -> bool {
        let all = |a: &[Self], b: &[Self]| {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.is_identical(b))
        };
        match (self, other) {
            (Self::Float4(a), Self::Float4(b)) => a.to_bits() == b.to_bits(),
            (Self::Float8(a), Self::Float8(b)) => a.to_bits() == b.to_bits(),
            (Self::Numeric(a), Self::Numeric(b)) => a == b && a.scale() == b.scale(),
            (Self::Bpchar(a), Self::Bpchar(b)) => a == b,
            (Self::Interval(a), Self::Interval(b)) => a == b,
            (Self::Jsonb(a), Self::Jsonb(b)) => a.bytes() == b.bytes(),
            (Self::Array(a), Self::Array(b)) => {
                a.dimensions() == b.dimensions() && all(a.elements(), b.elements())
            }
            (Self::Record(a), Self::Record(b)) => {
                a.names == b.names && a.types == b.types && all(&a.values, &b.values)
            }
            _ => self == other,
        }
    }

    /// Orders the variants, so that the order of values is total.
    fn rank(&self) -> u8 {
        match self {
            Self::Bool(_) => 0,
            Self::Int(_) => 1,
            Self::Float4(_) => 2,
            Self::Float8(_) => 3,
            Self::Numeric(_) => 4,
            Self::Text(_) => 5,
            Self::Bpchar(_) => 6,
            Self::Char(_) => 7,
            Self::Bytea(_) => 8,
            Self::Oid(_) => 9,
            Self::Date(_) => 10,
            Self::Time(_) => 11,
            Self::TimeTz(_) => 12,
            Self::Timestamp(_) => 13,
            Self::TimestampTz(_) => 14,
            Self::Interval(_) => 15,
            Self::Uuid(_) => 16,
            Self::Array(_) => 17,
            Self::Record(_) => 18,
            Self::Json(_) => 19,
            Self::Jsonb(_) => 20,
            Self::JsonPath(_) => 21,
            Self::Inet(_) => 22,
            Self::Lsn(_) => 23,
            Self::Enum { .. } => 24,
            Self::Null => u8::MAX,
        }
    }
}

/// Maps a float to an integer with SQL's order: the zeros are equal, and NaN is greatest.
pub(crate) fn float_rank(number: f64) -> u64 {
    if number.is_nan() {
        u64::MAX
    } else if number < 0.0 {
        !number.to_bits()
    } else {
        number.to_bits() | 1 << 63
    }
}

#[inline]
fn compare_bytes(left: &[u8], right: &[u8]) -> Ordering {
    /// The processor compares about this many in the time of a step.
    const BYTES_PER_STEP: usize = 512;
    let common_bytes = left.len().min(right.len());
    if common_bytes >= BYTES_PER_STEP {
        work::spend(common_bytes / BYTES_PER_STEP);
    }
    left.cmp(right)
}

impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Text(a), Self::Text(b)) => compare_bytes(a.as_bytes(), b.as_bytes()),
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Float4(a), Self::Float4(b)) => {
                float_rank(f64::from(*a)).cmp(&float_rank(f64::from(*b)))
            }
            (Self::Float8(a), Self::Float8(b)) => float_rank(*a).cmp(&float_rank(*b)),
            (Self::Numeric(a), Self::Numeric(b)) => a.cmp(b),
            (Self::Bpchar(a), Self::Bpchar(b)) => {
                work::read(a.len() + b.len());
                a.trim_end_matches(' ').cmp(b.trim_end_matches(' '))
            }
            (Self::Char(a), Self::Char(b)) => a.cmp(b),
            (Self::Bytea(a), Self::Bytea(b)) => compare_bytes(a, b),
            (Self::Oid(a), Self::Oid(b)) => a.cmp(b),
            (Self::Date(a), Self::Date(b)) => a.cmp(b),
            (Self::Time(a), Self::Time(b)) => a.cmp(b),
            (Self::TimeTz(a), Self::TimeTz(b)) => a.sort_key().cmp(&b.sort_key()),
            (Self::Timestamp(a), Self::Timestamp(b))
            | (Self::TimestampTz(a), Self::TimestampTz(b)) => a.cmp(b),
            (Self::Interval(a), Self::Interval(b)) => a.span().cmp(&b.span()),
            (Self::Uuid(a), Self::Uuid(b)) => a.cmp(b),
            (Self::Json(a), Self::Json(b)) => a.cmp(b),
            (Self::Jsonb(a), Self::Jsonb(b)) => a.compare(b),
            (Self::JsonPath(a), Self::JsonPath(b)) => a.text.cmp(&b.text),
            (Self::Inet(a), Self::Inet(b)) => a.sort_key().cmp(&b.sort_key()),
            (Self::Lsn(a), Self::Lsn(b)) => a.cmp(b),
            (Self::Enum { key: a, .. }, Self::Enum { key: b, .. }) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => {
                work::spend(a.elements().len().min(b.elements().len()) / 8);
                a.elements().cmp(b.elements()).then_with(|| a.shape().cmp(b.shape()))
            }
            (Self::Record(a), Self::Record(b)) => a.values.cmp(&b.values),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Value {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    #[inline]
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        work::spend(self.steps());
        match self {
            Self::Null => state.write_u8(u8::MAX),
            Self::Bool(value) => value.hash(state),
            Self::Int(number) => number.hash(state),
            Self::Float4(number) => float_rank(f64::from(*number)).hash(state),
            Self::Float8(number) => float_rank(*number).hash(state),
            Self::Numeric(number) => number.hash(state),
            Self::Text(text) | Self::Json(text) => text.hash(state),
            Self::Bpchar(text) => text.trim_end_matches(' ').hash(state),
            Self::Char(byte) => byte.hash(state),
            Self::Bytea(bytes) | Self::Enum { key: bytes, .. } => bytes.hash(state),
            Self::Oid(oid) => oid.hash(state),
            Self::Date(date) => date.0.hash(state),
            Self::Time(time) => time.0.hash(state),
            Self::TimeTz(time) => time.sort_key().hash(state),
            Self::Timestamp(time) | Self::TimestampTz(time) => time.0.hash(state),
            Self::Interval(interval) => interval.span().hash(state),
            Self::Uuid(bytes) => bytes.hash(state),
            Self::Jsonb(document) => document.root().hash(state),
            Self::JsonPath(path) => path.text.hash(state),
            Self::Inet(inet) => inet.hash(state),
            Self::Lsn(position) => position.hash(state),
            Self::Array(array) => array.elements().hash(state),
            Self::Record(record) => record.values.hash(state),
        }
    }
}

macro_rules! conversions {
    ($($source:ty => $variant:ident,)*) => {$(
        impl From<$source> for Value {
            #[inline]
            fn from(value: $source) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

conversions! {
    bool => Bool,
    i16 => Int,
    i32 => Int,
    i64 => Int,
    f32 => Float4,
    f64 => Float8,
    Numeric => Numeric,
    &str => Text,
    String => Text,
    &[u8] => Bytea,
    Vec<u8> => Bytea,
    Date => Date,
    Time => Time,
    TimeTz => TimeTz,
    Interval => Interval,
    Array => Array,
    Jsonb => Jsonb,
    JsonPath => JsonPath,
    Inet => Inet,
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
