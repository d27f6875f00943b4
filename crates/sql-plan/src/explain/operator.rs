//! The titles and details of operators.

use quorate_sql_schema::{Direction, IndexMethod};
use quorate_sql_types::{Oid, Value, quote_identifier};

use super::ExplainOptions;
use super::document::{Entry, Field};
use super::expression::Names;
use super::partitions::{shown_index, shown_table};
use crate::expr::Expr;
use crate::tree::{Access, Action, HashKeys, Join, JoinKind, JoinMethod, KeyBound, KeyMatch};
use crate::tree::{CacheFill, KeyRange, Kind, Node, Scan, SortKey, VirtualScan};

/// Further ranges of a scan are only counted.
const RANGES_SHOWN_MAX: usize = 8;

struct Relation<'a> {
    name: &'a str,
    schema: Oid,
    alias: &'a str,
}

impl Names<'_> {
    /// All that EXPLAIN says about an operator itself, except for figures.
    pub(super) fn entry(&self, node: &Node, options: ExplainOptions) -> Entry {
        let mut entry = Entry {
            name: name(node),
            properties: self.properties(&node.kind),
            details: self.details(node),
            ..Entry::default()
        };
        if let Some(Relation { name, schema, alias }) = self.relation(&node.kind) {
            entry.subject = format!("{}on {}", using(&node.kind), aliased(name, alias));
            entry.properties.push(Field::text("Relation Name", name));
            entry
                .properties
                .extend(options.verbose.then(|| Field::text("Schema", self.schema(schema))));
            entry.properties.push(Field::text("Alias", alias));
            return entry;
        }
        let argument = self.argument(&node.kind);
        // For tools, the first parenthesis of an operator's line begins its figures.
        if argument.contains('(') {
            entry.details.insert(0, Field::text("Detail", argument));
        } else {
            entry.properties.push(Field::text("Detail", &argument));
            entry.subject = argument;
        }
        entry
    }

    fn relation<'k>(&'k self, kind: &'k Kind) -> Option<Relation<'k>> {
        let (name, schema, alias) = match kind {
            Kind::Scan(scan) => {
                let table = shown_table(scan);
                (&*table.name, table.schema, self.alias(scan.vars))
            }
            Kind::Virtual(scan) => (&*scan.table.name, scan.table.schema, self.alias(scan.vars)),
            Kind::Change(change) => {
                (change.relation.name(), change.relation.schema(), change.relation.name())
            }
            _ => return None,
        };
        Some(Relation { name, schema, alias })
    }

    fn argument(&self, kind: &Kind) -> String {
        let common = |table: usize| &self.plan.common_tables[table].name;
        match kind {
            Kind::Transition(scan) => format!("on {}", scan.name),
            Kind::Sequence(_, sequence) => format!("on {}", sequence.name),
            Kind::Common(scan) => {
                format!("on {}", aliased(common(scan.table), self.alias(scan.vars)))
            }
            Kind::Gate(conditions) => self.all(conditions),
            Kind::Expand(expand) => self.list(expand.sets.iter().map(|set| &set.expr)),
            Kind::Limit(limit) if limit.offset.as_constant().is_some_and(Value::is_null) => {
                self.expr(&limit.count)
            }
            Kind::Limit(limit) => {
                format!("{} Offset {}", self.expr(&limit.count), self.expr(&limit.offset))
            }
            Kind::With(with) => common(with.table).clone(),
            _ => String::new(),
        }
    }

    /// PostgreSQL's keys for what the text format says in an operator's first line.
    fn properties(&self, kind: &Kind) -> Vec<Field> {
        let one = |key, text: &str| vec![Field::text(key, text)];
        match kind {
            Kind::Scan(scan) => scan.index.map_or_else(Vec::new, |place| {
                vec![
                    Field::text("Scan Direction", format!("{:?}", scan.direction)),
                    Field::text("Index Name", shown_index(scan, place)),
                ]
            }),
            Kind::Common(scan) => vec![
                Field::text("CTE Name", &self.plan.common_tables[scan.table].name),
                Field::text("Alias", self.alias(scan.vars)),
            ],
            Kind::Join(join) => one("Join Type", &format!("{:?}", join.kind)),
            Kind::Aggregate(aggregate) if aggregate.keys.is_empty() => one("Strategy", "Plain"),
            Kind::Aggregate(_) => one("Strategy", "Hashed"),
            Kind::SortedAggregate(_) => one("Strategy", "Sorted"),
            Kind::Change(change) => one("Operation", change.action.name()),
            _ => Vec::new(),
        }
    }

    /// An empty text or list is not shown.
    fn details(&self, node: &Node) -> Vec<Field> {
        let order = |label, keys: &[SortKey]| {
            Field::list(label, keys.iter().map(|key| self.sort_key(key)).collect())
        };
        match &node.kind {
            Kind::Scan(scan) => self.scan_details(scan, node),
            Kind::Join(join) => vec![
                Field::text("Match", self.keys(&join.keys)),
                Field::text("Outer Row Filter", self.all(&join.preconditions)),
                Field::text("Join Filter", self.all(&join.conditions)),
            ],
            Kind::Virtual(scan) => vec![Field::text("Keys", self.system_keys(scan))],
            Kind::Window(window) => vec![
                Field::text(
                    "Functions",
                    self.vars(window.calls.iter().map(|call| call.var)).join(", "),
                ),
                Field::text("Partition Key", self.list(&window.partition)),
            ],
            Kind::Cache(cache) => vec![Field::text("Match", self.keys(&cache.keys))],
            Kind::Aggregate(aggregate) | Kind::SortedAggregate(aggregate) => {
                vec![Field::list(
                    "Group Key",
                    self.each(aggregate.keys.iter().map(|key| &key.expr)),
                )]
            }
            Kind::Distinct(keys) | Kind::Unique(keys) => {
                vec![Field::list("Group Key", self.each(keys))]
            }
            Kind::Sort(keys) | Kind::MergeAppend(keys) => vec![order("Sort Key", keys)],
            Kind::NearestSort(sort) => vec![order("Sort Key", &sort.keys)],
            Kind::IncrementalSort(sort) => {
                let presorted = sort.keys[..sort.presorted].iter().map(|key| key.var);
                vec![
                    order("Sort Key", &sort.keys),
                    Field::list("Presorted Key", self.vars(presorted)),
                ]
            }
            Kind::Change(change) => {
                let Action::Insert(_, Some(on_conflict)) = &change.action else {
                    return Vec::new();
                };
                let indexes = on_conflict
                    .arbiters
                    .iter()
                    .filter_map(|&place| Some(change.table()?.indexes[place].name.clone()));
                let resolution = if on_conflict.update.is_some() { "UPDATE" } else { "NOTHING" };
                vec![
                    Field::text("Conflict Resolution", resolution),
                    Field::list("Conflict Arbiter Indexes", indexes.collect()),
                ]
            }
            _ => Vec::new(),
        }
    }

    fn scan_details(&self, scan: &Scan, node: &Node) -> Vec<Field> {
        let mut details = self.partition_details(scan);
        details.push(Field::text("Keys", self.ranges(scan)));
        details.extend(scan.nearest.as_ref().map(|nearest| {
            let [key, query] = [&nearest.key, &nearest.query].map(|side| self.expr(side));
            Field::text("Nearest at Range", format!("{key} {} {query}", nearest.metric.symbol()))
        }));
        details.extend((scan.offset > 0).then(|| Field::count("Offset", scan.offset as u64)));
        let partial =
            self.vars(scan.aggregate.iter().flat_map(|partial| partial.vars())).join(", ");
        if works_at_range(scan, node) {
            details.push(Field::text("Filter at Range", self.all(&scan.filter)));
            details.push(Field::text("Aggregate at Range", partial));
        } else {
            details.push(Field::text("Partial Aggregate", partial));
        }
        details
    }

    fn keys(&self, keys: &HashKeys) -> String {
        if keys.is_list {
            return format!("{} = ANY {}", self.expr(&keys.stored[0]), self.expr(&keys.probe[0]));
        }
        let pairs = keys.probe.iter().zip(&keys.stored);
        Vec::from_iter(
            pairs.map(|(left, right)| format!("{} = {}", self.expr(left), self.expr(right))),
        )
        .join(" AND ")
    }

    fn system_keys(&self, scan: &VirtualScan) -> String {
        let keys = scan
            .equal
            .iter()
            .map(|key| (key, "="))
            .chain(scan.listed.as_deref().map(|key| (key, "= ANY")));
        let indexed = keys.filter_map(|(key, operator)| {
            let position = scan
                .vars
                .position(key.var)
                .filter(|position| scan.table.indexed.contains(position))?;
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
        let columns = Vec::from_iter(scan.range_keys(index).map(|(var, key)| {
            if key.position().is_some() { key.name(&scan.table) } else { self.var(var) }
        }));
        self.listed_ranges(&scan.ranges, &columns)
    }

    pub(super) fn listed_ranges(&self, ranges: &[KeyRange], columns: &[&str]) -> String {
        let mut shown = Vec::from_iter(
            ranges.iter().take(RANGES_SHOWN_MAX).map(|range| self.range(range, columns)),
        );
        if ranges.len() > shown.len() {
            shown.push(format!("{} more", ranges.len() - shown.len()));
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
        let searches = searches.iter().map(|search| {
            let quantifier = if search.test.takes_list { " ANY" } else { "" };
            (
                search.part,
                test(&[search.test.operator.symbol(), quantifier].concat(), &search.operand),
            )
        });
        Vec::from_iter(
            tests.chain(searches).map(|(part, test)| format!("{} {test}", columns[part])),
        )
        .join(" AND ")
    }
}

fn aliased(name: &str, alias: &str) -> String {
    let [name, alias] = [name, alias].map(|name| quote_identifier(name).to_string());
    if name == alias { name } else { format!("{name} {alias}") }
}

fn using(kind: &Kind) -> String {
    let Kind::Scan(scan) = kind else { return String::new() };
    let index = scan.index.filter(|_| !matches!(scan.access, Access::Get | Access::LockOne(_)));
    index
        .map(|place| format!("using {} ", quote_identifier(shown_index(scan, place))))
        .unwrap_or_default()
}

/// Whether the scan reads the entries of an index, and then their rows.
fn fetches_rows(scan: &Scan, node: &Node) -> bool {
    let needs_handles = node.output.contains(&scan.vars.last());
    scan.index.map(|place| &scan.table.indexes[place]).is_some_and(|index| {
        !index.is_primary()
            && (index.method == IndexMethod::Gin || needs_handles || !scan.is_covered_by(index))
    })
}

/// Whether the storage sends the scan's filter and aggregate to the ranges. See its `open_scan`.
fn works_at_range(scan: &Scan, node: &Node) -> bool {
    let names_one_key = match (scan.index.map(|place| &scan.table.indexes[place]), &scan.ranges[..])
    {
        (Some(index), [range]) if index.is_unique() && scan.access != Access::Lookup => {
            range.prefix.len() == index.columns.len()
                && range.prefix.iter().all(|part| matches!(part, KeyMatch::Equal(_)))
        }
        _ => false,
    };
    !names_one_key && !fetches_rows(scan, node)
}

/// The conditions of a scan that the client's node tests.
pub(super) fn local_filter(node: &Node) -> &[Expr] {
    match &node.kind {
        Kind::Scan(scan) if !works_at_range(scan, node) => &scan.filter,
        _ => &[],
    }
}

fn name(node: &Node) -> String {
    String::from(match &node.kind {
        Kind::Scan(scan) => return scan_name(scan, node),
        Kind::Join(join) => return join_name(join),
        Kind::Unit => "Result",
        Kind::Values(..) => "Values Scan",
        Kind::Fed(_) => "Copy Input",
        Kind::Virtual(_) => "System Scan",
        Kind::Sequence(..) => "Sequence Scan",
        Kind::Transition(_) => "Named Tuplestore Scan",
        Kind::Common(_) => "CTE Scan",
        Kind::Gate(_) => "One-Time Filter",
        Kind::Filter(_) | Kind::Compute(_) | Kind::ReadAhead(_) => {
            unreachable!("it is shown as a part of its input")
        }
        Kind::Expand(_) => "Expand",
        Kind::Cache(cache) if cache.fill == CacheFill::Batches => "Batch Lookup",
        Kind::Cache(_) => "Materialize",
        Kind::Aggregate(aggregate) if aggregate.merges => "Finalize Aggregate",
        Kind::Aggregate(_) => "Aggregate",
        Kind::Window(_) => "WindowAgg",
        Kind::Barrier => "Security Barrier",
        Kind::Distinct(_) => "Distinct",
        Kind::Unique(_) => "Unique",
        Kind::Sort(_) => "Sort",
        Kind::IncrementalSort(_) => "Incremental Sort",
        Kind::NearestSort(_) => "Nearest Sort",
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

fn scan_name(scan: &Scan, node: &Node) -> String {
    let index = match (scan.access, scan.index.map(|place| &scan.table.indexes[place])) {
        (_, None) => return "Seq Scan".into(),
        (Access::Get, _) => return "Get Row".into(),
        (Access::LockOne(_), _) => return "Get and Lock Row".into(),
        (_, Some(index)) if index.method == IndexMethod::Gin => {
            return "Inverted Index Scan".into();
        }
        (_, Some(index)) if index.method == IndexMethod::Vector => {
            return "Vector Index Scan".into();
        }
        (_, Some(index)) => index,
    };
    let only = if index.is_primary() || fetches_rows(scan, node) { "" } else { " Only" };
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
