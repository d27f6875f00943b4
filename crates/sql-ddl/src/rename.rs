//! RENAME and SET SCHEMA. Descriptors and stored SQL name objects by number, so nothing else changes.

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
        self.transaction.put(match relation {
            Relation::Table(table) | Relation::Index(table, _) => Object::Table(table),
            Relation::View(view) => Object::View(view),
            Relation::Sequence(sequence) => Object::Sequence(sequence),
            Relation::Virtual(_) => unreachable!("DDL opens no built-in table"),
        });
    }

    /// The role must be able to create objects in the schema.
    pub(crate) fn check_creator(&self, role: Oid, schema: Oid) -> Result<()> {
        if self.catalog().is_temporary(schema) {
            return Ok(());
        }
        self.catalog().rights(role, self.database).require(schema, Privileges::CREATE)
    }

    pub(crate) async fn rename_relation(
        &mut self,
        mut relation: Relation,
        name: &str,
    ) -> Result<()> {
        self.check_creator(self.user(), relation.schema())?;
        self.reserve(relation.schema(), name).await?;
        match &mut relation {
            Relation::Table(table) => Arc::make_mut(table).name = name.into(),
            Relation::View(view) => Arc::make_mut(view).name = name.into(),
            Relation::Sequence(sequence) => Arc::make_mut(sequence).name = name.into(),
            Relation::Index(table, place) => {
                if table.indexes[*place].constraint.is_some() {
                    check_unused(table, name)?;
                }
                Arc::make_mut(table).indexes[*place].name = name.into();
            }
            Relation::Virtual(_) => {}
        }
        self.put_relation(relation);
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
        let mut moved = vec![relation];
        moved.extend(parts.into_iter().map(|it| Relation::Sequence(it.into())));
        for mut relation in moved {
            self.reserve(target.oid, relation.name()).await?;
            match &mut relation {
                Relation::Table(table) => {
                    for index in &table.indexes {
                        self.reserve(target.oid, &index.name).await?;
                    }
                    Arc::make_mut(table).schema = target.oid;
                }
                Relation::View(view) => Arc::make_mut(view).schema = target.oid,
                Relation::Sequence(sequence) => Arc::make_mut(sequence).schema = target.oid,
                Relation::Index(..) | Relation::Virtual(_) => {}
            }
            self.put_relation(relation);
        }
        Ok(())
    }
}
