//! `oid`, `xid`, `cid`, and the aliases whose text form is the name of an object, such as `regclass`.

use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

use super::{Io, Operations};
use crate::binary::take;
use crate::codec::{OID, put_numbers, signed};
use crate::key::{KeyReader, put_integer};
use crate::text::{is_digits, number, put};
use crate::{Oid, Result, Type, Value};

pub(crate) struct OidOps;

impl Operations for OidOps {
    type Datum = Oid;

    fn compare(left: &Oid, right: &Oid) -> Ordering {
        left.cmp(right)
    }

    fn hash(oid: &Oid, state: &mut impl Hasher) {
        oid.hash(state);
    }

    fn read_text(text: &str, io: Io<'_>) -> Result<Value> {
        match text {
            _ if !io.ty.is_oid_alias() => number::parse_oid(text, io.ty),
            "-" => Ok(Value::Oid(0)),
            _ if is_digits(text) => number::parse_oid(text, Type::OID),
            _ => io.context.object_oid(io.ty, text).map(Value::Oid),
        }
    }

    fn write_text(oid: &Oid, io: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        let name = match (io.ty, *oid) {
            (Type::REGOPER | Type::REGOPERATOR, 0) => None,
            _ if !io.ty.is_oid_alias() => None,
            (_, 0) => Some("-".into()),
            _ => io.context.object_name(io.ty, *oid),
        };
        match name {
            Some(name) => out.extend_from_slice(name.as_bytes()),
            None => put(out, format_args!("{oid}")),
        }
        Ok(())
    }

    fn read_binary(input: &mut &[u8], _: Io<'_>) -> Result<Value> {
        Ok(Value::Oid(Oid::from_be_bytes(take(input)?)))
    }

    fn write_binary(oid: &Oid, _: Io<'_>, out: &mut Vec<u8>) -> Result<()> {
        out.extend(oid.to_be_bytes());
        Ok(())
    }

    fn read_stored(_: u8, input: &mut &[u8], _: usize) -> Option<Value> {
        signed(input).map(Value::Oid)
    }

    fn write_stored(oid: &Oid, out: &mut Vec<u8>) {
        put_numbers(OID, &[(*oid).into()], out);
    }

    fn read_key(key: &mut KeyReader<'_, '_>, _: Type) -> Option<Value> {
        key.integer().map(Value::Oid)
    }

    fn write_key(oid: &Oid, out: &mut Vec<u8>) {
        put_integer((*oid).into(), out);
    }
}
