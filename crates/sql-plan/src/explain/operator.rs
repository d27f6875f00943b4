//! The titles and details of operators.

use quorate_sql_schema::{Direction, IndexMethod};
use quorate_sql_types::Value;

use super::expression::Names;
use crate::expr::Expr;
use crate::tree::{Access, Action, HashKeys, Join, JoinKind, JoinMethod, KeyBound, KeyMatch};
use crate::tree::{KeyRange, Kind, Scan, SortKey, VirtualScan};

/// Further ranges of a scan are only counted.
const RANGES_SHOWN_MAX: usize = 8;

impl Names<'_> {
    /// The name of an operator, and the rest of its first line.
    pub(super) fn title(&self, kind: &Kind) -> (String, String) {
        let common = |table: usize| &self.plan.common_tables[table].name;
        let rest = match kind {
            Kind::Scan(scan) => {
                let index =
                    scan.index.filter(|_| !matches!(scan.access, Access::Get | Access::LockOne(_)));
                let using = index.map(|place| format!("using {} ", scan.table.indexes[place].name));
                format!(
                    "{}on {}",
                    using.unwrap_or_default(),
                    aliased(&scan.table.name, &scan.alias)
                )
            }
            Kind::Virtual(scan) => format!("on {}", aliased(&scan.table.name, &scan.alias)),
            Kind::Sequence(_, sequence) => format!("on {}", sequence.name),
            Kind::Common(scan) => format!("on {}", common(scan.table)),
            Kind::Change(change) => format!("on {}", change.table.name),
            Kind::Filter(conditions) | Kind::Gate(conditions) => self.all(conditions),
            Kind::Expand(expand) => self.list(expand.sets.iter().map(|set| &set.expr)),
            Kind::Limit(limit) if limit.offset.as_constant().is_some_and(Value::is_null) => {
                self.expr(&limit.count)
            }
            Kind::Limit(limit) => {
                format!("{} Offset {}", self.expr(&limit.count), self.expr(&limit.offset))
            }
            Kind::With(with) => common(with.table).clone(),
            _ => String::new(),
        };
        (name(kind), rest)
    }

    /// Labels with their texts. An empty text is not shown.
    pub(super) fn details(&self, kind: &Kind) -> Vec<(&'static str, String)> {
        match kind {
            Kind::Scan(scan) => {
                let partial = scan
                    .aggregate
                    .iter()
                    .flat_map(|aggregate| aggregate.vars())
                    .map(|var| self.var(var));
                vec![
                    ("Keys", self.ranges(scan)),
                    ("Filter at Range", self.all(&scan.filter)),
                    ("Aggregate at Range", Vec::from_iter(partial).join(", ")),
                ]
            }
            Kind::Join(join) => {
                vec![("Match", self.keys(&join.keys)), ("Join Filter", self.all(&join.conditions))]
            }
            Kind::Virtual(scan) => vec![("Keys", self.system_keys(scan))],
            Kind::Window(window) => {
                let calls = Vec::from_iter(window.calls.iter().map(|call| self.var(call.var)));
                vec![
                    ("Functions", calls.join(", ")),
                    ("Partition Key", self.list(&window.partition)),
                ]
            }
            Kind::Cache(cache) => vec![("Match", self.keys(&cache.keys))],
            Kind::Aggregate(aggregate) => {
                vec![("Group Key", self.list(aggregate.keys.iter().map(|key| &key.expr)))]
            }
            Kind::Distinct(keys) | Kind::Unique(keys) => vec![("Group Key", self.list(keys))],
            Kind::Sort(keys) => vec![(
                "Sort Key",
                Vec::from_iter(keys.iter().map(|key| self.sort_key(key))).join(", "),
            )],
            Kind::Change(change) => {
                let Action::Insert(_, Some(on_conflict)) = &change.action else {
                    return Vec::new();
                };
                let indexes = on_conflict
                    .arbiters
                    .iter()
                    .map(|&place| change.table.indexes[place].name.as_str());
                let resolution = if on_conflict.update.is_some() { "UPDATE" } else { "NOTHING" };
                vec![
                    ("Conflict Resolution", resolution.into()),
                    ("Conflict Arbiter Indexes", Vec::from_iter(indexes).join(", ")),
                ]
            }
            _ => Vec::new(),
        }
    }

    fn keys(&self, keys: &HashKeys) -> String {
        let pairs = keys.probe.iter().zip(&keys.stored);
        Vec::from_iter(pairs.map(|(a, b)| format!("{} = {}", self.expr(a), self.expr(b))))
            .join(" AND ")
    }

    fn system_keys(&self, scan: &VirtualScan) -> String {
        let keys = scan
            .equal
            .iter()
            .map(|key| (key, "="))
            .chain(scan.listed.as_deref().map(|key| (key, "= ANY")));
        let indexed = keys.filter_map(|(key, operator)| {
            let position =
                scan.vars.position(key.var).filter(|it| scan.table.indexed.contains(it))?;
            Some(format!(
                "{} {operator} {}",
                scan.table.columns[position].name,
                self.expr(&key.expr)
            ))
        });
        Vec::from_iter(indexed).join(" AND ")
    }

    fn sort_key(&self, SortKey { var, order, .. }: &SortKey) -> String {
        let suffix = match (order.descending, order.nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        };
        format!("{}{suffix}", self.var(*var))
    }

    fn ranges(&self, scan: &Scan) -> String {
        let Some(index) = scan.index else { return String::new() };
        let columns = Vec::from_iter(scan.keys(index).map(|(var, key)| {
            if key.position().is_some() { key.name(&scan.table) } else { self.var(var) }
        }));
        let mut shown = Vec::from_iter(
            scan.ranges.iter().take(RANGES_SHOWN_MAX).map(|range| self.range(range, &columns)),
        );
        if scan.ranges.len() > shown.len() {
            shown.push(format!("{} more", scan.ranges.len() - shown.len()));
        }
        shown.join("; ")
    }

    fn range(&self, KeyRange { prefix, bounds, searches }: &KeyRange, columns: &[&str]) -> String {
        let test = |operator: &str, value: &Expr| format!("{operator} {}", self.expr(value));
        let matches = prefix.iter().map(|part| match part {
            KeyMatch::Equal(value) => test("=", value),
            KeyMatch::AnyOf(array) => test("= ANY", array),
            KeyMatch::Skip => "SKIPPED".into(),
            KeyMatch::Null => "IS NULL".into(),
        });
        let bounds = bounds.iter().map(|bound| match bound {
            KeyBound::Above(end) => test(">", end),
            KeyBound::AtLeast(end) => test(">=", end),
            KeyBound::Below(end) => test("<", end),
            KeyBound::AtMost(end) => test("<=", end),
            KeyBound::NotNull => "IS NOT NULL".into(),
        });
        let tests =
            matches.chain(bounds).enumerate().map(|(place, test)| (place.min(prefix.len()), test));
        let searches = searches.iter().map(|it| (it.part, test(it.operator.symbol(), &it.operand)));
        Vec::from_iter(
            tests.chain(searches).map(|(part, test)| format!("{} {test}", columns[part])),
        )
        .join(" AND ")
    }
}

fn aliased(name: &str, alias: &str) -> String {
    if name == alias { name.into() } else { format!("{name} {alias}") }
}

fn name(kind: &Kind) -> String {
    String::from(match kind {
        Kind::Scan(scan) => return scan_name(scan),
        Kind::Join(join) => return join_name(join),
        Kind::Unit => "Result",
        Kind::Values(..) => "Values Scan",
        Kind::Fed(_) => "Copy Input",
        Kind::Virtual(_) => "System Scan",
        Kind::Sequence(..) => "Sequence Scan",
        Kind::Common(_) => "CTE Scan",
        Kind::Filter(_) => "Filter",
        Kind::Gate(_) => "One-Time Filter",
        Kind::Compute(_) => "Compute",
        Kind::Expand(_) => "Expand",
        Kind::Cache(_) => "Materialize",
        Kind::Aggregate(aggregate) if aggregate.merges => "Finalize Aggregate",
        Kind::Aggregate(_) => "Aggregate",
        Kind::Window(_) => "WindowAgg",
        Kind::Barrier => "Security Barrier",
        Kind::Distinct(_) => "Distinct",
        Kind::Unique(_) => "Unique",
        Kind::Sort(_) => "Sort",
        Kind::IncrementalSort(_) => "Incremental Sort",
        Kind::SortedAggregate(_) => "GroupAggregate",
        Kind::MergeAppend(_) => "Merge Append",
        Kind::Limit(_) => "Limit",
        Kind::Append => "Append",
        Kind::With(_) => "Reset CTE",
        Kind::Recursive(_) => "Recursive Union",
        Kind::Lock(_) => "Lock Rows",
        Kind::Change(change) => change.action.name(),
    })
}

fn scan_name(scan: &Scan) -> String {
    let index = match (scan.access, scan.index.map(|place| &scan.table.indexes[place])) {
        (_, None) => return "Seq Scan".into(),
        (Access::Get, _) => return "Get Row".into(),
        (Access::LockOne(_), _) => return "Get and Lock Row".into(),
        (_, Some(index)) if index.method == IndexMethod::Gin => {
            return "Inverted Index Scan".into();
        }
        (_, Some(index)) => index,
    };
    let only = if !index.is_primary() && scan.is_covered_by(index) { " Only" } else { "" };
    let backward = if scan.direction == Direction::Backward { " Backward" } else { "" };
    format!("Index{only} Scan{backward}")
}

fn join_name(join: &Join) -> String {
    let method = match join.method {
        JoinMethod::Lateral => "Lateral",
        JoinMethod::Lookup => "Lookup",
        _ if join.keys.probe.is_empty() => "Nested Loop",
        JoinMethod::Hash | JoinMethod::OrderedHash => "Hash",
    };
    match join.kind {
        JoinKind::Inner => format!("{method} Join"),
        kind => format!("{method} {kind:?} Join"),
    }
}
