//! A gRPC call within this process. It has the form of a call on the wire, so that it is counted
//! and checked like any other.

use std::future::poll_fn;
use std::pin::Pin;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, header};
use bytes::{Buf, BufMut, BytesMut};
use prost_reflect::MethodDescriptor;
use tokio::time::Instant;
use tonic::Status;
use tonic::codegen::Service;

use crate::etcd::{CountedServices, Deadline, TIMEOUT_HEADER, parse_timeout, within};

/// Length of the prefix of a message: a flag for compression, and the message's length.
const PREFIX_BYTES: usize = 5;
/// The header that is passed on under its own name.
const PASSED_ON: &str = "authorization";
/// The prefix of other headers that are passed on; it is removed.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// Adds the prefix to a message.
pub(super) fn frame(message: &[u8]) -> Bytes {
    let mut frame = BytesMut::with_capacity(PREFIX_BYTES + message.len());
    frame.put_u8(0);
    // Bodies are shorter than 4 GiB.
    frame.put_u32(u32::try_from(message.len()).unwrap_or(u32::MAX));
    frame.put_slice(message);
    frame.freeze()
}

/// Makes the call. A timeout in the headers limits its total duration.
///
/// # Errors
/// The call failed at once, or was not answered in time.
pub(super) async fn call(
    mut services: CountedServices,
    method: &MethodDescriptor,
    headers: &HeaderMap,
    body: Body,
) -> Result<Messages, Status> {
    let deadline = deadline(headers)?;
    let service = method.parent_service().full_name();
    let mut request = Request::new(body);
    *request.method_mut() = axum::http::Method::POST;
    *request.uri_mut() = format!("/{service}/{}", method.name())
        .parse()
        .map_err(|_| Status::internal("the method's name is no path"))?;
    *request.headers_mut() = metadata(headers);
    let Ok(response) = within(deadline, services.call(request)).await?;
    if let Some(status) = Status::from_header_map(response.headers())
        && status.code() != tonic::Code::Ok
    {
        return Err(status);
    }
    Ok(Messages { body: response.into_body(), buffer: BytesMut::new(), deadline })
}

fn deadline(headers: &HeaderMap) -> Result<Option<Deadline>, Status> {
    let Some(given) = headers.get(TIMEOUT_HEADER) else { return Ok(None) };
    let text = String::from_utf8_lossy(given.as_bytes());
    let wrong = || Status::invalid_argument(format!("invalid grpc-timeout: {text}"));
    let patience = parse_timeout(&text).ok_or_else(wrong)?;
    Ok(Instant::now().checked_add(patience).map(Deadline))
}

fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    metadata.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    metadata.insert(header::TE, HeaderValue::from_static("trailers"));
    for (name, value) in headers {
        let passed = match name.as_str().strip_prefix(METADATA_PREFIX) {
            Some(rest) => rest.parse::<HeaderName>().ok(),
            None => (name.as_str() == PASSED_ON).then(|| name.clone()),
        };
        // The gateway's own call is never compressed, and its answers must not be.
        if let Some(name) = passed.filter(|name| name != "grpc-encoding") {
            metadata.append(name, value.clone());
        }
    }
    metadata
}

/// Where the first message ends, if its prefix is complete.
fn message_end(data: &[u8]) -> Option<usize> {
    let length = data.get(1..PREFIX_BYTES)?.get_u32();
    PREFIX_BYTES.checked_add(usize::try_from(length).ok()?)
}

/// The responses to a call. Dropping it cancels the call.
pub(super) struct Messages {
    body: Body,
    buffer: BytesMut,
    deadline: Option<Deadline>,
}

impl Messages {
    /// The next response; `None` after the last.
    ///
    /// # Errors
    /// The status of the call, if it failed.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.take_message() {
                return Ok(Some(message));
            }
            let frame = poll_fn(|context| Pin::new(&mut self.body).poll_frame(context));
            let frame = match within(self.deadline, frame).await? {
                None => return Ok(None),
                Some(frame) => frame.map_err(|error| Status::unknown(error.to_string()))?,
            };
            match frame.into_data() {
                // A large response comes in a frame of its own, and need not be copied.
                Ok(data) if self.buffer.is_empty() && message_end(&data) == Some(data.len()) => {
                    return Ok(Some(data.slice(PREFIX_BYTES..)));
                }
                Ok(data) => self.buffer.extend_from_slice(&data),
                Err(frame) => {
                    let status = frame.trailers_ref().and_then(Status::from_header_map);
                    return match status {
                        Some(status) if status.code() != tonic::Code::Ok => Err(status),
                        _ => Ok(None),
                    };
                }
            }
        }
    }

    /// Waits for the end of the call.
    ///
    /// # Errors
    /// The status of the call, if it failed.
    pub(super) async fn finish(mut self) -> Result<(), Status> {
        while self.next().await?.is_some() {}
        Ok(())
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let end = message_end(&self.buffer)?;
        if self.buffer.len() < end {
            return None;
        }
        let mut message = self.buffer.split_to(end);
        message.advance(PREFIX_BYTES);
        Some(message.freeze())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_are_taken_apart_wherever_the_frames_end() {
        let bytes = [frame(b"one"), frame(b""), frame(b"three")].concat();
        let pieces: Vec<Result<Bytes, std::io::Error>> =
            bytes.chunks(4).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
        let body = Body::from_stream(tokio_stream::iter(pieces));
        let mut messages = Messages { body, buffer: BytesMut::new(), deadline: None };
        for expected in [&b"one"[..], b"", b"three"] {
            assert_eq!(messages.next().await.unwrap().as_deref(), Some(expected));
        }
        assert_eq!(messages.next().await.unwrap(), None);
    }

    #[test]
    fn only_metadata_is_passed_on() {
        let mut headers = HeaderMap::new();
        for name in ["authorization", "grpc-metadata-hasleader", "cookie", "content-length"] {
            headers.insert(name, HeaderValue::from_static("x"));
        }
        let metadata = metadata(&headers);
        assert!(metadata.contains_key("authorization") && metadata.contains_key("hasleader"));
        assert!(!metadata.contains_key("cookie") && !metadata.contains_key("content-length"));
    }
}
