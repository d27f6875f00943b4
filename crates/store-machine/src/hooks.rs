//! The interface for code that a host adds to its database, such as notifications and lease clocks.

use std::sync::Arc;

use quorate_kv::auth::Auth;
use quorate_kv::{Command, Kv, KvError, Revision};
use quorate_raft::{EntryId, NodeId};
use quorate_registry::{Changes, Registry};
use quorate_store::{StoreError, StoredKv};

use super::alarms::Alarms;
use super::command::Token;
use super::database::Applied;
use crate::follow::Following;

/// Code of a host that its [`Database`](super::Database) calls on the thread that applies commands,
/// so it must not block. Hooks may read from the store, also in steps, but must not apply commands.
pub trait Hooks: Sized + 'static {
    /// The response to a command.
    type Response: From<Result<Applied, KvError>>;

    /// Creates the hooks of a database with this content.
    fn new(kv: &Kv) -> Self;

    /// Whether a caller may wait here for the responses to the [batches](crate::batch) of this member.
    fn answers_batches_of(&self, _proposer: NodeId) -> bool {
        true
    }

    /// Called after a command was applied, and before its sender gets the response. The values of
    /// its puts have moved from `command` to the events.
    fn applied(
        &mut self,
        stored: &mut StoredKv,
        entry: EntryId,
        command: &Command,
        applied: &quorate_kv::Applied,
    ) {
        let _ = (stored, entry, command, applied);
    }

    /// Called after the database was opened, and after a snapshot or a recovery has changed all of the
    /// registry.
    fn registry_loaded(&mut self, registry: &Registry) {
        let _ = registry;
    }

    /// Called after each command of the registry, and before its sender gets the response.
    fn registry_changed(&mut self, entry: EntryId, registry: &Registry, changes: &Changes) {
        let _ = (entry, registry, changes);
    }

    /// Called with the users and roles after the database was opened, and after each change.
    fn auth_changed(&mut self, auth: &Arc<Auth>) {
        let _ = auth;
    }

    /// Called with the alarms after the database was opened, and after each change.
    fn alarms_changed(&mut self, alarms: &Arc<Alarms>) {
        let _ = alarms;
    }

    /// Called after the database was opened, and when it begins or ceases to follow etcd. The host
    /// must not end leases while the cluster follows.
    fn following_changed(&mut self, following: &Following) {
        let _ = following;
    }

    /// Called after records or leases of etcd were added, or a recovery has skipped revisions.
    fn copied(&mut self, kv: &Kv) {
        let _ = kv;
    }

    /// Called with each new token of a user. The database does not store tokens.
    fn token_made(&mut self, entry: EntryId, token: Token) {
        let _ = (entry, token);
    }

    /// Called after a snapshot has replaced the content of the store.
    fn installed(&mut self, stored: &mut StoredKv) {
        let _ = stored;
    }

    /// Called after a compaction has ended. The space of the removed records is free now, or after
    /// the next flush.
    fn compacted(&mut self, revision: Revision) {
        let _ = revision;
    }

    /// Called after all waiting commands were applied, and before a step of background work.
    fn before_background(&mut self, kv: &Kv) {
        let _ = kv;
    }

    /// Called when no background work is left. Returns whether there may be more now, because the
    /// hooks ended a read that delayed it.
    fn idle(&mut self, stored: &mut StoredKv) -> bool {
        let _ = stored;
        false
    }

    /// Called, on any thread, if an unused snapshot could not be removed from the disk. The next
    /// start removes it.
    fn snapshot_left(error: &StoreError) {
        let _ = error;
    }
}

/// For a host without hooks.
impl Hooks for () {
    type Response = Result<Applied, KvError>;

    fn new(_: &Kv) -> Self {}
}
