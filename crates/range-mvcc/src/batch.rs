//! The intents of one transaction on neighbouring keys, stored as one row.
//!
//! A separate intent costs a key two writes in the engine: the intent, and its removal. A bulk load would
//! spend most of its writes on them. So a *batch* holds the intents of many keys in one row of about 16
//! KiB. [`crate::prepare`] decides which intents go there.
//!
//! A batch is stored under its last key. To find the intent on `d` among the batches `a b` and `c d f`, a
//! lookup seeks the first row at or after `d`. That is `f`, the only batch that can have the key. A seek
//! costs more than a get, so a range skips it while it has no batch.
//!
//! Most readers want few of a batch's claims, or only their keys. So claims stay encoded until they are
//! needed, and a cut or a merge copies their bytes.
//!
//! # Invariants
//!
//! - A batch has at least one claim, and its keys ascend.
//! - It overlaps no other batch. New keys between two of its keys can cut it in two.
//! - It lies in one range. A split cuts the batch that surrounds the border.
//! - If a key also has a separate intent of the same transaction, that intent overrides the batch.
//! - A batch is [resolved](crate::resolve) as a whole.

use std::ops::{Deref, Range};
use std::sync::Arc;

use bytes::Bytes;
use quorate_codec::take_varint;
use quorate_range_engine::{Read, Writer};
use quorate_range_placement::Span;
use serde::{Deserialize, Serialize};

use crate::layout::{Table, append_postcard, decode_start, encode_into, take_bytes};
use crate::{
    Change, Claim, Direction, Expect, Intent, LockMode, Sequence, Step, StorageError, Store,
    TransactionMeta,
};

/// The stored form.
#[derive(Serialize, Deserialize)]
pub(crate) struct Batch {
    owner: TransactionMeta,
    /// Ascending by key, and never empty. No step has a condition.
    claims: Vec<Claim>,
}

/// The start of an encoded [`Batch`]: its owner, and the number of its claims.
type Header = (TransactionMeta, usize);

/// An encoded [`Batch`] that has passed its checks.
pub(crate) struct PackedBatch {
    pub(crate) owner: TransactionMeta,
    row: Bytes,
    places: Vec<Place>,
}

/// Where a claim lies in its row.
struct Place {
    whole: Range<usize>,
    key: Range<usize>,
}

/// An encoded [`Claim`].
#[derive(Clone, Copy)]
pub(crate) struct PackedClaim<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) encoded: &'a [u8],
}

/// Appends the encoding of a claim, without the conditions of its steps.
pub(crate) fn pack_claim(out: &mut Vec<u8>, key: &Bytes, steps: &[Step]) {
    append_postcard(out, &(key, steps.len()));
    for Step { sequence, mode, change, expect: _ } in steps {
        append_postcard(out, &(sequence, mode, change, Expect::Nothing));
    }
}

/// `keep` turns the value of a put into its change.
#[inline]
fn take_step(input: &mut &[u8], keep: impl FnOnce(&[u8]) -> Change) -> Option<Step> {
    let sequence = Sequence(take_varint(input)?);
    let mode = *LockMode::ALL.get(usize::from(*input.split_off_first()?))?;
    // The tags are the positions of the variants.
    let change = match input.split_off_first()? {
        0 => Change::Lock,
        1 => keep(take_bytes(input)?),
        2 => Change::Delete,
        _ => return None,
    };
    *input = input.strip_prefix(&[0])?;
    Some(Step { sequence, mode, change, expect: Expect::Nothing })
}

/// The number of claims in a stored batch.
pub(crate) fn claim_count(key: &[u8], row: &[u8]) -> Result<usize, StorageError> {
    decode_start::<Header>(key, row).map(|((_, count), _)| count)
}

/// Finds the `count` claims in `rest`, which is the end of a row.
fn locate_claims(row_bytes: usize, mut rest: &[u8], count: usize) -> Option<Vec<Place>> {
    let mut places = Vec::with_capacity(count.min(rest.len()));
    for _ in 0..count {
        let start = row_bytes - rest.len();
        let key_bytes = take_bytes(&mut rest)?.len();
        let key_end = row_bytes - rest.len();
        for _ in 0..take_varint(&mut rest)? {
            take_step(&mut rest, |_| Change::Lock)?;
        }
        let whole = start..row_bytes - rest.len();
        places.push(Place { whole, key: key_end - key_bytes..key_end });
    }
    (count > 0 && rest.is_empty()).then_some(places)
}

impl PackedBatch {
    pub(crate) fn parse(key: &[u8], row: Bytes) -> Result<Self, StorageError> {
        let ((owner, count), claims) = decode_start::<Header>(key, &row)?;
        let places = locate_claims(row.len(), claims, count);
        Ok(Self { owner, places: places.ok_or_else(|| StorageError::malformed(key))?, row })
    }

    pub(crate) fn bytes(&self) -> usize {
        self.row.len()
    }

    pub(crate) fn first_key(&self) -> &[u8] {
        self.at(&self.places[0]).key
    }

    pub(crate) fn last_key(&self) -> &[u8] {
        self.at(&self.places[self.places.len() - 1]).key
    }

    pub(crate) fn surrounds(&self, key: &[u8]) -> bool {
        self.first_key() <= key && key <= self.last_key()
    }

    /// Decodes the intents within a span as they are needed.
    pub(crate) fn into_intents(
        self,
        span: &Span,
        direction: Direction,
    ) -> impl Iterator<Item = (Bytes, Intent)> + use<> {
        let mut within = self.count_below(&span.start)..self.count_below(&span.end);
        std::iter::from_fn(move || {
            let index = match direction {
                Direction::Forward => within.next(),
                Direction::Backward => within.next_back(),
            };
            let claim = self.at(&self.places[index?]);
            Some((Bytes::copy_from_slice(claim.key), self.intent(claim)))
        })
    }

    pub(crate) fn claims(
        &self,
    ) -> impl ExactSizeIterator<Item = PackedClaim<'_>> + DoubleEndedIterator {
        self.places.iter().map(|place| self.at(place))
    }

    /// The first claim on this key or a later one.
    pub(crate) fn claim_from(&self, key: &[u8]) -> Option<PackedClaim<'_>> {
        self.places.get(self.count_below(key)).map(|place| self.at(place))
    }

    fn count_below(&self, key: &[u8]) -> usize {
        self.places.partition_point(|place| self.row[place.key.clone()] < *key)
    }

    pub(crate) fn claim(&self, key: &[u8]) -> Option<PackedClaim<'_>> {
        self.claim_from(key).filter(|claim| claim.key == key)
    }

    /// The values share the memory of the batch.
    pub(crate) fn steps(&self, claim: PackedClaim<'_>) -> impl Iterator<Item = Step> {
        claim.steps(|value| self.row.slice_ref(value))
    }

    /// The values are copies, which a reader may keep.
    pub(crate) fn intent(&self, claim: PackedClaim<'_>) -> Intent {
        Intent { owner: self.owner.clone(), steps: claim.steps(Bytes::copy_from_slice).collect() }
    }

    fn at(&self, place: &Place) -> PackedClaim<'_> {
        PackedClaim { key: &self.row[place.key.clone()], encoded: &self.row[place.whole.clone()] }
    }
}

impl PackedClaim<'_> {
    fn steps(self, keep: impl Fn(&[u8]) -> Bytes) -> impl Iterator<Item = Step> {
        let mut input = self.encoded;
        let count = take_bytes(&mut input).and_then(|_| take_varint(&mut input));
        (0..count.expect("the batch was parsed")).map(move |_| {
            take_step(&mut input, |value| Change::Put(keep(value))).expect("the batch was parsed")
        })
    }
}

/// Adds the intent from a batch to the separate intents of its key.
pub(crate) fn add_batched(intents: &mut Vec<Intent>, batched: Intent) {
    if intents.iter().all(|intent| intent.owner.id != batched.owner.id) {
        intents.push(batched);
    }
}

/// The last search for a batch. Keys come in order, so it usually answers the next one too.
#[derive(Default)]
pub(crate) struct BatchSearch {
    /// `None` before the first search.
    from: Option<Vec<u8>>,
    found: Option<Arc<PackedBatch>>,
}

impl BatchSearch {
    /// The first batch that ends at this key or later.
    pub(crate) fn first_from<D: Deref<Target: Read>>(
        &mut self,
        store: &Store<'_, D>,
        key: &[u8],
    ) -> Result<Option<&Arc<PackedBatch>>, StorageError> {
        if !store.state.has_batches {
            return Ok(None);
        }
        // The last result holds from the key of that search to the end of the batch that it found.
        if self.from.as_deref().is_none_or(|from| key < from)
            || self.found.as_ref().is_some_and(|batch| batch.last_key() < key)
        {
            *self = Self { found: store.search_batch(key)?.map(Arc::new), from: Some(key.into()) };
        }
        Ok(self.found.as_ref())
    }
}

impl<D: Deref<Target: Read>> Store<'_, D> {
    /// The first batch that ends at this key or later.
    pub(crate) fn batch_from(
        &mut self,
        key: &[u8],
    ) -> Result<Option<Arc<PackedBatch>>, StorageError> {
        let mut search = std::mem::take(&mut self.search);
        let found = search.first_from(self, key)?.cloned();
        self.search = search;
        Ok(found)
    }

    pub(crate) fn search_batch(&self, from: &[u8]) -> Result<Option<PackedBatch>, StorageError> {
        let start = Table::Batches.key(from);
        let end = Table::Batches.key(&self.span.end);
        let row = self.data.scan(&start, &end).next().transpose()?;
        row.map(|(key, value)| PackedBatch::parse(&key, value)).transpose()
    }
}

impl Store<'_, &mut Writer> {
    /// The claims must ascend, and overlap no stored batch.
    pub(crate) fn put_batch(&mut self, owner: &TransactionMeta, claims: &[PackedClaim<'_>]) {
        let Some(last) = claims.last() else { return };
        debug_assert!(
            claims.is_sorted_by(|earlier, later| earlier.key < later.key),
            "the keys of a batch must ascend"
        );
        debug_assert!(self.span.contains(last.key), "a batch must lie in its range");
        self.put_with(&Table::Batches.key(last.key), 0, |row| {
            encode_into(row, &(owner, claims.len()));
            claims.iter().for_each(|claim| row.extend_from_slice(claim.encoded));
        });
        // The last search still holds for all keys after the new batch.
        let search = &mut self.search;
        search.from = search.from.take().map(|from| from.max([last.key, &[0]].concat()));
        self.state.has_batches = true;
    }

    pub(crate) fn delete_batch(&mut self, batch: &PackedBatch) {
        let key = Table::Batches.key(batch.last_key());
        self.remove(&key, key.len() + batch.bytes());
        self.search = BatchSearch::default();
    }

    /// Divides a batch into its keys below `key`, and the others.
    pub(crate) fn cut_batch(&mut self, batch: &PackedBatch, key: &[u8]) {
        self.delete_batch(batch);
        let claims = Vec::from_iter(batch.claims());
        let (below, others) = claims.split_at(claims.partition_point(|claim| claim.key < key));
        self.put_batch(&batch.owner, below);
        self.put_batch(&batch.owner, others);
    }

    /// Notices that the range's last batch is gone.
    pub(crate) fn recheck_batches(&mut self) -> Result<(), StorageError> {
        self.state.has_batches = self.batch_from(&self.span.start)?.is_some();
        Ok(())
    }
}
