//! Sends frames to a page, one JSON object on each line, for as long as its user has the right.

use axum::body::Body;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use quorate_store_service::Backend;
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;

use crate::access::{Right, right};
use crate::frame::{Details, Overview};
use crate::sampler::Latest;

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    overview: &'a Overview,
    details: Option<&'a Details>,
}

/// A response with one line of JSON for each text. It ends when the sender is dropped.
pub fn json_lines(lines: mpsc::Receiver<String>) -> Response {
    let lines = ReceiverStream::new(lines).map(|line| Ok::<_, !>(line + "\n"));
    let headers = [
        (header::CONTENT_TYPE, "application/x-ndjson"),
        (header::CACHE_CONTROL, "no-store"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, Body::from_stream(lines)).into_response()
}

/// Holds `place` until the stream ends.
pub(crate) fn open(
    backend: Backend,
    frames: watch::Receiver<Latest>,
    headers: HeaderMap,
    place: OwnedSemaphorePermit,
) -> Response {
    // A slow page skips frames.
    let (lines, received) = mpsc::channel(1);
    tokio::spawn(async move {
        tokio::select! {
            _ = send(&backend, frames, &headers, &lines) => {}
            () = lines.closed() => {}
        }
        drop(place);
    });
    json_lines(received)
}

/// Checks the user for each frame, because users, roles and tokens change.
async fn send(
    backend: &Backend,
    mut frames: watch::Receiver<Latest>,
    headers: &HeaderMap,
    lines: &mpsc::Sender<String>,
) -> Option<()> {
    loop {
        let room = lines.reserve().await.ok()?;
        frames.changed().await.ok()?;
        let Some(frame) = frames.borrow_and_update().clone() else { continue };
        let is_root = right(backend, headers).await.ok()? == Right::Root;
        let details = is_root.then_some(&frame.details);
        room.send(serde_json::to_string(&Line { overview: &frame.overview, details }).ok()?);
    }
}
