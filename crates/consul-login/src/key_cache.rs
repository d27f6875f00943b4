//! Keeps the keys of issuers, and limits how often a server fetches them.
//!
//! A JWT with an unknown key causes a fetch, because the issuer may have rotated its keys. Any client
//! can send such JWTs. So logins share fetches, and wait out a pause between two. To refuse a login
//! during the pause would let such a client block every new key.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Mutex as AsyncMutex, Semaphore};
use tokio::time::{Instant, sleep_until};

use crate::fetch::{FetchError, RemoteKeys};
use crate::keys::KeySet;
use crate::method::METHODS_MAX;

/// Between the starts of two fetches from one issuer.
const FETCH_PAUSE: Duration = Duration::from_millis(500);
/// Older keys are fetched again, so that a withdrawn key stops working.
const AGE_MAX: Duration = Duration::from_secs(5 * 60);
/// The same, while the issuer fails.
const AGE_IN_OUTAGE_MAX: Duration = Duration::from_secs(60 * 60);
/// For this long after a failed fetch, logins with a known key do not wait for another.
const OUTAGE_PAUSE: Duration = Duration::from_secs(30);
/// Logins that wait for one issuer.
const WAITING_MAX: usize = 1024;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The keys that one server has fetched.
#[derive(Default)]
pub struct KeyCache(Mutex<BTreeMap<RemoteKeys, Arc<Issuer>>>);

impl KeyCache {
    pub(crate) fn issuer(&self, remote: &RemoteKeys) -> Arc<Issuer> {
        let mut issuers = lock(&self.0);
        if let Some(issuer) = issuers.get(remote) {
            return Arc::clone(issuer);
        }
        // Only changed and deleted methods can fill the cache, so this is rare.
        if issuers.len() >= METHODS_MAX {
            issuers.clear();
        }
        let issuer = Arc::new(Issuer {
            remote: remote.clone(),
            history: Mutex::default(),
            turn: Arc::default(),
            waiting: Semaphore::new(WAITING_MAX),
        });
        issuers.insert(remote.clone(), Arc::clone(&issuer));
        issuer
    }
}

pub(crate) struct Issuer {
    remote: RemoteKeys,
    history: Mutex<History>,
    /// Held during a fetch.
    turn: Arc<AsyncMutex<()>>,
    waiting: Semaphore,
}

impl Issuer {
    /// The keys that a login may use without a fetch.
    pub(crate) fn known_keys(&self) -> Option<Arc<KeySet>> {
        lock(&self.history).usable_keys(Instant::now())
    }

    /// The result of a fetch that began after this call. It has the key of every JWT issued before.
    pub(crate) async fn current_keys(self: &Arc<Self>) -> Result<Arc<KeySet>, FetchError> {
        let asked = Instant::now();
        let _place = self.waiting.try_acquire().map_err(|_| FetchError::Busy)?;
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let last = lock(&self.history).last.clone();
        match last {
            Some(last) if last.began > asked => return last.result,
            Some(last) => sleep_until(last.began + FETCH_PAUSE).await,
            None => {}
        }
        // A task completes the fetch for the other logins, even if this client leaves.
        let issuer = Arc::clone(self);
        let task = tokio::spawn(async move {
            let (_turn, began) = (turn, Instant::now());
            let result = issuer.remote.fetch().await.map(Arc::new);
            lock(&issuer.history).record(Fetch { began, result: result.clone() });
            result
        });
        task.await.map_err(|error| FetchError::Request(error.to_string()))?
    }
}

#[derive(Clone)]
struct Fetch {
    began: Instant,
    result: Result<Arc<KeySet>, FetchError>,
}

#[derive(Default)]
struct History {
    last: Option<Fetch>,
    last_success: Option<Fetch>,
}

impl History {
    fn record(&mut self, fetch: Fetch) {
        let had_failed = self.last.as_ref().is_some_and(|last| last.result.is_err());
        match &fetch.result {
            Ok(_) => self.last_success = Some(fetch.clone()),
            Err(_) if had_failed => {}
            Err(error) => tracing::warn!(%error, "cannot fetch the keys of an auth method"),
        }
        self.last = Some(fetch);
    }

    fn usable_keys(&self, now: Instant) -> Option<Arc<KeySet>> {
        let (last, success) = (self.last.as_ref()?, self.last_success.as_ref()?);
        let is_outage = last.result.is_err() && now < last.began + OUTAGE_PAUSE;
        let age_max = if is_outage { AGE_IN_OUTAGE_MAX } else { AGE_MAX };
        success.result.clone().ok().filter(|_| now < success.began + age_max)
    }
}

#[test]
fn old_keys_serve_only_in_an_outage_and_not_forever() {
    let (start, mut history) = (Instant::now(), History::default());
    let at = |seconds| start + Duration::from_secs(seconds);
    history.record(Fetch { began: at(0), result: Ok(Arc::default()) });
    for (failure, end) in [(None, 300), (Some(10), 300), (Some(400), 430), (Some(3590), 3600)] {
        if let Some(seconds) = failure {
            history.record(Fetch { began: at(seconds), result: Err(FetchError::Timeout) });
        }
        assert!(history.usable_keys(at(end - 1)).is_some(), "{failure:?}");
        assert!(history.usable_keys(at(end)).is_none(), "{failure:?}");
    }
}
