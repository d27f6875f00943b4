#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod array;
mod base;
pub mod binary;
pub mod codec;
pub mod collation;
pub mod datetime;
mod encoding;
mod error;
pub mod hstore;
mod identifier;
mod inet;
pub mod inverted;
pub mod json;
pub mod key;
pub mod ltree;
mod numeric;
mod old_crc;
mod range;
pub mod search;
mod settings;
pub mod stack;
mod state;
pub mod text;
pub mod trigram;
mod type_names;
mod types;
mod typmod;
mod user_types;
mod value;
pub mod vector;
mod volatility;
pub mod work;
pub mod xml;

pub use array::{ARRAY_DIMENSIONS_MAX, ARRAY_ELEMENTS_MAX, Array, Dimension, SliceBounds};
pub use base::bits::Bits;
pub use base::collated::Collated;
pub use base::enums::{EnumLabel, EnumValue, labels_of};
pub use base::mac_address::MacAddress;
pub use base::pieces;
pub use base::record::Record;
pub use base::snapshot::TransactionSnapshot;
pub use base::unread::LargeRef;
pub use collation::{Collating, Collation, CollationId};
pub use datetime::{Date, Interval, Time, TimeTz, TimeZone, Timestamp};
pub use encoding::Encoding;
pub use error::{Notice, Parity, Report, Result, Severity, SqlError};
pub use identifier::{Keyword, NAME_BYTES_MAX, quote_identifier, quote_literal};
pub use identifier::{split_identifiers, truncate_name};
pub use inet::Inet;
pub use json::Jsonb;
pub use numeric::{Numeric, Spread};
pub use range::{Cut, Range};
pub use settings::{ByteaOutput, DateFormat, DateOrder, DateStyle, IntervalStyle};
pub use settings::{FormatContext, FormatSettings, MonetaryLocale, OtherSettings, StringSyntax};
pub use state::SqlState;
pub use type_names::name_types;
pub use types::{Category, DRAWN_OIDS_END, Oid, Type, TypeKind};
pub use typmod::{CastContext, Typmod};
pub use user_types::{Attribute, UserTypes, attributes_of, changed_type};
pub use value::{
    SENT_BYTES_MAX, VALUE_BYTES_MAX, Value, announce_size, check_sent_size, check_size,
};
pub use volatility::Volatility;

/// The lowest format level at which SQL runs. A type, function or extension that a later level adds
/// declares that level as its `since_level`. All others have this one.
pub const BASE_LEVEL: u32 = 3;
