//! Frames: how messages are delimited on a stream.
//!
//! ```text
//!   0        4        8
//!   | length | crc32c | payload, `length` bytes |     both little-endian
//! ```
//!
//! TCP's own checksum misses a flipped bit in one of a few thousand damaged packets. Undetected, it
//! could change an index or a term.

use std::time::{Duration, Instant};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thiserror::Error;

/// Length and checksum.
const HEADER_BYTES: usize = 8;

/// Why a stream of frames is broken. Nothing after the error can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    #[error("a frame of {length} bytes exceeds the limit of {limit}")]
    TooLong { length: usize, limit: usize },
    #[error("checksum mismatch in a frame of {length} bytes")]
    Checksum { length: usize },
}

/// Appends the payload's frame to `buffer`.
///
/// # Errors
/// The payload exceeds `limit`; nothing was appended.
pub(super) fn write(payload: &[u8], limit: usize, buffer: &mut BytesMut) -> Result<(), FrameError> {
    write_with(payload.len(), limit, buffer, |buffer| buffer.put_slice(payload))
}

/// Appends the message's frame to `buffer`, with a single copy of its content.
///
/// # Errors
/// The message exceeds `limit`; nothing was appended.
pub(super) fn write_message(
    message: &impl prost::Message,
    limit: usize,
    buffer: &mut BytesMut,
) -> Result<(), FrameError> {
    write_with(message.encoded_len(), limit, buffer, |buffer| message.encode_raw(buffer))
}

fn write_with(
    length: usize,
    limit: usize,
    buffer: &mut BytesMut,
    put: impl FnOnce(&mut BytesMut),
) -> Result<(), FrameError> {
    let too_long = FrameError::TooLong { length, limit };
    if length > limit {
        return Err(too_long);
    }
    let encoded_length = u32::try_from(length).map_err(|_| too_long)?;
    buffer.reserve(HEADER_BYTES + length);
    buffer.put_u32_le(encoded_length);
    let checksum_at = buffer.len();
    buffer.put_u32_le(0);
    let payload_at = buffer.len();
    put(buffer);
    assert_eq!(buffer.len() - payload_at, length, "the payload has the announced length");
    let checksum = crc32c::crc32c(&buffer[payload_at..]);
    buffer[checksum_at..payload_at].copy_from_slice(&checksum.to_le_bytes());
    Ok(())
}

/// A complete frame whose checksum was not compared yet.
#[derive(Debug)]
pub(super) struct Unchecked {
    payload: Bytes,
    checksum: u32,
}

impl Unchecked {
    pub(super) fn length(&self) -> usize {
        self.payload.len()
    }

    /// Returns the payload.
    ///
    /// # Errors
    /// The frame is damaged.
    pub(super) fn check(self) -> Result<Bytes, FrameError> {
        let Self { payload, checksum } = self;
        if crc32c::crc32c(&payload) == checksum {
            Ok(payload)
        } else {
            Err(FrameError::Checksum { length: payload.len() })
        }
    }
}

/// Takes the next frame's payload from `buffer`, or returns `None` if the frame is incomplete.
///
/// # Errors
/// The frame exceeds `limit` or is damaged.
pub(super) fn read(buffer: &mut BytesMut, limit: usize) -> Result<Option<Bytes>, FrameError> {
    read_unchecked(buffer, limit)?.map(Unchecked::check).transpose()
}

/// As `read`, and leaves the checksum to the caller.
///
/// # Errors
/// The frame exceeds `limit`.
pub(super) fn read_unchecked(
    buffer: &mut BytesMut,
    limit: usize,
) -> Result<Option<Unchecked>, FrameError> {
    let Some(mut header) = buffer.get(..HEADER_BYTES) else {
        return Ok(None);
    };
    let length = header.get_u32_le() as usize;
    let checksum = header.get_u32_le();
    if length > limit {
        return Err(FrameError::TooLong { length, limit });
    }
    if buffer.len() - HEADER_BYTES < length {
        // Otherwise the buffer would grow, and be copied, many times.
        buffer.reserve(HEADER_BYTES + length - buffer.len());
        return Ok(None);
    }
    buffer.advance(HEADER_BYTES);
    let payload = buffer.split_to(length).freeze();
    Ok(Some(Unchecked { payload, checksum }))
}

/// Notices a frame whose length is damaged. The checksum would show that only after so many bytes,
/// which takes hours if only heartbeats follow. A sender pauses only between frames, so the length is
/// wrong if a valid frame begins after a pause. If a value in a frame ever looks like that, the
/// message is sent again.
#[derive(Default)]
pub(super) struct Overrun {
    /// The time of the last call, and the bytes received by then.
    last: Option<(Instant, usize)>,
    /// Where the bytes after the latest pause begin.
    resumed_at: Option<usize>,
}

impl Overrun {
    const PAUSE_MIN: Duration = Duration::from_millis(5);

    /// Call this with the bytes of an incomplete frame, whenever more have arrived.
    pub(super) fn is_evident(&mut self, incomplete: &[u8], now: Instant) -> bool {
        if let Some((then, bytes)) = self.last.replace((now, incomplete.len()))
            && now - then >= Self::PAUSE_MIN
        {
            self.resumed_at = Some(bytes);
        }
        let Some(mut rest) = self.resumed_at.map(|at| &incomplete[at..]) else { return false };
        let (Ok(length), Ok(checksum)) = (rest.try_get_u32_le(), rest.try_get_u32_le()) else {
            return false;
        };
        let Some(payload) = rest.get(..length as usize) else { return false };
        self.resumed_at = None;
        // Zeros look like an empty frame.
        length > 0 && crc32c::crc32c(payload) == checksum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn framed(payload: &[u8]) -> BytesMut {
        let mut buffer = BytesMut::new();
        write(payload, 100, &mut buffer).expect("within the limit");
        buffer
    }

    #[test]
    fn frames_come_back_one_by_one_however_the_stream_is_cut() {
        let mut whole = framed(b"first");
        whole.extend_from_slice(&framed(b""));
        whole.extend_from_slice(&framed(b"third"));
        let mut buffer = BytesMut::new();
        let mut payloads = Vec::new();
        for byte in whole {
            buffer.put_u8(byte);
            while let Some(payload) = read(&mut buffer, 100).expect("good frames") {
                payloads.push(payload);
            }
        }
        assert_eq!(payloads, [&b"first"[..], b"", b"third"]);
        assert!(buffer.is_empty());
    }

    #[test]
    fn a_flipped_bit_anywhere_is_never_taken_for_a_frame() {
        let good = framed(b"payload");
        for position in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[position / 8] ^= 1 << (position % 8);
            let read = read(&mut bad, 100);
            // A longer length waits for bytes that the next frame would supply; the checksum then
            // fails.
            assert!(matches!(read, Err(_) | Ok(None)), "bit {position}: {read:?}");
        }
    }

    #[test]
    fn a_frame_after_a_pause_reveals_a_wrong_length() {
        let is_evident = |pause_ms, later: &[u8]| {
            let (mut overrun, now) = (Overrun::default(), Instant::now());
            let first = &framed(&[1; 90])[..20];
            assert!(!overrun.is_evident(first, now));
            overrun.is_evident(&[first, later].concat(), now + Duration::from_millis(pause_ms))
        };
        assert!(is_evident(100, &framed(b"heartbeat")));
        assert!(!is_evident(0, &framed(b"part of a value")));
        assert!(!is_evident(100, &[0; 30]) && !is_evident(100, &[1; 30]), "a slow link");
    }

    #[test]
    fn what_is_too_long_is_refused_before_it_is_received() {
        let mut buffer = BytesMut::from(&b"GET / HTTP/1.1\r\n"[..]);
        let length = u32::from_le_bytes(*b"GET ") as usize;
        assert_eq!(read(&mut buffer, 100), Err(FrameError::TooLong { length, limit: 100 }));
        let mut none = BytesMut::new();
        let refused = write(&[0; 101], 100, &mut none);
        assert_eq!(refused, Err(FrameError::TooLong { length: 101, limit: 100 }));
        assert!(none.is_empty());
    }

    #[test]
    fn fuzz_peer_frames() {
        quorate_fuzz::fuzz(2, &[[framed(b"one"), framed(&[7; 40])].concat()], |input| {
            let (mut buffer, mut frames) = (BytesMut::new(), 0);
            let (mut overrun, mut now) = (Overrun::default(), Instant::now());
            for piece in input.chunks(11) {
                buffer.extend_from_slice(piece);
                while let Ok(Some(_)) =
                    read(&mut buffer, 1000).inspect_err(|_| overrun = Overrun::default())
                {
                    (overrun, frames) = (Overrun::default(), frames + 1);
                }
                now += Overrun::PAUSE_MIN;
                overrun.is_evident(&buffer, now);
            }
            frames > 1
        });
    }
}
