//! CREATE TABLE, and CREATE TABLE AS.

use quorate_sql_bind::{Parameters, Scope, can_wait_for_run, outline, plan};
use quorate_sql_parser::Query;
use quorate_sql_parser::ddl::{
    self, CreateTable, CreateTableAs, NewName, Parameter, Persistence, Rule, TableElement,
    TableQuery,
};
use quorate_sql_plan::{Plan, PlanContext};
use quorate_sql_schema::{OnCommit, Table};
use quorate_sql_types::{Result, SqlError};

use super::partition::check_partitioned;
use super::{Contents, Editor, columns_of_query};
use crate::names::reserve_new_relation;
use crate::parameters::{Holder, storage_options};
use crate::parts::Statement;
use crate::placement::check_table_rule;
use crate::planning::{ResultTypes, begin_plan, plan_arguments};

type Planner = fn(&Query, &Scope<'_>, Parameters<'_>, &dyn PlanContext) -> Result<Plan>;

pub(crate) async fn create_table(
    statement: &mut Statement<'_>,
    create: &CreateTable,
) -> Result<()> {
    let Some(mut editor) =
        new_table(statement, &create.name, &create.parameters, create.on_commit).await?
    else {
        return Ok(());
    };
    if let Some(of) = &create.partition_of {
        return Box::pin(editor.create_partition(create, of)).await;
    }
    let mut sources = Vec::new();
    let mut models = Vec::new();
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
        .partition(|constraint| matches!(constraint.rule, Rule::Reference(_)));
    editor.add_constraints(&others).await?;
    for model in models {
        Box::pin(editor.copy_rest(model)).await?;
    }
    editor.add_constraints(&references).await?;
    check_partitioned(&editor.save())
}

pub(crate) async fn create_table_as(
    statement: &mut Statement<'_>,
    create: &CreateTableAs,
    tag: &mut String,
) -> Result<()> {
    let (TableQuery::Written(query) | TableQuery::Resolved(query)) = &create.query else {
        return Err(SqlError::internal("the session has not resolved EXECUTE"));
    };
    // A constant that fails matters only if the query runs.
    let (plan, runnable) = match begin_query(statement, query).await {
        Err(error) if can_wait_for_run(&error) => {
            let planner: Planner = |query, scope, parameters, _| outline(query, scope, parameters);
            (begin_query_with(statement, query, planner).await?, Err(error))
        }
        planned => (planned?, Ok(())),
    };
    let Some(mut editor) =
        new_table(statement, &create.name, &create.parameters, create.on_commit).await?
    else {
        return Ok(());
    };
    if create.columns.len() > plan.columns.len() {
        return Err(error!(SYNTAX_ERROR, "there are more column names than columns"));
    }
    for column in columns_of_query(&plan.columns, &create.columns)? {
        editor.push_column(column).await?;
    }
    let table = editor.save();
    if create.with_data {
        runnable?;
        let values = plan_arguments(statement.lookup(), statement.host, &statement.inputs, &plan)?;
        let profile = statement.inputs.profile;
        let count = statement.executor().insert_all(&table, plan.into(), values, profile).await?;
        *tag = format!("SELECT {count}");
    } else if matches!(create.query, TableQuery::Resolved(_)) {
        // PostgreSQL starts a prepared query even for no data.
        *tag = "SELECT 0".into();
    }
    Ok(())
}

/// Begins a query that the client has written, with the parameters of its statement.
pub(super) async fn begin_query(statement: &mut Statement<'_>, query: &Query) -> Result<Plan> {
    begin_query_with(statement, query, plan).await
}

async fn begin_query_with(
    statement: &mut Statement<'_>,
    query: &Query,
    planner: Planner,
) -> Result<Plan> {
    let types = Vec::from_iter(statement.inputs.parameters.iter().map(|(ty, _)| Some(*ty)));
    let parameters =
        statement.inputs.variables.map_or(Parameters::Inferred(&types), Parameters::Variables);
    let has_variables = statement.inputs.variables.is_some();
    begin_plan(statement, ResultTypes::Keep, |scope, facts| {
        let plan = planner(query, scope, parameters, facts)?;
        let count = plan.parameters.len();
        if !has_variables && count > types.len() {
            return Err(error!(UNDEFINED_PARAMETER, "there is no parameter ${count}"));
        }
        Ok(plan)
    })
    .await
}

/// `None` if the statement has nothing to do.
pub(super) async fn new_table<'a, 'b>(
    statement: &'a mut Statement<'b>,
    new: &NewName,
    parameters: &[Parameter],
    on_commit: Option<ddl::OnCommit>,
) -> Result<Option<Editor<'a, 'b>>> {
    let Some(schema) =
        reserve_new_relation(&mut statement.writer, &mut statement.notices, new).await?
    else {
        return Ok(None);
    };
    let on_commit = match on_commit {
        Some(_) if !statement.catalog().is_temporary(schema) => {
            return Err(error!(INVALID_TABLE_DEFINITION, "ON COMMIT needs a temporary table"));
        }
        None | Some(ddl::OnCommit::PreserveRows) => OnCommit::Preserve,
        Some(ddl::OnCommit::DeleteRows) => OnCommit::DeleteRows,
        Some(ddl::OnCommit::Drop) => OnCommit::Drop,
    };
    let oid = statement.writer.new_oid().await?;
    let storage = statement.writer.new_storage().await?;
    let name = new.name.name.clone();
    let options = storage_options(Holder::Table, parameters)?;
    let table = Table {
        oid,
        schema,
        name,
        owner: statement.user(),
        options,
        storage,
        on_commit,
        known_recoveries: statement.writer.recoveries(),
        is_unlogged: new.persistence == Persistence::Unlogged,
        ..Table::default()
    };
    check_table_rule(&mut statement.writer, &mut statement.notices, &table)?;
    Ok(Some(Editor { statement, table, contents: Contents::Empty }))
}
