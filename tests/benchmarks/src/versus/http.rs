//! A load generator for HTTP/1.1. It checks the status and the size of each answer, but neither
//! copies nor decodes the body.

use std::time::Instant;

use anyhow::{Result, ensure};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use super::socket::{LIST_READ_BYTES, Socket};
use crate::latency::Sample;

/// The text of a request.
pub(super) fn request(method: &str, path: &str, body: &str) -> String {
    let bytes = body.len();
    format!("{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {bytes}\r\n\r\n{body}")
}

/// Sends each request after the answer to the last.
pub(super) async fn ask(
    socket: impl Socket,
    requests: impl Iterator<Item = String>,
    body_bytes_min: usize,
) -> Result<Vec<Sample>> {
    let (mut socket, mut samples) = (BufReader::with_capacity(LIST_READ_BYTES, socket), Vec::new());
    for request in requests {
        let due = Instant::now();
        socket.write_all(request.as_bytes()).await?;
        socket.flush().await?;
        let bytes = skip_answer(&mut socket).await?;
        ensure!(bytes >= body_bytes_min, "an answer has only {bytes} bytes");
        samples.push(Sample { due, latency: Some(due.elapsed()) });
    }
    Ok(samples)
}

/// Returns the size of the body. Consul sends long bodies in chunks.
async fn skip_answer(input: &mut (impl AsyncBufRead + Unpin)) -> Result<usize> {
    const LINE_END_BYTES: usize = 2;
    let mut text = String::new();
    while input.read_line(&mut text).await? > LINE_END_BYTES {}
    ensure!(text.starts_with("HTTP/1.1 200"), "a request failed: {text:?}");
    text.make_ascii_lowercase();
    if let Some(length) = text.lines().find_map(|line| line.strip_prefix("content-length: ")) {
        let bytes = length.parse()?;
        return skip(input, bytes).await.map(|()| bytes);
    }
    let mut total = 0;
    loop {
        text.clear();
        input.read_line(&mut text).await?;
        let bytes = usize::from_str_radix(text.trim(), 16)?;
        skip(input, bytes + LINE_END_BYTES).await?;
        if bytes == 0 {
            return Ok(total);
        }
        total += bytes;
    }
}

async fn skip(input: &mut (impl AsyncBufRead + Unpin), mut bytes: usize) -> Result<()> {
    while bytes > 0 {
        let ready = input.fill_buf().await?.len().min(bytes);
        ensure!(ready > 0, "the server closed a connection");
        input.consume(ready);
        bytes -= ready;
    }
    Ok(())
}
