//! The types, under PostgreSQL's OIDs and names.

mod kinds;
mod ranges;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::kinds::{Category, TypeKind};
use self::ranges::RANGE_MARK;
use crate::base::{self, Readers};
use crate::type_names::MARKER;
use crate::{BASE_LEVEL, Collation, SqlError, SqlState};

/// The number of a type, a table or another object of the catalog.
pub type Oid = u32;

/// A handle to a type. Its constants work as patterns, and `Display` writes the name that messages
/// use, such as `character varying[]`. For a user's type it writes a marker, which
/// [`crate::name_types`] replaces.
///
/// The handle tells the [`TypeKind`], so comparing, storing and indexing values needs no catalog:
///
/// ```text
///                  high half     low half: the OID
/// built in         0             below 16384
/// enum             0             even, below 2^30
/// row type         0             2^30 + twice the OID of its relation
/// domain           its base      even, below 2^30
/// range type       a mark, and   even, below 2^30
///                  its subtype
/// array of these   the same      the next one
/// ```
///
/// Its serial form is for ranges, which see a domain as its base.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Oid", into = "Oid")]
pub struct Type(u64);

/// All built-in types have lower OIDs.
const FIRST_USER_OID: Oid = 16_384;
/// A cluster draws only lower OIDs. Those from here on belong to row types.
pub const DRAWN_OIDS_END: Oid = 1 << 30;

/// What the program knows of a type without the catalog.
struct Descriptor {
    name: &'static str,
    sql_name: &'static str,
    length: i16,
    category: Category,
    readers: Readers,
    /// It exists only in the databases that have installed this extension.
    extension: Option<&'static str>,
    /// Its strings compare in lower case.
    ignores_case: bool,
    /// No definition may use it below this format level. Its extension can have a level too.
    since_level: u32,
}

const ARRAY: Descriptor = Descriptor {
    name: "array",
    sql_name: "",
    length: -1,
    category: Category::Array,
    readers: Readers::of::<base::array::ArrayOps>(),
    extension: None,
    ignores_case: false,
    since_level: BASE_LEVEL,
};

macro_rules! types {
    ($($type:ident = $oid:literal, $name:literal, $sql:literal, $length:literal, $category:ident,
        $module:ident::$operations:ident
        $(, $array:ident = $array_oid:literal)?
        $({ $($field:ident: $value:expr),* })?;)*) => {
        impl Type {
            $(
                #[doc = concat!("`", $sql, "`")]
                pub const $type: Self = Self($oid);
                $(
                    #[doc = concat!("`", $sql, "[]`")]
                    pub const $array: Self = Self($array_oid);
                )?
            )*

            pub const ALL: &[Self] = &[$(Self::$type, $(Self::$array,)?)*];

            /// The type of arrays of this type. An array has none: its dimensions are not part
            /// of its type.
            pub fn array(self) -> Option<Self> {
                match self {
                    $($(Self::$type => Some(Self::$array),)?)*
                    _ => (self.is_user_defined() && self.0 % 2 == 0).then(|| Self(self.0 + 1)),
                }
            }

            /// The type of the elements of an array, an `int2vector` or an `oidvector`.
            pub fn element(self) -> Option<Self> {
                match self {
                    $($(Self::$array => Some(Self::$type),)?)*
                    Self::INT2VECTOR => Some(Self::INT2),
                    Self::OIDVECTOR => Some(Self::OID),
                    _ => (self.is_user_defined() && self.0 % 2 == 1).then(|| Self(self.0 - 1)),
                }
            }
        }

        #[allow(clippy::needless_update, reason = "a line may set every field")]
        fn built_in(oid: Oid) -> Option<&'static Descriptor> {
            Some(match oid {
                $(
                    $oid => &Descriptor {
                        name: $name,
                        sql_name: $sql,
                        length: $length,
                        category: Category::$category,
                        readers: const { Readers::of::<base::$module::$operations>() },
                        $($($field: $value,)*)?
                        ..ARRAY
                    },
                    $($array_oid => &Descriptor {
                        name: concat!("_", $name),
                        sql_name: concat!($sql, "[]"),
                        ..ARRAY
                    },)?
                )*
                _ => return None,
            })
        }
    };
}

// Each line has the OID, the names in the catalog and in messages, `typlen`, the category, the
// operations, the array type, and in braces any other fields of its `Descriptor`.
types! {
    BOOL = 16, "bool", "boolean", 1, Boolean, boolean::BoolOps, BOOL_ARRAY = 1000;
    BYTEA = 17, "bytea", "bytea", -1, User, bytea::ByteaOps, BYTEA_ARRAY = 1001;
    CHAR = 18, "char", "\"char\"", 1, Internal, string::CharOps, CHAR_ARRAY = 1002;
    NAME = 19, "name", "name", 64, String, string::TextOps, NAME_ARRAY = 1003;
    INT8 = 20, "int8", "bigint", 8, Numeric, integer::IntegerOps, INT8_ARRAY = 1016;
    INT2 = 21, "int2", "smallint", 2, Numeric, integer::IntegerOps, INT2_ARRAY = 1005;
    INT2VECTOR = 22, "int2vector", "int2vector", -1, Array, array::ArrayOps, INT2VECTOR_ARRAY = 1006;
    INT4 = 23, "int4", "integer", 4, Numeric, integer::IntegerOps, INT4_ARRAY = 1007;
    REGPROC = 24, "regproc", "regproc", 4, Numeric, oid::OidOps, REGPROC_ARRAY = 1008;
    TEXT = 25, "text", "text", -1, String, string::TextOps, TEXT_ARRAY = 1009;
    OID = 26, "oid", "oid", 4, Numeric, oid::OidOps, OID_ARRAY = 1028;
    TID = 27, "tid", "tid", 6, User, bytea::ByteaOps, TID_ARRAY = 1010;
    XID = 28, "xid", "xid", 4, User, oid::OidOps, XID_ARRAY = 1011;
    CID = 29, "cid", "cid", 4, User, oid::OidOps, CID_ARRAY = 1012;
    OIDVECTOR = 30, "oidvector", "oidvector", -1, Array, array::ArrayOps, OIDVECTOR_ARRAY = 1013;
    JSON = 114, "json", "json", -1, User, json::JsonOps, JSON_ARRAY = 199;
    XML = 142, "xml", "xml", -1, User, xml::XmlOps, XML_ARRAY = 143;
    PG_NODE_TREE = 194, "pg_node_tree", "pg_node_tree", -1, Internal, string::TextOps;
    POINT = 600, "point", "point", 16, Geometric, point::PointOps, POINT_ARRAY = 1017;
    CIDR = 650, "cidr", "cidr", -1, Network, network::InetOps, CIDR_ARRAY = 651;
    FLOAT4 = 700, "float4", "real", 4, Numeric, float::Float4Ops, FLOAT4_ARRAY = 1021;
    FLOAT8 = 701, "float8", "double precision", 8, Numeric, float::Float8Ops, FLOAT8_ARRAY = 1022;
    UNKNOWN = 705, "unknown", "unknown", -2, Unknown, string::TextOps;
    MACADDR8 = 774, "macaddr8", "macaddr8", 8, User, mac_address::MacAddressOps, MACADDR8_ARRAY = 775;
    MONEY = 790, "money", "money", 8, Numeric, money::MoneyOps, MONEY_ARRAY = 791;
    MACADDR = 829, "macaddr", "macaddr", 6, User, mac_address::MacAddressOps, MACADDR_ARRAY = 1040;
    INET = 869, "inet", "inet", -1, Network, network::InetOps, INET_ARRAY = 1041;
    ACLITEM = 1033, "aclitem", "aclitem", 16, User, string::TextOps, ACLITEM_ARRAY = 1034;
    BPCHAR = 1042, "bpchar", "character", -1, String, string::BpcharOps, BPCHAR_ARRAY = 1014;
    VARCHAR = 1043, "varchar", "character varying", -1, String, string::TextOps, VARCHAR_ARRAY = 1015;
    DATE = 1082, "date", "date", 4, DateTime, temporal::DateOps, DATE_ARRAY = 1182;
    TIME = 1083, "time", "time without time zone", 8, DateTime, temporal::TimeOps, TIME_ARRAY = 1183;
    TIMESTAMP = 1114, "timestamp", "timestamp without time zone", 8, DateTime, temporal::TimestampOps, TIMESTAMP_ARRAY = 1115;
    TIMESTAMPTZ = 1184, "timestamptz", "timestamp with time zone", 8, DateTime, temporal::TimestampTzOps, TIMESTAMPTZ_ARRAY = 1185;
    INTERVAL = 1186, "interval", "interval", 16, Timespan, temporal::IntervalOps, INTERVAL_ARRAY = 1187;
    TIMETZ = 1266, "timetz", "time with time zone", 12, DateTime, temporal::TimeTzOps, TIMETZ_ARRAY = 1270;
    BIT = 1560, "bit", "bit", -1, BitString, bits::BitsOps, BIT_ARRAY = 1561;
    VARBIT = 1562, "varbit", "bit varying", -1, BitString, bits::BitsOps, VARBIT_ARRAY = 1563;
    NUMERIC = 1700, "numeric", "numeric", -1, Numeric, numeric::NumericOps, NUMERIC_ARRAY = 1231;
    REFCURSOR = 1790, "refcursor", "refcursor", -1, User, string::TextOps, REFCURSOR_ARRAY = 2201;
    REGPROCEDURE = 2202, "regprocedure", "regprocedure", 4, Numeric, oid::OidOps, REGPROCEDURE_ARRAY = 2207;
    REGOPER = 2203, "regoper", "regoper", 4, Numeric, oid::OidOps, REGOPER_ARRAY = 2208;
    REGOPERATOR = 2204, "regoperator", "regoperator", 4, Numeric, oid::OidOps, REGOPERATOR_ARRAY = 2209;
    REGCLASS = 2205, "regclass", "regclass", 4, Numeric, oid::OidOps, REGCLASS_ARRAY = 2210;
    REGTYPE = 2206, "regtype", "regtype", 4, Numeric, oid::OidOps, REGTYPE_ARRAY = 2211;
    RECORD = 2249, "record", "record", -1, Pseudo, record::RecordOps, RECORD_ARRAY = 2287;
    ANYARRAY = 2277, "anyarray", "anyarray", -1, Pseudo, string::TextOps;
    VOID = 2278, "void", "void", 4, Pseudo, string::TextOps;
    TRIGGER = 2279, "trigger", "trigger", 4, Pseudo, string::TextOps;
    ANYELEMENT = 2283, "anyelement", "anyelement", 4, Pseudo, string::TextOps;
    ANYNONARRAY = 2776, "anynonarray", "anynonarray", 4, Pseudo, string::TextOps;
    UUID = 2950, "uuid", "uuid", 16, User, uuid::UuidOps, UUID_ARRAY = 2951;
    TXID_SNAPSHOT = 2970, "txid_snapshot", "txid_snapshot", -1, User, bytea::ByteaOps, TXID_SNAPSHOT_ARRAY = 2949;
    PG_LSN = 3220, "pg_lsn", "pg_lsn", 8, User, lsn::LsnOps, PG_LSN_ARRAY = 3221;
    ANYENUM = 3500, "anyenum", "anyenum", 4, Pseudo, string::TextOps;
    TSVECTOR = 3614, "tsvector", "tsvector", -1, User, search::TsVectorOps, TSVECTOR_ARRAY = 3643;
    TSQUERY = 3615, "tsquery", "tsquery", -1, User, search::TsQueryOps, TSQUERY_ARRAY = 3645;
    REGCONFIG = 3734, "regconfig", "regconfig", 4, Numeric, oid::OidOps, REGCONFIG_ARRAY = 3735;
    REGDICTIONARY = 3769, "regdictionary", "regdictionary", 4, Numeric, oid::OidOps, REGDICTIONARY_ARRAY = 3770;
    JSONB = 3802, "jsonb", "jsonb", -1, User, json::JsonbOps, JSONB_ARRAY = 3807;
    JSONPATH = 4072, "jsonpath", "jsonpath", -1, User, json::JsonPathOps, JSONPATH_ARRAY = 4073;
    ANYRANGE = 3831, "anyrange", "anyrange", -1, Pseudo, range::RangeOps;
    INT4RANGE = 3904, "int4range", "int4range", -1, Range, range::RangeOps, INT4RANGE_ARRAY = 3905;
    NUMRANGE = 3906, "numrange", "numrange", -1, Range, range::RangeOps, NUMRANGE_ARRAY = 3907;
    TSRANGE = 3908, "tsrange", "tsrange", -1, Range, range::RangeOps, TSRANGE_ARRAY = 3909;
    TSTZRANGE = 3910, "tstzrange", "tstzrange", -1, Range, range::RangeOps, TSTZRANGE_ARRAY = 3911;
    DATERANGE = 3912, "daterange", "daterange", -1, Range, range::RangeOps, DATERANGE_ARRAY = 3913;
    INT8RANGE = 3926, "int8range", "int8range", -1, Range, range::RangeOps, INT8RANGE_ARRAY = 3927;
    REGNAMESPACE = 4089, "regnamespace", "regnamespace", 4, Numeric, oid::OidOps, REGNAMESPACE_ARRAY = 4090;
    REGROLE = 4096, "regrole", "regrole", 4, Numeric, oid::OidOps, REGROLE_ARRAY = 4097;
    REGCOLLATION = 4191, "regcollation", "regcollation", 4, Numeric, oid::OidOps, REGCOLLATION_ARRAY = 4192;
    PG_SNAPSHOT = 5038, "pg_snapshot", "pg_snapshot", -1, User, bytea::ByteaOps, PG_SNAPSHOT_ARRAY = 5039;
    XID8 = 5069, "xid8", "xid8", 8, User, integer::IntegerOps, XID8_ARRAY = 271;
    ANYCOMPATIBLE = 5077, "anycompatible", "anycompatible", 4, Pseudo, string::TextOps;
    ANYCOMPATIBLEARRAY = 5078, "anycompatiblearray", "anycompatiblearray", -1, Pseudo, string::TextOps;
    ANYCOMPATIBLENONARRAY = 5079, "anycompatiblenonarray", "anycompatiblenonarray", 4, Pseudo, string::TextOps;
    ANYCOMPATIBLERANGE = 5080, "anycompatiblerange", "anycompatiblerange", -1, Pseudo, range::RangeOps;
    HSTORE = 15310, "hstore", "hstore", -1, User, hstore::HstoreOps, HSTORE_ARRAY = 15311 { extension: Some("hstore") };
    LTREE = 15200, "ltree", "ltree", -1, User, ltree::PathOps, LTREE_ARRAY = 15201 { extension: Some("ltree") };
    LQUERY = 15202, "lquery", "lquery", -1, User, ltree::QueryOps, LQUERY_ARRAY = 15203 { extension: Some("ltree") };
    LTXTQUERY = 15204, "ltxtquery", "ltxtquery", -1, User, ltree::QueryOps, LTXTQUERY_ARRAY = 15205 { extension: Some("ltree") };
    VECTOR = 15630, "vector", "vector", -1, User, vector::SingleOps, VECTOR_ARRAY = 15631 { extension: Some("vector") };
    HALFVEC = 15632, "halfvec", "halfvec", -1, User, vector::HalfOps, HALFVEC_ARRAY = 15633 { extension: Some("vector") };
    CITEXT = 15900, "citext", "citext", -1, String, string::TextOps, CITEXT_ARRAY = 15901 { extension: Some("citext"), ignores_case: true };
}

/// PostgreSQL's other types. Naming one is a missing feature, not a user's mistake.
const UNSUPPORTED: &str = "\
    any anycompatiblemultirange anymultirange box circle \
    cstring datemultirange event_trigger fdw_handler gtsvector index_am_handler \
    int4multirange int8multirange internal language_handler line lseg \
    nummultirange path pg_brin_bloom_summary \
    pg_brin_minmax_multi_summary pg_ddl_command pg_dependencies pg_mcv_list pg_ndistinct \
    polygon table_am_handler tsm_handler tsmultirange \
    tstzmultirange";

impl Type {
    /// Whether each call of a routine decides what it stands for.
    pub fn is_polymorphic(self) -> bool {
        matches!(
            self,
            Self::ANYELEMENT
                | Self::ANYARRAY
                | Self::ANYNONARRAY
                | Self::ANYENUM
                | Self::ANYRANGE
                | Self::ANYCOMPATIBLERANGE
                | Self::ANYCOMPATIBLE
                | Self::ANYCOMPATIBLEARRAY
                | Self::ANYCOMPATIBLENONARRAY
        )
    }

    /// The format level from which every node knows it, or the type inside its domains and arrays.
    pub fn since_level(self) -> u32 {
        self.leaf().descriptor().since_level
    }

    /// The enum with this OID, which is even.
    pub fn of_enum(oid: Oid) -> Self {
        assert!(oid >= FIRST_USER_OID && oid.is_multiple_of(2), "{oid} is not the OID of an enum");
        Self(oid.into())
    }

    /// The row type of a table, a view or a composite type's relation.
    pub fn of_row(relation: Oid) -> Self {
        Self(DRAWN_OIDS_END.wrapping_add(relation.wrapping_mul(2)).into())
    }

    /// The domain with this even OID. `None` if no type without a domain has the values of `base`,
    /// which is so for an array of a domain over an array. A user's range type leaves no room either.
    pub fn of_domain(oid: Oid, base: Self) -> Option<Self> {
        let base = base.without_domains().filter(|base| base.high_half() == 0)?;
        Some(Self(base.0 << Oid::BITS | Self::of_enum(oid).0))
    }

    /// The whole handle, for stored forms.
    pub fn to_bits(self) -> u64 {
        self.0
    }

    /// `None` if the bits are no handle.
    pub fn from_bits(bits: u64) -> Option<Self> {
        let ty = Self(bits);
        Self::try_from(ty.oid()).ok()?;
        let is_valid = |base| ty.is_user_defined() && Self::try_from(base).is_ok();
        ty.base_oid().or(ty.subtype_oid()).is_none_or(is_valid).then_some(ty)
    }

    pub fn kind(self) -> TypeKind {
        match self.oid() {
            _ if self.is_array() => TypeKind::Array,
            ..FIRST_USER_OID => TypeKind::Base,
            _ if self.base_oid().is_some() => TypeKind::Domain,
            _ if self.subtype_oid().is_some() => TypeKind::Range,
            DRAWN_OIDS_END.. => TypeKind::Composite,
            _ => TypeKind::Enum,
        }
    }

    /// Whether this is an enum, and not an array of one or a domain over one.
    pub fn is_enum(self) -> bool {
        self.kind() == TypeKind::Enum
    }

    /// Whether this is a domain, and not an array of one.
    #[inline]
    pub fn is_domain(self) -> bool {
        self.base_oid().is_some() && self.0.is_multiple_of(2)
    }

    /// Whether this is a row type, and not an array of one or a domain over one.
    pub fn is_composite(self) -> bool {
        self.kind() == TypeKind::Composite
    }

    /// Whether its values are records: `record`, a row type, or a domain over one.
    pub fn is_row(self) -> bool {
        self == Self::RECORD || self.base().is_composite()
    }

    /// Whether only the catalog knows its name.
    pub fn is_user_defined(self) -> bool {
        self.oid() >= FIRST_USER_OID
    }

    /// The object that defines a user's type or its elements: an enum, a domain or a relation.
    pub fn definition(self) -> Option<Oid> {
        match self.oid() {
            ..FIRST_USER_OID => None,
            oid @ DRAWN_OIDS_END.. => Some((oid - DRAWN_OIDS_END) / 2),
            oid => Some(oid & !1),
        }
    }

    /// For a domain, the type without any domain that has the same values. Otherwise itself.
    #[inline]
    #[must_use]
    pub fn base(self) -> Self {
        if self.is_domain() { Self(self.0 >> Oid::BITS) } else { self }
    }

    /// The type that remains inside all domains and arrays.
    #[must_use]
    pub fn leaf(self) -> Self {
        self.base().element().map_or(self.base(), Self::leaf)
    }

    /// Like [`base`](Self::base), but also turns an array of a domain into an array of the base.
    pub fn without_domains(self) -> Option<Self> {
        match self.element() {
            Some(element) if element.is_domain() => element.base().array(),
            _ => Some(self.base()),
        }
    }

    /// The same type after its definitions have got other OIDs. Even OIDs must stay even.
    #[must_use]
    pub fn renumbered(self, new_oid: &dyn Fn(Oid) -> Oid) -> Self {
        let Some(definition) = self.definition().map(new_oid) else { return self };
        let element = match self.oid() {
            DRAWN_OIDS_END.. => Self::of_row(definition).0,
            _ => definition.into(),
        };
        let base = self.base_oid().map(|base| Self(base.into()).renumbered(new_oid).0);
        Self(base.unwrap_or(self.high_half().into()) << Oid::BITS | element | (self.0 % 2))
    }

    #[inline]
    fn base_oid(self) -> Option<Oid> {
        Some(self.high_half()).filter(|base| (1..RANGE_MARK).contains(base))
    }

    #[inline]
    fn high_half(self) -> Oid {
        (self.0 >> Oid::BITS) as Oid
    }

    /// The built-in type with this OID, if Quorate supports it.
    pub fn from_oid(oid: Oid) -> Option<Self> {
        built_in(oid).map(|_| Self(oid.into()))
    }

    /// The types that an extension brings, with their arrays.
    pub fn of_extension(name: &str) -> impl Iterator<Item = Self> {
        Self::ALL.iter().copied().filter(move |ty| ty.extension() == Some(name))
    }

    /// The extension that brings this type or its elements. A domain belongs to none.
    pub fn extension(self) -> Option<&'static str> {
        built_in(self.element().unwrap_or(self).oid())?.extension
    }

    /// Whether it is an extension's type with the values of `text`, or a domain over one.
    pub fn is_string_of_extension(self) -> bool {
        self.base().extension().is_some() && self.base().category() == Category::String
    }

    /// Whether every database has it, under the same OID as in PostgreSQL.
    pub fn is_in_pg_catalog(self) -> bool {
        !self.is_user_defined() && self.extension().is_none()
    }

    /// Finds a type of `pg_catalog` by its name there: `int4`, not the grammar's `integer`.
    ///
    /// # Errors
    /// 0A000 for a type that only PostgreSQL has, and 42704 for any other name.
    pub fn from_name(name: &str) -> Result<Self, SqlError> {
        if let Some(found) = Self::ALL.iter().find(|ty| ty.name() == name && ty.is_in_pg_catalog())
        {
            return Ok(*found);
        }
        let element = name.strip_prefix('_').unwrap_or(name);
        if UNSUPPORTED.split(' ').any(|known| known == element) {
            return Err(SqlError::unsupported(format_args!("type {name}")));
        }
        Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist")))
    }

    /// The OID, which is the same as in PostgreSQL.
    pub const fn oid(self) -> Oid {
        self.0 as Oid
    }

    /// The name in the catalog, such as `int4` or `_text`. It does not tell users' types apart.
    pub fn name(self) -> &'static str {
        self.descriptor().name
    }

    /// `pg_type.typlen`: the size in bytes, or a negative number if it varies.
    pub fn length(self) -> i16 {
        self.descriptor().length
    }

    pub fn category(self) -> Category {
        if self == Self::RECORD_ARRAY { Category::Pseudo } else { self.descriptor().category }
    }

    /// Whether values have elements.
    pub fn is_array(self) -> bool {
        self.element().is_some()
    }

    /// Whether this is `smallint`, `integer` or `bigint`.
    pub fn is_integer(self) -> bool {
        matches!(self, Self::INT2 | Self::INT4 | Self::INT8)
    }

    /// Whether this is an OID whose text form is the name of its object.
    pub fn is_oid_alias(self) -> bool {
        matches!(
            self,
            Self::REGPROC
                | Self::REGCLASS
                | Self::REGTYPE
                | Self::REGNAMESPACE
                | Self::REGROLE
                | Self::REGPROCEDURE
                | Self::REGOPER
                | Self::REGOPERATOR
                | Self::REGCOLLATION
                | Self::REGCONFIG
                | Self::REGDICTIONARY
        )
    }

    /// Whether its values are [`crate::Value::Oid`].
    pub fn holds_oid(self) -> bool {
        matches!(self, Self::OID | Self::XID | Self::CID) || self.is_oid_alias()
    }

    /// Whether COLLATE applies.
    pub fn is_collatable(self) -> bool {
        self.leaf().category() == Category::String || self == Self::PG_NODE_TREE
    }

    /// How its strings compare under a collation, in a database with this locale.
    pub fn compares_by(self, collation: Collation, database: Collation) -> Collation {
        if self.leaf().descriptor().ignores_case {
            collation.in_lower_case(database)
        } else {
            collation
        }
    }

    /// Whether SQL can sort and index the values.
    pub fn is_ordered(self) -> bool {
        !matches!(
            self.leaf(),
            Self::VOID
                | Self::XID
                | Self::CID
                | Self::POINT
                | Self::XML
                | Self::PG_SNAPSHOT
                | Self::TXID_SNAPSHOT
                | Self::ACLITEM
                | Self::JSON
                | Self::JSONPATH
                | Self::LQUERY
                | Self::LTXTQUERY
                | Self::REFCURSOR
                | Self::TRIGGER
        )
    }

    pub(crate) fn readers(self) -> &'static Readers {
        &self.descriptor().readers
    }

    fn descriptor(self) -> &'static Descriptor {
        const ENUM: Descriptor = Descriptor {
            name: "enum",
            sql_name: "",
            length: 4,
            category: Category::Enum,
            readers: Readers::of::<base::enums::EnumOps>(),
            ..ARRAY
        };
        const COMPOSITE: Descriptor = Descriptor {
            name: "record",
            sql_name: "",
            length: -1,
            category: Category::Composite,
            readers: Readers::of::<base::record::RecordOps>(),
            ..ARRAY
        };
        const RANGE: Descriptor = Descriptor {
            name: "range",
            category: Category::Range,
            readers: Readers::of::<base::range::RangeOps>(),
            ..ARRAY
        };
        built_in(self.oid()).unwrap_or_else(|| match self.kind() {
            TypeKind::Domain => self.base().descriptor(),
            TypeKind::Composite => &COMPOSITE,
            TypeKind::Enum => &ENUM,
            TypeKind::Range => &RANGE,
            TypeKind::Array | TypeKind::Base => &ARRAY,
        })
    }
}

/// Only the catalog can tell a domain's OID from an enum's. This takes it for an enum.
impl TryFrom<Oid> for Type {
    type Error = SqlError;

    fn try_from(oid: Oid) -> Result<Self, SqlError> {
        Self::from_oid(oid)
            .or((oid >= FIRST_USER_OID).then_some(Self(oid.into())))
            .ok_or_else(|| SqlError::unsupported(format_args!("type with OID {oid}")))
    }
}

impl From<Type> for Oid {
    fn from(ty: Type) -> Self {
        ty.without_domains().unwrap_or(ty).oid()
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.element() {
            _ if !self.is_user_defined() => f.write_str(self.descriptor().sql_name),
            Some(element) => write!(f, "{element}[]"),
            None => write!(f, "{MARKER}{}{MARKER}", self.oid()),
        }
    }
}

impl fmt::Debug for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
