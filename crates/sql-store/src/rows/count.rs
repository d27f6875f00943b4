//! Counts rows at their ranges.

use std::sync::Arc;

use quorate_sql_schema::{Scan, Table};
use quorate_sql_types::Value;

use super::reader::Work;
use crate::SqlTransaction;
use crate::errors::Attempt;

impl SqlTransaction {
    pub(crate) async fn count(&mut self, table: &Arc<Table>) -> Attempt<u64> {
        let mut scan = self.open_scan(&Scan::all(table, &[]), Work::Count)?;
        let mut count = 0;
        while let Some(pages) = self.next_rows(&mut scan).await? {
            count += pages.iter().flatten().filter_map(Value::as_int).sum::<i64>();
        }
        Ok(count.unsigned_abs())
    }
}
