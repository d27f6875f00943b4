//! The locks and writes that a transaction has not turned into intents.

use bytes::Bytes;
use quorate_range_mvcc::{
    Change, Claim, Expect, LockMode, Seen, Sequence, Step, claim_bytes, prune,
};
use quorate_range_placement::Span;

use crate::call::Keyed;
use crate::extension::Numberer;
use crate::sorted_map::SortedMap;

/// About the memory of an entry, without its key and steps.
const KEY_OVERHEAD_BYTES: usize = 96;

/// The steps of a transaction since its last spill, by key.
///
/// Invariants:
///
/// - The steps of a key are in the order of their sequences, and are never empty.
/// - A step replaces earlier steps on its key, unless they have a condition for the commit to check, or
///   a savepoint or cursor needs them.
/// - `bytes` is the sum of `memory` over all keys.
#[derive(Clone, Default)]
pub(super) struct Buffer {
    steps: SortedMap<Vec<Step>>,
    bytes: usize,
    /// Whether it has sorted bulk writes.
    pub(super) is_bulk: bool,
    /// Whether it has blind writes that another running transaction may want too.
    pub(super) has_uncovered_writes: bool,
}

/// A step that a leader has granted.
#[derive(Clone, Copy)]
pub(super) struct GrantedStep {
    pub(super) sequence: Sequence,
    pub(super) mode: LockMode,
    pub(super) seen: Seen,
}

/// A claim in the buffer. Each request needs a copy, but dividing the buffer into requests does not.
#[derive(Clone, Copy)]
pub(super) struct ClaimRef<'a> {
    pub(super) key: &'a Bytes,
    steps: &'a [Step],
}

impl Keyed for ClaimRef<'_> {
    fn key(&self) -> &Bytes {
        self.key
    }

    fn bytes(&self) -> usize {
        claim_bytes(self.key, self.steps)
    }
}

impl From<ClaimRef<'_>> for Claim {
    fn from(claim: ClaimRef<'_>) -> Self {
        Self { key: claim.key.clone(), steps: claim.steps.to_vec() }
    }
}

impl Buffer {
    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// About its memory.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        self.steps.get(key).is_some()
    }

    pub(super) fn key_count(&self) -> usize {
        self.steps.len()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.steps.keys()
    }

    pub(super) fn claims(&self) -> Vec<Claim> {
        debug_assert!(self.is_consistent(), "the buffer's steps and its size agree");
        let mut claims = Vec::with_capacity(self.key_count());
        claims.extend(self.claim_refs().map(Claim::from));
        claims
    }

    pub(super) fn claim_refs(&self) -> impl Iterator<Item = ClaimRef<'_>> {
        self.steps.iter().map(|(key, steps)| ClaimRef { key, steps })
    }

    pub(super) fn push(
        &mut self,
        key: Bytes,
        step: Step,
        boundaries: impl FnOnce() -> Vec<Sequence>,
    ) {
        let key_bytes = key.len();
        let steps = self.steps.get_or_insert_with(key, || Vec::with_capacity(1));
        assert!(
            steps.last().is_none_or(|last| last.sequence <= step.sequence),
            "the steps of a key are in order"
        );
        self.bytes -= memory(key_bytes, steps);
        let may_replace = steps.last().is_some_and(|last| last.expect == Expect::Nothing);
        steps.push(step);
        if may_replace {
            prune(steps, &boundaries());
        }
        self.bytes += memory(key_bytes, steps);
    }

    pub(super) fn fill_in(&mut self, numberer: &Numberer) {
        self.steps.retain(|key, steps| {
            self.bytes -= memory(key.len(), steps);
            numberer.fill_in(key, steps);
            self.bytes += memory(key.len(), steps);
            true
        });
    }

    /// A granted lock on the key that is at least as strong as `mode`.
    pub(super) fn lock(&self, key: &[u8], mode: LockMode) -> Option<&Step> {
        self.steps.get(key)?.iter().find(|step| is_granted(step) && step.mode >= mode)
    }

    pub(super) fn grants(&self, key: &[u8]) -> impl Iterator<Item = GrantedStep> {
        self.steps.get(key).into_iter().flatten().filter_map(as_granted)
    }

    pub(super) fn has_any(&self, span: &Span) -> bool {
        self.steps.range(span).next().is_some()
    }

    /// One for each key that has a granted lock.
    pub(super) fn strongest_grants(&self) -> impl Iterator<Item = (&Bytes, GrantedStep)> {
        self.steps.iter().filter_map(|(key, steps)| {
            Some((key, steps.iter().filter_map(as_granted).max_by_key(|granted| granted.mode)?))
        })
    }

    pub(super) fn has_locks(&self) -> bool {
        self.steps.iter().flat_map(|(_, steps)| steps).any(is_granted)
    }

    /// The last write of a key before a sequence.
    pub(super) fn write(&self, key: &[u8], before: Sequence) -> Option<&Change> {
        last_write(self.steps.get(key)?, before)
    }

    pub(super) fn last_write(&self, key: &[u8]) -> Option<&Step> {
        self.steps.get(key)?.iter().rfind(|step| step.change.is_write())
    }

    pub(super) fn last_sequence(&self, key: &[u8]) -> Option<Sequence> {
        Some(self.steps.get(key)?.last()?.sequence)
    }

    /// Removes the last step of a key, if that is a granted lock.
    pub(super) fn pop_lock(&mut self, key: &[u8]) -> Option<Sequence> {
        let steps = self.steps.get_mut(key)?;
        let before = memory(key.len(), steps);
        let lock = steps.pop_if(|step| is_granted(step))?;
        self.bytes -= before - memory(key.len(), steps);
        if steps.is_empty() {
            self.steps.remove(key);
        }
        Some(lock.sequence)
    }

    /// The last write before a sequence, for each key of a span.
    pub(super) fn writes(
        &self,
        span: &Span,
        before: Sequence,
    ) -> impl Iterator<Item = (&Bytes, &Change)> {
        let keys = self.steps.range(span);
        keys.filter_map(move |(key, steps)| Some((key, last_write(steps, before)?)))
    }

    /// Removes the steps from a sequence on. Returns the keys that lose a granted lock.
    pub(super) fn truncate(&mut self, from: Sequence) -> Vec<Bytes> {
        let mut unlocked = Vec::new();
        self.steps.retain(|key, steps| {
            let kept = steps.partition_point(|step| step.sequence < from);
            if kept < steps.len() {
                self.bytes -= memory(key.len(), steps);
                if steps.drain(kept..).any(|step| is_granted(&step)) {
                    unlocked.push(key.clone());
                }
                self.bytes += memory(key.len(), steps);
            }
            kept > 0
        });
        debug_assert!(self.is_consistent(), "the buffer's steps and its size agree");
        unlocked
    }

    fn is_consistent(&self) -> bool {
        let bytes: usize = self.steps.iter().map(|(key, steps)| memory(key.len(), steps)).sum();
        bytes == self.bytes && self.steps.iter().all(|(_, steps)| !steps.is_empty())
    }
}

fn is_granted(step: &Step) -> bool {
    matches!(step.expect, Expect::Seen(_))
}

fn as_granted(step: &Step) -> Option<GrantedStep> {
    let Expect::Seen(seen) = step.expect else { return None };
    Some(GrantedStep { sequence: step.sequence, mode: step.mode, seen })
}

fn last_write(steps: &[Step], before: Sequence) -> Option<&Change> {
    let write = steps.iter().rfind(|step| step.sequence < before && step.change.is_write());
    write.map(|step| &step.change)
}

fn memory(key_bytes: usize, steps: &[Step]) -> usize {
    if steps.is_empty() {
        return 0;
    }
    KEY_OVERHEAD_BYTES
        + key_bytes
        + size_of_val(steps)
        + steps.iter().map(Step::bytes).sum::<usize>()
}
