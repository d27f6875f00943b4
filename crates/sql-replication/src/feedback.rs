//! Reads a consumer's messages. Each kind has a fixed size, so their bytes may come in any pieces.

use bytes::{Buf as _, BytesMut};
use quorate_sql_store::{Lsn, StreamReply};
use quorate_sql_types::{Result, SqlError, SqlState};

const STATUS: u8 = b'r';
const STATUS_BYTES: usize = 34;
/// It concerns the queries of a physical standby.
const HOT_STANDBY: u8 = b'h';
const HOT_STANDBY_BYTES: usize = 25;

#[derive(Debug, PartialEq)]
pub(crate) struct Status {
    pub(crate) reply: StreamReply,
    pub(crate) wants_keepalive: bool,
}

/// `None` if more bytes are needed.
pub(crate) fn next_status(input: &mut BytesMut) -> Result<Option<Status>> {
    loop {
        match input.first() {
            Some(&STATUS) if input.len() >= STATUS_BYTES => {
                input.advance(1);
                let [written, flushed, applied] = [(); 3].map(|()| Lsn(input.get_u64()));
                let reply = StreamReply { written, flushed, applied, time: input.get_i64() };
                return Ok(Some(Status { reply, wants_keepalive: input.get_u8() != 0 }));
            }
            Some(&HOT_STANDBY) if input.len() >= HOT_STANDBY_BYTES => {
                input.advance(HOT_STANDBY_BYTES);
            }
            Some(&(STATUS | HOT_STANDBY)) | None => return Ok(None),
            Some(other) => {
                let message = format!("invalid standby message type {other}");
                return Err(SqlError::new(SqlState::PROTOCOL_VIOLATION, message));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzz_feedback() {
        let sample = [&[HOT_STANDBY; HOT_STANDBY_BYTES][..], &[STATUS; STATUS_BYTES]].concat();
        quorate_fuzz::fuzz(1, &[sample], |bytes| {
            let read = |piece_bytes| -> Result<_> {
                let (mut input, mut all) = (BytesMut::new(), Vec::new());
                for piece in bytes.chunks(piece_bytes) {
                    input.extend_from_slice(piece);
                    while let Some(status) = next_status(&mut input)? {
                        all.push(status);
                    }
                }
                Ok(all)
            };
            assert_eq!(read(1), read(usize::MAX));
            read(1).is_ok()
        });
    }
}
