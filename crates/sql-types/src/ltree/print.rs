//! Prints queries as PostgreSQL does.

use std::fmt::{Display, Formatter, Result};

use super::{Formula, LABELS_MAX, LabelPattern, Level, QueryTree};
use crate::work;

fn join(items: impl IntoIterator<Item: Display>, separator: &str, f: &mut Formatter<'_>) -> Result {
    work::stepping(items)
        .enumerate()
        .try_for_each(|(place, item)| write!(f, "{}{item}", when(place > 0, separator)))
}

fn when(is_present: bool, text: &str) -> &str {
    if is_present { text } else { "" }
}

impl Display for QueryTree {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Levels(levels) => join(levels, ".", f),
            Self::Formula(formula) => formula.fmt(f),
        }
    }
}

impl Display for LabelPattern {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let (words, case) = (when(self.is_by_words, "%"), when(self.ignores_case, "@"));
        write!(f, "{}{words}{case}{}", self.text, when(self.is_prefix, "*"))
    }
}

impl Display for Level {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        write!(f, "{}{}", when(self.is_negated, "!"), when(self.choices.is_empty(), "*"))?;
        join(&self.choices, "|", f)?;
        match self.count().into_inner() {
            _ if self.repeats.is_none() => Ok(()),
            (least, most) if least == most => write!(f, "{{{least}}}"),
            (0, LABELS_MAX) => f.write_str(when(!self.choices.is_empty(), "{,}")),
            (0, most) => write!(f, "{{,{most}}}"),
            (least, LABELS_MAX) => write!(f, "{{{least},}}"),
            (least, most) => write!(f, "{{{least},{most}}}"),
        }
    }
}

impl Display for Formula {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Label(pattern) => pattern.fmt(f),
            Self::Not(inner) if matches!(**inner, Self::Label(_)) => write!(f, "!{inner}"),
            Self::Not(inner) => write!(f, "!( {inner} )"),
            Self::All(parts) => join(parts.iter().map(Operand), " & ", f),
            // As nested pairs: `( a | b ) | c`.
            Self::Any(parts) => {
                write!(f, "{}{} | ", "( ".repeat(parts.len() - 2), Operand(&parts[0]))?;
                join(parts[1..].iter().map(Operand), " ) | ", f)
            }
        }
    }
}

struct Operand<'a>(&'a Formula);

impl Display for Operand<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        if let Formula::Any(_) = self.0 { write!(f, "( {} )", self.0) } else { self.0.fmt(f) }
    }
}
