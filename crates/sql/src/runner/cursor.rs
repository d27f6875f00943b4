//! DECLARE, FETCH and MOVE.

use std::sync::Arc;

use quorate_sql_exec::{Execution, RowBuffer};
use quorate_sql_parser::Statement;
use quorate_sql_parser::utility::{Declare, Distance, Fetch, Utility};
use quorate_sql_resources::row_size;
use quorate_sql_store::Extent;
use quorate_sql_types::{Result, SqlError};

use super::Runner;
use super::portal::State;
use super::query::changes_rows;
use super::rows::Rows;
use super::statement::{Invocation, Outcome};
use super::transaction::needs_block;
use crate::{Client, Format, Formats};

impl Runner<'_> {
    pub(crate) async fn declare(
        &mut self,
        declare: &Declare,
        invocation: Invocation<'_>,
    ) -> Result<()> {
        if !declare.is_held && !self.is_in_block(invocation.place) {
            return Err(needs_block("DECLARE CURSOR"));
        }
        let plan = self.begin_query(invocation, Extent::Part).await?;
        self.admit_plan(&plan)?;
        if changes_rows(&plan) || (plan.writes && declare.is_held) {
            return Err(SqlError::unsupported(
                "a cursor that changes rows, or locks them WITH HOLD,",
            ));
        }
        if plan.has_feed && declare.is_held {
            return Err(SqlError::unsupported("a cursor WITH HOLD for a feed"));
        }
        // A snapshot would hold collection back for as long as the feed runs.
        if !plan.has_feed || !plan.relations.is_empty() {
            self.storage().take_snapshot().await?;
        }
        let execution = Execution::new(Arc::clone(&plan), invocation.parameters.to_vec());
        let plan_bytes = std::mem::take(&mut self.environment.step.plan_memory).bytes();
        let bytes =
            plan_bytes.max(invocation.source.derived_bytes()) + row_size(invocation.parameters);
        let mut rows = Rows::running(plan, execution);
        self.pause(&mut rows);
        let formats = Formats(Vec::from_iter(declare.is_binary.then_some(Format::Binary)));
        self.open_portal(declare.name.clone(), formats, State::Started(rows), bytes)?.is_held =
            declare.is_held;
        Ok(())
    }

    pub(crate) async fn fetch(
        &mut self,
        fetch: &Fetch,
        client: &mut dyn Client,
    ) -> Result<Outcome> {
        let mut portal = self.take_portal(&fetch.name)?;
        let State::Started(rows) = &mut portal.state else {
            return Err(SqlError::unsupported("FETCH from a portal that has not been executed"));
        };
        let ahead = |distance| portal.position.saturating_add_signed(distance);
        let wanted = match fetch.distance {
            Distance::Forward(i64::MAX) => ahead(1)..=u64::MAX,
            Distance::Forward(count) => ahead(1)..=ahead(count),
            Distance::Relative(distance) => ahead(distance)..=ahead(distance),
            Distance::Absolute(row) if row as u64 > portal.position => row as u64..=row as u64,
            Distance::Absolute(_) => {
                return Err(SqlError::unsupported("moving a cursor other than forward"));
            }
        };
        let (mut buffer, mut count) = (RowBuffer::default(), 0);
        while portal.position < *wanted.end()
            && let Some(row) =
                self.next_row_for(rows, wanted.end() - portal.position, client).await?
        {
            portal.position += 1;
            count += u64::from(wanted.contains(&portal.position));
            if fetch.returns_rows && count > 0 {
                buffer.push(row, self.environment)?;
            }
            // Only FETCH ALL may end early: drivers take fewer rows than their count for the end.
            if *wanted.end() == u64::MAX && rows.is_feed_drained() {
                break;
            }
        }
        self.pause(rows);
        let columns = rows.columns().to_vec();
        self.environment.portals.insert(fetch.name.clone(), portal);
        if !fetch.returns_rows {
            return Ok(Outcome::Done(format!("MOVE {count}").into()));
        }
        let mut fetched = Rows::listed(columns, Vec::new(), format!("FETCH {count}").into());
        fetched.continue_with(buffer);
        Ok(Outcome::Rows(fetched))
    }

    /// In a simple query, only FETCH from a BINARY cursor returns anything but text.
    pub(crate) fn cursor_formats(&self, statement: &Statement) -> Option<Formats> {
        let Statement::Utility(Utility::Fetch(fetch)) = statement else { return None };
        Some(self.environment.portals.get(&fetch.name)?.formats.clone())
    }

    /// Comes before a commit, when only the cursors WITH HOLD are left.
    pub(crate) async fn store_held_cursors(&mut self) -> Result<()> {
        let _may_rest = self.environment.share.may_rest();
        for name in Vec::from_iter(self.environment.portals.keys().cloned()) {
            let mut portal = self.take_portal(&name)?;
            if let State::Started(rows) = &mut portal.state {
                self.store_rest(rows).await?;
            }
            self.environment.portals.insert(name, portal);
        }
        Ok(())
    }
}
