//! Derives what must be repeated for a row that changed while the statement waited for its lock.
//!
//! This happens before conditions disappear into key ranges and hash keys.

use std::collections::BTreeSet;

use quorate_sql_types::{Result, SqlError, SqlState};

use crate::expr::{Expr, Op, Var};
use crate::tree::{JoinKind, Kind, Lock, Node, Recheck};

pub(super) fn derive(lock: &mut Lock, input: &Node) -> Result<()> {
    if lock.targets.is_empty() {
        return Ok(());
    }
    let changed = lock.targets.iter().flat_map(|target| target.vars.iter()).collect();
    Deriver { changed, steps: &mut lock.recheck }.visit(input)
}

struct Deriver<'a> {
    /// The variables of the locked rows, and all that depend on them.
    changed: BTreeSet<Var>,
    steps: &'a mut Vec<Recheck>,
}

impl Deriver<'_> {
    fn visit(&mut self, node: &Node) -> Result<()> {
        match (&node.kind, &node.inputs[..]) {
            (Kind::Sort(_) | Kind::Lock(_) | Kind::Barrier, [input]) => self.visit(input)?,
            (Kind::Filter(conditions), [input]) => {
                self.visit(input)?;
                self.require(conditions);
            }
            (Kind::Compute(definitions), [input]) => {
                self.visit(input)?;
                for definition in definitions {
                    if self.is_affected(&definition.expr) {
                        self.changed.insert(definition.var);
                        self.steps.push(Recheck::Define(definition.clone()));
                    }
                }
            }
            (Kind::Join(join), _) if join.kind == JoinKind::Full => drop(self.optional_vars(node)?),
            (Kind::Join(join), [left, right]) => {
                self.visit(left)?;
                if join.kind == JoinKind::Left {
                    let vars = self.optional_vars(right)?;
                    if join.conditions.iter().any(|condition| self.is_affected(condition)) {
                        let condition = Expr::connect(Op::And, join.conditions.clone());
                        self.changed.extend(&vars);
                        self.steps.push(Recheck::NullUnless(condition, Vec::from_iter(vars)));
                    }
                // An anti join has found no row that could be compared again.
                } else if join.kind != JoinKind::Anti {
                    self.visit(right)?;
                    self.require(&join.conditions);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn is_affected(&self, expr: &Expr) -> bool {
        expr.reads(&|var| self.changed.contains(&var))
    }

    fn require(&mut self, conditions: &[Expr]) {
        for condition in conditions {
            if self.is_affected(condition) {
                self.steps.push(Recheck::Require(condition.clone()));
            }
        }
    }

    /// The variables of rows that an outer join may replace with NULL.
    fn optional_vars(&self, side: &Node) -> Result<BTreeSet<Var>> {
        Some(side.defined()).filter(|vars| vars.is_disjoint(&self.changed)).ok_or_else(|| {
            let message = "FOR UPDATE cannot be applied to the nullable side of an outer join";
            SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
        })
    }
}
