//! Sends frames to a page, one JSON object on each line, for as long as its user has the right.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use quorate_service::{Backend, BackendError};
use serde::Serialize;
use serde_json::json;
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use crate::frame::{Details, Overview};
use crate::sampler::Frames;

const STREAMS_MAX: usize = 64;
/// A browser sends this header only for the console's own page: `--cors` never permits it.
const OWN_PAGE_HEADER: &str = "quorate-console";

struct Streams {
    backend: Backend,
    frames: Arc<Frames>,
    places: Arc<Semaphore>,
    has_json_api: bool,
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    overview: &'a Overview,
    details: Option<&'a Details>,
}

pub(crate) fn routes(backend: Backend, frames: Arc<Frames>, has_json_api: bool) -> Router {
    let places = Arc::new(Semaphore::new(STREAMS_MAX));
    Router::new()
        .route("/console/api/session", get(session))
        .route("/console/api/stream", get(stream))
        .with_state(Arc::new(Streams { backend, frames, places, has_json_api }))
}

/// A response with one line of JSON for each text. It ends when the sender is dropped.
pub fn json_lines(lines: mpsc::Receiver<String>) -> Response {
    let lines = ReceiverStream::new(lines).map(|line| Ok::<_, Infallible>(line + "\n"));
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, Body::from_stream(lines)).into_response()
}

/// Tells the page whether it must log in.
async fn session(State(streams): State<Arc<Streams>>, headers: HeaderMap) -> Response {
    let needs_login = match streams.may_see_details(&headers).await {
        Ok(_) => false,
        Err(BackendError::Credentials(_)) => true,
        Err(error) => return refusal(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    };
    let session = json!({ "needs_login": needs_login, "has_json_api": streams.has_json_api });
    ([(header::CACHE_CONTROL, "no-store")], Json(session)).into_response()
}

async fn stream(State(streams): State<Arc<Streams>>, headers: HeaderMap) -> Response {
    match streams.may_see_details(&headers).await {
        Ok(_) => {}
        Err(BackendError::Credentials(why)) => return refusal(StatusCode::UNAUTHORIZED, why),
        Err(error) => return refusal(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
    }
    if !headers.contains_key(OWN_PAGE_HEADER) {
        return refusal(StatusCode::FORBIDDEN, "the header Quorate-Console is missing");
    }
    let Ok(place) = Arc::clone(&streams.places).try_acquire_owned() else {
        return refusal(StatusCode::TOO_MANY_REQUESTS, "too many consoles are open on this member");
    };
    // A slow page skips frames.
    let (lines, received) = mpsc::channel(1);
    tokio::spawn(async move {
        tokio::select! {
            _ = streams.send(&headers, &lines) => {}
            () = lines.closed() => {}
        }
        drop(place);
    });
    json_lines(received)
}

impl Streams {
    /// Fails if the request may see nothing.
    async fn may_see_details(&self, headers: &HeaderMap) -> Result<bool, BackendError> {
        Ok(self.backend.user(headers, None).await?.is_none_or(|user| user.is_root()))
    }

    /// Checks the user for each frame, because users, roles and tokens change.
    async fn send(&self, headers: &HeaderMap, lines: &mpsc::Sender<String>) -> Option<()> {
        let mut frames = self.frames.subscribe();
        loop {
            let room = lines.reserve().await.ok()?;
            frames.changed().await.ok()?;
            let Some(frame) = frames.borrow_and_update().clone() else { continue };
            let details = self.may_see_details(headers).await.ok()?.then_some(&frame.details);
            room.send(serde_json::to_string(&Line { overview: &frame.overview, details }).ok()?);
        }
    }
}

fn refusal(status: StatusCode, message: &str) -> Response {
    (status, Json(json!({ "message": message }))).into_response()
}
