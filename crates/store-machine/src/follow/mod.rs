//! Follows a running etcd: an importer sends its history, leases and users through the log.
//!
//! ```text
//!   empty --Begin--> following --Open--> an ordinary cluster
//!                     |     ^
//!                     `-----'  Records, Leases, Compact, Users, Compared
//! ```
//!
//! While the cluster follows, every other change of keys, leases and users is refused, and so is the
//! expiry of leases.

mod state;
mod step;

use prost::Message;
use quorate_kv::auth::Auth;
use quorate_kv::{Command as StoreCommand, CompactionRequest, Copied, KvError, Revision};
use quorate_raft::EntryId;

pub use self::state::Following;
pub use self::step::{Action, Leases, Part, Records, STEP_BYTES_MAX, Step};
use crate::{Applied, Author, Database, Hooks, MachineError};

impl<H: Hooks> Database<H> {
    /// Whether and how far the cluster has followed etcd.
    pub fn following(&self) -> &Following {
        self.guard.following()
    }

    /// Applies a [`Command::Follow`](crate::Command::Follow). Like a token, it has no result: the
    /// importer reads the state afterwards.
    pub(crate) fn apply_follow(
        &mut self,
        entry: EntryId,
        author: &Author,
        step: &[u8],
    ) -> Result<Result<Applied, KvError>, MachineError> {
        let action = match self.admit_step(author, step) {
            Ok(Some(action)) => action,
            other => return Ok(other.map(|_| Applied::Auth)),
        };
        let applied = match action {
            Action::Compact(revision) => {
                let request = CompactionRequest { revision: Revision(revision), physical: false };
                // A compaction that was made before fails, and has no effect.
                self.run_kv(entry, Ok(()), StoreCommand::Compact(request)).map(|_| Ok(()))?
            }
            action => self.take_step(entry, action),
        };
        self.record_checksums(entry);
        Ok(applied.map(|()| Applied::Auth))
    }

    /// Returns the action of a complete step for the cluster that this one follows.
    fn admit_step(&mut self, author: &Author, step: &[u8]) -> Result<Option<Action>, KvError> {
        self.auth().check_root(author.requester())?;
        let decode = |bytes: &[u8]| Step::decode(bytes).map_err(|_| KvError::InvalidCopy);
        let Step { source, action } = decode(step)?;
        let action = action.ok_or(KvError::InvalidCopy)?;
        if action == Action::Begin(()) && self.is_unused() {
            self.guard.change_following(|following| following.source = source);
            self.show_following();
        }
        if !self.following().is_active() || self.following().source != source {
            return Ok(None);
        }
        let Action::Part(part) = action else { return Ok(Some(action)) };
        match self.guard.change_following(|following| following.receive(part)) {
            Some(whole) => Ok(decode(&whole)?.action),
            None => Ok(None),
        }
    }

    /// Whether clients have never written a key, and have no lease.
    pub fn is_unused(&self) -> bool {
        self.following().source == 0
            && self.kv().revision() == Revision(1)
            && self.kv().lease_count() == 0
            && self.registry().mirror().is_none()
    }

    fn take_step(&mut self, entry: EntryId, action: Action) -> Result<(), KvError> {
        let revision = self.kv().revision().0;
        match action {
            Action::Records(records) if records.after == revision => {
                let has_gaps = records.compacted > revision;
                self.copy(entry, records.into())?;
                if has_gaps {
                    self.guard.change_following(|following| following.compared = 0);
                }
            }
            Action::Leases(leases) => self.copy(entry, leases.into())?,
            Action::Users(encoded) => {
                self.guard.replace_auth(Auth::decode(&encoded).map_err(|_| KvError::InvalidCopy)?);
                self.show_auth();
            }
            Action::Compared(compared) => self.guard.change_following(|following| {
                if compared == 0 || (following.compared..=revision).contains(&compared) {
                    following.compared = compared;
                }
            }),
            Action::Open(at) if (1..=self.following().compared).contains(&at) => {
                self.guard.change_following(|following| following.open(revision));
                self.show_following();
            }
            _ => {}
        }
        Ok(())
    }

    fn copy(&mut self, entry: EntryId, copied: Copied) -> Result<(), KvError> {
        self.alarms().check_change(true)?;
        self.stored.apply_copy(entry.index.0, copied)?;
        self.recent_keys().clear(self.kv().revision());
        let (hooks, kv) = self.hooks_and_kv();
        hooks.copied(kv);
        Ok(())
    }

    pub(crate) fn show_following(&mut self) {
        let following = std::sync::Arc::clone(self.guard.following());
        self.hooks_and_kv().0.following_changed(&following);
    }
}
