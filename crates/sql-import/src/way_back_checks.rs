//! Tries the checks of tables and domains as the way back's subscription will run them.
//!
//! The application's sessions can have their own search path or time zone, but a subscription has the
//! database's. One row that it refuses stops the changes of all tables.
//!
//! The trial runs in the copy, which has the same routines and rows. In PostgreSQL, an application's
//! routines would run with the rights of the import's user. The import's own writes have already
//! tried indexes and generated columns.

use std::collections::BTreeMap;

use crate::side::Session;
use crate::table::Table;
use crate::{Import, ImportError, Result, way_back};

/// For each check.
const ROWS_MAX: u32 = 1000;
/// Each check with an expression that is true if it refuses a row. Old rows may violate a NOT VALID
/// check, so that must only run. A subscription reads each value from its text, which runs the checks
/// of all domains within its type.
const CHECKS: &str = "SELECT conrelid, conname::text, \
    format(CASE WHEN convalidated THEN '(%s) IS FALSE' \
      ELSE 'pg_catalog.num_nulls(%s) > 1' END, condition) \
    FROM pg_constraint c, pg_get_expr(conbin, conrelid) condition \
    WHERE contype = 'c' AND conrelid <> 0 AND condition IS NOT NULL \
      AND to_jsonb(c)->>'conenforced' IS DISTINCT FROM 'false' \
    UNION ALL SELECT attrelid, CASE typtype WHEN 'd' THEN 'the domain ' ELSE 'the type ' END || shown, \
      format('pg_catalog.num_nulls(%I::text::%s) > 1', attname, shown) \
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid, format_type(atttypid, atttypmod) shown \
    WHERE attrelid >= 16384 AND attgenerated = '' \
      AND (typtype = 'd' OR t.oid >= 16384 AND (typtype IN ('c', 'r', 'm') OR typcategory = 'A'))";

struct Check {
    /// For messages.
    name: String,
    refuses: String,
}

/// Fails if a check refuses a present row, unless the user has named its table.
pub(crate) async fn try_all(
    import: &Import<'_>,
    source: &mut Session,
    tables: impl IntoIterator<Item = &Table>,
) -> Result<()> {
    let mut checks = BTreeMap::<u32, Vec<_>>::new();
    for [table, name, refuses] in source.rows(CHECKS).await? {
        checks.entry(source.parse(&table)?).or_default().push(Check { name, refuses });
    }
    // The statements that the switch prints give each routine this path.
    let path = way_back::search_path(source).await?;
    let mut target = import.target.open_with_defaults().await?;
    target
        .query(&format!(
            "SET search_path = {path}; SET session_replication_role = replica; \
             SET default_transaction_read_only = on"
        ))
        .await?;
    let mut lines = String::new();
    for table in tables {
        let label = format!("WAY BACK CHECKS OF {}", table.label);
        if import.skips.has(&label) {
            continue;
        }
        for check in checks.remove(&table.oid).unwrap_or_default() {
            if let Some(problem) = try_one(&mut target, table, &check).await? {
                lines += &format!("\n  {label}: {} {problem}", check.name);
            }
        }
    }
    if lines.is_empty() {
        return Ok(());
    }
    Err(ImportError::Refused(format!(
        "not switched: with the database's settings, these checks would stop the way back{lines}\n\
         Add --skip with each name before a colon. That suffices for a check that only old rows \
         violate, such as expires > now(). For the others, before you subscribe, give their routines \
         the application's settings in PostgreSQL with ALTER FUNCTION ... SET, or drop the checks there"
    )))
}

/// Describes its failure.
async fn try_one(target: &mut Session, table: &Table, check: &Check) -> Result<Option<String>> {
    let sql = format!("SELECT {} FROM ONLY {} LIMIT {ROWS_MAX}", check.refuses, table.name);
    match target.column(&sql).await {
        Ok(verdicts) => Ok(verdicts.iter().any(|it| it == "t").then(|| "refuses a row".into())),
        Err(error) if error.sqlstate().is_some() && !error.is_passing() => {
            Ok(Some(format!("fails in {error}")))
        }
        Err(error) => Err(error),
    }
}
