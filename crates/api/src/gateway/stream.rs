//! Streaming calls. The body of a request is a sequence of JSON values, each of which is passed on
//! as soon as it is complete. Each response is a line.

use std::future::poll_fn;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use axum::response::Response;
use prost_reflect::MessageDescriptor;
use quorate_store_service::admission::RequestBytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::call::{Messages, frame};
use super::values::{Value, Values};
use super::{json, page, too_large};
use crate::etcd::{ListLimit, to_status};

/// Messages of a call that may wait, in each direction. Each can have megabytes.
const MESSAGES_WAITING_MAX: usize = 2;

/// Converts the values of a body to messages, up to its end or to the first invalid value. The call
/// fails if a value is longer than `bytes_max` or exceeds the limit of lists, or if the body breaks
/// off because the client is gone.
pub(super) fn messages_of(
    kind: MessageDescriptor,
    mut body: Body,
    bytes_max: usize,
    lists: ListLimit,
    bytes: RequestBytes,
) -> Body {
    let (sender, messages) = mpsc::channel::<Result<Bytes, Status>>(MESSAGES_WAITING_MAX);
    tokio::spawn(async move {
        let mut values = Values::default();
        loop {
            let frame_in = tokio::select! {
                // The call has ended.
                () = sender.closed() => return,
                frame = poll_fn(|context| Pin::new(&mut body).poll_frame(context)) => frame,
            };
            let data = match frame_in {
                Some(Ok(frame)) => frame.into_data().unwrap_or_default(),
                Some(Err(error)) => {
                    let _ = sender.send(Err(Status::unknown(error.to_string()))).await;
                    return;
                }
                None => return,
            };
            if let Err(refused) = bytes.set(values.waiting_bytes() + data.len()) {
                let _ = sender.send(Err(to_status(refused))).await;
                return;
            }
            values.push(&data);
            loop {
                match values.next(bytes_max) {
                    Value::Whole(text) => {
                        let message = match json::request(kind.clone(), text, lists).await {
                            Ok(Ok(message)) => message,
                            Ok(Err(_invalid)) => return,
                            Err(refused) => return drop(sender.send(Err(refused)).await),
                        };
                        if sender.send(Ok(frame(&message))).await.is_err() {
                            return;
                        }
                    }
                    Value::Part => break,
                    Value::TooLong => {
                        let _ = sender.send(Err(too_large(bytes_max))).await;
                        return;
                    }
                    Value::Nonsense => return,
                }
            }
        }
    });
    Body::from_stream(ReceiverStream::new(messages))
}

/// A response with a line for each message, of which `first` is the first. Cancels the call if the
/// client leaves.
pub(super) fn answer_lines(
    kind: MessageDescriptor,
    mut answers: Messages,
    first: Bytes,
) -> Response {
    let (sender, lines) = mpsc::channel::<Result<Bytes, !>>(MESSAGES_WAITING_MAX);
    tokio::spawn(async move {
        let mut answer = Ok(Some(first));
        loop {
            let line = match answer {
                Ok(Some(message)) => json::line(kind.clone(), message).await,
                Ok(None) => return,
                Err(status) => Err(status),
            };
            let (line, last) = match line {
                Ok(line) => (line, false),
                Err(status) => (json::error_line(&status), true),
            };
            if sender.send(Ok(line.into())).await.is_err() || last {
                return;
            }
            answer = tokio::select! {
                () = sender.closed() => return,
                answer = answers.next() => answer,
            };
        }
    });
    page(StatusCode::OK, Body::from_stream(ReceiverStream::new(lines)))
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;
    use prost::Message as _;
    use quorate_store_service::admission::RequestBudget;

    use crate::proto::{descriptors, etcdserverpb as wire};

    #[tokio::test]
    async fn a_body_is_passed_on_message_by_message() {
        let kind = descriptors().get_message_by_name("etcdserverpb.LeaseKeepAliveRequest").unwrap();
        let pieces = ["{\"ID\":\"1\"}", "{\"I", "D\":2}", "{\"ID\":\"x\"}", "{\"ID\":3}"];
        let pieces = pieces.into_iter().map(|piece| Ok::<_, io::Error>(Bytes::from(piece)));
        let body = |pieces: Vec<_>| Body::from_stream(tokio_stream::iter(pieces));
        let lists = ListLimit::of(&quorate_kv::KvLimits::default());
        let messages = messages_of(
            kind.clone(),
            body(pieces.collect()),
            100,
            lists,
            RequestBudget::default().begin(),
        );
        let bytes = axum::body::to_bytes(messages, 1000).await.unwrap();
        let message = |id| frame(&wire::LeaseKeepAliveRequest { id }.encode_to_vec());
        assert_eq!(bytes, [message(1), message(2)].concat());
        let gone = vec![Ok(Bytes::from("{\"ID\":1}{")), Err(io::Error::other("gone"))];
        let messages = messages_of(kind, body(gone), 100, lists, RequestBudget::default().begin());
        assert!(axum::body::to_bytes(messages, 1000).await.is_err(), "no end like any other");
    }
}
