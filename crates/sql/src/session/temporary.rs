//! The end of temporary tables: at a commit, by DISCARD, or after their session.

use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_sql_parser::Statement;
use quorate_sql_schema::{OnCommit, Schema, Table, oids};
use quorate_sql_types::{Result, quote_identifier};

use super::{Login, Session};
use crate::Service;

/// How often a node looks for the schemas that a crash or a failed cleanup has left.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(5);

impl Session {
    /// Applies ON COMMIT.
    pub(super) async fn end_temporary_tables(&mut self) -> Result<()> {
        let (Some(schema), Some(transaction)) =
            (self.environment.path.temporary, &self.transaction)
        else {
            return Ok(());
        };
        let catalog = Arc::clone(transaction.catalog());
        let with = |action| {
            let tables = catalog.relations_in(schema).filter_map(|it| catalog.table(it.oid()));
            Vec::from_iter(tables.filter(|table| table.on_commit == action))
        };
        let (dropped, emptied) = (with(OnCommit::Drop), with(OnCommit::DeleteRows));
        let has_rows = emptied.iter().any(|table| transaction.has_added_rows(table));
        if !dropped.is_empty() {
            self.run_own_ddl(&format!("DROP TABLE {} CASCADE", list(&dropped))).await?;
        }
        if has_rows {
            self.run_own_ddl(&format!("TRUNCATE {}", list(&emptied))).await?;
        }
        Ok(())
    }

    pub(super) async fn discard_temporary(&mut self) -> Result<()> {
        match self.environment.path.temporary {
            Some(_) => {
                self.run_own_ddl(&drop_schema(self.environment.connection.temporary_schema())).await
            }
            None => Ok(()),
        }
    }

    /// The session may have changed its role since it created the tables, so a superuser runs this.
    async fn run_own_ddl(&mut self, text: &str) -> Result<()> {
        let parsed = quorate_sql_parser::parse(text)?;
        let Statement::Ddl(ddl) = &parsed[0].statement else { unreachable!("{text} is DDL") };
        self.storage().set_user(oids::FIRST_ROLE);
        self.execute_ddl(ddl, None, &mut Vec::new()).await.map(drop)
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let service = &self.environment.service;
        if let Some(schema) =
            self.environment.path.temporary.and_then(|it| self.environment.catalog.schema(it))
        {
            service
                .store
                .node()
                .runtime()
                .spawn(Box::pin(remove(Arc::clone(service), Arc::clone(schema))));
        }
    }
}

/// Ends with the service.
pub(crate) async fn remove_abandoned_schemas(service: Weak<Service>) {
    while let Some(service) = service.upgrade() {
        for schema in service.store.abandoned_schemas() {
            remove(Arc::clone(&service), schema).await;
        }
        let pause = service.sleep(CLEANUP_INTERVAL);
        drop(service);
        pause.await;
    }
}

/// After a failure, the next cleanup tries again.
async fn remove(service: Arc<Service>, schema: Arc<Schema>) {
    let catalog = service.store.catalog();
    if let Some(database) = schema.database.and_then(|oid| catalog.database(oid))
        && let Some(role) = catalog.role(oids::FIRST_ROLE)
        && let login = (Login { database: database.name.clone(), ..Login::new(&role.name) })
        && let Ok(mut session) = Session::open_as(&service, role, login).await
    {
        let _ = session.query(&drop_schema(&schema.name)).await;
    }
}

fn drop_schema(name: &str) -> String {
    format!("DROP SCHEMA IF EXISTS {} CASCADE", quote_identifier(name))
}

fn list(tables: &[&Arc<Table>]) -> String {
    Vec::from_iter(tables.iter().map(|it| format!("pg_temp.{}", quote_identifier(&it.name))))
        .join(", ")
}
