//! CREATE TABLE, and CREATE TABLE AS.

use std::sync::Arc;

use quorate_sql_bind::{Parameters, Scope, can_wait_for_run, outline, plan};
use quorate_sql_exec::Execution;
use quorate_sql_parser::Query;
use quorate_sql_parser::ddl::{
    self, CreateTable, CreateTableAs, NewName, Parameter, Persistence, Rule, TableElement,
    TableQuery,
};
use quorate_sql_plan::{Plan, PlanContext};
use quorate_sql_schema::{CatalogVersion, OnCommit, Storage, Table};
use quorate_sql_store::{Begun, Extent, PlanLocks};
use quorate_sql_types::{Result, SqlError, Value};

use super::partition::check_partitioned;
use super::{Contents, Editor, columns_of_query};
use crate::parameters::{Holder, storage_options};
use crate::{Context, Profile};

type Planner = fn(&Query, &Scope<'_>, Parameters<'_>, &dyn PlanContext) -> Result<Plan>;

impl<'b> Context<'b> {
    pub(crate) async fn create_table(&mut self, create: &CreateTable) -> Result<()> {
        let Some(mut editor) =
            self.new_table(&create.name, &create.parameters, create.on_commit).await?
        else {
            return Ok(());
        };
        if let Some(of) = &create.partition_of {
            return Box::pin(editor.create_partition(create, of)).await;
        }
        let (mut sources, mut models) = (Vec::new(), Vec::new());
        for element in &create.elements {
            match element {
                TableElement::Column(column) => {
                    editor.define_column(column).await?;
                    sources.push(column.source.clone());
                }
                TableElement::Like(name, included) => {
                    models.push(editor.copy_columns(name, included, &mut sources).await?);
                }
            }
        }
        editor.save();
        for (position, source) in sources.iter().enumerate() {
            editor.set_source(position, source.as_ref()).await?;
        }
        if let Some(key) = &create.partition_by {
            Box::pin(editor.define_partition_key(key)).await?;
        }
        // A foreign key can reference a key that LIKE copies.
        let (references, others): (Vec<_>, Vec<_>) = create
            .constraints
            .iter()
            .cloned()
            .partition(|it| matches!(it.rule, Rule::Reference(_)));
        editor.add_constraints(&others).await?;
        for model in models {
            Box::pin(editor.copy_rest(model)).await?;
        }
        editor.add_constraints(&references).await?;
        check_partitioned(&editor.save())
    }

    pub(crate) async fn create_table_as(
        &mut self,
        create: &CreateTableAs,
        tag: &mut String,
    ) -> Result<()> {
        let (TableQuery::Written(query) | TableQuery::Resolved(query)) = &create.query else {
            return Err(SqlError::internal("the session has not resolved EXECUTE"));
        };
        // A constant that fails matters only if the query runs.
        let (plan, runnable) = match self.begin_query(query).await {
            Err(error) if can_wait_for_run(&error) => {
                let planner: Planner =
                    |query, scope, parameters, _| outline(query, scope, parameters);
                (self.begin_query_with(query, planner).await?, Err(error))
            }
            planned => (planned?, Ok(())),
        };
        let Some(mut editor) =
            self.new_table(&create.name, &create.parameters, create.on_commit).await?
        else {
            return Ok(());
        };
        if create.columns.len() > plan.columns.len() {
            return Err(error!(SYNTAX_ERROR, "too many column names were specified"));
        }
        for column in columns_of_query(&plan.columns, &create.columns)? {
            editor.push_column(column).await?;
        }
        let table = editor.save();
        if create.with_data {
            runnable?;
            let values = self.arguments(&plan)?;
            let count = self.insert_all(&table, plan.into(), values).await?;
            *tag = format!("SELECT {count}");
        } else if matches!(create.query, TableQuery::Resolved(_)) {
            // PostgreSQL starts a prepared query even for no data.
            *tag = "SELECT 0".into();
        }
        Ok(())
    }

    /// Returns the number of rows.
    pub(super) async fn insert_all(
        &mut self,
        table: &Arc<Table>,
        plan: Arc<Plan>,
        arguments: Vec<Value>,
    ) -> Result<usize> {
        let mut source = match self.profile {
            Some(_) => Execution::analyzed(Arc::clone(&plan), arguments),
            None => Execution::new(Arc::clone(&plan), arguments),
        };
        self.transaction.mark_in_use(table.oid);
        if !plan.calls_routines && !plan.writes {
            self.transaction.permit_gathering(&plan.relations);
        }
        let mut count = 0;
        while let Some(rows) = self.next_rows(&mut source).await? {
            self.transaction.insert(table, &rows).await?;
            count += rows.len();
        }
        self.transaction.write_gathered().await?;
        if let Some(profile) = self.profile {
            profile.get_or_init(|| Profile { plan, measured: source.into_measured() });
        }
        Ok(count)
    }

    /// Locks the relations of a plan, and the partitions that it is sure to scan.
    pub(super) async fn begin_plan(
        &mut self,
        plan: &Plan,
        planned: CatalogVersion,
    ) -> Result<Begun> {
        let mut begun = self
            .transaction
            .begin_statement(&plan.relations, planned, Extent::Part, PlanLocks::Needed)
            .await?;
        for used in &plan.leaf_uses {
            if begun == Begun::Ready {
                begun = self.transaction.lock_leaves(used.fixed(), used.mode).await?;
            }
        }
        Ok(begun)
    }

    /// Turns the statement into an ordinary one, which reads at the transaction's isolation level.
    pub(super) async fn begin_query(&mut self, query: &Query) -> Result<Plan> {
        self.begin_query_with(query, plan).await
    }

    async fn begin_query_with(&mut self, query: &Query, planner: Planner) -> Result<Plan> {
        let types = Vec::from_iter(self.parameters.iter().map(|(ty, _)| Some(*ty)));
        let parameters = self.variables.map_or(Parameters::Inferred(&types), Parameters::Variables);
        loop {
            let version = self.catalog().version();
            let plan = self.plan(|scope, facts| planner(query, scope, parameters, facts)).await?;
            if self.variables.is_none() && plan.parameters.len() > types.len() {
                return Err(error!(
                    UNDEFINED_PARAMETER,
                    "there is no parameter ${}",
                    plan.parameters.len()
                ));
            }
            // A type that changes during this wait brings a new version, and so a new plan.
            for column in &*plan.columns {
                self.keep_type(column.ty).await?;
            }
            if self.begin_plan(&plan, version).await? == Begun::Ready {
                return self.host.check_plan(&plan).map(|()| plan);
            }
        }
    }

    /// `None` if the statement has nothing to do.
    pub(super) async fn new_table(
        &mut self,
        new: &NewName,
        parameters: &[Parameter],
        on_commit: Option<ddl::OnCommit>,
    ) -> Result<Option<Editor<'_, 'b>>> {
        let Some(schema) = self.place(new).await? else { return Ok(None) };
        let on_commit = match on_commit {
            Some(_) if !self.catalog().is_temporary(schema) => {
                return Err(error!(
                    INVALID_TABLE_DEFINITION,
                    "ON COMMIT can only be used on temporary tables"
                ));
            }
            None | Some(ddl::OnCommit::PreserveRows) => OnCommit::Preserve,
            Some(ddl::OnCommit::DeleteRows) => OnCommit::DeleteRows,
            Some(ddl::OnCommit::Drop) => OnCommit::Drop,
        };
        let (oid, storage) =
            (self.transaction.new_oid().await?, self.transaction.new_storage().await?);
        let (name, options) = (new.name.name.clone(), storage_options(Holder::Table, parameters)?);
        let table = Table {
            oid,
            schema,
            name,
            owner: self.user(),
            options,
            storage,
            on_commit,
            known_recoveries: self.transaction.storable_recoveries(),
            is_unlogged: new.persistence == Persistence::Unlogged,
            ..Table::default()
        };
        self.check_table_rule(&table)?;
        Ok(Some(Editor { context: self, table, contents: Contents::Empty }))
    }
}
