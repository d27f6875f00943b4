//! Puts the numbers of writers into rows, and keeps those numbers from falling in a recovery.
//!
//! The system range counts in 64 bits, and the number in a row wraps around. A forced recovery can turn that range
//! back or found it anew, while the rows survive. So the catalog has a *mark* that trails the counter,
//! and a recovery raises the counter far beyond that mark.

use std::num::NonZeroU32;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorate_range_cluster::Node;
use quorate_range_placement::{WantedNumbers, WriterNumber};
use quorate_range_txn::{Error, Isolation, LockMode, Transaction};
use quorate_sql_types::{SqlError, SqlState, codec};

use crate::errors::Attempt;
use crate::format::row::Header;
use crate::format::{keys, record};
use crate::sequences::counter::Counter;

/// Lower transaction IDs have special meanings in PostgreSQL.
const FIRST_WRITER: u32 = 3;
/// Like those IDs, the numbers in rows wrap around.
const WRITER_COUNT: u32 = Header::PENDING_WRITER.get() - FIRST_WRITER;
/// The length of the placeholder, as a varint.
const PENDING_BYTES: usize = u32::BITS.div_ceil(7) as usize;

/// The mark rises once for so many numbers.
const MARK_STEP: u64 = 1 << 20;
/// More than the numbers that a forced recovery or a rollback can make the mark forget.
const RECOVERY_LEAP: u64 = 1 << 24;

/// The number as rows have it.
pub(crate) fn in_rows(number: WriterNumber) -> NonZeroU32 {
    let offset = (number.0 % u64::from(WRITER_COUNT)) as u32;
    NonZeroU32::new(FIRST_WRITER + offset).expect("the first writer is not zero")
}

/// If the key belongs to a row whose writer is pending, returns that row with the number.
pub(crate) fn fill_in(key: &[u8], stored: &[u8], number: WriterNumber) -> Option<Bytes> {
    // A piece of a large value can have any bytes, also those of a header.
    if !keys::has_header(key) {
        return None;
    }
    let mut values = stored;
    if Header::take(&mut values).ok()?.writer != Some(Header::PENDING_WRITER) {
        return None;
    }
    // The writer is the header's last field.
    let start = stored.len() - values.len() - PENDING_BYTES;
    let mut row = Vec::with_capacity(stored.len());
    row.extend_from_slice(&stored[..start]);
    codec::put_varint(&mut row, in_rows(number).get().into());
    row.extend_from_slice(values);
    Some(row.into())
}

/// A node's part in raising the mark.
#[derive(Default)]
pub(crate) struct WriterMark {
    /// The highest mark that this node has tried to store.
    tried: AtomicU64,
}

impl WriterMark {
    /// Follows each use of a number. No writer waits for the mark: the leap covers many missed steps.
    #[inline]
    pub(crate) fn note(&self, node: &Node, number: WriterNumber) {
        let mark = number.0 - number.0 % MARK_STEP;
        if self.tried.load(Ordering::Relaxed) < mark
            && self.tried.fetch_max(mark, Ordering::Relaxed) < mark
        {
            let transaction = node.transactions().begin(Isolation::ReadCommitted);
            let raising = async move { drop(raise_mark(transaction, WriterNumber(mark)).await) };
            node.runtime().spawn(Box::pin(raising));
        }
    }
}

async fn raise_mark(mut transaction: Transaction, mark: WriterNumber) -> Attempt {
    if lock_mark(&mut transaction).await? < mark {
        transaction.put(keys::writer_mark(), record::encode(&mark)).await?;
        transaction.commit().await?;
    }
    Ok(())
}

/// Raises the counter beyond the numbers that so many recoveries may have lost. The goal depends only on
/// the mark, so a repetition after a failed commit wastes no further numbers.
pub(crate) async fn leap_writer_counter(
    node: &Node,
    transaction: &mut Transaction,
    recoveries: u32,
) -> Attempt {
    let mark = lock_mark(transaction).await?;
    let at_least = WriterNumber(mark.0 + RECOVERY_LEAP * u64::from(recoveries));
    let drawn = node.draw_numbers(WantedNumbers { at_least, count: 1 }).await;
    let mark = drawn.map_err(Error::from)?;
    Ok(transaction.put(keys::writer_mark(), record::encode(&mark)).await?)
}

/// Some builds before the first release of format level 4 kept the counter itself under the mark's key.
/// The system range knows nothing of their numbers, and would hand them out again.
pub(crate) async fn refuse_former_counter(node: &Node) -> Attempt {
    let row = node.transactions().get(keys::writer_mark()).await?;
    if row.is_some_and(|row| record::decode::<Counter>(&row.value).is_ok()) {
        let message = "an unreleased build has written this data, and `xmin` would fall: \
                       dump the databases with that build, and load them into a new cluster";
        return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message).into());
    }
    Ok(())
}

async fn lock_mark(transaction: &mut Transaction) -> Attempt<WriterNumber> {
    let row = transaction.lock_for_write(keys::writer_mark(), LockMode::Update).await?;
    Ok(row.map(|row| record::decode(&row.value)).transpose()?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::{RowId, StorageId};
    use quorate_sql_types::LargeRef;

    use super::*;
    use crate::format::keys::Shelf;
    use crate::format::large::with_references;

    const STORAGE: StorageId = StorageId(20_000);
    const LARGE: LargeRef = LargeRef { epoch: 1, number: 2, bytes: 3, place: 4 };

    fn row(writer: Option<NonZeroU32>) -> Bytes {
        let header = Header::new(RowId { epoch: 3, number: 300 }).by(writer);
        [&header.begin()[..], b"values"].concat().into()
    }

    #[test]
    fn numbers_wrap_around_before_the_placeholder() {
        let last = u64::from(WRITER_COUNT) - 1;
        let numbers = [0, last, last + 1].map(|number| in_rows(WriterNumber(number)).get());
        assert_eq!(numbers, [3, u32::MAX - 1, 3]);
    }

    #[test]
    fn only_a_pending_row_gets_the_number() {
        let key = [&keys::rows_in(STORAGE).start[..], &[1]].concat();
        let pending = row(Some(Header::PENDING_WRITER));
        for number in [0, 1 << 20, 1 << 31].map(WriterNumber) {
            let filled = row(Some(in_rows(number)));
            assert_eq!(fill_in(&key, &pending, number), Some(filled.clone()));
            assert_eq!(
                fill_in(&key, &with_references(&[LARGE], pending.clone()), number),
                Some(with_references(&[LARGE], filled.clone()))
            );
            assert_eq!(fill_in(&key, &filled, WriterNumber(5)), None);
            assert_eq!(fill_in(&key, &row(None), number), None);
        }
    }

    #[test]
    fn a_value_that_imitates_a_header_stays() {
        let pieces = [Shelf::Rows(STORAGE), Shelf::ChangeLog(STORAGE)].map(|it| it.keys(LARGE));
        for key in pieces.concat().into_iter().chain([keys::counter(STORAGE), keys::head()]) {
            assert_eq!(fill_in(&key, &row(Some(Header::PENDING_WRITER)), WriterNumber(5)), None);
        }
    }
}
