//! The form of the small files beside a log.
//!
//! ```text
//!   version u8 | protobuf | crc32c of all before, 4
//! ```

use prost::Message;
use thiserror::Error;

const VERSION: u8 = 1;

/// Why bytes are not such a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FormatError {
    /// The checksum or the content is wrong.
    #[error("the file is damaged")]
    Damaged,
    /// A later release wrote them.
    #[error("the file has version {0}, and this program reads only {VERSION}: upgrade it")]
    Newer(u8),
}

pub(crate) fn encode(content: &impl Message) -> Vec<u8> {
    let mut bytes = [vec![VERSION], content.encode_to_vec()].concat();
    bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
    bytes
}

pub(crate) fn decode<T: Message + Default>(bytes: &[u8]) -> Result<T, FormatError> {
    let intact = bytes
        .split_last_chunk()
        .filter(|(content, checksum)| crc32c::crc32c(content).to_le_bytes() == **checksum);
    match intact.and_then(|(content, _)| content.split_first()) {
        Some((&VERSION, content)) => T::decode(content).map_err(|_| FormatError::Damaged),
        Some((&version, _)) if version > VERSION => Err(FormatError::Newer(version)),
        _ => Err(FormatError::Damaged),
    }
}
