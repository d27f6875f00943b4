//! Creates the hidden schema, and adds roles to its list.
//!
//! Both happen in a transaction of their own. Otherwise the first writer would make all others wait for
//! its commit. If the writer then rolls back, empty tables or a needless entry remain. The entry can even
//! name a role that was never committed, which does no harm, since no role gets its OID again.

use std::sync::Arc;

use quorate_range_txn::Isolation;
use quorate_sql_schema::{
    LargeObjectSchema, LargeObjectTable, Object, Schema, TableLock, Wait, oids,
};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::{LargeObjects, damaged, missing};
use crate::{Claim, Position, SqlTransaction, errors};

/// The roles that the large objects of a database have ever named. Every node keeps them in memory.
const ROLES_MAX: usize = 100_000;

impl LargeObjects<'_> {
    /// The schema in which this object would be. Only the current catalog can prove that there is none.
    pub(super) async fn schema_for(&mut self, object: Oid) -> Result<LargeObjectSchema> {
        if self.hidden.is_none() {
            self.confirm().await?;
        }
        self.hidden.clone().ok_or_else(|| missing(object))
    }

    async fn confirm(&mut self) -> Result<()> {
        self.transaction.confirm_catalog().await?;
        self.hidden = LargeObjectSchema::of(self.transaction.catalog(), self.database);
        Ok(())
    }

    /// Comes before each change.
    pub(super) async fn begin_writing(&mut self, hidden: &LargeObjectSchema) -> Result<()> {
        let metadata = hidden.table(LargeObjectTable::Metadata);
        // The caller passes on what it reads before the commit.
        self.transaction.answer_before_commit().await?;
        self.transaction.access.free_reserved_rows();
        self.keys().free_spare_locks();
        self.transaction.lock_object(metadata.oid, TableLock::RowExclusive, Wait::Block).await?;
        self.transaction.written.entry(metadata.storage).or_default();
        Ok(())
    }

    /// The role at a place of the list. A row can be newer than the cached catalog.
    pub(super) async fn role_at(&mut self, place: i64) -> Result<Oid> {
        let find = |hidden: &Option<LargeObjectSchema>| {
            hidden.as_ref()?.schema.named_roles.get(usize::try_from(place).ok()?).copied()
        };
        if find(&self.hidden).is_none() {
            self.confirm().await?;
        }
        find(&self.hidden).ok_or_else(damaged)
    }

    /// Returns a schema that lists these roles, and keeps them until the transaction ends.
    pub(super) async fn schema_naming(&mut self, roles: &[Oid]) -> Result<LargeObjectSchema> {
        let lists_all = |hidden: &LargeObjectSchema| {
            roles.iter().all(|role| hidden.schema.named_roles.contains(role))
        };
        if !self.hidden.as_ref().is_some_and(lists_all) {
            Box::pin(self.list_roles(roles)).await?;
        }
        let hidden = self.hidden.clone().filter(lists_all).ok_or_else(damaged)?;
        self.begin_writing(&hidden).await?;
        self.check_roles(roles).map(|()| hidden)
    }

    fn check_roles(&self, roles: &[Oid]) -> Result<()> {
        let catalog = self.transaction.catalog();
        let is_dropped = |role: &&Oid| **role != oids::PUBLIC && catalog.role(**role).is_none();
        roles.iter().find(is_dropped).map_or(Ok(()), |role| {
            let message = format!("role {role} was concurrently dropped");
            Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message))
        })
    }

    async fn list_roles(&mut self, roles: &[Oid]) -> Result<()> {
        if self.database == oids::TEMPLATE {
            return Err(SqlError::unsupported("a large object in template1"));
        }
        // DROP ROLE must not read the list before it has these roles.
        self.transaction.depend_on(roles).await?;
        self.check_roles(roles)?;

        let access = &self.transaction.access;
        let (shared, isolation) = (Arc::clone(&access.shared), Isolation::ReadCommitted);
        let mut side = SqlTransaction::new(shared, &access.share, isolation, oids::FIRST_ROLE);
        side.set_lock_timeout_ms(access.inner.lock_timeout_ms());
        extend_schema(&mut side, self.database, roles).await?;
        side.commit().await.map_err(|error| match error.code {
            // The client's transaction has not committed, whatever became of this one.
            SqlState::STATEMENT_COMPLETION_UNKNOWN => {
                let detail = "The preparation for large objects got no answer.".to_owned();
                errors::not_serializable("a failover", detail)
            }
            _ => error,
        })?;
        self.confirm().await
    }
}

async fn extend_schema(side: &mut SqlTransaction, database: Oid, roles: &[Oid]) -> Result<()> {
    side.begin_ddl().await?;
    side.depend_on(&[database]).await?;
    side.claim(&[Claim::NameIn(database, LargeObjectSchema::NAME)]).await?;
    if side.catalog().database(database).is_none() {
        return Err(SqlError::new(SqlState::INVALID_CATALOG_NAME, "the database was dropped"));
    }
    let mut schema = match LargeObjectSchema::of(side.catalog(), database) {
        Some(hidden) => Arc::unwrap_or_clone(hidden.schema),
        None => create_relations(side, database).await?,
    };
    let listed_count = schema.named_roles.len();
    for role in roles {
        if !schema.named_roles.contains(role) {
            schema.named_roles.push(*role);
        }
    }
    if schema.named_roles.len() > ROLES_MAX {
        let message = format!("the large objects of a database can name at most {ROLES_MAX} roles");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    if schema.named_roles.len() > listed_count {
        put(side, Object::Schema(schema.into()));
    }
    side.end_statement().await
}

/// Returns their schema, which the caller must store.
async fn create_relations(side: &mut SqlTransaction, database: Oid) -> Result<Schema> {
    let schema = side.new_oid().await?;
    for table in LargeObjectTable::ALL {
        let new_oids = [side.new_oid().await?, side.new_oid().await?, side.new_oid().await?];
        let table = table.define(schema, new_oids, side.new_storage().await?);
        put(side, Object::Table(table.into()));
    }
    let mut counter =
        LargeObjectSchema::define_counter(schema, side.new_oid().await?, Default::default());
    counter.storage = side.new_counter(Position { value: counter.start, is_called: false }).await?;
    put(side, Object::Sequence(counter.into()));
    Ok(Schema::new(schema, Some(database), LargeObjectSchema::NAME, oids::FIRST_ROLE))
}

/// Unlike `SqlTransaction::put`, this grants no default privileges.
fn put(side: &mut SqlTransaction, object: Object) {
    side.draft.change(object.id(), Some(object), &side.access.shared);
}
