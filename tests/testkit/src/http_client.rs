//! A minimal HTTP/1.1 client that uses one connection per request.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Timeout for an answer.
const PATIENCE: Duration = Duration::from_secs(20);

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The status code.
    pub status: u16,
    /// All header lines, unchanged.
    pub headers: String,
    /// The body, without the lengths of chunks.
    pub body: String,
}

impl Answer {
    /// The value of a header.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.lines().find_map(|line| {
            let (known, value) = line.split_once(':')?;
            known.eq_ignore_ascii_case(name).then(|| value.trim())
        })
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
    let mut request = format!("{method} {path} HTTP/1.1\r\nConnection: close\r\n");
    if !headers.iter().any(|(name, _)| *name == "Host") {
        request.push_str(&format!("Host: {address}\r\n"));
    }
    for (name, value) in headers {
        request.push_str(&format!("{name}: {value}\r\n"));
    }
    request.push_str(&format!("Content-Length: {}\r\n\r\n{body}", body.len()));
    let asked = timeout(PATIENCE, async {
        let mut stream = TcpStream::connect(address).await?;
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        io::Result::Ok(answer)
    });
    let text = asked.await.unwrap_or_else(|_| panic!("no answer in time: {method} {path}"))?;
    let cut_off = || io::Error::from(io::ErrorKind::UnexpectedEof);
    let (head, rest) = text.split_once("\r\n\r\n").ok_or_else(cut_off)?;
    let (line, headers) = head.split_once("\r\n").unwrap_or((head, ""));
    let status = line.split(' ').nth(1).and_then(|status| status.parse().ok());
    let status = status.unwrap_or_else(|| panic!("no status: {line}"));
    let mut answer = Answer { status, headers: headers.to_owned(), body: rest.to_owned() };
    if answer.header("transfer-encoding") == Some("chunked") {
        answer.body = unchunked(&answer.body);
    }
    Ok(answer)
}

/// A streamed answer with one JSON object per line.
pub struct Objects {
    stream: BufReader<TcpStream>,
}

impl Objects {
    /// Sends a request with a streamed answer.
    pub async fn post(address: &str, path: &str, body: &str) -> Self {
        let length = body.len();
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        let mut stream = TcpStream::connect(address).await.expect("it listens");
        stream.write_all(request.as_bytes()).await.expect("it takes requests");
        Self { stream: BufReader::new(stream) }
    }

    /// The next object. Skips the lengths of chunks between the objects.
    pub async fn next(&mut self) -> serde_json::Value {
        let reading = async {
            loop {
                let mut line = String::new();
                let bytes = self.stream.read_line(&mut line).await.expect("it answers in text");
                assert!(bytes > 0, "the answer has ended");
                if line.starts_with('{') {
                    return serde_json::from_str(&line).expect("an object a line");
                }
            }
        };
        timeout(PATIENCE, reading).await.expect("the next line")
    }
}

fn unchunked(mut rest: &str) -> String {
    let mut body = String::new();
    while let Some((length, after)) = rest.split_once("\r\n") {
        let length = usize::from_str_radix(length.trim(), 16).expect("a chunk has a length");
        body.push_str(&after[..length]);
        rest = &after[(length + 2).min(after.len())..];
    }
    body
}
