//! Encodes the server's messages.

use bytes::{BufMut as _, BytesMut};
use pgwire::messages::Message;
use pgwire::messages::copy::{CopyBothResponse, CopyDone, CopyInResponse, CopyOutResponse};
use pgwire::messages::data::{FieldDescription, NoData, ParameterDescription, RowDescription};
use pgwire::messages::extendedquery::{
    BindComplete, CloseComplete, ParseComplete, PortalSuspended,
};
use pgwire::messages::response::{
    EmptyQueryResponse, ErrorResponse, NoticeResponse, ReadyForQuery, TransactionStatus,
};
use quorate_sql::{CHANGED_RESULT_TYPE, Format, Response, ResultColumn, Status};
use quorate_sql_types::{SqlError, SqlState};

/// Errors quote their input, which can be very long.
const FIELD_BYTES_MAX: usize = 8 << 10;

#[derive(Default)]
pub(crate) struct Output(pub(crate) BytesMut);

impl Output {
    pub(crate) fn push(&mut self, message: &impl Message) {
        message.encode(&mut self.0).expect("our limits are below the library's");
    }

    pub(crate) fn respond(&mut self, response: Response<'_>) {
        match response {
            Response::Parsed => self.push(&ParseComplete::new()),
            Response::Bound => self.push(&BindComplete::new()),
            Response::Closed => self.push(&CloseComplete::new()),
            Response::Parameters(types) => {
                self.push(&ParameterDescription::new(types.iter().map(|ty| ty.oid()).collect()));
            }
            Response::Columns(columns, formats) => {
                let fields = columns.iter().enumerate().map(|(at, it)| field(it, formats.of(at)));
                self.push(&RowDescription::new(fields.collect()));
            }
            Response::NoColumns => self.push(&NoData::new()),
            Response::Row(row) => self.frame(b'D', &[row]),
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
            Response::CopyDone => self.push(&CopyDone::new()),
            Response::Notice(notice) => {
                self.push(&NoticeResponse::new(report(notice.severity.as_str(), &notice.report)));
            }
            Response::Notification(it) => {
                let (channel, payload) = (it.channel.as_bytes(), it.payload.as_bytes());
                self.frame(b'A', &[&it.process_id.to_be_bytes(), channel, &[0], payload, &[0]]);
            }
            Response::Error(error) => self.push(&ErrorResponse::new(report("ERROR", error))),
            Response::Setting { name, value } => {
                self.frame(b'S', &[name.as_bytes(), &[0], value.as_bytes(), &[0]]);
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
        self.push(&ErrorResponse::new(report("FATAL", error)));
    }

    /// For borrowed content, which the library's messages would have to own.
    fn frame(&mut self, letter: u8, parts: &[&[u8]]) {
        self.0.put_u8(letter);
        self.0.put_u32(4 + parts.iter().map(|part| part.len() as u32).sum::<u32>());
        parts.iter().for_each(|part| self.0.extend_from_slice(part));
    }
}

fn field(column: &ResultColumn, format: Format) -> FieldDescription {
    let (table, number) = column.origin.map_or((0, 0), |origin| (origin.table, origin.column));
    let ResultColumn { name, ty, typmod, .. } = column;
    FieldDescription::new(
        name.clone(),
        table.cast_signed(),
        number,
        ty.oid(),
        ty.length(),
        typmod.0,
        format as i16,
    )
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

fn report(severity: &str, error: &SqlError) -> Vec<(u8, String)> {
    let position = error.position.map(|position| position.to_string());
    let fields = [
        (b'S', Some(severity)),
        (b'V', Some(severity)),
        (b'C', Some(error.code.as_str())),
        (b'M', Some(error.message.as_str())),
        (b'D', error.detail.as_deref()),
        (b'H', error.hint.as_deref()),
        (b'P', position.as_deref()),
        (b'W', error.context.as_deref()),
        (b's', error.schema.as_deref()),
        (b't', error.table.as_deref()),
        (b'c', error.column.as_deref()),
        (b'n', error.constraint.as_deref()),
        (b'R', routine(error)),
    ];
    let bounded =
        |text: &str| text[..text.floor_char_boundary(FIELD_BYTES_MAX)].replace('\0', "\\0");
    fields.into_iter().filter_map(|(letter, text)| Some((letter, bounded(text?)))).collect()
}
