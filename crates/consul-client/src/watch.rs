//! Repeats a blocking query, and reports each change.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::{Client, Error, Request, Response};

/// Also bounds the time for which a dead connection goes unnoticed.
const WAIT: Duration = Duration::from_secs(60);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Follows the answer to one request.
pub struct Watch {
    client: Client,
    request: Request,
    reported: Option<Response>,
    position: Position,
    /// The pause after the next failure.
    pause: Duration,
    not_before: Instant,
}

/// What the next query waits to see changed.
enum Position {
    Index(u64),
    /// Routes for an agent's own state have a hash instead of an index.
    Hash(String),
}

impl Watch {
    /// Sends nothing yet.
    pub fn new(client: Client, request: Request) -> Self {
        let (position, not_before) = (Position::Index(0), Instant::now());
        Self { client, request, reported: None, position, pause: PAUSE_MIN, not_before }
    }

    /// Returns the first answer, and then each answer that differs from the previous one. 404 is an
    /// answer. After an error, the next call pauses and tries again. Cancelling loses no change.
    pub async fn next(&mut self) -> Result<Response, Error> {
        loop {
            sleep_until(self.not_before).await;
            let began = Instant::now();
            let response = self.query().await?;
            let is_same =
                |last: &Response| last.status == response.status && last.body == response.body;
            if !self.reported.as_ref().is_some_and(is_same) {
                self.reported = Some(response.clone());
                return Ok(response);
            }
            // A route that does not block must not be polled in a busy loop.
            self.not_before = began + PAUSE_MIN;
        }
    }

    async fn query(&mut self) -> Result<Response, Error> {
        let request = match &self.position {
            Position::Index(index) => self.request.clone().blocking(*index, WAIT),
            Position::Hash(hash) => self.request.clone().query("hash", hash).waiting(WAIT),
        };
        let result = self.client.send_allowing_missing(&request).await;
        match &result {
            Ok(response) => {
                self.pause = PAUSE_MIN;
                self.position = match response.header("x-consul-contenthash") {
                    Some(hash) => Position::Hash(hash.to_owned()),
                    None => Position::Index(response.index()),
                };
            }
            Err(_) => {
                // The agent may return with other data and a lower index.
                self.position = Position::Index(0);
                self.not_before = Instant::now() + self.pause;
                self.pause = PAUSE_MAX.min(self.pause * 2);
            }
        }
        result
    }
}
