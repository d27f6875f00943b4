//! The parts of the source's server that no import can move. The user must name each, both at the
//! start and at the switch, since the source can get more of them meanwhile.

use crate::database::{MAINTENANCE, OWN_OID, READ_ONLY};
use crate::side::Session;
use crate::skips::Omission;
use crate::{Import, Result, settings};

const SLOTS: &str = "SELECT slot_name FROM pg_replication_slots \
    WHERE database = current_database() AND NOT temporary AND slot_name !~ '^quorate_import_'";
/// A relation in the database's own tablespace names none.
const TABLESPACES: &str = "SELECT spcname FROM pg_tablespace WHERE spcname !~ '^pg_' AND oid IN ( \
    SELECT reltablespace FROM pg_class WHERE relpersistence <> 't' \
    UNION SELECT dattablespace FROM pg_database WHERE datname = current_database())";
const READS_RULES: &str = "has_table_privilege('pg_hba_file_rules', 'SELECT') \
    AND has_function_privilege('pg_hba_file_rules()', 'EXECUTE')";
/// Whether `pg_hba.conf` admits some logins from other machines, but not all.
const LIMITS_LOGINS: &str = "(SELECT coalesce(bool_or(auth_method <> 'reject') AND ( \
      bool_or(auth_method = 'reject') OR NOT bool_or(user_name = '{all}' AND auth_method <> 'cert' \
        AND database && ARRAY['all', current_database()::text] \
        AND (address = 'all' OR coalesce(netmask, '') IN ('0.0.0.0', '::')))), false) \
    FROM pg_hba_file_rules WHERE type <> 'local' AND database <> '{replication}' \
      AND address NOT IN ('127.0.0.1', '::1', 'localhost', 'samehost'))";

pub(crate) async fn find(import: &Import<'_>, source: &mut Session) -> Result<Vec<Omission>> {
    let mut omissions = Vec::new();
    for name in source.column(SLOTS).await? {
        omissions.push(Omission {
            label: format!("SLOT {name}"),
            reason: "its consumer gets no change from Quorate. Create the slot there after the \
                switch, before the application writes",
        });
    }
    for name in source.column(TABLESPACES).await? {
        omissions.push(Omission {
            label: format!("TABLESPACE {name}"),
            reason: "its tables and indexes are copied, but lie on the same disks as all others",
        });
    }
    if !source.holds(settings::READS_CONFIGURATION).await? {
        omissions.push(Omission {
            label: "CONFIGURATION FILES".into(),
            reason: "the user cannot read them, so an application's own settings there, such as \
                app.region, would be lost. Import as a superuser, or repeat any such setting with \
                ALTER DATABASE ... SET",
        });
    }
    if is_read_only(import).await? {
        omissions.push(Omission {
            label: format!("SETTING {READ_ONLY}"),
            reason: "the switch makes the copy writable. To keep it read-only, repeat ALTER DATABASE \
                ... SET there afterwards",
        });
    }
    if loses_access_rules(import, source).await? {
        omissions.push(Omission {
            label: "ACCESS RULES".into(),
            reason: "pg_hba.conf limits who may log in from where, but Quorate would admit each role \
                from anywhere. Start its nodes with --hba-file",
        });
    }
    Ok(omissions)
}

/// A session overrides that setting, but keeps the value from its login. So this needs a new session:
/// an older one may have logged in behind the fence of an interrupted switch.
async fn is_read_only(import: &Import<'_>) -> Result<bool> {
    // The import's role may have a value of its own, which hides that of the database.
    let sql = format!(
        "coalesce((SELECT split_part(setting, '=', 2) \
           FROM pg_db_role_setting, unnest(setconfig) setting \
           WHERE setdatabase = {OWN_OID} AND setrole = 0 AND setting ^@ '{READ_ONLY}='), \
         (SELECT reset_val FROM pg_settings WHERE name = '{READ_ONLY}'))::bool"
    );
    import.source.open().await?.holds(&sql).await
}

async fn loses_access_rules(import: &Import<'_>, source: &mut Session) -> Result<bool> {
    if !(source.holds(READS_RULES).await? && source.holds(LIMITS_LOGINS).await?) {
        return Ok(false);
    }
    let mut cluster = import.target.in_database(MAINTENANCE).open().await?;
    cluster.holds("current_setting('hba_file') = ''").await
}
