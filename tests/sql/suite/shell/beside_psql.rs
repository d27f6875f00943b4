//! Compares the shell with psql, and its descriptions on Quorate with those on PostgreSQL.

use sql_tests::postgres::Postgres;
use sql_tests::programs::{command, output};

use super::files::{DESCRIPTIONS, OBJECTS};
use super::{User, assert_fails, assert_has};
use crate::start;

/// `current_query()` shows where the client has cut.
const ROUTINES: &str = "-- a comment;
CREATE OR REPLACE FUNCTION sign_of(n int) RETURNS text LANGUAGE sql BEGIN ATOMIC
  SELECT 1; SELECT CASE WHEN n < 0 THEN 'end;' ELSE 'begin' END;
END; SELECT sign_of(-1), current_query();
CREATE OR REPLACE FUNCTION loud() RETURNS trigger LANGUAGE plpgsql AS $f$ BEGIN
  RAISE NOTICE $$;\\q %$$, NEW.name; RETURN NULL;
END $f$;
BEGIN; /* ; */ SELECT 'a
b'::bytea, current_query(); END;
SELECT 1 \\; SELECT current_query();
";

#[tokio::test]
#[ignore = "needs PostgreSQL 18: cargo xtask sql-dumps"]
async fn scripts_and_dumps_run_as_in_psql() {
    let (postgres, cluster) = tokio::join!(Postgres::start(0, "--fsync=off"), start(1, &[]));
    let [theirs, ours] = [postgres.port, cluster.nodes[0].port].map(User::of);
    theirs.output(&[], &format!("{OBJECTS} INSERT INTO a VALUES (1, E'é\\n\\\\.')")).await;
    ours.output(&[], &output(command(&format!("pg_dump {}", theirs.url))).await).await;
    let script = format!("TABLE a; {DESCRIPTIONS}");
    assert_eq!(ours.output(&[], &script).await, theirs.output(&[], &script).await);

    let copy =
        "CREATE TEMP TABLE c (a text);\nCOPY c FROM stdin;\nx\n\\.\n\\echo 'a  b' c\nTABLE c \\g\n";
    for (line_end, more) in [("\n", copy), ("\r\n", copy), ("\r", "")] {
        for mark in ["", "\u{feff}"] {
            theirs.write("script", &format!("{mark}{ROUTINES}{more}").replace('\n', line_end));
            let mut psql =
                command(&format!("psql -XA -v ON_ERROR_STOP=1 -f script {}", theirs.url));
            psql.current_dir(&theirs.home).env("PGCLIENTENCODING", "UTF8");
            assert_eq!(theirs.output(&["-Af", "script"], "").await, output(psql).await);
        }
    }
    show_routines(&theirs).await;
}

async fn show_routines(user: &User) {
    let trigger = "noisy BEFORE INSERT ON a FOR EACH ROW EXECUTE FUNCTION loud()";
    let script = format!("CREATE TRIGGER {trigger}; \\d a \\df+ \\sf loud \\sf sign_of(int)");
    let parts = [trigger, "public|sign_of|text|n integer|func", "RAISE NOTICE", "BEGIN ATOMIC"];
    assert_has(&user.output(&["-A"], &script).await, &parts);
    let ended = user.pipe(&[], "DO $$ BEGIN PERFORM nope; END $$").await;
    assert_fails(
        &ended,
        "LINE 1: SELECT nope\n               ^\nQUERY: SELECT nope\nCONTEXT: PL/pgSQL",
    );
    let script = "DO $$ BEGIN RAISE NOTICE 'early'; PERFORM pg_sleep(600); END $$;\r";
    user.at_prompt().press(script, &["NOTICE: early"]);
    // Both the rows and their notices exceed the buffers of the sockets.
    user.write("rows", &format!("2\t{}\n", "x".repeat(4000)).repeat(3000));
    assert_eq!(user.output(&[], "\\copy a FROM rows").await, "COPY 0\n");
}
