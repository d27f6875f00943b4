//! OPEN, FETCH and MOVE. A cursor belongs to the session, and a variable holds only its name.

use std::sync::Arc;

use quorate_sql_parser::utility::Distance;
use quorate_sql_types::{Result, Value};

use super::Machine;
use super::rows::outdated_catalog;
use crate::plpgsql::error;
use crate::plpgsql::program::{Fetch, Opening};
use crate::plpgsql::variables::View;

impl Machine<'_> {
    pub(super) fn cursor_name(&self, slot: usize) -> Result<Arc<str>> {
        if let Value::Text(name) = &self.frame.values()[slot] {
            return Ok(Arc::clone(name));
        }
        let variable = &self.program.slots[slot].name;
        Err(error!(NULL_VALUE_NOT_ALLOWED, "cursor variable \"{variable}\" is null"))
    }

    /// Returns the cursor's name.
    pub(super) async fn open_cursor(&mut self, opening: &Opening) -> Result<String> {
        let Opening { cursor, scroll, query } = opening;
        if self.frame.values()[*cursor].is_null() {
            self.program.slots[*cursor].check_writable()?;
        }
        let ready = self.prepare(query).await?;
        let statement = ready.only_query()?;
        self.activation().running = Some(ready.quote.clone());
        let view = View { frame: &self.frame, access: &ready.access };
        let name = self.frame.values()[*cursor].as_str();
        let opened = self.runtime.open_cursor(name, *scroll, statement, &view).await;
        let name = self.resume(opened)?;
        self.frame.store(*cursor, Value::text(&name)).map(|()| name)
    }

    pub(super) async fn fetch(&mut self, fetch: &Fetch) -> Result<()> {
        let (name, mut distance) = (self.cursor_name(fetch.cursor)?, fetch.distance);
        if let Some(count) = &fetch.count {
            let count = self.integer(count, "relative or absolute cursor position is null").await?;
            let (Distance::Forward(rows) | Distance::Relative(rows) | Distance::Absolute(rows)) =
                &mut distance;
            *rows *= count;
        }
        let mut results = self.runtime.fetch(&name, distance).await?;
        let count = results.row_count;
        if let Some(targets) = &fetch.targets {
            let shape = self.shape_of_columns(results.columns().unwrap_or_default());
            let row = self.next_row(&mut results, None, 1).await?;
            let planned = outdated_catalog(&results, self.runtime);
            self.assign_result(targets, row, shape, planned).await?;
        }
        self.set_row_count(count);
        Ok(())
    }
}
