//! What a session and its client say to each other: PostgreSQL's messages, without their encoding.

use std::pin::pin;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Either, select};
use quorate_sql_plan::ResultColumn;
use quorate_sql_schema::Pending;
use quorate_sql_store::Notification;
use quorate_sql_types::{Encoding, Notice, Oid, Result, SqlError, Type};

/// A message of the client. The empty name is the unnamed statement or portal.
#[derive(Debug)]
pub enum Request {
    /// Runs any number of statements.
    Query(String),
    /// Prepares a statement.
    Parse(Parse),
    /// Creates a portal.
    Bind(Bind),
    /// Asks for the types of parameters and results.
    Describe(Named),
    /// Runs or continues a portal.
    Execute {
        portal: String,
        /// The portal pauses after this many rows.
        rows_max: u64,
        /// Whether the next request is known to be `Sync`. A statement that is its whole transaction
        /// needs fewer messages between nodes.
        is_last: bool,
    },
    /// The usual way to run a prepared statement, in one step.
    Series(Series),
    /// Forgets a statement or a portal.
    Close(Named),
    /// Ends a series of the requests above, and commits it outside a transaction block.
    Sync,
    /// Calls a function without a statement. Like `Query`, it needs no `Sync`.
    FunctionCall(Box<FunctionCall>),
    /// A `Query` that could not be read.
    BadQuery(SqlError),
    /// Another request that could not be read.
    Bad(SqlError),
}

/// The arguments of a prepared statement.
#[derive(Debug, Default)]
pub struct Bind {
    pub portal: String,
    pub statement: String,
    /// `None` is NULL.
    pub parameters: Vec<Option<Bytes>>,
    pub parameter_formats: Formats,
    pub result_formats: Formats,
}

#[derive(Debug)]
pub struct FunctionCall {
    /// Its OID in `pg_proc`.
    pub function: Oid,
    /// They name no portal and no statement.
    pub arguments: Bind,
}

#[derive(Debug)]
pub struct Parse {
    pub name: String,
    /// At most one statement. The log shares it.
    pub text: Arc<String>,
    /// The types of its first parameters. Zero leaves a type to the server.
    pub types: Vec<Oid>,
}

/// Perhaps `Parse`, then `Bind` of the unnamed portal, perhaps `Describe`, and `Execute` of all its rows.
#[derive(Debug)]
pub struct Series {
    /// It prepares the statement that `bind` names.
    pub parse: Option<Box<Parse>>,
    /// The statement and its arguments.
    pub bind: Bind,
    pub describes: bool,
    /// As in [`Request::Execute`].
    pub is_last: bool,
}

impl Series {
    pub(crate) fn into_requests(self) -> impl Iterator<Item = Request> {
        let Self { parse, bind, describes, is_last } = self;
        let parse = parse.map(|parse| Request::Parse(*parse));
        let describe = describes.then(|| Request::Describe(Named::Portal(String::new())));
        let execute = Request::Execute { portal: String::new(), rows_max: u64::MAX, is_last };
        [parse, Some(Request::Bind(bind)), describe, Some(execute)].into_iter().flatten()
    }
}

/// An object of the session.
#[derive(Debug)]
pub enum Named {
    Statement(String),
    /// A portal or a cursor.
    Portal(String),
}

/// The form of a value, with the protocol's number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Text = 0,
    Binary = 1,
}

/// One format for each field, one for all, or none for text.
#[derive(Clone, Debug, Default)]
pub struct Formats(pub Vec<Format>);

impl Formats {
    pub fn of(&self, field: usize) -> Format {
        self.0.get(field).or(self.0.first()).copied().unwrap_or(Format::Text)
    }

    pub(crate) fn fit(&self, fields: usize) -> bool {
        self.0.len() <= 1 || self.0.len() == fields
    }
}

/// A message to the client.
#[derive(Clone, Copy)]
pub enum Response<'a> {
    /// Answers `Parse`.
    Parsed,
    /// Answers `Bind`.
    Bound,
    /// Answers `Close`.
    Closed,
    /// The types of a statement's parameters.
    Parameters(&'a [Type]),
    Columns(&'a [ResultColumn], &'a Formats),
    /// The statement returns no rows.
    NoColumns,
    /// A count of 16 bits, then each field after its length of 32 bits. NULL has the length -1.
    Row(&'a [u8]),
    /// Answers `FunctionCall` with one field, as in a row.
    FunctionResult(&'a [u8]),
    /// The portal has reached its limit of rows.
    Suspended,
    /// The statement has ended, with this tag.
    Complete(&'a str),
    /// The text had no statement.
    Empty,
    /// The client must now send rows with this many columns.
    CopyIn(Format, usize),
    /// Rows with this many columns follow.
    CopyOut(Format, usize),
    /// Both sides now send `CopyData`.
    CopyBoth,
    /// A row of COPY.
    CopyData(&'a [u8]),
    /// The beginning of such a message, and the number of bytes that must follow. Any other message
    /// before them ends the connection.
    CopyDataStart(&'a [u8], usize),
    /// The next of those bytes.
    CopyDataMore(&'a [u8]),
    /// The end of those rows.
    CopyDone,
    Notice(&'a Notice),
    /// A NOTIFY on one of the session's channels.
    Notification(&'a Notification),
    Error(&'a SqlError),
    /// A setting that drivers follow has changed.
    Setting {
        name: &'a str,
        value: &'a str,
    },
    /// The session waits for the next request.
    Ready(Status),
}

/// Where a session stands between requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Outside a transaction block.
    Idle,
    /// Inside one.
    InBlock,
    /// Inside a failed block.
    Failed,
}

/// The connection of a session. Dropping one of its futures loses no data.
pub trait Client: Send {
    /// Queues a message.
    fn send(&mut self, response: Response<'_>);

    /// Sets the encoding of the strings in later messages, both ways. The session itself converts
    /// parameters, rows and the data of COPY.
    fn set_encoding(&mut self, _: Encoding) {}

    /// Whether the queue is so long that the session must call `flush`.
    fn is_full(&self) -> bool;

    /// Waits until the client has taken the queue.
    fn flush(&mut self) -> Pending<'_, ()>;

    /// Waits until the client has gone, and returns the error for that.
    fn closed(&mut self) -> BoxFuture<'_, SqlError> {
        Box::pin(std::future::pending())
    }

    /// The next bytes for COPY FROM, or `None` at their end.
    fn copy_data(&mut self) -> Pending<'_, Option<Bytes>>;

    /// Like `copy_data`, but it also reads while the client does not take the queue. Returns no bytes
    /// once it has sent a queue.
    fn copy_both(&mut self) -> Pending<'_, Option<Bytes>> {
        Box::pin(async { Err(SqlError::unsupported("replication without a connection")) })
    }
}

/// Awaits the next row of a feed. If that takes time, the client first gets the earlier rows, and the
/// wait ends when the client leaves.
pub(crate) async fn await_feed<T>(
    next: impl Future<Output = Result<T>>,
    client: &mut dyn Client,
) -> Result<T> {
    let mut next = pin!(next);
    if let Some(result) = next.as_mut().now_or_never() {
        return result;
    }
    client.flush().await?;
    match select(next, client.closed()).await {
        Either::Left((result, _)) => result,
        Either::Right((error, _)) => Err(error),
    }
}
