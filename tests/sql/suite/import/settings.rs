//! The copy's sessions begin with the defaults that they had in the source.

use sql_tests::cluster::{connect, rows};
use sql_tests::programs::output;

use super::{Move, SETTINGS, SMALL, log_in};

const ANSWERS: &str = "SELECT '2030-01-01 23:30+00'::timestamptz::date, '01/02/2030'::date, \
    interval '1 day', current_setting('transaction_isolation'), current_setting('lock_timeout'), \
    current_setting('app.region'), current_setting('app.price_list'), \
    current_setting('plpgsql.variable_conflict')";

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn the_servers_defaults_move_into_the_copy() {
    let schema = "ALTER ROLE clerk SET DateStyle = SQL; \
        CREATE MATERIALIZED VIEW days AS SELECT '2030-01-01 23:30+00'::timestamptz::date";
    let mut shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    let admin = &mut shop.source().await;
    rows(admin, "SET app.region = ''").await;
    rows(admin, "ALTER SYSTEM SET app.region = north").await;
    let defaults = "--timezone=Europe/Berlin --datestyle=ISO,DMY --lock-timeout=2min \
        --default-transaction-isolation=serializable --plpgsql.variable-conflict=use_column \
        --lc-time=C.UTF-8 --app.price-list=net";
    shop.postgres.crash(&format!("{SETTINGS} {defaults}")).await;
    shop.import_as("postgres");
    rows(&mut shop.source().await, "REFRESH MATERIALIZED VIEW days").await;
    rows(&mut shop.cluster.connect(0).await, "ALTER ROLE ALL SET IntervalStyle = iso_8601").await;
    shop.expect(&["--check"], 0, "The import can start").await;
    drop(shop.following().await);

    let [source, target] = [shop.postgres.port, shop.cluster.nodes[0].port];
    rows(&mut shop.cluster.connect(0).await, "ALTER USER clerk PASSWORD 'p'").await;
    let mut before = Vec::new();
    for user in ["postgres", "clerk:p"] {
        before.push((user, rows(&mut log_in(user, source).await.unwrap(), ANSWERS).await));
    }
    let mut switch = shop.command(&["--switch", "--watch=0"]);
    switch.env("PGTZ", "America/Lima");
    output(switch).await;
    shop.assert_equal().await;
    for (user, answers) in before {
        assert_eq!(rows(&mut log_in(user, target).await.unwrap(), ANSWERS).await, answers);
    }
    assert_eq!(rows(&mut shop.cluster.connect(0).await, "SHOW TimeZone").await, ["UTC"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_setting_stays_behind_only_if_it_is_named() {
    let schema =
        "ALTER ROLE mover SET TimeZone = 'Asia/Tokyo'; ALTER ROLE clerk SET array_nulls = off";
    let mut shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    let labels = ["SETTING timezone", "SETTING array_nulls OF clerk"];
    shop.fails_with(&["--check"], &labels).await;
    shop.fails_with(&["--follow"], &["hides the server's default", labels[0]]).await;
    rows(&mut shop.source().await, "ALTER DATABASE shop SET TimeZone = 'Europe/Paris'").await;
    shop.fails_with(&["--follow"], &[&format!("--skip '{}'", labels[1])]).await;
    shop.spawn(&["--follow", "--skip", labels[1]]).until("Following").await;

    shop.postgres.crash(&format!("{SETTINGS} --transform-null-equals=on")).await;
    shop.fails_with(&["--switch"], &["--skip 'SETTING transform_null_equals'"]).await;
    shop.switch_with(&["--skip=SETTING transform_null_equals"]).await;
    assert_eq!(rows(&mut shop.target().await, "SHOW TimeZone").await, ["Europe/Paris"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn clients_keep_the_old_encoding() {
    let mut shop = Move::prepare(SMALL).await;
    let create = "CREATE DATABASE old TEMPLATE template0 ENCODING LATIN1";
    rows(&mut connect(shop.postgres.port).await, create).await;
    shop.source_url = shop.source_url.replace("/shop", "/old");
    drop(shop.following().await);
    let stored = "SELECT setconfig @> '{client_encoding=LATIN1}' FROM pg_db_role_setting";
    assert_eq!(rows(&mut shop.target().await, stored).await, ["t"]);
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn labels_do_not_depend_on_the_sources_quoting() {
    let schema = "ALTER DATABASE shop SET quote_all_identifiers = on; \
        CREATE FUNCTION peek(id int) RETURNS int RETURN id; GRANT ALL ON FUNCTION peek TO clerk";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    let label = "ACL FUNCTION public.peek(id integer)";
    let flags = ["--follow", "--skip=SETTING quote_all_identifiers", "--skip", label];
    shop.spawn(&flags).until("Following").await;
    let grants = "SELECT count(proacl) FROM pg_proc WHERE proname = 'peek'";
    assert_eq!(rows(&mut shop.target().await, grants).await, ["0"]);
    shop.expect(&["--switch", "--watch=0"], 0, "Switched").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_slot_or_a_tablespace_stays_behind_only_if_it_is_named() {
    let shop = Move::prepare(SMALL).await;
    let source = &mut shop.source().await;
    rows(source, "SET allow_in_place_tablespaces = on").await;
    rows(source, "CREATE TABLESPACE vault LOCATION ''").await;
    rows(source, "ALTER TABLE t SET TABLESPACE vault").await;
    rows(source, "SELECT pg_create_logical_replication_slot('search', 'pgoutput')").await;
    for action in ["--check", "--follow"] {
        shop.fails_with(&[action], &["SLOT search: ", "TABLESPACE vault: "]).await;
    }
    let flags = ["--follow", "--skip=SLOT search", "--skip=TABLESPACE vault"];
    shop.spawn(&flags).until("Following").await;

    rows(source, "SELECT pg_create_logical_replication_slot('later', 'pgoutput')").await;
    shop.fails_with(&["--switch"], &["SLOT later: "]).await;
    shop.expect(&["--switch", "--watch=0", "--skip=SLOT later"], 0, "Switched").await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_unique_key_that_depends_on_the_time_zone_stops_the_import() {
    let schema = "ALTER DATABASE shop SET timezone = 'Asia/Tokyo'; SET timezone = 'Asia/Tokyo'; \
        CREATE TABLE visits (at timestamptz PRIMARY KEY); INSERT INTO visits VALUES ('2030-01-01 08:00'); \
        CREATE FUNCTION day_of(timestamptz) RETURNS date IMMUTABLE RETURN $1::date; \
        CREATE UNIQUE INDEX daily ON visits (day_of(at))";
    let shop = Move::prepare(&format!("{SMALL}; {schema}")).await;
    for action in ["--check", "--follow"] {
        shop.fails_with(&[action], &["daily", "depends on this session's timezone"]).await;
    }
}

/// In Tokyo, only the later visits are on another day than in UTC.
const VISITS: &str = "CREATE FUNCTION day_of(timestamptz) RETURNS date IMMUTABLE RETURN $1::date; \
    CREATE TABLE visits (at timestamptz, day date GENERATED ALWAYS AS (day_of(at)) STORED); \
    SET timezone = 'Asia/Tokyo'; INSERT INTO visits \
      SELECT timestamptz '2030-01-01 00:00+00' + n * interval '10 min' FROM generate_series(1, 120) n";

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn generated_columns_get_the_zone_of_the_database_and_partition_keys_need_their_own() {
    let schema = "ALTER DATABASE shop SET timezone = 'Asia/Tokyo'; \
        CREATE FUNCTION local_day(timestamptz) RETURNS date IMMUTABLE RETURN $1::date; \
        CREATE TABLE shifts (at timestamptz) PARTITION BY LIST (local_day(at)); \
        CREATE TABLE opening PARTITION OF shifts FOR VALUES IN ('2030-01-01'); \
        INSERT INTO shifts VALUES ('2030-01-01 08:00')";
    let shop = Move::prepare(&format!("{VISITS}; {schema}")).await;
    shop.fails_with(&["--check"], &["table \"shifts\" depends on this session's timezone"]).await;
    let remedy = "ALTER FUNCTION local_day SET timezone = 'Asia/Tokyo'";
    rows(&mut shop.source().await, remedy).await;
    shop.expect(&["--check"], 0, "The import can start").await;
    let _follower = shop.following().await;
    // Without a key, the follower finds these rows by their text.
    let changes = "DELETE FROM visits WHERE at < '2030-01-01 01:00+00'; \
        UPDATE visits SET at = at + '1 hour'";
    rows(&mut shop.source().await, changes).await;
    shop.switch().await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn a_generated_column_from_another_time_zone_is_named() {
    let shop = Move::prepare(&format!("ALTER DATABASE shop SET timezone = 'UTC'; {VISITS}")).await;
    shop.fails_with(&["--check"], &["TABLE public.visits, column \"day\"", "SET timezone"]).await;
    shop.fails_with(&["--follow"], &["Only generated columns differ: at least one of \"day\""])
        .await;
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-import"]
async fn limits_on_writes_and_logins_stay_behind_only_if_they_are_named() {
    let frozen = "ALTER DATABASE shop SET default_transaction_read_only = yes";
    let mut shop = Move::prepare(&format!("{SMALL}; {frozen}")).await;
    shop.import_as("postgres");
    let path = rows(&mut shop.source().await, "SHOW hba_file").await.remove(0);
    let (own, setting) =
        ("host all all 127.0.0.1/32 trust", "SETTING default_transaction_read_only");
    for (rules, is_limited) in [
        ("", false),
        ("host all all 0.0.0.0/0 md5\nhost all clerk 192.0.2.0/24 md5", false),
        ("host all clerk all reject\nhost all all all md5", true),
        ("host shop clerk all md5\nhost wiki all all md5", true),
        ("host all all 192.0.2.0/24 md5", true),
    ] {
        std::fs::write(&path, format!("{own}\n{rules}\n")).unwrap();
        let refusal = shop.fails_with(&["--follow"], &[setting]).await;
        assert_eq!(refusal.contains("ACCESS RULES"), is_limited, "{rules}: {refusal}");
    }
    let flags = ["--follow", &format!("--skip={setting}"), "--skip=ACCESS RULES"];
    shop.spawn(&flags).until("Following").await;
    shop.expect(&["--switch", "--watch=0"], 0, "Switched").await;
}
