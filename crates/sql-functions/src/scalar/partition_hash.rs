//! The hash that chooses a row's partition. A dump loads rows into their partitions directly, so the
//! values are those of PostgreSQL on a little-endian machine. Stored rows depend on them.

use quorate_sql_types::collation::uncollate;
use quorate_sql_types::{Category, Numeric, Result, SqlError, Type, Value};

use super::hash::{folded, hash};

const SEED: u64 = 0x7A5B_2236_7996_DCFD;
const COMBINER: u64 = 0x49A0_F4DD_15E5_A8E3;
const MICROSECONDS_PER_DAY: i64 = 86_400_000_000;
/// PostgreSQL stores a `numeric` in groups of this many decimal digits.
const GROUP_DIGITS: i32 = 4;

/// Whether [`partition_hash`] takes values of this type.
pub fn can_hash_partitions(ty: Type) -> bool {
    use Category::{Boolean, DateTime, Enum, Network, Numeric, String, Timespan};
    let ty = ty.leaf().base();
    [Type::UUID, Type::BYTEA, Type::CHAR, Type::PG_LSN].contains(&ty)
        || [Type::MACADDR, Type::MACADDR8, Type::HSTORE].contains(&ty)
        || !ty.is_string_of_extension()
            && ty != Type::MONEY
            && [Boolean, DateTime, Enum, Network, Numeric, String, Timespan]
                .contains(&ty.category())
}

/// The hash of a whole key. NULL adds nothing to it.
///
/// # Errors
/// 0A000 for a type that [`can_hash_partitions`] refuses.
pub fn partition_hash(key: &[Value]) -> Result<u64> {
    key.iter().filter(|value| !value.is_null()).try_fold(0_u64, |sum, value| {
        let parts = [of_value(value)?, COMBINER, sum << 54, sum >> 7];
        Ok(sum ^ parts.into_iter().fold(0, u64::wrapping_add))
    })
}

fn of_value(value: &Value) -> Result<u64> {
    let of_integer = |number: i64| hash(&folded(number), SEED);
    Ok(match value {
        Value::Null => 0,
        Value::Bool(truth) => of_integer((*truth).into()),
        Value::Int(number) => of_integer(*number),
        Value::Char(byte) => of_integer(byte.cast_signed().into()),
        Value::Oid(oid) => of_integer((*oid).into()),
        Value::Lsn(position) => of_integer(position.cast_signed()),
        Value::Float4(number) => of_float((*number).into()),
        Value::Float8(number) => of_float(*number),
        Value::Numeric(number) => of_numeric(number),
        Value::Text(text) => hash(text.as_bytes(), SEED),
        Value::Bpchar(text) => hash(text.trim_end_matches(' ').as_bytes(), SEED),
        Value::Collated(_) => of_value(&uncollate(value))?,
        Value::Bytea(bytes) => hash(bytes, SEED),
        Value::Uuid(bytes) => hash(bytes, SEED),
        Value::MacAddress(address) => hash(address.bytes(), SEED),
        Value::Hstore(pairs) => hash(&crate::extensions::hstore::hashed_bytes(pairs), SEED),
        Value::Date(date) => of_integer(date.0.into()),
        Value::Time(time) => of_integer(time.0),
        Value::TimeTz(zoned) => of_integer(zoned.time.0) ^ of_integer(-i64::from(zoned.offset)),
        Value::Timestamp(moment) | Value::TimestampTz(moment) => of_integer(moment.0),
        Value::Interval(span) => {
            let days = 30 * i64::from(span.months) + i64::from(span.days);
            of_integer(days.wrapping_mul(MICROSECONDS_PER_DAY).wrapping_add(span.micros))
        }
        Value::Inet(inet) => {
            let family = if inet.width() == 32 { 2 } else { 3 };
            let address = &inet.bits().to_be_bytes()[usize::from(16 - inet.width() / 8)..];
            hash(&[&[family, inet.prefix()], address].concat(), SEED)
        }
        // PostgreSQL hashes the label's OID, so its dumps load such rows through the parent.
        Value::Enum(label) => hash(&label.key, SEED),
        Value::Array(array) => array.elements().iter().try_fold(1_u64, |sum, element| {
            of_value(element).map(|own| sum.wrapping_mul(31).wrapping_add(own))
        })?,
        _ => return Err(SqlError::unsupported("a hash partition key of this type")),
    })
}

fn of_float(number: f64) -> u64 {
    const PLAIN_NAN: u64 = 0x7FF8 << 48;
    let bits = if number.is_nan() { PLAIN_NAN } else { number.to_bits() };
    if number == 0.0 { SEED } else { hash(&bits.to_le_bytes(), SEED) }
}

/// Covers the groups of digits without the zeros at both ends, and the place of the first group.
fn of_numeric(number: &Numeric) -> u64 {
    if !number.is_finite() {
        return SEED;
    }
    if number.signum() == 0 {
        return SEED - 1;
    }
    let padding = (-number.scale()).rem_euclid(GROUP_DIGITS);
    let mut digits = number.units().magnitude().to_radix_be(10);
    digits.resize(digits.len() + padding as usize, 0);
    let groups = digits.rchunks(GROUP_DIGITS as usize).rev();
    let mut groups = Vec::from_iter(
        groups.map(|group| group.iter().fold(0, |sum, digit| 10 * sum + u16::from(*digit))),
    );
    let weight = groups.len() as i64 - 1 - i64::from((number.scale() + padding) / GROUP_DIGITS);
    while groups.pop_if(|group| *group == 0).is_some() {}
    let bytes = Vec::from_iter(groups.into_iter().flat_map(u16::to_le_bytes));
    hash(&bytes, SEED) ^ weight.cast_unsigned()
}
