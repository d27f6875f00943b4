//! Sources of PostgreSQL 14 and 16. The `pg_dump` in `PATH` is still that of 18.

use sql_tests::cluster::rows;

use super::rights::GRANTS;
use super::{CHANGES, Move, SHOP};

/// What each role may do, as the servers themselves answer it. MAINTAIN is too new.
const RIGHTS: &str = "WITH roles AS (SELECT oid, rolname FROM pg_roles WHERE rolname !~ '^pg_'), \
      schemas AS (SELECT oid, nspname FROM pg_namespace \
        WHERE nspname IN ('public', 'Back office')) \
    SELECT concat_ws(' ', rolname, word, nspname) FROM roles r, schemas n, \
      unnest('{USAGE,CREATE}'::text[]) word WHERE has_schema_privilege(r.oid, n.oid, word) \
    UNION ALL SELECT concat_ws(' ', rolname, word, relname) FROM roles r, pg_class c, \
      unnest('{SELECT,INSERT,UPDATE,DELETE,TRUNCATE,REFERENCES,TRIGGER}'::text[]) word \
      WHERE relnamespace IN (SELECT oid FROM schemas) AND relkind IN ('r', 'p', 'm') \
        AND has_table_privilege(r.oid, c.oid, word) \
    UNION ALL SELECT concat_ws(' ', rolname, 'EXECUTE', proname) FROM roles r, pg_proc p \
      WHERE pronamespace IN (SELECT oid FROM schemas) \
        AND has_function_privilege(r.oid, p.oid, 'EXECUTE') \
    UNION ALL SELECT concat_ws(' ', r.rolname, word, g.rolname) FROM roles r, roles g, \
      unnest('{USAGE,MEMBER}'::text[]) word WHERE pg_has_role(r.oid, g.oid, word)";

#[tokio::test]
#[ignore = "needs PostgreSQL 14 and 16: cargo xtask sql-import-older"]
async fn a_database_keeps_its_rows_and_rights() {
    let programs = std::env::var("QUORATE_POSTGRES_PROGRAMS").unwrap();
    let shop = Move::prepare(&format!("{SHOP}; {GRANTS}; CREATE ROLE manager CREATEROLE")).await;
    let source = &mut shop.source().await;
    let sql = "SELECT current_setting('server_version_num')::int / 10000";
    let version: u32 = rows(source, sql).await[0].parse().unwrap();
    assert!(version < 18, "{programs} has PostgreSQL {version}");
    let own_dump = format!("--pg-dump={programs}/pg_dump");
    for action in ["--check", "--follow"] {
        shop.fails_with(&[action, &own_dump], &["is too old", "pg_dump of PostgreSQL 18"]).await;
    }

    shop.expect(&["--check"], 0, "The import can start").await;
    let follower = shop.following().await;
    rows(source, CHANGES).await;
    rows(source, "GRANT INSERT ON log TO staff; CREATE TABLE later (id serial PRIMARY KEY)").await;
    let mut theirs = rows(source, RIGHTS).await;
    if version < 16 {
        shop.fails_with(&["--switch"], &["RIGHTS OF manager: manager loses power over"]).await;
        shop.switch_with(&["--skip=RIGHTS OF manager"]).await;
    } else {
        shop.switch().await;
    }
    follower.ends(0, "").await;

    let target = &mut shop.target().await;
    let mut ours = rows(target, RIGHTS).await;
    theirs.sort();
    ours.sort();
    assert_eq!(ours, theirs);
    assert_eq!(ours.iter().any(|right| right == "app CREATE public"), version < 15);
    assert_eq!(rows(target, "INSERT INTO accounts DEFAULT VALUES RETURNING id").await, ["13"]);
}
