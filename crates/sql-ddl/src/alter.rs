//! ALTER TABLE, ALTER VIEW and ALTER SEQUENCE.

use quorate_sql_parser::ddl::{Action, AlterRelation, ObjectKind, RoleName};
use quorate_sql_schema::{Object, Relation, Sequence, Table, TableLock, View, Wait};
use quorate_sql_types::{Result, SqlError};

use crate::Context;
use crate::context::{vanished, wrong_kind};
use crate::table::{Contents, Editor};

impl Context<'_> {
    pub(crate) async fn alter_relation(&mut self, alter: &AlterRelation) -> Result<()> {
        let mode = match alter.actions[..] {
            [Action::SetOptions(_)] => TableLock::ShareRowExclusive,
            _ => TableLock::AccessExclusive,
        };
        let relation = match self.open(&alter.name, mode, Wait::Block).await {
            Err(error) if alter.if_exists => return self.skip(error),
            result => result?,
        };
        if alter.kind != ObjectKind::Table && alter.kind.noun() != relation.noun() {
            return Err(wrong_kind(&relation, alter.kind.noun()));
        }
        // As in PostgreSQL, the order of the text counts only among actions of one kind.
        let mut actions = Vec::from_iter(&alter.actions);
        actions.sort_by_key(|action| match action {
            Action::DropColumn(_) | Action::DropConstraint(_) | Action::DropNotNull(_) => 0,
            Action::SetSource(_, None) => 0,
            Action::AddColumn(_) => 1,
            Action::AddConstraint(_) => 2,
            Action::SetSource(..) | Action::SetOwner(_) | Action::SetOptions(_) => 3,
        });
        let oid = relation.oid();
        for action in actions {
            match (self.catalog().relation(oid).cloned().ok_or_else(|| vanished(oid))?, action) {
                (relation, Action::SetOwner(owner)) => self.give_relation(relation, owner).await?,
                (Relation::Sequence(it), Action::SetOptions(options)) => {
                    self.alter_sequence(&it, options).await?;
                }
                (Relation::Table(table), _) => {
                    Box::pin(self.alter_table(Table::clone(&table), action)).await?;
                }
                (Relation::View(_), Action::SetSource(..)) => {
                    return Err(SqlError::unsupported("a default for a column of a view"));
                }
                (other, _) => return Err(wrong_kind(&other, "table")),
            }
        }
        Ok(())
    }

    async fn alter_table(&mut self, table: Table, action: &Action) -> Result<()> {
        let mut editor = Editor { context: self, table, contents: Contents::Stored };
        match action {
            Action::AddColumn(add) => editor.add_column(add).await?,
            Action::AddConstraint(constraint) => {
                editor.add_constraints(std::slice::from_ref(constraint)).await?;
            }
            Action::DropColumn(part) => editor.drop_column(part).await?,
            Action::DropConstraint(part) => editor.drop_constraint(part).await?,
            Action::DropNotNull(column) => editor.drop_not_null(column)?,
            Action::SetSource(column, source) => {
                editor.change_source(column, source.as_ref()).await?;
            }
            Action::SetOwner(_) | Action::SetOptions(_) => unreachable!("the caller handles these"),
        }
        editor.save();
        Ok(())
    }

    async fn give_relation(&mut self, relation: Relation, owner: &RoleName) -> Result<()> {
        let owner = self.new_owner(owner).await?.oid;
        let object = match relation {
            _ if relation.owner() == owner => return Ok(()),
            Relation::Table(table) => {
                for sequence in self.seize_sequences_of(table.oid).await? {
                    self.transaction.put(Object::Sequence(Sequence { owner, ..sequence }.into()));
                }
                Object::Table(Table { owner, ..Table::clone(&table) }.into())
            }
            Relation::View(view) => Object::View(View { owner, ..View::clone(&view) }.into()),
            Relation::Sequence(sequence) if sequence.owned_by.is_none() => {
                Object::Sequence(Sequence { owner, ..Sequence::clone(&sequence) }.into())
            }
            part => {
                let (noun, name) = (part.noun(), part.name());
                return Err(error!(
                    FEATURE_NOT_SUPPORTED,
                    "cannot change owner of {noun} \"{name}\""
                )
                .with_hint("Change the owner of its table instead."));
            }
        };
        self.transaction.put(object);
        Ok(())
    }
}
