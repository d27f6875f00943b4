//! Functions on `macaddr` and `macaddr8`.

use quorate_sql_types::{MacAddress, Result, Value};

use crate::call::Call;
use crate::registry::{Definition, scalar};

/// The first bytes name the manufacturer.
const MANUFACTURER_BYTES: usize = 3;
/// IPv6 sets this bit of the first byte in the address of an interface.
const UNIVERSAL_BIT: u8 = 0x02;

pub(crate) const DEFINITIONS: &[Definition] = &[
    scalar("macaddr, macaddr8", |c| c.mac_address(0)?.cast(c.function.result)),
    scalar("trunc(macaddr|macaddr8)", |c| {
        map_bytes(c, |place, byte| if place < MANUFACTURER_BYTES { byte } else { 0 })
    }),
    scalar("macaddr8_set7bit", |c| {
        map_bytes(c, |place, byte| if place == 0 { byte | UNIVERSAL_BIT } else { byte })
    }),
    scalar("~(macaddr|macaddr8)", |c| map_bytes(c, |_, byte| !byte)),
    scalar("&(macaddr|macaddr8, _)", |c| combine(c, |left, right| left & right)),
    scalar("|(macaddr|macaddr8, _)", |c| combine(c, |left, right| left | right)),
];

fn map_bytes(call: &Call<'_>, change: impl Fn(usize, u8) -> u8) -> Result<Value> {
    let address = call.mac_address(0)?;
    let bytes = address.bytes().iter().enumerate().map(|(place, byte)| change(place, *byte));
    let changed = MacAddress::from_bytes(&Vec::from_iter(bytes));
    Ok(Value::MacAddress(changed.expect("the length is the same")))
}

fn combine(call: &Call<'_>, operation: fn(u8, u8) -> u8) -> Result<Value> {
    let other = call.mac_address(1)?;
    map_bytes(call, |place, byte| operation(byte, other.bytes().get(place).copied().unwrap_or(0)))
}
