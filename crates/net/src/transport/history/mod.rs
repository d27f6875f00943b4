//! Keeps two foundings apart. `quorate_raft_founding` decides. This module holds the member's history,
//! and does what a meeting with another history demands.
//!
//! Say that A has founded the cluster with B, and then meets the late founder C. A stores C's disk before
//! it takes a message of C. A's next message to B may depend on C's vote, so A first repeats its handshake
//! with B. Thus B also knows that disk, and refuses C if C ever returns with another first disk.

mod alarm;
mod format;
#[cfg(test)]
mod tests;

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_raft::{Configuration, NodeId};
use quorate_raft_founding::history::{Disks, History};
use quorate_raft_founding::meeting::{GivesWay, Introduction, Meeting, Quorum};
use thiserror::Error;
use tokio::sync::Notify;
use tokio::task::spawn_blocking;

use self::alarm::Alarm;
pub(super) use self::format::Greeting;
pub use self::format::StoredHistory;
use self::format::{first_urls, short_name};
use super::config::PeerIdentity;
use super::handshake::Refusal;
use super::restores::is_restored;
use crate::description::Description;
use crate::identity::Incarnation;
use crate::mark::{OwnMark, Verdict};
pub use crate::sealed::FormatError as HistoryFormatError;
use crate::transport::Links;
use crate::url::Url;

/// Well below the timeout of a handshake, which waits for it.
const CONFIRMATION_MAX: Duration = Duration::from_secs(1);

/// What the connections need from their member to compare histories.
pub trait HistoryHost: Send + Sync + 'static {
    /// The history that was stored when the member started.
    fn stored(&self) -> Option<History>;

    /// Replaces the stored history durably. Blocks.
    ///
    /// # Errors
    /// The disk failed.
    fn store(&self, history: &StoredHistory) -> io::Result<()>;

    /// Whether the log has an entry.
    fn has_entries(&self) -> bool;

    /// Asks a quorum to confirm a read.
    fn confirm_quorum(&self) -> Pin<Box<dyn Future<Output = Quorum> + Send + '_>>;

    /// The mark of the member's directory. Without one, handshakes do not look for copies.
    fn mark(&self) -> Option<Arc<OwnMark>> {
        None
    }

    /// Stops the member because of a copy.
    fn stop(&self, _verdict: Verdict) {}
}

/// Why a peer's history was not merged.
#[derive(Debug, Error)]
pub(super) enum MergeError {
    #[error("the peer belongs to another founding of this cluster")]
    Contradiction,
    #[error("cannot store the history of the cluster: {0}")]
    Disk(#[from] io::Error),
}

pub(super) struct OwnHistory {
    identity: PeerIdentity,
    pub(super) host: Arc<dyn HistoryHost>,
    pub(super) mark: Option<Arc<OwnMark>>,
    state: Mutex<State>,
    /// What is on the disk. Locked during a change, so `state` need not wait for the disk.
    written: Mutex<Option<StoredHistory>>,
    /// Counts how often the history has grown.
    growth: AtomicU64,
    gives_way: Notify,
    alarm: Alarm,
}

struct State {
    current: StoredHistory,
    /// The latest member list that has the members' disks.
    members: Configuration,
    /// The version of the list that the member started with.
    version_min: u64,
    is_whole_history_superseded: bool,
}

fn recorded(configuration: &Configuration) -> Disks {
    let known = configuration.members.iter().filter(|(_, member)| member.incarnation != 0);
    known.map(|(&id, member)| (id, Incarnation(member.incarnation).disk())).collect()
}

impl OwnHistory {
    pub(super) fn new(
        identity: PeerIdentity,
        host: Arc<dyn HistoryHost>,
        members: &Configuration,
        links: &Links,
    ) -> Arc<Self> {
        let PeerIdentity { member, incarnation: owner, .. } = identity;
        let of_own_disk = |history| StoredHistory { owner, history, superseded_by: Vec::new() };
        let written = host.stored().map(of_own_disk);
        let current = written.clone().unwrap_or_else(|| {
            // A recovery can give its survivor a new first disk, which the stored histories of the
            // peers would contradict. So the voters of such a list do not stand for the founders.
            let is_voter = |id| members.recoveries() == 0 && members.is_voter(id);
            of_own_disk(History::initial(member, owner.disk(), is_voter, &recorded(members)))
        });
        Arc::new(Self {
            identity,
            mark: host.mark(),
            host,
            state: Mutex::new(State {
                current,
                members: members.clone(),
                version_min: members.version,
                is_whole_history_superseded: false,
            }),
            written: Mutex::new(written),
            growth: AtomicU64::new(0),
            gives_way: Notify::new(),
            alarm: Alarm::new(links),
        })
    }

    /// Follows the configuration in the log.
    pub(super) fn configure(&self, logged: &Configuration) {
        let mut state = self.lock();
        // A log that catches up begins with lists that record less than the member knows.
        if logged.version >= state.version_min && !logged.members.is_empty() {
            state.members.clone_from(logged);
        }
    }

    /// Changes whenever peers must be greeted again before they get a further message.
    pub(super) fn growth(&self) -> u64 {
        self.growth.load(Ordering::SeqCst)
    }

    pub(super) fn greeting(&self) -> Greeting {
        let has_entries = self.host.has_entries();
        let State { current, members, is_whole_history_superseded, .. } = &*self.lock();
        let names = members.members.iter().map(|(&id, member)| (id, short_name(member)));
        let introduction = Introduction {
            cluster: self.identity.cluster,
            member: self.identity.member,
            disk: self.identity.incarnation.disk(),
            history: current.history.clone(),
            recorded: recorded(members),
            names: names.filter(|(_, name)| !name.is_empty()).collect(),
            has_entries,
            is_rebuilt: is_restored(members.version) || members.recoveries() > 0,
        };
        Greeting {
            introduction,
            quorum: Quorum::Unconfirmed,
            claim: None,
            member_urls: first_urls(members),
            superseded_by: match is_whole_history_superseded {
                true => current.superseded_by.clone(),
                false => Vec::new(),
            },
        }
    }

    /// The greeting with this member's claim for the peer of this incarnation.
    pub(super) fn greeting_to(&self, peer: Incarnation) -> Greeting {
        Greeting { claim: self.mark.as_ref().map(|mark| mark.claim(peer.0)), ..self.greeting() }
    }

    /// Raises the alarm if a handshake with this peer has shown a fork.
    pub(super) fn report_refusal(&self, refusal: Refusal, peer: &Greeting) {
        if matches!(refusal, Refusal::Fork { .. }) {
            self.alarm.raise_fork(peer.introduction.member, &self.other_urls(peer));
        }
    }

    /// The URLs in a peer's list. That list may have this member too.
    fn other_urls(&self, peer: &Greeting) -> Vec<Url> {
        let own = self.lock().members.members.get(&self.identity.member).map(Description::of);
        let is_other = |url: &&Url| own.as_ref().is_none_or(|own| !own.peer_urls.contains(url));
        peer.member_urls.iter().filter(is_other).cloned().collect()
    }

    /// Makes every connection repeat its handshake before its next message.
    pub(super) fn greet_again(&self) {
        self.growth.fetch_add(1, Ordering::SeqCst);
    }

    pub(super) async fn confirm_quorum(&self) -> Quorum {
        let confirmed = tokio::time::timeout(CONFIRMATION_MAX, self.host.confirm_quorum()).await;
        confirmed.unwrap_or(Quorum::Unconfirmed)
    }

    /// The greeting for a receiver that has sent its own.
    pub(super) async fn greeting_for(&self, expected: NodeId, receiver: &Greeting) -> Greeting {
        let mut own = self.greeting_to(Incarnation::of_disk(receiver.introduction.disk));
        let meeting =
            Meeting { caller: &own.introduction, expected, receiver: &receiver.introduction };
        if meeting.is_split() {
            self.alarm.raise(
                expected,
                &own.introduction,
                meeting.order_of_receiver().reverse(),
                &self.other_urls(receiver),
            );
        }
        if meeting.gives_way(Quorum::Confirmed).is_some() {
            own.quorum = self.confirm_quorum().await;
        }
        own
    }

    /// Handles the call of a member of another history. `proved` has the URLs of that history's
    /// members, unless the caller's word does not count.
    pub(super) async fn called_by_other(
        self: &Arc<Self>,
        meeting: Meeting<'_>,
        caller: &Greeting,
        proved: Option<Vec<Url>>,
    ) -> Result<(), MergeError> {
        if meeting.is_split() {
            self.alarm.raise(
                meeting.caller.member,
                meeting.receiver,
                meeting.order_of_receiver(),
                &self.other_urls(caller),
            );
        }
        match meeting.gives_way(caller.quorum).zip(proved) {
            Some((who, earlier)) => self.give_way(who, earlier).await,
            None => Ok(()),
        }
    }

    /// Durably learns what an admitted peer knows.
    pub(super) async fn merge(self: &Arc<Self>, peer: &Greeting) -> Result<(), MergeError> {
        let theirs = peer.introduction.history.clone();
        // Most connections bring nothing new, and must not wait for a thread.
        let is_known = self.written.try_lock().is_ok_and(|written| {
            written.as_ref().is_some_and(|stored| {
                stored.history.merge(&theirs).as_ref() == Some(&stored.history)
            })
        });
        if !is_known {
            self.change(move |stored| {
                stored.history = stored.history.merge(&theirs).ok_or(MergeError::Contradiction)?;
                Ok(())
            })
            .await?;
        }
        self.alarm.clear(peer.introduction.member);
        if peer.superseded_by.is_empty() || self.greeting().introduction.is_deliberate() {
            return Ok(());
        }
        self.give_way(GivesWay::History, peer.superseded_by.clone()).await
    }

    async fn give_way(
        self: &Arc<Self>,
        who: GivesWay,
        earlier: Vec<Url>,
    ) -> Result<(), MergeError> {
        if earlier.is_empty() {
            return Ok(());
        }
        self.lock().is_whole_history_superseded |= who == GivesWay::History;
        self.change(|stored| {
            stored.superseded_by = earlier;
            Ok(())
        })
        .await
    }

    /// Waits until this member has durably given way to another history.
    pub(super) async fn superseded(&self) {
        self.gives_way.notified().await;
    }

    /// The whole change runs on another thread, so a connection that ends cannot interrupt it.
    async fn change(
        self: &Arc<Self>,
        edit: impl FnOnce(&mut StoredHistory) -> Result<(), MergeError> + Send + 'static,
    ) -> Result<(), MergeError> {
        let own = Arc::clone(self);
        let changing = spawn_blocking(move || {
            let mut written = own.written.lock().unwrap_or_else(PoisonError::into_inner);
            let before = own.lock().current.clone();
            let mut next = before.clone();
            edit(&mut next)?;
            assert!(!next.history.contradicts(&before.history), "a member keeps its founding");
            if written.as_ref() != Some(&next) {
                match own.host.store(&next) {
                    Ok(()) => *written = Some(next.clone()),
                    // The log gives the same history again, so a full disk need not cut the member off.
                    Err(error) if next == before => {
                        tracing::debug!(%error, "cannot store the history");
                    }
                    Err(error) => return Err(error.into()),
                }
            }
            own.lock().current.clone_from(&next);
            own.growth.fetch_add(u64::from(next.history != before.history), Ordering::SeqCst);
            if !next.superseded_by.is_empty() {
                own.gives_way.notify_one();
            }
            Ok(())
        });
        changing.await.map_err(io::Error::other)?
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
