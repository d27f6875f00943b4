//! Messages and simple queries on an open connection.

use std::io;

use bytes::{Buf as _, BytesMut};
use pgwire::messages::cancel::CancelRequest;
use pgwire::messages::copy::CopyFail;
use pgwire::messages::data::{DataRow, FieldDescription};
use pgwire::messages::simplequery::Query;
use pgwire::messages::startup::BackendKeyData;
use pgwire::messages::{DecodeContext, Message as _, ProtocolVersion};
use quorate_net::socket::Socket;
use quorate_net::tls::Stream;
use quorate_net::url::Url;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::{Backend, ClientError, Frontend, Report};

const READ_BYTES: usize = 16 << 10;

/// The text of each field; `None` for NULL.
pub type Row = Vec<Option<String>>;

pub struct Connection {
    pub(crate) host: Url,
    stream: Stream,
    input: BytesMut,
    output: BytesMut,
    pub(crate) key: Option<BackendKeyData>,
    /// Whether the server has reported that `standard_conforming_strings` is off.
    pub has_string_escapes: bool,
}

/// The result of a statement.
#[derive(Debug, Default)]
pub struct Answer {
    /// Empty if the statement returns no rows.
    pub columns: Vec<FieldDescription>,
    /// Its rows. Each row of `COPY TO` has one field.
    pub rows: Vec<Row>,
    /// Such as `INSERT 0 1`.
    pub tag: String,
    pub notices: Vec<Report>,
}

/// Cancels the statement that a connection runs.
pub struct Canceller {
    host: Url,
    request: BytesMut,
}

impl Connection {
    pub(crate) fn new(host: Url, stream: Stream) -> Self {
        Self {
            host,
            stream,
            input: BytesMut::new(),
            output: BytesMut::new(),
            key: None,
            has_string_escapes: false,
        }
    }

    /// The host and port that have answered.
    pub fn address(&self) -> String {
        self.host.address().to_string()
    }

    /// Queues a message. Fails if it is too large.
    pub fn send(&mut self, message: &Frontend) -> Result<(), ClientError> {
        Ok(message.encode(&mut self.output)?)
    }

    pub async fn flush(&mut self) -> Result<(), ClientError> {
        self.stream.write_all_buf(&mut self.output).await?;
        Ok(self.stream.flush().await?)
    }

    /// Sends the queued messages, unless a message arrives first. A server that cannot get rid of its
    /// notices reads no more data of COPY.
    pub async fn flush_or_receive(&mut self) -> Result<Option<Backend>, ClientError> {
        let context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        let (mut reader, mut writer) = tokio::io::split(&mut self.stream);
        loop {
            if let Some(message) = Backend::decode(&mut self.input, &context)? {
                return Ok(Some(message));
            }
            self.input.reserve(READ_BYTES);
            let flush = async {
                writer.write_all_buf(&mut self.output).await?;
                writer.flush().await
            };
            tokio::select! {
                biased;
                count = reader.read_buf(&mut self.input) => if count? == 0 {
                    return Err(io::Error::other("the server has closed it").into());
                },
                flushed = flush => return Ok(flushed.map(|()| None)?),
            }
        }
    }

    /// Flushes, and returns the next message. Dropping the future loses nothing.
    pub async fn receive(&mut self) -> Result<Backend, ClientError> {
        // The server may have said why it closed the connection, so read even after an error.
        let flushed = self.flush().await;
        let context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        loop {
            if let Some(message) = Backend::decode(&mut self.input, &context)? {
                if let Backend::ParameterStatus(status) = &message
                    && status.name == "standard_conforming_strings"
                {
                    self.has_string_escapes = status.value == "off";
                }
                return Ok(message);
            }
            self.input.reserve(READ_BYTES);
            let count = match self.stream.read_buf(&mut self.input).await {
                // A killed server does not end its TLS session.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
                result => result?,
            };
            if count == 0 {
                return flushed.and(Err(io::Error::other("the server has closed it").into()));
            }
        }
    }

    /// Runs statements, and returns the whole result of the last.
    pub async fn query(&mut self, sql: &str) -> Result<Answer, ClientError> {
        self.send(&Frontend::Query(Query::new(sql.into())))?;
        self.answer().await
    }

    /// Reads until the server is ready for a query, and returns the last result.
    pub async fn answer(&mut self) -> Result<Answer, ClientError> {
        let (mut next, mut last) = (Answer::default(), Ok(Answer::default()));
        loop {
            match self.receive().await {
                Ok(Backend::RowDescription(description)) => next.columns = description.fields,
                Ok(Backend::DataRow(row)) => next.rows.push(fields_of(&row)?),
                Ok(Backend::CopyData(line)) => {
                    let line = line.data.strip_suffix(b"\n").unwrap_or(&line.data);
                    next.rows.push(vec![Some(String::from_utf8_lossy(line).into_owned())]);
                }
                Ok(Backend::CopyInResponse(_)) => {
                    self.send(&Frontend::CopyFail(CopyFail::new("the client has no data".into())))?;
                }
                Ok(Backend::NoticeResponse(notice)) => next.notices.push(Report(notice.fields)),
                Ok(Backend::CommandComplete(done)) => {
                    last = Ok(Answer { tag: done.tag, ..std::mem::take(&mut next) });
                }
                Ok(Backend::ErrorResponse(error)) => {
                    last = Err(ClientError::Server(Report(error.fields)));
                }
                Ok(Backend::ReadyForQuery(_)) => return last,
                Ok(_) => {}
                Err(error) => return last.and(Err(error)),
            }
        }
    }

    /// Fails if the server has sent no key.
    pub fn canceller(&self) -> Result<Canceller, ClientError> {
        let (key, mut request) = (self.key.as_ref().ok_or(ClientError::Protocol)?, BytesMut::new());
        CancelRequest::new(key.pid, key.secret_key.clone()).encode(&mut request)?;
        Ok(Canceller { host: self.host.clone(), request })
    }
}

impl Canceller {
    /// Returns once the server has handled the request.
    pub async fn cancel(&self) -> io::Result<()> {
        let mut socket = Socket::connect(&self.host).await?;
        socket.write_all(&self.request).await?;
        socket.read(&mut [0]).await.map(drop)
    }
}

/// Splits a row in the text format.
pub fn fields_of(row: &DataRow) -> Result<Row, ClientError> {
    let mut rest = &row.data[..];
    let mut field = || {
        let Ok(length) = usize::try_from(rest.try_get_i32().ok()?) else { return Some(None) };
        Some(Some(String::from_utf8_lossy(rest.split_off(..length)?).into_owned()))
    };
    (0..row.field_count).map(|_| field().ok_or(ClientError::Protocol)).collect()
}
