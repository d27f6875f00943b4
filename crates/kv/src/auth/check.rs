//! Checks the permissions of requests.
//!
//! Every match here names all variants and fields, so that a new one does not compile before its
//! permission is decided.

use std::collections::BTreeSet;

use super::{Auth, AuthError, Requester, User};
use crate::kv::Kv;
use crate::request::{
    Command, Compare, DeleteRangeRequest, KeyRange, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use crate::revision::LeaseId;

impl Auth {
    /// Finds the user of a request. The requester is valid until the user's credentials
    /// change.
    ///
    /// # Errors
    /// - `NotEnabled` while authentication is off.
    /// - `UserEmpty` without a requester.
    /// - `OldRevision` if the password has changed since it was checked, or the user was deleted.
    /// - `UserNotFound`, such as for a certificate with another name.
    pub fn check_requester(&self, who: Option<&Requester>) -> Result<&User, AuthError> {
        if !self.enabled {
            return Err(AuthError::NotEnabled);
        }
        let who = who.filter(|who| !who.user.is_empty()).ok_or(AuthError::UserEmpty)?;
        match self.users.get(&who.user) {
            Some(user) if user.credentials_revision <= who.auth_revision => Ok(user),
            None if self.revision <= who.auth_revision => Err(AuthError::UserNotFound),
            _ => Err(AuthError::OldRevision),
        }
    }

    /// Checks that the user may manage the cluster: it has the role `root`.
    ///
    /// # Errors
    /// `PermissionDenied`, and those of [`check_requester`](Self::check_requester). None while
    /// authentication is off.
    pub fn check_root(&self, who: Option<&Requester>) -> Result<(), AuthError> {
        match self.check_requester(who) {
            Ok(user) => permit(user.is_root()),
            Err(AuthError::NotEnabled) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Checks that the user may read all keys of a range.
    ///
    /// # Errors
    /// As [`check_root`](Self::check_root).
    pub fn check_read(&self, who: Option<&Requester>, range: &KeyRange) -> Result<(), AuthError> {
        self.check(who, |user| user.check_read(range))
    }

    /// Checks that the user may put and delete all keys of a range.
    ///
    /// # Errors
    /// As [`check_root`](Self::check_root).
    pub fn check_write(&self, who: Option<&Requester>, range: &KeyRange) -> Result<(), AuthError> {
        self.check(who, |user| user.check_write(range))
    }

    /// Checks that the user may run a transaction: everything that both branches contain.
    ///
    /// # Errors
    /// As [`check_root`](Self::check_root).
    pub fn check_transaction(
        &self,
        kv: &Kv,
        who: Option<&Requester>,
        request: &TxnRequest,
    ) -> Result<(), AuthError> {
        self.check(who, |user| user.check_transaction(kv, request))
    }

    /// Checks that the user may read all keys of a lease, and so see them listed.
    ///
    /// # Errors
    /// As [`check_root`](Self::check_root).
    pub fn check_lease_read(
        &self,
        kv: &Kv,
        who: Option<&Requester>,
        lease: LeaseId,
    ) -> Result<(), AuthError> {
        self.check(who, |user| {
            permit(user.access.read.contain_all(|from| kv.lease_key_from(lease, from)))
        })
    }

    /// Checks that the user may write all keys of a lease, and so renew or revoke it, or attach
    /// keys to it.
    ///
    /// # Errors
    /// As [`check_root`](Self::check_root).
    pub fn check_lease_write(
        &self,
        kv: &Kv,
        who: Option<&Requester>,
        lease: LeaseId,
    ) -> Result<(), AuthError> {
        self.check(who, |user| user.check_lease(kv, lease))
    }

    /// Checks that the user may run a command.
    ///
    /// # Errors
    /// As [`check_root`](Self::check_root).
    pub fn check_command(
        &self,
        kv: &Kv,
        who: Option<&Requester>,
        command: &Command,
    ) -> Result<(), AuthError> {
        self.check(who, |user| match command {
            Command::Put(request) => user.check_put(kv, request),
            Command::DeleteRange(request) => user.check_delete(request),
            Command::Txn(request) => user.check_transaction(kv, request),
            // A new lease has no keys.
            Command::LeaseGrant(_) => Ok(()),
            Command::LeaseRevoke(lease) => user.check_lease(kv, *lease),
            // Only `root` may compact. Members end expired leases without a user.
            Command::Compact(_) | Command::LeaseExpire(_) => Err(AuthError::PermissionDenied),
        })
    }

    /// Runs a check, unless the user is `root` or authentication is off.
    fn check(
        &self,
        who: Option<&Requester>,
        check: impl FnOnce(&User) -> Result<(), AuthError>,
    ) -> Result<(), AuthError> {
        match self.check_requester(who) {
            Ok(user) if user.is_root() => Ok(()),
            Ok(user) => check(user),
            Err(AuthError::NotEnabled) => Ok(()),
            // As in etcd, where only `check_root` tells.
            Err(AuthError::UserNotFound) => Err(AuthError::PermissionDenied),
            Err(error) => Err(error),
        }
    }
}

fn permit(is_permitted: bool) -> Result<(), AuthError> {
    if is_permitted { Ok(()) } else { Err(AuthError::PermissionDenied) }
}

fn key_alone(key: &[u8]) -> KeyRange {
    KeyRange { key: key.to_vec(), range_end: Vec::new() }
}

impl User {
    fn check_read(&self, range: &KeyRange) -> Result<(), AuthError> {
        permit(self.access.read.contain(range))
    }

    fn check_write(&self, range: &KeyRange) -> Result<(), AuthError> {
        permit(self.access.write.contain(range))
    }

    /// The user could not revoke a lease with keys of others, so it may not attach keys to it.
    fn check_lease(&self, kv: &Kv, lease: LeaseId) -> Result<(), AuthError> {
        permit(self.access.write.contain_all(|from| kv.lease_key_from(lease, from)))
    }

    fn check_put(&self, kv: &Kv, request: &PutRequest) -> Result<(), AuthError> {
        self.check_put_key(request)?;
        self.check_lease(kv, request.lease)
    }

    /// The caller checks the lease.
    fn check_put_key(&self, request: &PutRequest) -> Result<(), AuthError> {
        let PutRequest { key, value: _, lease: _, previous, ignore_value: _, ignore_lease: _ } =
            request;
        let key = key_alone(key);
        self.check_write(&key)?;
        if *previous { self.check_read(&key) } else { Ok(()) }
    }

    fn check_delete(&self, request: &DeleteRangeRequest) -> Result<(), AuthError> {
        let DeleteRangeRequest { range, previous } = request;
        self.check_write(range)?;
        if *previous { self.check_read(range) } else { Ok(()) }
    }

    /// Checks each lease once, however many puts name it: a check may visit every permission.
    fn check_transaction(&self, kv: &Kv, request: &TxnRequest) -> Result<(), AuthError> {
        let mut leases = BTreeSet::new();
        self.check_parts(request, &mut leases)?;
        leases.into_iter().try_for_each(|lease| self.check_lease(kv, lease))
    }

    /// Checks both branches, because the user must not learn from the answer which one ran. The
    /// depth was limited when the command was decoded.
    fn check_parts(
        &self,
        request: &TxnRequest,
        leases: &mut BTreeSet<LeaseId>,
    ) -> Result<(), AuthError> {
        let TxnRequest { compare, success, failure } = request;
        for Compare { range, result: _, target: _ } in compare {
            self.check_read(range)?;
        }
        for operation in success.iter().chain(failure) {
            match operation {
                RequestOp::Range(RangeRequest { range, .. }) => self.check_read(range)?,
                RequestOp::Put(request) => {
                    self.check_put_key(request)?;
                    leases.insert(request.lease);
                }
                RequestOp::DeleteRange(request) => self.check_delete(request)?,
                RequestOp::Txn(request) => self.check_parts(request, leases)?,
            }
        }
        Ok(())
    }
}
