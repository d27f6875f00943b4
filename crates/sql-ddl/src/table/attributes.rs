//! The attributes of constraints: NOT VALID, NOT ENFORCED, NO INHERIT and DEFERRABLE.

use quorate_sql_parser::ddl::{self, ConstraintChange};
use quorate_sql_schema::{Constraint, Enabled, TableLock};
use quorate_sql_types::{Result, SqlError, SqlState};

use super::partition::lock_tree;
use super::{Contents, Editor, deferral, position_of};

impl Editor<'_, '_> {
    /// A new table has no row that could violate a constraint, so NOT VALID means nothing there.
    pub(super) fn begins_valid(&self, new: &ddl::Constraint) -> bool {
        !new.is_unenforced && (new.is_valid || self.contents == Contents::Empty)
    }

    /// Adds NOT NULL, or merges it with the column's present one. Returns whether the stored values
    /// need a check.
    pub(super) async fn declare_not_null(
        &mut self,
        name: Option<&str>,
        position: usize,
        new: &ddl::Constraint,
    ) -> Result<bool> {
        let is_first = self.add_not_null(name, position).await?;
        let is_valid = self.begins_valid(new);
        let oid = self.not_null_at(position).oid;
        self.mark_local(oid);
        let own = self.not_null_at(position);
        if is_first {
            own.is_unvalidated = !is_valid;
            own.no_inherit = new.no_inherit;
            Ok(is_valid)
        } else if own.no_inherit != new.no_inherit {
            Err(self.incompatible(position, "NO INHERIT"))
        } else if new.validates_present {
            Ok(std::mem::take(&mut own.is_unvalidated))
        } else if own.is_unvalidated && is_valid {
            Err(self.incompatible(position, "NOT VALID"))
        } else {
            Ok(false)
        }
    }

    pub(super) fn check_fit_for_primary_key(&self, position: usize) -> Result<()> {
        match &self.table.columns[position].not_null {
            Some(own) if own.is_unvalidated => Err(self.incompatible(position, "NOT VALID")),
            Some(own) if own.no_inherit => Err(self.incompatible(position, "NO INHERIT")),
            _ => Ok(()),
        }
    }

    fn incompatible(&self, position: usize, attribute: &str) -> SqlError {
        let code = match self.contents {
            Contents::Empty => SqlState::SYNTAX_ERROR,
            Contents::Stored => SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
        };
        let column = &self.table.columns[position].name;
        let message =
            format!("conflicting {attribute} status of the not-null constraint on \"{column}\"");
        SqlError::new(code, message).with_hint("Use VALIDATE CONSTRAINT or ALTER CONSTRAINT first.")
    }

    pub(super) fn not_null_at(&mut self, position: usize) -> &mut Constraint {
        self.table.columns[position].not_null.as_mut().expect("the column is NOT NULL")
    }

    pub(crate) async fn alter_constraint(
        &mut self,
        name: &str,
        change: ConstraintChange,
    ) -> Result<()> {
        if let Some(inherits) = change.inherits {
            let column =
                self.required_column(name).ok_or_else(|| self.no_constraint(name, "not-null"))?;
            self.not_null_at(position_of(&self.table, &column)?).no_inherit = !inherits;
            if change.deferral.is_none() && change.is_enforced.is_none() {
                return Ok(());
            }
        }
        let Some(key) = self.table.foreign_keys.iter_mut().find(|key| key.name == name) else {
            return Err(self.no_constraint(name, "foreign key"));
        };
        key.deferral = change.deferral.map_or(key.deferral, deferral);
        let Some(is_enforced) = change.is_enforced.filter(|new| *new == key.is_unenforced) else {
            return Ok(());
        };
        // The lock excludes the parent's writers that know only the former state.
        lock_tree(self.statement.locks(), key.parent, TableLock::ShareRowExclusive).await?;
        self.statement.executor().check_no_events(key.parent, "ALTER TABLE").await?;
        key.is_unenforced = !is_enforced;
        key.is_valid = false;
        key.on_child = Enabled::Origin;
        key.on_parent = Enabled::Origin;
        self.save();
        if is_enforced { self.validate_constraint(name).await } else { Ok(()) }
    }
}
