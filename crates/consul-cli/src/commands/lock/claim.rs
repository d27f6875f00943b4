//! Takes, watches and releases a lock, with the keys that Consul's clients use.
//!
//! A plain lock is the key `PREFIX/.lock`, held by a session. In a semaphore, each contender holds
//! the key `PREFIX/SESSION` as a sign of life, and `.lock` lists the holders. Contenders change that
//! list by check-and-set, and drop the holders whose sign of life is gone.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use quorate_consul_client::Request;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::LockError;
use super::session::{Behavior, Connection, RETRY_PAUSE};
use crate::commands::kv::Entry;

/// By these flags of a key, Consul's clients tell the two uses apart.
const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;
const LOCK_NAME: &str = ".lock";
const WAIT_MAX: Duration = Duration::from_secs(15);

/// The value of a semaphore's `.lock`.
#[derive(Deserialize, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Slots {
    limit: usize,
    holders: BTreeMap<String, bool>,
}

/// What one read shows. A plain lock has one slot.
struct State {
    /// Only with the holders that are alive.
    slots: Slots,
    /// The last change of `.lock`, or 0 if it does not exist.
    modify_index: u64,
    read_index: u64,
}

pub(super) enum Cleanup {
    Done,
    InUse,
}

/// One session's claim to a lock.
pub(super) struct Claim<'a> {
    connection: Connection<'a>,
    session: &'a str,
    /// Empty, or ends with a slash.
    folder: String,
    holders_max: usize,
}

/// Cleans a prefix as Go's `path.Join` does, so that all contenders arrive at the same keys.
fn folder(prefix: &str) -> String {
    let mut names = Vec::new();
    for name in prefix.split('/') {
        match name {
            "" | "." => {}
            ".." => _ = names.pop(),
            name => names.push(name),
        }
    }
    names.iter().flat_map(|name| [name, "/"]).collect()
}

impl<'a> Claim<'a> {
    pub(super) fn new(
        connection: Connection<'a>,
        session: &'a str,
        prefix: &str,
        holders_max: usize,
    ) -> Self {
        Self { connection, session, folder: folder(prefix), holders_max }
    }

    /// A contender's sign of life must vanish with its session.
    pub(super) fn behavior(holders_max: usize) -> Behavior {
        if holders_max > 1 { Behavior::Delete } else { Behavior::Release }
    }

    /// Waits for a free slot, and takes it. Tries at least once. Returns whether it holds one.
    pub(super) async fn acquire(&self, patience: Option<Duration>) -> Result<bool, LockError> {
        let began = Instant::now();
        if self.is_semaphore()
            && !self.write(self.put(self.session).query("acquire", self.session)).await?
        {
            return Err(LockError::Revoked);
        }
        let mut state = self.read(0, Duration::ZERO).await?;
        loop {
            let has_room = state.slots.holders.len() < self.holders_max;
            if has_room && self.take(&mut state).await? {
                return Ok(true);
            }
            let remaining = patience.map_or(WAIT_MAX, |time| time.saturating_sub(began.elapsed()));
            if remaining.is_zero() {
                return Ok(false);
            }
            // A free lock is refused during the lock delay, whose end wakes no query.
            let wait = if has_room { RETRY_PAUSE } else { WAIT_MAX };
            state = self.read(state.read_index, wait.min(remaining)).await?;
        }
    }

    async fn take(&self, state: &mut State) -> Result<bool, LockError> {
        if !self.is_semaphore() {
            return self.write(self.put(LOCK_NAME).query("acquire", self.session)).await;
        }
        state.slots.holders.insert(self.session.to_owned(), true);
        if !self.store(state).await? {
            return Ok(false);
        }
        // The list also accepts a session that ended while it waited, but the others would drop it.
        let is_alive = self.read(0, Duration::ZERO).await?.slots.holders.contains_key(self.session);
        if is_alive { Ok(true) } else { Err(LockError::Revoked) }
    }

    /// Waits until the slot is gone, or more than `retries` reads in a row have failed.
    pub(super) async fn lost(&self, retries: u32) -> LockError {
        let (mut index, mut failures) = (0, 0);
        loop {
            match self.read(index, WAIT_MAX).await {
                Ok(state) if state.slots.holders.contains_key(self.session) => {
                    (index, failures) = (state.read_index, 0);
                }
                Ok(_) => return LockError::Revoked,
                Err(LockError::Call(error)) if error.is_transient() && failures < retries => {
                    (index, failures) = (0, failures + 1);
                    sleep(RETRY_PAUSE).await;
                }
                Err(error) => return error,
            }
        }
    }

    /// Frees the slot, if it has one, and deletes `.lock` if no holder remains.
    pub(super) async fn release(&self) -> Result<Cleanup, LockError> {
        let request = if self.is_semaphore() {
            Request::delete("kv").key(&self.key(self.session))
        } else {
            self.put(LOCK_NAME).query("release", self.session)
        };
        self.write(request).await?;
        let state = self.read(0, Duration::ZERO).await?;
        if state.slots.holders.is_empty() {
            let request = Request::delete("kv").key(&self.key(LOCK_NAME));
            if state.modify_index == 0
                || self.write(request.query("cas", state.modify_index)).await?
            {
                return Ok(Cleanup::Done);
            }
        } else if self.is_semaphore() {
            // Only tidies the list, so a lost race does not matter.
            self.store(&state).await?;
        }
        Ok(Cleanup::InUse)
    }

    async fn read(&self, index: u64, wait: Duration) -> Result<State, LockError> {
        let key = self.key(LOCK_NAME);
        let request = if self.is_semaphore() {
            Request::get("kv").key(&self.folder).switch("recurse")
        } else {
            Request::get("kv").key(&key)
        };
        let answer = self.connection.read(request, index, wait).await?;
        let entries = Entry::all_in(&answer)?;
        let lock = entries.iter().find(|entry| entry.key == key);
        let mut holders =
            lock.map(|lock| self.listed_holders(lock)).transpose()?.unwrap_or_default();
        holders.retain(|holder, _| {
            !holder.is_empty() && entries.iter().any(|entry| entry.session == *holder)
        });
        Ok(State {
            slots: Slots { limit: self.holders_max, holders },
            modify_index: lock.map_or(0, |lock| lock.modify_index),
            read_index: answer.index(),
        })
    }

    fn listed_holders(&self, lock: &Entry) -> Result<BTreeMap<String, bool>, LockError> {
        if lock.flags != self.flags() {
            return Err(LockError::OtherUse(if self.is_semaphore() {
                "semaphore"
            } else {
                "lock"
            }));
        }
        if !self.is_semaphore() {
            return Ok(BTreeMap::from([(lock.session.clone(), true)]));
        }
        let slots: Slots = serde_json::from_slice(lock.value()).map_err(LockError::Damaged)?;
        if slots.limit != self.holders_max {
            return Err(LockError::OtherLimit { stored: slots.limit, own: self.holders_max });
        }
        Ok(slots.holders)
    }

    /// Replaces a semaphore's list, unless it has changed since the read.
    async fn store(&self, state: &State) -> Result<bool, LockError> {
        self.write(self.put(LOCK_NAME).query("cas", state.modify_index).json(&state.slots)).await
    }

    async fn write(&self, request: Request) -> Result<bool, LockError> {
        Ok(self.connection.write(request).await?.json()?)
    }

    fn put(&self, name: &str) -> Request {
        Request::put("kv").key(&self.key(name)).query("flags", self.flags())
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }

    fn flags(&self) -> u64 {
        if self.is_semaphore() { SEMAPHORE_FLAGS } else { LOCK_FLAGS }
    }

    fn is_semaphore(&self) -> bool {
        self.holders_max > 1
    }
}

impl fmt::Display for Claim<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_semaphore() {
            let prefix = self.folder.trim_end_matches('/');
            write!(f, "semaphore (limit {}) at prefix: {prefix}", self.holders_max)
        } else {
            write!(f, "lock at path: {}", self.key(LOCK_NAME))
        }
    }
}
