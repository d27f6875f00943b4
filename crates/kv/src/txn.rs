//! Transactions, in two steps: plan, then execute.
//!
//! The plan uses the state before the transaction. It decides which branch each nested transaction
//! takes, and checks that every operation on this path can succeed. So the execution cannot fail,
//! and a refused transaction has changed nothing.

use std::cmp::Ordering;

use crate::apply::Writer;
use crate::error::{KvError, ReadError};
use crate::history::HistoryError;
use crate::index::{KeyHistory, Numbers};
use crate::kv::Kv;
use crate::request::{
    Compare, CompareResult, CompareTarget, KeyRange, PutRequest, RangeRequest, RequestOp,
    TxnRequest,
};
use crate::response::{ResponseOp, TxnResponse};
use crate::revision::{LeaseId, Revision};

/// Whether the comparisons of each transaction on the path hold: the outermost first, then the
/// nested ones in their order.
type Path = Vec<bool>;

impl TxnRequest {
    /// Whether the transaction only reads, and needs no entry in the log. As in etcd, a transaction
    /// with a nested one never counts as read-only.
    pub fn is_read_only(&self) -> bool {
        let mut operations = self.success.iter().chain(&self.failure);
        operations.all(|operation| matches!(operation, RequestOp::Range(_)))
    }

    fn branch(&self, succeeded: bool) -> &[RequestOp] {
        if succeeded { &self.success } else { &self.failure }
    }
}

impl Kv {
    /// Runs a read-only transaction.
    ///
    /// # Errors
    /// As the ranges that run, and as `validate` except for too many operations. `History` if a
    /// record could not be read.
    ///
    /// # Panics
    /// If the transaction is not read-only ([`TxnRequest::is_read_only`]).
    pub fn read_transaction(&self, request: &TxnRequest) -> Result<TxnResponse, ReadError> {
        assert!(request.is_read_only(), "only a read-only transaction can bypass the log");
        request.validate_structure()?;
        let succeeded = self.compares_hold(&request.compare)?;
        let mut responses = Vec::new();
        for operation in request.branch(succeeded) {
            if let RequestOp::Range(range) = operation {
                self.plan_range(range)?;
                responses.push(ResponseOp::Range(self.range_at(self.revision, range)?));
            }
        }
        Ok(TxnResponse { revision: self.revision, succeeded, responses })
    }

    /// Decides which branches a transaction takes, or refuses it.
    pub(crate) fn plan_transaction(&self, request: &TxnRequest) -> Result<Path, ReadError> {
        let mut path = Path::new();
        self.plan(request, &mut path, &mut None)?;
        Ok(path)
    }

    /// Earlier operations delete all keys from `deleted_from` on. `validate` has refused a put after
    /// any other delete of its key.
    fn plan<'a>(
        &self,
        request: &'a TxnRequest,
        path: &mut Path,
        deleted_from: &mut Option<&'a [u8]>,
    ) -> Result<(), ReadError> {
        let succeeded = self.compares_hold(&request.compare)?;
        path.push(succeeded);
        for operation in request.branch(succeeded) {
            match operation {
                RequestOp::Range(range) => self.plan_range(range)?,
                RequestOp::Put(put) => {
                    self.plan_put(put)?;
                    // An earlier operation may have deleted the value or lease to keep. etcd checks
                    // only the state before the transaction, and crashes.
                    let keeps = put.ignore_value || put.ignore_lease;
                    if keeps && deleted_from.is_some_and(|first| first <= &put.key[..]) {
                        return Err(KvError::KeyNotFound.into());
                    }
                }
                RequestOp::DeleteRange(delete) => {
                    let KeyRange { key, range_end } = &delete.range;
                    if range_end == &[0] && deleted_from.is_none_or(|first| &key[..] < first) {
                        *deleted_from = Some(key);
                    }
                }
                RequestOp::Txn(inner) => self.plan(inner, path, deleted_from)?,
            }
        }
        Ok(())
    }

    /// Checks the revision of a range against the state before the transaction, even if an earlier
    /// operation creates a new revision. Only 0 means the latest here: negative revisions count as
    /// compacted after the first compaction, as in etcd.
    pub(crate) fn plan_range(&self, request: &RangeRequest) -> Result<(), KvError> {
        if request.revision == Revision(0) {
            Ok(())
        } else if request.revision > self.revision {
            Err(KvError::FutureRevision)
        } else if request.revision < self.compact_revision() {
            Err(KvError::Compacted)
        } else {
            Ok(())
        }
    }

    /// Checks that a put can succeed, in the state before its command.
    pub(crate) fn plan_put(&self, request: &PutRequest) -> Result<(), KvError> {
        if request.lease != LeaseId(0) && self.leases.ttl_seconds(request.lease).is_none() {
            return Err(KvError::LeaseNotFound);
        }
        let keeps = request.ignore_value || request.ignore_lease;
        if keeps && !self.index.get(&request.key).is_some_and(KeyHistory::is_live) {
            return Err(KvError::KeyNotFound);
        }
        Ok(())
    }

    fn compares_hold(&self, compares: &[Compare]) -> Result<bool, HistoryError> {
        for compare in compares {
            if !self.compare_holds(compare)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads values only to compare them. Everything else is in the index.
    fn compare_holds(&self, compare: &Compare) -> Result<bool, HistoryError> {
        let histories = self.index.range(&compare.range, None).map(|(_, history)| history);
        let mut live = histories.filter_map(|history| Some((history, history.live()?))).peekable();
        if live.peek().is_none() {
            // A missing value is not an empty one: no comparison holds, not even "not equal".
            let missing = numbers_order(&compare.target, Revision(0), &Numbers::default());
            return Ok(missing.is_some_and(|ordering| satisfies(compare.result, ordering)));
        }
        for (history, numbers) in live {
            let ordering = match &compare.target {
                CompareTarget::Value(value) => self.latest_of(history)?.value.as_slice().cmp(value),
                target => numbers_order(target, history.latest().main, numbers)
                    .expect("all other targets are numbers"),
            };
            if !satisfies(compare.result, ordering) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Compares a number of a key with the target's. `None` if the target is a value.
pub(crate) fn numbers_order(
    target: &CompareTarget,
    mod_revision: Revision,
    numbers: &Numbers,
) -> Option<Ordering> {
    match target {
        CompareTarget::Version(version) => Some(numbers.version.cmp(version)),
        CompareTarget::Create(revision) => Some(numbers.create_revision.cmp(revision)),
        CompareTarget::Mod(revision) => Some(mod_revision.cmp(revision)),
        CompareTarget::Lease(lease) => Some(numbers.lease.cmp(lease)),
        CompareTarget::Value(_) => None,
    }
}

pub(crate) fn satisfies(result: CompareResult, ordering: Ordering) -> bool {
    match result {
        CompareResult::Equal => ordering.is_eq(),
        CompareResult::Greater => ordering.is_gt(),
        CompareResult::Less => ordering.is_lt(),
        CompareResult::NotEqual => ordering.is_ne(),
    }
}

impl Writer<'_> {
    pub(crate) fn transaction(
        &mut self,
        request: &mut TxnRequest,
        path: &[bool],
    ) -> Result<TxnResponse, HistoryError> {
        let mut path = path.iter().copied();
        let response = self.execute(request, &mut path)?;
        assert!(path.next().is_none(), "the whole path was taken");
        Ok(TxnResponse { revision: self.now(), ..response })
    }

    fn execute(
        &mut self,
        request: &mut TxnRequest,
        path: &mut impl Iterator<Item = bool>,
    ) -> Result<TxnResponse, HistoryError> {
        let succeeded = path.next().expect("each transaction on the path was planned");
        let branch = if succeeded { &mut request.success } else { &mut request.failure };
        let mut responses = Vec::with_capacity(branch.len());
        for operation in branch {
            responses.push(match operation {
                RequestOp::Range(range) => ResponseOp::Range(self.range(range)?),
                RequestOp::Put(put) => ResponseOp::Put(self.put(put)?),
                RequestOp::DeleteRange(delete) => {
                    ResponseOp::DeleteRange(self.delete_range(delete)?)
                }
                RequestOp::Txn(inner) => ResponseOp::Txn(self.execute(inner, path)?),
            });
        }
        Ok(TxnResponse { revision: Revision(0), succeeded, responses })
    }
}
