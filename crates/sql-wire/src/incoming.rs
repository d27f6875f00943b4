//! Splits a client's bytes into messages, and decodes them.

use bytes::{Buf as _, Bytes, BytesMut};
use pgwire::messages::{DecodeContext, Message};
use quorate_sql_session::{Bind, Formats, FunctionCall, Named, Parse, Request, Series};
use quorate_sql_types::text::from_utf8;
use quorate_sql_types::{Encoding, Result, SqlError, SqlState};

use crate::connection::SMALL_BYTES_MAX;
use crate::fields::{Fields, malformed};
use crate::violation;

/// A letter, and a length that counts itself.
const HEADER_BYTES: usize = 5;
const SYNC: &[u8] = b"S\0\0\0\x04";
/// These concern the unnamed portal, and all its rows.
const DESCRIBE: &[u8] = b"D\0\0\0\x06P\0";
const EXECUTE: &[u8] = b"E\0\0\0\x09\0\0\0\0\0";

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
        let end = HEADER_BYTES + length;
        let decoded = if letter == b'B' {
            // The parameters share the buffer.
            let message = self.buffer.split_to(end).freeze();
            self.bind(&message).map(|bind| Incoming::Request(Request::Bind(bind)))
        } else {
            let decoded = self.decode(letter, end);
            self.buffer.advance(end);
            decoded
        };
        Ok(Some(decoded.unwrap_or_else(|error| failed(letter, error))))
    }

    /// Joins a Bind with the messages that run its portal, if they have arrived.
    pub(crate) fn complete_series(&mut self, bind: Bind) -> Request {
        let after_describe = self.buffer.strip_prefix(DESCRIBE);
        let after_execute = after_describe.unwrap_or(&self.buffer).strip_prefix(EXECUTE);
        let Some(rest) = after_execute.filter(|_| bind.portal.is_empty()) else {
            return Request::Bind(bind);
        };
        let (describes, is_last) = (after_describe.is_some(), rest.starts_with(SYNC));
        self.buffer.advance(self.buffer.len() - rest.len());
        Request::Series(Series { parse: None, bind, describes, is_last })
    }

    /// Joins a Parse with a whole series that runs its statement, if that has arrived.
    pub(crate) fn complete_parse(&mut self, parse: Parse) -> Request {
        let Some((bind, end)) = self.peek_series().filter(|(bind, _)| bind.statement == parse.name)
        else {
            return Request::Parse(parse);
        };
        self.buffer.advance(end);
        let Request::Series(series) = self.complete_series(bind) else {
            unreachable!("its Execute has arrived")
        };
        Request::Series(Series { parse: Some(parse.into()), ..series })
    }

    /// The first message and its end, if it is a small, valid Bind that begins a whole series.
    fn peek_series(&self) -> Option<(Bind, usize)> {
        let bytes_max = SMALL_BYTES_MAX.min(self.message_bytes_max);
        let length = self
            .announced_bytes()
            .filter(|length| self.buffer[0] == b'B' && *length <= bytes_max)?;
        let (message, rest) = self.buffer.split_at_checked(HEADER_BYTES + length)?;
        rest.strip_prefix(DESCRIBE).unwrap_or(rest).strip_prefix(EXECUTE)?;
        let bind = self.bind(&Bytes::copy_from_slice(message)).ok()?;
        bind.portal.is_empty().then_some((bind, message.len()))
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

    fn bind(&self, message: &Bytes) -> Result<Bind> {
        let mut fields = Fields { rest: &message[HEADER_BYTES..], encoding: self.encoding };
        let bind = Bind {
            portal: fields.name()?,
            statement: fields.name()?,
            parameter_formats: fields.formats()?,
            parameters: fields
                .list(|list| Ok(list.value()?.map(|value| message.slice_ref(value))))?,
            result_formats: fields.formats()?,
        };
        fields.end().map(|()| bind)
    }

    /// Decodes the first message of the buffer, which ends at `end`.
    fn decode(&self, letter: u8, end: usize) -> Result<Incoming> {
        let mut fields = Fields { rest: &self.buffer[HEADER_BYTES..end], encoding: self.encoding };
        let request = match letter {
            b'Q' => Request::Query(fields.text()?),
            b'P' => Request::Parse(Parse {
                name: fields.name()?,
                text: fields.text()?.into(),
                types: fields.list(|list| list.bytes().map(u32::from_be_bytes))?,
            }),
            b'D' => Request::Describe(named(&mut fields)?),
            b'C' => Request::Close(named(&mut fields)?),
            b'E' => {
                let (portal, rows_max) = (fields.name()?, i32::from_be_bytes(fields.bytes()?));
                let rows_max = u64::try_from(rows_max).ok().filter(|&rows| rows > 0);
                let is_last = self.buffer[end..].starts_with(SYNC);
                Request::Execute { portal, rows_max: rows_max.unwrap_or(u64::MAX), is_last }
            }
            b'S' => return Ok(Incoming::Request(Request::Sync)),
            b'H' => return Ok(Incoming::Flush),
            b'X' => return Ok(Incoming::Terminate),
            b'c' => return Ok(Incoming::CopyDone),
            b'f' => {
                let reason = fields.text()?;
                return fields.end().map(|()| Incoming::CopyFail(reason));
            }
            b'p' => return Ok(Incoming::Password(fields.rest.into())),
            _ => Request::FunctionCall(function_call(&mut fields)?.into()),
        };
        fields.end().map(|()| Incoming::Request(request))
    }
}

fn failed(letter: u8, error: SqlError) -> Incoming {
    let expects_ready = b"QFS".contains(&letter);
    Incoming::Request(if expects_ready { Request::BadQuery(error) } else { Request::Bad(error) })
}

/// Decodes a message of the login that begins with this many strings. The library would replace invalid UTF-8, and
/// ignore what follows a zero byte. Either would log in another user than the client meant.
pub(crate) fn read<T: Message>(mut body: BytesMut, strings: usize) -> Result<T> {
    let mut parts = body.splitn(strings + 1, |&byte| byte == 0);
    parts.by_ref().take(strings).try_for_each(|string| from_utf8(string).map(drop))?;
    let (has_strings, length) = (parts.next().is_some(), 4 + body.len());
    match T::decode_body(&mut body, length, &DecodeContext::default()) {
        Ok(message) if has_strings && body.is_empty() => Ok(message),
        _ => Err(malformed()),
    }
}

fn function_call(fields: &mut Fields<'_>) -> Result<FunctionCall> {
    let function = u32::from_be_bytes(fields.bytes()?);
    let arguments = Bind {
        parameter_formats: fields.formats()?,
        parameters: fields.list(|list| Ok(list.value()?.map(Bytes::copy_from_slice)))?,
        result_formats: Formats(vec![fields.format()?]),
        ..Bind::default()
    };
    Ok(FunctionCall { function, arguments })
}

fn named(fields: &mut Fields<'_>) -> Result<Named> {
    match fields.bytes()? {
        [b'S'] => fields.name().map(Named::Statement),
        [b'P'] => fields.name().map(Named::Portal),
        [kind] => Err(violation(format_args!("invalid message subtype {kind}"))),
    }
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
    fn only_the_length_minus_one_means_null() {
        for (length, outcome) in [(-1_i32, "[None]"), (-2, "invalid message format")] {
            let body = [&b"\0\0\0\0\0\x01"[..], &length.to_be_bytes(), b"\0\0"].concat();
            let decoded = describe(&message(b'B', &body), usize::MAX).unwrap();
            assert!(decoded.contains(outcome), "{decoded}");
        }
    }

    #[test]
    fn a_bind_takes_only_the_messages_that_run_its_whole_unnamed_portal() {
        let limited = message(b'E', b"\0\0\0\0\x02");
        for (portal, following, expected, bytes_left) in [
            ("", [DESCRIBE, EXECUTE, SYNC].concat(), Some((true, true)), SYNC.len()),
            ("", EXECUTE.to_vec(), Some((false, false)), 0),
            ("", [DESCRIBE, &limited].concat(), None, DESCRIBE.len() + limited.len()),
            ("", EXECUTE[..9].to_vec(), None, 9),
            ("p", EXECUTE.to_vec(), None, EXECUTE.len()),
        ] {
            let mut input = Input::new(64);
            input.buffer.extend_from_slice(&following);
            let joined =
                match input.complete_series(Bind { portal: portal.into(), ..Bind::default() }) {
                    Request::Series(series) => Some((series.describes, series.is_last)),
                    _ => None,
                };
            assert_eq!((joined, input.buffer.len()), (expected, bytes_left));
        }
    }

    #[test]
    fn a_parse_takes_only_a_whole_and_valid_series_for_its_statement() {
        let bind = |names: &str| message(b'B', format!("{names}\0\0\0\0\0\0").as_bytes());
        for (following, joins) in [
            ([&bind("\0s\0"), DESCRIBE, EXECUTE].concat(), true),
            ([&bind("\0s\0"), DESCRIBE].concat(), false),
            ([&bind("\0other\0"), EXECUTE].concat(), false),
            ([&bind("p\0s\0"), EXECUTE].concat(), false),
            ([&bind("\0s\0\0"), EXECUTE].concat(), false),
        ] {
            let mut input = Input::new(64);
            input.buffer.extend_from_slice(&following);
            let parse = Parse { name: "s".into(), text: String::new().into(), types: Vec::new() };
            let is_series = matches!(input.complete_parse(parse), Request::Series(_));
            let bytes_left = if joins { 0 } else { following.len() };
            assert_eq!((is_series, input.buffer.len()), (joins, bytes_left));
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
            message(b'F', b"\0\0\x03\xb9\0\x01\0\x01\0\x01\0\0\0\x04\0\0\0\0\0\x01"),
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
