//! Reads the keys to which a row refers, at a moment when that row was current.

use bytes::Bytes;
use quorate_range_mvcc::{Query, Row};
use quorate_range_placement::Timestamp;

use super::{Cursor, Isolation, Savepoint, Transaction};
use crate::Error;

/// A timestamp, and the own writes up to some point.
#[derive(Clone, Debug)]
pub struct Vantage {
    at: Timestamp,
    opened: Savepoint,
}

impl Transaction {
    /// With the own writes from before the open statement.
    pub fn vantage_at(&mut self, at: Timestamp) -> Result<Vantage, Error> {
        Ok(Vantage { at, opened: self.freeze_visibility()? })
    }

    /// What the open statement sees. If an earlier vantage has the same own writes, the two share their
    /// boundary, so that it counts once towards the limit.
    pub async fn statement_vantage(&mut self, earlier: Option<Vantage>) -> Result<Vantage, Error> {
        let (at, opened) = (self.snapshot().await?, self.freeze_visibility()?);
        let is_same = |other: &Savepoint| other.sequence(self.id) == opened.sequence(self.id);
        let shared = earlier.map(|earlier| earlier.opened).filter(is_same);
        Ok(Vantage { at, opened: shared.unwrap_or(opened) })
    }

    /// The latest that the isolation level permits, with all own writes.
    pub async fn latest_vantage(&mut self) -> Result<Vantage, Error> {
        let at = match self.isolation {
            Isolation::ReadCommitted => self.new_snapshot().await?,
            Isolation::RepeatableRead | Isolation::Serializable => self.snapshot().await?,
        };
        Ok(Vantage { at, opened: self.freeze_now()? })
    }

    /// What a cursor shows, once it has returned a row for which it [needs a timestamp](Cursor::needs_timestamp).
    pub async fn vantage_of(&mut self, cursor: &Cursor) -> Result<Vantage, Error> {
        let at = match cursor.at {
            Some(at) => at,
            None => self.snapshot().await?,
        };
        Ok(Vantage { at, opened: cursor.opened.clone() })
    }

    /// A new timestamp: first without the writes of the open statement, and then with them.
    pub async fn newest_vantages(&mut self) -> Result<[Vantage; 2], Error> {
        let at = self.new_snapshot().await?;
        Ok([self.vantage_at(at)?, Vantage { at, opened: self.freeze_now()? }])
    }

    /// Like `get_many`. SERIALIZABLE does not validate these keys, so they must change only together
    /// with a row that it does validate.
    pub async fn get_from(
        &mut self,
        vantage: &Vantage,
        keys: &[Bytes],
    ) -> Result<Vec<Option<Row>>, Error> {
        let before = vantage.opened.sequence(self.id);
        let spans = self.unwritten(keys, before);
        let mut rows = Vec::new();
        if !spans.is_empty() {
            let own = self.own_intents(&spans, before);
            let query = Query { own, ..self.node.query(Some(vantage.at), self.pass()) };
            rows = self.fetch(&spans, query).await?;
        }
        Ok(self.arrange(keys, rows, before))
    }
}
