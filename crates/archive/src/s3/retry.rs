//! Decides which failures of S3 may pass, and repeats requests until they do.
//!
//! The library's own retries are off. They keep a request's signature until it expires, and repeat
//! neither a request that hangs nor `RequestTimeout`.

use std::error::Error;
use std::iter::successors;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use http::StatusCode;
use object_store::client::HttpError;
use tokio::time::{Instant, sleep, timeout};

use crate::{ArchiveError, Result, STALL_MAX};

/// Enough for a lost connection, and short enough to report a wrong address at once.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// A request that ran out of time gets twice as much, up to this, in case the link is merely slow.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(240);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
const CAUSE_CHARACTERS_MAX: usize = 1000;
/// S3 reports a slow or damaged upload, and a race, as errors of the client.
const PASSING_CODES: [&str; 6] = [
    "BadDigest",
    "IncompleteBody",
    "OperationAborted",
    "RequestTimeout",
    "Throttling",
    "XAmzContentSHA256Mismatch",
];
/// These can also follow the status 200.
const BUSY_CODES: [&str; 2] = ["InternalError", "SlowDown"];

/// What a failure says about the next attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// It would fail alike.
    Final,
    /// The service exists, and may recover.
    Busy,
    /// The service is down, or the address is wrong.
    Unreachable,
}

/// An answer whose request is worth repeating. The library hides the status in its own errors.
#[derive(Debug, thiserror::Error)]
#[error("the server answered {status}: {body}")]
pub(super) struct PassingAnswer {
    status: StatusCode,
    body: String,
}

/// The retries of one archive. Its clones share what they learn.
#[derive(Clone)]
pub(crate) struct Retries {
    pub(crate) patience: Duration,
    shared: Arc<Shared>,
}

struct Shared {
    location: String,
    /// A server may repeat these in an error.
    secrets: Vec<String>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Whether the address is known to be right.
    has_answered: bool,
    /// Until the next success, so that cleaning up after a failure does not wait all over again.
    has_given_up: bool,
    waiting_requests: usize,
    last_warning: Option<Instant>,
}

/// The attempts at one request.
pub(super) struct Attempts<'a> {
    retries: &'a Retries,
    began: Instant,
    pause: Duration,
    time_max: Duration,
    is_waiting: bool,
}

fn has_code(text: &str, codes: &[&str]) -> bool {
    codes.iter().any(|code| text.contains(&format!("<Code>{code}</Code>")))
}

impl PassingAnswer {
    pub(super) fn of(status: StatusCode, body: &[u8]) -> Option<Self> {
        let body = String::from_utf8_lossy(body).into_owned();
        let passes = match status.as_u16() {
            // Not implemented, or full.
            501 | 505 | 507 => false,
            408 | 429 | 500.. => true,
            _ => has_code(&body, &PASSING_CODES),
        };
        passes.then_some(Self { status, body })
    }
}

impl Fault {
    pub(super) fn of(error: &object_store::Error) -> Self {
        let causes = || successors(error.source(), |&cause| cause.source());
        match causes().find_map(|cause| cause.downcast_ref::<PassingAnswer>()) {
            // Without a code of S3, it may be a proxy's answer to a wrong address.
            Some(answer) if answer.status.is_server_error() && !answer.body.contains("<Code>") => {
                Self::Unreachable
            }
            Some(_) => Self::Busy,
            None if causes().any(|cause| cause.is::<HttpError>()) => Self::Unreachable,
            None if has_code(&error.to_string(), &BUSY_CODES) => Self::Busy,
            None => Self::Final,
        }
    }
}

impl Retries {
    pub(super) fn new(location: String, secrets: Vec<String>) -> Self {
        let shared = Arc::new(Shared { location, secrets, state: Mutex::default() });
        Self { patience: PATIENCE_MIN, shared }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock().expect("nothing panics under this lock")
    }

    pub(crate) fn trust_address(&self) {
        self.state().has_answered = true;
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.state().waiting_requests > 0
    }

    pub(super) fn begin(&self) -> Attempts<'_> {
        let began = Instant::now();
        Attempts { retries: self, began, pause: PAUSE_MIN, time_max: STALL_MAX, is_waiting: false }
    }

    /// The request must be idempotent. To create a file, use `Bucket::publish`.
    pub(super) async fn repeat<T, F>(&self, request: impl Fn() -> F) -> Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let mut attempts = self.begin();
        loop {
            if let Some(answer) = attempts.make(request()).await? {
                return Ok(answer);
            }
        }
    }

    /// After its message, an error of S3 repeats the request, with the key's ID and the token.
    fn without_secrets(&self, error: &object_store::Error) -> ArchiveError {
        let mut cause = error.to_string();
        cause.truncate(cause.find("</Message>").unwrap_or(cause.len()));
        let cause =
            self.shared.secrets.iter().fold(cause, |text, secret| text.replace(secret, "***"));
        let cause = cause.chars().take(CAUSE_CHARACTERS_MAX).collect();
        match (error, Fault::of(error)) {
            (object_store::Error::NotFound { .. }, _) => ArchiveError::Missing(cause),
            (_, Fault::Final) => ArchiveError::Refused(cause),
            _ => ArchiveError::Unavailable(cause),
        }
    }
}

impl Attempts<'_> {
    /// Returns `None`, after a pause, if the caller should make another attempt.
    pub(super) async fn make<T>(
        &mut self,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> Result<Option<T>> {
        match timeout(self.time_max, request).await {
            Ok(Ok(answer)) => {
                let mut state = self.retries.state();
                (state.has_answered, state.has_given_up) = (true, false);
                return Ok(Some(answer));
            }
            Ok(Err(error)) => {
                self.tolerate(Fault::of(&error), self.retries.without_secrets(&error))?;
            }
            Err(_) => {
                self.time_max = REQUEST_TIME_MAX.min(self.time_max * 2);
                self.tolerate(Fault::Busy, ArchiveError::Stalled)?;
            }
        }
        // The clock's last digits keep parallel requests from returning together.
        let percent = 50 + self.began.elapsed().subsec_micros() % 50;
        sleep(self.pause * percent / 100).await;
        self.pause = PAUSE_MAX.min(self.pause * 2);
        Ok(None)
    }

    fn tolerate(&mut self, fault: Fault, error: ArchiveError) -> Result<()> {
        let (mut state, waited) = (self.retries.state(), self.began.elapsed());
        state.has_answered |= fault == Fault::Busy;
        let patience = match fault {
            Fault::Final => return Err(error),
            _ if state.has_given_up || !state.has_answered => PATIENCE_MIN,
            _ => self.retries.patience.max(PATIENCE_MIN),
        };
        let Some(left) = patience.checked_sub(waited) else {
            state.has_given_up = true;
            return Err(error);
        };
        // A single failure is normal, such as on a connection that the server has just closed.
        if self.pause == PAUSE_MIN && waited < PATIENCE_MIN {
            return Ok(());
        }
        state.waiting_requests += usize::from(!self.is_waiting);
        self.is_waiting = true;
        if patience > PATIENCE_MIN
            && state.last_warning.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL)
        {
            state.last_warning = Some(Instant::now());
            drop(state);
            let (location, seconds_left) = (&self.retries.shared.location, left.as_secs());
            tracing::warn!(%location, %error, seconds_left, "a request to S3 failed; retrying");
        }
        Ok(())
    }
}

impl Drop for Attempts<'_> {
    fn drop(&mut self) {
        self.retries.state().waiting_requests -= usize::from(self.is_waiting);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn patient() -> Retries {
        Retries { patience: Duration::from_secs(600), ..Retries::new(String::new(), Vec::new()) }
    }

    fn tolerates(retries: &Retries, fault: Fault, after_seconds: u64) -> bool {
        let mut attempts = retries.begin();
        attempts.began -= Duration::from_secs(after_seconds);
        attempts.tolerate(fault, ArchiveError::Stalled).is_ok()
    }

    #[test]
    fn only_a_known_address_gets_minutes_and_only_once() {
        assert!(tolerates(&patient(), Fault::Busy, 500));
        assert!(!tolerates(&patient(), Fault::Unreachable, 2));
        let known = patient();
        known.trust_address();
        assert!(!tolerates(&known, Fault::Final, 0));
        assert!(tolerates(&known, Fault::Unreachable, 500));
        assert!(!tolerates(&known, Fault::Unreachable, 601));
        assert!(!tolerates(&known, Fault::Busy, 2));
    }

    #[tokio::test]
    async fn a_request_that_hangs_is_repeated_with_more_time() {
        let retries = patient();
        let mut attempts = retries.begin();
        attempts.time_max = Duration::from_millis(1);
        for _ in 0..2 {
            assert!(matches!(attempts.make::<()>(std::future::pending()).await, Ok(None)));
        }
        assert!(retries.is_waiting() && attempts.time_max == Duration::from_millis(4));
        drop(attempts);
        assert!(!retries.is_waiting());
    }
}
