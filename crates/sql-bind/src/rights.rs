//! Records the locks and privileges that a statement needs. The session checks them at each run.

use std::collections::BTreeSet;

use quorate_sql_plan::expr::Vars;
use quorate_sql_schema::{ColumnUse, Privileges, RelationUse, TableLock};
use quorate_sql_types::Oid;

use crate::Column;
use crate::relation_chain::RelationChain;
use crate::stored::add_once;

/// What a statement needs on each relation that it mentions. A mention is known by its place.
///
/// Two mentions of one table stay apart, because one of them can be inside a view, whose owner then
/// needs the privileges.
#[derive(Default)]
pub(crate) struct Rights {
    mentions: Vec<Mention>,
    /// True if the text is only checked or printed.
    ignores_policies: bool,
}

struct Mention {
    needs: RelationUse,
    /// In FROM, all variables of its source.
    vars: Vars,
}

impl Rights {
    /// For a text that will not run, so that row security does not apply.
    pub(crate) fn ignore_policies(&mut self) {
        self.ignores_policies = true;
    }

    pub(crate) fn applies_policies(&self) -> bool {
        !self.ignores_policies
    }

    /// Adds a mention in the text to which `chain` leads, and returns its place.
    pub(crate) fn use_relation(
        &mut self,
        chain: &RelationChain<'_>,
        oid: Oid,
        mode: TableLock,
        privileges: Privileges,
    ) -> usize {
        let needs = RelationUse {
            view_owner: chain.view_owner(),
            ..RelationUse::new(oid, mode, privileges)
        };
        self.mentions.push(Mention { needs, vars: Vars::default() });
        self.mentions.len() - 1
    }

    /// Adds a privilege on the relation. The caller can add columns, or change the lock.
    pub(crate) fn need(&mut self, mention: usize, privilege: Privileges) -> &mut RelationUse {
        let needs = &mut self.mentions[mention].needs;
        needs.privileges |= privilege;
        needs
    }

    /// Adds a privilege on a column, if it comes straight from a relation.
    pub(crate) fn need_on(&mut self, column: &Column<'_>, privilege: Privileges) {
        if let (Some(mention), Some(origin)) = (column.mention, column.origin) {
            add_once(
                &mut self.need(mention, privilege).columns,
                ColumnUse { id: origin.column, privilege },
            );
        }
    }

    pub(crate) fn note_policy_reads_catalog(&mut self, mention: usize) {
        self.mentions[mention].needs.policy_reads_catalog = true;
    }

    /// Follows the query of the view, which cannot mention the view again.
    pub(crate) fn note_view_asks_session(&mut self, view: Oid) {
        if let Some(mention) = self.mentions.iter_mut().rfind(|own| own.needs.oid == view) {
            mention.needs.view_asks_session = true;
        }
    }

    pub(crate) fn needs(&self, mention: usize) -> &RelationUse {
        &self.mentions[mention].needs
    }

    pub(crate) fn mention_count(&self) -> usize {
        self.mentions.len()
    }

    /// The variables of a mention in FROM. FOR UPDATE finds the mentions of its rows by them.
    pub(crate) fn vars(&self, mention: usize) -> Vars {
        self.mentions[mention].vars
    }

    pub(crate) fn set_vars(&mut self, mention: usize, vars: Vars) {
        self.mentions[mention].vars = vars;
    }

    /// PostgreSQL locks the relations in the order of the text, and then those inside views. A migration
    /// that follows that order, such as DROP VIEW before ALTER TABLE, must not deadlock with the query.
    pub(crate) fn take_in_order_of_locks(&mut self) -> Vec<RelationUse> {
        let mut seen = BTreeSet::new();
        let needs = std::mem::take(&mut self.mentions).into_iter().map(|mention| mention.needs);
        let mut relations = Vec::from_iter(needs.filter(|needs| seen.insert(needs.clone())));
        relations.sort_by_key(|needs| needs.view_owner.is_some());
        relations
    }
}
