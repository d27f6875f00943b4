//! Who may open an object.
//!
//! Any role can import any snapshot of the kept history, and the grants in it may be long revoked. So the
//! [rule for reading history](crate::PastRights) applies: every list of grants that the object has had since
//! must let the role read, with all the groups that the role has had since.

use quorate_range_placement::Span;
use quorate_range_txn as txn;
use quorate_sql_schema::LargeObjectTable::Metadata;
use quorate_sql_schema::{Acl, Privileges, Securable};
use quorate_sql_types::{Oid, Result, SqlError, SqlState};

use super::{LargeObject, LargeObjects, decode, key_of};

impl LargeObjects<'_> {
    /// The object is as the transaction sees it.
    pub(super) async fn check_privileges(
        &mut self,
        object: &LargeObject,
        needed: Privileges,
    ) -> Result<()> {
        if self.transaction.access.shared.catalog().is_superuser(self.user)
            && self.transaction.catalog().is_superuser(self.user)
        {
            return Ok(());
        }
        // A past catalog lacks the roles that later grants name.
        if self.transaction.reads_past() {
            return Err(SqlError::unsupported("reading a past large object without SUPERUSER"));
        }
        if !self.holds(object, needed) {
            return Err(denied(object.oid));
        }
        if self.transaction.reads_history() {
            Box::pin(self.check_history(object)).await?;
        }
        Ok(())
    }

    fn holds(&self, object: &LargeObject, needed: Privileges) -> bool {
        let rights = self.transaction.catalog().rights(self.user, self.database);
        rights.is_superuser() || rights.granted(&object.grants()).contains(needed)
    }

    /// The commit that removes an object can also have revoked rights, which no version shows. So only its
    /// owner may still read it. A parallel dump relies on that much.
    async fn check_history(&mut self, object: &LargeObject) -> Result<()> {
        let hidden = self.schema_for(object.oid).await?;
        let table = hidden.table(Metadata);
        let mut checked = object.grants();
        let mut owner = object.owner;
        self.check_past_grants(object.oid, table.oid, &checked).await?;

        let since = self.keys().snapshot().await;
        let since = self.explained(since)?;
        let now = self.transaction.access.shared.node.timestamp().await;
        let now = self.explained(now.map_err(txn::Error::from))?;
        let spans = vec![Span::of_key(&key_of(table, object.oid, None))];
        let mut pages =
            self.transaction.access.shared.node.transactions().changes(spans, since, now);
        loop {
            let page = pages.next_page().await;
            let Some(changes) = self.explained(page)? else { return Ok(()) };
            for change in changes {
                let grants = match change.new {
                    Some(stored) => {
                        let version = self.object_in(&decode(&stored)?).await?;
                        owner = version.owner;
                        version.grants()
                    }
                    None => Acl::initial(Securable::LargeObject, owner),
                };
                // Most changes only write bytes.
                if grants != checked {
                    self.check_past_grants(object.oid, table.oid, &grants).await?;
                    checked = grants;
                }
            }
        }
    }

    async fn check_past_grants(&mut self, object: Oid, table: Oid, grants: &Acl) -> Result<()> {
        let (user, database) = (self.user, self.database);
        if self.transaction.permits_past_large_object(user, database, table, grants).await? {
            return Ok(());
        }
        Err(denied(object)
            .with_hint("To read the past, a role must have had its rights ever since."))
    }
}

fn denied(object: Oid) -> SqlError {
    let message = format!("permission denied for large object {object}");
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}
