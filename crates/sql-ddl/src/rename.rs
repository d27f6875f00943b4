//! RENAME and SET SCHEMA for relations, whose indexes, columns and sequences have names too.

use std::sync::Arc;

use quorate_sql_parser::ddl::Renaming;
use quorate_sql_schema::{Object, Privileges, Relation};
use quorate_sql_types::{Oid, Result};

use crate::Context;
use crate::context::wrong_kind;
use crate::table::{check_column_name, check_unused};

impl Context<'_> {
    /// Replaces the descriptor of a locked relation.
    pub(crate) fn put_relation(&mut self, relation: Relation) {
        self.transaction.put(relation.into_object().expect("DDL opens no built-in table"));
    }

    /// The role must be able to create objects in the schema.
    pub(crate) fn check_creator(&self, role: Oid, schema: Oid) -> Result<()> {
        if self.catalog().is_temporary(schema) {
            return Ok(());
        }
        self.catalog().rights(role, self.database).require(schema, Privileges::CREATE)
    }

    pub(crate) async fn rename_relation(&mut self, relation: Relation, name: &str) -> Result<()> {
        let Relation::Index(mut table, place) = relation else {
            return self.edit_header(relation.oid()).rename(name).await;
        };
        self.check_creator(self.user(), table.schema)?;
        self.reserve(table.schema, name).await?;
        if table.indexes[place].constraint.is_some() {
            check_unused(&table, name)?;
        }
        Arc::make_mut(&mut table).indexes[place].name = name.into();
        self.transaction.put(Object::Table(table));
        Ok(())
    }

    pub(crate) fn rename_column(
        &mut self,
        mut relation: Relation,
        Renaming { old, new }: &Renaming,
    ) -> Result<()> {
        let taken = error!(
            DUPLICATE_COLUMN,
            "column \"{new}\" of relation \"{}\" already exists",
            relation.name()
        );
        let columns = match &mut relation {
            Relation::Table(table) => {
                check_column_name(new)?;
                &mut Arc::make_mut(table).columns
            }
            Relation::View(view) => &mut Arc::make_mut(view).columns,
            Relation::Composite(composite) => &mut Arc::make_mut(composite).columns,
            other => return Err(wrong_kind(other, "table or view")),
        };
        let position = columns.iter().position(|column| column.name == *old);
        let position =
            position.ok_or_else(|| error!(UNDEFINED_COLUMN, "column \"{old}\" does not exist"))?;
        if columns.iter().any(|column| column.name == *new) {
            return Err(taken);
        }
        columns[position].name.clone_from(new);
        self.put_relation(relation);
        Ok(())
    }

    /// A table takes its indexes and sequences along.
    pub(crate) async fn move_relation(&mut self, relation: Relation, schema: &str) -> Result<()> {
        let parts = match &relation {
            Relation::Index(..) => {
                return Err(error!(
                    WRONG_OBJECT_TYPE,
                    "cannot change schema of index \"{}\"",
                    relation.name()
                ));
            }
            Relation::Sequence(sequence) if sequence.owned_by.is_some() => {
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    "cannot move an owned sequence into another schema"
                ));
            }
            _ => self.seize_sequences_of(relation.oid()).await?,
        };
        if schema == "pg_temp"
            || self.find_schema(schema)?.is_temporary()
            || self.catalog().is_temporary(relation.schema())
        {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "cannot move objects into or out of temporary schemas"
            ));
        }
        let target = self.find_schema(schema)?;
        target.database.ok_or_else(|| self.rights().refusal(target.oid))?;
        self.check_creator(self.user(), target.oid)?;
        if target.oid == relation.schema() {
            return Ok(());
        }
        self.depend_on(&[target.oid]).await?;
        if let Relation::Table(table) = &relation {
            for index in &table.indexes {
                self.reserve(target.oid, &index.name).await?;
            }
        }
        for moved in [relation.oid()].into_iter().chain(parts.iter().map(|part| part.oid)) {
            self.edit_header(moved).set_schema(target.oid).await?;
        }
        Ok(())
    }
}
