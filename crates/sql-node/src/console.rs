//! Runs the console's requests on the threads for tasks, like sessions. The main thread only passes the
//! bytes on, since it also drives Raft.

use std::sync::Arc;

use futures_util::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::{Response, StatusCode};
use quorate_net::socket::Address;
use quorate_range_node::{HttpRequest, HttpResponse};
use quorate_sql_console::{Console, Peer};
use tokio::sync::{mpsc, oneshot};

use crate::serving::Serving;

/// The work ends when the client leaves, or the node closes its data.
pub(crate) async fn respond(
    console: Arc<Console>,
    asked: HttpRequest,
    serving: &Serving,
) -> HttpResponse {
    let Address::Tcp(address) = asked.from else {
        unreachable!("--http-address has an IP address")
    };
    let peer = Peer { address, is_encrypted: asked.is_encrypted, other_end: asked.other_end };
    let (head_sender, head) = oneshot::channel();
    let (part_sender, mut parts) = mpsc::channel(1);
    serving.spawn("a request of the console", move |service| async move {
        let work = async {
            let (head, mut body) = console.respond(asked.request, peer, service).await.into_parts();
            head_sender.send(head).ok()?;
            while let Some(part) = body.next().await {
                part_sender.send(part).await.ok()?;
            }
            Some(())
        };
        tokio::select! {
            _ = work => {}
            () = part_sender.closed() => {}
        }
    });
    let Ok(head) = head.await else {
        let mut failure = HttpResponse::default();
        *failure.status_mut() = StatusCode::INTERNAL_SERVER_ERROR;
        return failure;
    };
    let frames = stream::poll_fn(move |context| parts.poll_recv(context)).map(Frame::data).map(Ok);
    Response::from_parts(head, StreamBody::new(frames).boxed_unsync())
}
