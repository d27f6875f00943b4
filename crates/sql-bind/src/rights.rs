//! Records the locks and privileges that a statement needs. The session checks them at each run.

use quorate_sql_plan::expr::Vars;
use quorate_sql_schema::{ColumnUse, Privileges, RelationUse, TableLock};
use quorate_sql_types::Oid;

use crate::stored::add_once;
use crate::{Binder, Column};

/// One mention of a relation.
pub(crate) struct Mention {
    pub(crate) needs: RelationUse,
    /// In FROM, all variables of its source.
    pub(crate) vars: Vars,
}

impl Binder<'_> {
    /// Returns the place of the new mention.
    pub(crate) fn use_relation(
        &mut self,
        oid: Oid,
        mode: TableLock,
        privileges: Privileges,
    ) -> usize {
        let needs = RelationUse {
            view_owner: self.text.view_owner,
            ..RelationUse::new(oid, mode, privileges)
        };
        self.mentions.push(Mention { needs, vars: Vars::default() });
        self.mentions.len() - 1
    }

    pub(crate) fn need(&mut self, mention: usize, privilege: Privileges) -> &mut RelationUse {
        let needs = &mut self.mentions[mention].needs;
        needs.privileges |= privilege;
        needs
    }

    pub(crate) fn need_on(&mut self, column: &Column<'_>, privilege: Privileges) {
        if let (Some(mention), Some(origin)) = (column.mention, column.origin) {
            add_once(
                &mut self.need(mention, privilege).columns,
                ColumnUse { id: origin.column, privilege },
            );
        }
    }
}
