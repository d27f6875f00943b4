//! The encoding of commands in the log. It is independent of the API, so that either can change.
//! Decoding accepts any bytes: it returns a command or an error, and needs memory in proportion to
//! their length.
//!
//! ```text
//! command   version u8 | tag u8 | body
//! bytes     length varint | bytes
//! list      count varint | items
//! flags     u8, one bit each, the lowest first; unused bits must be 0
//! number    zigzag varint (revisions, leases, limits, versions)
//! varint    7 bits a byte, the lowest first, the top bit set on all but the last; 64 bits at most
//!
//! range     key bytes | range_end bytes | limit | revision | sort order u8 | sort target u8
//!           | flags: keys_only count_only | min_mod | max_mod | min_create | max_create
//! put       key bytes | value bytes | lease | flags: previous ignore_value ignore_lease
//! delete    key bytes | range_end bytes | flags: previous
//! txn       compares list | success list | failure list
//! compact   revision | flags: physical
//! grant     lease | seconds
//! revoke    lease
//! expire    term varint | index of the last grant varint | leases list
//! operation tag u8 | body
//! compare   key bytes | range_end bytes | result u8 | target tag u8 | number, or bytes for a value
//! ```
//!
//! Changes of users and roles have the same form, with tags of their own. Their fields have the
//! order of the type [`AuthCommand`]. An optional field begins with the flag that it is there.
//!
//! A new kind of command or operation needs a new tag. A change of a body needs a new version.

pub(crate) mod body;

use std::sync::Arc;

use quorate_codec::Malformed;
use thiserror::Error;

use self::body::{Input, Part, write_flags};
use crate::auth::{AuthCommand, Requester};
use crate::config::TXN_DEPTH_MAX;
use crate::request::{Command, PutRequest};

/// The version that is written, and the latest supported one.
pub const COMMAND_VERSION: u8 = 1;

/// Tags in the table of `body.rs`.
const PUT_TAG: u8 = 1;
const TXN_TAG: u8 = 3;
/// Room for everything in a put besides its key and value.
const PUT_OVERHEAD_BYTES: usize = 40;

/// Why a command cannot be decoded. A member that finds such a command in its log must stop before
/// it applies the entry, because other members may understand it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The command has a later format, or the bytes are not a command.
    #[error(
        "the command has version {version}, but this program supports only 1 to {COMMAND_VERSION}"
    )]
    UnknownVersion {
        /// The version found.
        version: u8,
    },
    /// A part of the command has an unknown kind.
    #[error("unknown {what} {tag} in a command")]
    UnknownTag {
        /// The part.
        what: &'static str,
        /// The tag found.
        tag: u8,
    },
    /// The command is incomplete.
    #[error("the command is truncated: at least {needed} bytes are missing")]
    Truncated {
        /// The number of missing bytes, at least.
        needed: u64,
    },
    /// A number has more than 64 bits.
    #[error("a number in the command exceeds 64 bits")]
    NumberTooLong,
    /// Transactions are nested too deep.
    #[error("transactions are nested more than {TXN_DEPTH_MAX} levels deep")]
    TooDeep,
    /// A name is not UTF-8.
    #[error("a name in the command is not text")]
    NotText,
    /// Extra bytes follow the command.
    #[error("{count} extra bytes follow the command")]
    TrailingBytes {
        /// The number of extra bytes.
        count: usize,
    },
}

impl From<Malformed> for DecodeError {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Truncated { needed } => DecodeError::Truncated { needed },
            Malformed::NumberTooLong => DecodeError::NumberTooLong,
            Malformed::Trailing(count) => DecodeError::TrailingBytes { count },
        }
    }
}

impl Command {
    /// Appends the encoded command to `buffer`.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        if let Command::Put(put) = self {
            // A buffer that grows after the value would copy the value again.
            buffer.reserve(put.key.len() + put.value.len() + PUT_OVERHEAD_BYTES);
        }
        buffer.push(COMMAND_VERSION);
        self.write(buffer);
    }

    /// Decodes a command. Accepts any bytes, and uses memory in proportion to their length, and
    /// stack for at most [`TXN_DEPTH_MAX`] levels. The command may still be refused when it is
    /// applied.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<Command, DecodeError> {
        decode_versioned(bytes)
    }

    /// Whether these bytes begin like a put or a transaction.
    pub fn is_put_or_txn(encoded: &[u8]) -> bool {
        matches!(encoded, [COMMAND_VERSION, PUT_TAG | TXN_TAG, ..])
    }
}

impl PutRequest {
    /// Returns `prefix` and the encoded command, with `value` in place of the request's own. It
    /// copies `value` once, into the form that a log entry keeps.
    pub fn encode_with_value(&self, prefix: &[u8], value: &[u8]) -> Arc<[u8]> {
        let mut around = Vec::with_capacity(self.key.len() + PUT_OVERHEAD_BYTES);
        around.extend([COMMAND_VERSION, PUT_TAG]);
        self.key.write(&mut around);
        (value.len() as u64).write(&mut around);
        let value_at = around.len();
        self.lease.write(&mut around);
        write_flags(&mut around, &[self.previous, self.ignore_value, self.ignore_lease]);

        let length = prefix.len() + around.len() + value.len();
        let mut command: Arc<[u8]> = std::iter::repeat_n(0, length).collect();
        let mut rest = Arc::get_mut(&mut command).expect("it is not shared yet");
        for part in [prefix, &around[..value_at], value, &around[value_at..]] {
            rest.split_off_mut(..part.len()).expect("all parts fit").copy_from_slice(part);
        }
        command
    }
}

impl AuthCommand {
    /// Appends the encoded command to `buffer`.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        buffer.push(COMMAND_VERSION);
        self.write(buffer);
    }

    /// As [`Command::decode`].
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<AuthCommand, DecodeError> {
        decode_versioned(bytes)
    }
}

impl Requester {
    /// Appends the encoded requester to `buffer`.
    pub fn encode(&self, buffer: &mut Vec<u8>) {
        self.write(buffer);
    }

    /// Decodes a requester at the beginning of `bytes`, and returns the rest.
    ///
    /// # Errors
    /// See [`DecodeError`].
    pub fn decode(bytes: &[u8]) -> Result<(Requester, &[u8]), DecodeError> {
        let mut input = Input::new(bytes);
        let requester = Requester::read(&mut input)?;
        Ok((requester, input.decoder.rest()))
    }
}

fn decode_versioned<T: Part>(bytes: &[u8]) -> Result<T, DecodeError> {
    let mut input = Input::new(bytes);
    let version = input.decoder.u8()?;
    if version == 0 || version > COMMAND_VERSION {
        return Err(DecodeError::UnknownVersion { version });
    }
    input.read_all()
}
