//! Encodes a program's commands, responses and snapshots as MessagePack, with the names of fields and
//! variants, and notices when that changes a value.
//!
//! MessagePack has one nil, for `None`, `Some(None)` and `Some(())` alike. Most types read it as `None`,
//! so a member that restores a snapshot would differ from the others. But a field can also skip `None`,
//! and read a nil as `Some(None)`. Only decoding tells which it is:
//!
//! 1. While encoding, count the layers of `Some` around each nil. Without any, the value is exact.
//! 2. Otherwise decode the bytes, and count again. The value is exact if no layer is missing.

mod counting;
mod encoded;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::io::{self, Write};

use rmp_serde::{decode, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use counting::Counting;
pub(crate) use encoded::Encoded;

/// The layers of `Some` around all nils of a value, which its bytes do not show.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HiddenSomes(u64);

impl HiddenSomes {
    pub(crate) fn exist(self) -> bool {
        self.0 > 0
    }
}

#[derive(Debug, Error)]
pub(crate) enum EncodingError {
    #[error(transparent)]
    Encode(#[from] encode::Error),
    #[error(transparent)]
    Decode(#[from] decode::Error),
    #[error("`Some` around `None`, `()` or a null would be read as `None`; use an enum instead")]
    Inexact,
}

/// Writes a value piece by piece.
pub(crate) fn write(
    output: &mut (impl Write + ?Sized),
    value: &impl Serialize,
) -> Result<HiddenSomes, encode::Error> {
    let hidden = Cell::new(0);
    encode::write_named(output, &Counting::new(value, &hidden))?;
    Ok(HiddenSomes(hidden.get()))
}

/// Returns bytes that [`decode`] turns into the same value.
pub(crate) fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Encoded, EncodingError> {
    let mut bytes = Encoded::default();
    let hidden = write(&mut bytes, value)?;
    if hidden.exist() && write(&mut io::sink(), &decode::<T>(&bytes)?)? != hidden {
        return Err(EncodingError::Inexact);
    }
    Ok(bytes)
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, decode::Error> {
    rmp_serde::from_slice(bytes)
}
