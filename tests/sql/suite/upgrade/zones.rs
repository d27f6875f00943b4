//! An upgrade to a program with other rules for one time zone.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::code;

/// The last line of the zone's file, and one of equal length in which summer time ends in December.
const RULE: &[u8] = b"\nNZST-12NZDT,M9.5.0,M4.1.0/3\n";
const NEW_RULE: &[u8] = b"\nNZST-12NZDT,M09.5.0,M12.1.0\n";

/// The new rules move the first booking from the 11th to the 10th.
const SCHEMA: &str = "CREATE TABLE bookings (id int PRIMARY KEY, at timestamptz, zone text, \
        shown date GENERATED ALWAYS AS (at AT TIME ZONE zone)); \
    CREATE FUNCTION day(timestamptz) RETURNS date IMMUTABLE LANGUAGE plpgsql \
        SET timezone = 'NZ' AS 'BEGIN RETURN $1; END'; \
    CREATE UNIQUE INDEX one_a_day ON bookings (((at AT TIME ZONE 'Pacific/Auckland')::date)); \
    CREATE INDEX by_column ON bookings ((at AT TIME ZONE zone)); \
    CREATE INDEX by_function ON bookings (day(at)); \
    CREATE INDEX in_utc ON bookings (date_trunc('day', at AT TIME ZONE 'UTC')) WHERE at IS NOT NULL; \
    INSERT INTO bookings VALUES (1, '2040-01-10 11:30+00', 'NZ')";
const BY_INDEX: &str = "SET enable_seqscan = off; SELECT id, day(at) FROM bookings \
    WHERE (at AT TIME ZONE 'Pacific/Auckland')::date = day('2040-01-10 11:30+00')";
const ADOPTED: &str = "adopted new rules of time zones";

fn program_with_new_rule(directory: &Path) -> Program {
    let mut bytes = fs::read(program().path).unwrap();
    let places = Vec::from_iter(memchr::memmem::find_iter(&bytes, RULE));
    assert!(!places.is_empty(), "New Zealand has changed its rules");
    for place in places {
        bytes[place..][..RULE.len()].copy_from_slice(NEW_RULE);
    }
    let path = directory.join("quorate");
    fs::write(&path, bytes).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    Program { path, ..program() }
}

/// All nodes find the first booking on this day, and can change it.
async fn check_day(cluster: &Cluster, day: &str) {
    for index in 0..cluster.nodes.len() {
        let session = &mut cluster.connect(index).await;
        assert_eq!(rows(session, BY_INDEX).await, [format!("1|{day}")]);
        let shown = rows(session, "SELECT shown FROM bookings WHERE id = 1").await;
        assert_eq!(shown, [day]);
        let same_day = format!("INSERT INTO bookings VALUES (9, '{day} 02:00+00', 'UTC')");
        assert_eq!(code(session.query(&same_day).await), "23505");
        rows(session, "WITH old AS (DELETE FROM bookings WHERE id = 1 RETURNING *) INSERT INTO bookings (id, at, zone) SELECT id, at, zone FROM old").await;
        crate::check::find_nothing(cluster, index).await;
    }
}

#[tokio::test]
async fn indexes_and_all_nodes_follow_new_rules_together() {
    let directory = tempfile::tempdir().unwrap();
    let later = program_with_new_rule(directory.path());
    let mut cluster = crate::start(3, &[]).await;
    query(&cluster, SCHEMA).await;
    let backups = directory.path().join("backups").display().to_string();
    query(&cluster, &format!("SELECT quorate.backup('{backups}')")).await;
    let open = &mut cluster.connect(2).await;
    rows(open, "SET timezone = 'NZ'").await;

    // With the new rules, these two bookings would share a day.
    query(&cluster, "INSERT INTO bookings VALUES (2, '2040-01-10 01:00+00', 'NZ')").await;
    restart(&mut cluster, 0, later.clone()).await;
    cluster.nodes[0].until_logged("keeps its old rules of time zones").await;
    check_day(&cluster, "2040-01-11").await;

    query(&cluster, "DELETE FROM bookings WHERE id = 2").await;
    let before = query(&cluster, "SELECT quorate.current_position()").await.remove(0);
    restart(&mut cluster, 1, later.clone()).await;
    cluster.nodes[1].until_logged(ADOPTED).await;
    let log = cluster.log(1);
    assert!(log.contains(r#"["one_a_day", "by_column", "by_function"]"#), "{log}");
    check_day(&cluster, "2040-01-10").await;
    assert_eq!(rows(open, "SELECT at FROM bookings").await, ["2040-01-10 23:30:00+12"]);

    rows(open, &format!("SET quorate.read_at = '{before}'")).await;
    assert_eq!(rows(open, BY_INDEX).await, ["1|2040-01-10"]);

    // The earlier program does not bring its rules back.
    restart(&mut cluster, 1, program()).await;
    check_day(&cluster, "2040-01-10").await;

    // A backup has entries by the old rules.
    let restore = format!("restore {backups} --database postgres --as restored");
    crate::backups::succeeds(&cluster, &restore, "").await;
    crate::check::find_nothing(&cluster, 2).await;
    let restored = &mut crate::backups::open(&cluster, 2, "restored").await;
    assert_eq!(rows(restored, "SELECT shown FROM bookings").await, ["2040-01-10"]);
}

#[tokio::test]
async fn a_virtual_column_follows_beside_routines_and_publications() {
    let directory = tempfile::tempdir().unwrap();
    let later = program_with_new_rule(directory.path());
    let mut cluster = crate::start(1, &[]).await;
    let schema = "CREATE FUNCTION ok(date) RETURNS bool IMMUTABLE RETURN true; \
        CREATE DOMAIN day AS date CHECK (ok(VALUE)); \
        CREATE TABLE t (at timestamptz, v date GENERATED ALWAYS AS ((at AT TIME ZONE 'NZ')::day)); \
        CREATE FUNCTION f(t) RETURNS date IMMUTABLE RETURN $1.v; \
        ALTER TABLE t ADD EXCLUDE USING gist (daterange(f(t), f(t) + 1) WITH &&); \
        INSERT INTO t VALUES ('2040-01-10 11:30+00'); CREATE PUBLICATION p FOR TABLE t";
    query(&cluster, schema).await;
    let backups = directory.path().join("backups").display().to_string();
    query(&cluster, &format!("SELECT quorate.backup('{backups}')")).await;
    restart(&mut cluster, 0, later.clone()).await;
    cluster.nodes[0].until_logged("needs a replica identity").await;
    assert_eq!(query(&cluster, "SELECT v FROM t").await, ["2040-01-11"]);

    query(&cluster, "DROP PUBLICATION p").await;
    restart(&mut cluster, 0, later).await;
    cluster.nodes[0].until_logged(ADOPTED).await;
    assert_eq!(query(&cluster, "SELECT v FROM t").await, ["2040-01-10"]);

    let restore = format!("restore {backups} --database postgres --as restored");
    crate::backups::succeeds(&cluster, &restore, "").await;
    let restored = &mut crate::backups::open(&cluster, 0, "restored").await;
    assert_eq!(rows(restored, "SELECT v FROM t").await, ["2040-01-10"]);
    crate::check::find_nothing(&cluster, 0).await;
}

#[tokio::test]
async fn a_row_that_would_leave_its_partition_keeps_the_old_rules() {
    let directory = tempfile::tempdir().unwrap();
    let later = program_with_new_rule(directory.path());
    let mut cluster = crate::start(1, &[]).await;
    let schema = "CREATE TABLE t (at timestamptz) PARTITION BY LIST (((at AT TIME ZONE 'NZ')::date)); \
        CREATE TABLE eleventh PARTITION OF t FOR VALUES IN ('2040-01-11'); \
        CREATE TABLE rest PARTITION OF t DEFAULT; INSERT INTO t VALUES ('2040-01-10 11:30+00')";
    query(&cluster, schema).await;
    restart(&mut cluster, 0, later.clone()).await;
    cluster.nodes[0].until_logged("belongs to another partition").await;
    let found = "DELETE FROM t WHERE (at AT TIME ZONE 'NZ')::date = '2040-01-11' RETURNING 1";
    assert_eq!(query(&cluster, found).await, ["1"]);

    restart(&mut cluster, 0, later).await;
    cluster.nodes[0].until_logged(ADOPTED).await;
    let inserted = "INSERT INTO t VALUES ('2040-01-10 11:30+00') RETURNING tableoid::regclass";
    assert_eq!(query(&cluster, inserted).await, ["rest"]);
}

#[tokio::test]
async fn a_backup_whose_rows_do_not_fit_the_new_rules_is_refused_with_the_remedy() {
    let directory = tempfile::tempdir().unwrap();
    let (later, backups) = (program_with_new_rule(directory.path()), directory.path().join("b"));
    let mut cluster = crate::start(1, &[]).await;
    let schema = "CREATE TABLE keyed (at timestamptz); \
        CREATE UNIQUE INDEX ON keyed (((at AT TIME ZONE 'NZ')::date)); \
        INSERT INTO keyed VALUES ('2040-01-10 11:30+00'), ('2040-01-10 01:00+00'); \
        CREATE TABLE parted (at timestamptz) PARTITION BY LIST (((at AT TIME ZONE 'NZ')::date)); \
        CREATE TABLE eleventh PARTITION OF parted FOR VALUES IN ('2040-01-11'); \
        INSERT INTO parted VALUES ('2040-01-10 11:30+00')";
    query(&cluster, schema).await;
    query(&cluster, &format!("SELECT quorate.backup('{}')", backups.display())).await;
    query(&cluster, "DROP TABLE keyed, parted").await;
    restart(&mut cluster, 0, later).await;
    cluster.nodes[0].until_logged(ADOPTED).await;
    for table in ["keyed", "parted"] {
        let restore = format!("restore {} --database postgres --table {table}", backups.display());
        let ended = run(crate::backups::command(&cluster, &restore)).await;
        let has_remedy = ended.stderr.contains("new cluster of a release with those rules");
        assert!(ended.status == Some(1) && has_remedy, "{}", ended.stderr);
    }
}
