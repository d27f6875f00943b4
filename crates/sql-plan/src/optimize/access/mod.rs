//! Chooses the index and the key ranges for a scan.

pub(super) mod key_test;
pub(super) mod pushed;
pub(super) mod system_scan;

use quorate_sql_schema::{Direction, Index, IndexMethod, Table};
use quorate_sql_types::Collating;

use self::key_test::{Branch, EXPANDED_SIZE_MAX, KeyPart, KeyTest, branches, list_length};
use super::choose::{Chosen, Goal};
use super::{Planner, cost};
use crate::expr::{Expr, Var};
use crate::tree::{Access, KeyBound, KeyMatch, KeyRange, Kind, Scan, SortKey, TermSearch};

/// The most conditions with OR that are tried as the source of ranges.
const UNIONS_MAX: usize = 4;
/// The most keys that several IN lists may multiply to.
const COMBINATIONS_MAX: usize = 10_000;
/// The most bounds in one range. Further ones remain filters.
const BOUNDS_MAX: usize = 8;

/// One way to read the table.
struct Path<'t> {
    index: Option<usize>,
    /// The condition whose branches give one range each. Without it, there is one range.
    union: Option<usize>,
    /// The tests that each range enforces.
    ranges: Vec<Vec<&'t KeyTest>>,
    /// Below 1 for a narrow path, so that paths still compare on a small table.
    rows: f64,
    cost: f64,
    /// In this direction, the rows have the goal's order.
    direction: Option<Direction>,
}

struct Paths<'t> {
    scan: &'t Scan,
    table_rows: f64,
    /// The branches of each condition.
    conditions: &'t [Vec<Branch>],
    /// The tests that every wanted row passes.
    common: Vec<&'t KeyTest>,
}

impl Planner<'_> {
    pub(super) fn table_rows(&self, table: &Table) -> f64 {
        self.context
            .statistics(table)
            .rows
            .map_or(cost::UNKNOWN_ROWS, |rows| rows.max(cost::FEW_ROWS))
    }

    pub(super) fn scan(
        &self,
        mut scan: Box<Scan>,
        mut filters: Vec<Expr>,
        goal: Goal<'_>,
    ) -> Chosen {
        let mut conditions =
            Vec::from_iter(filters.iter().chain(goal.lookup).map(|test| branches(test, &scan)));
        if !goal.lookup.is_empty() {
            // A lookup has one range for each outer row, so that the size of a batch is known.
            let is_list = |test: &KeyTest| matches!(test.part, KeyPart::Match(KeyMatch::AnyOf(_)));
            let several = conditions
                .iter_mut()
                .filter(|all| all.len() > 1 || all[0].tests.iter().any(is_list));
            several.for_each(|all| *all = vec![Branch::default()]);
        }
        let common =
            conditions.iter().filter(|all| all.len() == 1).flat_map(|all| &all[0].tests).collect();
        let paths = Paths {
            scan: &scan,
            table_rows: self.table_rows(&scan.table),
            conditions: &conditions,
            common,
        };
        let path = paths.best(&filters, goal);

        let mut enforced =
            conditions.iter().enumerate().map(|(place, all)| path.enforces(place, all));
        // Only a B-tree returns exactly the rows of its ranges and its predicate.
        let exact =
            path.index.filter(|&place| scan.table.indexes[place].method == IndexMethod::Btree);
        let predicate =
            exact.and_then(|place| scan.predicate(place)).map_or(&[][..], Expr::conjuncts);
        filters.retain(|test| {
            !(enforced.next() == Some(true) && exact.is_some() || predicate.contains(test))
        });
        let access = if enforced.any(|is_key| is_key) { Access::Lookup } else { Access::Snapshot };
        let is_single = path.ranges.len() == 1
            && path
                .index
                .is_some_and(|place| is_one_key(&scan.table.indexes[place], &path.ranges[0]));
        let ranges = path.ranges.iter().map(|tests| key_range(&scan, path.index, tests)).collect();
        let Path { index, rows, cost, direction, .. } = path;
        (scan.index, scan.ranges, scan.access) = (index, ranges, access);
        scan.direction = direction.unwrap_or_default();
        if !scan.is_point() || access == Access::Lookup {
            scan.filter = pushed::take_filters(&mut filters, scan.vars);
        }
        let rows = if is_single { 1.0 } else { (rows * cost::selectivity(&scan.filter)).max(2.0) };
        let is_ordered = direction.is_some()
            || is_single && goal.order.iter().all(|key| scan.vars.contains(key.var));
        Chosen { cost, is_ordered, ..Chosen::new(Kind::Scan(scan), Vec::new(), rows) }
            .filtered(filters)
    }
}

impl<'t> Paths<'t> {
    fn best(&self, filters: &[Expr], goal: Goal<'_>) -> Path<'t> {
        let direction = goal.order.is_empty().then_some(Direction::Forward);
        let rows = self.table_rows;
        let mut paths = vec![Path {
            index: None,
            union: None,
            ranges: vec![Vec::new()],
            rows,
            cost: rows,
            direction,
        }];
        let common_size: usize =
            self.conditions.iter().filter(|all| all.len() == 1).map(|all| all[0].size).sum();
        let unions = (0..self.conditions.len()).filter(|&place| {
            let count = self.conditions[place].len();
            count > 1 && count * common_size <= EXPANDED_SIZE_MAX
        });
        for (place, index) in self.scan.table.indexes.iter().enumerate() {
            let is_complete = self.scan.predicate(place).is_none_or(|predicate| {
                predicate.follows_from(filters) || predicate.follows_from(goal.lookup)
            });
            if !index.is_readable || !is_complete {
                continue;
            }
            let is_sorted = index.method == IndexMethod::Btree;
            let plain = self.path(
                place,
                None,
                if is_sorted { self.direction(place, goal.order) } else { direction },
            );
            // No guess beats the certainty of one row.
            if is_one_key(index, &plain.ranges[0]) {
                return plain;
            }
            paths.extend(
                unions
                    .clone()
                    .take(UNIONS_MAX)
                    .map(|union| self.path(place, Some(union), plain.direction)),
            );
            paths.push(plain);
            if !is_sorted {
                paths.retain(|path| {
                    path.index != Some(place) || !path.ranges.iter().any(Vec::is_empty)
                });
            }
        }
        // All paths find the same rows, and the narrowest knows their number best.
        let found = paths
            .iter()
            .fold(rows * cost::selectivity(filters), |least, path| least.min(path.rows));
        let total = |path: &Path<'_>| match (path.direction, goal.rows) {
            (None, _) => path.cost + found * cost::SORT_ROW,
            // The wanted rows may lie late, so stopping early is valued with caution.
            (Some(_), Some(wanted)) => path.cost * (2.0 * wanted / found).min(1.0),
            (Some(_), None) => path.cost,
        };
        paths
            .into_iter()
            .min_by(|a, b| total(a).total_cmp(&total(b)))
            .expect("the whole table is a path")
    }

    fn path(&self, place: usize, union: Option<usize>, direction: Option<Direction>) -> Path<'t> {
        let index = &self.scan.table.indexes[place];
        let mut ranges = vec![usable_tests(self.scan, place, &self.common)];
        let mut rows = self.range_rows(index, &ranges[0]);
        if let Some(union) = union {
            let with_common = |branch: &'t Branch| {
                Vec::from_iter(self.common.iter().copied().chain(&branch.tests))
            };
            ranges = self.conditions[union]
                .iter()
                .map(|branch| usable_tests(self.scan, place, &with_common(branch)))
                .collect();
            let sizes = ranges.iter().map(|tests| self.range_rows(index, tests));
            // A long list of keys suggests that the table is larger than its statistics say.
            let ceiling = if sizes.clone().all(|size| size < rows) {
                rows * cost::OPEN_RANGE
            } else {
                f64::MAX
            };
            rows = sizes.sum::<f64>().min(ceiling);
        }
        let cost = rows * cost::index_row(self.scan, Some(place));
        Path { index: Some(place), union, ranges, rows, cost, direction }
    }

    fn range_rows(&self, index: &Index, tests: &[&KeyTest]) -> f64 {
        let (mut rows, mut keys, mut matched) = (self.table_rows, 1.0, 0);
        let (mut has_lower, mut has_upper, mut is_unique) = (false, false, index.is_unique());
        if index.predicate.is_some() {
            rows *= cost::EQUAL;
        }
        for test in tests {
            match &test.part {
                KeyPart::Search(..) => rows *= cost::CLOSED_RANGE,
                KeyPart::Match(KeyMatch::AnyOf(array)) => {
                    let length = list_length(array).map_or(cost::FEW_ROWS, |length| length as f64);
                    (rows, keys) =
                        (rows * (length * cost::EQUAL).min(cost::OPEN_RANGE), keys * length);
                }
                KeyPart::Match(KeyMatch::Equal(_)) => rows *= cost::EQUAL,
                KeyPart::Match(KeyMatch::Null) => (rows, is_unique) = (rows * cost::EQUAL, false),
                KeyPart::Bound(KeyBound::Above(_) | KeyBound::AtLeast(_)) => has_lower = true,
                KeyPart::Bound(KeyBound::Below(_) | KeyBound::AtMost(_)) => has_upper = true,
                KeyPart::Bound(KeyBound::NotNull) | KeyPart::Match(KeyMatch::Skip) => {}
            }
            matched += usize::from(matches!(test.part, KeyPart::Match(_)));
        }
        if matched > 0 || has_lower && has_upper {
            rows *= cost::first_column(self.table_rows);
        }
        match (matched == index.columns.len(), has_lower, has_upper) {
            (true, ..) if is_unique => rows.min(keys),
            // An index on one column exists because that column is selective.
            (true, ..) if matched == 1 => rows * 0.5,
            (_, true, true) => rows * cost::CLOSED_RANGE,
            (_, true, _) | (_, _, true) => rows * cost::OPEN_RANGE,
            _ => rows,
        }
    }

    /// The direction in which the B-tree at this place yields this order, if there is one.
    fn direction(&self, place: usize, order: &[SortKey]) -> Option<Direction> {
        let Scan { table, vars, .. } = self.scan;
        let tests_of = |var: Var| {
            self.common
                .iter()
                .filter(move |test| test.key == var && !matches!(test.part, KeyPart::Search(..)))
        };
        let equalities = |var| {
            tests_of(var).filter(|test| {
                matches!(test.part, KeyPart::Match(KeyMatch::Equal(_) | KeyMatch::Null))
            })
        };
        // Strings that are equal in one collation can still differ in another.
        let is_fixed = |key: &SortKey| {
            equalities(key.var).any(|test| {
                test.collation.is_deterministic()
                    || key.collating == Collating::Whole(test.collation)
            })
        };
        let own = self.scan.keys(place);
        let row_key = table.primary_key().into_iter().flat_map(|_| self.scan.keys(0));
        // A column of the primary key breaks no ties if the index's own key has told its values apart.
        let breaks_ties = |(var, _): &(Var, _)| {
            own.clone()
                .all(|(other, column)| other != *var || !column.key_collation.is_deterministic())
        };
        let columns = own.clone().chain(row_key.filter(breaks_ties));
        let mut columns =
            columns.filter(|(var, column)| !equalities(*var).any(|test| test.suits(column)));
        let mut reversal = None;
        for key in order.iter().filter(|key| !is_fixed(key)) {
            let position = vars.position(key.var);
            let Some((var, column)) = columns.next() else {
                // Behind the whole primary key, there are no ties to break.
                table.primary_key().and(position)?;
                continue;
            };
            let is_reversed = column.order.descending != key.order.descending;
            let has_no_nulls = position.is_some_and(|it| table.columns[it].not_null.is_some())
                || tests_of(var).next().is_some();
            let nulls_agree =
                has_no_nulls || (column.order.nulls_first != key.order.nulls_first) == is_reversed;
            let is_key = var == key.var && key.collating == Collating::Whole(column.key_collation);
            if !is_key || *reversal.get_or_insert(is_reversed) != is_reversed || !nulls_agree {
                return None;
            }
        }
        Some(if reversal == Some(true) { Direction::Backward } else { Direction::Forward })
    }
}

impl Path<'_> {
    /// Whether every row of the ranges meets the condition at this place.
    fn enforces(&self, place: usize, branches: &[Branch]) -> bool {
        (branches.len() == 1 || self.union == Some(place))
            && self.ranges.iter().zip(branches.iter().cycle()).all(|(used, branch)| {
                branch.is_exact && branch.tests.iter().all(|test| contains(used, test))
            })
    }
}

fn contains(tests: &[&KeyTest], test: &KeyTest) -> bool {
    tests.iter().any(|other| std::ptr::eq(*other, test))
}

fn is_one_key(index: &Index, tests: &[&KeyTest]) -> bool {
    index.is_unique()
        && tests.len() == index.columns.len()
        && tests.iter().all(|test| matches!(test.part, KeyPart::Match(KeyMatch::Equal(_))))
}

/// The tests that one range of the index at this place can use.
fn usable_tests<'t>(scan: &Scan, place: usize, tests: &[&'t KeyTest]) -> Vec<&'t KeyTest> {
    match scan.table.indexes[place].method {
        IndexMethod::Btree => leading_tests(scan, place, tests),
        IndexMethod::Hash => {
            let mut usable = leading_tests(scan, place, tests);
            usable.retain(|test| {
                matches!(test.part, KeyPart::Match(KeyMatch::Equal(_) | KeyMatch::AnyOf(_)))
            });
            usable
        }
        IndexMethod::Gin => {
            let served =
                tests.iter().copied().filter(|test| term_search(scan, place, test).is_some());
            let key = served.clone().next().map(|first| first.key);
            served.filter(|test| Some(test.key) == key).take(BOUNDS_MAX).collect()
        }
    }
}

fn term_search(scan: &Scan, place: usize, test: &KeyTest) -> Option<TermSearch> {
    let KeyPart::Search(operator, operand) = &test.part else { return None };
    let (part, (_, key)) = scan
        .keys(place)
        .enumerate()
        .find(|(_, (var, column))| *var == test.key && test.suits(column))?;
    let class = key.term_class(&scan.table);
    class.serves(*operator).then(|| TermSearch {
        part,
        class,
        operator: *operator,
        operand: operand.clone(),
    })
}

/// One match for each of the index's first columns, then the bounds on the next.
fn leading_tests<'t>(scan: &Scan, place: usize, tests: &[&'t KeyTest]) -> Vec<&'t KeyTest> {
    let (mut usable, mut combinations) = (Vec::new(), 1);
    for (key, column) in scan.keys(place) {
        let on_column = tests.iter().copied().filter(|test| test.key == key && test.suits(column));
        let matches = on_column.clone().filter_map(|test| match &test.part {
            KeyPart::Match(KeyMatch::AnyOf(array)) => {
                Some((list_length(array).unwrap_or(COMBINATIONS_MAX), test))
            }
            KeyPart::Match(_) => Some((1, test)),
            KeyPart::Bound(_) | KeyPart::Search(..) => None,
        });
        match matches.min_by_key(|(count, _)| *count) {
            Some((count, test))
                if count == 1 || combinations == 1 || combinations * count <= COMBINATIONS_MAX =>
            {
                combinations *= count.max(1);
                usable.push(test);
            }
            _ => {
                usable.extend(
                    on_column
                        .filter(|test| matches!(test.part, KeyPart::Bound(_)))
                        .take(BOUNDS_MAX),
                );
                break;
            }
        }
    }
    usable
}

fn key_range(scan: &Scan, index: Option<usize>, tests: &[&KeyTest]) -> KeyRange {
    let mut range = KeyRange::default();
    for test in tests {
        match test.part.clone() {
            KeyPart::Match(part) => range.prefix.push(part),
            KeyPart::Bound(bound) => range.bounds.push(bound),
            KeyPart::Search(..) => {
                range.searches.extend(index.and_then(|place| term_search(scan, place, test)));
            }
        }
    }
    range
}
