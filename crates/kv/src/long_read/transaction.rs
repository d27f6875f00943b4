//! Runs a read-only transaction in slices: first the comparisons, then the ranges of one branch.

use std::cmp::Ordering;
use std::collections::VecDeque;

use super::Next;
use super::walk::{Visitor, WAITING_KEYS_MAX, Walk};
use crate::error::KvError;
use crate::history::{History, HistoryError};
use crate::index::{KeyHistory, Numbers};
use crate::kv::Kv;
use crate::pins::Pin;
use crate::range::RangeCursor;
use crate::request::{Compare, CompareResult, CompareTarget, RequestOp, TxnRequest};
use crate::response::{KeyValue, ResponseOp, TxnResponse};
use crate::revision::{RecordId, Revision};
use crate::txn::{numbers_order, satisfies};

/// Keys that the ranges before the last one may return together. One range returns at most the
/// store, but each further one could return it again.
const RETURNED_KEYS_MAX: usize = 200_000;
/// The same for the bytes of their keys and values.
const RETURNED_BYTES_MAX: usize = 256 << 20;
/// Bytes that a range may hold to sort by values that it does not return.
const SORTED_BYTES_MAX: usize = 32 << 20;

/// The ranges of a branch. Their errors count only if they run.
type Branch = VecDeque<Result<RangeCursor, KvError>>;

#[derive(Debug)]
pub(super) struct Transaction {
    /// The comparisons that are left.
    comparisons: VecDeque<(Walk, Comparison)>,
    /// The ranges that are left, if those comparisons hold.
    ranges: Branch,
    failure: Branch,
    response: TxnResponse,
    returned_keys: usize,
    returned_bytes: usize,
    _pin: Pin,
}

impl Transaction {
    pub(super) fn of_range(kv: &Kv, cursor: Result<RangeCursor, KvError>) -> Self {
        Self { ranges: Branch::from([cursor]), ..Self::empty(kv) }
    }

    fn empty(kv: &Kv) -> Self {
        Self {
            comparisons: VecDeque::new(),
            ranges: Branch::new(),
            failure: Branch::new(),
            response: TxnResponse { revision: kv.revision, succeeded: true, responses: Vec::new() },
            returned_keys: 0,
            returned_bytes: 0,
            _pin: kv.pins.pin(kv.revision),
        }
    }

    /// Begins the ranges of both branches now, because a compaction may follow.
    pub(super) fn begin(kv: &Kv, request: &TxnRequest) -> Self {
        assert!(request.is_read_only(), "only a read-only transaction can bypass the log");
        if let Err(invalid) = request.validate_structure() {
            return Self::of_range(kv, Err(invalid));
        }
        let comparison = |Compare { range, result, target }: &Compare| {
            let (result, target) = (*result, target.clone());
            (Walk::new(range.clone(), kv.revision), Comparison { result, target, holds: None })
        };
        Self {
            comparisons: request.compare.iter().map(comparison).collect(),
            ranges: begin_branch(kv, &request.success),
            failure: begin_branch(kv, &request.failure),
            ..Self::empty(kv)
        }
    }

    pub(super) fn next(&self) -> Next {
        if let Some((walk, _)) = self.comparisons.front() {
            return if walk.next() == Next::History { Next::History } else { Next::Store };
        }
        match self.ranges.front() {
            None | Some(Err(_)) => Next::Nothing,
            Some(Ok(cursor)) if cursor.is_at_end() => Next::History,
            Some(Ok(cursor)) if cursor.undecided_count() >= WAITING_KEYS_MAX => Next::History,
            Some(Ok(_)) => Next::Store,
        }
    }

    pub(super) fn step(&mut self, kv: &Kv, left: &mut usize) {
        if let Some((walk, comparison)) = self.comparisons.front_mut() {
            if walk.next() == Next::Store {
                walk.step(kv, left, comparison);
            }
            if walk.next() != Next::Nothing {
                return;
            }
            if comparison.holds_for_all() {
                self.comparisons.pop_front();
                return;
            }
            self.comparisons.clear();
            self.ranges = std::mem::take(&mut self.failure);
            self.response.succeeded = false;
        } else if let Some(Ok(cursor)) = self.ranges.front_mut()
            && !kv.range_steps(cursor, left)
            && cursor.is_quick()
        {
            self.finish_range(&*kv.history).expect("a quick range reads no record");
        }
    }

    pub(super) fn read(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        if let Some((walk, comparison)) = self.comparisons.front_mut() {
            return walk.read(history, comparison);
        }
        let Some(Ok(cursor)) = self.ranges.front_mut() else { return Ok(()) };
        cursor.decide(history)?;
        if cursor.sorted_only_bytes() > SORTED_BYTES_MAX {
            self.ranges = Branch::from([Err(KvError::SortsTooMuch)]);
        } else if cursor.is_at_end() && cursor.undecided_count() == 0 {
            self.finish_range(history)?;
        }
        Ok(())
    }

    fn finish_range(&mut self, history: &dyn History) -> Result<(), HistoryError> {
        let Some(Ok(cursor)) = self.ranges.pop_front() else { return Ok(()) };
        let range = cursor.finish(history)?;
        self.returned_keys += range.kvs.len();
        self.returned_bytes +=
            range.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum::<usize>();
        self.response.responses.push(ResponseOp::Range(range));
        let is_full =
            self.returned_keys > RETURNED_KEYS_MAX || self.returned_bytes > RETURNED_BYTES_MAX;
        if is_full && !self.ranges.is_empty() {
            self.ranges = Branch::from([Err(KvError::ReturnsTooMuch)]);
        }
        Ok(())
    }

    pub(super) fn into_response(mut self) -> Result<TxnResponse, KvError> {
        self.ranges.pop_front().transpose()?;
        Ok(self.response)
    }
}

fn begin_branch(kv: &Kv, operations: &[RequestOp]) -> Branch {
    let ranges = operations.iter().filter_map(|operation| match operation {
        RequestOp::Range(range) => {
            Some(kv.plan_range(range).and_then(|()| kv.reads().begin_range(range)))
        }
        _ => None,
    });
    ranges.collect()
}

#[derive(Debug)]
struct Comparison {
    result: CompareResult,
    target: CompareTarget,
    /// Whether it holds for the keys so far; `None` before the first one.
    holds: Option<bool>,
}

impl Comparison {
    fn note(&mut self, ordering: Ordering) {
        self.holds = Some(!self.is_decided() && satisfies(self.result, ordering));
    }

    /// A range without keys counts as one missing key, whose value satisfies nothing.
    fn holds_for_all(&self) -> bool {
        self.holds.unwrap_or_else(|| {
            let missing = numbers_order(&self.target, Revision(0), &Numbers::default());
            missing.is_some_and(|ordering| satisfies(self.result, ordering))
        })
    }
}

impl Visitor for Comparison {
    fn key(&mut self, _key: &[u8], history: &KeyHistory, record: Option<RecordId>) -> bool {
        let Some(id) = record else { return false };
        // The index has the numbers of the latest record only.
        let numbers = history.live().filter(|_| history.latest().id() == id);
        let ordering = numbers.and_then(|numbers| numbers_order(&self.target, id.main, numbers));
        ordering.inspect(|&ordering| self.note(ordering)).is_none()
    }

    fn record(&mut self, record: &KeyValue) -> usize {
        if let CompareTarget::Value(value) = &self.target {
            let compared_bytes = value.len().min(record.value.len());
            self.note(record.value.cmp(value));
            return compared_bytes;
        }
        let ordering = numbers_order(&self.target, record.mod_revision, &Numbers::of(Some(record)));
        self.note(ordering.expect("all other targets are numbers"));
        0
    }

    fn is_decided(&self) -> bool {
        self.holds == Some(false)
    }
}
