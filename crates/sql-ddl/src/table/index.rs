//! CREATE INDEX, and the way between the definition of an index and its descriptor.

use quorate_sql_bind::{Described, Purpose, resolve_collation};
use quorate_sql_exec::Host;
use quorate_sql_parser::ast::ExprKind;
use quorate_sql_parser::ddl::{CreateIndex, IndexDefinition, KeyColumn, KeyPart, Uniqueness};
use quorate_sql_schema::{
    DeclaredMethod, Index, IndexColumn, IndexKind, IndexMethod, KeyExpression, KeySource, Table,
    TableLock,
};
use quorate_sql_store::Claim;
use quorate_sql_types::key::Order;
use quorate_sql_types::{Category, CollationId, Result, SqlError, SqlState};

use super::classes::{check_dimensions, method_of, set_class};
use super::column::derived_collation;
use super::exclusion::{check_method, exclusion_operator, without_schema};
use super::partition::index::copy_index_to_partitions;
use super::{Contents, Editor, reparse_stored};
use crate::collation::{name_of_collation, use_collation};
use crate::names::{column_list, generate_relation_name, reserve_relation_name};
use crate::parameters::{Holder, check_graph_size, parameters_of, storage_options};
use crate::parts::{Lookup, Statement};

pub(super) const KEY_COLUMNS_MAX: usize = 32;

pub(crate) async fn create_index(
    statement: &mut Statement<'_>,
    create: &CreateIndex,
) -> Result<()> {
    let oid = statement.locks().open_table(&create.table, TableLock::Share).await?.oid;
    statement.executor().check_no_events(oid, "CREATE INDEX").await?;
    // That lock admits another CREATE INDEX, which changes the same descriptor.
    statement.locks().claim(&[Claim::Definition(oid)]).await?;
    statement.writer.remove_unfinished_indexes(oid).await?;
    let mut editor = Editor::new(statement, oid)?;
    let Some(index @ Index { oid: new, .. }) = editor.requested_index(create).await? else {
        return Ok(());
    };
    editor.add_secondary(index).await?;
    Box::pin(copy_index_to_partitions(statement, oid, new, create.reach)).await
}

/// What would create this index again.
pub(super) fn definition_of(
    lookup: Lookup<'_>,
    host: &dyn Host,
    table: &Table,
    index: &Index,
) -> Result<IndexDefinition> {
    let columns = index.columns.iter().map(|column| {
        let part = match column.expression() {
            Some(expression) => KeyPart::Expression(reparse_stored(
                lookup,
                host,
                table,
                &expression.sql,
                Purpose::IndexKey,
            )?),
            None => KeyPart::Column(column.name(table).into()),
        };
        let order = Some(column.order).filter(|order| *order != Order::ASC);
        Ok(KeyColumn {
            part,
            collation: column
                .collation
                .map(|id| name_of_collation(lookup.catalog(), id))
                .transpose()?,
            class: column.class.clone(),
            class_parameters: parameters_of(&column.class_options),
            order,
            exclusion: column.exclusion.map(|operator| operator.symbol().into()),
        })
    });
    let predicate = index
        .predicate
        .as_ref()
        .map(|sql| reparse_stored(lookup, host, table, sql, Purpose::IndexPredicate));
    Ok(IndexDefinition {
        uniqueness: match index.kind {
            IndexKind::Plain if index.says_nulls_not_distinct => Uniqueness::NoneNotDistinct,
            IndexKind::Plain => Uniqueness::None,
            IndexKind::Unique => Uniqueness::NullsDistinct,
            IndexKind::UniqueWithNulls => Uniqueness::NullsNotDistinct,
            IndexKind::Primary => Uniqueness::Primary,
        },
        columns: columns.collect::<Result<_>>()?,
        included: index
            .included
            .iter()
            .map(|position| table.columns[*position].name.clone())
            .collect(),
        method: Some(index.declared_method().name().into()),
        predicate: predicate.transpose()?,
        parameters: parameters_of(&index.options),
    })
}

impl Editor<'_, '_> {
    /// `None` if the statement has nothing to do.
    pub(super) async fn requested_index(&mut self, create: &CreateIndex) -> Result<Option<Index>> {
        self.statement.lookup().check_creator(self.statement.user(), self.table.schema)?;
        match self.new_index(create.name.as_deref(), &create.definition, "idx").await {
            Err(error) if create.if_not_exists && error.code == SqlState::DUPLICATE_TABLE => {
                self.statement.notices.skip(error).map(|()| None)
            }
            index => index.map(Some),
        }
    }

    pub(super) async fn add_secondary(&mut self, index: Index) -> Result<()> {
        let oid = index.oid;
        self.table.indexes.push(index);
        self.build_index(self.table.indexes.len() - 1).await?;
        if self.contents == Contents::Empty || self.statement.writer.is_rehearsal() {
            return Ok(());
        }
        Box::pin(self.statement.enforcer().check_routine_key(self.table.oid, oid)).await
    }

    /// Checks a definition, and reserves its name. The result still needs a storage.
    pub(super) async fn new_index(
        &mut self,
        name: Option<&str>,
        definition: &IndexDefinition,
        label: &str,
    ) -> Result<Index> {
        let index = Box::pin(self.define_index(Index::default(), definition)).await?;
        self.name_index(name, index, label).await
    }

    /// Gives an index its OID, and reserves its name.
    pub(super) async fn name_index(
        &mut self,
        name: Option<&str>,
        index: Index,
        label: &str,
    ) -> Result<Index> {
        let table = &self.table;
        let label = if index.is_exclusion() { "excl" } else { label };
        let name = match name {
            Some(name) => reserve_relation_name(self.statement.locks(), table.schema, name)
                .await
                .map(|()| name.to_owned())?,
            None if index.kind == IndexKind::Primary => {
                generate_relation_name(self.statement.locks(), table, "", "pkey").await?
            }
            None => {
                let mut names = Vec::from_iter(index.columns.iter().map(|key| key.name(table)));
                names.extend(index.included.iter().map(|position| &*table.columns[*position].name));
                generate_relation_name(self.statement.locks(), table, &column_list(&names), label)
                    .await?
            }
        };
        Ok(Index { oid: self.statement.writer.new_oid().await?, name, is_readable: true, ..index })
    }

    /// Replaces all of an index that a definition states.
    pub(super) async fn define_index(
        &mut self,
        mut index: Index,
        definition: &IndexDefinition,
    ) -> Result<Index> {
        if definition.columns.len() + definition.included.len() > KEY_COLUMNS_MAX {
            return Err(error!(
                TOO_MANY_COLUMNS,
                "cannot use more than {KEY_COLUMNS_MAX} columns in an index"
            ));
        }
        let method = method_of(self.statement.writer.lookup(), definition)?;
        index.says_nulls_not_distinct = definition.uniqueness == Uniqueness::NoneNotDistinct;
        index.kind = match definition.uniqueness {
            Uniqueness::None | Uniqueness::NoneNotDistinct => IndexKind::Plain,
            Uniqueness::NullsDistinct => IndexKind::Unique,
            Uniqueness::NullsNotDistinct => IndexKind::UniqueWithNulls,
            Uniqueness::Primary => IndexKind::Primary,
        };
        index.columns.clear();
        for written in &definition.columns {
            if written.exclusion.is_some() {
                check_method(method)?;
            }
            let column = self.key_column(written, method).await?;
            let operator =
                |symbol| exclusion_operator(symbol, &column, &index.columns, &self.table, method);
            let symbol = written.exclusion.as_deref().map(|qualified| {
                without_schema(self.statement.lookup(), qualified, column.ty(&self.table))
            });
            let exclusion = symbol.map(operator).transpose()?;
            index.columns.push(IndexColumn { exclusion, ..column });
        }
        index.method = method.built_as(&index.columns, &self.table);
        index.included = definition
            .included
            .iter()
            .map(|name| find(&self.table, name))
            .collect::<Result<_>>()?;
        if let Some(predicate) = &definition.predicate {
            index.predicate =
                Some(self.bind_expression(predicate, Purpose::IndexPredicate).await?.sql);
        }
        index.reads = index.stored_sql().flat_map(|sql| &sql.row).map(|column| column.id).collect();
        index.reads.sort_unstable();
        index.reads.dedup();
        index.options = storage_options(Holder::Index(method), &definition.parameters)?;
        if index.method == IndexMethod::Vector {
            check_dimensions(&index.columns[0], &self.table)?;
            check_graph_size(&index.options)?;
        }
        // PostgreSQL could not restore a dump with such an index.
        let is_virtual = |position: usize| {
            self.table.columns[position]
                .generation
                .as_ref()
                .is_some_and(|generation| generation.is_virtual)
        };
        if (0..self.table.columns.len())
            .any(|position| is_virtual(position) && index.names(&self.table, position))
        {
            return Err(SqlError::unsupported("an index on a virtual generated column"));
        }
        Ok(index)
    }

    pub(super) async fn key_column(
        &mut self,
        written: &KeyColumn,
        method: DeclaredMethod,
    ) -> Result<IndexColumn> {
        let (source, outermost) = self.key_source(written).await?;
        let order = written.order.unwrap_or(Order::ASC);
        let mut column = IndexColumn { source, ..IndexColumn::new(0, order) };
        let ty = column.ty(&self.table);
        let own = column.declared_collation(&self.table).unwrap_or(CollationId::of_type(ty));
        let chosen = written
            .collation
            .as_ref()
            .map(|name| self.statement.bind(|scope| resolve_collation(name, ty, scope)));
        column.collation = chosen.transpose()?.or(outermost).filter(|id| *id != own);
        use_collation(&mut self.statement.writer, column.collation).await?;
        set_class(&mut self.statement.writer, &mut column, &self.table, method, written).await?;
        Ok(column)
    }

    /// Also returns the collation of an expression that ends with COLLATE, which belongs to the key.
    async fn key_source(
        &mut self,
        written: &KeyColumn,
    ) -> Result<(KeySource, Option<CollationId>)> {
        let source = match &written.part {
            KeyPart::Column(name) => {
                return Ok((KeySource::Column(find(&self.table, name)?), None));
            }
            KeyPart::Expression(source) => source,
        };
        let Described { sql, ty, typmod, collation, name, position, .. } =
            self.bind_expression(source, Purpose::IndexKey).await?;
        if ty.category() == Category::Pseudo {
            return Err(error!(INVALID_TABLE_DEFINITION, "column \"{name}\" has pseudo-type {ty}"));
        }
        let mut collation = match derived_collation(collation, "index expression") {
            Err(_) if written.collation.is_some() => None,
            derived => derived?,
        };
        let outermost = matches!(source.tree.kind, ExprKind::Collate(..))
            .then(|| collation.take().unwrap_or(CollationId::of_type(ty)));
        Ok(match position.filter(|position| self.table.columns[*position].ty == ty) {
            Some(position) => (KeySource::Column(position), outermost),
            None => {
                let expression =
                    KeyExpression { sql, ty, typmod, name, collation, statistics_target: None };
                (KeySource::Expression(expression.into()), outermost)
            }
        })
    }
}

fn find(table: &Table, name: &str) -> Result<usize> {
    table.position(name).ok_or_else(|| error!(UNDEFINED_COLUMN, "column \"{name}\" does not exist"))
}
