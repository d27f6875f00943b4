//! PRIMARY KEY, UNIQUE and EXCLUDE.

use quorate_sql_parser::ddl::{Constraint, IndexDefinition, KeyPart, Uniqueness};
use quorate_sql_schema::{Index, IndexColumn, IndexKind, Relation};
use quorate_sql_types::Result;
use quorate_sql_types::key::Order;

use super::constraint::{Key, check_unused, deferral};
use super::{Contents, Editor};
use crate::errors::wrong_kind;
use crate::names::reserve_relation_name;
use crate::removal::check_unneeded;

impl Editor<'_, '_> {
    pub(super) fn check_room_for(&self, uniqueness: Uniqueness) -> Result<()> {
        if uniqueness == Uniqueness::Primary
            && self.table.indexes.iter().any(|index| index.kind == IndexKind::Primary)
        {
            let table = &self.table.name;
            return Err(error!(
                INVALID_TABLE_DEFINITION,
                "multiple primary keys for table \"{table}\" are not allowed"
            ));
        }
        Ok(())
    }

    pub(super) fn check_key(&self, key: &IndexDefinition) -> Result<()> {
        self.check_room_for(key.uniqueness)?;
        let kind = if key.uniqueness == Uniqueness::Primary { "primary key" } else { "unique" };
        for (place, column) in key.columns.iter().enumerate() {
            let KeyPart::Column(name) = &column.part else { continue };
            if self.table.position(name).is_none() {
                return Err(error!(
                    UNDEFINED_COLUMN,
                    "column \"{name}\" named in key does not exist"
                ));
            }
            if column.exclusion.is_none() && key.columns[..place].contains(column) {
                return Err(error!(
                    DUPLICATE_COLUMN,
                    "column \"{name}\" appears twice in {kind} constraint"
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn add_key(&mut self, key: &Key<'_>) -> Result<()> {
        let mut index = self.new_index(key.name, key.definition, "key").await?;
        check_unused(&self.table, &index.name)?;
        index.constraint = Some(self.statement.writer.new_oid().await?);
        self.install_key(Index { deferral: key.deferral, ..index }).await
    }

    pub(super) async fn install_key(&mut self, index: Index) -> Result<()> {
        let old = self.save();
        let mut required = Vec::new();
        for position in Vec::from_iter(index.positions()) {
            if index.kind == IndexKind::Primary {
                self.check_fit_for_primary_key(position)?;
            }
            if index.kind == IndexKind::Primary && self.add_not_null(None, position).await? {
                required.push(position);
            }
        }
        if !index.is_primary() {
            self.validate_not_null(&required).await?;
            return self.add_secondary(index).await;
        }
        self.table.indexes.insert(0, Index { storage: old.storage, ..index });
        self.save();
        if self.contents == Contents::Stored { self.rewrite(&old, &[], &[]).await } else { Ok(()) }
    }

    pub(crate) async fn drop_primary_key(&mut self) -> Result<()> {
        let old = self.save();
        self.table.indexes.retain(|index| !index.is_primary());
        self.rewrite(&old, &[], &[]).await
    }

    /// USING INDEX.
    pub(super) async fn adopt_index(
        &mut self,
        new: &Constraint,
        uniqueness: Uniqueness,
        name: &str,
    ) -> Result<()> {
        let place =
            self.adoptable(name, uniqueness).map_err(|error| error.with_position(new.position))?;
        self.check_room_for(uniqueness)?;
        let mut index =
            Index { deferral: deferral(new.deferral), ..self.table.indexes[place].clone() };
        if let Some(new) = new.name.as_ref().filter(|new| *new != name) {
            let command = "ALTER TABLE / ADD CONSTRAINT USING INDEX";
            self.statement
                .notices
                .notify(format!("{command} will rename index \"{name}\" to \"{new}\""));
            reserve_relation_name(self.statement.locks(), self.table.schema, new).await?;
            index.name.clone_from(new);
        }
        check_unused(&self.table, &index.name)?;
        index.constraint = Some(self.statement.writer.new_oid().await?);
        if uniqueness == Uniqueness::Primary {
            index.kind = IndexKind::Primary;
        }
        if index.deferral.is_deferrable() {
            check_unneeded(self.statement.lookup(), self.address_of(&index))?;
        } else if !index.is_primary() {
            self.table.indexes[place] = index;
            return Ok(());
        }
        // Primary and deferrable keys are stored in other ways.
        self.table.indexes.remove(place);
        self.install_key(index).await
    }

    fn adoptable(&self, name: &str, uniqueness: Uniqueness) -> Result<usize> {
        if self.contents == Contents::Empty {
            return Err(error!(FEATURE_NOT_SUPPORTED, "USING INDEX is only for ALTER TABLE"));
        }
        let unfit =
            |problem: &str| error!(OBJECT_NOT_IN_PREREQUISITE_STATE, "index \"{name}\" {problem}");
        let place = match self.statement.catalog().relation_named(self.table.schema, name) {
            Some(Relation::Index(table, place)) if table.oid == self.table.oid => *place,
            Some(Relation::Index(..)) => {
                return Err(unfit(&format!("does not belong to table \"{}\"", self.table.name)));
            }
            Some(other) => return Err(wrong_kind(other, "index")),
            None => return Err(error!(UNDEFINED_OBJECT, "index \"{name}\" does not exist")),
        };
        let index = &self.table.indexes[place];
        let is_plain = |column: &IndexColumn| {
            column.order == Order::ASC && column.class.is_none() && column.collation.is_none()
        };
        if index.constraint.is_some() {
            Err(unfit("already belongs to a constraint"))
        } else if !index.is_key() || !index.columns.iter().all(is_plain) {
            Err(error!(WRONG_OBJECT_TYPE, "cannot create a constraint using index \"{name}\"")
                .with_detail(
                    "It must be unique, and have only plain columns in their default order.",
                ))
        } else if uniqueness == Uniqueness::Primary && index.kind == IndexKind::UniqueWithNulls {
            Err(error!(
                INVALID_TABLE_DEFINITION,
                "an index with NULLS NOT DISTINCT cannot become a primary key"
            ))
        } else {
            Ok(place)
        }
    }
}
