//! `uuid-ossp`: UUIDs of the versions 1, 3, 4 and 5.

use quorate_sql_types::{Result, Timestamp, Value};

use super::Extension;
use crate::Fact;
use crate::call::Call;
use crate::registry::scalar;
use crate::scalar::bytes::MICROS_FROM_1582_TO_1970;
use crate::scalar::random::random_bytes;
use crate::scalar::session::uuid;

pub(super) const EXTENSION: Extension = Extension {
    name: "uuid-ossp",
    version: "1.1",
    comment: "functions that make UUIDs",
    signatures: &[
        "uuid_generate_v1;;uuid;fv!;0;15042",
        "uuid_generate_v1mc;;uuid;fv!;0;15043",
        "uuid_generate_v3;uuid text;uuid;fi!;0;15044;namespace name",
        "uuid_generate_v4;;uuid;fv!;0;15045",
        "uuid_generate_v5;uuid text;uuid;fi!;0;15046;namespace name",
        "uuid_nil;;uuid;fi!;0;15037",
        "uuid_ns_dns;;uuid;fi!;0;15038",
        "uuid_ns_oid;;uuid;fi!;0;15040",
        "uuid_ns_url;;uuid;fi!;0;15039",
        "uuid_ns_x500;;uuid;fi!;0;15041",
    ],
    definitions: &[
        scalar("uuid_nil", |_| Ok(Value::Uuid([0; 16]))),
        scalar("uuid_ns_dns", |_| Ok(namespace(0))),
        scalar("uuid_ns_url", |_| Ok(namespace(1))),
        scalar("uuid_ns_oid", |_| Ok(namespace(2))),
        scalar("uuid_ns_x500", |_| Ok(namespace(4))),
        scalar("uuid_generate_v1, uuid_generate_v1mc", uuid_with_time),
        scalar("uuid_generate_v3", |c| {
            Ok(uuid(3, &<md5::Md5 as md5::Digest>::digest(qualified_name(c)?)))
        }),
        scalar("uuid_generate_v4", |c| Ok(uuid(4, &random_bytes(c, 16)?))),
        scalar("uuid_generate_v5", |c| {
            Ok(uuid(5, &<sha1::Sha1 as sha1::Digest>::digest(qualified_name(c)?)))
        }),
    ],
    ..Extension::EMPTY
};

fn qualified_name(call: &Call<'_>) -> Result<Vec<u8>> {
    Ok([call.bytes(0)?, call.bytes(1)?].concat())
}

fn namespace(number: u128) -> Value {
    Value::Uuid((0x6BA7B810_9DAD_11D1_80B4_00C04FD430C8 + (number << 96)).to_be_bytes())
}

/// The node is a random multicast address, which no network card has.
fn uuid_with_time(call: &mut Call<'_>) -> Result<Value> {
    let Value::TimestampTz(now) = call.context.fact(Fact::ClockTime)? else {
        return Err(call.function.misused());
    };
    let ticks = ((now.0 - Timestamp::UNIX_EPOCH.0 + MICROS_FROM_1582_TO_1970) * 10).to_be_bytes();
    let rest = (call.context.random()? | 3 << 40).to_be_bytes();
    Ok(uuid(1, &[&ticks[4..], &ticks[2..4], &ticks[..2], &rest].concat()))
}
