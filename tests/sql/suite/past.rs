//! Who may read history: by `quorate.read_at`, an imported snapshot, or a feed.

use std::fmt::Debug;

use quorate_sql_client::{Connection, Target};
use sql_tests::cluster::{Cluster, rows};

use crate::{code, start};

const ALLOWED: &str = "ok";
const REFUSED: &str = "42501";
/// Each story has these objects anew. `app` logs in, and reads.
const OBJECTS: &str = "CREATE USER app PASSWORD 'x'; CREATE ROLE team; CREATE SCHEMA s; \
    GRANT USAGE ON SCHEMA s TO PUBLIC; CREATE TABLE s.t (id int PRIMARY KEY, secret text); \
    INSERT INTO s.t VALUES (1, 'secret'); CREATE VIEW s.v AS TABLE s.t";
const CLEAR: &str = "DROP SCHEMA IF EXISTS s, other CASCADE; DROP OWNED BY app, team; \
    DROP ROLE app, team; GRANT CONNECT ON DATABASE postgres TO PUBLIC";
const GRANT: &str = "GRANT SELECT ON s.t TO app";
const REVOKE: &str = "REVOKE ALL ON s.t FROM app";
const JOIN: &str = "GRANT team TO app";
const OF_TEAM: &str = "GRANT SELECT ON s.t TO team";
const DROP: &str = "DROP TABLE s.t CASCADE";

/// `postgres` changes things on the first node, and `app` reads on the last.
struct Scene {
    cluster: Cluster,
    administrator: Connection,
}

impl Scene {
    async fn open(nodes: usize) -> Self {
        let cluster = start(nodes, &[]).await;
        Self { administrator: cluster.connect(0).await, cluster }
    }

    /// Returns the position between the two parts. Each statement after it commits by itself.
    async fn play(&mut self, before: &[&str], after: &[&str]) -> u64 {
        rows(&mut self.administrator, &[&[OBJECTS], before].concat().join("; ")).await;
        let at = self.position().await;
        for sql in after {
            rows(&mut self.administrator, sql).await;
        }
        at
    }

    async fn position(&mut self) -> u64 {
        rows(&mut self.administrator, "SELECT quorate.current_position()").await[0].parse().unwrap()
    }

    async fn log_in(&self) -> Connection {
        let url = format!(
            "postgres://app:x@127.0.0.1:{}/postgres",
            self.cluster.nodes.last().unwrap().port
        );
        Connection::open(&url.parse::<Target>().unwrap()).await.unwrap()
    }

    async fn expect(&self, expected: &str, queries: &[String], story: impl Debug) {
        let app = &mut self.log_in().await;
        for sql in queries {
            assert_eq!(code(app.query(sql).await), expected, "{story:?} {sql}");
            rows(app, "ROLLBACK").await;
            rows(app, "RESET ALL").await;
        }
    }

    async fn clear(&mut self) {
        rows(&mut self.administrator, CLEAR).await;
    }
}

fn read_at(at: u64, query: &str) -> String {
    format!("SET quorate.read_at = '{at}'; {query}")
}

fn imported(at: u64, query: &str) -> String {
    let name = format!("{:08X}-{:08X}-1", at >> 32, at & 0xFFFF_FFFF);
    format!(
        "BEGIN ISOLATION LEVEL REPEATABLE READ; SET TRANSACTION SNAPSHOT '{name}'; {query}; END"
    )
}

fn feed(at: u64) -> String {
    format!("SELECT * FROM quorate.feed('s.t', {at}, {at}, initial => true)")
}

#[tokio::test]
async fn a_role_needs_its_right_then_and_ever_since() {
    let (usage, no_usage) =
        ("GRANT USAGE ON SCHEMA s TO app", "REVOKE ALL ON SCHEMA s FROM PUBLIC");
    let (superuser, ordinary) = ("ALTER ROLE app SUPERUSER", "ALTER ROLE app NOSUPERUSER");
    let (own, disown) = ("ALTER TABLE s.t OWNER TO app", "ALTER TABLE s.t OWNER TO team");
    let no_connect = "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC";
    let moves = [
        "CREATE SCHEMA other; ALTER TABLE s.t SET SCHEMA other",
        "ALTER TABLE other.t SET SCHEMA s",
    ];
    let stories: [(&[&str], &[&str], _); _] = [
        (&[GRANT], &[OF_TEAM, "ALTER TABLE s.t DROP secret CASCADE"], ALLOWED),
        (&[GRANT, OF_TEAM], &[JOIN, REVOKE], ALLOWED),
        (&[OF_TEAM, JOIN], &[GRANT, "REVOKE team FROM app"], ALLOWED),
        (&[GRANT], &[&format!("{REVOKE}; {GRANT}")], ALLOWED),
        (&[], &[superuser], ALLOWED),
        (&[], &[GRANT], REFUSED),
        (&[GRANT], &[REVOKE, GRANT], REFUSED),
        (&[OF_TEAM], &[JOIN], REFUSED),
        (&[OF_TEAM, JOIN], &["REVOKE team FROM app", JOIN], REFUSED),
        (&[], &["GRANT pg_read_all_data TO app"], REFUSED),
        (&[superuser], &[ordinary, GRANT], REFUSED),
        (&[own], &[disown, own], REFUSED),
        (&[GRANT], &[no_usage, usage], REFUSED),
        (&[GRANT], &moves, REFUSED),
        (&[GRANT, no_connect], &["GRANT CONNECT ON DATABASE postgres TO app"], REFUSED),
        (
            &["GRANT SELECT ON s.t TO PUBLIC; DROP ROLE app"],
            &["CREATE USER app PASSWORD 'x'"],
            REFUSED,
        ),
    ];
    let scene = &mut Scene::open(2).await;
    for (before, after, expected) in stories {
        let at = scene.play(before, after).await;
        scene
            .expect(
                expected,
                &[read_at(at, "TABLE s.t"), imported(at, "TABLE s.t"), feed(at)],
                [before, after],
            )
            .await;
        scene.clear().await;
    }

    // A new member cannot borrow the group's longer rights.
    for (before, after, expected) in [(JOIN, OF_TEAM, ALLOWED), (OF_TEAM, JOIN, REFUSED)] {
        let at = scene.play(&[OF_TEAM, before], &[after]).await;
        for sql in [read_at(at, "TABLE s.t"), imported(at, "TABLE s.t"), feed(at)] {
            let app = &mut scene.log_in().await;
            rows(app, "SET ROLE team").await;
            assert_eq!(code(app.query(&sql).await), expected, "{before} {sql}");
        }
        scene.clear().await;
    }

    let at = scene.play(&["GRANT SELECT (id) ON s.t TO app"], &[GRANT]).await;
    let of_column =
        |name| [read_at, imported].map(|path| path(at, &format!("SELECT {name} FROM s.t")));
    scene.expect(ALLOWED, &of_column("id"), "a granted column").await;
    scene.expect(REFUSED, &of_column("secret"), "a column that was granted later").await;
    scene.expect(REFUSED, &[feed(at)], "all columns").await;

    // A write needs only its own right, and only now.
    rows(&mut scene.administrator, "CREATE TABLE s.log (n int)").await;
    let at = scene.position().await;
    rows(&mut scene.administrator, "GRANT INSERT ON s.log TO app").await;
    scene.expect(ALLOWED, &[imported(at, "INSERT INTO s.log VALUES (1)")], "a write").await;

    // A loss also reaches a transaction that has already read.
    let (at, app) = (scene.position().await, &mut scene.log_in().await);
    rows(app, &format!("BEGIN; {}", read_at(at, "TABLE s.t"))).await;
    for sql in [REVOKE, GRANT] {
        rows(&mut scene.administrator, sql).await;
    }
    assert_eq!(code(app.query("TABLE s.t").await), REFUSED);
}

#[tokio::test]
async fn a_dropped_table_keeps_the_rights_of_its_drop() {
    let stories: [(&[&str], &[&str], _); _] = [
        (&[GRANT], &[DROP], ALLOWED),
        (&[GRANT], &["DROP SCHEMA s CASCADE"], ALLOWED),
        (&[GRANT], &[REVOKE, DROP], REFUSED),
        (&[GRANT], &[&format!("{REVOKE}; {DROP}")], REFUSED),
        (&[GRANT], &[&format!("{OF_TEAM}; {DROP}")], ALLOWED),
        (
            &[GRANT],
            &[&format!("BEGIN; SAVEPOINT s; {REVOKE}; ROLLBACK TO s; {DROP}; END")],
            ALLOWED,
        ),
        (&[GRANT], &["REVOKE ALL ON SCHEMA s FROM PUBLIC; DROP SCHEMA s CASCADE"], REFUSED),
        (
            &["ALTER TABLE s.t OWNER TO app"],
            &[&format!("ALTER TABLE s.t OWNER TO team; {DROP}")],
            REFUSED,
        ),
        (&[GRANT], &["REVOKE ALL ON SCHEMA s FROM PUBLIC", "DROP SCHEMA s CASCADE"], REFUSED),
        (
            &[GRANT, "REVOKE CONNECT ON DATABASE postgres FROM PUBLIC"],
            &["GRANT CONNECT ON DATABASE postgres TO app", "DROP SCHEMA s CASCADE"],
            REFUSED,
        ),
        (&[OF_TEAM, JOIN], &[DROP, "REVOKE team FROM app", JOIN], REFUSED),
        (&[], &[DROP, "CREATE TABLE s.t (); GRANT SELECT ON s.t TO app"], REFUSED),
    ];
    let scene = &mut Scene::open(1).await;
    for (before, after, expected) in stories {
        let at = scene.play(before, after).await;
        scene.expect(expected, &[read_at(at, "TABLE s.t"), feed(at)], [before, after]).await;
        scene.clear().await;
    }
}

#[tokio::test]
async fn another_definition_of_a_view_needs_its_owner() {
    let grant = "GRANT SELECT ON s.v TO app";
    let narrow = "CREATE OR REPLACE VIEW s.v AS SELECT * FROM s.t WHERE id <> 1";
    let of_team = "ALTER VIEW s.v OWNER TO team";
    let nested = "ALTER VIEW s.v RENAME TO base; CREATE VIEW s.v AS TABLE s.base";
    let stories: [(&[&str], &[&str], _); _] = [
        (
            &[grant],
            &["ALTER TABLE s.t RENAME secret TO word", "ALTER TABLE s.t RENAME TO u"],
            ALLOWED,
        ),
        (&[OF_TEAM, of_team, JOIN], &[narrow], ALLOWED),
        (&[grant], &["CREATE SCHEMA other; ALTER TABLE s.t SET SCHEMA other"], ALLOWED),
        (&[grant], &[narrow], REFUSED),
        (&[grant], &["DROP VIEW s.v", narrow, grant], REFUSED),
        (&["GRANT pg_read_all_data TO app"], &["DROP VIEW s.v", narrow], REFUSED),
        (&[grant], &["ALTER VIEW s.v SET (security_barrier)"], REFUSED),
        (&[nested, grant], &[&narrow.replace("s.v", "s.base")], REFUSED),
        (&[OF_TEAM, of_team, grant], &["REVOKE ALL ON s.t FROM team", OF_TEAM], REFUSED),
    ];
    let scene = &mut Scene::open(1).await;
    for (before, after, expected) in stories {
        let at = scene.play(before, after).await;
        scene
            .expect(
                expected,
                &[read_at(at, "TABLE s.v"), imported(at, "TABLE s.v")],
                [before, after],
            )
            .await;
        scene.clear().await;
    }
}

#[tokio::test]
async fn a_view_that_asks_the_session_needs_its_owner() {
    let permissions = "CREATE TABLE s.allowed AS SELECT 'app'::name AS who; \
        CREATE FUNCTION s.me() RETURNS name LANGUAGE sql STABLE RETURN current_user; \
        CREATE VIEW s.myself WITH (security_invoker) AS SELECT current_user AS name; \
        GRANT SELECT ON s.v TO app";
    let as_invoker = "ALTER VIEW s.v SET (security_invoker); GRANT SELECT ON s.t, s.allowed TO app";
    let as_owner = "GRANT SELECT ON s.t, s.allowed TO team; ALTER VIEW s.v OWNER TO team";
    let stories: [(_, &[&str], _); _] = [
        ("who = current_user", &[], REFUSED),
        ("who = session_user", &[], REFUSED),
        ("who = getpgusername()", &[], REFUSED),
        ("who = current_setting('application_name')", &[], REFUSED),
        ("pg_has_role(who, 'member')", &[], REFUSED),
        ("who = s.me()", &[], REFUSED),
        ("who = (TABLE s.myself)", &[], REFUSED),
        ("who IN (SELECT role_name::name FROM information_schema.enabled_roles)", &[], REFUSED),
        ("who = current_user", &[as_invoker], ALLOWED),
        ("who = current_user", &[as_owner, JOIN], ALLOWED),
        ("who = 'app' AND now() IS NOT NULL", &[], ALLOWED),
    ];
    let scene = &mut Scene::open(1).await;
    for (condition, more, expected) in stories {
        let view = format!(
            "CREATE OR REPLACE VIEW s.v AS SELECT * FROM s.t \
             WHERE EXISTS (SELECT FROM s.allowed WHERE {condition})"
        );
        let before = [&[permissions, view.as_str()][..], more].concat();
        let at = scene.play(&before, &["DELETE FROM s.allowed"]).await;
        let queries = [read_at(at, "TABLE s.v"), imported(at, "TABLE s.v")];
        scene.expect(expected, &queries, &before).await;
        scene.clear().await;
    }
}

#[tokio::test]
async fn a_feed_needs_the_right_from_just_before_each_change() {
    let scene = &mut Scene::open(1).await;
    let (create, insert) = ("CREATE TABLE s.n (secret text)", "INSERT INTO s.n VALUES ('secret')");
    let (grant, revoke) = ("GRANT SELECT ON s.n TO app", "REVOKE ALL ON s.n FROM app");
    let stories: [(&[&str], _); _] = [
        (&[create, grant, insert], ALLOWED),
        (&[&format!("{create}; {insert}; {grant}")], ALLOWED),
        (&[create, insert, grant], REFUSED),
        (&[create, &format!("{insert}; {grant}")], REFUSED),
        (&[create, grant, insert, revoke, "DROP TABLE s.n"], REFUSED),
    ];
    for (after, expected) in stories {
        let at = scene.play(&[GRANT], after).await;
        let sql = format!("SELECT * FROM quorate.feed(NULL, {at}, quorate.current_position())");
        scene.expect(expected, &[sql], after).await;
        scene.clear().await;
    }

    // An open feed outlasts other DDL, but not a change while the right was gone.
    scene.play(&[GRANT], &[]).await;
    let app = &mut scene.log_in().await;
    rows(app, "BEGIN; DECLARE f CURSOR FOR SELECT operation FROM quorate.feed('s.t', progress => '1 h'); FETCH f").await;
    for sql in [OF_TEAM, "UPDATE s.t SET secret = 'a'"] {
        rows(&mut scene.administrator, sql).await;
    }
    assert_eq!(rows(app, "FETCH 2 f").await, ["update", "commit"]);
    for sql in [REVOKE, "UPDATE s.t SET secret = 'b'", GRANT] {
        rows(&mut scene.administrator, sql).await;
    }
    assert_eq!(code(app.query("FETCH f").await), REFUSED);
}

#[tokio::test]
async fn history_shows_no_row_that_a_policy_has_hidden_since() {
    let enable = "ALTER TABLE s.t ENABLE ROW LEVEL SECURITY";
    let disable = "ALTER TABLE s.t DISABLE ROW LEVEL SECURITY";
    let open = "CREATE POLICY p ON s.t USING (id = 1)";
    let narrow = "CREATE POLICY q ON s.t AS RESTRICTIVE USING (false)";
    let for_members = "CREATE POLICY p ON s.t USING ((SELECT pg_has_role('team', 'member')))";
    let by_name = "CREATE POLICY p ON s.t USING (current_user = 'app')";
    // The visible rows at that moment, and in its snapshot.
    let stories: [(&[&str], &[&str], _); _] = [
        (&[GRANT, enable, open], &["ALTER POLICY p ON s.t RENAME TO q"], ["1", "1"]),
        (&[GRANT, enable], &[open], ["0", REFUSED]),
        (&[GRANT, enable], &[disable], ["0", REFUSED]),
        (&[GRANT, enable, open], &[narrow], [REFUSED, "0"]),
        (&[GRANT], &[enable, disable], [REFUSED; 2]),
        (&[GRANT, enable], &["ALTER ROLE app BYPASSRLS"], [REFUSED; 2]),
        (&[GRANT, enable, for_members], &[JOIN], [REFUSED; 2]),
        (&[GRANT, enable, by_name], &[], ["1", "1"]),
        (&[GRANT, enable, "CREATE POLICY p ON s.t TO team USING (true)"], &[JOIN], [REFUSED; 2]),
        (
            &[GRANT, enable, "CREATE POLICY p ON s.t USING (EXISTS (TABLE pg_am))"],
            &[],
            [REFUSED; 2],
        ),
        (&[GRANT], &[&format!("{enable}; {DROP}")], [REFUSED, "42P01"]),
    ];
    let scene = &mut Scene::open(1).await;
    for (before, after, expected) in stories {
        let (at, count) = (scene.play(before, after).await, "SELECT count(*) FROM s.t");
        let queries = [read_at(at, count), imported(at, count).replace("; END", "")];
        for (sql, expected) in queries.into_iter().zip(expected) {
            if matches!(expected, "0" | "1") {
                assert_eq!(
                    rows(&mut scene.log_in().await, &sql).await,
                    [expected],
                    "{after:?} {sql}"
                );
            } else {
                scene.expect(expected, &[sql], [before, after]).await;
            }
        }
        scene.expect(REFUSED, &[feed(at)], [before, after]).await;
        scene.clear().await;
    }

    scene.play(&[GRANT], &[]).await;
    let app = &mut scene.log_in().await;
    rows(
        app,
        "BEGIN; DECLARE f CURSOR FOR SELECT FROM quorate.feed('s.t', progress => '1 h'); FETCH f",
    )
    .await;
    rows(&mut scene.administrator, &format!("UPDATE s.t SET secret = 'a'; {enable}")).await;
    assert_eq!(code(app.query("FETCH f").await), REFUSED);
}

#[tokio::test]
async fn other_paths_to_the_past_keep_the_rule() {
    let scene = &mut Scene::open(1).await;
    let view = "CREATE MATERIALIZED VIEW s.m AS TABLE s.t; GRANT SELECT, MAINTAIN ON s.m TO app";
    let at = scene.play(&[view], &["DELETE FROM s.t"]).await;
    scene.expect(REFUSED, &[imported(at, "REFRESH MATERIALIZED VIEW s.m")], view).await;
    scene
        .expect(
            ALLOWED,
            &[imported(at, "TABLE s.m").replace("SET TR", "SET CONSTRAINTS ALL DEFERRED; SET TR")],
            view,
        )
        .await;
    scene.clear().await;

    let hide = "CREATE SCHEMA other; ALTER TABLE s.t SET SCHEMA other; DROP TABLE other.t CASCADE";
    let at = scene.play(&[GRANT], &[hide]).await;
    scene.expect(REFUSED, &[read_at(at, "TABLE s.t")], hide).await;
    scene.clear().await;

    let sequence = "CREATE SEQUENCE s.n; GRANT SELECT ON s.n TO app";
    let at = scene
        .play(&[sequence, GRANT], &["REVOKE ALL ON s.n FROM app; SELECT setval('s.n', 7)"])
        .await;
    let app = &mut scene.log_in().await;
    assert_eq!(
        rows(app, &read_at(at, "SELECT pg_sequence_last_value('s.n') IS NULL")).await,
        ["t"]
    );
    rows(app, "RESET ALL").await;
    scene.clear().await;

    let (no_usage, usage) =
        ("REVOKE ALL ON SCHEMA s FROM PUBLIC", "GRANT USAGE ON SCHEMA s TO app");
    let at = scene.play(&[GRANT, no_usage], &[usage]).await;
    let own_view = imported(at, "CREATE TEMP VIEW own AS TABLE s.t; TABLE own");
    scene.expect(REFUSED, &[own_view], usage).await;
    scene.clear().await;

    let vanish = "CREATE SCHEMA other; ALTER TABLE s.t SET SCHEMA other; DROP SCHEMA other CASCADE";
    let at = scene.play(&[GRANT], &[vanish]).await;
    scene.expect(REFUSED, &[read_at(at, "TABLE s.t")], vanish).await;
}

#[tokio::test]
async fn the_history_of_other_objects_costs_a_reader_no_memory() {
    let cluster = start(1, &["--memory", "128MiB"]).await;
    let scene = &mut Scene { administrator: cluster.connect(0).await, cluster };
    let large = format!("CREATE OR REPLACE TEMP VIEW large AS SELECT '{}'", "x".repeat(200_000));
    let at = scene.play(&[GRANT], &[large.as_str(); 30]).await;
    scene.expect(ALLOWED, &[read_at(at, "TABLE s.t"), feed(at)], "large views").await;
}
