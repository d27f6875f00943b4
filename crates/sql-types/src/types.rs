//! The types, under PostgreSQL's OIDs and names.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::base::{self, Readers};
use crate::type_names::MARKER;
use crate::{SqlError, SqlState};

/// The number of a type, a table or another object of the catalog.
pub type Oid = u32;

/// A type that Quorate supports. Its constants work as patterns, and `Display` writes the name
/// that messages use, such as `character varying[]`. For an enum it writes a marker, which
/// [`crate::name_types`] replaces.
///
/// An enum has an even OID, and its array has the next one. So a type needs no catalog.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "Oid", into = "Oid")]
pub struct Type(Oid);

/// A group of types that can have a common type. Each has its letter of `pg_type.typcategory`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Category {
    /// Arrays and the catalog's vectors.
    Array = b'A',
    /// `boolean`.
    Boolean = b'B',
    /// Dates, times and timestamps.
    DateTime = b'D',
    /// Enums.
    Enum = b'E',
    /// `inet` and `cidr`.
    Network = b'I',
    /// Numbers and OIDs.
    Numeric = b'N',
    /// Types that no column of a user's table can have.
    Pseudo = b'P',
    /// `text` and its kinds.
    String = b'S',
    /// `interval`.
    Timespan = b'T',
    /// Types without relatives, such as `uuid`.
    User = b'U',
    /// A literal whose type is not known yet.
    Unknown = b'X',
    /// Types that are meant for the catalog.
    Internal = b'Z',
}

/// All built-in types have lower OIDs.
const FIRST_USER_OID: Oid = 16_384;

/// What the program knows of a type without the catalog.
struct Descriptor {
    name: &'static str,
    sql_name: &'static str,
    length: i16,
    category: Category,
    readers: Readers,
}

const ARRAY_READERS: Readers = Readers::of::<base::array::ArrayOps>();

macro_rules! types {
    ($($type:ident = $oid:literal, $name:literal, $sql:literal, $length:literal, $category:ident,
        $module:ident::$operations:ident
        $(, $array:ident = $array_oid:literal)?;)*) => {
        impl Type {
            $(
                #[doc = concat!("`", $sql, "`")]
                pub const $type: Self = Self($oid);
                $(
                    #[doc = concat!("`", $sql, "[]`")]
                    pub const $array: Self = Self($array_oid);
                )?
            )*

            /// Every built-in type.
            pub const ALL: &[Self] = &[$(Self::$type, $(Self::$array,)?)*];

            /// The type of arrays of this type. An array has none: its dimensions are not part
            /// of its type.
            pub fn array(self) -> Option<Self> {
                match self {
                    $($(Self::$type => Some(Self::$array),)?)*
                    _ => self.is_enum().then(|| Self(self.0 + 1)),
                }
            }

            /// The type of the elements of an array, an `int2vector` or an `oidvector`.
            pub fn element(self) -> Option<Self> {
                match self {
                    $($(Self::$array => Some(Self::$type),)?)*
                    Self::INT2VECTOR => Some(Self::INT2),
                    Self::OIDVECTOR => Some(Self::OID),
                    _ => self.enum_oid().map(Self).filter(|element| *element != self),
                }
            }
        }

        fn built_in(oid: Oid) -> Option<&'static Descriptor> {
            Some(match oid {
                $(
                    $oid => &Descriptor {
                        name: $name,
                        sql_name: $sql,
                        length: $length,
                        category: Category::$category,
                        readers: const { Readers::of::<base::$module::$operations>() },
                    },
                    $($array_oid => &Descriptor {
                        name: concat!("_", $name),
                        sql_name: concat!($sql, "[]"),
                        length: -1,
                        category: Category::Array,
                        readers: ARRAY_READERS,
                    },)?
                )*
                _ => return None,
            })
        }
    };
}

// Each line has the OID, the names in the catalog and in messages, `typlen`, the category, the
// operations, and the array type.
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
    XID = 28, "xid", "xid", 4, User, oid::OidOps, XID_ARRAY = 1011;
    OIDVECTOR = 30, "oidvector", "oidvector", -1, Array, array::ArrayOps, OIDVECTOR_ARRAY = 1013;
    JSON = 114, "json", "json", -1, User, json::JsonOps, JSON_ARRAY = 199;
    PG_NODE_TREE = 194, "pg_node_tree", "pg_node_tree", -1, Internal, string::TextOps;
    CIDR = 650, "cidr", "cidr", -1, Network, network::InetOps, CIDR_ARRAY = 651;
    FLOAT4 = 700, "float4", "real", 4, Numeric, float::Float4Ops, FLOAT4_ARRAY = 1021;
    FLOAT8 = 701, "float8", "double precision", 8, Numeric, float::Float8Ops, FLOAT8_ARRAY = 1022;
    UNKNOWN = 705, "unknown", "unknown", -2, Unknown, string::TextOps;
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
    NUMERIC = 1700, "numeric", "numeric", -1, Numeric, numeric::NumericOps, NUMERIC_ARRAY = 1231;
    REGPROCEDURE = 2202, "regprocedure", "regprocedure", 4, Numeric, oid::OidOps, REGPROCEDURE_ARRAY = 2207;
    REGOPER = 2203, "regoper", "regoper", 4, Numeric, oid::OidOps, REGOPER_ARRAY = 2208;
    REGOPERATOR = 2204, "regoperator", "regoperator", 4, Numeric, oid::OidOps, REGOPERATOR_ARRAY = 2209;
    REGCLASS = 2205, "regclass", "regclass", 4, Numeric, oid::OidOps, REGCLASS_ARRAY = 2210;
    REGTYPE = 2206, "regtype", "regtype", 4, Numeric, oid::OidOps, REGTYPE_ARRAY = 2211;
    RECORD = 2249, "record", "record", -1, Pseudo, record::RecordOps, RECORD_ARRAY = 2287;
    ANYARRAY = 2277, "anyarray", "anyarray", -1, Pseudo, string::TextOps;
    VOID = 2278, "void", "void", 4, Pseudo, string::TextOps;
    UUID = 2950, "uuid", "uuid", 16, User, uuid::UuidOps, UUID_ARRAY = 2951;
    PG_LSN = 3220, "pg_lsn", "pg_lsn", 8, User, lsn::LsnOps, PG_LSN_ARRAY = 3221;
    REGCONFIG = 3734, "regconfig", "regconfig", 4, Numeric, oid::OidOps, REGCONFIG_ARRAY = 3735;
    REGDICTIONARY = 3769, "regdictionary", "regdictionary", 4, Numeric, oid::OidOps, REGDICTIONARY_ARRAY = 3770;
    JSONB = 3802, "jsonb", "jsonb", -1, User, json::JsonbOps, JSONB_ARRAY = 3807;
    JSONPATH = 4072, "jsonpath", "jsonpath", -1, User, json::JsonPathOps, JSONPATH_ARRAY = 4073;
    REGNAMESPACE = 4089, "regnamespace", "regnamespace", 4, Numeric, oid::OidOps, REGNAMESPACE_ARRAY = 4090;
    REGROLE = 4096, "regrole", "regrole", 4, Numeric, oid::OidOps, REGROLE_ARRAY = 4097;
    REGCOLLATION = 4191, "regcollation", "regcollation", 4, Numeric, oid::OidOps, REGCOLLATION_ARRAY = 4192;
    XID8 = 5069, "xid8", "xid8", 8, User, integer::IntegerOps, XID8_ARRAY = 271;
}

/// PostgreSQL's other types. Naming one is a missing feature, not a user's mistake.
const UNSUPPORTED: &str = "\
    any anycompatible anycompatiblearray anycompatiblemultirange anycompatiblenonarray \
    anycompatiblerange anyelement anyenum anymultirange anynonarray anyrange bit box cid circle \
    cstring datemultirange daterange event_trigger fdw_handler gtsvector index_am_handler \
    int4multirange int4range int8multirange int8range internal language_handler line lseg \
    macaddr macaddr8 money nummultirange numrange path pg_brin_bloom_summary \
    pg_brin_minmax_multi_summary pg_ddl_command pg_dependencies pg_mcv_list pg_ndistinct \
    pg_snapshot point polygon refcursor table_am_handler tid trigger tsm_handler tsmultirange \
    tsquery tsrange tstzmultirange tstzrange tsvector txid_snapshot varbit xml";

impl Type {
    /// The enum with this OID, which is even.
    pub fn of_enum(oid: Oid) -> Self {
        assert!(Self(oid).is_enum(), "{oid} is not the OID of an enum");
        Self(oid)
    }

    /// Whether this is an enum, and not an array of one.
    pub fn is_enum(self) -> bool {
        self.enum_oid() == Some(self.0)
    }

    /// The OID of the enum, if this is one or an array of one.
    pub fn enum_oid(self) -> Option<Oid> {
        (self.0 >= FIRST_USER_OID).then_some(self.0 & !1)
    }

    /// The built-in type with this OID, if Quorate supports it.
    pub fn from_oid(oid: Oid) -> Option<Self> {
        built_in(oid).map(|_| Self(oid))
    }

    /// Finds a type by its name in the catalog: `int4`, not the grammar's `integer`.
    ///
    /// # Errors
    /// 0A000 for a type that only PostgreSQL has, and 42704 for any other name.
    pub fn from_name(name: &str) -> Result<Self, SqlError> {
        if let Some(found) = Self::ALL.iter().find(|ty| ty.name() == name) {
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
        self.0
    }

    /// The name in the catalog, such as `int4` or `_text`. It does not tell enums apart.
    pub fn name(self) -> &'static str {
        self.descriptor().name
    }

    /// `pg_type.typlen`: the size in bytes, or a negative number if it varies.
    pub fn length(self) -> i16 {
        self.descriptor().length
    }

    /// The type's category.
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
        matches!(self, Self::OID | Self::XID) || self.is_oid_alias()
    }

    /// Whether COLLATE applies.
    pub fn is_collatable(self) -> bool {
        self.element().unwrap_or(self).category() == Category::String || self == Self::PG_NODE_TREE
    }

    /// Whether SQL can sort and index the values.
    pub fn is_ordered(self) -> bool {
        !matches!(
            self.element().unwrap_or(self),
            Self::VOID | Self::XID | Self::ACLITEM | Self::JSON | Self::JSONPATH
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
        };
        const ENUM_ARRAY: Descriptor = Descriptor {
            name: "_enum",
            sql_name: "[]",
            length: -1,
            category: Category::Array,
            readers: ARRAY_READERS,
        };
        built_in(self.0).unwrap_or(if self.is_enum() { &ENUM } else { &ENUM_ARRAY })
    }
}

impl TryFrom<Oid> for Type {
    type Error = SqlError;

    fn try_from(oid: Oid) -> Result<Self, SqlError> {
        Self::from_oid(oid)
            .or((oid >= FIRST_USER_OID).then_some(Self(oid)))
            .ok_or_else(|| SqlError::unsupported(format_args!("type with OID {oid}")))
    }
}

impl From<Type> for Oid {
    fn from(ty: Type) -> Self {
        ty.0
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(oid) = self.enum_oid() {
            write!(f, "{MARKER}{oid}{MARKER}")?;
        }
        f.write_str(self.descriptor().sql_name)
    }
}

impl fmt::Debug for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
