//! MERGE: a join of the source with the target, and the arms that each joined row can take.

use quorate_sql_parser::ast::{self, MergeRows};
use quorate_sql_plan::expr::Expr;
use quorate_sql_plan::tree::{Action, JoinKind, Kind, Merge, MergeArm, Node};
use quorate_sql_schema::Privileges;
use quorate_sql_types::{Result, Type};

use crate::call::misplaced_set;
use crate::names::Clause;
use crate::target::Target;
use crate::{Binder, error};

impl<'a> Binder<'a> {
    /// Afterwards, the target is the last entry.
    pub(crate) fn merge(
        &mut self,
        target: &Target<'a>,
        ast::Merge { source, condition, arms }: &ast::Merge,
    ) -> Result<(Node, Action)> {
        let source = self.table(source)?;
        let (sources, presence) = (self.level().entries.len(), self.next_var());
        let source = self.optional_side(source, 0..sources)?;
        let (old, entry) = (self.target_rows(target)?, self.target_entry(target, target.old));
        self.level().entries.push(entry);
        self.level().check_unique_names(0, sources)?;
        let conditions = self.filter(Some(condition), Clause::On)?;
        let mut merge = Merge {
            handle: Expr::var(target.old.last(), Type::BYTEA),
            source: Expr::var(presence, Type::BOOL),
            visible: target.filter().collect(),
            conditions: conditions.clone(),
            matched: Vec::new(),
            only_source: Vec::new(),
            only_target: Vec::new(),
            outcome: self.plan.new_vars(target.old.count),
            action_name: self.plan.new_var(),
        };
        for arm in arms {
            let (list, absent) = match arm.rows {
                MergeRows::Matched => (&mut merge.matched, 0..0),
                MergeRows::OnlySource => (&mut merge.only_source, sources..sources + 1),
                MergeRows::OnlyTarget => (&mut merge.only_target, 0..sources),
            };
            let hidden = Vec::from_iter(self.level().entries.drain(absent.clone()));
            list.push(self.merge_arm(target, arm)?);
            self.level().entries.splice(absent.start..absent.start, hidden);
        }
        let node = match (merge.only_source.is_empty(), merge.only_target.is_empty()) {
            (true, true) => source.join(JoinKind::Inner, old, conditions),
            (false, true) => source.join(JoinKind::Left, old, conditions),
            (true, false) => old.join(JoinKind::Left, source, conditions),
            (false, false) => source.join(JoinKind::Full, old, conditions),
        };
        self.level().merge_action = Some(merge.action_name);
        Ok((node, Action::Merge(merge.into())))
    }

    fn merge_arm(&mut self, target: &Target<'a>, arm: &ast::MergeArm) -> Result<MergeArm> {
        self.spend(target.base.columns().len())?;
        let conditions = self.filter(arm.condition.as_ref(), Clause::Where)?;
        let action = match &arm.action {
            Some(ast::Action::Insert(insert)) => match self.insert(target, insert)? {
                (Node { kind: Kind::Unit, .. }, action) => Some(action),
                _ => return Err(misplaced_set("MERGE")),
            },
            Some(ast::Action::Update(set, _)) => {
                Some(Action::Update(self.assignments(target, set)?))
            }
            Some(_) => Some(Action::Delete),
            None => None,
        };
        self.need_all(
            target,
            action.as_ref().map_or(Privileges::SELECT, crate::change::privilege_for),
        );
        Ok(MergeArm { conditions, action })
    }

    pub(crate) fn merge_action(&self) -> Result<Expr> {
        let var = self.text.levels.iter().find_map(|level| level.merge_action);
        let message = "MERGE_ACTION() can only be used in the RETURNING list of a MERGE command";
        var.map(|var| Expr::var(var, Type::TEXT))
            .ok_or_else(|| error!(SYNTAX_ERROR, 0, "{message}"))
    }
}
