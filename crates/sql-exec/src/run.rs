//! What all operators of a statement share: the current row, and the evaluation of expressions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::vec;

use quorate_sql_functions::Effect;
use quorate_sql_plan::expr::{Evaluator, Expr, Request, Stop, Var, Vars, Wanted, check_row_size};
use quorate_sql_plan::tree::{Change, Definition, LeafChange};
use quorate_sql_plan::{Measured, Plan};
use quorate_sql_resources::{OnDemand, Reservation, on_demand};
use quorate_sql_schema::{Pending, Row, Storage};
use quorate_sql_types::work::yield_now;
use quorate_sql_types::{Oid, Result, Value};

use crate::operator::common::CommonRows;
use crate::operator::partition_scan::WantedKeys;
use crate::operator::read_ahead::BatchCache;
use crate::spill::{RowBuffer, RowTable, Sorter};
use crate::subquery::Remembered;
use crate::{Host, TransitionRows};

/// About a millisecond of simple operations.
const STEPS_PER_YIELD: usize = 20_000;
/// Passing a row on costs about this many simple operations.
pub(crate) const ROW_STEPS: usize = 8;
/// A computed value of this size is charged to the session while a variable holds it.
const LARGE_VALUE_BYTES: usize = 4 << 10;

/// The state of a statement that outlives a restart of any operator.
#[derive(Default)]
pub(crate) struct State {
    pub(crate) row: Variables,
    pub(crate) parameters: Vec<Value>,
    /// The work since the last yield.
    pub(crate) steps: usize,
    pub(crate) rows_affected: u64,
    pub(crate) spilled_bytes: u64,
    pub(crate) is_feed_drained: bool,
    /// Whether an inverted index vouches for the row that a scan has just yielded.
    pub(crate) is_scanned_row_exact: bool,
    /// How often a common table has been replaced.
    pub(crate) generations: i64,
    /// By node ID. Empty unless the execution is analyzed.
    pub(crate) measured: Vec<Measured>,
    /// The sum of `rows_read` in `measured`.
    pub(crate) claimed_reads: u64,
    /// Whether a partition has got another storage than the plan knows.
    pub(crate) leaves_are_replaced: bool,
    /// Whether a range has shown that this node has missed no new partition.
    pub(crate) has_confirmed_absence: bool,
    /// The rest of a batch of COPY.
    pub(crate) fed: vec::IntoIter<Row>,
    pub(crate) stores: OnDemand<Stores>,
}

/// What only some statements keep.
#[derive(Default)]
pub(crate) struct Stores {
    lists_memory: Reservation,
    /// By the subquery's place in the plan.
    pub(crate) subqueries: BTreeMap<usize, Remembered>,
    /// By the place among the plan's fixed calls.
    pub(crate) fixed_calls: BTreeMap<usize, Remembered>,
    /// The transition tables of a cursor. Other statements ask the host.
    pub(crate) old_table: Option<TransitionRows>,
    pub(crate) new_table: Option<TransitionRows>,
    /// By the set's variable.
    pub(crate) stored_sets: BTreeMap<Var, RowBuffer>,
    /// By the table's place in the plan.
    pub(crate) common_tables: BTreeMap<usize, Box<CommonRows>>,
    /// By node ID.
    pub(crate) caches: BTreeMap<usize, Box<RowTable>>,
    /// By node ID.
    pub(crate) batch_caches: BTreeMap<usize, Box<BatchCache>>,
    /// The keys that a lookup has prepared for a scan, by its `lookup_id`.
    pub(crate) lookups: BTreeMap<(Var, Option<usize>), WantedKeys>,
    /// By the last variable of a change, and a leaf that its rows have reached.
    pub(crate) leaf_changes: BTreeMap<(Var, Oid), Arc<LeafChange>>,
    pub(crate) leaves_memory: Reservation,
    /// Values that an INSERT has drawn ahead, by sequence.
    pub(crate) drawn: BTreeMap<Oid, vec::IntoIter<i64>>,
    /// For each variable, the last large value that was computed or read for it.
    pub(crate) large_values: BTreeMap<Var, Reservation>,
}

on_demand!(Stores);

impl State {
    pub(crate) fn new(plan: &Plan, parameters: Vec<Value>) -> Self {
        Self { row: Variables(vec![Value::Null; plan.var_count]), parameters, ..Self::default() }
    }

    /// Frees memory and files. A finished portal may stay open for long.
    pub(crate) fn release(&mut self) {
        *self = Self {
            rows_affected: self.rows_affected,
            measured: std::mem::take(&mut self.measured),
            ..Self::default()
        };
    }
}

/// The values of all variables.
///
/// An operator that has yielded a row may rely on its variables when it continues. So a consumer
/// that overwrites them, by replaying stored rows, must restore them before it pulls again.
#[derive(Default)]
pub(crate) struct Variables(pub(crate) Vec<Value>);

impl Variables {
    pub(crate) fn get(&self, var: Var) -> &Value {
        &self.0[var.0]
    }

    #[inline]
    pub(crate) fn set(&mut self, var: Var, value: Value) {
        self.0[var.0] = value;
    }

    pub(crate) fn slice(&mut self, vars: Vars) -> &mut [Value] {
        &mut self.0[vars.range()]
    }

    /// Sets as many of the variables as there are values.
    pub(crate) fn load(&mut self, vars: Vars, values: impl IntoIterator<Item = Value>) {
        self.slice(vars).iter_mut().zip(values).for_each(|(slot, value)| *slot = value);
    }

    /// A row of a change, with the order of columns that its relation has.
    pub(crate) fn stored(&self, change: &Change, vars: Vars) -> Row {
        change.partitioning.columns.leaf_row(self.0[vars.range()].to_vec())
    }

    /// The reverse.
    pub(crate) fn load_stored(&mut self, change: &Change, vars: Vars, row: Row) {
        self.load(vars, change.partitioning.columns.root_row(row));
    }

    pub(crate) fn save(&self, vars: &[Var]) -> Row {
        self.save_after(Vec::new(), vars)
    }

    pub(crate) fn save_after(&self, mut row: Row, vars: &[Var]) -> Row {
        row.reserve_exact(vars.len());
        row.extend(vars.iter().map(|var| self.0[var.0].clone()));
        row
    }

    /// Takes the values from the end of `row`, where [`Self::save_after`] has put them.
    pub(crate) fn restore(
        &mut self,
        vars: &[Var],
        row: impl IntoIterator<Item = Value, IntoIter: DoubleEndedIterator>,
    ) {
        vars.iter().rev().zip(row.into_iter().rev()).for_each(|(var, value)| self.set(*var, value));
    }

    pub(crate) fn clear(&mut self, vars: &[Var]) {
        vars.iter().for_each(|var| self.set(*var, Value::Null));
    }
}

/// An execution during one call.
pub(crate) struct Run<'r> {
    pub(crate) plan: &'r Plan,
    pub(crate) state: &'r mut State,
    pub(crate) storage: &'r mut dyn Storage,
    pub(crate) host: &'r mut dyn Host,
}

impl Run<'_> {
    pub(crate) fn should_yield(&self) -> bool {
        self.state.steps >= STEPS_PER_YIELD
    }

    /// Counts the work of one row, and yields if it is time. A loop that does not pull calls this.
    pub(crate) async fn pace(&mut self) {
        self.state.steps += ROW_STEPS;
        if self.should_yield() {
            self.state.steps = 0;
            yield_now().await;
        }
    }

    /// Appends the plan's lists to the parameters.
    pub(crate) async fn sort_lists(&mut self) -> Result<()> {
        self.state.parameters.truncate(self.plan.parameters.len());
        for list in &self.plan.lists {
            let mut value = self.value(list).await?;
            self.state.stores.make().lists_memory.grow(value.memory_size(), self.host.share())?;
            if let Some(array) = value.as_array() {
                // Unlike a plain sort, the sorter yields.
                let mut sorter = Sorter::by_first(1);
                for element in array.elements() {
                    sorter.push(vec![element.clone()], self).await?;
                    self.pace().await;
                }
                sorter.finish(self).await?;
                let mut sorted = Vec::with_capacity(array.elements().len());
                while let Some(row) = sorter.next()? {
                    sorted.extend(row);
                    self.pace().await;
                }
                value = Value::array(sorted);
            }
            self.state.parameters.push(value);
        }
        Ok(())
    }

    fn attempt(&mut self, expr: &Expr, journal: &mut Vec<Value>) -> Result<Value, Stop> {
        let mut evaluator = Evaluator::new(&self.state.row.0, &self.state.parameters, self.host);
        evaluator.journal = std::mem::take(journal);
        let result = evaluator.value(expr);
        self.state.steps += evaluator.steps();
        *journal = evaluator.journal;
        result
    }

    /// `None` if the expression fails, or would have to wait.
    pub(crate) fn value_at_once(&mut self, expr: &Expr) -> Option<Value> {
        self.attempt(expr, &mut Vec::new()).ok()
    }

    pub(crate) async fn value(&mut self, expr: &Expr) -> Result<Value> {
        if let Some(var) = expr.as_var() {
            return Ok(self.state.row.0[var.0].clone());
        }
        let mut journal = Vec::new();
        loop {
            let request = match self.attempt(expr, &mut journal) {
                Ok(value) => return Ok(value),
                Err(Stop::Error(error)) => return Err(error),
                Err(Stop::Request(request)) => request,
            };
            journal.push(self.answer(*request).await?);
        }
    }

    fn answer(&mut self, Request { wanted, arguments }: Request) -> Pending<'_, Value> {
        match wanted {
            Wanted::Subquery(subquery) => Box::pin(self.subquery(subquery, arguments)),
            Wanted::Identity(sequence) => Box::pin(self.identity(sequence)),
            Wanted::Effect(effect) => Box::pin(self.effect(effect, arguments)),
            Wanted::Routine(call) => Box::pin(self.routine(call, arguments)),
        }
    }

    async fn identity(&mut self, sequence: Oid) -> Result<Value> {
        if self.state.stores.drawn.get(&sequence).is_none_or(|values| values.len() == 0) {
            self.state
                .stores
                .make()
                .drawn
                .insert(sequence, self.storage.identity_values(sequence, 1).await?.into_iter());
        }
        self.effect(Effect::NextVal, vec![Value::Oid(sequence)]).await
    }

    pub(crate) async fn values(&mut self, exprs: &[Expr]) -> Result<Row> {
        let mut row = Vec::with_capacity(exprs.len());
        self.append_values(exprs, &mut row).await.map(|()| row)
    }

    pub(crate) async fn append_values(&mut self, exprs: &[Expr], row: &mut Row) -> Result<()> {
        let mut bytes = 0;
        for expr in exprs {
            let value = match expr.as_var() {
                Some(var) => self.state.row.get(var).clone(),
                None => self.value(expr).await?,
            };
            bytes += value.memory_size();
            check_row_size(bytes)?;
            row.push(value);
        }
        self.state.steps += bytes / size_of::<Value>();
        Ok(())
    }

    /// Whether all conditions are true.
    pub(crate) async fn holds(&mut self, conditions: &[Expr]) -> Result<bool> {
        for condition in conditions {
            if self.value(condition).await?.as_bool() != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) async fn define(&mut self, definitions: &[Definition]) -> Result<()> {
        for Definition { var, expr } in definitions {
            let value = self.value(expr).await?;
            let bytes = if expr.args.is_empty() { 0 } else { value.memory_size() };
            if bytes >= LARGE_VALUE_BYTES {
                self.state
                    .stores
                    .make()
                    .large_values
                    .entry(*var)
                    .or_default()
                    .resize(bytes, self.host.share())?;
            }
            self.state.row.set(*var, value);
        }
        Ok(())
    }
}
