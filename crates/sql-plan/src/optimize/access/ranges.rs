//! Builds the key range of an index from tests of single columns.
//!
//! A B-tree keeps the keys with equal first columns together. So a range has a value or a list for each of
//! the first columns, and bounds on the next one. On `(a, b, c)`, `a = 1 AND b > 2 AND c = 3` uses the first
//! two tests: the rows with `c = 3` are spread over that range. A hash index uses only equalities, and an
//! inverted index each test that its terms can answer.

use quorate_sql_functions::IndexTest;
use quorate_sql_schema::{Index, IndexColumn, IndexMethod};
use quorate_sql_types::inverted::Operator;

use super::key_test::{KeyPart, KeyTest, list_length};
use crate::expr::{Expr, Var};
use crate::tree::{KeyBound, KeyMatch, KeyRange, Scan, TermSearch};

/// The most keys that several IN lists may multiply to.
const COMBINATIONS_MAX: usize = 10_000;
/// The most bounds in one range. Further ones remain filters.
const BOUNDS_MAX: usize = 8;
/// The same for the conditions that an inverted index serves.
const SEARCHES_MAX: usize = 16;

pub(super) fn is_one_key(index: &Index, tests: &[&KeyTest]) -> bool {
    index.is_unique()
        && tests.len() == index.columns.len()
        && tests.iter().all(|test| matches!(test.part, KeyPart::Match(KeyMatch::Equal(_))))
}

/// The tests that one range of the index at this place can use.
pub(super) fn usable_tests<'t>(
    scan: &Scan,
    place: usize,
    tests: &[&'t KeyTest],
) -> Vec<&'t KeyTest> {
    match scan.table.indexes[place].method {
        IndexMethod::Btree => leading_tests(scan.range_keys(place), tests),
        IndexMethod::Hash => {
            let mut usable = leading_tests(scan.keys(place), tests);
            usable.retain(|test| {
                matches!(test.part, KeyPart::Match(KeyMatch::Equal(_) | KeyMatch::AnyOf(_)))
            });
            usable
        }
        IndexMethod::Vector => Vec::new(),
        IndexMethod::Gin => {
            let served =
                tests.iter().copied().filter(|test| term_search(scan, place, test).is_some());
            served.take(SEARCHES_MAX).collect()
        }
    }
}

fn term_search(scan: &Scan, place: usize, key_test: &KeyTest) -> Option<TermSearch> {
    let plain = IndexTest::new;
    let null = Expr::default();
    let (test, operand) = match &key_test.part {
        KeyPart::Search(test, operand) => (*test, operand),
        KeyPart::Match(KeyMatch::Equal(value)) => (plain(Operator::Equal), value),
        KeyPart::Match(KeyMatch::AnyOf(list)) => {
            (IndexTest { takes_list: true, ..plain(Operator::Equal) }, list)
        }
        KeyPart::Match(KeyMatch::Null) => (plain(Operator::Is), &null),
        KeyPart::Bound(KeyBound::Above(end)) => (plain(Operator::Above), end),
        KeyPart::Bound(KeyBound::AtLeast(end)) => (plain(Operator::AtLeast), end),
        KeyPart::Bound(KeyBound::Below(end)) => (plain(Operator::Below), end),
        KeyPart::Bound(KeyBound::AtMost(end)) => (plain(Operator::AtMost), end),
        KeyPart::Match(KeyMatch::Skip) | KeyPart::Bound(KeyBound::NotNull) => return None,
    };
    scan.keys(place).enumerate().find_map(|(part, (var, column))| {
        let class = (var == key_test.key && key_test.suits(column))
            .then(|| column.term_class(&scan.table))?;
        test.suits(class).then(|| TermSearch { part, class, test, operand: operand.clone() })
    })
}

/// One match for each of the index's first columns, then the bounds on the next.
pub(super) fn leading_tests<'t, 'k>(
    keys: impl Iterator<Item = (Var, &'k IndexColumn)>,
    tests: &[&'t KeyTest],
) -> Vec<&'t KeyTest> {
    let mut usable = Vec::new();
    let mut combinations = 1;
    for (key, column) in keys {
        let on_column = tests.iter().copied().filter(|test| test.key == key && test.suits(column));
        let matches = on_column.clone().filter_map(|test| match &test.part {
            KeyPart::Match(KeyMatch::AnyOf(array)) => {
                Some((list_length(array).unwrap_or(COMBINATIONS_MAX), test))
            }
            KeyPart::Match(_) => Some((1, test)),
            KeyPart::Bound(_) | KeyPart::Search(..) => None,
        });
        // The shortest list gives the fewest keys. Lists on several columns multiply.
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

pub(super) fn key_range(scan: &Scan, index: Option<usize>, tests: &[&KeyTest]) -> KeyRange {
    let inverted = index.filter(|place| scan.table.indexes[*place].method == IndexMethod::Gin);
    let mut range = KeyRange::default();
    for test in tests {
        match (&test.part, inverted) {
            (KeyPart::Match(part), None) => range.prefix.push(part.clone()),
            (KeyPart::Bound(bound), None) => range.bounds.push(bound.clone()),
            _ => range.searches.extend(inverted.and_then(|place| term_search(scan, place, test))),
        }
    }
    range
}
