//! An `ltree` has an ordered term for the whole path, and one for each label.

use super::term::{self, ORDERED_BYTES_MAX};
use super::{Class, Operator, Search, Term};
use crate::Value;
use crate::ltree::{Formula, LabelPattern, Level, QueryTree, labels};

const PATH: u8 = b'P';
const LABEL: u8 = b'L';
/// Ends each label of a path. It sorts before all characters of labels.
const SEPARATOR: u8 = b' ';

#[derive(PartialEq)]
pub(super) enum Paths {
    Single,
    InArray,
}

impl Class for Paths {
    fn terms(&self, value: &Value) -> Vec<Term> {
        match value {
            Value::Array(paths) => {
                paths.elements().iter().flat_map(|path| self.terms(path)).collect()
            }
            Value::Ltree(path) => {
                let all = labels(path).map(of_label).chain([of_path(labels(path))]);
                all.map(|bytes| term::ordered(&bytes)).collect()
            }
            _ => Vec::new(),
        }
    }

    fn serves(&self, operator: Operator) -> bool {
        use Operator::{Ancestor, Descendant, Equal, HasLabels, MatchesAnyPattern, MatchesPattern};
        matches!(operator, Ancestor | Descendant | MatchesPattern | MatchesAnyPattern | HasLabels)
            || *self == Self::Single && (operator.is_bound() || operator == Equal)
    }

    fn search(&self, operator: Operator, operand: &Value) -> Option<Search> {
        Some(match operand {
            Value::Array(operands) => {
                let searches = operands.elements().iter().map(|one| self.search(operator, one));
                Search::any(searches.collect::<Option<Vec<_>>>()?)
            }
            Value::LtreeQuery(query) => match &query.tree {
                QueryTree::Levels(levels) => matching(levels),
                QueryTree::Formula(formula) => satisfying(formula),
            },
            Value::Ltree(path) => related(operator, &of_path(labels(path))),
            _ => return None,
        })
    }
}

fn of_label(label: &str) -> Vec<u8> {
    [&[LABEL], label.as_bytes()].concat()
}

fn of_path<'a>(labels: impl Iterator<Item = &'a str>) -> Vec<u8> {
    [PATH].into_iter().chain(labels.flat_map(|label| label.bytes().chain([SEPARATOR]))).collect()
}

fn related(operator: Operator, path: &[u8]) -> Search {
    match operator {
        Operator::Descendant => term::beginning_with(path),
        Operator::Ancestor => {
            let ends = (1..path.len().min(ORDERED_BYTES_MAX))
                .filter(|end| *end == 1 || path[end - 1] == SEPARATOR);
            Search::any_term(ends.chain([path.len()]).map(|end| term::ordered(&path[..end])))
        }
        _ => term::compared(operator, path),
    }
}

/// The literal levels at the start give a range of paths, and later levels require labels.
fn matching(levels: &[Level]) -> Search {
    let literal = Vec::from_iter(levels.iter().map_while(Level::literal));
    let (start, rest) = (of_path(literal.iter().copied()), &levels[literal.len()..]);
    if rest.is_empty() {
        return Search::Term(term::ordered(&start));
    }
    let required = rest
        .iter()
        .filter(|level| {
            !level.is_negated && !level.choices.is_empty() && *level.count().start() > 0
        })
        .map(|level| Search::any(level.choices.iter().map(with_label)));
    Search::all(required.chain((!literal.is_empty()).then(|| term::beginning_with(&start))))
}

fn satisfying(formula: &Formula) -> Search {
    match formula {
        Formula::Label(pattern) => with_label(pattern),
        Formula::Not(_) => Search::EVERYTHING,
        Formula::All(parts) => Search::all(parts.iter().map(satisfying)),
        Formula::Any(parts) => Search::any(parts.iter().map(satisfying)),
    }
}

fn with_label(pattern: &LabelPattern) -> Search {
    if pattern.ignores_case || pattern.is_by_words {
        Search::EVERYTHING
    } else if pattern.is_prefix {
        term::beginning_with(&of_label(&pattern.text))
    } else {
        Search::Term(term::ordered(&of_label(&pattern.text)))
    }
}
