//! Composite types.

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{AttributeChange, ColumnDefinition, DropPart};
use quorate_sql_schema::{Column, ColumnRef, Composite, Object, Relation};
use quorate_sql_types::{Oid, Result, Type};

use super::stored_values::{
    check_unstored, columns_of, follow_retyped_field, reshape_stored_values,
};
use super::{reserve_new_type, use_type};
use crate::collation::use_collation;
use crate::errors::vanished;
use crate::names::reserve_relation_name;
use crate::parts::Statement;
use crate::removal::Removal;
use crate::table::column::typed_column;
use crate::table::retype::check_column_unused;
use crate::table::{append_column, check_column_type};

/// A descriptor on its way to the catalog. The transaction has locked or created the type.
struct CompositeEditor<'a, 'b> {
    statement: &'a mut Statement<'b>,
    composite: Composite,
}

pub(crate) async fn create_composite(
    statement: &mut Statement<'_>,
    name: &QualifiedName,
    attributes: &[ColumnDefinition],
) -> Result<()> {
    let schema = reserve_new_type(&mut statement.writer, name).await?;
    let name = name.name.clone();
    reserve_relation_name(statement.locks(), schema, &name).await?;
    let oid = statement.writer.new_oid().await?;
    let owner = statement.user();
    let composite = Composite { oid, schema, name, owner, columns: Vec::new(), last_column: 0 };
    let mut editor = CompositeEditor { statement, composite };
    for attribute in attributes {
        editor.add(attribute).await?;
    }
    editor.save();
    Ok(())
}

pub(super) async fn change_attributes(
    statement: &mut Statement<'_>,
    oid: Oid,
    changes: &[AttributeChange],
) -> Result<()> {
    // The same passes as in ALTER TABLE.
    let mut changes = Vec::from_iter(changes);
    changes.sort_by_key(|change| match change {
        AttributeChange::Drop(_) => 0,
        AttributeChange::SetType(_) => 1,
        AttributeChange::Add(_) => 2,
    });
    for change in changes {
        let Some(Relation::Composite(present)) = statement.catalog().relation(oid) else {
            return Err(vanished(oid));
        };
        let composite = Composite::clone(present);
        let former = columns_of(statement.catalog(), [oid]);
        let mut editor = CompositeEditor { statement, composite };
        match change {
            AttributeChange::Drop(part) => editor.drop(part).await?,
            AttributeChange::SetType(new) => {
                editor.set_type(new).await?;
                Box::pin(follow_retyped_field(statement, oid)).await?;
            }
            AttributeChange::Add(new) => {
                editor.add(new).await?;
                editor.save();
                reshape_stored_values(statement, former).await?;
            }
        }
    }
    Ok(())
}

impl CompositeEditor<'_, '_> {
    fn save(self) {
        self.statement.writer.put(Object::Composite(self.composite.into()));
    }

    fn position_of(&self, name: &str) -> Result<usize> {
        let Composite { name: relation, columns, .. } = &self.composite;
        columns.iter().position(|column| column.name == name).ok_or_else(|| {
            error!(UNDEFINED_COLUMN, "column \"{name}\" of relation \"{relation}\" does not exist")
        })
    }

    async fn typed(&mut self, column: Column, definition: &ColumnDefinition) -> Result<Column> {
        let column = typed_column(
            self.statement.lookup(),
            self.statement.host,
            column,
            &definition.ty,
            definition.collation.as_ref(),
        )?;
        check_column_type(&column)?;
        use_collation(&mut self.statement.writer, column.collation).await?;
        use_type(&mut self.statement.writer, column.ty, self.composite.oid).await.map(|()| column)
    }

    async fn add(&mut self, definition: &ColumnDefinition) -> Result<()> {
        self.composite.last_column += 1;
        let untyped = Column::new(self.composite.last_column, &definition.name, Type::UNKNOWN);
        let column = self.typed(untyped, definition).await?;
        append_column(&mut self.composite.columns, column)
    }

    async fn drop(self, part: &DropPart) -> Result<()> {
        let column = match self.position_of(&part.name) {
            Err(error) if part.if_exists => return self.statement.notices.skip(error),
            position => self.composite.columns[position?].id,
        };
        let target = ColumnRef { table: self.composite.oid, column };
        Removal::new(self.statement).run(&[target.into()], part.behavior).await
    }

    async fn set_type(mut self, definition: &ColumnDefinition) -> Result<()> {
        let position = self.position_of(&definition.name)?;
        let oid = self.composite.oid;
        let old = self.composite.columns[position].clone();
        check_unstored(self.statement.catalog(), oid)?;
        check_column_unused(self.statement.lookup(), oid, &old)?;
        self.composite.columns[position] = self.typed(old, definition).await?;
        self.save();
        Ok(())
    }
}
