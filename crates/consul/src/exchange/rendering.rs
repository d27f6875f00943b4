//! Writes long answers item by item, so that they need no more memory than their text.

use std::io;

use axum::body::{Body, Bytes};
use axum::http::StatusCode;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Work};
use serde::Serialize;

use super::call::Call;
use super::reply::{Answer, Reply};

/// Answers repeat stored data, such as the checks of a node for each of its services.
const ANSWER_BYTES_MAX: usize = 256 << 20;
const CHUNK_BYTES: usize = 64 << 10;

/// An answer in parts. One buffer would need twice its size while it grows.
struct Chunks<'a> {
    full: Vec<Bytes>,
    last: Vec<u8>,
    bytes: usize,
    bytes_max: usize,
    work: &'a Work,
}

impl io::Write for Chunks<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.last.len() == CHUNK_BYTES {
            self.full
                .push(std::mem::replace(&mut self.last, Vec::with_capacity(CHUNK_BYTES)).into());
            if !self.work.goes_on() {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        let bytes = &bytes[..bytes.len().min(CHUNK_BYTES - self.last.len())];
        self.bytes += bytes.len();
        if self.bytes > self.bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.last.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn reply(
    work: &Work,
    bytes_max: usize,
    write: impl FnOnce(&mut Chunks<'_>) -> io::Result<()>,
) -> Answer {
    let mut chunks = Chunks { full: Vec::new(), last: Vec::new(), bytes: 0, bytes_max, work };
    write(&mut chunks).map_err(|_| {
        let text = format!("The answer exceeds {bytes_max} bytes: ask for less, or add ?filter");
        Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, text)
    })?;
    let Chunks { full, last, bytes, .. } = chunks;
    if full.is_empty() {
        return Ok(Reply::new("application/json", last));
    }
    let parts = tokio_stream::iter(full.into_iter().chain([last.into()]).map(Ok::<_, !>));
    Ok(Reply::new("application/json", Body::from_stream(parts)).header("content-length", bytes))
}

impl Call {
    /// Makes an answer from stored data. The job may run several times.
    pub(crate) async fn render(
        &self,
        job: impl Fn(&Self, &Work) -> Answer + Send + 'static,
    ) -> Answer {
        let steps = if self.value("filter").is_empty() { Steps::Short } else { Steps::Long };
        let call = self.clone();
        self.consul.workers.run(steps, move |work| job(&call, work)).await
    }

    /// As [`Call::json`], within a job.
    pub(crate) fn long_json(&self, work: &Work, value: &impl Serialize) -> Answer {
        reply(work, ANSWER_BYTES_MAX, |chunks| self.write_json(chunks, value))
    }

    /// As [`Call::long_json`], for keys. The quota bounds their size.
    pub(crate) fn unlimited_json(&self, work: &Work, value: &impl Serialize) -> Answer {
        reply(work, usize::MAX, |chunks| self.write_json(chunks, value))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http_body_util::BodyExt;
    use quorate_consul_catalog::formats::lazy::List;

    use super::*;

    #[tokio::test]
    async fn an_answer_is_whole_or_refused() {
        let (work, text) = (Work::lasting(Duration::from_secs(600)), "x".repeat(1000));
        let expected = serde_json::to_vec(&vec![&text; 200]).unwrap();
        let within = |bytes_max| {
            let list = List::of(std::iter::repeat_n(&text, 200));
            reply(&work, bytes_max, |chunks| Ok(serde_json::to_writer(chunks, &list)?))
        };
        let body = within(expected.len()).ok().unwrap().response.into_body();
        assert_eq!(body.collect().await.unwrap().to_bytes(), expected);
        assert_eq!(within(expected.len() - 1).err().unwrap().status, 422);
    }
}
