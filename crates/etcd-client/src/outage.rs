//! Lets long-running commands outlast an outage: which errors pass, how long to pause, and what to
//! report meanwhile.
//!
//! Commands retry with pauses of up to four seconds, and report the outage once a minute.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::connection::{INVALID_TOKEN_TEXT, refuses_credentials};
use super::{Client, ClientError, EndpointError, Result};

/// The longest pause between two attempts.
pub const PAUSE_MAX: Duration = Duration::from_secs(4);
/// An outage that lasts is reported again after this time.
const REMINDER: Duration = Duration::from_secs(60);

/// The answer of a member that is overloaded.
const BUSY_TEXT: &str = "etcdserver: too many requests";
/// Answers that a new login cures: the token has expired, or users or roles have changed.
const STALE_TOKEN_TEXTS: [&str; 2] =
    [INVALID_TOKEN_TEXT, "etcdserver: revision of auth store is old"];

/// What a client knows about its contact with the cluster. Its concurrent requests share it, so
/// that an outage is reported once.
#[derive(Default)]
pub(super) struct Contact {
    has_answered: AtomicBool,
    /// When the current outage was last reported; `None` without one.
    reported: Mutex<Option<Instant>>,
}

impl Contact {
    pub(super) fn note_answer(&self) {
        self.has_answered.store(true, Ordering::Relaxed);
    }

    fn reported(&self) -> MutexGuard<'_, Option<Instant>> {
        self.reported.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Pauses that double up to a limit.
pub(super) struct Backoff {
    first: Duration,
    max: Duration,
    /// `None` until an attempt has failed.
    last: Option<Duration>,
}

impl Backoff {
    fn next_pause(&mut self) -> Duration {
        *self.last.insert(self.last.map_or(self.first, |last| last * 2).min(self.max))
    }
}

impl Client {
    /// Repeats `attempt` while it fails because of an outage, with pauses of up to `pause_max`.
    /// Repeating it must do no harm.
    ///
    /// # Errors
    /// A member refuses. Or no member has ever answered this client: its endpoints may be wrong.
    pub async fn outlast<T>(
        &self,
        pause_max: Duration,
        mut attempt: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        let mut backoff = self.backoff(pause_max);
        loop {
            match attempt().await {
                Err(error) if self.is_transient(&error) => {
                    self.wait_out(&error, &mut backoff).await;
                }
                Err(error) => return Err(error),
                Ok(answer) => {
                    self.end_outage(&mut backoff);
                    return Ok(answer);
                }
            }
        }
    }

    /// Passes a note on to the user, if the program has asked for that.
    pub fn note(&self, text: &str) {
        if let Some(notify) = self.extras.notify {
            notify(text);
        }
    }

    /// Whether a later attempt may succeed.
    pub(super) fn is_transient(&self, error: &ClientError) -> bool {
        match error {
            ClientError::Unavailable { .. }
            | ClientError::NotServed { .. }
            | ClientError::Unknown { .. } => self.contact.has_answered.load(Ordering::Relaxed),
            ClientError::Refused { text } => text.ends_with(BUSY_TEXT) || self.needs_login(text),
            _ => false,
        }
    }

    /// Whether the answer only calls for a new token. Every attempt begins with a login.
    fn needs_login(&self, text: &str) -> bool {
        self.credentials.is_some() && STALE_TOKEN_TEXTS.iter().any(|stale| text.ends_with(stale))
    }

    /// Whether every endpoint has refused the credentials, so that waiting does not help.
    pub(super) fn is_locked_out(&self, attempts: &[EndpointError]) -> bool {
        let is_final = |it: &EndpointError| refuses_credentials(it) && !self.needs_login(&it.text);
        !attempts.is_empty() && attempts.iter().all(is_final)
    }

    pub(super) fn backoff(&self, pause_max: Duration) -> Backoff {
        let first = Duration::from_millis(self.config.watch_retry_ms);
        Backoff { first, max: pause_max.min(PAUSE_MAX), last: None }
    }

    /// Reports the outage unless that was done recently, and pauses.
    pub(super) async fn wait_out(&self, cause: &ClientError, backoff: &mut Backoff) {
        self.report_outage(cause);
        sleep(backoff.next_pause()).await;
    }

    fn report_outage(&self, cause: &ClientError) {
        let mut reported = self.contact.reported();
        if reported.is_some_and(|at| at.elapsed() < REMINDER) {
            return;
        }
        *reported = Some(Instant::now());
        // The remedies in the whole messages are for commands that end.
        let cause = match cause {
            ClientError::Unavailable { attempts } | ClientError::NotServed { attempts } => {
                attempts.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
            }
            ClientError::Unknown { attempt } => attempt.to_string(),
            other => other.to_string(),
        };
        self.note(&format!("the cluster is unavailable, retrying: {cause}"));
    }

    /// Notes that an attempt has succeeded, and reports that if earlier ones failed.
    pub(super) fn end_outage(&self, backoff: &mut Backoff) {
        backoff.last = None;
        if self.contact.reported().take().is_some() {
            self.note("the cluster is available again");
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_net::tls::ClientTlsOptions;

    use super::*;
    use crate::{ClientConfig, Credentials};

    fn client() -> Client {
        Client::new(ClientConfig::default(), Vec::new(), &ClientTlsOptions::default()).unwrap()
    }

    #[test]
    fn pauses_double_up_to_the_limit_and_begin_anew_after_a_success() {
        let client = client();
        let mut backoff = client.backoff(Duration::MAX);
        let pauses = [(); 5].map(|()| backoff.next_pause().as_millis());
        assert_eq!(pauses, [500, 1000, 2000, 4000, 4000]);
        client.end_outage(&mut backoff);
        assert_eq!(backoff.next_pause().as_millis(), 500);
    }

    #[test]
    fn waiting_needs_an_earlier_answer_and_a_new_token_needs_a_password() {
        let (client, down) = (client(), ClientError::Unavailable { attempts: Vec::new() });
        assert!(!client.is_transient(&down));
        client.contact.note_answer();
        assert!(client.is_transient(&down));
        let expired = ClientError::Refused { text: INVALID_TOKEN_TEXT.to_owned() };
        assert!(!client.is_transient(&expired));
        let credentials = Credentials { user: "a".into(), password: "b".to_owned().into() };
        assert!(client.with_credentials(Some(credentials)).is_transient(&expired));
    }
}
