//! The server's hooks in its database: they notify tasks of changes, update the deadlines of
//! leases, and count for the metrics.

use std::sync::{Arc, OnceLock};

use quorate_kv::auth::Auth;
use quorate_kv::{Command, Kv, KvError, KvEvent, Revision};
use quorate_raft::{EntryId, NodeId};
use quorate_registry::{Changes, Registry};
use quorate_store::{StoreError, StoredKv};
use quorate_store_machine::{Applied, Hooks, Token};
use tokio::sync::watch;

use super::{Accounts, LeaseClock, RegistryFeed};
use crate::activity::Activity;
use crate::recent_requests::Recorder;
use quorate_store_machine::follow::Following;
use std::sync::atomic::Ordering;

/// The hooks of the server.
#[derive(Debug)]
pub struct ServerHooks {
    leases: Arc<LeaseClock>,
    accounts: Arc<Accounts>,
    registry: Arc<RegistryFeed>,
    recorder: Arc<Recorder>,
    activity: Arc<Activity>,
    /// Whether the cluster follows etcd.
    following: watch::Sender<bool>,
    /// The revision of the last finished compaction.
    compacted: watch::Sender<Revision>,
    /// The store's revision. Its receivers were last woken for `announced`.
    revisions: watch::Sender<Revision>,
    announced: Revision,
    changes: ChangeCounts,
    /// Whether the last call of `auth_changed` brought another revision.
    is_auth_revised: bool,
    /// This member, once its writes share entries.
    sharing_member: OnceLock<NodeId>,
}

/// Numbers of changes since the member was started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeCounts {
    pub puts: u64,
    /// Deleted keys.
    pub deletes: u64,
}

impl ChangeCounts {
    fn count(&mut self, events: &[KvEvent]) {
        let puts = events.iter().filter(|event| matches!(event, KvEvent::Put(_))).count();
        self.puts += puts as u64;
        self.deletes += (events.len() - puts) as u64;
    }
}

impl ServerHooks {
    /// Call it before this member proposes its first batch.
    pub(crate) fn answer_batches_of(&self, own: NodeId) {
        self.sharing_member.get_or_init(|| own);
    }

    /// The changes since the database was opened.
    pub fn changes(&self) -> ChangeCounts {
        self.changes
    }

    /// Follows the revision of the last finished compaction. The next flush frees the space of
    /// everything that it removed.
    pub fn compactions(&self) -> watch::Receiver<Revision> {
        self.compacted.subscribe()
    }

    /// Follows the store's revision, which includes every command that was answered. Receivers are
    /// woken once for a batch of commands.
    pub fn revisions(&self) -> watch::Receiver<Revision> {
        self.revisions.subscribe()
    }

    /// The deadlines of leases.
    pub fn lease_clock(&self) -> Arc<LeaseClock> {
        Arc::clone(&self.leases)
    }

    /// The users and their tokens.
    pub fn accounts(&self) -> Arc<Accounts> {
        Arc::clone(&self.accounts)
    }

    pub(crate) fn activity(&self) -> Arc<Activity> {
        Arc::clone(&self.activity)
    }

    pub(crate) fn following(&self) -> watch::Receiver<bool> {
        self.following.subscribe()
    }

    pub(crate) fn registry_feed(&self) -> Arc<RegistryFeed> {
        Arc::clone(&self.registry)
    }

    /// It is here because the hooks are all that the gates and the lessor of a member share.
    pub(crate) fn recorder(&self) -> Arc<Recorder> {
        Arc::clone(&self.recorder)
    }

    /// Does not wake the receivers, because more commands of the batch may follow.
    fn note_revision(&self, kv: &Kv) {
        self.revisions.send_if_modified(|noted| {
            *noted = kv.revision();
            false
        });
    }
}

impl Hooks for ServerHooks {
    type Response = Result<Applied, KvError>;

    fn new(kv: &Kv) -> Self {
        let compacted = if kv.compaction_is_done() { kv.compact_revision() } else { Revision(-1) };
        let leases = Arc::<LeaseClock>::default();
        Self {
            leases: Arc::clone(&leases),
            accounts: Arc::default(),
            registry: Arc::new(RegistryFeed::new()),
            recorder: Arc::new(Recorder::new()),
            activity: Arc::clone(&leases.activity),
            following: watch::Sender::new(false),
            compacted: watch::Sender::new(compacted),
            revisions: watch::Sender::new(kv.revision()),
            announced: kv.revision(),
            changes: ChangeCounts::default(),
            is_auth_revised: false,
            sharing_member: OnceLock::new(),
        }
    }

    fn answers_batches_of(&self, proposer: NodeId) -> bool {
        self.sharing_member.get() == Some(&proposer)
    }

    fn applied(
        &mut self,
        stored: &mut StoredKv,
        entry: EntryId,
        command: &Command,
        applied: &quorate_kv::Applied,
    ) {
        if let Ok(response) = &applied.result {
            self.leases.applied(entry.term.0, stored.kv(), command, response);
            self.activity.applied(response);
        }
        self.changes.count(&applied.events);
        // This must come before the command's response: a client that starts a watch after the
        // response must not see its own change.
        self.note_revision(stored.kv());
    }

    fn registry_loaded(&mut self, registry: &Registry) {
        self.registry.loaded(registry);
    }

    fn registry_changed(&mut self, _: EntryId, registry: &Registry, changes: &Changes) {
        self.registry.changed(registry, changes);
    }

    fn auth_changed(&mut self, auth: &Arc<Auth>) {
        self.is_auth_revised = self.accounts.auth().revision() != auth.revision();
        self.accounts.auth_changed(auth);
    }

    fn following_changed(&mut self, following: &Following) {
        let is_active = following.is_active();
        self.activity.is_following.store(is_active, Ordering::Release);
        if self.following.send_replace(is_active) != is_active {
            self.leases.set_paused(is_active);
        }
    }

    fn copied(&mut self, kv: &Kv) {
        self.note_revision(kv);
    }

    fn token_made(&mut self, entry: EntryId, token: Token) {
        self.accounts.add_token(entry.index.0, token);
    }

    fn installed(&mut self, stored: &mut StoredKv) {
        // Authentication may have been off meanwhile, which ends all tokens.
        if self.is_auth_revised {
            self.accounts.forget_tokens();
        }
        self.leases.state_replaced();
        self.note_revision(stored.kv());
    }

    fn compacted(&mut self, revision: Revision) {
        if self.compacted.send_replace(revision) != revision {
            // In the words of etcd, which log-based monitors look for.
            tracing::info!(compact_revision = revision.0, "finished scheduled compaction");
        }
    }

    fn before_background(&mut self, kv: &Kv) {
        if std::mem::replace(&mut self.announced, kv.revision()) != kv.revision() {
            self.revisions.send_replace(kv.revision());
        }
    }

    fn snapshot_left(error: &StoreError) {
        tracing::warn!(%error, "cannot remove a received snapshot");
    }
}
