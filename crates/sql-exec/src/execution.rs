//! One run of a plan.

use std::sync::Arc;

use quorate_sql_plan::tree::Kind;
use quorate_sql_plan::{Command, KeyAccess, Measured, Plan, Rule, Timing};
use quorate_sql_resources::{Reservation, row_size};
use quorate_sql_schema::{Row, Transition};
use quorate_sql_types::{Result, Value};

use crate::operator::page_output::{OpenPage, PageOutput};
use crate::operator::{Cursor, Demand, by_key, common, trigger};
use crate::run::{ROW_STEPS, Run, State};
use crate::{BATCH_ROWS_MAX, Context, Host};

/// A running statement. After an error, or if one of its futures is dropped, it must not be used
/// again, and its statement must be rolled back.
pub struct Execution {
    plan: Arc<Plan>,
    state: State,
    root: Cursor,
    /// That of the last batch, which the caller keeps until it asks for the next.
    batch_memory: Reservation,
    progress: Progress,
    demand: Demand,
    needs_rights: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Progress {
    New,
    Running,
    Done,
}

/// The rows of one call of [`Execution::next`].
struct Batch<'a> {
    rows: Vec<Row>,
    memory: &'a mut Reservation,
}

impl Batch<'_> {
    fn has_room(&self, demand: Demand, run: &Run<'_>) -> bool {
        self.rows.len() < demand.batch_rows() && !self.memory.is_full_batch(run.host.share())
    }

    fn push(&mut self, row: Row, run: &Run<'_>) -> Result<()> {
        self.memory.grow(row_size(&row), run.host.share())?;
        self.rows.push(row);
        Ok(())
    }

    /// Continues with the page whose first row it has just got.
    fn take_page(
        &mut self,
        output: &PageOutput,
        root: &mut Cursor,
        demand: Demand,
        run: &mut Run<'_>,
    ) -> Result<()> {
        let OpenPage { page, mut rows_left } = output.open_page(root);
        let places = (page.rest() > 0).then(|| page.places_of(&output.positions)).flatten();
        let Some(places) = places else { return Ok(()) };
        self.rows.reserve(page.rest().min(demand.batch_rows()));
        while self.has_room(demand, run)
            && rows_left.as_deref() != Some(&0)
            && let Some(row) = page.take_places(&places)
        {
            rows_left.iter_mut().for_each(|rows| **rows -= 1);
            run.state.steps += ROW_STEPS + row.len();
            self.push(row, run)?;
        }
        Ok(())
    }
}

impl Execution {
    /// `parameters` has a value for each of the plan's parameter types.
    pub fn new(plan: Arc<Plan>, parameters: Vec<Value>) -> Self {
        let state = State::new(&plan, parameters);
        let (root, batch_memory) = Default::default();
        let needs_rights = !plan.routines.is_empty();
        Self {
            plan,
            needs_rights,
            state,
            root,
            batch_memory,
            progress: Progress::New,
            demand: Demand::All,
        }
    }

    /// Like [`Self::new`], and measures each operator for [`Self::into_measured`].
    pub fn analyzed(plan: Arc<Plan>, parameters: Vec<Value>) -> Self {
        let mut execution = Self::new(plan, parameters);
        execution.state.measured = vec![Measured::default(); execution.plan.node_count];
        execution
    }

    /// Limits the following batches, so that a cursor computes and locks only what it fetches.
    /// 0 lifts the limit.
    pub fn set_batch_rows(&mut self, rows: usize) {
        self.demand =
            if (1..BATCH_ROWS_MAX).contains(&rows) { Demand::Likely(rows) } else { Demand::All };
    }

    /// Checks the rights on its routines now, and not at the first row.
    pub fn admit(&mut self, host: &dyn Host) -> Result<()> {
        if std::mem::take(&mut self.needs_rights) {
            host.check_execute(&self.plan.routines)
        } else {
            Ok(())
        }
    }

    /// Takes those of the running trigger, for a cursor that another routine may read.
    pub fn keep_transition_tables(&mut self, host: &dyn Host) {
        self.state.stores.make().old_table = host.transition_rows(Transition::Old).ok();
        self.state.stores.make().new_table = host.transition_rows(Transition::New).ok();
    }

    /// The next rows, at least one, or `None` at the end. The first call makes all changes.
    pub async fn next(&mut self, context: &mut Context<'_>) -> Result<Option<Vec<Row>>> {
        self.batch_memory = Reservation::default();
        if self.progress == Progress::Done {
            return Ok(None);
        }
        self.admit(context.host)?;
        let plan = &*self.plan;
        let run =
            &mut Run { plan, state: &mut self.state, storage: context.storage, host: context.host };
        let is_first = std::mem::replace(&mut self.progress, Progress::Running) == Progress::New;
        if is_first && !plan.lists.is_empty() {
            Box::pin(run.sort_lists()).await?;
        }
        let runs_changes = is_first && !plan.common_tables.is_empty();
        if runs_changes {
            // In PostgreSQL, the main change begins first, and then reads the others.
            if let Kind::Change(change) = &plan.main.root.kind {
                Box::pin(trigger::begin_statement(change, run)).await?;
            }
            Box::pin(common::complete_all(Timing::Before, run)).await?;
        }
        if plan.has_feed {
            // A row must not wait for the next one.
            self.demand = Demand::Likely(1);
        }
        let mut batch = Batch { rows: Vec::new(), memory: &mut self.batch_memory };
        // EXPLAIN ANALYZE measures the operators.
        let takes_shortcuts = run.state.measured.is_empty();
        if takes_shortcuts
            && plan.rules.allow(Rule::KeyAccess)
            && let Some(access) = KeyAccess::of(plan)
        {
            if by_key::run(access, run).await? {
                batch.push(run.values(&plan.main.outputs).await?, run)?;
            }
            self.progress = Progress::Done;
        }
        let output = (takes_shortcuts && self.progress != Progress::Done)
            .then(|| PageOutput::of(plan))
            .flatten();
        while self.progress != Progress::Done && batch.has_room(self.demand, run) {
            if run.pull(&plan.main.root, &mut self.root, self.demand.less(batch.rows.len())).await?
            {
                batch.push(run.values(&plan.main.outputs).await?, run)?;
                if let Some(output) = &output {
                    batch.take_page(output, &mut self.root, self.demand, run)?;
                }
            } else {
                self.progress = Progress::Done;
            }
        }
        let rows = batch.rows;
        if runs_changes {
            Box::pin(common::complete_all(Timing::After, run)).await?;
        }
        if plan.command == Command::Select {
            self.state.rows_affected += rows.len() as u64;
        }
        if self.progress == Progress::Done {
            self.root = Cursor::default();
            self.state.release();
        }
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }

    /// Whether the next row would have to wait for a feed without an end.
    pub fn is_feed_drained(&self) -> bool {
        self.state.is_feed_drained
    }

    /// Writes a batch of COPY FROM or of a cascade. The values must fit their columns and modifiers.
    /// Statement triggers fire once for all batches, even if these are empty.
    pub async fn feed(&mut self, rows: Vec<Row>, context: &mut Context<'_>) -> Result<()> {
        self.admit(context.host)?;
        let count = self.state.rows_affected + rows.len() as u64;
        self.state.fed = rows.into_iter();
        let plan = &*self.plan;
        let mut run =
            Run { plan, state: &mut self.state, storage: context.storage, host: context.host };
        run.pull(&plan.main.root, &mut Cursor::default(), Demand::All).await?;
        // Without WHERE, COPY also counts the rows for which an INSTEAD OF trigger returns NULL.
        if matches!(&plan.main.root.kind, Kind::Change(change) if change.table().is_none())
            && matches!(plan.main.root.inputs[0].kind, Kind::Fed(_))
        {
            self.state.rows_affected = count;
        }
        Ok(())
    }

    /// The number for the command tag: the rows that were changed, or returned by a SELECT.
    pub fn rows_affected(&self) -> u64 {
        self.state.rows_affected
    }

    /// What each operator has done, by its ID. Empty unless the execution is analyzed.
    pub fn into_measured(self) -> Vec<Measured> {
        self.state.measured
    }
}
