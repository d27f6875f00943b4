//! Values that are stored in pieces. `crates/sql-store/design/large-values.md` explains the rules.
//!
//! A value's pieces are written and deleted together with the one row that refers to them, and never
//! change in between. So any moment that shows them shows the right bytes.

mod convert;
mod locked;
mod past;

use quorate_range_txn::{Transaction, Vantage};
use quorate_sql_resources::{Reservation, Share};
use quorate_sql_types::{LargeRef, SqlError, codec, work};

pub use self::past::{Origin, PastError};
use crate::errors::Attempt;
use crate::format::keys::Shelf;
use crate::format::large::PIECE_BYTES;
use crate::format::row::LargeValues;

/// The pieces of one read, which asks their ranges in parallel.
pub(crate) const PIECES_PER_READ: usize = 32;

pub(crate) fn lost_pieces() -> SqlError {
    SqlError::corrupt("large value").with_detail("Some of its pieces are missing.")
}

/// Reads large values of one table at one moment.
pub(crate) struct PieceReader<'a> {
    pub(crate) transaction: &'a mut Transaction,
    pub(crate) vantage: Vantage,
    pub(crate) shelf: Shelf,
    pub(crate) share: &'a Share,
}

impl PieceReader<'_> {
    /// For a moment at which their rows were current. The caller must charge the result.
    pub(crate) async fn read(self, wanted: &[LargeRef]) -> Attempt<LargeValues> {
        Ok(self.find(wanted).await?.ok_or_else(lost_pieces)?)
    }

    /// `None` if a piece is missing at that moment.
    async fn find(self, wanted: &[LargeRef]) -> Attempt<Option<LargeValues>> {
        // One value at a time exists in both forms. A lack of memory shows before any request.
        let sizes = || wanted.iter().map(|value| value.bytes as usize);
        let mut memory = Reservation::default();
        memory.grow(sizes().sum::<usize>() + sizes().max().unwrap_or(0), self.share)?;

        let keys = Vec::from_iter(wanted.iter().flat_map(|value| self.shelf.keys(*value)));
        let mut reads = keys.chunks(PIECES_PER_READ);
        let mut pieces = Vec::new().into_iter();
        let mut values = LargeValues::new();
        for reference in wanted {
            let size = reference.bytes as usize;
            let mut stored = Vec::with_capacity(size);
            while stored.len() < size {
                if pieces.len() == 0
                    && let Some(keys) = reads.next()
                {
                    pieces =
                        Box::pin(self.transaction.get_from(&self.vantage, keys)).await?.into_iter();
                }
                let Some(Some(piece)) = pieces.next() else { return Ok(None) };
                if piece.value.len() != PIECE_BYTES.min(size - stored.len()) {
                    return Err(SqlError::corrupt("piece of a large value").into());
                }
                work::read(piece.value.len());
                stored.extend_from_slice(&piece.value);
            }
            work::read(size);
            values.insert(*reference, codec::decode(&mut &stored[..])?);
        }
        Ok(Some(values))
    }
}
