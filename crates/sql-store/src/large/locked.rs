//! The large values of rows that a transaction has locked, or is changing.

use quorate_range_placement::Timestamp;
use quorate_range_txn::{self as txn, Vantage};
use quorate_sql_resources::Reservation;
use quorate_sql_schema::{Row, StorageId};
use quorate_sql_types::{LargeRef, SqlError, Value};

use super::{PieceReader, lost_pieces};
use crate::errors::Attempt;
use crate::format::keys::{self, Shelf};
use crate::format::row::{Handle, LargeValues, Projection, RowId};
use crate::rows::RowAccess;

impl RowAccess {
    pub(crate) fn pieces(&mut self, storage: StorageId, vantage: Vantage) -> PieceReader<'_> {
        let shelf = Shelf::Rows(storage);
        PieceReader { transaction: &mut self.inner, vantage, shelf, share: &self.share }
    }

    /// Reads values of a version that was the newest at some time since the transaction's start.
    async fn read_of_version(
        &mut self,
        key: &[u8],
        version: Timestamp,
        wanted: &[LargeRef],
    ) -> Attempt<LargeValues> {
        let (storage, _) = keys::split(key).ok_or_else(|| SqlError::corrupt("key of a row"))?;
        // The present would not do: KEY SHARE admits writers, and the statement may have replaced the row.
        let at = version.max(self.inner.start().await?);
        let vantage = self.inner.vantage_at(at)?;
        if let Some(values) = self.pieces(storage, vantage).find(wanted).await? {
            return Ok(values);
        }
        // An own, loaded or restored version does not tell when its pieces were written.
        for vantage in self.inner.newest_vantages().await? {
            if let Some(values) = self.pieces(storage, vantage).find(wanted).await? {
                return Ok(values);
            }
        }
        Err(lost_pieces().into())
    }

    pub(crate) async fn read_by_handle(
        &mut self,
        handle: &Value,
        value: LargeRef,
    ) -> Attempt<Value> {
        let Handle { key, read_at, .. } = Handle::of_value(handle)?;
        let mut values = self.read_of_version(&key, read_at, &[value]).await?;
        Ok(values.remove(&value).ok_or_else(lost_pieces)?)
    }

    /// Like [`Projection::read`], with the large values.
    pub(crate) async fn read_locked(
        &mut self,
        projection: &Projection,
        stored: &txn::Row,
        row: &mut Row,
    ) -> Attempt<RowId> {
        let mut values = LargeValues::new();
        if projection.needs_pieces(&stored.value) {
            let wanted = projection.references(&stored.value)?;
            let version = stored.version.unwrap_or_default();
            values = Box::pin(self.read_of_version(&stored.key, version, &wanted)).await?;
        }
        Ok(projection.read_with(&stored.value, row, &|value| values.get(&value).cloned())?.id)
    }

    /// Reads the unread values at these positions of a row with a handle.
    pub(crate) async fn read_positions(&mut self, row: &mut Row, positions: Vec<usize>) -> Attempt {
        let mut memory = Reservation::default();
        for position in positions {
            if let (Some(value), Some(handle)) = (row[position].as_unread(), row.last()) {
                row[position] = Box::pin(self.read_by_handle(handle, value)).await?;
                memory.grow(row[position].memory_size(), &self.share)?;
            }
        }
        Ok(())
    }
}
