//! Encodes and decodes the parts of commands. The two tables define the format of all types but
//! transactions.

use quorate_codec::{Decoder, put_bytes, put_signed, put_varint};

use super::DecodeError;
use crate::auth::{AuthCommand, PasswordHash, Permission, PermissionKind, Requester};
use crate::config::TXN_DEPTH_MAX;
use crate::request::{
    Command, CompactionRequest, Compare, CompareResult, CompareTarget, DeleteRangeRequest,
    KeyRange, LeaseExpireRequest, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp,
    SortOrder, SortTarget, TxnRequest,
};
use crate::revision::{LeaseId, Revision};

pub(crate) trait Part: Sized {
    fn write(&self, buffer: &mut Vec<u8>);
    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError>;
}

/// The rest of an encoded command.
pub(crate) struct Input<'a> {
    pub(crate) decoder: Decoder<'a>,
    /// Levels of nested transactions that are still allowed.
    depth_left: usize,
}

impl<'a> Input<'a> {
    pub(crate) fn new(bytes: &'a [u8]) -> Self {
        Input { decoder: Decoder::new(bytes), depth_left: TXN_DEPTH_MAX }
    }

    /// Reads a value that must end with the input.
    pub(crate) fn read_all<T: Part>(&mut self) -> Result<T, DecodeError> {
        let value = T::read(self)?;
        self.decoder.end()?;
        Ok(value)
    }

    /// Reads `COUNT` flags. Other bits must not be set.
    pub(crate) fn flags<const COUNT: usize>(&mut self) -> Result<[bool; COUNT], DecodeError> {
        let bits = self.decoder.u8()?;
        if bits >> COUNT != 0 {
            return Err(DecodeError::UnknownTag { what: "flags", tag: bits });
        }
        Ok(std::array::from_fn(|index| bits >> index & 1 == 1))
    }
}

pub(crate) fn write_flags(buffer: &mut Vec<u8>, flags: &[bool]) {
    buffer.push(flags.iter().rev().fold(0, |bits, flag| bits << 1 | u8::from(*flag)));
}

/// A structure is encoded as its fields in this order, with its flags in one byte.
macro_rules! structures {
    ($($type:ident: $($field:ident)* $([$($flag:ident)*] $($later:ident)*)?;)*) => {$(
        impl Part for $type {
            fn write(&self, buffer: &mut Vec<u8>) {
                $(self.$field.write(buffer);)*
                $(
                    write_flags(buffer, &[$(self.$flag),*]);
                    $(self.$later.write(buffer);)*
                )?
            }

            fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                $(let $field = Part::read(input)?;)*
                $(
                    let [$($flag),*] = input.flags()?;
                    $(let $later = Part::read(input)?;)*
                )?
                Ok($type { $($field,)* $($($flag,)* $($later,)*)? })
            }
        }
    )*};
}

structures! {
    KeyRange: key range_end;
    RangeRequest: range limit revision sort_order sort_target [keys_only count_only]
        min_mod_revision max_mod_revision min_create_revision max_create_revision;
    PutRequest: key value lease [previous ignore_value ignore_lease];
    DeleteRangeRequest: range [previous];
    CompactionRequest: revision [physical];
    LeaseGrantRequest: lease ttl_seconds;
    LeaseExpireRequest: term last_grant leases;
    Compare: range result target;
    Permission: kind range;
    Requester: user auth_revision;
}

/// An enumeration is encoded as the tag of the variant and its body or fields, if it has any.
macro_rules! enumerations {
    ($($type:ident $what:literal:
        $($tag:literal $variant:ident $(($body:ident))? $({$($field:ident)*})?),*;
    )*) => {$(
        impl Part for $type {
            fn write(&self, buffer: &mut Vec<u8>) {
                match self {
                    $($type::$variant $(($body))? $({$($field),*})? => {
                        buffer.push($tag);
                        $($body.write(buffer);)?
                        $($($field.write(buffer);)*)?
                    })*
                }
            }

            fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
                match input.decoder.u8()? {
                    $($tag => {
                        $(let $body = Part::read(input)?;)?
                        $($(let $field = Part::read(input)?;)*)?
                        Ok($type::$variant $(($body))? $({$($field),*})?)
                    })*
                    tag => Err(DecodeError::UnknownTag { what: $what, tag }),
                }
            }
        }
    )*};
}

// An operation in a transaction has the tag of its command.
enumerations! {
    Command "command": 1 Put(put), 2 DeleteRange(delete), 3 Txn(txn), 4 Compact(compact),
        6 LeaseGrant(grant), 7 LeaseRevoke(lease), 8 LeaseExpire(expire);
    RequestOp "operation": 1 Put(put), 2 DeleteRange(delete), 3 Txn(txn), 5 Range(range);
    CompareTarget "comparison target": 1 Version(version), 2 Create(revision), 3 Mod(revision),
        4 Value(value), 5 Lease(lease);
    CompareResult "comparison": 0 Equal, 1 Greater, 2 Less, 3 NotEqual;
    SortOrder "sort order": 0 None, 1 Ascend, 2 Descend;
    SortTarget "sort target": 0 Key, 1 Version, 2 Create, 3 Mod, 4 Value;
    AuthCommand "change of users": 1 Enable, 2 Disable, 3 UserAdd {name password},
        4 UserDelete {name}, 5 UserChangePassword {name password}, 6 UserGrantRole {user role},
        7 UserRevokeRole {user role}, 8 RoleAdd {name}, 9 RoleDelete {name},
        10 RoleGrantPermission {role permission}, 11 RoleRevokePermission {role range};
    PermissionKind "permission": 0 Read, 1 Write, 2 ReadWrite;
}

impl Part for TxnRequest {
    fn write(&self, buffer: &mut Vec<u8>) {
        self.compare.write(buffer);
        self.success.write(buffer);
        self.failure.write(buffer);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        input.depth_left = input.depth_left.checked_sub(1).ok_or(DecodeError::TooDeep)?;
        let (compare, success) = (Part::read(input)?, Part::read(input)?);
        let failure = Part::read(input)?;
        input.depth_left += 1;
        Ok(TxnRequest { compare, success, failure })
    }
}

impl<T: Part> Part for Vec<T> {
    fn write(&self, buffer: &mut Vec<u8>) {
        put_varint(buffer, self.len() as u64);
        self.iter().for_each(|item| item.write(buffer));
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        // The count may be wrong, so it must not determine the capacity.
        let mut items = Vec::new();
        for _ in 0..input.decoder.varint()? {
            items.push(T::read(input)?);
        }
        Ok(items)
    }
}

impl Part for Vec<u8> {
    fn write(&self, buffer: &mut Vec<u8>) {
        put_bytes(buffer, self);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(input.decoder.bytes()?.to_vec())
    }
}

impl Part for String {
    fn write(&self, buffer: &mut Vec<u8>) {
        put_bytes(buffer, self.as_bytes());
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        String::from_utf8(Part::read(input)?).map_err(|_| DecodeError::NotText)
    }
}

impl Part for PasswordHash {
    fn write(&self, buffer: &mut Vec<u8>) {
        self.0.write(buffer);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Part::read(input).map(PasswordHash)
    }
}

impl<T: Part> Part for Option<T> {
    fn write(&self, buffer: &mut Vec<u8>) {
        write_flags(buffer, &[self.is_some()]);
        self.iter().for_each(|value| value.write(buffer));
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        let [is_some] = input.flags()?;
        is_some.then(|| T::read(input)).transpose()
    }
}

impl Part for u64 {
    fn write(&self, buffer: &mut Vec<u8>) {
        put_varint(buffer, *self);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(input.decoder.varint()?)
    }
}

impl Part for i64 {
    fn write(&self, buffer: &mut Vec<u8>) {
        put_signed(buffer, *self);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Ok(input.decoder.signed()?)
    }
}

impl Part for Revision {
    fn write(&self, buffer: &mut Vec<u8>) {
        self.0.write(buffer);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Part::read(input).map(Revision)
    }
}

impl Part for LeaseId {
    fn write(&self, buffer: &mut Vec<u8>) {
        self.0.write(buffer);
    }

    fn read(input: &mut Input<'_>) -> Result<Self, DecodeError> {
        Part::read(input).map(LeaseId)
    }
}
