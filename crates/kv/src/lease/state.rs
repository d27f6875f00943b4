//! Leases in the state: their durations and their keys.
//!
//! Commands look up only the leases that they name, or those of the keys that they change. So their
//! cost does not depend on the number of leases. Changed leases are listed for the next flush.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use crate::apply::{Done, Writer};
use crate::digest::Digest;
use crate::error::{KvError, ReadError};
use crate::history::KeptLease;
use crate::kv::Kv;
use crate::request::{LeaseExpireRequest, LeaseGrantRequest};
use crate::response::{KvEvent, LeaseExpireResponse, LeaseGrantResponse, Response};
use crate::revision::LeaseId;

/// All leases.
#[derive(Debug, Default)]
pub(crate) struct Leases {
    leases: BTreeMap<LeaseId, Lease>,
    /// Leases that were granted or ended since the last flush.
    changed: BTreeSet<LeaseId>,
    /// The sum of the digests of all leases.
    digest: u64,
}

#[derive(Debug)]
struct Lease {
    kept: KeptLease,
    /// Ordered, because the keys are deleted in this order.
    keys: BTreeSet<Box<[u8]>>,
}

impl Leases {
    pub(crate) fn ttl_seconds(&self, lease: LeaseId) -> Option<i64> {
        self.kept(lease).map(|kept| kept.ttl_seconds)
    }

    fn kept(&self, lease: LeaseId) -> Option<KeptLease> {
        self.leases.get(&lease).map(|lease| lease.kept)
    }

    /// Adds a stored lease. Returns false if its ID exists already.
    pub(crate) fn load(&mut self, lease: LeaseId, kept: KeptLease) -> bool {
        self.digest = self.digest.wrapping_add(digest_of(lease, kept));
        self.leases.insert(lease, Lease { kept, keys: BTreeSet::new() }).is_none()
    }

    /// Attaches a key that has no lease. Returns whether the lease exists.
    pub(crate) fn attach(&mut self, lease: LeaseId, key: &[u8]) -> bool {
        let lease = self.leases.get_mut(&lease);
        lease.map(|lease| lease.keys.insert(Box::from(key))).is_some()
    }

    /// Moves a key from one lease to another; 0 stands for none.
    pub(crate) fn move_key(&mut self, key: &[u8], from: LeaseId, to: LeaseId) {
        if from == to {
            return;
        }
        // A lease that ends is removed before its keys are deleted.
        if let Some(lease) = self.leases.get_mut(&from) {
            lease.keys.remove(key);
        }
        if to != LeaseId(0) {
            assert!(self.attach(to, key), "the plan has checked the lease of a put");
        }
    }

    /// Takes the changed leases since the last call, with `None` for ended ones.
    pub(crate) fn take_changes(&mut self) -> Vec<(LeaseId, Option<KeptLease>)> {
        let changed = std::mem::take(&mut self.changed);
        changed.into_iter().map(|lease| (lease, self.kept(lease))).collect()
    }
}

/// Leaves out the index of the grant, which the first format of stored leases lacks.
fn digest_of(lease: LeaseId, kept: KeptLease) -> u64 {
    let mut digest = Digest::default();
    digest.lease_grant(lease, kept.ttl_seconds);
    digest.value()
}

impl Kv {
    /// A checksum of the IDs and durations of all leases, whatever changes led to them; 0 without
    /// any.
    pub fn lease_digest(&self) -> u64 {
        self.leases.digest
    }

    /// The duration of a lease in seconds, if it exists.
    pub fn lease_ttl_seconds(&self, lease: LeaseId) -> Option<i64> {
        self.leases.ttl_seconds(lease)
    }

    /// The keys of a lease, in order.
    pub fn lease_keys(&self, lease: LeaseId) -> impl Iterator<Item = &[u8]> {
        let lease = self.leases.leases.get(&lease);
        lease.into_iter().flat_map(|lease| lease.keys.iter().map(|key| &**key))
    }

    /// The first key of a lease that is not before `from`.
    pub(crate) fn lease_key_from(&self, lease: LeaseId, from: &[u8]) -> Option<&[u8]> {
        let keys = &self.leases.leases.get(&lease)?.keys;
        keys.range::<[u8], _>((Bound::Included(from), Bound::Unbounded)).next().map(|key| &**key)
    }

    /// All leases with their durations in seconds, ordered by ID.
    pub fn leases(&self) -> impl Iterator<Item = (LeaseId, i64)> {
        self.leases.leases.iter().map(|(id, lease)| (*id, lease.kept.ttl_seconds))
    }

    /// The index of the log entry that granted the latest of the existing leases; 0 if there are
    /// none.
    pub fn last_grant(&self) -> u64 {
        let granted = self.leases.leases.values().map(|lease| lease.kept.granted_at);
        granted.max().unwrap_or(0)
    }

    /// The index of the log entry that granted the lease, if it exists.
    pub fn lease_granted_at(&self, lease: LeaseId) -> Option<u64> {
        self.leases.kept(lease).map(|kept| kept.granted_at)
    }

    /// The number of leases.
    pub fn lease_count(&self) -> usize {
        self.leases.leases.len()
    }

    pub(crate) fn apply_lease_grant(
        &mut self,
        granted_at: u64,
        request: &LeaseGrantRequest,
    ) -> Result<Done, ReadError> {
        request.validate()?;
        let (lease, ttl_seconds) = (request.lease, request.ttl_seconds.max(1));
        if self.leases.ttl_seconds(lease).is_some() {
            return Err(KvError::LeaseExists.into());
        }
        self.leases.load(lease, KeptLease { ttl_seconds, granted_at });
        self.leases.changed.insert(lease);
        self.digest.lease_grant(lease, ttl_seconds);
        let response = LeaseGrantResponse { revision: self.revision, lease, ttl_seconds };
        Ok((Response::LeaseGrant(response), Vec::new()))
    }

    /// Adds a lease, or changes its duration and keeps its keys.
    pub(crate) fn set_lease(&mut self, granted_at: u64, lease: LeaseId, ttl_seconds: i64) {
        let (leases, kept) = (&mut self.leases, KeptLease { ttl_seconds, granted_at });
        match leases.leases.get_mut(&lease) {
            Some(existing) if existing.kept.ttl_seconds == ttl_seconds => return,
            Some(existing) => {
                let others = leases.digest.wrapping_sub(digest_of(lease, existing.kept));
                leases.digest = others.wrapping_add(digest_of(lease, kept));
                existing.kept = kept;
            }
            None => drop(leases.load(lease, kept)),
        }
        leases.changed.insert(lease);
        self.digest.lease_grant(lease, ttl_seconds);
    }

    pub(crate) fn apply_lease_revoke(&mut self, lease: LeaseId) -> Result<Done, ReadError> {
        let events = self.end_lease(lease).ok_or(KvError::LeaseNotFound)?;
        Ok((Response::LeaseRevoke(self.revision), events))
    }

    /// Ignores a command whose term is not its entry's. It is from a former leader, and the leader
    /// that appended it may have renewed the leases. Also ignores leases that were granted after
    /// the former leader last looked.
    pub(crate) fn apply_lease_expire(
        &mut self,
        term: u64,
        request: &LeaseExpireRequest,
    ) -> Result<Done, ReadError> {
        let (mut expired, mut events) = (0, Vec::new());
        if term == request.term {
            for lease in &request.leases {
                let is_meant = self.lease_granted_at(*lease) <= Some(request.last_grant);
                if let Some(ended) = is_meant.then(|| self.end_lease(*lease)).flatten() {
                    expired += 1;
                    events.extend(ended);
                }
            }
        }
        let response = LeaseExpireResponse { revision: self.revision, expired };
        Ok((Response::LeaseExpire(response), events))
    }

    /// Ends a lease and deletes its keys, all at one revision. Returns the changes, or `None` if
    /// there is no such lease.
    pub(crate) fn end_lease(&mut self, lease: LeaseId) -> Option<Vec<KvEvent>> {
        let Lease { keys, kept } = self.leases.leases.remove(&lease)?;
        self.leases.digest = self.leases.digest.wrapping_sub(digest_of(lease, kept));
        self.leases.changed.insert(lease);
        self.digest.lease_end(lease);
        let mut writer = Writer::new(self);
        keys.into_iter().for_each(|key| writer.delete(Arc::from(key)));
        Some(writer.commit())
    }
}
