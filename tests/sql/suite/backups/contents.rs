//! What returns, and as of which moment.

use quorate_sql_client::Connection;
use sql_tests::cluster::{eventually, rows};

use super::{fails, open, position, set, succeeds};
use crate::{code, start};

const ROLES: &str = include_str!("../../dumps/roles.sql");
const SHOP: &str = include_str!("../../dumps/shop.sql");
const MORE: &str = "ALTER ROLE shop_app IN DATABASE shop SET work_mem = '5MB';
    ALTER TABLE tags ADD unit stock.unit DEFAULT 'kg';
    ALTER TABLE stock.warehouses DISABLE TRIGGER ALL;
    ALTER TABLE reviews SET (replicas = 5);
    CREATE INDEX ON \"order\" ((history[1])) INCLUDE (state);
    CREATE VIEW named AS SELECT 'order_state[]'::regtype, '{tags}'::regclass[], 'kg'::stock.unit,
        'stamp'::regproc;
    ALTER TABLE countries REPLICA IDENTITY USING INDEX countries_name_key;
    CREATE PUBLICATION part FOR TABLE tags WHERE (id > 5), TABLES IN SCHEMA stock;
    CREATE TABLE notes (language regconfig PRIMARY KEY, body text) PARTITION BY LIST (language);
    CREATE TABLE own_notes PARTITION OF notes FOR VALUES IN ('stock.labels');
    CREATE INDEX ON notes USING gin (to_tsvector(language, body));
    INSERT INTO notes VALUES ('stock.labels', 'brûlées');
    CREATE TABLE scrolls AS SELECT g AS id, repeat(g::text, 70000) AS body,
        array_fill('kg'::stock.unit, '{6000}') AS units FROM generate_series(1, 2) g;
    CREATE TYPE mention AS (target regclass, types regtype[]);
    CREATE TABLE watched (target regclass PRIMARY KEY, home regnamespace, owner regrole,
        handler regprocedure, mention mention) PARTITION BY LIST (target);
    CREATE TABLE watched_tags PARTITION OF watched FOR VALUES IN ('tags');
    CREATE TABLE watched_rest PARTITION OF watched DEFAULT;
    CREATE TABLE watchers (target regclass REFERENCES watched);
    INSERT INTO watched VALUES ('tags', 'stock', 'shop_owner', 'stamp()', NULL),
        ('countries_name_key', 'public', 'shop_app', NULL, ROW('pg_class', '{order_state[], tags}'));
    INSERT INTO watchers VALUES ('tags');
    CREATE TEMP TABLE scratch AS SELECT 1";
const CHANGES: &str = "UPDATE jobs SET id = DEFAULT; DELETE FROM order_lines WHERE line = 2;
    UPDATE scrolls SET body = body || 'x' WHERE id = 1;
    TRUNCATE coupons; UPDATE \"order\" SET state = 'paid' WHERE id < 9; DROP TABLE settings";
/// Queries whose results name objects, and have no OID.
const DEFINITIONS: [&str; 19] = [
    "SELECT oid::regprocedure, proowner::regrole, proacl, obj_description(oid, 'pg_proc'),
        CASE WHEN prokind <> 'a' THEN pg_get_functiondef(oid) END FROM pg_proc WHERE oid >= 16384",
    "SELECT pg_get_triggerdef(oid), tgenabled, obj_description(oid, 'pg_trigger') FROM pg_trigger WHERE NOT tgisinternal",
    "SELECT tgrelid::regclass, tgfoid::regproc, tgenabled FROM pg_trigger WHERE tgisinternal",
    "SELECT oid::regtype, typbasetype::regtype, typdefault, typacl, obj_description(oid, 'pg_type') FROM pg_type
        WHERE typtype IN ('c', 'd') AND typname <> 'scratch'",
    "SELECT to_json(g) FROM gauges g WHERE reading = '(99,,piece)'::stock.measure AND (reading).unit = 'piece'",
    // A TOAST table is named after an OID, which a copy changes.
    "SELECT CASE WHEN relkind <> 't' THEN oid::regclass END, relowner::regrole, relacl, reloptions,
        obj_description(oid, 'pg_class'),
        pg_get_viewdef(oid) FROM pg_class WHERE oid >= 16384 AND relpersistence <> 't'",
    "SELECT pg_get_indexdef(indexrelid), indisreplident FROM pg_index WHERE indrelid >= 16384",
    "SELECT conrelid::regclass, conindid::regclass, pg_get_constraintdef(oid), obj_description(oid, 'pg_constraint')
        FROM pg_constraint WHERE conrelid >= 16384",
    "SELECT attrelid::regclass, attname, atttypid::regtype, attacl FROM pg_attribute
        WHERE attrelid >= 16384 AND attname <> '?column?'",
    "SELECT adrelid::regclass, pg_get_expr(adbin, adrelid) FROM pg_attrdef",
    "SELECT nspname, nspowner::regrole, nspacl FROM pg_namespace WHERE nspname !~ '^pg_temp'",
    "SELECT defaclrole::regrole, defaclnamespace::regnamespace, defaclacl FROM pg_default_acl",
    "SELECT extname, extnamespace::regnamespace, to_tsvector('stock.labels', 'brûlées') FROM pg_extension",
    "SELECT pg_get_serial_sequence('customers', 'id'), pg_get_serial_sequence('tags', 'id')",
    "SELECT setrole::regrole, setconfig FROM pg_db_role_setting
        JOIN pg_database d ON d.oid = setdatabase WHERE datname = current_database()",
    "SELECT pg_get_statisticsobjdef(oid), stxstattarget FROM pg_statistic_ext",
    "TABLE pg_publication_tables",
    "SELECT tableoid::regclass, home FROM watched WHERE target = 'tags'::regclass",
    "SELECT state FROM \"order\" WHERE history[1] = 'new'",
];
const OF_CLUSTER: &str = "SELECT a::text FROM pg_authid a UNION ALL SELECT m::text FROM pg_auth_members m
    UNION ALL SELECT 'tags'::regclass::oid::text UNION ALL SELECT current_setting('quorate.merge_delay')
    UNION ALL SELECT current_setting('app.of_system') || current_setting('app.of_all')";

/// The definitions and rows of a database.
async fn describe(session: &mut Connection) -> Vec<String> {
    let each = "SELECT 'TABLE ' || oid::regclass FROM pg_class
        WHERE oid >= 16384 AND relkind IN ('r', 'p', 'v', 'm') AND relpersistence <> 't'";
    let mut lines = Vec::new();
    for query in rows(session, each).await.iter().map(String::as_str).chain(DEFINITIONS) {
        lines.extend(rows(session, query).await.iter().map(|row| format!("{query:.30}: {row}")));
    }
    lines.sort();
    lines
}

async fn assert_restored(session: &mut Connection, expected: &[String]) {
    let found = describe(session).await;
    found.iter().zip(expected).for_each(|(found, expected)| assert_eq!(found, expected));
    assert_eq!(found.len(), expected.len());
    assert!(rows(session, "SELECT FROM pg_class WHERE relname = 'scratch'").await.is_empty());
    rows(
        session,
        "INSERT INTO customers (email) VALUES ('new'); INSERT INTO \"order\" DEFAULT VALUES",
    )
    .await;
    rows(session, "DELETE FROM jobs; REFRESH MATERIALIZED VIEW revenue").await;
    assert_eq!(
        code(session.query("INSERT INTO customers (email) VALUES ('7@example.org')").await),
        "23505"
    );
    let removal = "DELETE FROM notes WHERE language = 'stock.labels'::regconfig RETURNING body";
    assert_eq!(rows(session, removal).await, ["brûlées"]);
    let change = "UPDATE parcels SET weight = 7 WHERE grams(weight, unit) = 2000 RETURNING edits";
    assert_eq!(rows(session, change).await, ["1"]);
    assert_eq!(code(session.query("UPDATE gauges SET split[1] = 0.5").await), "23514");
    assert_eq!(code(session.query("DELETE FROM customers WHERE id = 7").await), "23001");
}

#[tokio::test]
async fn every_kind_of_object_returns_as_of_a_moment_between_two_backups() {
    let (source, target) = tokio::join!(start(1, &[]), start(3, &[]));
    let directory = tempfile::tempdir().unwrap();
    let (to, admin) = (directory.path().display(), &mut source.connect(0).await);
    rows(admin, "CREATE DATABASE shop").await;
    set(admin, "merge_delay", "1h").await;
    rows(admin, "ALTER SYSTEM SET app.of_system = 1").await;
    rows(admin, "ALTER ROLE ALL SET app.of_all = 2").await;
    let mut shop = open(&source, 0, "shop").await;
    for script in [ROLES, &SHOP.replace("300", "30").replace("301", "31"), MORE] {
        rows(&mut shop, script).await;
    }
    succeeds(&source, &format!("backup {to}"), "the full backup").await;
    rows(&mut shop, CHANGES).await;
    succeeds(&source, &format!("backup {to}"), "the incremental backup").await;
    for _ in 0..2 {
        rows(&mut shop, "UPDATE products SET price = price + 1").await;
    }
    let (at, expected) = (position(admin).await, describe(&mut shop).await);
    let of_cluster = rows(&mut shop, OF_CLUSTER).await;
    rows(&mut shop, "UPDATE products SET price = 0").await;
    drop(shop);
    rows(admin, "DROP DATABASE shop WITH (FORCE)").await;
    rows(admin, "DROP ROLE shop_owner").await;
    succeeds(&source, &format!("backup {to} --full"), "the full backup").await;

    succeeds(&target, &format!("restore {to} --at {at}"), "5 replicas need 5 nodes, but it has 3")
        .await;
    let restored = &mut open(&target, 2, "shop").await;
    assert_eq!(rows(restored, OF_CLUSTER).await, of_cluster);
    assert_restored(restored, &expected).await;
    fails(&target, &format!("restore {to}"), "the cluster is not empty").await;
    fails(&target, &format!("restore {to} --at {at} --database shop"), "already exists").await;

    // The original is gone, so any OID that has kept its value leads nowhere.
    fails(&source, &format!("restore {to} --database shop"), "no database \"shop\" at that moment")
        .await;
    succeeds(
        &source,
        &format!("restore {to} --at {at} --database shop --as again"),
        "\"shop_owner\" is missing",
    )
    .await;
    assert_restored(&mut open(&source, 0, "again").await, &expected).await;
    assert_eq!(
        rows(admin, "SELECT rolcreatedb FROM pg_roles WHERE rolname = 'shop_owner'").await,
        ["f"]
    );
    rows(admin, "SET ROLE shop_app").await;
    for function in ["backup", "restore"] {
        assert_eq!(code(admin.query(&format!("SELECT quorate.{function}('{to}')")).await), "42501");
    }
}

#[tokio::test]
async fn a_template_gives_every_kind_of_object_to_its_copy() {
    let cluster = start(1, &[]).await;
    let admin = &mut cluster.connect(0).await;
    rows(admin, "CREATE DATABASE shop").await;
    let mut shop = open(&cluster, 0, "shop").await;
    // The settings of a database are not copied.
    let reset = "ALTER ROLE shop_app IN DATABASE shop RESET ALL";
    for script in [ROLES, &SHOP.replace("300", "30").replace("301", "31"), MORE, reset] {
        rows(&mut shop, script).await;
    }
    let expected = describe(&mut shop).await;
    rows(admin, "CREATE DATABASE twin TEMPLATE shop").await;
    drop(shop);
    rows(admin, "DROP DATABASE shop WITH (FORCE)").await;
    assert_restored(&mut open(&cluster, 0, "twin").await, &expected).await;
}

/// A restored object takes the number of a dropped table, which a key still contains.
#[tokio::test]
async fn oids_of_dropped_objects_stay_distinct_in_another_cluster() {
    let (source, target) = tokio::join!(start(1, &[]), start(1, &[]));
    let directory = tempfile::tempdir().unwrap();
    let (to, session) = (directory.path().display(), &mut source.connect(0).await);
    let fill = "CREATE TABLE seen (target regclass PRIMARY KEY, name text);
        INSERT INTO seen VALUES ('seen', 'seen');
        INSERT INTO seen SELECT number::oid FROM generate_series(16384, 19000) number ON CONFLICT DO NOTHING";
    rows(session, fill).await;
    succeeds(&source, &format!("backup {to}"), "the full backup").await;
    rows(&mut target.connect(0).await, "CREATE TABLE earlier ()").await;
    succeeds(&target, &format!("restore {to} --database postgres --as copy"), "").await;
    let copy = &mut open(&target, 0, "copy").await;
    let found = "SELECT name, target < 19000, (SELECT count(*) FROM seen) FROM seen WHERE target = 'seen'::regclass";
    assert_eq!(rows(copy, found).await, ["seen|t|2617"]);
}

#[tokio::test]
async fn the_position_of_a_commit_includes_its_definitions() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    succeeds(&cluster, &format!("backup {to}"), "the full backup").await;
    let before = position(session).await;
    rows(session, "CREATE TABLE t AS SELECT 1").await;
    let feed = format!("quorate.feed(NULL, {before}, quorate.current_position())");
    let commit = format!("SELECT position FROM {feed} WHERE operation = 'insert'");
    let at = rows(session, &commit).await.remove(0);
    succeeds(&cluster, &format!("backup {to}"), "the incremental backup").await;
    succeeds(&cluster, &format!("restore {to} --database postgres --as copy --at {at}"), "").await;
    assert_eq!(rows(&mut open(&cluster, 0, "copy").await, "TABLE t").await, ["1"]);
}

/// Both clusters have the same first epoch, and the ID is the key of such a row.
#[tokio::test]
async fn new_rows_get_other_ids_than_restored_ones() {
    const INSERT: &str = "INSERT INTO heap SELECT generate_series(1, 150)";
    let (source, target) = tokio::join!(start(1, &[]), start(1, &[]));
    let directory = tempfile::tempdir().unwrap();
    let to = directory.path().display();
    rows(
        &mut source.connect(0).await,
        &format!("CREATE TABLE heap (n int) WITH (zones = 'moon'); {INSERT}"),
    )
    .await;
    succeeds(&source, &format!("backup {to}"), "").await;

    let early = &mut target.connect(0).await;
    rows(early, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await;
    succeeds(&target, &format!("restore {to} --dry-run"), "no node is in zone \"moon\"").await;
    assert!(!succeeds(&target, &format!("restore {to} --no-placement"), "").await.contains("moon"));
    assert_eq!(code(early.query("TABLE heap").await), "40001");
    assert_eq!(
        rows(early, &format!("ROLLBACK; {INSERT}; SELECT count(*) FROM heap")).await,
        ["300"]
    );

    // Both clusters now write to one location, and one of them twice at once.
    let line = format!("backup {to}");
    tokio::join!(
        succeeds(&target, &line, "full"),
        succeeds(&source, &line, "incremental"),
        succeeds(&source, &line, "incremental")
    );
    assert_eq!(
        succeeds(&source, &format!("backups {to} --verify"), "").await.matches("complete").count(),
        4
    );
    rows(early, "DROP TABLE heap").await;
    fails(&target, &format!("restore {to}"), "several series").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn the_versions_of_one_row_may_span_blocks_and_files() {
    const DIGEST: &str = "SELECT id, md5(t::text) FROM t ORDER BY id";
    // Values below 1 KiB stay in their row. Together they almost fill a block, and do not compress.
    let columns =
        |value| Vec::from_iter((0..900).map(|number| format!("c{number} {value}"))).join(", ");
    let noise = columns("= gen_random_bytes(1020)");
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    rows(session, &format!("CREATE TABLE t (id int, {})", columns("bytea"))).await;
    rows(session, "INSERT INTO t VALUES (1), (2), (3)").await;
    succeeds(&cluster, &format!("backup {to}"), "the full backup").await;
    let mut moments = Vec::new();
    for _ in 0..11 {
        rows(session, &format!("UPDATE t SET {noise} WHERE id = 2")).await;
        moments.push((position(session).await, rows(session, DIGEST).await));
    }
    succeeds(&cluster, &format!("backup {to}"), "the incremental backup").await;
    let files = super::files_in(directory.path(), &["data"]);
    assert!(files.iter().any(|name| name.to_string_lossy().ends_with("-0002.data")));
    for (at, expected) in [&moments[2], &moments[9]] {
        let restore = format!("restore {to} --database postgres --as at{at} --at {at}");
        succeeds(&cluster, &restore, "restored").await;
        let copy = &mut open(&cluster, 0, &format!("at{at}")).await;
        assert_eq!(&rows(copy, DIGEST).await, expected);
        let feed = format!("quorate.feed('t', {at}, quorate.current_position())");
        let inserted = format!("SELECT new->'id' FROM {feed} WHERE operation = 'insert'");
        assert_eq!(rows(copy, &inserted).await, ["1", "2", "3"]);
    }
}

#[tokio::test]
async fn a_drop_is_found_although_two_chains_alternate() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    std::os::unix::fs::symlink(&directory, directory.path().join("link")).unwrap();
    rows(session, "CREATE TABLE t ()").await;
    succeeds(&cluster, &format!("backup {to}"), "the full backup").await;
    succeeds(&cluster, &format!("backup {to}/link"), "the full backup").await;
    rows(session, "DROP TABLE t").await;
    succeeds(&cluster, &format!("backup {to}"), "the incremental backup").await;
    succeeds(&cluster, &format!("backups {to} --drops"), "postgres.public.t").await;
}

#[tokio::test]
async fn a_restore_drops_the_dependents_of_a_temporary_function() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, session) = (directory.path().display(), &mut cluster.connect(0).await);
    let script = "CREATE FUNCTION pg_temp.one() RETURNS int RETURN 1;
        CREATE TEMP TABLE scratch (id serial); CREATE TABLE t (n int DEFAULT pg_temp.one())";
    rows(session, script).await;
    succeeds(&cluster, &format!("backup {to}"), "the full backup").await;
    succeeds(&cluster, &format!("restore {to} --database postgres --as again"), "again").await;
    let restored = &mut open(&cluster, 0, "again").await;
    eventually("the cleanup", async || rows(restored, "SELECT FROM pg_attrdef").await.is_empty())
        .await;
    assert_eq!(rows(restored, "INSERT INTO t DEFAULT VALUES RETURNING n IS NULL").await, ["t"]);
}

#[tokio::test]
async fn an_incremental_backup_has_the_rows_that_were_loaded_without_intents() {
    let (cluster, directory) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let to = directory.path().display();
    rows(&mut cluster.connect(0).await, "CREATE DATABASE first").await;
    let first = &mut open(&cluster, 0, "first").await;
    rows(first, "CREATE TABLE early AS SELECT generate_series(1, 9) n").await;
    succeeds(&cluster, &format!("backup {to}"), "the full backup").await;
    rows(first, "CREATE UNIQUE INDEX CONCURRENTLY ON early (n)").await;
    rows(first, "CREATE TABLE late AS SELECT generate_series(1, 2100) n").await;
    rows(first, "DELETE FROM late WHERE n % 700 = 0").await;
    // A restore loads too, so the second round copies its result.
    for (source, copy) in [("first", "second"), ("second", "third")] {
        succeeds(&cluster, &format!("backup {to}"), "the incremental backup").await;
        succeeds(&cluster, &format!("restore {to} --database {source} --as {copy}"), "restored")
            .await;
        let copy = &mut open(&cluster, 0, copy).await;
        let counts = "SELECT count(*), (SELECT count(*) FROM early) FROM late";
        assert_eq!(rows(copy, counts).await, ["2097|9"]);
        assert_eq!(code(copy.query("INSERT INTO early VALUES (5)").await), "23505");
    }
}
