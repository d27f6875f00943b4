//! Checks of requests that do not depend on the state, in etcd's order. A server calls them before
//! it proposes a command. [`Kv::apply`](crate::Kv::apply) repeats them, except for configured
//! limits, because the log may contain commands that were not checked.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::config::{KvLimits, LEASE_TTL_SECONDS_MAX, TXN_DEPTH_MAX};
use crate::error::KvError;
use crate::request::{
    Command, DeleteRangeRequest, KeyRange, LeaseGrantRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use crate::revision::LeaseId;

impl Command {
    /// Checks the request in the command.
    ///
    /// # Errors
    /// As the `validate` of each request. Compactions, revocations and expiries are always valid.
    pub fn validate(&self, limits: &KvLimits) -> Result<(), KvError> {
        match self {
            Command::Put(request) => request.validate(),
            Command::DeleteRange(request) => request.validate(),
            Command::Txn(request) => request.validate(limits),
            Command::LeaseGrant(request) => request.validate(),
            Command::Compact(_) | Command::LeaseRevoke(_) | Command::LeaseExpire(_) => Ok(()),
        }
    }
}

fn check_key(key: &[u8]) -> Result<(), KvError> {
    if key.is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

impl RangeRequest {
    /// Checks the key.
    ///
    /// # Errors
    /// `EmptyKey`.
    pub fn validate(&self) -> Result<(), KvError> {
        check_key(&self.range.key)
    }
}

impl DeleteRangeRequest {
    /// Checks the key.
    ///
    /// # Errors
    /// `EmptyKey`.
    pub fn validate(&self) -> Result<(), KvError> {
        check_key(&self.range.key)
    }
}

impl PutRequest {
    /// Checks the key, and that nothing is both given and ignored.
    ///
    /// # Errors
    /// `EmptyKey`, `ValueProvided`, `LeaseProvided`.
    pub fn validate(&self) -> Result<(), KvError> {
        check_key(&self.key)?;
        if self.ignore_value && !self.value.is_empty() {
            return Err(KvError::ValueProvided);
        }
        if self.ignore_lease && self.lease != LeaseId(0) {
            return Err(KvError::LeaseProvided);
        }
        Ok(())
    }
}

impl LeaseGrantRequest {
    /// Checks the ID and the duration.
    ///
    /// # Errors
    /// `LeaseTtlTooLarge`; `LeaseNotFound` for the ID 0, as in etcd.
    pub fn validate(&self) -> Result<(), KvError> {
        if self.lease == LeaseId(0) {
            return Err(KvError::LeaseNotFound);
        }
        if self.ttl_seconds > LEASE_TTL_SECONDS_MAX {
            return Err(KvError::LeaseTtlTooLarge);
        }
        Ok(())
    }
}

impl TxnRequest {
    /// Checks the transaction and everything in it.
    ///
    /// # Errors
    /// - `TooManyOperations` if a list is too long, or transactions are nested deeper than
    ///   [`TXN_DEPTH_MAX`]. The limit for a nested transaction is what the longest lists of the
    ///   outer ones leave.
    /// - `DuplicateKey` if a branch puts a key twice, or puts and deletes it.
    /// - The errors of its operations.
    pub fn validate(&self, limits: &KvLimits) -> Result<(), KvError> {
        check_transaction(self, limits.txn_operations_max, TXN_DEPTH_MAX)?;
        let may_put = |it: &RequestOp| matches!(it, RequestOp::Put(_) | RequestOp::Txn(_));
        for branch in [&self.success, &self.failure] {
            // Deletes alone cannot conflict.
            if branch.iter().any(may_put) {
                Changes::of(branch)?;
            }
        }
        Ok(())
    }

    /// As `validate`, without a limit of operations.
    pub(crate) fn validate_structure(&self) -> Result<(), KvError> {
        self.validate(&KvLimits { txn_operations_max: usize::MAX })
    }
}

/// `operations_max` and `depth_max` are what the outer transactions leave.
fn check_transaction(
    request: &TxnRequest,
    operations_max: usize,
    depth_max: usize,
) -> Result<(), KvError> {
    let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
    if longest > operations_max || depth_max == 0 {
        return Err(KvError::TooManyOperations);
    }
    for compare in &request.compare {
        check_key(&compare.range.key)?;
    }
    for operation in request.success.iter().chain(&request.failure) {
        match operation {
            RequestOp::Range(range) => range.validate()?,
            RequestOp::Put(put) => put.validate()?,
            RequestOp::DeleteRange(delete) => delete.validate()?,
            RequestOp::Txn(inner) => {
                check_transaction(inner, operations_max - longest, depth_max - 1)?;
            }
        }
    }
    Ok(())
}

/// The keys that a list of operations may change.
#[derive(Default)]
struct Changes<'a> {
    puts: BTreeSet<&'a [u8]>,
    deletes: Intervals<'a>,
}

impl<'a> Changes<'a> {
    /// Collects the changes of a list, or finds a duplicate. Deletes may overlap. Both branches of
    /// a transaction may put the same key, because only one of them runs.
    ///
    /// A put conflicts with the deletes of its own list, and of *earlier* transactions in it. As in
    /// etcd, a transaction may put a key that a later one in the same list deletes. They run in
    /// order.
    fn of(operations: &'a [RequestOp]) -> Result<Self, KvError> {
        let mut changes = Changes::default();
        for operation in operations {
            if let RequestOp::DeleteRange(delete) = operation {
                changes.deletes.insert(&delete.range);
            }
        }
        for operation in operations {
            if let RequestOp::Txn(inner) = operation {
                let success = Changes::of(&inner.success)?;
                let failure = Changes::of(&inner.failure)?;
                let puts = success.puts.union(&failure.puts).copied().collect();
                changes.add_puts(puts)?;
                changes.deletes.append(success.deletes);
                changes.deletes.append(failure.deletes);
            }
        }
        for operation in operations {
            if let RequestOp::Put(put) = operation {
                changes.add_puts(BTreeSet::from([put.key.as_slice()]))?;
            }
        }
        Ok(changes)
    }

    /// Here and in [`Intervals::append`], `BTreeSet::append` would build the whole set anew each time.
    fn add_puts(&mut self, puts: BTreeSet<&'a [u8]>) -> Result<(), KvError> {
        let twice = puts.iter().any(|key| self.puts.contains(key) || self.deletes.contains(key));
        if twice {
            return Err(KvError::DuplicateKey);
        }
        self.puts.extend(puts);
        Ok(())
    }
}

/// A set of keys, as single keys and disjoint intervals.
#[derive(Default)]
struct Intervals<'a> {
    /// The end of each interval, by its first key.
    ends: BTreeMap<&'a [u8], &'a [u8]>,
    keys: BTreeSet<&'a [u8]>,
}

impl<'a> Intervals<'a> {
    /// Adds a range, and ignores it if its end is not after its key. So the end of a single zero
    /// byte, which elsewhere means all later keys, adds nothing. As in etcd, a transaction can
    /// therefore delete all keys and put one of them, which clients use to start afresh.
    fn insert(&mut self, range: &'a KeyRange) {
        if range.range_end.is_empty() {
            self.keys.insert(&range.key);
        } else if range.key < range.range_end {
            self.insert_interval(&range.key, &range.range_end);
        }
    }

    fn insert_interval(&mut self, mut start: &'a [u8], mut end: &'a [u8]) {
        // Merges the last interval that starts at or before the end, as long as it reaches the
        // start.
        while let Some((&other_start, &other_end)) = self.ends.range(..=end).next_back() {
            if other_end < start {
                break;
            }
            self.ends.remove(other_start);
            start = start.min(other_start);
            end = end.max(other_end);
        }
        self.ends.insert(start, end);
    }

    fn append(&mut self, other: Intervals<'a>) {
        self.keys.extend(other.keys);
        for (start, end) in other.ends {
            self.insert_interval(start, end);
        }
    }

    fn contains(&self, key: &[u8]) -> bool {
        let up_to = (Bound::Unbounded, Bound::Included(key));
        let interval = self.ends.range::<[u8], _>(up_to).next_back();
        self.keys.contains(key) || interval.is_some_and(|(_, end)| key < *end)
    }
}
