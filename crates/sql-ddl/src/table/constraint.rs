//! Adds and drops constraints.

use quorate_sql_bind::Purpose;
use quorate_sql_parser::ddl::{self, DropPart, IndexDefinition, Renaming, Rule, Uniqueness};
use quorate_sql_parser::{Expr, Sourced};
use quorate_sql_schema::{
    Address, Check, Constraint, Deferral, IndexKind, Part, Table, TableLock, Wait,
};
use quorate_sql_types::{Result, SqlError};

use super::{Contents, Editor, position_of};
use crate::drop::check_droppable;
use crate::names::{generate_constraint_name, reserve_relation_name};

/// The constraints in one statement.
const CONSTRAINTS_MAX: usize = 4096;

/// A PRIMARY KEY, UNIQUE or EXCLUDE constraint.
pub(super) struct Key<'a> {
    pub(super) name: Option<&'a str>,
    pub(super) definition: &'a IndexDefinition,
    pub(super) deferral: Deferral,
    pub(super) position: u32,
}

impl Editor<'_, '_> {
    /// Adds checks, then NOT NULL, keys and foreign keys. That order decides their names.
    pub(crate) async fn add_constraints(&mut self, constraints: &[ddl::Constraint]) -> Result<()> {
        if constraints.len() > CONSTRAINTS_MAX {
            return Err(error!(
                PROGRAM_LIMIT_EXCEEDED,
                "a statement can add at most {CONSTRAINTS_MAX} constraints"
            ));
        }
        for constraint in constraints {
            if let Rule::Check(condition) = &constraint.rule {
                self.add_check(constraint, condition).await?;
            }
        }
        let required = self.add_not_nulls(constraints).await?;
        self.validate_not_null(&required).await?;
        for key in distinct_keys(constraints) {
            self.check_key(key.definition).map_err(|error| error.with_position(key.position))?;
            Box::pin(self.add_key(&key)).await?;
        }
        for constraint in constraints {
            match &constraint.rule {
                Rule::ExistingIndex(uniqueness, index) => {
                    Box::pin(self.adopt_index(constraint, *uniqueness, index)).await?;
                }
                Rule::Reference(reference) => {
                    Box::pin(self.add_foreign_key(constraint, reference)).await?;
                }
                Rule::NotNull(_) | Rule::Check(_) | Rule::Key(_) => {}
            }
        }
        Ok(())
    }

    /// Returns the positions of the columns whose stored values need a check.
    pub(super) async fn add_not_nulls(
        &mut self,
        constraints: &[ddl::Constraint],
    ) -> Result<Vec<usize>> {
        let mut required = Vec::new();
        for constraint in constraints {
            if let Rule::NotNull(column) = &constraint.rule {
                let position = position_of(&self.table, column)?;
                // A column has one such constraint, which any of its mentions can name.
                let mentions = constraints
                    .iter()
                    .filter(|other| matches!(&other.rule, Rule::NotNull(named) if named == column));
                let name = [constraint]
                    .into_iter()
                    .chain(mentions)
                    .find_map(|mention| mention.name.as_deref());
                if self.declare_not_null(name, position, constraint).await? {
                    required.push(position);
                }
            }
        }
        Ok(required)
    }

    async fn add_check(&mut self, new: &ddl::Constraint, condition: &Sourced<Expr>) -> Result<()> {
        let described = self.bind_expression(condition, Purpose::Check).await?;
        let condition = described.sql;
        let columns = described.columns;
        let only = self.table.columns.iter().find(|column| columns == [column.id]);
        let column = only.map(|column| column.name.clone()).unwrap_or_default();
        let Constraint { oid, name, .. } =
            self.new_constraint(new.name.as_deref(), &column, "check").await?;
        let is_valid = self.begins_valid(new);
        let check = Check {
            oid,
            name,
            condition,
            columns,
            is_valid,
            no_inherit: new.no_inherit,
            is_unenforced: new.is_unenforced,
        };
        if is_valid && self.contents == Contents::Stored {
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

    pub(super) async fn new_constraint(
        &mut self,
        name: Option<&str>,
        column: &str,
        label: &str,
    ) -> Result<Constraint> {
        let name = match name {
            Some(name) => check_unused(&self.table, name).map(|()| name.to_owned())?,
            None => generate_constraint_name(self.statement.catalog(), &self.table, column, label),
        };
        Ok(Constraint {
            oid: self.statement.writer.new_oid().await?,
            name,
            ..Constraint::default()
        })
    }

    /// The error for a name that is not that of a constraint of these kinds.
    pub(super) fn no_constraint(&self, name: &str, kinds: &str) -> SqlError {
        let subject = format!("constraint \"{name}\" of relation \"{}\"", self.table.name);
        match self.table.has_constraint(name) {
            true => error!(WRONG_OBJECT_TYPE, "{subject} is not a {kinds} constraint"),
            false => error!(UNDEFINED_OBJECT, "{subject} does not exist"),
        }
    }

    /// The column that has a NOT NULL constraint with this name.
    pub(super) fn required_column(&self, name: &str) -> Option<String> {
        let mut columns = self.table.columns.iter();
        columns
            .find(|column| column.not_null.as_ref().is_some_and(|not_null| not_null.name == name))
            .map(|column| column.name.clone())
    }

    pub(crate) async fn drop_constraint(&mut self, part: &DropPart) -> Result<()> {
        let name = &part.name;
        if !self.table.has_constraint(name) {
            let error = self.no_constraint(name, "");
            return if part.if_exists { self.statement.notices.skip(error) } else { Err(error) };
        }
        if let Some(column) = self.required_column(name) {
            return self.drop_not_null(&column);
        }
        if let Some(trigger) = self.table.triggers.iter().find(|trigger| trigger.name == *name)
            && let Some(constraint) = &trigger.constraint
        {
            check_droppable(
                self.statement.lookup(),
                Address { object: self.table.oid, part: Part::Constraint(constraint.oid) },
            )?;
        }
        self.table.checks.retain(|check| check.name != *name);
        if let Some(place) = self.table.foreign_keys.iter().position(|key| key.name == *name) {
            let key = self.table.foreign_keys.remove(place);
            self.statement.executor().check_no_events(key.parent, "ALTER TABLE").await?;
        }
        match self
            .table
            .indexes
            .iter()
            .find(|index| index.constraint.is_some() && index.name == *name)
        {
            Some(index) => self.drop_part(self.address_of(index), part.behavior).await,
            None => Ok(()),
        }
    }

    pub(crate) async fn rename_constraint(
        &mut self,
        Renaming { old, new }: &Renaming,
    ) -> Result<()> {
        let table = &mut self.table;
        if !table.has_constraint(old) {
            return Err(error!(
                UNDEFINED_OBJECT,
                "constraint \"{old}\" for table \"{}\" does not exist", table.name
            ));
        }
        if table.indexes.iter().any(|index| index.constraint.is_some() && index.name == *old) {
            reserve_relation_name(self.statement.locks(), table.schema, new).await?;
        }
        if table.triggers.iter().any(|own| own.constraint.is_some() && own.name == *old) {
            return Err(SqlError::unsupported("RENAME CONSTRAINT for a constraint trigger")
                .with_hint("ALTER TRIGGER renames the trigger and its constraint."));
        }
        check_unused(table, new)?;
        let names = (table
            .indexes
            .iter_mut()
            .filter(|index| index.constraint.is_some())
            .map(|index| &mut index.name))
        .chain(
            table
                .columns
                .iter_mut()
                .flat_map(|column| &mut column.not_null)
                .map(|not_null| &mut not_null.name),
        )
        .chain(table.checks.iter_mut().map(|check| &mut check.name))
        .chain(table.foreign_keys.iter_mut().map(|key| &mut key.name));
        names.filter(|name| *name == old).for_each(|name| name.clone_from(new));
        table.checks.sort_by(|left, right| left.name.cmp(&right.name));
        Ok(())
    }

    /// Writers continue, since they already enforce the constraint.
    pub(crate) async fn validate_constraint(&mut self, name: &str) -> Result<()> {
        if self.table.constraints().any(|own| own.name == name && !own.rule.is_enforced()) {
            return Err(error!(
                OBJECT_NOT_IN_PREREQUISITE_STATE,
                "cannot validate NOT ENFORCED constraint"
            ));
        }
        if let Some(key) = self.table.foreign_keys.iter_mut().find(|key| key.name == name) {
            // Each partition validates its own copy.
            if !std::mem::replace(&mut key.is_valid, true) && self.table.partition_key.is_none() {
                self.statement
                    .locks()
                    .lock_object(key.parent, TableLock::RowShare, Wait::Block)
                    .await?;
                self.statement.enforcer().validate_foreign_key(self.table.oid, key.oid).await?;
            }
        } else if let Some(check) = self.table.checks.iter_mut().find(|check| check.name == name) {
            if !std::mem::replace(&mut check.is_valid, true) {
                let check = check.clone();
                self.validate_check(&check).await?;
            }
        } else if let Some(column) = self.required_column(name) {
            let position = position_of(&self.table, &column)?;
            if std::mem::take(&mut self.not_null_at(position).is_unvalidated) {
                self.validate_not_null(&[position]).await?;
            }
        } else {
            return Err(self.no_constraint(name, "foreign key, check, or not-null"));
        }
        Ok(())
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
        if self
            .table
            .indexes
            .iter()
            .any(|index| index.kind == IndexKind::Primary && index.has_key_column(position))
        {
            return Err(error!(INVALID_TABLE_DEFINITION, "column \"{name}\" is in a primary key"));
        }
        if self.table.identity_index().is_some_and(|index| index.has_key_column(position)) {
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "column \"{name}\" is part of the replica identity"
            ));
        }
        self.table.columns[position].not_null = None;
        Ok(())
    }
}

pub(crate) fn check_unused(table: &Table, name: &str) -> Result<()> {
    if !table.has_constraint(name) {
        return Ok(());
    }
    Err(error!(
        DUPLICATE_OBJECT,
        "constraint \"{name}\" for relation \"{}\" already exists", table.name
    ))
}

pub(crate) fn deferral(written: ddl::Deferral) -> Deferral {
    match written {
        ddl::Deferral::NotDeferrable => Deferral::NotDeferrable,
        ddl::Deferral::InitiallyImmediate => Deferral::InitiallyImmediate,
        ddl::Deferral::InitiallyDeferred => Deferral::InitiallyDeferred,
    }
}

/// The primary key comes first. A UNIQUE that repeats an earlier key can only give that its name.
fn distinct_keys(constraints: &[ddl::Constraint]) -> Vec<Key<'_>> {
    let mut keys = Vec::from_iter(constraints.iter().filter_map(|constraint| {
        let Rule::Key(definition) = &constraint.rule else { return None };
        Some(Key {
            name: constraint.name.as_deref(),
            definition,
            deferral: deferral(constraint.deferral),
            position: constraint.position,
        })
    }));
    keys.sort_by_key(|key| key.definition.uniqueness != Uniqueness::Primary);
    let mut distinct = Vec::<Key<'_>>::new();
    for key in keys {
        match distinct.iter_mut().find(|earlier| {
            key.deferral == earlier.deferral && repeats(key.definition, earlier.definition)
        }) {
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
        && later.method == earlier.method
        && later.predicate == earlier.predicate
}
