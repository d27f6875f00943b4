//! No user gets more in the copy than in the source.

use std::collections::BTreeSet;
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt as _;

use sql_tests::cluster::rows;

use super::interruptions::until_blocked;
use super::{Move, SMALL};

pub(super) const GRANTS: &str = include_str!("grants.sql");

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn policies_guard_an_unfinished_copy_and_views_get_their_settings() {
    let schema = "CREATE USER tenant; GRANT SELECT ON t TO tenant; \
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE POLICY every ON t USING (true); \
        CREATE POLICY own ON t AS RESTRICTIVE USING (id = 1); \
        ALTER TABLE log ADD FOREIGN KEY (n) REFERENCES t; INSERT INTO log VALUES (2); \
        CREATE RULE r AS ON DELETE TO log DO NOTHING; \
        ALTER DATABASE shop SET TimeZone = 'Asia/Tokyo'; SET TimeZone = 'Asia/Tokyo'; \
        CREATE MATERIALIZED VIEW days AS SELECT id, to_timestamp(-id)::date FROM t; \
        ALTER MATERIALIZED VIEW days OWNER TO tenant; REFRESH MATERIALIZED VIEW days";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    shop.expect(&["--follow"], 1, "--skip 'RULE public.log r'").await;
    let target = &mut shop.target().await;
    assert_eq!(rows(target, "SELECT count(*) FROM t").await, ["2"]);
    assert_eq!(rows(target, "SET ROLE tenant; SELECT count(*) FROM t").await, ["0"]);
    shop.spawn(&["--follow", "--skip=RULE public.log r"]).until("Following").await;
    assert_eq!(rows(target, "SELECT id FROM t").await, ["1"]);
    assert_eq!(rows(target, "TABLE days").await, ["1|1970-01-01"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn old_passwords_and_skipped_roles_stay_behind() {
    let users = "CREATE USER u_kept PASSWORD 'a'; CREATE USER u_locked PASSWORD 'a'; \
        CREATE USER u_md5 PASSWORD 'a'; CREATE USER u_set; CREATE USER u_skipped PASSWORD 'a'";
    let shop = Move::prepare(&format!("{SMALL}; {users}")).await;
    shop.spawn(&["--follow", "--skip=ROLE u_skipped"]).until("Following").await;
    let changes = "ALTER USER u_locked PASSWORD NULL; \
        SET password_encryption = md5; ALTER USER u_md5 PASSWORD 'b'";
    rows(&mut shop.source().await, changes).await;
    rows(&mut shop.cluster.connect(0).await, "ALTER USER u_set PASSWORD 'b'").await;
    shop.fails_with(&["--switch"], &["PASSWORD u_md5"]).await;
    shop.switch_with(&["--skip=PASSWORD u_md5"]).await;
    let sql =
        "SELECT rolname FROM pg_authid WHERE rolname ~ '^u_' AND rolpassword <> '' ORDER BY 1";
    assert_eq!(rows(&mut shop.target().await, sql).await, ["u_kept", "u_set"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_role_that_is_stronger_in_quorate_passes_nothing_on() {
    let schema = "CREATE ROLE boss; GRANT boss TO mover, clerk; CREATE VIEW mine AS TABLE t; \
        CREATE FUNCTION peek(n int) RETURNS int SECURITY DEFINER RETURN n; \
        ALTER VIEW mine OWNER TO boss; ALTER FUNCTION peek OWNER TO boss";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    rows(&mut shop.cluster.connect(0).await, "CREATE ROLE boss SUPERUSER").await;
    let gains =
        ["ROLE boss gains SUPERUSER", "VIEW public.mine", "public.peek(integer)", "ROLE clerk"];
    shop.fails_with(&["--check"], &gains).await;
    shop.fails_with(&["--follow"], &gains).await;

    let source = &mut shop.source().await;
    let correction =
        "ALTER VIEW mine SET (security_invoker); DROP FUNCTION peek; REVOKE boss FROM clerk";
    rows(source, correction).await;
    shop.spawn(&["--follow"]).until("ROLE boss gains").await.until("Following").await;
    let is_member = "SELECT count(*) FROM pg_auth_members WHERE roleid = 'boss'::regrole";
    assert_eq!(rows(&mut shop.target().await, is_member).await, ["0"]);

    rows(source, "CREATE VIEW later AS TABLE t; ALTER VIEW later OWNER TO boss").await;
    shop.fails_with(&["--switch"], &["VIEW public.later"]).await;
    shop.expect(&["--switch", "--watch=0", "--allow-stronger-role=boss"], 0, "Switched").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_new_role_with_the_name_of_the_owner_gets_nothing() {
    let schema = "CREATE ROLE boss ROLE mover; ALTER TABLE t OWNER TO boss";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    drop(shop.following().await);
    rows(&mut shop.source().await, "ALTER ROLE boss RENAME TO owner; CREATE USER boss").await;
    shop.expect(&["--switch", "--watch=0"], 1, "public.t was altered").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn roles_lose_their_settings_and_groups_up_to_the_pause() {
    let schema = "CREATE ROLE admins ROLE clerk; ALTER ROLE clerk SET app.is_admin = 'yes'; \
        CREATE MATERIALIZED VIEW slow AS SELECT 1";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    drop(shop.following().await);
    let (source, target) = (&mut shop.source().await, &mut shop.target().await);
    rows(source, "ALTER ROLE clerk RESET app.is_admin").await;
    rows(target, "BEGIN READ WRITE; ALTER ROLE clerk IN DATABASE shop SET app.own = 1; COMMIT")
        .await;
    rows(target, "BEGIN; TABLE slow").await;
    let switch = shop.spawn(&["--switch", "--watch=0"]);
    until_blocked(&mut shop.target().await, "REFRESH").await;
    rows(source, "REVOKE admins FROM clerk").await;
    rows(target, "COMMIT").await;
    switch.ends(0, "").await;
    let sql = "SELECT pg_has_role('clerk', 'admins', 'MEMBER'), setconfig FROM pg_db_role_setting \
        WHERE setrole = 'clerk'::regrole";
    assert_eq!(rows(&mut shop.target().await, sql).await, ["f|{app.own=1}"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_new_routine_is_never_open_to_all() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    let migration = "CREATE FUNCTION peek(id int) RETURNS bigint SECURITY DEFINER \
          RETURN (SELECT count(*) FROM t); \
        CREATE AGGREGATE total(int) (SFUNC = int4pl, STYPE = int); \
        CREATE AGGREGATE \"Named\"(amount int) (SFUNC = int4pl, STYPE = int); \
        CREATE AGGREGATE tally(*) (SFUNC = int8inc, STYPE = bigint, INITCOND = 0); \
        CREATE AGGREGATE joined(VARIADIC int[]) (SFUNC = array_cat, STYPE = int[]); \
        REVOKE ALL ON FUNCTION peek, total, \"Named\", tally, joined FROM PUBLIC; CREATE TABLE rooms (area circle)";
    rows(&mut shop.source().await, migration).await;
    shop.expect(&["--compare"], 1, "--skip 'TABLE public.rooms'").await;
    let sql = "SELECT has_function_privilege('clerk', oid, 'EXECUTE') FROM pg_proc \
        WHERE proname IN ('peek', 'total', 'Named', 'tally', 'joined')";
    assert_eq!(rows(&mut shop.target().await, sql).await, ["f"; 5]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_revocation_on_a_built_in_object_is_not_passed_over() {
    let shop = Move::prepare(SMALL).await;
    drop(shop.following().await);
    rows(&mut shop.source().await, "REVOKE ALL ON FUNCTION pg_sleep FROM PUBLIC").await;
    shop.expect(&["--switch", "--watch=0"], 1, "pg_sleep").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn logins_and_members_that_only_quorate_has_are_named() {
    let schema = "CREATE ROLE readers ROLE clerk; CREATE VIEW mine AS TABLE t; \
        ALTER VIEW mine OWNER TO readers";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    let roles = "CREATE USER readers; CREATE USER stranger IN ROLE readers";
    rows(&mut shop.cluster.connect(0).await, roles).await;
    let follower = shop.spawn(&["--follow"]).until("ROLE readers gains LOGIN").await;
    follower.until("ROLE stranger gains membership in readers").await.until("Following").await;
    let is_member = "SELECT pg_has_role('clerk', 'readers', 'MEMBER')";
    assert_eq!(rows(&mut shop.target().await, is_member).await, ["t"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_mapped_role_keeps_its_rights_and_gains_none() {
    let schema = "CREATE ROLE boss ROLE mover, clerk; ALTER DATABASE shop OWNER TO boss; \
        ALTER ROLE boss SET app.own = 1; ALTER ROLE clerk SET role = boss; \
        CREATE VIEW mine AS TABLE t; ALTER VIEW mine OWNER TO boss; GRANT SELECT ON t TO boss; \
        ALTER DEFAULT PRIVILEGES FOR ROLE boss GRANT SELECT ON TABLES TO clerk; \
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; \
        CREATE POLICY first ON t TO boss, mover USING (id = 1 AND current_schema <> 'boss')";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    rows(&mut shop.cluster.connect(0).await, "CREATE ROLE boss SUPERUSER").await;
    shop.expect(&["--follow", "--map-role=boss=clerk"], 1, "PostgreSQL has a role clerk").await;
    shop.expect(&["--follow", "--map-role=bos=chief"], 1, "PostgreSQL lacks these roles").await;
    let source = &mut shop.source().await;
    rows(source, "CREATE SCHEMA boss").await;
    for action in ["--check", "--follow"] {
        shop.expect(&[action, "--map-role=boss=chief"], 1, "PostgreSQL has a schema boss").await;
    }
    rows(source, "DROP SCHEMA boss").await;
    shop.expect(&["--check", "--map-role=boss=chief"], 0, "POLICY public.t first: 'boss'").await;
    shop.spawn(&["--follow", "--map-role=boss=chief"]).until("Following").await;
    shop.expect(&["--compare", "--map-role=boss=other"], 1, "with --map-role boss=chief").await;

    rows(source, "SET ROLE boss; CREATE TABLE later (id int PRIMARY KEY); RESET ROLE").await;
    rows(source, "CREATE USER chief").await;
    shop.expect(&["--follow"], 1, "PostgreSQL has a role chief").await;
    rows(source, "DROP USER chief; CREATE SCHEMA chief").await;
    shop.expect(&["--switch"], 1, "PostgreSQL has a schema chief").await;
    rows(source, "ALTER SCHEMA chief RENAME TO staff").await;
    shop.switch().await;
    let target = &mut shop.target().await;
    let roles = "SELECT concat_ws(' ', relname, relowner::regrole, item) FROM pg_class \
          LEFT JOIN unnest(relacl) item ON true WHERE relnamespace = 'public'::regnamespace \
        UNION SELECT datdba::regrole::text FROM pg_database WHERE datname = 'shop' \
        UNION SELECT defaclrole::regrole || ' default' FROM pg_default_acl \
        UNION SELECT setrole::regrole || setconfig::text FROM pg_db_role_setting WHERE setrole > 0 \
        UNION SELECT roleid::regrole || ' of clerk' FROM pg_auth_members WHERE member = 'clerk'::regrole";
    let theirs = rows(source, roles).await.into_iter().map(|row| row.replace("boss", "chief"));
    assert_eq!(BTreeSet::from_iter(rows(target, roles).await), theirs.collect());
    assert_eq!(rows(target, "SELECT id FROM mine").await, ["1"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_routine_stays_closed_while_the_first_copy_postpones_its_rights() {
    // pg_dump creates this routine after the key that it needs, and its rights last.
    let schema = "CREATE TABLE codes (id int PRIMARY KEY, code text); \
        CREATE UNIQUE INDEX one_code ON codes (code); INSERT INTO codes VALUES (1, 'secret'); \
        CREATE FUNCTION all_codes() RETURNS SETOF text SECURITY DEFINER \
          BEGIN ATOMIC SELECT code FROM codes GROUP BY id; END; \
        REVOKE ALL ON FUNCTION all_codes FROM PUBLIC";
    let shop = Move::prepare(schema).await;
    let source = &mut shop.source().await;
    rows(source, "BEGIN; SELECT txid_current()").await;
    let follower = shop.spawn(&["--follow"]).until("older transactions").await;
    rows(source, "DROP INDEX one_code; INSERT INTO codes VALUES (2, 'secret'); COMMIT").await;
    drop(follower.until("need newer changes").await);
    let sql = "SELECT has_function_privilege('clerk', 'all_codes()', 'EXECUTE')";
    assert_eq!(rows(&mut shop.target().await, sql).await, ["f"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_old_pg_dump_is_refused() {
    let (shop, directory) = (Move::prepare(SMALL).await, tempfile::tempdir().unwrap());
    let path = directory.path().join("pg_dump");
    let script =
        "#!/bin/sh\npg_dump \"$@\" | sed 's/by pg_dump version .*/by pg_dump version 14.9/'";
    std::fs::write(&path, script).unwrap();
    std::fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    for action in ["--check", "--follow"] {
        shop.fails_with(&[action, &format!("--pg-dump={}", path.display())], &["is too old"]).await;
    }
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_group_or_an_index_stays_behind_only_if_it_is_named() {
    let schema = "GRANT pg_read_server_files TO clerk; CREATE UNIQUE INDEX half ON log (n); \
        UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'half'::regclass";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    shop.fails_with(&["--check"], &["ROLE pg_read_server_files: clerk", "stop the import: 2"])
        .await;
    shop.fails_with(&["--follow"], &["INDEX public.half"]).await;
    let mut flags = vec!["--follow", "--skip=INDEX public.half"];
    shop.fails_with(&flags, &["--skip 'ROLE pg_read_server_files'"]).await;
    flags.push("--skip=ROLE pg_read_server_files");
    shop.spawn(&flags).until("Following").await;
    shop.expect(&["--switch", "--watch=0"], 0, "Switched").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn other_grants_stop_the_switch_unless_they_are_named() {
    let shop = Move::prepare(&format!("{SMALL}; {GRANTS}")).await;
    drop(shop.following().await);
    shop.expect(&["--compare"], 0, "rows are equal").await;
    let target = &mut shop.target().await;
    rows(target, "SET default_transaction_read_only = off").await;
    let damage = r#"GRANT SELECT ON t TO PUBLIC; ALTER TABLE log OWNER TO staff;
        REVOKE GRANT OPTION FOR UPDATE (name) ON "Back office".wages FROM staff;
        REVOKE ALL ON FUNCTION "Back office".raise FROM staff; GRANT CREATE ON DATABASE shop TO staff;
        ALTER DEFAULT PRIVILEGES FOR ROLE keeper REVOKE SELECT ON TABLES FROM staff"#;
    rows(target, damage).await;
    let differences = [
        "ACL TABLE public.t: PUBLIC gains SELECT",
        "ACL TABLE public.log: postgres loses DELETE",
        "ACL TYPE public.log: postgres loses USAGE",
        "ACL COLUMN Back office.wages.name: staff loses UPDATE WITH GRANT OPTION",
        "ACL FUNCTION Back office.raise(amount integer, OUT higher integer): staff loses EXECUTE",
        "ACL DATABASE: staff gains CREATE",
        "DEFAULT ACL DEFAULT PRIVILEGES FOR TABLES: ",
    ];
    for action in ["--compare", "--switch"] {
        shop.fails_with(&[action], &differences).await;
    }
    let mut flags = vec!["--switch", "--watch=0"];
    flags.extend(differences.iter().flat_map(|line| ["--skip", line.split_once(':').unwrap().0]));
    shop.expect(&flags, 0, "Switched").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn other_attributes_and_groups_stop_the_switch_unless_they_are_named() {
    let schema = "CREATE ROLE staff; CREATE ROLE old CREATEDB IN ROLE staff; CREATE ROLE boss; \
        GRANT SET ON PARAMETER session_replication_role TO clerk";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    let roles = "CREATE ROLE staff; CREATE ROLE old; CREATE ROLE boss BYPASSRLS; \
        CREATE ROLE stranger IN ROLE staff; CREATE ROLE unrelated CREATEDB IN ROLE stranger";
    rows(&mut shop.cluster.connect(0).await, roles).await;
    drop(shop.following().await);
    let differences = [
        "RIGHTS OF boss: boss gains BYPASSRLS",
        "RIGHTS OF clerk: clerk loses SET on the setting session_replication_role",
        "RIGHTS OF old: old loses CREATEDB, old loses membership in staff",
        "RIGHTS OF stranger: stranger gains membership in staff",
    ];
    shop.fails_with(&["--switch"], &differences).await;
    let correction = "GRANT staff TO old; ALTER ROLE old CREATEDB; REVOKE staff FROM stranger";
    rows(&mut shop.cluster.connect(0).await, correction).await;
    shop.switch_with(&["--allow-stronger-role=boss", "--skip=RIGHTS OF clerk"]).await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn an_abandoned_import_leaves_no_outdated_login() {
    let users = "CREATE USER app PASSWORD 'old'; CREATE USER u_gone PASSWORD 'a'; \
        CREATE USER u_locked PASSWORD 'a'; CREATE USER u_own VALID UNTIL '2020-01-01Z'";
    let shop = Move::prepare(&format!("{SMALL}; {users}")).await;
    let cluster = &mut shop.cluster.connect(0).await;
    rows(cluster, "CREATE USER u_own").await;
    drop(shop.following().await);
    shop.expect(&["--abandon"], 0, "Abandoned").await;
    rows(cluster, "DROP DATABASE shop (FORCE)").await;
    let changes = "ALTER USER app PASSWORD 'new'; DROP USER u_gone; \
        ALTER USER u_locked PASSWORD NULL";
    rows(&mut shop.source().await, changes).await;
    drop(shop.following().await);
    shop.fails_with(&["--switch"], &["u_own loses VALID UNTIL 2020-01-01"]).await;
    // This also compares the password of `app`.
    shop.switch_with(&["--skip=RIGHTS OF u_own"]).await;
    let sql = "SELECT rolname, rolcanlogin, rolpassword IS NULL, \
          shobj_description(oid, 'pg_authid') IS NULL \
        FROM pg_authid WHERE rolname IN ('u_gone', 'u_locked') ORDER BY 1";
    assert_eq!(rows(cluster, sql).await, ["u_gone|f|f|t", "u_locked|t|t|t"]);
}
