//! Proposes loads, and keeps them apart from locks.

use quorate_range_mvcc::{Command, Load, Outcome};

use super::Leader;
use crate::Urgency;
use crate::message::{Failure, Reply};

impl Leader<'_> {
    /// A row that appeared under a lock would fail the holder's commit. So the load skips the locked
    /// keys, and its other keys get no lock until it is applied.
    pub(super) async fn load(&self, mut load: Load) -> Result<Reply, Failure> {
        let span = load.span().ok_or(Failure::Protocol)?;
        let mut skipped = Vec::new();
        {
            let mut tables = self.node.tables();
            if tables.is_gated(&span, self.node.now_ms()) {
                return Err(Failure::Retry);
            }
            if tables.locks.has_any(&span) {
                let locked =
                    load.rows.extract_if(.., |row| tables.locks.tickets(&row.key).next().is_some());
                skipped.extend(locked.map(|row| row.key));
            }
            tables.loading.push(span.clone());
        }
        let outcome = self.propose(Command::Load(load), Urgency::Now).await;
        {
            let mut tables = self.node.tables();
            tables.dead_spans.forget(&span);
            // A repeated request may still be under way with the same span.
            let place = tables.loading.iter().position(|other| *other == span);
            tables.loading.swap_remove(place.expect("only this request removes its span"));
        }
        match outcome? {
            Outcome::Skipped(used) => skipped.extend(used),
            refused => return Ok(Reply::Outcome(refused)),
        }
        Ok(Reply::Loaded { skipped, is_busy: self.node.is_busy() })
    }
}
