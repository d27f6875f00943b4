//! Stops the writers of the source.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::database::{OWN_OID, READ_ONLY};
use crate::publication::Publication;
use crate::quote::list;
use crate::side::{APPLICATION, Session};
use crate::{Import, ImportError, Result};

/// The time for open transactions to end by themselves.
const GRACE: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(10);
const IS_SUPERUSER: &str = "current_setting('is_superuser')::bool";

/// The sessions of other clients, without the readers of slots.
fn clients() -> String {
    format!(
        "pg_stat_activity a JOIN pg_roles r ON r.oid = usesysid WHERE datname = current_database() \
         AND application_name <> '{APPLICATION}' \
         AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = a.pid)"
    )
}

/// Fails before the pause if the user cannot end the sessions.
pub(crate) async fn check_rights(source: &mut Session) -> Result<()> {
    let sql = format!(
        "SELECT DISTINCT rolname FROM {} AND NOT rolsuper AND NOT pg_has_role(r.oid, 'USAGE') \
         AND NOT pg_has_role('pg_signal_backend', 'USAGE')",
        clients()
    );
    match list(source.column(&sql).await?).as_str() {
        "" => Ok(()),
        users => Err(ImportError::Refused(format!(
            "cannot end the sessions of {users} in PostgreSQL: stop them, or grant \
             pg_signal_backend to the import's user"
        ))),
    }
}

/// Makes new sessions read-only, and ends the old ones. Some drivers override that default, so it
/// also refuses the logins of other users. A connection limit of 0 would lock out any import but a
/// superuser's. The others take CONNECT from all who have it from the owner, and keep it themselves.
pub(crate) async fn raise(source: &mut Session, publication: &Publication) -> Result<()> {
    let grants = "aclexplode(coalesce(datacl, acldefault('d', datdba))) \
        LEFT JOIN pg_roles r ON r.oid = grantee WHERE privilege_type = 'CONNECT' AND grantor = datdba";
    let before = format!(
        "(SELECT jsonb_build_object('limit', datconnlimit, 'read_only', ( \
           SELECT split_part(setting, '=', 2) FROM pg_db_role_setting, unnest(setconfig) setting \
           WHERE setdatabase = d.oid AND setrole = 0 AND setting ^@ '{READ_ONLY}='), \
           'revoked', ARRAY(SELECT coalesce(rolname, 'public') FROM {grants} AND NOT {IS_SUPERUSER} \
             AND NOT is_grantable AND rolname IS DISTINCT FROM session_user), \
           'granted', ARRAY(SELECT session_user WHERE NOT {IS_SUPERUSER} \
             EXCEPT SELECT rolname FROM {grants})) \
         FROM pg_database d WHERE oid = {OWN_OID})"
    );
    let name: String = source.value("BEGIN; SELECT quote_ident(current_database())").await?;
    publication.note(source, "fence", &before).await?;
    if source.holds(IS_SUPERUSER).await? {
        source.query(&format!("ALTER DATABASE {name} CONNECTION LIMIT 0")).await?;
    }
    let logins = format!(
        "SELECT concat({}, {}) FROM (SELECT {}->'fence' AS fence) notes",
        connect_statements("GRANT", "TO", "granted"),
        connect_statements("REVOKE", "FROM", "revoked"),
        publication.notes()
    );
    let logins: String = source.value(&logins).await?;
    source.query(&format!("ALTER DATABASE {name} SET {READ_ONLY} = on{logins}; COMMIT")).await?;
    // The second round finds the sessions that were logging in during the commit.
    end_sessions(source, GRACE).await?;
    end_sessions(source, Duration::ZERO).await
}

/// An expression for the statements that change CONNECT for a list of roles in the note `fence`.
fn connect_statements(verb: &str, preposition: &str, roles: &str) -> String {
    format!(
        "(SELECT string_agg(format('; {verb} CONNECT ON DATABASE %I {preposition} %I', \
           current_database(), name), '') FROM jsonb_array_elements_text(fence->'{roles}') name \
         WHERE name = 'public' OR name IN (SELECT rolname FROM pg_roles))"
    )
}

async fn end_sessions(source: &mut Session, grace: Duration) -> Result<()> {
    // A managed service has superusers of its own, whose sessions its customers cannot end.
    let clients = format!("{} AND ({IS_SUPERUSER} OR NOT rolsuper)", clients());
    let old = list(source.column(&format!("SELECT pid FROM {clients}")).await?);
    let deadline = Instant::now() + grace;
    loop {
        let is_late = Instant::now() >= deadline;
        let sql = format!(
            "SELECT CASE WHEN backend_xid IS NULL OR {is_late} THEN pg_terminate_backend(pid) END \
             FROM {clients} AND pid = ANY ('{{{old}}}')"
        );
        if source.column(&sql).await?.is_empty() {
            return Ok(());
        }
        sleep(POLL).await;
    }
}

/// Describes a transaction that has written, and can still commit.
pub(crate) async fn open_writer(source: &mut Session) -> Result<Option<String>> {
    let sql = format!(
        "SELECT format('the session %s of %s', pid, rolname) FROM {} AND backend_xid IS NOT NULL \
         UNION ALL SELECT format('the prepared transaction %L', gid) FROM pg_prepared_xacts \
         WHERE database = current_database()",
        clients()
    );
    Ok(source.column(&sql).await?.pop())
}

/// The statements that lift the fence, if it stands.
pub(crate) async fn undo(
    source: &mut Session,
    publication: &Publication,
) -> Result<Option<String>> {
    let sql = format!(
        "SELECT format('ALTER DATABASE %1$I CONNECTION LIMIT %2$s; \
           ALTER DATABASE %1$I SET {READ_ONLY} = %3$s', current_database(), (fence->>'limit')::int, \
           coalesce(quote_literal(fence->>'read_only'), 'DEFAULT')) || concat({}, {}) \
         FROM (SELECT {}->'fence' AS fence) notes WHERE fence ? 'limit'",
        connect_statements("GRANT", "TO", "revoked"),
        connect_statements("REVOKE", "FROM", "granted"),
        publication.notes()
    );
    Ok(source.column(&sql).await?.pop())
}

/// Lets the writers continue. The caller must know that the copy has not been switched to.
pub(crate) async fn lift(import: &Import<'_>, publication: &Publication) -> Result<()> {
    let source = &mut import.source.open().await?;
    publication.settle(source).await?;
    let Some(sql) = undo(source, publication).await? else { return Ok(()) };
    source.query(&sql).await?;
    // Sessions that began behind the fence would stay read-only.
    match end_sessions(source, GRACE).await {
        Err(error) if error.sqlstate() == Some("42501") => {
            import.report("Warning: clients that connected during the pause must connect again.");
        }
        ended => ended?,
    }
    publication.note(source, "fence", "NULL").await?;
    import.report("PostgreSQL accepts writes again.");
    Ok(())
}
