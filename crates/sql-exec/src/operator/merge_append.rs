//! Merges sorted inputs. Among equal rows, those of an earlier input come first.

use std::mem::take;

use quorate_sql_plan::expr::Var;
use quorate_sql_plan::tree::SortKey;
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{Row, compare_values};
use quorate_sql_types::Result;

use super::order::key_values;
use super::{Cursor, Pull};
use crate::run::Run;

#[derive(Default)]
pub(super) struct Merging {
    /// One for each input.
    branches: Vec<Branch>,
    /// The places of the branches that have a row. The last has the row that was yielded last.
    queue: Vec<usize>,
    memory: Reservation,
}

#[derive(Default)]
struct Branch {
    cursor: Cursor,
    /// All variables of the input, not only its output: another input may overwrite any of them.
    vars: Vec<Var>,
    /// The keys of its current row, and then those variables.
    head: Row,
    head_bytes: usize,
}

impl Merging {
    pub(super) async fn next(
        &mut self,
        keys: &[SortKey],
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<bool> {
        if let Some(place) = self.queue.pop() {
            // No other input has run since this one got its variables back.
            self.advance(place, keys, pull, run).await?;
        }
        while let Some(input) = pull.node.inputs.get(self.branches.len()) {
            self.branches
                .push(Branch { vars: Vec::from_iter(input.defined()), ..Branch::default() });
            self.advance(self.branches.len() - 1, keys, pull, run).await?;
        }
        let Some(&place) = self.queue.last() else { return Ok(false) };
        let Branch { vars, head, head_bytes, .. } = &mut self.branches[place];
        run.state.row.restore(vars, take(head));
        self.memory.resize(self.memory.bytes() - *head_bytes, run.host.share())?;
        Ok(true)
    }

    /// Queues the next row of one input.
    async fn advance(
        &mut self,
        place: usize,
        keys: &[SortKey],
        pull: Pull<'_>,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let branch = &mut self.branches[place];
        if !run.pull(&pull.node.inputs[place], &mut branch.cursor, pull.demand).await? {
            *branch = Branch::default();
            return Ok(());
        }
        branch.head = run.state.row.save_after(key_values(keys, &run.state.row)?, &branch.vars);
        branch.head_bytes = row_size(&branch.head);
        self.memory.grow(branch.head_bytes, run.host.share())?;
        let follows = |other: &usize| {
            let pairs = self.branches[*other].head.iter().zip(&self.branches[place].head);
            let mut orders =
                keys.iter().zip(pairs).map(|(key, (a, b))| compare_values(key.order, a, b));
            orders.find(|order| order.is_ne()).unwrap_or(other.cmp(&place)).is_gt()
        };
        self.queue.insert(self.queue.partition_point(follows), place);
        Ok(())
    }
}
