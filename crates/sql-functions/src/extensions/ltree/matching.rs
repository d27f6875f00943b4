//! Matches paths against `lquery` and `ltxtquery`.

use quorate_sql_types::ltree::{Formula, LabelPattern, Level, QueryTree, labels};
use quorate_sql_types::{Collation, work};

pub(super) fn matches(path: &str, query: &QueryTree, locale: Collation) -> bool {
    match query {
        QueryTree::Levels(levels) => follows(&Vec::from_iter(labels(path)), levels, locale),
        QueryTree::Formula(formula) => satisfies(path, formula, locale),
    }
}

/// Tracks how many labels the levels so far can have taken, so it never backtracks.
fn follows(labels: &[&str], levels: &[Level], locale: Collation) -> bool {
    let (mut starts, mut ends) = (vec![0], Vec::new());
    for level in work::stepping(levels) {
        let accepts = |label: &str| {
            level.choices.is_empty()
                || level.choices.iter().any(|choice| fits(label, choice, locale))
                    != level.is_negated
        };
        let (least, most) = level.count().into_inner();
        // The level accepts all labels from the current start up to here.
        let mut reach = 0;
        for start in starts.drain(..) {
            reach = start.max(reach);
            while reach < labels.len().min(start + most) && accepts(labels[reach]) {
                reach += 1;
            }
            let unlisted = ends.last().map_or(0, |last| last + 1);
            ends.extend((start + least).max(unlisted)..=reach);
        }
        work::spend(ends.len());
        std::mem::swap(&mut starts, &mut ends);
    }
    starts.last() == Some(&labels.len())
}

fn satisfies(path: &str, formula: &Formula, locale: Collation) -> bool {
    work::spend(1);
    match formula {
        Formula::Label(pattern) => labels(path).any(|label| fits(label, pattern, locale)),
        Formula::Not(inner) => !satisfies(path, inner, locale),
        Formula::All(parts) => parts.iter().all(|part| satisfies(path, part, locale)),
        Formula::Any(parts) => parts.iter().any(|part| satisfies(path, part, locale)),
    }
}

fn fits(label: &str, pattern: &LabelPattern, locale: Collation) -> bool {
    let compare = |given: &str, wanted: &str| {
        work::spend(1);
        if pattern.is_prefix { given.starts_with(wanted) } else { given == wanted }
    };
    let test = |given: &str, wanted: &str| {
        if !pattern.is_by_words {
            return compare(given, wanted);
        }
        let mut words = wanted.split('_').filter(|word| !word.is_empty());
        words.all(|wanted| given.split('_').any(|given| compare(given, wanted)))
    };
    if pattern.ignores_case {
        test(&locale.lower(label), &locale.lower(&pattern.text))
    } else {
        test(label, &pattern.text)
    }
}
