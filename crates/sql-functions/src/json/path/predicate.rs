//! Predicates. Their third truth value, unknown, is `None`.

use std::rc::Rc;

use quorate_sql_types::json::Kind;
use quorate_sql_types::json::path::{Expr, Step};
use quorate_sql_types::{Collation, Result, Value};

use super::{Item, Run, Scope, is_about_data};
use crate::Comparison;
use crate::regex::{Matcher, Regex, blames_pattern};
use crate::scalar::pattern;

type Truth = Option<bool>;

impl Run<'_> {
    pub(super) fn test(&self, predicate: &Expr, scope: Scope<'_>) -> Result<Truth> {
        self.test_or_fail(predicate, Scope { is_quiet: true, ..scope })
            .or_else(|error| if is_about_data(&error) { Ok(None) } else { Err(error) })
    }

    fn test_or_fail(&self, predicate: &Expr, scope: Scope<'_>) -> Result<Truth> {
        Ok(match predicate {
            Expr::Not(inner) => self.test(inner, scope)?.map(|truth| !truth),
            Expr::IsUnknown(inner) => Some(self.test(inner, scope)?.is_none()),
            Expr::Exists(inner) => Some(self.has_items(inner, scope)?),
            Expr::Connect(sign, both) => {
                let (decisive, left) = (Some(*sign == "||"), self.test(&both[0], scope)?);
                let right = if left == decisive { left } else { self.test(&both[1], scope)? };
                if right == decisive { right } else { left.and(right) }
            }
            Expr::Compare(sign, both) => {
                let read = if *sign == "starts with" { Self::items } else { Self::operands };
                let (left, right) = (self.operands(&both[0], scope)?, read(self, &both[1], scope)?);
                let pairs =
                    left.iter().flat_map(|a| right.iter().map(move |b| (a.item(), b.item())));
                self.any(&mut pairs.map(|(a, b)| self.compare(a, sign, b)))?
            }
            Expr::LikeRegex { text, pattern, flags } => {
                let regex = compile(pattern, flags, self.collation)?;
                self.any(&mut self.operands(text, scope)?.iter().map(|it| {
                    let Some(text) = string(it.item()) else { return Ok(None) };
                    let mut matcher = Matcher::new(&regex, text, 0);
                    matcher.work = self.work.take();
                    let matched = matcher.is_match();
                    self.work.replace(matcher.work);
                    matched.map(Some)
                }))?
            }
            _ => None,
        })
    }

    /// Whether a predicate holds for some item. In a strict path, unknown outweighs true.
    fn any(&self, truths: &mut dyn Iterator<Item = Result<Truth>>) -> Result<Truth> {
        let (decisive, mut result) = ((!self.path.is_strict).then_some(true), Some(false));
        for truth in truths {
            match truth? {
                Some(false) => {}
                truth if truth == decisive => return Ok(truth),
                truth => result = truth,
            }
        }
        Ok(result)
    }

    fn compare(&self, a: Item<'_>, sign: &str, b: Item<'_>) -> Result<Truth> {
        self.spend(a).and_then(|()| self.spend(b))?;
        let comparison = match sign {
            "==" => Some(Comparison::Eq),
            "!=" => Some(Comparison::Ne),
            "starts with" => return Ok(string(a).zip(string(b)).map(|(a, b)| a.starts_with(b))),
            _ => Comparison::from_symbol(sign),
        };
        let order = match (a, b) {
            (Item::Moment(a), Item::Moment(b)) => a.compare(b, self.session)?,
            (Item::Json(a), Item::Json(b)) if a.kind().name() == b.kind().name() => {
                a.kind().is_scalar().then(|| a.cmp(&b))
            }
            _ => return Ok(a.of_kind(Kind::Null).or(b.of_kind(Kind::Null)).map(|_| sign == "!=")),
        };
        Ok(comparison.zip(order).map(|(comparison, order)| comparison.holds(order)))
    }
}

pub(super) fn string(item: Item<'_>) -> Option<&str> {
    item.node()?.as_str()
}

fn compile(pattern: &str, flags: &str, collation: Collation) -> Result<Rc<Regex>> {
    let newlines = match (flags.contains('s'), flags.contains('m')) {
        (false, false) => "p",
        (false, true) => "n",
        (true, false) => "s",
        (true, true) => "w",
    };
    pattern::compile(pattern, &[flags, newlines].concat(), collation)
}

/// Checks the regular expressions of a value that is a JSON path. Its parser does not know their
/// grammar.
pub fn check_patterns(value: &Value) -> Result<()> {
    let Value::JsonPath(path) = value else { return Ok(()) };
    let refusal = parts_of(&path.expr).find_map(|part| {
        let Expr::LikeRegex { pattern, flags, .. } = part else { return None };
        compile(pattern, flags, Collation::C).err().filter(blames_pattern)
    });
    refusal.map_or(Ok(()), Err)
}

/// An expression, and all expressions inside it.
fn parts_of(whole: &Expr) -> impl Iterator<Item = &Expr> {
    let mut pending = vec![whole];
    std::iter::from_fn(move || {
        let expr = pending.pop()?;
        match expr {
            Expr::Root | Expr::Current | Expr::Last | Expr::Variable(_) | Expr::Literal(_) => {}
            Expr::Sign(_, inner)
            | Expr::Not(inner)
            | Expr::IsUnknown(inner)
            | Expr::Exists(inner)
            | Expr::LikeRegex { text: inner, .. } => pending.push(inner),
            Expr::Arithmetic(_, both) | Expr::Compare(_, both) | Expr::Connect(_, both) => {
                pending.extend(both.iter());
            }
            Expr::Steps(start, steps) => {
                pending.push(start);
                pending.extend(steps.iter().flat_map(expressions_in));
            }
        }
        Some(expr)
    })
}

fn expressions_in(step: &Step) -> Vec<&Expr> {
    match step {
        Step::Filter(predicate) => vec![predicate],
        Step::Elements(ranges) => {
            ranges.iter().flat_map(|(first, last)| [first].into_iter().chain(last)).collect()
        }
        _ => Vec::new(),
    }
}
