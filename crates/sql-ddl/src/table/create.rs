//! CREATE TABLE, and CREATE TABLE AS.

use quorate_sql_bind::{Parameters, plan};
use quorate_sql_exec::Execution;
use quorate_sql_parser::Query;
use quorate_sql_parser::ddl::{CreateTable, CreateTableAs, NewName, ObjectKind, Parameter};
use quorate_sql_plan::Plan;
use quorate_sql_schema::{Storage, Table};
use quorate_sql_store::{Begun, Extent};
use quorate_sql_types::Result;

use super::{Contents, Editor, columns_of_query};
use crate::Context;
use crate::parameters::storage_options;

impl<'b> Context<'b> {
    pub(crate) async fn create_table(&mut self, create: &CreateTable) -> Result<()> {
        let Some(mut editor) = self.new_table(&create.name, &create.parameters).await? else {
            return Ok(());
        };
        create.columns.iter().try_for_each(|column| editor.define_column(column))?;
        editor.save();
        for (position, column) in create.columns.iter().enumerate() {
            editor.set_source(position, column.source.as_ref()).await?;
        }
        editor.add_constraints(&create.constraints).await?;
        editor.save();
        Ok(())
    }

    pub(crate) async fn create_table_as(
        &mut self,
        create: &CreateTableAs,
        tag: &mut String,
    ) -> Result<()> {
        let plan = self.begin_query(&create.query).await?;
        let Some(mut editor) = self.new_table(&create.name, &create.parameters).await? else {
            return Ok(());
        };
        if create.columns.len() > plan.columns.len() {
            return Err(error!(SYNTAX_ERROR, "too many column names were specified"));
        }
        for column in columns_of_query(&plan.columns, &create.columns)? {
            editor.push_column(column)?;
        }
        let table = editor.save();
        if create.with_data {
            let values = self.parameters.iter().map(|(_, value)| value.clone()).collect();
            let (mut execution, mut count) = (Execution::new(plan.into(), values), 0);
            while let Some(rows) = self.next_rows(&mut execution).await? {
                self.transaction.insert(&table, &rows).await?;
                count += rows.len();
            }
            *tag = format!("SELECT {count}");
        }
        Ok(())
    }

    /// Turns the statement into an ordinary one, which reads at the transaction's isolation level.
    async fn begin_query(&mut self, query: &Query) -> Result<Plan> {
        let types = Vec::from_iter(self.parameters.iter().map(|(ty, _)| Some(*ty)));
        loop {
            let version = self.catalog().version();
            let plan = self.bind(|scope| plan(query, scope, Parameters::Inferred(&types)))?;
            if plan.parameters.len() > types.len() {
                return Err(error!(
                    UNDEFINED_PARAMETER,
                    "there is no parameter ${}",
                    plan.parameters.len()
                ));
            }
            if self.transaction.begin_statement(&plan.relations, version, Extent::Part).await?
                == Begun::Ready
            {
                return Ok(plan);
            }
        }
    }

    /// `None` if the statement has nothing to do.
    async fn new_table(
        &mut self,
        new: &NewName,
        parameters: &[Parameter],
    ) -> Result<Option<Editor<'_, 'b>>> {
        let Some(schema) = self.place(new).await? else { return Ok(None) };
        let (oid, storage) =
            (self.transaction.new_oid().await?, self.transaction.new_storage().await?);
        let (name, options) =
            (new.name.name.clone(), storage_options(ObjectKind::Table, parameters)?);
        let table =
            Table { oid, schema, name, owner: self.user(), options, storage, ..Table::default() };
        Ok(Some(Editor { context: self, table, contents: Contents::Empty }))
    }
}
