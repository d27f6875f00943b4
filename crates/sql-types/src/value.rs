//! Values in memory, and their order.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use crate::base::{self, Io, Operations};
use crate::json::path::JsonPath;
use crate::search::{TsQuery, TsVector};
use crate::{Array, Date, EnumValue, Interval, Numeric, Oid, Record, Result, SqlError, SqlState};
use crate::{Inet, Jsonb, Time, TimeTz, Timestamp, Type, UserTypes, codec, work};

/// No function builds a larger value, and no array or record has a larger text form.
pub const VALUE_BYTES_MAX: usize = 256 << 20;
/// A row or a statement on its way to or from a client. The text of a `bytea` has twice its size.
pub const SENT_BYTES_MAX: usize = 1 << 30;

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

/// Like [`check_size`], for a row in the form that a client gets.
///
/// # Errors
/// 54000 above [`SENT_BYTES_MAX`].
pub fn check_sent_size(bytes: usize) -> Result<()> {
    work::spend(1);
    if bytes <= SENT_BYTES_MAX {
        return Ok(());
    }
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "row is too large to send")
        .with_detail(format!("It can have at most {SENT_BYTES_MAX} bytes.")))
}

/// Defines [`Value`], and passes each operation to the module of the variant.
macro_rules! variants {
    ($($(#[$doc:meta])* $variant:ident($datum:ty) = $operations:ty, [$tags:pat];)*) => {
        /// A value of any type. Cloning allocates nothing.
        ///
        /// Types that compare alike share a variant, so the plan knows a value's [`Type`], not the
        /// value. Within a variant, `Ord`, `Eq` and `Hash` are those of ORDER BY and GROUP BY: NULL
        /// equals NULL and is last, NaN equals NaN, and 1.0 equals 1.00. Values of two variants are
        /// never equal.
        #[derive(Clone, Debug, Default)]
        pub enum Value {
            /// NULL of any type.
            #[default]
            Null,
            $($(#[$doc])* $variant($datum),)*
        }

        $(impl base::Variant for $operations {
            fn holds(value: &Value) -> bool {
                matches!(value, Value::$variant(_))
            }
        })*

        /// Orders the variants, so that the order of values is total.
        #[derive(PartialEq, Eq, PartialOrd, Ord)]
        enum Rank {
            $($variant,)*
            Null,
        }

        impl Value {
            /// The bytes of memory that the value takes, itself included, as if it shared nothing.
            #[inline]
            pub fn memory_size(&self) -> usize {
                let is_plain =
                    matches!(self, Self::Null | Self::Bool(_) | Self::Int(_) | Self::Date(_));
                size_of::<Self>() + if is_plain { 0 } else { self.heap_size() }
            }

            fn heap_size(&self) -> usize {
                match self {
                    Self::Null => 0,
                    $(Self::$variant(datum) => <$operations>::heap_size(datum),)*
                }
            }

            /// About the steps of [`work`] that one pass over the value takes. It does not look
            /// into the elements of an array.
            #[inline]
            pub fn steps(&self) -> usize {
                match self {
                    Self::Null => 0,
                    $(Self::$variant(datum) => <$operations>::steps(datum),)*
                }
            }

            /// Whether no query can tell the two apart. 1.0 and 1.00 are equal, but not identical.
            pub fn is_identical(&self, other: &Self) -> bool {
                match (self, other) {
                    $((Self::$variant(left), Self::$variant(right)) => {
                        <$operations>::is_identical(left, right)
                    })*
                    _ => self.is_null() && other.is_null(),
                }
            }

            fn rank(&self) -> Rank {
                match self {
                    Self::Null => Rank::Null,
                    $(Self::$variant(_) => Rank::$variant,)*
                }
            }

            pub(crate) fn write_text(&self, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
                match self {
                    Self::Null => Ok(()),
                    $(Self::$variant(datum) => <$operations>::write_text(datum, io, out),)*
                }
            }

            pub(crate) fn write_binary(&self, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
                match self {
                    Self::Null => Ok(()),
                    $(Self::$variant(datum) => <$operations>::write_binary(datum, io, out),)*
                }
            }

            pub(crate) fn write_key(&self, out: &mut Vec<u8>) {
                match self {
                    Self::Null => {}
                    $(Self::$variant(datum) => <$operations>::write_key(datum, out),)*
                }
            }

            #[inline]
            pub(crate) fn write_stored(&self, out: &mut Vec<u8>) {
                match self {
                    Self::Null => out.push(codec::NULL),
                    $(Self::$variant(datum) => <$operations>::write_stored(datum, out),)*
                }
            }

            #[inline]
            pub(crate) fn read_stored(tag: u8, input: &mut &[u8], depth: usize) -> Option<Self> {
                use codec::*;
                match tag {
                    NULL => Some(Self::Null),
                    $($tags => <$operations>::read_stored(tag, input, depth),)*
                    _ => None,
                }
            }
        }

        impl Ord for Value {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                // Most keys have one of these types, which need no call.
                match (self, other) {
                    (Self::Int(left), Self::Int(right)) => left.cmp(right),
                    (Self::Date(left), Self::Date(right)) => left.cmp(right),
                    _ => self.compare_any(other),
                }
            }
        }

        impl Value {
            fn compare_any(&self, other: &Self) -> Ordering {
                match (self, other) {
                    $((Self::$variant(left), Self::$variant(right)) => {
                        <$operations>::compare(left, right)
                    })*
                    _ => self.rank().cmp(&other.rank()),
                }
            }
        }

        impl Hash for Value {
            fn hash<H: Hasher>(&self, state: &mut H) {
                work::spend(self.steps());
                match self {
                    Self::Null => state.write_u8(u8::MAX),
                    $(Self::$variant(datum) => <$operations>::hash(datum, state),)*
                }
            }
        }
    };
}

// Each line has a variant, its operations, and the tags of its stored form.
variants! {
    /// `boolean`.
    Bool(bool) = base::boolean::BoolOps, [FALSE | TRUE];
    /// `smallint`, `integer` and `bigint`, always within the range of the type.
    Int(i64) = base::integer::IntegerOps, [INT | SMALL_INT..];
    /// `real`.
    Float4(f32) = base::float::Float4Ops, [FLOAT4];
    /// `double precision`.
    Float8(f64) = base::float::Float8Ops, [FLOAT8];
    /// `numeric`.
    Numeric(Numeric) = base::numeric::NumericOps, [NAN..=NEG_INFINITY | NUMERIC | LARGE_NUMERIC];
    /// `text`, `varchar`, `name`, `unknown`, `pg_node_tree`, `aclitem`, and the empty `void`.
    Text(Arc<str>) = base::string::TextOps, [TEXT | SHORT_TEXT..SMALL_INT];
    /// `character`, with its padding, which comparisons ignore.
    Bpchar(Arc<str>) = base::string::BpcharOps, [BPCHAR];
    /// `"char"`.
    Char(u8) = base::string::CharOps, [CHAR];
    /// `bytea`.
    Bytea(Arc<[u8]>) = base::bytea::ByteaOps, [BYTEA];
    /// `oid`, its aliases such as `regclass`, `xid` and `cid`.
    Oid(Oid) = base::oid::OidOps, [OID];
    /// `date`.
    Date(Date) = base::temporal::DateOps, [DATE];
    /// `time`.
    Time(Time) = base::temporal::TimeOps, [TIME];
    /// `time with time zone`.
    TimeTz(TimeTz) = base::temporal::TimeTzOps, [TIMETZ];
    /// `timestamp`.
    Timestamp(Timestamp) = base::temporal::TimestampOps, [TIMESTAMP];
    /// `timestamp with time zone`, in UTC.
    TimestampTz(Timestamp) = base::temporal::TimestampTzOps, [TIMESTAMPTZ];
    /// `interval`.
    Interval(Interval) = base::temporal::IntervalOps, [INTERVAL];
    /// `uuid`.
    Uuid([u8; 16]) = base::uuid::UuidOps, [UUID];
    /// Any array, `int2vector` and `oidvector`.
    Array(Arc<Array>) = base::array::ArrayOps, [ARRAY];
    /// `record`, and any row type.
    Record(Arc<Record>) = base::record::RecordOps, [RECORD | NAMED_RECORD];
    /// `json`. SQL cannot compare it.
    Json(Arc<str>) = base::json::JsonOps, [JSON];
    /// `jsonb`.
    Jsonb(Jsonb) = base::json::JsonbOps, [JSONB];
    /// `jsonpath`. SQL cannot compare it.
    JsonPath(Arc<JsonPath>) = base::json::JsonPathOps, [JSONPATH];
    /// `tsvector`.
    TsVector(TsVector) = base::search::TsVectorOps, [TSVECTOR];
    /// `tsquery`.
    TsQuery(TsQuery) = base::search::TsQueryOps, [TSQUERY];
    /// `inet` and `cidr`.
    Inet(Inet) = base::network::InetOps, [INET];
    /// `ltree`.
    Ltree(Arc<str>) = base::ltree::PathOps, [LTREE];
    /// `lquery` and `ltxtquery`. SQL cannot compare them.
    LtreeQuery(Arc<crate::ltree::Query>) = base::ltree::QueryOps, [LTREE_QUERY];
    /// `vector`. See [`crate::vector`].
    Vector(Arc<[f32]>) = base::vector::SingleOps, [VECTOR];
    /// `halfvec`.
    HalfVec(Arc<[f32]>) = base::vector::HalfOps, [HALFVEC];
    /// `hstore`.
    Hstore(Arc<crate::hstore::Hstore>) = base::hstore::HstoreOps, [HSTORE];
    /// `macaddr` and `macaddr8`.
    MacAddress(crate::MacAddress) = base::mac_address::MacAddressOps, [MAC_ADDRESS];
    /// `money`, in cents.
    Money(i64) = base::money::MoneyOps, [MONEY];
    /// `point`, as x and y. SQL cannot compare it.
    Point([f64; 2]) = base::point::PointOps, [POINT];
    /// `xml`. SQL cannot compare it.
    Xml(Arc<str>) = base::xml::XmlOps, [XML];
    /// `bit` and `bit varying`.
    Bits(crate::Bits) = base::bits::BitsOps, [BITS];
    /// `pg_lsn`.
    Lsn(u64) = base::lsn::LsnOps, [LSN];
    /// A value of any range type.
    Range(Arc<crate::Range>) = base::range::RangeOps, [RANGE];
    /// A value of any enum.
    Enum(EnumValue) = base::enums::EnumOps, [ENUM];
    /// A string that compares by a [collation](crate::collation).
    Collated(Arc<base::collated::Collated>) = base::collated::CollatedOps, [COLLATED];
    /// Stands in for a large value. Only a locked row or a change for a slot can have it.
    Unread(crate::LargeRef) = base::unread::UnreadOps, [UNREAD];
}

const _: () = assert!(size_of::<Value>() <= 32);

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
        Record { ty: Type::RECORD, names, types, values }.into()
    }

    /// A value of a row type, with one type for each value.
    pub fn composite(ty: Type, types: impl Into<Arc<[Type]>>, values: Vec<Self>) -> Self {
        let types = types.into();
        assert_eq!(types.len(), values.len(), "each field has a type");
        Record { ty, names: Arc::default(), types, values }.into()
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

    /// Whether a column of the type can store this value: it is NULL, or has the type's variant and
    /// range, and so do its elements and fields. Modifiers and the constraints of domains do not count.
    #[inline]
    pub fn has_type(&self, ty: Type, definitions: &dyn UserTypes) -> bool {
        match (self, ty) {
            (Self::Null, _) | (Self::Int(_), Type::INT8) | (Self::Text(_), Type::TEXT) => true,
            (Self::Int(number), Type::INT4) => i32::try_from(*number).is_ok(),
            _ => self.has_any_type(ty.base(), definitions),
        }
    }

    fn has_any_type(&self, ty: Type, definitions: &dyn UserTypes) -> bool {
        (ty.readers().holds)(self)
            && match self {
                Self::Int(number) => Self::integer(*number, ty).is_ok(),
                Self::MacAddress(address) => address.bytes().len() == ty.length() as usize,
                Self::Array(array) => ty.element().is_some_and(|element| {
                    work::spend(array.elements().len() / 8);
                    array.elements().iter().all(|value| value.has_type(element, definitions))
                }),
                Self::Range(range) => ty.subtype().is_some_and(|subtype| {
                    range.values().all(|bound| bound.has_type(subtype, definitions))
                }),
                Self::Record(record) => definitions.attributes(ty).is_some_and(|attributes| {
                    let mut fields = record.values.iter().zip(&attributes);
                    record.values.len() == attributes.len()
                        && fields.all(|(value, field)| value.has_type(field.ty, definitions))
                }),
                _ => true,
            }
    }

    /// Whether this is NULL. A record of NULLs is not.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The reference, if this stands in for a large value.
    #[inline]
    pub fn as_unread(&self) -> Option<crate::LargeRef> {
        if let Self::Unread(reference) = self { Some(*reference) } else { None }
    }

    #[inline]
    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    #[inline]
    pub fn as_int(&self) -> Option<i64> {
        if let Self::Int(value) = self { Some(*value) } else { None }
    }

    pub fn as_oid(&self) -> Option<Oid> {
        if let Self::Oid(value) = self { Some(*value) } else { None }
    }

    /// The string with any padding, if this is one.
    #[inline]
    pub fn as_str(&self) -> Option<&str> {
        if let Self::Text(text) | Self::Bpchar(text) = self { Some(text) } else { None }
    }

    pub fn as_array(&self) -> Option<&Array> {
        if let Self::Array(array) = self { Some(array) } else { None }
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
    Record => Record,
    crate::Range => Range,
    Jsonb => Jsonb,
    JsonPath => JsonPath,
    TsVector => TsVector,
    TsQuery => TsQuery,
    Inet => Inet,
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
