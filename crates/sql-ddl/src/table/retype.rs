//! ALTER COLUMN TYPE.

use std::sync::Arc;

use quorate_sql_bind::Purpose;
use quorate_sql_constraints::Formula;
use quorate_sql_parser::ddl::{IdentityChange, NewType, SequenceOptions};
use quorate_sql_plan::expr::{Expr, Op};
use quorate_sql_schema::{Column, ColumnId, ColumnRef, Dependency, Part, Relation, Table};
use quorate_sql_types::{Oid, Result, SqlError, SqlState, Value, quote_identifier};

use super::defaults::{check_identity_type, check_virtual_casts};
use super::index::definition_of;
use super::statistics::rebind_statistics;
use super::{Editor, bind_table_expression, parsed, position_of};
use crate::collation::use_collation;
use crate::parts::{Lookup, Statement};
use crate::types::stored_values::{check_unstored, follow_retyped_field};
use crate::types::use_type;

impl Editor<'_, '_> {
    /// USING reads the rows of `original`, which still has the columns that the statement drops.
    pub(crate) async fn change_types(
        &mut self,
        original: &Arc<Table>,
        changes: Vec<&NewType>,
    ) -> Result<()> {
        let old = self.save();
        check_unstored(self.statement.catalog(), old.oid)?;
        // Columns that only get a longer limit need no further work. With another type, their
        // expressions can have other results. With a formula, the table needs new rows.
        let mut retyped = Vec::new();
        let mut rewritten = Vec::new();
        let mut formulas = Vec::new();
        for (place, change) in changes.iter().enumerate() {
            if changes[..place].iter().any(|earlier| earlier.column == change.column) {
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    "cannot alter type of column \"{}\" twice", change.column
                ));
            }
            let position = position_of(&old, &change.column)?;
            let formula = Box::pin(self.change_type(original, &old, position, change)).await?;
            let before = &old.columns[position];
            let after = &mut self.table.columns[position];
            let keeps_values = formula
                .expression()
                .is_some_and(|expr| keeps_value(expr, formula.position, before))
                && (before.generation.is_none()
                    || before.ty == after.ty && before.typmod == after.typmod);
            if !keeps_values || before.ty != after.ty || before.collation != after.collation {
                retyped.push(after.id);
            }
            if !keeps_values {
                after.missing = Value::Null;
                rewritten.push(after.id);
                formulas.push(formula);
            }
        }
        // The fields of the whole row take their types from the catalog.
        self.save();
        let computed = self.redefine_users(&old, &retyped).await.map_err(without_position)?;
        let moves_rows = computed.iter().any(|place| self.table.indexes[*place].is_primary());
        if formulas.is_empty() && !moves_rows {
            for place in computed {
                self.build_index(place).await?;
            }
        } else {
            self.rewrite(original, &formulas, &retyped).await?;
        }
        self.save();
        Box::pin(follow_retyped_field(self.statement, old.oid)).await?;
        self.revalidate_checks(&retyped).await?;
        if self.table.is_in_tree() {
            // Its foreign keys wait until all partitions have the new types.
            return Ok(());
        }
        // Strings that were equal may no longer be.
        let was_lenient = |column: &&Column| {
            self.statement
                .lookup()
                .order_of(column.ty, column.collation)
                .is_ok_and(|rules| !rules.is_deterministic())
        };
        let lenient =
            old.columns.iter().filter(|column| retyped.contains(&column.id)).filter(was_lenient);
        rewritten.extend(lenient.map(|column| column.id));
        self.revalidate_foreign_keys(&retyped, &rewritten).await
    }

    /// Changes the column and its source. Returns how to convert its values.
    async fn change_type(
        &mut self,
        original: &Table,
        old: &Table,
        position: usize,
        change: &NewType,
    ) -> Result<Formula> {
        let name = &change.column;
        let before = &old.columns[position];
        if before.generation.is_some() && change.using.is_some() {
            return Err(error!(
                INVALID_COLUMN_DEFINITION,
                "a generated column takes no USING, since its expression gives the values"
            ));
        }
        let mut after = self.with_type(before.clone(), &change.ty, change.collation.as_ref())?;
        if let Some(tuning) = &mut after.tuning {
            tuning.storage = None;
            tuning.compression = None;
        }
        use_type(&mut self.statement.writer, after.ty, old.oid).await?;
        use_collation(&mut self.statement.writer, after.collation).await?;

        let itself = parsed(&quote_identifier(name), self.statement.host)?;
        let using = bind_table_expression(
            &mut self.statement.writer,
            self.statement.host,
            original,
            change.using.as_ref().unwrap_or(&itself),
            Purpose::Using(&after),
        )
        .await;
        let using = using.map_err(|error| match change.using {
            Some(_) => error,
            None => {
                let cast = format!("{}::{}", itself.text, after.typmod.format(after.ty));
                uncastable(error, "", &after).with_hint(format!(
                    "Say how to convert the values, for example with \"USING {cast}\"."
                ))
            }
        })?;
        let formula = Formula::new(
            self.statement.catalog(),
            original,
            original.position_of(before.id),
            &using.sql,
            Purpose::Using(&after),
        )?;

        self.retype_default(old, before, &mut after).await?;
        check_column_unused(self.statement.lookup(), old.oid, before)?;
        if before.identity.is_some() {
            check_identity_type(after.ty)?;
            let options =
                SequenceOptions { ty: Some(change.ty.clone()), ..SequenceOptions::default() };
            self.change_identity(&IdentityChange {
                column: name.clone(),
                is_always: None,
                options,
            })
            .await?;
        }
        self.table.columns[position] = after;
        Ok(formula)
    }

    /// Binds the default or the generation expression of a column to its new type.
    async fn retype_default(
        &mut self,
        old: &Table,
        before: &Column,
        after: &mut Column,
    ) -> Result<()> {
        let Some(sql) = before.stored_sql() else { return Ok(()) };
        let source = self.reparse(old, sql, source_purpose(before))?;
        let Statement { writer, host, .. } = &mut *self.statement;
        let described =
            bind_table_expression(writer, *host, old, &source, source_purpose(after)).await;
        let described = described.map_err(|error| uncastable(error, "default for ", after))?;
        if after.generation.as_ref().is_some_and(|generation| generation.is_virtual) {
            check_virtual_casts(&described)?;
        }
        let sql = described.sql;
        match &mut after.generation {
            Some(generation) => generation.expression = sql,
            None => after.default = Some(sql),
        }
        Ok(())
    }

    /// Binds the checks and indexes of these columns to their new types. Returns the places of the
    /// indexes that need new entries.
    async fn redefine_users(&mut self, old: &Table, changed: &[ColumnId]) -> Result<Vec<usize>> {
        let has_changed = |ids: &[ColumnId]| ids.iter().any(|id| changed.contains(id));
        for (place, check) in old.checks.iter().enumerate() {
            if has_changed(&check.columns) {
                let source = self.reparse(old, &check.condition, Purpose::Check)?;
                self.table.checks[place].condition =
                    self.bind_expression(&source, Purpose::Check).await?.sql;
            }
        }
        Box::pin(rebind_statistics(
            &mut self.statement.writer,
            self.statement.host,
            old,
            &self.table,
        ))
        .await?;
        let mut computed = Vec::new();
        for (place, index) in old.indexes.iter().enumerate() {
            if changed.iter().any(|id| index.uses(old, old.position_of(*id))) {
                let definition =
                    definition_of(self.statement.lookup(), self.statement.host, old, index)?;
                self.table.indexes[place] =
                    Box::pin(self.define_index(index.clone(), &definition)).await?;
                let mut keys = index.columns.iter().zip(&self.table.indexes[place].columns);
                let has_other_order = keys.any(|(old, new)| old.key_collation != new.key_collation);
                let reads_changed =
                    has_changed(&index.reads) || self.table.indexes[place].follows_whole_row(old);
                computed.extend((reads_changed || has_other_order).then_some(place));
            }
        }
        Ok(computed)
    }
}

/// Views and generated columns have fixed the types of their results.
pub(crate) fn check_column_unused(
    lookup: Lookup<'_>,
    relation: Oid,
    column: &Column,
) -> Result<()> {
    let catalog = lookup.catalog();
    let target = ColumnRef { table: relation, column: column.id };
    for Dependency { dependent: user, .. } in catalog.dependents(target.into()) {
        let kind = match user.part {
            Part::Column(_) => "a generated column",
            Part::PublicationEntry(_) => "a publication",
            Part::Trigger(_) => "a trigger definition",
            Part::Policy(_) => "a policy definition",
            Part::Whole if catalog.routine(user.object).is_some() => "a function or procedure",
            Part::Whole if catalog.relation(user.object).and_then(Relation::query).is_some() => {
                "a view or rule"
            }
            _ if catalog.table(relation).is_none() => "a stored expression",
            _ => continue,
        };
        let preposition =
            if matches!(user.part, Part::Trigger(_) | Part::Policy(_)) { "in" } else { "by" };
        return Err(error!(
            FEATURE_NOT_SUPPORTED,
            "cannot alter type of a column used {preposition} {kind}"
        )
        .with_detail(format!(
            "{} depends on column \"{}\"",
            lookup.describe(user),
            column.name
        )));
    }
    Ok(())
}

pub(crate) fn source_purpose(column: &Column) -> Purpose<'_> {
    if column.generation.is_some() { Purpose::Generated(column) } else { Purpose::Default(column) }
}

/// Whether the stored values of a column are already those of the expression. All integers have one
/// stored form, so widening them changes nothing.
fn keeps_value(expr: &Expr, position: usize, column: &Column) -> bool {
    let is_harmless = match &expr.op {
        Op::Var(var) => return var.0 == position,
        Op::Cast(cast) => cast.is_noop(),
        Op::Fit(typmod, _) => typmod.admits(column.typmod, expr.ty),
        _ => false,
    };
    is_harmless && keeps_value(&expr.args[0], position, column)
}

fn uncastable(error: SqlError, part: &str, Column { name, ty, .. }: &Column) -> SqlError {
    match error.code {
        SqlState::DATATYPE_MISMATCH => error!(
            DATATYPE_MISMATCH,
            "{part}column \"{name}\" cannot be cast automatically to type {ty}"
        ),
        _ => without_position(error),
    }
}

/// For an error in a text that is no part of the statement.
fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error
}
