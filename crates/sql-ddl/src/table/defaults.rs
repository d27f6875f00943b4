//! Where the values of a column come from: defaults, sequences and expressions.

use quorate_sql_bind::{Described, Purpose, resolve_type};
use quorate_sql_parser::ast::ExprKind;
use quorate_sql_parser::ddl::{DropPart, IdentityChange, SequenceOptions, ValueSource};
use quorate_sql_parser::{Expr, Sourced};
use quorate_sql_schema::{
    Address, Binding, Column, ColumnRef, Generated, Generation, Identity, Relation, Sequence,
    StoredSql,
};
use quorate_sql_types::{Result, SqlError, Type, Typmod, quote_literal, split_identifiers};

use super::{Editor, bind_table_expression, position_of};
use crate::errors::vanished;
use crate::names::{generate_relation_name, reserve_relation_name};
use crate::sequence::{alter_sequence, blank_sequence, define_sequence};

impl Editor<'_, '_> {
    pub(crate) async fn change_source(
        &mut self,
        name: &str,
        source: Option<&ValueSource>,
    ) -> Result<()> {
        let position = position_of(&self.table, name)?;
        let column = &self.table.columns[position];
        let subject = format!("column \"{name}\" of relation \"{}\"", self.table.name);
        let adds_identity = matches!(source, Some(ValueSource::Identity(_)));
        let obstacle = match column {
            Column { identity: Some(_), .. } if adds_identity => "is already an identity column",
            Column { identity: Some(_), .. } => {
                return Err(error!(SYNTAX_ERROR, "{subject} is an identity column"));
            }
            Column { generation: Some(_), .. } if adds_identity => "already has a default value",
            Column { generation: Some(_), .. } => {
                return Err(error!(SYNTAX_ERROR, "{subject} is a generated column"));
            }
            Column { not_null: None, .. } if adds_identity => {
                "needs NOT NULL to become an identity column"
            }
            _ if adds_identity && !column.has_no_nulls() => "has a NOT VALID not-null constraint",
            Column { default: Some(_), .. } if adds_identity => "already has a default value",
            _ => return self.set_source(position, source).await,
        };
        Err(error!(OBJECT_NOT_IN_PREREQUISITE_STATE, "{subject} {obstacle}"))
    }

    fn check_no_generation_reads(&self, position: usize) -> Result<()> {
        let Column { id, name, .. } = &self.table.columns[position];
        // An earlier column of the same statement may read this one.
        if self
            .table
            .columns
            .iter()
            .flat_map(|column| &column.generation)
            .any(|generation| generation.columns.contains(id))
        {
            return Err(error!(
                INVALID_OBJECT_DEFINITION,
                "a generated column cannot read \"{name}\", which is also generated"
            ));
        }
        Ok(())
    }

    pub(super) async fn set_source(
        &mut self,
        position: usize,
        source: Option<&ValueSource>,
    ) -> Result<()> {
        self.table.columns[position].default = match source {
            None => None,
            Some(ValueSource::Default(default)) if self.is_bare_null(&default.tree, position) => {
                None
            }
            Some(ValueSource::Generated { is_virtual: true, .. })
                if self.table.columns[position].ty.is_domain() =>
            {
                return Err(SqlError::unsupported("a virtual generated column of a domain"));
            }
            Some(ValueSource::Default(default)) => {
                let column = &self.table.columns[position];
                Some(
                    bind_table_expression(
                        &mut self.statement.writer,
                        self.statement.host,
                        &self.table,
                        default,
                        Purpose::Default(column),
                    )
                    .await?
                    .sql,
                )
            }
            Some(ValueSource::Generated { expression, is_virtual }) => {
                let purpose = Purpose::Generated(&self.table.columns[position]);
                let described = bind_table_expression(
                    &mut self.statement.writer,
                    self.statement.host,
                    &self.table,
                    expression,
                    purpose,
                )
                .await?;
                if *is_virtual {
                    self.check_virtual_routines(&described.sql)?;
                    check_virtual_casts(&described)?;
                }
                self.check_no_generation_reads(position)?;
                self.table.columns[position].generation = Some(Generation {
                    expression: described.sql,
                    columns: described.columns,
                    is_virtual: *is_virtual,
                });
                None
            }
            Some(ValueSource::Serial) => {
                let sequence = self.add_sequence(position, &SequenceOptions::default()).await?;
                let visible = self.statement.lookup().visible_name(&sequence);
                let name = split_identifiers(&visible, '.').expect("the parts have their quotes");
                Some(StoredSql {
                    text: format!("nextval({}::regclass)", quote_literal(&visible)),
                    bindings: vec![Binding { name, oid: sequence.oid(), ..Binding::default() }],
                    ..StoredSql::default()
                })
            }
            Some(ValueSource::Identity(identity)) => {
                let sequence = self.add_sequence(position, &identity.options).await?.oid();
                let generated =
                    if identity.is_always { Generated::Always } else { Generated::ByDefault };
                self.table.columns[position].identity = Some(Identity { generated, sequence });
                None
            }
        };
        Ok(())
    }

    fn check_virtual_routines(&self, expression: &StoredSql) -> Result<()> {
        if self.statement.catalog().names_routine(expression) {
            return Err(error!(
                FEATURE_NOT_SUPPORTED,
                "generation expression uses user-defined function"
            )
            .with_hint("Declare the column as STORED."));
        }
        Ok(())
    }

    /// PostgreSQL stores no default that is only NULL. It stores a NULL that still needs a cast or a
    /// check of its length, and a NULL that overrides the default of a domain.
    fn is_bare_null(&self, default: &Expr, position: usize) -> bool {
        let Column { ty, typmod, .. } = self.table.columns[position];
        let is_own_null = match &default.kind {
            ExprKind::Cast(operand, name) if operand.kind == ExprKind::Null => {
                self.statement.bind(|scope| resolve_type(name, scope)) == Ok((ty, typmod))
            }
            other => *other == ExprKind::Null,
        };
        is_own_null && !ty.is_domain() && (typmod == Typmod::NONE || ty == Type::INTERVAL)
    }

    /// The error for a column that is not of this kind.
    fn wrong_column_kind(&self, column: &str, kind: &str) -> SqlError {
        error!(
            OBJECT_NOT_IN_PREREQUISITE_STATE,
            "column \"{column}\" of relation \"{}\" is not {kind} column", self.table.name
        )
    }

    fn skip_wrong_column_kind(&mut self, part: &DropPart, kind: &str) -> Result<()> {
        let error = self.wrong_column_kind(&part.name, kind);
        if !part.if_exists {
            return Err(error);
        }
        self.statement.notices.notify(format!("{}, skipping", error.message));
        Ok(())
    }

    pub(crate) async fn change_identity(&mut self, change: &IdentityChange) -> Result<()> {
        let position = position_of(&self.table, &change.column)?;
        let Some(identity) = &mut self.table.columns[position].identity else {
            return Err(self.wrong_column_kind(&change.column, "an identity"));
        };
        if let Some(is_always) = change.is_always {
            identity.generated = if is_always { Generated::Always } else { Generated::ByDefault };
        }
        match self.statement.locks().lock_access_exclusive(identity.sequence).await? {
            Some(Relation::Sequence(sequence)) => {
                alter_sequence(
                    &mut self.statement.writer,
                    self.statement.host,
                    &sequence,
                    &change.options,
                )
                .await
            }
            _ => Err(vanished(identity.sequence)),
        }
    }

    pub(crate) async fn drop_identity(&mut self, part: &DropPart) -> Result<()> {
        let position = position_of(&self.table, &part.name)?;
        let Some(identity) = self.table.columns[position].identity.take() else {
            return self.skip_wrong_column_kind(part, "an identity");
        };
        self.drop_part(Address::of(identity.sequence), part.behavior).await
    }

    pub(crate) async fn change_expression(
        &mut self,
        column: &str,
        new: &Sourced<Expr>,
    ) -> Result<()> {
        let position = position_of(&self.table, column)?;
        let Some(Generation { is_virtual, .. }) = self.table.columns[position].generation else {
            return Err(self.wrong_column_kind(column, "a generated"));
        };
        self.set_source(
            position,
            Some(&ValueSource::Generated { expression: new.clone().into(), is_virtual }),
        )
        .await?;
        let table = self.save();
        let changed = [table.columns[position].id];
        self.rewrite(&table, &[], &changed).await?;
        self.revalidate_checks(&changed).await?;
        self.revalidate_foreign_keys(&changed, &changed).await
    }

    pub(crate) fn drop_expression(&mut self, part: &DropPart) -> Result<()> {
        let position = position_of(&self.table, &part.name)?;
        match self.table.columns[position].generation.take() {
            None => self.skip_wrong_column_kind(part, "a generated"),
            Some(Generation { is_virtual: true, .. }) => {
                Err(SqlError::unsupported("DROP EXPRESSION for a virtual generated column"))
            }
            Some(_) => Ok(()),
        }
    }

    async fn add_sequence(
        &mut self,
        position: usize,
        options: &SequenceOptions,
    ) -> Result<Relation> {
        let table = &self.table;
        let column = &table.columns[position];
        check_identity_type(column.ty)?;
        let name = match &options.name {
            None => {
                generate_relation_name(self.statement.locks(), table, &column.name, "seq").await?
            }
            Some(name)
                if self
                    .statement
                    .lookup()
                    .stated_schema(name)?
                    .is_some_and(|schema| schema.oid != table.schema) =>
            {
                return Err(SqlError::unsupported("an identity's sequence in another schema"));
            }
            Some(name) => reserve_relation_name(self.statement.locks(), table.schema, &name.name)
                .await
                .map(|()| name.name.clone())?,
        };
        let blank = blank_sequence(&mut self.statement.writer, table.schema, name).await?;
        let owned_by = Some(ColumnRef { table: table.oid, column: column.id });
        let sequence = Sequence {
            owner: table.owner,
            ty: column.ty,
            owned_by,
            is_unlogged: table.is_unlogged,
            ..blank
        };
        define_sequence(&mut self.statement.writer, self.statement.host, sequence, None, options)
            .await?;
        Ok(self.statement.catalog().relation(blank.oid).expect("it was just stored").clone())
    }
}

pub(super) fn check_identity_type(ty: Type) -> Result<()> {
    match ty.is_integer() {
        true => Ok(()),
        false => Err(SqlError::invalid_parameter(
            "identity column type must be smallint, integer, or bigint",
        )),
    }
}

/// A virtual column is stored too, so it could not follow its reader's settings, or a renamed label.
pub(super) fn check_virtual_casts(described: &Described) -> Result<()> {
    if !described.has_stable_cast {
        return Ok(());
    }
    Err(SqlError::unsupported("a virtual generated column with a cast whose result can change")
        .with_hint("Declare the column as STORED."))
}
