//! Calls over a WebSocket (RFC 6455), for clients that cannot send and receive on one HTTP request at
//! once. The client's messages become the body of a request, and each line of the response becomes a
//! text message.

use axum::body::{Body, Bytes};
use axum::extract::ws::{Message, Utf8Bytes, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts, Request};
use axum::http::{HeaderMap, HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::routes::Route;
use super::{Gateway, refusal};

/// Browsers cannot set headers on a WebSocket, so they send `Bearer, TOKEN` as its protocols.
const BEARER: &str = "Bearer";
/// The default of 128 KiB would be too much for thousands of watches.
const READ_BUFFER_BYTES: usize = 4 << 10;

/// Whether the request asks for a WebSocket.
pub(super) fn is_upgrade(headers: &HeaderMap) -> bool {
    headers.get(header::UPGRADE).is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

/// Accepts the WebSocket, and serves one call on it.
pub(super) async fn upgrade(gateway: Gateway, route: &'static Route, request: Request) -> Response {
    let (mut head, _) = request.into_parts();
    let upgrade = match WebSocketUpgrade::from_request_parts(&mut head, &()).await {
        Ok(upgrade) => upgrade,
        Err(rejection) => return rejection.into_response(),
    };
    if let Some(token) = bearer_token(&head.headers) {
        head.headers.entry(header::AUTHORIZATION).or_insert(token);
    }
    head.method = Method::POST;
    upgrade
        .protocols([BEARER])
        .read_buffer_size(READ_BUFFER_BYTES)
        .max_message_size(gateway.body_bytes_max)
        .max_frame_size(gateway.body_bytes_max)
        .on_upgrade(async move |socket| {
            let is_stream = route.method().is_some_and(|method| method.is_client_streaming());
            let (requests, received) = mpsc::channel::<Result<Bytes, !>>(1);
            let request =
                Request::from_parts(head, Body::from_stream(ReceiverStream::new(received)));
            let (lines, responses) = mpsc::channel(1);
            let messages_max = if is_stream { u64::MAX } else { 1 };
            let relay = relay(socket, requests, messages_max, responses);
            tokio::select! {
                () = relay => {}
                never = answer(gateway, route, request, lines) => match never {},
            }
        })
}

fn bearer_token(headers: &HeaderMap) -> Option<HeaderValue> {
    let (first, token) =
        headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?.split_once(',')?;
    (first.trim() == BEARER).then(|| HeaderValue::from_str(token.trim()).ok())?
}

/// Makes the call, and passes on each line of the response. The relay decides when both end.
async fn answer(
    gateway: Gateway,
    route: &Route,
    request: Request,
    lines: mpsc::Sender<Utf8Bytes>,
) -> ! {
    let response = gateway.serve(route, request).await.unwrap_or_else(|status| refusal(&status));
    let mut body = response.into_body();
    // The gateway writes each line as a frame of its own.
    while let Some(Ok(frame)) = body.frame().await {
        let line = frame.into_data().unwrap_or_default();
        let Ok(text) = Utf8Bytes::try_from(line.slice(..line.trim_ascii_end().len())) else {
            break;
        };
        if lines.send(text).await.is_err() {
            break;
        }
    }
    drop(lines);
    std::future::pending().await
}

/// Moves messages in both directions, until the response or the connection ends. The request ends
/// after `messages_max` messages.
async fn relay(
    mut socket: WebSocket,
    requests: mpsc::Sender<Result<Bytes, !>>,
    mut messages_max: u64,
    mut responses: mpsc::Receiver<Utf8Bytes>,
) {
    let (mut requests, mut waiting) = (Some(requests), None);
    loop {
        let room = requests.clone().filter(|_| waiting.is_some());
        tokio::select! {
            line = responses.recv() => {
                let is_last = line.is_none();
                let message = line.map_or(Message::Close(None), Message::Text);
                if socket.send(message).await.is_err() || is_last {
                    return;
                }
            }
            // The next message is read once the call has taken this one. Responses flow meanwhile.
            place = async { Some(room?.reserve_owned().await) }, if waiting.is_some() => {
                if let (Some(message), Some(Ok(place))) = (waiting.take(), place) {
                    place.send(Ok(message));
                }
                messages_max = messages_max.saturating_sub(1);
                requests.take_if(|_| messages_max == 0);
            }
            message = socket.recv(), if waiting.is_none() => match message {
                Some(Ok(message @ (Message::Text(_) | Message::Binary(_)))) => {
                    waiting = Some(message.into_data());
                }
                // The library answers pings, and a close with the next read.
                Some(Ok(_)) => {}
                Some(Err(_)) | None => return,
            },
        }
    }
}
