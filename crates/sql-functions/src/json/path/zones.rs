//! Finds out whether a path can read the session's time zone, without running it.
//!
//! It does so when it converts between a time with a zone and one without. So the analysis follows
//! which of the two each expression can yield.

use quorate_sql_types::json::path::{Expr, JsonPath, Step};
use quorate_sql_types::{Category, Jsonb, Type};

use super::moment::has_zone;
use crate::JsonVariable;
use crate::template::standard::Template;

pub(crate) struct ZoneUse {
    pub(crate) reads_session: bool,
    /// Whether an item of the result can be a date or a time.
    pub(crate) may_yield_moment: bool,
}

/// The dates and times among some items.
#[derive(Clone, Copy, PartialEq)]
enum Moments {
    None,
    Zoned,
    Local,
    /// The document decides.
    Either,
}

impl Moments {
    fn of(ty: Type) -> Self {
        match ty.category() {
            Category::DateTime if has_zone(ty) => Self::Zoned,
            Category::DateTime => Self::Local,
            _ => Self::None,
        }
    }
}

struct Analysis<'a> {
    variables: &'a [JsonVariable],
    reads_session: bool,
}

pub(crate) fn analyze(path: &JsonPath, variables: &[JsonVariable]) -> ZoneUse {
    let mut analysis = Analysis { variables, reads_session: false };
    let may_yield_moment = analysis.expr(&path.expr, Moments::None) != Moments::None;
    ZoneUse { reads_session: analysis.reads_session, may_yield_moment }
}

impl Analysis<'_> {
    /// `current` describes the item `@`.
    fn expr(&mut self, expr: &Expr, current: Moments) -> Moments {
        match expr {
            Expr::Current => return current,
            Expr::Variable(name) => {
                let variable = self.variables.iter().find(|variable| variable.name == *name);
                return variable.map_or(Moments::None, |variable| Moments::of(variable.ty));
            }
            Expr::Steps(head, steps) => {
                let first = self.expr(head, current);
                return steps.iter().fold(first, |items, step| self.step(step, items, current));
            }
            Expr::Compare(_, both) | Expr::Arithmetic(_, both) | Expr::Connect(_, both) => {
                let sides = both.each_ref().map(|side| self.expr(side, current));
                let may_differ = sides[0] != sides[1] || sides[0] == Moments::Either;
                self.reads_session |= may_differ && !sides.contains(&Moments::None);
            }
            Expr::Sign(_, inner)
            | Expr::Not(inner)
            | Expr::IsUnknown(inner)
            | Expr::Exists(inner)
            | Expr::LikeRegex { text: inner, .. } => _ = self.expr(inner, current),
            Expr::Root | Expr::Last | Expr::Literal(_) => {}
        }
        Moments::None
    }

    /// Most steps can pass an item on, since a lax path treats it as an array of itself.
    fn step(&mut self, step: &Step, items: Moments, current: Moments) -> Moments {
        match step {
            Step::Key(_) | Step::AnyKey => return Moments::None,
            Step::Method(name, arguments) => return self.method(name, arguments),
            Step::Filter(predicate) => _ = self.expr(predicate, items),
            Step::Elements(ranges) => {
                for index in ranges.iter().flat_map(|(first, last)| [first].into_iter().chain(last))
                {
                    self.expr(index, current);
                }
            }
            Step::AnyElement | Step::Descendants(_) => {}
        }
        items
    }

    fn method(&mut self, name: &str, arguments: &[Jsonb]) -> Moments {
        match (name, arguments) {
            ("datetime", [template]) => {
                // A wrong template fails in every session.
                let Ok(template) = Template::parse(template.root().as_str().unwrap_or_default())
                else {
                    return Moments::None;
                };
                self.reads_session |= template.has_abbreviation();
                template.result_type().map_or(Moments::None, Moments::of)
            }
            ("datetime", _) => Moments::Either,
            ("date" | "time" | "time_tz" | "timestamp" | "timestamp_tz", _) => {
                self.reads_session = true;
                Moments::Either
            }
            _ => Moments::None,
        }
    }
}
