//! The import's publication in the source. Its comment records, as JSON, what the import has
//! changed there. So the source can be restored even if the copy is lost.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::sleep;

use crate::database::OWN_OID;
use crate::quote::literal;
use crate::side::Session;
use crate::table::{Table, Tracking};
use crate::{Import, ImportError, Result, slot};

pub(crate) const PREFIX: &str = "quorate_import_";
/// The application's statements queue behind a request for an exclusive lock, so it gives up soon.
const LOCK_WAIT_MS: u32 = 300;
const LOCK_PAUSE: Duration = Duration::from_secs(2);

/// A database has at most one import, since two would undo each other's changes.
pub(crate) struct Publication {
    /// Also the name of the slot.
    pub(crate) name: String,
}

impl Publication {
    /// It need not exist.
    pub(crate) async fn of(source: &mut Session) -> Result<Self> {
        let oid: u32 = source.value(&format!("SELECT {OWN_OID}")).await?;
        Ok(Self { name: format!("{PREFIX}{oid}") })
    }

    fn oid(&self) -> String {
        format!("(SELECT oid FROM pg_publication WHERE pubname = '{}')", self.name)
    }

    /// An expression for the comment.
    pub(crate) fn notes(&self) -> String {
        format!("coalesce(obj_description({}, 'pg_publication'), '{{}}')::jsonb", self.oid())
    }

    /// Sets a field of the comment to the value of an expression.
    pub(crate) async fn note(&self, source: &mut Session, key: &str, value: &str) -> Result<()> {
        let sql = format!("SELECT {} || jsonb_build_object('{key}', {value})", self.notes());
        let notes = literal(&source.value::<String>(&sql).await?);
        source.alter(&format!("COMMENT ON PUBLICATION {} IS {notes}", self.name)).await
    }

    /// Waits for a change of the comment that an interrupted command may still commit.
    pub(crate) async fn settle(&self, source: &mut Session) -> Result<()> {
        if self.owner(source).await?.is_some() {
            source
                .alter(&format!("BEGIN; COMMENT ON PUBLICATION {} IS ''; ROLLBACK", self.name))
                .await?;
        }
        Ok(())
    }

    /// The ID of the import that has created it.
    pub(crate) async fn owner(&self, source: &mut Session) -> Result<Option<String>> {
        let id: String = source.value(&format!("SELECT {}->>'import'", self.notes())).await?;
        Ok((!id.is_empty()).then_some(id))
    }

    /// Publishes the tables. PostgreSQL refuses to update a published table without a replica
    /// identity, so such a table gets one in the same transaction.
    pub(crate) async fn create(
        &self,
        import: &Import<'_>,
        id: &str,
        tables: &[Table],
    ) -> Result<()> {
        let (source, name) = (&mut import.source.open().await?, &self.name);
        if self.owner(source).await?.is_none() {
            // Version 18 also refuses updates if the identity has an unpublished column.
            let options = match source.major_version().await? {
                ..18 => "",
                _ => "WITH (publish_generated_columns = stored)",
            };
            source.alter(&format!("BEGIN; CREATE PUBLICATION {name} {options}")).await?;
            self.note(source, "import", &literal(id)).await?;
            source.query("COMMIT").await?;
        }
        for table in self.missing(source, tables).await? {
            let add = format!("ALTER PUBLICATION {name} ADD TABLE ONLY {}", table.name);
            if table.tracking == Tracking::Slot {
                source.alter(&add).await?;
                continue;
            }
            let identity = format!(
                "(SELECT ARRAY[relreplident::text, (SELECT i.relname::text FROM pg_index \
                   JOIN pg_class i ON i.oid = indexrelid WHERE indrelid = c.oid AND indisreplident)] \
                 FROM pg_class c WHERE oid = {})",
                table.oid
            );
            self.note(source, &table.oid.to_string(), &identity).await?;
            let sql = format!("ALTER TABLE ONLY {} REPLICA IDENTITY FULL; {add}", table.name);
            alter_gently(import, source, &table.name, &sql).await?;
        }
        Ok(())
    }

    /// The tables that should be published, but are not.
    pub(crate) async fn missing<'a>(
        &self,
        source: &mut Session,
        tables: &'a [Table],
    ) -> Result<Vec<&'a Table>> {
        // A table that has just been dropped is not missing.
        let sql = format!("SELECT oid FROM pg_class WHERE relkind = 'r' EXCEPT {}", self.members());
        let outsiders = BTreeSet::from_iter(source.column(&sql).await?);
        let followed = tables.iter().filter(|table| table.tracking != Tracking::AtSwitch);
        Ok(followed.filter(|table| outsiders.contains(&table.oid.to_string())).collect())
    }

    /// A query for the OIDs of its tables.
    pub(crate) fn members(&self) -> String {
        format!("SELECT prrelid FROM pg_publication_rel WHERE prpubid = {}", self.oid())
    }

    /// Fails if DDL has taken the identity of published tables. It first removes them from the
    /// publication, so that the application can update them again.
    pub(crate) async fn check_identities(&self, source: &mut Session) -> Result<()> {
        let sql = format!(
            "SELECT prrelid::regclass FROM pg_publication_rel JOIN pg_class c ON c.oid = prrelid \
             WHERE prpubid = {} AND CASE relreplident \
               WHEN 'f' THEN EXISTS (SELECT FROM pg_attribute \
                 WHERE attrelid = c.oid AND attgenerated = 'v') \
               ELSE NOT EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate \
                 AND (indisreplident OR indisprimary AND relreplident = 'd')) END",
            self.oid()
        );
        let tables = source.column(&sql).await?.join(", ");
        if tables.is_empty() {
            return Ok(());
        }
        source.alter(&format!("ALTER PUBLICATION {} DROP TABLE {tables}", self.name)).await?;
        Err(ImportError::SchemaChanged(format!("the replica identity of {tables} is gone")))
    }

    /// Each table that the import has given REPLICA IDENTITY FULL, with its own identity, and any
    /// publication of its updates.
    pub(crate) async fn replaced_identities(
        &self,
        source: &mut Session,
    ) -> Result<Vec<[String; 3]>> {
        let sql = format!(
            "SELECT c.oid::regclass, coalesce((SELECT format('USING INDEX %I', i.relname) \
                 FROM pg_class i WHERE i.relnamespace = n.oid AND i.relname = value->>1), \
               CASE value->>0 WHEN 'd' THEN 'DEFAULT' ELSE 'NOTHING' END), \
               (SELECT min(pubname::text) FROM pg_publication_tables JOIN pg_publication USING (pubname) \
                 WHERE schemaname = nspname AND tablename = c.relname AND (pubupdate OR pubdelete)) \
             FROM jsonb_each({}) JOIN pg_class c ON c.oid::text = key AND relreplident = 'f' \
             JOIN pg_namespace n ON n.oid = c.relnamespace",
            self.notes()
        );
        source.rows(&sql).await
    }

    /// Drops the slot, restores the replica identities, and drops the publication.
    pub(crate) async fn remove(&self, import: &Import<'_>) -> Result<()> {
        let (source, name) = (&mut import.source.open().await?, &self.name);
        // The import drops its slot first, so this publication was dropped by hand.
        if self.owner(source).await?.is_none() && slot::exists(import, name).await? {
            warn_of_full_identities(import, source).await?;
        }
        slot::remove(import, name).await?;
        if self.owner(source).await?.is_none() {
            return Ok(());
        }
        // A publication of inserts needs no identity. A publication of the user may by now.
        source.alter(&format!("ALTER PUBLICATION {name} SET (publish = 'insert')")).await?;
        for [table, identity, other] in self.replaced_identities(source).await? {
            let sql = format!("ALTER TABLE ONLY {table} REPLICA IDENTITY {identity}");
            if other.is_empty() {
                alter_gently(import, source, &table, &sql).await?;
            } else {
                import.report(format_args!(
                    "Warning: {table} keeps REPLICA IDENTITY FULL, because the publication {other} \
                     could block its updates otherwise. To undo that, run: {sql};"
                ));
            }
        }
        source.alter(&format!("DROP PUBLICATION {name}")).await
    }
}

async fn warn_of_full_identities(import: &Import<'_>, source: &mut Session) -> Result<()> {
    let sql = "SELECT oid::regclass::text FROM pg_class \
        WHERE relkind = 'r' AND relreplident = 'f' ORDER BY 1";
    let tables = source.column(sql).await?.join(", ");
    if !tables.is_empty() {
        import.report(format_args!(
            "Warning: the import's publication is gone, with its record of the replica identities. \
             These tables keep REPLICA IDENTITY FULL: {tables}. For each that did not have it \
             before, run ALTER TABLE ... REPLICA IDENTITY DEFAULT."
        ));
    }
    Ok(())
}

/// Runs DDL once the table is free. The first lock blocks no reader or writer, and so can wait
/// long enough for autovacuum to give way.
async fn alter_gently(
    import: &Import<'_>,
    source: &mut Session,
    table: &str,
    sql: &str,
) -> Result<()> {
    let sql = format!(
        "LOCK ONLY {table} IN SHARE UPDATE EXCLUSIVE MODE; \
         SET LOCAL lock_timeout = {LOCK_WAIT_MS}; {sql}"
    );
    loop {
        match source.alter(&sql).await {
            Err(error) if error.sqlstate() == Some("55P03") => {
                import.report(format_args!("Waiting for a transaction that uses {table}."));
                sleep(LOCK_PAUSE).await;
            }
            result => return result,
        }
    }
}
