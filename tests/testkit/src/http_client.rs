//! Makes HTTP/1.1 requests, each on a connection of its own.

use std::io;

use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use testkit_core::PATIENCE;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub body: String,
}

impl Answer {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }
}

/// Reads a page.
pub async fn get(address: &str, path: &str) -> Answer {
    ask(address, "GET", path, &[], "").await
}

/// Makes a request and reads its answer to the end.
pub async fn ask(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> Answer {
    try_ask(address, method, path, headers, body).await.expect("an answer in text")
}

/// Like [`ask`], for a member that may be down or fail during its answer.
pub async fn try_ask(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> io::Result<Answer> {
    let asked = timeout(PATIENCE, async {
        let (head, body) = send(address, method, path, headers, body).await?.into_parts();
        let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
        let body = String::from_utf8(body.into()).map_err(io::Error::other)?;
        Ok(Answer { status: head.status.as_u16(), headers: head.headers, body })
    });
    asked.await.unwrap_or_else(|_| panic!("no answer in time: {method} {path}"))
}

async fn send(
    address: &str,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> io::Result<Response<Incoming>> {
    let mut request = Request::builder().method(method).uri(path);
    if !headers.iter().any(|(name, _)| *name == "Host") {
        request = request.header("Host", address);
    }
    for &(name, value) in headers {
        request = request.header(name, value);
    }
    let request = request.body(body.to_owned()).expect("a valid request");
    let stream = TokioIo::new(TcpStream::connect(address).await?);
    let (mut sender, connection) = http1::handshake(stream).await.map_err(io::Error::other)?;
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(io::Error::other)
}

/// A streamed answer with one JSON object per line.
pub struct Objects {
    body: Incoming,
    /// What has arrived after the last returned line.
    received: Vec<u8>,
}

impl Objects {
    /// Sends a request with a streamed answer.
    pub async fn post(address: &str, path: &str, body: &str) -> Self {
        let answer = timeout(PATIENCE, send(address, "POST", path, &[], body)).await;
        let body = answer.expect("an answer in time").expect("an answer").into_body();
        Self { body, received: Vec::new() }
    }

    /// The next object.
    pub async fn next(&mut self) -> serde_json::Value {
        loop {
            if let Some(end) = self.received.iter().position(|&byte| byte == b'\n') {
                let line = Vec::from_iter(self.received.drain(..=end));
                return serde_json::from_slice(&line).expect("an object a line");
            }
            let frame = timeout(PATIENCE, self.body.frame()).await.expect("the next line in time");
            let frame = frame.expect("the answer goes on").expect("the connection lasts");
            self.received.extend(frame.into_data().unwrap_or_default());
        }
    }
}
