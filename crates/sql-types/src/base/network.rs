//! `inet` and `cidr`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::{invalid, take};
use crate::codec::{INET, put_bytes};
use crate::key::KeyReader;
use crate::text::put;
use crate::{Inet, Result, Type, Value};

pub(crate) struct InetOps;

impl Operations for InetOps {
    type Datum = Inet;

    fn compare(left: &Inet, right: &Inet) -> Ordering {
        left.sort_key().cmp(&right.sort_key())
    }

    fn hash(inet: &Inet, state: &mut impl Hasher) {
        inet.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        Inet::parse(text, io.ty).map(Value::from)
    }

    fn write_text(inet: &Inet, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        if io.ty != Type::CIDR && inet.prefix() == inet.width() {
            out.extend(inet.host().bytes());
        } else {
            put(out, format_args!("{inet}"));
        }
        Ok(())
    }

    fn read_binary(input: &mut &[u8], io: Io<'_>) -> Result<Value> {
        read_inet(input, io.ty).map(Value::from)
    }

    fn write_binary(inet: &Inet, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend([family(*inet), inet.prefix(), (io.ty == Type::CIDR).into(), inet.width() / 8]);
        out.extend(inet.octets());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        Inet::from_octets(input.get(1..)?, input[0]).map(Value::from)
    }

    fn write_stored(inet: &Inet, out: &mut Vec<u8>) {
        put_bytes(INET, &[vec![inet.prefix()], inet.octets()].concat(), out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        let length = usize::from(key.byte()?);
        let bytes: Vec<_> = (0..=2 * length).map(|_| key.byte()).collect::<Option<_>>()?;
        Inet::from_octets(&bytes[length + 1..], bytes[length]).map(Value::from)
    }

    fn write_key(inet: &Inet, out: &mut Vec<u8>) {
        out.push(inet.width() / 8);
        out.extend([inet.network().octets(), vec![inet.prefix()], inet.octets()].concat());
    }
}

fn family(inet: Inet) -> u8 {
    if inet.width() == 32 { 2 } else { 3 }
}

fn read_inet(bytes: &mut &[u8], ty: Type) -> Result<Inet> {
    let [given_family, prefix, _, length] = take(bytes)?;
    bytes
        .split_off(..length.into())
        .and_then(|octets| Inet::from_octets(octets, prefix))
        .filter(|inet| {
            family(*inet) == given_family && (ty == Type::INET || *inet == inet.network())
        })
        .ok_or_else(|| invalid(&format!("invalid external \"{ty}\" value")))
}
