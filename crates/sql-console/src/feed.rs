//! Runs `quorate.feed` in a session of the user's role, and sends each row as a line of JSON.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use quorate_sql_session::{Cause, Client, Pending, Request, Response, Service};
use quorate_sql_types::text::from_utf8;
use quorate_sql_types::{SqlError, quote_literal};
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::Peer;
use crate::logins::Ticket;
use crate::query::{fields, open_session, report, shortened};
use crate::reply::{self, Refusal, Reply};

/// The feed waits for the browser once its lines have this size.
const QUEUE_BYTES_MAX: usize = 32 << 10;

/// An empty text stands for the default.
#[derive(Deserialize)]
pub(crate) struct Wish {
    database: String,
    tables: String,
    filter: String,
    #[serde(default)]
    after: String,
    initial: bool,
}

impl Wish {
    /// The progress rows show the page that the node lives.
    fn request(&self) -> Request {
        let [tables, after, filter] = [&self.tables, &self.after, &self.filter]
            .map(|text| if text.trim().is_empty() { "NULL".into() } else { quote_literal(text) });
        let text = format!(
            "BEGIN ISOLATION LEVEL READ COMMITTED; SET statement_timeout = 0; \
             SET transaction_timeout = 0; SET quorate.max_staleness = 0; \
             SELECT * FROM quorate.feed({tables}, after => {after}, filter => {filter}, \
             initial => {}, progress => '1 s', placeholders => true)",
            self.initial
        );
        from_utf8(text.as_bytes()).map_or_else(Request::BadQuery, |it| Request::Query(it.into()))
    }
}

struct Lines {
    service: Arc<Service>,
    ticket: Arc<Ticket>,
    queue: String,
    body: mpsc::Sender<Bytes>,
    _place: OwnedSemaphorePermit,
}

pub(crate) async fn open(
    service: Arc<Service>,
    ticket: Arc<Ticket>,
    wish: Wish,
    peer: Peer,
    place: OwnedSemaphorePermit,
) -> Result<Reply, Refusal> {
    let request = wish.request();
    let session = open_session(&service, &ticket, wish.database, peer, &[]).await?;
    let (body, mut parts) = mpsc::channel(1);
    let mut lines = Lines { service, ticket, queue: String::new(), body, _place: place };
    let work = async move {
        if let Err(error) = async { Box::pin(session?.handle(request, &mut lines)).await }.await {
            lines.send(Response::Error(&error));
        }
        // After a logout, the page connects again and learns the reason.
        let _ = lines.flush().await;
    };
    let work = stream::once(work).flat_map(|()| stream::empty());
    let parts = stream::poll_fn(move |context| parts.poll_recv(context));
    Ok(reply::streamed("application/x-ndjson", stream::select(parts, work).boxed()))
}

impl Client for Lines {
    fn send(&mut self, response: Response<'_>) {
        let line: Value = match response {
            Response::Row(row) => fields(row).map(|field| field.map(shortened)).collect(),
            Response::Error(error) => report("ERROR", error),
            _ => return,
        };
        self.queue.extend([&line.to_string(), "\n"]);
    }

    fn is_full(&self) -> bool {
        self.queue.len() >= QUEUE_BYTES_MAX
    }

    /// Checks the user each time, because roles and passwords change.
    fn flush(&mut self) -> Pending<'_, ()> {
        Box::pin(async {
            let catalog = self.service.store().catalog();
            if self.queue.is_empty() || !catalog.is_loaded() {
                return Ok(());
            }
            self.ticket.check(&self.service, &catalog).map_err(|_| Cause::Disconnected)?;
            let room = self.body.reserve().await.map_err(|_| Cause::Disconnected)?;
            room.send(std::mem::take(&mut self.queue).into());
            Ok(())
        })
    }

    fn copy_data(&mut self) -> Pending<'_, Option<Bytes>> {
        Box::pin(async { Err(SqlError::internal("a feed has no input")) })
    }
}
