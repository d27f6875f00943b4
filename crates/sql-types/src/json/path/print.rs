//! The normal form of a path.

use super::{Expr, JsonPath, Precedence, Step};
use crate::json::{Kind, quote};
use crate::{Result, check_size};

pub(super) fn path(path: &JsonPath) -> Result<String> {
    let mut printer = Printer(if path.is_strict { "strict " } else { "" }.into());
    printer.operand(&path.expr, Precedence::Operand)?;
    check_size(printer.0.len()).map(|()| printer.0)
}

/// `None` for an expression that never needs parentheses as an operand.
fn precedence(expr: &Expr) -> Option<Precedence> {
    match expr {
        Expr::Arithmetic(sign, _) | Expr::Compare(sign, _) | Expr::Connect(sign, _) => {
            Some(Precedence::of(sign))
        }
        Expr::Sign(..) => Some(Precedence::Sign),
        Expr::LikeRegex { .. } => Some(Precedence::Operand),
        _ => None,
    }
}

struct Printer(String);

impl Printer {
    fn between(&mut self, before: &str, expr: &Expr, after: &str) -> Result<()> {
        self.0.push_str(before);
        self.expr(expr).map(|()| self.0.push_str(after))
    }

    fn quoted(&mut self, before: &str, text: &str) {
        self.0.push_str(before);
        quote(text, &mut self.0);
    }

    fn operand(&mut self, expr: &Expr, outer: Precedence) -> Result<()> {
        match precedence(expr) {
            Some(own) if own <= outer => self.between("(", expr, ")"),
            _ => self.expr(expr),
        }
    }

    fn expr(&mut self, expr: &Expr) -> Result<()> {
        match expr {
            Expr::Root => self.0.push('$'),
            Expr::Current => self.0.push('@'),
            Expr::Last => self.0.push_str("last"),
            Expr::Variable(name) => self.quoted("$", name),
            Expr::Literal(scalar) => self.0.push_str(&scalar.root().to_text()?),
            Expr::Steps(head, steps) => {
                // PostgreSQL omits some of these parentheses, and then cannot read its own output.
                let is_number =
                    matches!(&**head, Expr::Literal(it) if it.root().kind() == Kind::Number);
                if is_number || head.is_predicate() {
                    self.between("(", head, ")")?;
                } else {
                    self.operand(head, Precedence::Operand)?;
                }
                steps.iter().try_for_each(|step| self.step(step))?;
            }
            Expr::Sign(sign, operand) => {
                self.0.push_str(sign);
                self.operand(operand, Precedence::Sign)?;
            }
            Expr::Arithmetic(sign, both)
            | Expr::Compare(sign, both)
            | Expr::Connect(sign, both) => {
                self.operand(&both[0], Precedence::of(sign))?;
                self.0.extend([" ", sign, " "]);
                self.operand(&both[1], Precedence::of(sign))?;
            }
            Expr::Not(inner) => self.between("!(", inner, ")")?,
            Expr::IsUnknown(inner) => self.between("(", inner, ") is unknown")?,
            Expr::Exists(inner) => self.between("exists (", inner, ")")?,
            Expr::LikeRegex { text, pattern, flags } => {
                self.operand(text, Precedence::Operand)?;
                self.quoted(" like_regex ", pattern);
                if !flags.is_empty() {
                    self.quoted(" flag ", flags);
                }
            }
        }
        Ok(())
    }

    fn step(&mut self, step: &Step) -> Result<()> {
        let level = |level: u32| if level == u32::MAX { "last".into() } else { level.to_string() };
        match step {
            Step::Key(key) => self.quoted(".", key),
            Step::AnyKey => self.0.push_str(".*"),
            Step::AnyElement => self.0.push_str("[*]"),
            Step::Elements(ranges) => {
                for (place, (first, last)) in ranges.iter().enumerate() {
                    self.between(if place == 0 { "[" } else { "," }, first, "")?;
                    last.iter().try_for_each(|last| self.between(" to ", last, ""))?;
                }
                self.0.push(']');
            }
            Step::Descendants(levels) => self.0.push_str(&match (*levels.start(), *levels.end()) {
                (0, u32::MAX) => ".**".into(),
                (first, last) if first == last => format!(".**{{{}}}", level(first)),
                (first, last) => format!(".**{{{} to {}}}", level(first), level(last)),
            }),
            Step::Filter(predicate) => self.between("?(", predicate, ")")?,
            Step::Method(name, arguments) => {
                let texts: Result<Vec<_>> =
                    arguments.iter().map(|it| it.root().to_text()).collect();
                self.0.extend([".", name, "(", &texts?.join(","), ")"]);
            }
        }
        Ok(())
    }
}
