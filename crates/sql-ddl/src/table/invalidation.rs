//! Marks constraints as NOT VALID, so that VALIDATE CONSTRAINT checks their rows again.
//!
//! PostgreSQL has no command for that. So Rails updates `pg_constraint`, after it has loaded fixtures
//! with the keys switched off.

use quorate_sql_exec::Execution;
use quorate_sql_parser::Query;
use quorate_sql_schema::Relation;
use quorate_sql_types::{Oid, Result, SqlError, Value};

use crate::Context;

impl Context<'_> {
    pub(crate) async fn invalidate_constraints(
        &mut self,
        query: &Query,
        tag: &mut String,
    ) -> Result<()> {
        if !self.is_superuser() {
            return Err(error!(
                INSUFFICIENT_PRIVILEGE,
                "permission denied for table pg_constraint"
            ));
        }
        let plan = self.begin_query(query).await?;
        let target = plan.relations.first().and_then(|used| self.catalog().relation(used.oid));
        if !matches!(target, Some(Relation::Virtual(_))) {
            return Err(SqlError::unsupported("this UPDATE of a table that hides pg_constraint")
                .with_hint("Qualify the table with its schema."));
        }
        let arguments = self.arguments(&plan)?;
        let (mut execution, mut constraints) = (Execution::new(plan.into(), arguments), Vec::new());
        while let Some(rows) = self.next_rows(&mut execution).await? {
            constraints.extend(rows.iter().flatten().filter_map(Value::as_oid));
        }
        for &constraint in &constraints {
            self.invalidate(constraint).await?;
        }
        *tag = format!("UPDATE {}", constraints.len());
        Ok(())
    }

    async fn invalidate(&mut self, constraint: Oid) -> Result<()> {
        let refusal =
            || SqlError::unsupported("invalidating anything but a table's foreign key or check");
        let table =
            self.catalog().constraint_holder(constraint).map(Relation::oid).ok_or_else(refusal)?;
        self.seize(table).await?;
        let mut editor = self.edit(table)?;
        let key = editor.table.foreign_keys.iter_mut().find(|key| key.oid == constraint);
        let check = editor.table.checks.iter_mut().find(|check| check.oid == constraint);
        let is_valid = key.map(|key| &mut key.is_valid).or(check.map(|check| &mut check.is_valid));
        *is_valid.ok_or_else(refusal)? = false;
        editor.save();
        Ok(())
    }
}
