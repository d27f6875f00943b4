//! Adds and drops constraints.

use quorate_sql_bind::describe_check;
use quorate_sql_parser::ddl::{self, DropPart, IndexDefinition, Rule, Uniqueness};
use quorate_sql_parser::{Expr, Sourced};
use quorate_sql_schema::{Check, Constraint};
use quorate_sql_types::Result;

use super::{Contents, Editor, position_of};
use crate::dependencies::Target;

/// The constraints in one statement.
const CONSTRAINTS_MAX: usize = 4096;

/// A PRIMARY KEY or UNIQUE constraint.
pub(super) struct Key<'a> {
    pub(super) name: Option<&'a str>,
    pub(super) definition: &'a IndexDefinition,
    position: u32,
}

impl Editor<'_, '_> {
    /// Adds checks, then NOT NULL, then keys. That order decides which names they get.
    pub(crate) async fn add_constraints(&mut self, constraints: &[ddl::Constraint]) -> Result<()> {
        if constraints.len() > CONSTRAINTS_MAX {
            return Err(error!(
                PROGRAM_LIMIT_EXCEEDED,
                "a statement can add at most {CONSTRAINTS_MAX} constraints"
            ));
        }
        for constraint in constraints {
            if let Rule::Check(condition) = &constraint.rule {
                self.add_check(constraint.name.as_deref(), condition).await?;
            }
        }
        let mut required = Vec::new();
        for constraint in constraints {
            if let Rule::NotNull(column) = &constraint.rule {
                let position = position_of(&self.table, column)?;
                if self.add_not_null(constraint.name.as_deref(), position).await? {
                    required.push(position);
                }
            }
        }
        self.validate_not_null(&required).await?;
        for key in distinct_keys(constraints) {
            self.check_key(key.definition).map_err(|error| error.with_position(key.position))?;
            Box::pin(self.add_key(&key)).await?;
        }
        Ok(())
    }

    async fn add_check(&mut self, name: Option<&str>, condition: &Sourced<Expr>) -> Result<()> {
        let table = &self.table;
        let (condition, columns) =
            self.context.bind_stored(|scope| describe_check(condition, table, scope)).await?;
        let only = table.columns.iter().find(|column| columns == [column.id]);
        let column = only.map(|column| column.name.clone()).unwrap_or_default();
        let Constraint { oid, name } = self.new_constraint(name, &column, "check").await?;
        let check = Check { oid, name, condition, columns, is_valid: true, no_inherit: false };
        if self.contents == Contents::Stored {
            self.validate_check(&check).await?;
        }
        let place = self.table.checks.partition_point(|other| other.name < check.name);
        self.table.checks.insert(place, check);
        Ok(())
    }

    /// Returns whether the column has permitted NULL so far.
    pub(super) async fn add_not_null(
        &mut self,
        name: Option<&str>,
        position: usize,
    ) -> Result<bool> {
        let column = self.table.columns[position].name.clone();
        match (&self.table.columns[position].not_null, name) {
            (Some(old), Some(name)) if old.name != name => Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "column \"{column}\" already has the not-null constraint \"{}\"", old.name
            )),
            (Some(_), _) => Ok(false),
            (None, _) => {
                let constraint = self.new_constraint(name, &column, "not_null").await?;
                self.table.columns[position].not_null = Some(constraint);
                Ok(true)
            }
        }
    }

    async fn new_constraint(
        &mut self,
        name: Option<&str>,
        column: &str,
        label: &str,
    ) -> Result<Constraint> {
        let name = match name {
            Some(name) => self.check_unused(name).map(|()| name.to_owned())?,
            None => self.context.generate_constraint_name(&self.table, column, label),
        };
        Ok(Constraint { oid: self.context.transaction.new_oid().await?, name })
    }

    pub(super) fn check_unused(&self, name: &str) -> Result<()> {
        if !self.table.has_constraint(name) {
            return Ok(());
        }
        Err(error!(
            DUPLICATE_OBJECT,
            "constraint \"{name}\" for relation \"{}\" already exists", self.table.name
        ))
    }

    pub(crate) async fn drop_constraint(&mut self, part: &DropPart) -> Result<()> {
        let (name, table) = (&part.name, &mut self.table);
        if !table.has_constraint(name) {
            let error = error!(
                UNDEFINED_OBJECT,
                "constraint \"{name}\" of relation \"{}\" does not exist", table.name
            );
            return if part.if_exists { self.context.skip(error) } else { Err(error) };
        }
        table.checks.retain(|check| check.name != *name);
        let mut columns = table.columns.iter();
        if let Some(column) =
            columns.find(|it| it.not_null.as_ref().is_some_and(|it| it.name == *name))
        {
            let column = column.name.clone();
            return self.drop_not_null(&column);
        }
        let Some(index) =
            table.indexes.iter().find(|it| it.constraint.is_some() && it.name == *name)
        else {
            return Ok(());
        };
        let (target, is_primary) = (Target::Relation(index.oid), index.is_primary());
        let old = self.save();
        self.context.drop_targets(&[target], part.behavior).await?;
        self.table = self.context.table(old.oid)?;
        if is_primary { self.rewrite(&old, None).await } else { Ok(()) }
    }

    pub(crate) fn drop_not_null(&mut self, name: &str) -> Result<()> {
        let position = position_of(&self.table, name)?;
        if self.table.columns[position].identity.is_some() {
            let table = &self.table.name;
            return Err(error!(
                SYNTAX_ERROR,
                "column \"{name}\" of relation \"{table}\" is an identity column"
            ));
        }
        if self.table.primary_key().is_some_and(|key| key.has_key_column(position)) {
            return Err(error!(INVALID_TABLE_DEFINITION, "column \"{name}\" is in a primary key"));
        }
        self.table.columns[position].not_null = None;
        Ok(())
    }
}

/// The primary key comes first. A UNIQUE that repeats an earlier key can only give that its name.
fn distinct_keys(constraints: &[ddl::Constraint]) -> Vec<Key<'_>> {
    let mut keys = Vec::from_iter(constraints.iter().filter_map(|constraint| {
        let Rule::Key(definition) = &constraint.rule else { return None };
        Some(Key { name: constraint.name.as_deref(), definition, position: constraint.position })
    }));
    keys.sort_by_key(|key| key.definition.uniqueness != Uniqueness::Primary);
    let mut distinct = Vec::<Key<'_>>::new();
    for key in keys {
        match distinct.iter_mut().find(|earlier| repeats(key.definition, earlier.definition)) {
            Some(earlier) => earlier.name = earlier.name.or(key.name),
            None => distinct.push(key),
        }
    }
    distinct
}

fn repeats(later: &IndexDefinition, earlier: &IndexDefinition) -> bool {
    let implied = match earlier.uniqueness {
        Uniqueness::Primary => Uniqueness::NullsDistinct,
        other => other,
    };
    later.uniqueness == implied
        && later.columns == earlier.columns
        && later.included == earlier.included
}
