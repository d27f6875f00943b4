//! Splits a client's bytes into messages, and decodes them.

use bytes::{Buf as _, Bytes, BytesMut};
use pgwire::messages::copy::CopyFail;
use pgwire::messages::extendedquery::{self, Close, Describe, Execute, Parse};
use pgwire::messages::simplequery::Query;
use pgwire::messages::{DecodeContext, Message};
use quorate_sql::{Bind, Format, Formats, Named, Request};
use quorate_sql_types::text::from_utf8;
use quorate_sql_types::{Encoding, Result, SqlError, SqlState, truncate_name};

use crate::violation;

/// A letter, and a length that counts itself.
const HEADER_BYTES: usize = 5;
const SYNC: &[u8] = b"S\0\0\0\x04";

#[derive(Debug)]
pub(crate) enum Incoming {
    Request(Request),
    Flush,
    /// Any part of such a message, so that it needs no limit.
    CopyData(Bytes),
    CopyDone,
    CopyFail(String),
    Password(BytesMut),
    Terminate,
}

pub(crate) struct Input {
    pub(crate) buffer: BytesMut,
    pub(crate) message_bytes_max: usize,
    pub(crate) encoding: Encoding,
    /// What remains of a `CopyData`.
    copying_bytes: usize,
    /// What remains of a refused message.
    skipping_bytes: usize,
}

impl Input {
    pub(crate) fn new(message_bytes_max: usize) -> Self {
        Self {
            buffer: BytesMut::new(),
            message_bytes_max,
            encoding: Encoding::Utf8,
            copying_bytes: 0,
            skipping_bytes: 0,
        }
    }

    /// The length of the next body, once its header has arrived.
    pub(crate) fn announced_bytes(&self) -> Option<usize> {
        let length = self.buffer.get(1..HEADER_BYTES)?.get_u32();
        Some(length.wrapping_sub(4) as usize)
    }

    /// `None` if more bytes are needed. After an error, the borders of messages are lost.
    pub(crate) fn next(&mut self) -> Result<Option<Incoming>> {
        let skipped = self.skipping_bytes.min(self.buffer.len());
        self.buffer.advance(skipped);
        self.skipping_bytes -= skipped;
        if self.copying_bytes > 0 && !self.buffer.is_empty() {
            return Ok(Some(self.copy_data()));
        }
        let Some(length) = self.announced_bytes() else { return Ok(None) };
        let letter = self.buffer[0];
        if !b"QPBDECSHFXdcfp".contains(&letter) || length > i32::MAX as usize {
            return Err(violation(format_args!(
                "invalid frontend message type {letter} or length"
            )));
        }
        if letter == b'd' {
            self.buffer.advance(HEADER_BYTES);
            self.copying_bytes = length;
            return Ok(Some(self.copy_data()));
        }
        if length > self.message_bytes_max {
            let message = format!(
                "a message has {length} bytes, but the limit is {}",
                self.message_bytes_max
            );
            let error = SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message);
            let hint = "Send smaller batches, use COPY, or raise the node's --memory.";
            return Ok(Some(self.refuse(error.with_hint(hint))));
        }
        if self.buffer.len() < HEADER_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(HEADER_BYTES);
        let body = self.buffer.split_to(length);
        Ok(Some(self.decode(letter, body).unwrap_or_else(|error| failed(letter, error))))
    }

    /// Fails the announced message, and skips its bytes as they arrive.
    pub(crate) fn refuse(&mut self, error: SqlError) -> Incoming {
        self.skipping_bytes = HEADER_BYTES + self.announced_bytes().expect("it has a header");
        failed(self.buffer[0], error)
    }

    fn copy_data(&mut self) -> Incoming {
        let data = self.buffer.split_to(self.copying_bytes.min(self.buffer.len()));
        self.copying_bytes -= data.len();
        Incoming::CopyData(data.freeze())
    }

    /// Like [`read`], for strings in the client's encoding.
    fn read<T: Message>(&self, body: BytesMut, strings: usize) -> Result<T> {
        if !self.encoding.needs_conversion() {
            return read(body, strings);
        }
        let (mut converted, mut rest) = (BytesMut::with_capacity(body.len()), &body[..]);
        for _ in 0..strings {
            let Some(end) = rest.iter().position(|&byte| byte == 0) else { break };
            converted.extend_from_slice(self.encoding.decode(&rest[..end])?.as_bytes());
            converted.extend_from_slice(&[0]);
            rest = &rest[end + 1..];
        }
        converted.extend_from_slice(rest);
        read(converted, strings)
    }

    fn decode(&self, letter: u8, body: BytesMut) -> Result<Incoming> {
        Ok(Incoming::Request(match letter {
            b'Q' => Request::Query(self.read::<Query>(body, 1)?.query),
            b'P' => {
                let parse: Parse = self.read(body, 2)?;
                Request::Parse { name: name(parse.name), text: parse.query, types: parse.type_oids }
            }
            b'B' => {
                let bind: extendedquery::Bind = self.read(body, 2)?;
                Request::Bind(Bind {
                    portal: name(bind.portal_name),
                    statement: name(bind.statement_name),
                    parameters: bind.parameters,
                    parameter_formats: formats(&bind.parameter_format_codes)?,
                    result_formats: formats(&bind.result_column_format_codes)?,
                })
            }
            b'D' => Request::Describe(
                self.read(body, 1).and_then(|it: Describe| named(it.target_type, it.name))?,
            ),
            b'C' => Request::Close(
                self.read(body, 1).and_then(|it: Close| named(it.target_type, it.name))?,
            ),
            b'E' => {
                let execute: Execute = self.read(body, 1)?;
                let rows_max = u64::try_from(execute.max_rows).ok().filter(|&rows| rows > 0);
                Request::Execute {
                    portal: name(execute.name),
                    rows_max: rows_max.unwrap_or(u64::MAX),
                    is_last: self.buffer.starts_with(SYNC),
                }
            }
            b'S' => Request::Sync,
            b'H' => return Ok(Incoming::Flush),
            b'X' => return Ok(Incoming::Terminate),
            b'c' => return Ok(Incoming::CopyDone),
            b'f' => return Ok(Incoming::CopyFail(self.read::<CopyFail>(body, 1)?.message)),
            b'p' => return Ok(Incoming::Password(body)),
            _ => return Err(SqlError::unsupported("a function call outside a statement")),
        }))
    }
}

fn failed(letter: u8, error: SqlError) -> Incoming {
    let expects_ready = b"QFS".contains(&letter);
    Incoming::Request(if expects_ready { Request::BadQuery(error) } else { Request::Bad(error) })
}

/// Decodes a body that begins with this many strings. The library would replace invalid UTF-8, and
/// ignore what follows a zero byte. Either would run another statement than the client meant.
pub(crate) fn read<T: Message>(mut body: BytesMut, strings: usize) -> Result<T> {
    let mut parts = body.splitn(strings + 1, |&byte| byte == 0);
    parts.by_ref().take(strings).try_for_each(|string| from_utf8(string).map(drop))?;
    let (has_strings, length) = (parts.next().is_some(), 4 + body.len());
    match T::decode_body(&mut body, length, &DecodeContext::default()) {
        Ok(message) if has_strings && body.is_empty() => Ok(message),
        _ => Err(violation("invalid message format")),
    }
}

fn name(name: Option<String>) -> String {
    let mut name = name.unwrap_or_default();
    name.truncate(truncate_name(&name).len());
    name.shrink_to_fit();
    name
}

fn named(kind: u8, given: Option<String>) -> Result<Named> {
    match kind {
        b'S' => Ok(Named::Statement(name(given))),
        b'P' => Ok(Named::Portal(name(given))),
        _ => Err(violation(format_args!("invalid message subtype {kind}"))),
    }
}

fn formats(codes: &[i16]) -> Result<Formats> {
    let format = |code: &i16| match code {
        0 => Ok(Format::Text),
        1 => Ok(Format::Binary),
        _ => Err(SqlError::invalid_parameter(format!("unsupported format code: {code}"))),
    };
    // Most clients say "text", which needs no allocation.
    let codes = if codes == [0] { &[] } else { codes };
    codes.iter().map(format).collect::<Result<_>>().map(Formats)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(letter: u8, body: &[u8]) -> Vec<u8> {
        [&[letter], &(4 + body.len() as u32).to_be_bytes()[..], body].concat()
    }

    /// Describes the messages, regardless of how the bytes were cut.
    fn describe(bytes: &[u8], piece_bytes: usize) -> Result<String> {
        let (mut input, mut text) = (Input::new(64), String::new());
        for piece in bytes.chunks(piece_bytes) {
            input.buffer.extend_from_slice(piece);
            while let Some(incoming) = input.next()? {
                text += &match incoming {
                    Incoming::CopyData(data) => data.escape_ascii().to_string(),
                    Incoming::Request(Request::Execute { portal, .. }) => portal,
                    Incoming::Request(Request::BadQuery(error)) => error.code.to_string(),
                    other => format!("{other:?}"),
                };
            }
        }
        Ok(text)
    }

    #[test]
    fn a_query_is_never_altered() {
        for (body, code) in [
            (&b"SELECT '\xe9'\0"[..], "22021"),
            (b"DELETE FROM t\0 WHERE false\0", "08P01"),
            (b"SELECT 1", "08P01"),
            (&[b' '; 65], "54000"),
        ] {
            let bytes = [message(b'Q', body), message(b'H', b"")].concat();
            assert_eq!(describe(&bytes, 7).unwrap(), format!("{code}Flush"));
        }
    }

    #[test]
    fn fuzz_messages() {
        let sample = [
            message(b'Q', b"SELECT 1\0"),
            message(b'P', b"s\0SELECT $1\0\0\x01\0\0\0\x17"),
            message(b'B', b"p\0s\0\0\x01\0\x01\0\x01\0\0\0\x01x\0\0"),
            message(b'D', b"Pp\0"),
            message(b'E', b"p\0\0\0\0\x02"),
            message(b'C', b"Ss\0"),
            message(b'd', b"1\t2\n"),
            message(b'f', b"no\0"),
            SYNC.to_vec(),
        ];
        quorate_fuzz::fuzz(2, &[sample.concat()], |bytes| {
            let whole = describe(bytes, usize::MAX);
            assert_eq!(describe(bytes, 1), whole);
            whole.is_ok()
        });
    }
}
