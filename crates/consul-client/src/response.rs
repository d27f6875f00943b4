//! An answer of the agent, whole or as a stream.

use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use quorate_process::http_client::with_causes;

use crate::client::Client;
use crate::error::Error;

/// An export of all keys is the longest answer that is not streamed.
const ANSWER_BYTES_MAX: usize = 2 << 30;

/// A complete answer.
#[derive(Clone, Debug)]
pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Response {
    /// Decodes the body.
    pub fn json<T: serde::de::DeserializeOwned>(&self) -> Result<T, Error> {
        serde_json::from_slice(&self.body).map_err(Error::Malformed)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The index for the next blocking query, or 0 if the route has none.
    pub fn index(&self) -> u64 {
        self.header("x-consul-index").and_then(|index| index.parse().ok()).unwrap_or(0)
    }

    /// Whether the status is 404.
    pub fn is_missing(&self) -> bool {
        self.status == 404
    }

    /// The answer as an error.
    pub fn refusal(&self) -> Error {
        let body = match self.header("location") {
            Some(location) => format!("moved to {location}: check the slashes and -http-addr"),
            None => self.text().trim_end().to_owned(),
        };
        Error::Refused { status: self.status, body }
    }
}

/// An answer whose body is still arriving. Dropping it closes the connection.
pub struct Stream {
    pub(crate) answer: http::Response<Incoming>,
    pub(crate) client: Client,
}

impl Stream {
    /// The path below `/v1/`, if this is a redirection within the API.
    pub(crate) fn moved_to(&self) -> Option<&str> {
        let location = self.answer.headers().get("location")?.to_str().ok()?;
        location.strip_prefix("/v1/")?.split('?').next().filter(|_| self.answer.status() == 301)
    }

    /// The next part of the body, or `None` at its end. A body that breaks off is an error.
    pub async fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        while let Some(frame) = self.answer.body_mut().frame().await {
            let frame = frame.map_err(|error| self.client.unreachable(with_causes(&error)))?;
            if let Ok(chunk) = frame.into_data() {
                return Ok(Some(chunk));
            }
        }
        Ok(None)
    }

    /// Reads the rest, which frees the connection for another request.
    pub(crate) async fn finish(mut self) -> Result<Response, Error> {
        let mut body = Vec::new();
        while let Some(chunk) = self.next_chunk().await? {
            if body.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Err(Error::TooLarge(ANSWER_BYTES_MAX));
            }
            body.extend_from_slice(&chunk);
        }
        let (head, _) = self.answer.into_parts();
        Ok(Response { status: head.status.as_u16(), headers: head.headers, body: body.into() })
    }
}
