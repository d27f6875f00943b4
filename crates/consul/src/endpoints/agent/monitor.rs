//! `/v1/agent/monitor`: the member's log as a stream.

use std::fmt::{Debug, Write};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::formats::now;
use quorate_consul_catalog::refusal::Refusal;
use serde_json::json;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tracing::field::Field;
use tracing::{Event, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use crate::exchange::{Answer, Call, Reply};

const READERS_MAX: usize = 16;
/// Lines that wait for a reader. Further ones are dropped.
const LINES_MAX: usize = 512;
/// How often the rights of a reader are checked while the log is silent, or after an error.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The process has one log.
static READERS: Mutex<Vec<Reader>> = Mutex::new(Vec::new());

struct Reader {
    level: tracing::Level,
    is_json: bool,
    lines: mpsc::Sender<String>,
}

fn readers() -> MutexGuard<'static, Vec<Reader>> {
    READERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Passes the messages of the log to the clients of `/v1/agent/monitor`.
#[derive(Clone, Copy, Debug)]
pub struct LogMonitor;

impl<S: Subscriber> Layer<S> for LogMonitor {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if readers().is_empty() {
            return;
        }
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = if field.name() == "message" {
                write!(text, "{value:?}")
            } else {
                write!(text, " {field}={value:?}")
            };
        });
        let (level, time) = (*event.metadata().level(), now().to_string());
        readers().retain(|reader| {
            let line = match reader.is_json {
                true => format!("{}\n", json!({ "@timestamp": time, "@level": level.as_str().to_lowercase(), "@message": text })),
                false => format!("{time} [{level}] {text}\n"),
            };
            level > reader.level || !matches!(reader.lines.try_send(line), Err(TrySendError::Closed(_)))
        });
    }
}

pub(crate) async fn follow(call: &Call) -> Answer {
    call.rights.require(Resource::Agent, call.consul.node_name(), Level::Read)?;
    let level = match &*call.value("loglevel").to_lowercase() {
        "" => tracing::Level::INFO,
        "err" => tracing::Level::ERROR,
        name => name.parse().map_err(|_| Refusal::bad(format!("Unknown log level: {name}")))?,
    };
    let (lines, logged) = mpsc::channel(LINES_MAX);
    {
        let mut readers = readers();
        readers.retain(|reader| !reader.lines.is_closed());
        if readers.len() >= READERS_MAX {
            return Err(Refusal::new(
                StatusCode::TOO_MANY_REQUESTS,
                format!("At most {READERS_MAX} clients can follow the log"),
            ));
        }
        readers.push(Reader { level, is_json: call.has("logjson"), lines });
    }
    tracing::info!(%level, "a client follows the log");
    let (sent, stream) = mpsc::channel(1);
    tokio::spawn(forward(call.clone(), logged, sent));
    Ok(Reply::text(Body::from_stream(ReceiverStream::new(stream))))
}

/// Passes on the lines that were logged while the client had its right. Ends when it has lost that.
async fn forward(
    call: Call,
    mut logged: mpsc::Receiver<String>,
    sent: mpsc::Sender<Result<String, !>>,
) {
    let mut lines = Vec::new();
    loop {
        tokio::select! {
            _ = logged.recv_many(&mut lines, LINES_MAX), if lines.is_empty() => {}
            () = sleep(CHECK_INTERVAL) => {}
            () = sent.closed() => return,
        }
        let rights = call.current_rights().await;
        match rights
            .and_then(|it| it.require(Resource::Agent, call.consul.node_name(), Level::Read))
        {
            Ok(()) if lines.is_empty() => {}
            Ok(()) => _ = sent.send(Ok(std::mem::take(&mut lines).concat())).await,
            Err(refusal) if refusal.status == StatusCode::FORBIDDEN => return,
            // The lines wait, for example until an election has ended.
            Err(_) => {}
        }
    }
}
