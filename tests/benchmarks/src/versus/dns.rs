//! A load generator for DNS over UDP (RFC 1035, section 4.1). It decodes only an answer's header.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Buf as _;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::latency::Sample;

/// Loopback loses no datagram of so few clients, so no query is repeated.
const PATIENCE: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 512;
/// Room for the ID, no flags, and one question.
const HEADER: [u8; 12] = [0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
/// The root's empty label, the type A, and the class IN.
const QUESTION_END: [u8; 5] = [0, 0, 1, 0, 1];
const ERROR_CODE_MASK: u16 = 0xf;

/// Asks for the addresses of a name, once for each number.
pub(super) async fn ask(
    server: String,
    name: &str,
    numbers: impl Iterator<Item = usize>,
) -> Result<Vec<Sample>> {
    let socket = UdpSocket::bind("127.0.0.1:0").await?;
    socket.connect(server).await?;
    let mut query = HEADER.to_vec();
    for label in name.split('.') {
        query.push(label.len() as u8);
        query.extend(label.bytes());
    }
    query.extend(QUESTION_END);
    let (mut answer, mut samples) = ([0; ANSWER_BYTES_MAX], Vec::new());
    for number in numbers {
        let (id, due) = (number as u16, Instant::now());
        query[..2].copy_from_slice(&id.to_be_bytes());
        socket.send(&query).await?;
        let bytes = timeout(PATIENCE, socket.recv(&mut answer)).await.context("no answer")??;
        let mut header = &answer[..];
        let [answered, flags, _questions, records] = [(); 4].map(|()| header.get_u16());
        ensure!(
            answered == id && flags & ERROR_CODE_MASK == 0 && records > 0,
            "an answer has no address: {}",
            answer[..bytes].escape_ascii()
        );
        samples.push(Sample { due, latency: Some(due.elapsed()) });
    }
    Ok(samples)
}
