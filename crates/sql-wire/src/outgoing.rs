//! Encodes the server's messages.

use bytes::{BufMut as _, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::copy::{CopyBothResponse, CopyDone, CopyInResponse, CopyOutResponse};
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    BindComplete, CloseComplete, ParseComplete, PortalSuspended,
};
use pgwire::messages::response::{EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use quorate_sql_session::{CHANGED_RESULT_TYPE, Formats, Response, ResultColumn, Status};
use quorate_sql_types::{Encoding, SqlError, SqlState};

/// Errors quote their input, which can be very long.
const FIELD_BYTES_MAX: usize = 8 << 10;
/// The letters of the two kinds of reports.
const ERROR: u8 = b'E';
const NOTICE: u8 = b'N';

#[derive(Default)]
pub(crate) struct Output {
    pub(crate) queue: BytesMut,
    pub(crate) encoding: Encoding,
    /// The bytes that the last message still lacks.
    owed_bytes: usize,
    /// Another message was due before those. The client would take it for a part of the last one, so
    /// the connection must end without it.
    pub(crate) is_cut_short: bool,
}

impl Output {
    pub(crate) fn push(&mut self, message: &impl Message) {
        message.encode(&mut self.queue).expect("our limits are below the library's");
    }

    pub(crate) fn respond(&mut self, response: Response<'_>) {
        self.is_cut_short |= self.owed_bytes > 0 && !matches!(response, Response::CopyDataMore(_));
        match response {
            _ if self.is_cut_short => {}
            Response::Parsed => self.push(&ParseComplete::new()),
            Response::Bound => self.push(&BindComplete::new()),
            Response::Closed => self.push(&CloseComplete::new()),
            Response::Parameters(types) => {
                self.push(&ParameterDescription::new(types.iter().map(|ty| ty.oid()).collect()));
            }
            Response::Columns(columns, formats) => self.columns(columns, formats),
            Response::NoColumns => self.push(&NoData::new()),
            Response::Row(row) => self.frame(b'D', &[row]),
            Response::FunctionResult(field) => self.frame(b'V', &[field]),
            Response::Suspended => self.push(&PortalSuspended::new()),
            Response::Complete(tag) => self.frame(b'C', &[tag.as_bytes(), &[0]]),
            Response::Empty => self.push(&EmptyQueryResponse::new()),
            Response::CopyIn(format, count) => {
                self.push(&CopyInResponse::new(
                    format as i8,
                    count as i16,
                    vec![format as i16; count],
                ));
            }
            Response::CopyOut(format, count) => {
                self.push(&CopyOutResponse::new(
                    format as i8,
                    count as i16,
                    vec![format as i16; count],
                ));
            }
            Response::CopyBoth => self.push(&CopyBothResponse::new(0, 0, Vec::new())),
            Response::CopyData(data) => self.frame(b'd', &[data]),
            Response::CopyDataStart(start, bytes_after) => {
                self.queue.put_u8(b'd');
                self.queue.put_u32((4 + start.len() + bytes_after) as u32);
                self.queue.extend_from_slice(start);
                self.owed_bytes = bytes_after;
            }
            Response::CopyDataMore(part) => {
                self.queue.extend_from_slice(part);
                self.owed_bytes -= part.len();
            }
            Response::CopyDone => self.push(&CopyDone::new()),
            Response::Notice(notice) => {
                self.report(NOTICE, notice.severity.as_str(), &notice.report);
            }
            Response::Notification(notification) => {
                let sender = notification.process_id;
                self.notification(sender, &notification.channel, &notification.payload);
            }
            Response::Error(error) => self.error(error),
            Response::Setting { name, value } => {
                let value = self.encoding.encode_lossy(value);
                self.frame(b'S', &[name.as_bytes(), &[0], &value, &[0]]);
            }
            Response::Ready(status) => self.push(&ReadyForQuery::new(match status {
                Status::Idle => TransactionStatus::Idle,
                Status::InBlock => TransactionStatus::Transaction,
                Status::Failed => TransactionStatus::Error,
            })),
        }
    }

    /// The last message of a connection.
    pub(crate) fn fatal(&mut self, error: &SqlError) {
        if self.owed_bytes == 0 {
            self.report(ERROR, "FATAL", error);
        }
    }

    /// As in PostgreSQL, an error that the client's encoding cannot spell gives way to 22P05.
    fn error(&mut self, error: &SqlError) {
        let fields = fields("ERROR", error);
        let refusal = fields.iter().find_map(|(_, text)| self.encoding.encode(text).err());
        self.report(ERROR, "ERROR", refusal.as_ref().unwrap_or(error));
    }

    fn report(&mut self, letter: u8, severity: &str, error: &SqlError) {
        let mut body = Vec::new();
        for (code, text) in fields(severity, error) {
            body.push(code);
            body.extend_from_slice(&self.encoding.encode_lossy(&text));
            body.push(0);
        }
        self.frame(letter, &[&body, &[0]]);
    }

    /// The session has checked that the encoding can spell the texts.
    fn notification(&mut self, sender: i32, channel: &str, payload: &str) {
        let [channel, payload] = [channel, payload].map(|text| self.encoding.encode_lossy(text));
        self.frame(b'A', &[&sender.to_be_bytes(), &channel, &[0], &payload, &[0]]);
    }

    /// The session has checked that the encoding can spell the names.
    fn columns(&mut self, columns: &[ResultColumn], formats: &Formats) {
        const BYTES_PER_COLUMN: usize = 32;
        let mut body = Vec::with_capacity(BYTES_PER_COLUMN * columns.len());
        for (place, ResultColumn { name, ty, typmod, origin, .. }) in columns.iter().enumerate() {
            body.put_slice(&self.encoding.encode_lossy(name));
            body.put_u8(0);
            body.put_u32(origin.map_or(0, |origin| origin.table));
            body.put_i16(origin.map_or(0, |origin| origin.column));
            body.put_u32(ty.oid());
            body.put_i16(ty.length());
            body.put_i32(typmod.0);
            body.put_i16(formats.of(place) as i16);
        }
        self.frame(b'T', &[&(columns.len() as u16).to_be_bytes(), &body]);
    }

    /// For borrowed content, which the library's messages would have to own.
    fn frame(&mut self, letter: u8, parts: &[&[u8]]) {
        self.queue.put_u8(letter);
        self.queue.put_u32(4 + parts.iter().map(|part| part.len() as u32).sum::<u32>());
        parts.iter().for_each(|part| self.queue.extend_from_slice(part));
    }
}

/// The function of PostgreSQL that raises this error, if drivers test for it before they prepare a
/// statement again.
fn routine(error: &SqlError) -> Option<&'static str> {
    match error.code {
        SqlState::FEATURE_NOT_SUPPORTED if error.message == CHANGED_RESULT_TYPE => {
            Some("RevalidateCachedQuery")
        }
        SqlState::INVALID_SQL_STATEMENT_NAME => Some("FetchPreparedStatement"),
        SqlState::DATATYPE_MISMATCH if error.message.contains(" but expression is of type ") => {
            Some("transformAssignedExpr")
        }
        _ => None,
    }
}

fn fields(severity: &str, error: &SqlError) -> Vec<(u8, String)> {
    let position = error.position.map(|position| position.to_string());
    let fields = [
        (b'S', Some(severity)),
        (b'V', Some(severity)),
        (b'C', Some(error.code.as_str())),
        (b'M', Some(error.message.as_str())),
        (b'D', error.detail.as_deref()),
        (b'H', error.hint.as_deref()),
        (if error.internal_query.is_some() { b'p' } else { b'P' }, position.as_deref()),
        (b'q', error.internal_query.as_deref()),
        (b'W', error.context.as_deref()),
        (b's', error.schema.as_deref()),
        (b't', error.table.as_deref()),
        (b'c', error.column.as_deref()),
        (b'd', error.datatype.as_deref()),
        (b'n', error.constraint.as_deref()),
        (b'R', routine(error)),
    ];
    let bounded =
        |text: &str| text[..text.floor_char_boundary(FIELD_BYTES_MAX)].replace('\0', "\\0");
    fields.into_iter().filter_map(|(letter, text)| Some((letter, bounded(text?)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_error_lands_within_a_long_message() {
        let mut output = Output::default();
        output.respond(Response::CopyDataStart(b"a", 2));
        output.respond(Response::CopyDataMore(b"bc"));
        output.respond(Response::CopyDataStart(b"d", 2));
        let error = SqlError::internal("an interruption");
        output.respond(Response::Error(&error));
        output.fatal(&error);
        assert_eq!(&output.queue[..], b"d\0\0\0\x07abcd\0\0\0\x07d");
        assert!(output.is_cut_short);
    }
}
