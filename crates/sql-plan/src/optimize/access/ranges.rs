//! Builds the key range of an index from tests of single columns.

use quorate_sql_schema::{Index, IndexColumn, IndexMethod};

use super::key_test::{KeyPart, KeyTest, list_length};
use crate::expr::Var;
use crate::tree::{KeyMatch, KeyRange, Scan, TermSearch};

/// The most keys that several IN lists may multiply to.
const COMBINATIONS_MAX: usize = 10_000;
/// The most bounds in one range. Further ones remain filters.
const BOUNDS_MAX: usize = 8;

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
pub(super) fn leading_tests<'t, 'k>(
    keys: impl Iterator<Item = (Var, &'k IndexColumn)>,
    tests: &[&'t KeyTest],
) -> Vec<&'t KeyTest> {
    let (mut usable, mut combinations) = (Vec::new(), 1);
    for (key, column) in keys {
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

pub(super) fn key_range(scan: &Scan, index: Option<usize>, tests: &[&KeyTest]) -> KeyRange {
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
