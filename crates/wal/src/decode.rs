//! Why a record of the log cannot be decoded.

use quorate_codec::Malformed;

/// Why bytes with a correct checksum cannot be decoded. A newer or defective program wrote them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The data ends too early.
    #[error("unexpected end of data")]
    Truncated,
    /// This many bytes follow the end.
    #[error("{0} extra bytes at the end")]
    Trailing(usize),
    /// A record or payload has an unknown kind.
    #[error("unknown type {0}")]
    UnknownKind(u8),
}

impl From<Malformed> for DecodeError {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Trailing(count) => Self::Trailing(count),
            // The log has no varints.
            Malformed::Truncated { .. } | Malformed::NumberTooLong => Self::Truncated,
        }
    }
}
