//! Frames on a connection: the length of the body, a CRC-32C of length and body, and the body. Both
//! numbers are little-endian `u32`.

use std::io;

use bytes::{Buf as _, Bytes, BytesMut};

pub(crate) const HEADER_BYTES: usize = 8;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadFrame {
    #[error("a frame of {0} bytes is too long")]
    TooLong(usize),
    #[error("a frame was damaged on its way: check the network")]
    Damaged,
}

impl From<BadFrame> for io::Error {
    fn from(error: BadFrame) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

pub(crate) fn header(body: &[u8]) -> [u8; HEADER_BYTES] {
    let length = u32::try_from(body.len()).expect("frames are far below 4 GiB");
    let checksum = crc32c::crc32c_append(crc32c::crc32c(&length.to_le_bytes()), body);
    (u64::from(checksum) << 32 | u64::from(length)).to_le_bytes()
}

/// Removes the first frame from the buffer if it is complete, and returns its body.
pub(crate) fn take(buffer: &mut BytesMut, bytes_max: usize) -> Result<Option<Bytes>, BadFrame> {
    let Some((found, rest)) = buffer.split_first_chunk() else { return Ok(None) };
    let length = u64::from_le_bytes(*found) as u32 as usize;
    if length > bytes_max {
        return Err(BadFrame::TooLong(length));
    }
    let Some(body) = rest.get(..length) else { return Ok(None) };
    if header(body) != *found {
        return Err(BadFrame::Damaged);
    }
    buffer.advance(HEADER_BYTES);
    Ok(Some(buffer.split_to(length).freeze()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(body: &[u8]) -> BytesMut {
        header(body).iter().chain(body).collect()
    }

    #[test]
    fn a_cut_damaged_or_long_frame_is_never_delivered() {
        let whole = framed(b"body");
        assert_eq!(take(&mut whole.clone(), 4), Ok(Some("body".into())));
        assert_eq!(take(&mut whole[..HEADER_BYTES].into(), 3), Err(BadFrame::TooLong(4)));
        for bit in 0..8 * whole.len() {
            assert_eq!(take(&mut whole[..bit / 8].into(), 4), Ok(None));
            let mut damaged = whole.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(take(&mut damaged, 4).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn fuzz_frames() {
        quorate_fuzz::fuzz(1, &[framed(b""), framed(b"body")], |bytes| {
            matches!(take(&mut bytes.into(), usize::MAX), Ok(Some(_)))
        });
    }
}
