//! Decides between a statement's generic plan and a custom one.
//!
//! A needless custom plan costs microseconds, and a wrong generic plan can cost seconds. So the generic
//! plan must earn its place, and loses it at the first values that need another.
//!
//! A *generic* plan serves any values of the parameters, and the sessions of a node share it. It
//! ends with any DDL other than on another session's temporary relations, or when one of its tables
//! gets a new sample, grows by half, or shrinks by a third. A *custom* plan sees the values, and
//! serves one run. `current_setting()` and `current_user` count as parameters here.

use std::mem::discriminant;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use quorate_sql_plan::Plan;
use quorate_sql_plan::tree::{KeyRange, Kind, Node};
use quorate_sql_schema::Sample;
use quorate_sql_types::Value;

/// The custom plans in a row that must be no better: at first, and after one was better.
const FIRST_TRIALS: u32 = 5;
const LATER_TRIALS: u32 = 1000;
/// Afterwards, one in this many runs is a trial. It is prime, so that it follows no client's cycle.
const RECHECK_RUNS: u32 = 31;
/// The cost of planning, for each operator.
const PLANNING_COST: f64 = 15.0;
/// A statement that costs this many times its planning is always planned.
const EXPENSIVE: f64 = 100.0;
/// A value is an outlier if it has this many times more, or fewer, rows than the average one.
const SKEW: f64 = 8.0;
const OUTLIERS_MAX: usize = 128;

/// One statement's choice of plan. Sessions share it. A lost update only shifts a trial.
pub struct Choice {
    trials_left: AtomicU32,
    runs: AtomicU32,
    /// Ascending, and from any column of the statement's tables. They always get a custom plan.
    outliers: Vec<Value>,
}

impl Choice {
    /// Takes the statistics of the statement's tables.
    pub fn new<'a>(samples: impl Iterator<Item = &'a Sample>) -> Self {
        let mut skewed = Vec::new();
        for distribution in samples.flat_map(Sample::distributions) {
            let average = (1.0 - distribution.null_fraction) / distribution.distinct;
            for common in &distribution.common {
                let skew = (common.fraction / average).max(average / common.fraction);
                skewed.extend((skew >= SKEW).then_some((skew, &common.value)));
            }
        }
        skewed.sort_by(|left, right| right.0.total_cmp(&left.0));
        skewed.truncate(OUTLIERS_MAX);
        let mut outliers = Vec::from_iter(skewed.into_iter().map(|(_, value)| value.clone()));
        outliers.sort();
        Self { trials_left: AtomicU32::new(FIRST_TRIALS), runs: AtomicU32::new(1), outliers }
    }

    /// Whether a run with these parameters should get a custom plan.
    pub fn wants_custom(&self, values: &[Value]) -> bool {
        self.trials_left.load(Relaxed) > 0
            || self.has_outlier(values)
            || self.runs.fetch_add(1, Relaxed).is_multiple_of(RECHECK_RUNS)
    }

    /// Learns from a custom plan.
    pub fn compare(&self, generic: &Plan, custom: &Plan, values: &[Value]) {
        if self.has_outlier(values) {
            return;
        }
        let planning = PLANNING_COST * generic.node_count as f64;
        let is_as_good = generic.cost.max(custom.cost) <= planning
            || custom.cost <= EXPENSIVE * planning && have_same_methods(generic, custom);
        let trials_left = self.trials_left.load(Relaxed).saturating_sub(1);
        self.trials_left.store(if is_as_good { trials_left } else { LATER_TRIALS }, Relaxed);
    }

    fn has_outlier(&self, values: &[Value]) -> bool {
        values.iter().any(|value| self.outliers.binary_search(value).is_ok())
    }
}

/// Their costs cannot tell, because the generic one rests on guesses.
fn have_same_methods(left: &Plan, right: &Plan) -> bool {
    fn roots(plan: &Plan) -> Vec<&Node> {
        let subqueries = plan.subqueries.iter().map(|subquery| &subquery.tree);
        let trees = subqueries.chain(plan.common_tables.iter().map(|table| &table.tree));
        trees.flatten().chain([&plan.main]).map(|tree| &tree.root).collect()
    }
    let (mut left, mut right) = (roots(left), roots(right));
    while left.len() == right.len() {
        let Some((one, other)) = left.pop().zip(right.pop()) else { return true };
        if !is_same_method(&one.kind, &other.kind) {
            return false;
        }
        left.extend(&one.inputs);
        right.extend(&other.inputs);
    }
    false
}

fn is_same_method(left: &Kind, right: &Kind) -> bool {
    let (left, right) = match (left, right) {
        (Kind::Scan(left), Kind::Scan(right)) => (left, right),
        (Kind::Join(left), Kind::Join(right)) => return left.method == right.method,
        _ => return discriminant(left) == discriminant(right),
    };
    let parts = |range: &KeyRange| [range.prefix.len(), range.bounds.len(), range.searches.len()];
    (left.table.oid, &left.alias, left.index) == (right.table.oid, &right.alias, right.index)
        && left.ranges.iter().map(parts).eq(right.ranges.iter().map(parts))
}
