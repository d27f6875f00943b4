//! The large values of the versions that feeds find.

use quorate_range_placement::Timestamp;
use quorate_range_txn::Error;
use quorate_sql_resources::Share;
use quorate_sql_schema::StorageId;
use quorate_sql_types::{LargeRef, SqlError, Value};

use super::{PieceReader, lost_pieces};
use crate::Store;
use crate::errors::{Attempt, Fault};
use crate::format::keys::Shelf;

/// Where a feed has found a version.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    /// The storage of its row.
    pub storage: StorageId,
    /// A snapshot that shows it, or the commit that has written or replaced it.
    pub at: Timestamp,
}

/// Why a read for a feed has failed.
#[derive(Debug)]
pub enum PastError {
    /// Another attempt may succeed.
    Range(Error),
    /// Memory is short, or the value is damaged.
    Sql(SqlError),
}

impl Store {
    /// Reads a value that [`RowDecoder`](crate::history::RowDecoder) has left unread.
    pub async fn read_past_value(
        &self,
        origin: Origin,
        value: LargeRef,
        share: &Share,
    ) -> Result<Value, PastError> {
        self.search_around(origin, value, share).await.map_err(|fault| self.past_error(fault))
    }

    pub(crate) fn past_error(&self, fault: Fault) -> PastError {
        match fault {
            Fault::Range(error) => PastError::Range(error),
            fault => PastError::Sql(fault.explain(&self.catalog())),
        }
    }

    async fn search_around(
        &self,
        Origin { storage, at }: Origin,
        value: LargeRef,
        share: &Share,
    ) -> Attempt<Value> {
        // The commit has left the value, or has removed it, or has both written and removed it.
        let rows = Shelf::Rows(storage);
        let before = Timestamp(at.0.saturating_sub(1));
        for (shelf, at) in [(rows, at), (rows, before), (Shelf::ChangeLog(storage), at)] {
            let transaction = &mut self.node().transactions().begin_at(at).await?;
            let vantage = transaction.vantage_at(at)?;
            let found = PieceReader { transaction, vantage, shelf, share }.find(&[value]).await?;
            if let Some(found) = found.and_then(|mut values| values.remove(&value)) {
                return Ok(found);
            }
        }
        Err(lost_pieces().into())
    }
}
