//! Composite types.

use quorate_sql_parser::QualifiedName;
use quorate_sql_parser::ddl::{AttributeChange, ColumnDefinition, DropPart};
use quorate_sql_schema::{Column, ColumnRef, Composite, Object, Relation};
use quorate_sql_store::FormatLevel;
use quorate_sql_types::{Oid, Result, Type};

use crate::Context;
use crate::context::vanished;
use crate::removal::Removal;
use crate::table::{append_column, check_column_type};

/// A descriptor on its way to the catalog. The transaction has locked or created the type.
struct CompositeEditor<'a, 'b> {
    context: &'a mut Context<'b>,
    composite: Composite,
}

impl Context<'_> {
    pub(crate) async fn create_composite(
        &mut self,
        name: &QualifiedName,
        attributes: &[ColumnDefinition],
    ) -> Result<()> {
        self.transaction.require_level(FormatLevel::TWO, "a composite type").await?;
        let (schema, name) = (self.place_type(name).await?, name.name.clone());
        self.reserve(schema, &name).await?;
        let (oid, owner) = (self.transaction.new_oid().await?, self.user());
        let composite = Composite { oid, schema, name, owner, columns: Vec::new(), last_column: 0 };
        let mut editor = CompositeEditor { context: self, composite };
        for attribute in attributes {
            editor.add(attribute).await?;
        }
        editor.save();
        Ok(())
    }

    pub(super) async fn change_attributes(
        &mut self,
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
            let Some(Relation::Composite(present)) = self.catalog().relation(oid) else {
                return Err(vanished(oid));
            };
            let (composite, former) = (Composite::clone(present), self.columns_of([oid]));
            let mut editor = CompositeEditor { context: self, composite };
            match change {
                AttributeChange::Drop(part) => editor.drop(part).await?,
                AttributeChange::SetType(new) => {
                    editor.set_type(new).await?;
                    Box::pin(self.follow_retyped_field(oid)).await?;
                }
                AttributeChange::Add(new) => {
                    editor.add(new).await?;
                    editor.save();
                    self.reshape_stored_values(former).await?;
                }
            }
        }
        Ok(())
    }
}

impl CompositeEditor<'_, '_> {
    fn save(self) {
        self.context.transaction.put(Object::Composite(self.composite.into()));
    }

    fn position_of(&self, name: &str) -> Result<usize> {
        let Composite { name: relation, columns, .. } = &self.composite;
        columns.iter().position(|column| column.name == name).ok_or_else(|| {
            error!(UNDEFINED_COLUMN, "column \"{name}\" of relation \"{relation}\" does not exist")
        })
    }

    async fn typed(&mut self, column: Column, definition: &ColumnDefinition) -> Result<Column> {
        let column =
            self.context.typed_column(column, &definition.ty, definition.collation.as_ref())?;
        check_column_type(&column)?;
        self.context.use_collation(column.collation).await?;
        self.context.use_type(column.ty, self.composite.oid).await.map(|()| column)
    }

    async fn add(&mut self, definition: &ColumnDefinition) -> Result<()> {
        self.composite.last_column += 1;
        let untyped = Column::new(self.composite.last_column, &definition.name, Type::UNKNOWN);
        let column = self.typed(untyped, definition).await?;
        append_column(&mut self.composite.columns, column)
    }

    async fn drop(self, part: &DropPart) -> Result<()> {
        let column = match self.position_of(&part.name) {
            Err(error) if part.if_exists => return self.context.skip(error),
            position => self.composite.columns[position?].id,
        };
        let target = ColumnRef { table: self.composite.oid, column };
        Removal::new(self.context).run(&[target.into()], part.behavior).await
    }

    async fn set_type(mut self, definition: &ColumnDefinition) -> Result<()> {
        let (position, oid) = (self.position_of(&definition.name)?, self.composite.oid);
        let old = self.composite.columns[position].clone();
        self.context.check_unstored(oid)?;
        self.context.check_unread(oid, &old)?;
        self.composite.columns[position] = self.typed(old, definition).await?;
        self.save();
        Ok(())
    }
}
