//! The leaves of a tree, and the choice to keep their rows between repeated runs.

use quorate_sql_types::Result;

use super::access::system_scan::system_scan;
use super::choose::{Chosen, Goal, passing};
use super::{Planner, cost};
use crate::expr::{Expr, Vars};
use crate::tree::{Cache, CommonScan, HashKeys, Kind};

impl Planner<'_> {
    pub(super) fn source(
        &mut self,
        kind: Kind,
        filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        if let Kind::Virtual(scan) = kind {
            return Ok(system_scan(scan, filters, goal));
        }
        let vars = match &kind {
            _ if goal.repeats <= 1.0 || !goal.lookup.is_empty() => None,
            Kind::Scan(scan) => Some(scan.vars),
            Kind::Common(CommonScan { vars, generation: None, .. }) => Some(*vars),
            _ => None,
        };
        match vars {
            Some(vars) => self.repeated_source(kind, vars, filters, goal),
            None => self.direct_source(kind, filters, goal),
        }
    }

    /// A correlated subquery pays a round trip for each outer row, unless it keeps the table.
    fn repeated_source(
        &mut self,
        kind: Kind,
        vars: Vars,
        mut filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Result<Chosen> {
        let direct = self.direct_source(kind.clone(), filters.clone(), goal)?;
        let own = passing(&mut filters, &|var| !vars.contains(var));
        let mut keys = HashKeys::default();
        filters.retain(|test| !keys.add(test, &|var| vars.contains(var)));
        if matches!(kind, Kind::Common(_)) && (keys.probe.is_empty() || goal.rows.is_some()) {
            return Ok(direct);
        }
        let whole = self.direct_source(kind, own, Goal { rows: None, ..goal })?;
        let fraction = cost::CLOSED_RANGE.powi(keys.probe.len() as i32);
        let replay = cost::part(whole.node.rows, fraction) * cost::EQUAL;
        let share = goal
            .rows
            .filter(|_| direct.is_ordered)
            .map_or(1.0, |rows| (rows / direct.node.rows).min(1.0));
        let is_indexed = direct.cost < whole.cost;
        let each_run = cost::ROUND_TRIP
            + direct.cost * if is_indexed || keys.probe.is_empty() { share } else { 1.0 };
        if each_run < whole.cost / goal.repeats + replay {
            return Ok(direct);
        }
        let cached =
            whole.then(Kind::Cache(Cache { keys, yields_unknown: false })).reduced(fraction);
        Ok(Chosen { cost: direct.cost, ..cached.filtered(filters) })
    }

    fn direct_source(&mut self, kind: Kind, filters: Vec<Expr>, goal: Goal<'_>) -> Result<Chosen> {
        let rows = match kind {
            Kind::Scan(scan) => return Ok(self.scan(scan, filters, goal)),
            Kind::Values(_, ref rows) => rows.len() as f64,
            Kind::Common(ref scan) => self.common_table(
                scan.table,
                if scan.generation.is_some() { goal.repeats } else { 1.0 },
            )?,

            _ => 1.0,
        };
        Ok(Chosen::new(kind, Vec::new(), rows).filtered(filters))
    }
}
