//! Files, formats and backslash commands in scripts.

use super::{User, assert_fails, assert_has};
use crate::start;

pub(super) const OBJECTS: &str = r#"CREATE TYPE mood AS ENUM ('glad');
    CREATE TABLE a (id serial PRIMARY KEY, name text UNIQUE CHECK (name <> ''));
    CREATE TABLE "It's b" (a int REFERENCES a, twice int GENERATED ALWAYS AS (a * 2) STORED);
    CREATE VIEW v AS SELECT id FROM a; COMMENT ON COLUMN a.name IS 'in full';"#;
pub(super) const DESCRIPTIONS: &str =
    r#"\d \d+ A \d "It's"* \d public.v \d a_id_seq \di \dn+ \du+ \dp \dT+ \sv v"#;

#[tokio::test]
async fn scripts_have_files_formats_and_descriptions() {
    let cluster = start(1, &[]).await;
    let user = &User::of(cluster.nodes[0].port);
    user.output(&[], OBJECTS).await;
    describe(user).await;
    copy(user).await;
    stop_or_continue(user).await;
    run_nothing_else(user).await;
    let row = "SELECT 1.50 a, 'NaN'::float8 a, true b, NULL c, '[1,\n2]'::json d, '\"日本' e";
    let object = r#"{"a": 1.50, "a_2": "NaN", "b": true, "c": null, "d": [1, 2], "e": "\"日本"}"#;
    assert_eq!(user.output(&["--json"], &format!("BEGIN; {row}; END")).await.trim(), object);
    let table = " a    | a   | b | c    | d       | e\n------+-----+---+------+---------+-------\n \
        1.50 | NaN | t | NULL | [1,\\n2] | \"日本\n(1 row)\n";
    assert_eq!(user.output(&[], row).await, table);

    user.write("in/outer", "\u{feff}\\ir inner\r\n");
    user.write("in/inner", "-- old Mac\rSELECT 2;\r");
    let flags = ["-Atc", "SELECT 1", "-f", "in/outer", "-c", "SELECT 3", "-f", "-"];
    assert_eq!(user.output(&flags, "SELECT 4").await, "1\n2\n3\n4\n");
    let dump = "\\restrict k\nCREATE DATABASE \"a 'b\";\n\\unrestrict k\n\\encoding SQL_ASCII\n\
        \\connect -reuse-previous=on \"dbname='a \\'b'\"\nSELECT current_database();";
    assert_eq!(user.output(&["-Atq"], dump).await, "a 'b\n");
}

async fn describe(user: &User) {
    let closer = "CREATE FUNCTION format(text, name, text) RETURNS text RETURN 'not built in'";
    user.output(&[], closer).await;
    let text = user
        .output(&["-A"], &format!("{DESCRIPTIONS} \\dt+ \\l+ \\dx \\df+ \\d a_pkey \\dt;"))
        .await;
    assert_has(
        &text,
        &[
            "id|integer||not null|nextval('a_id_seq'::regclass)|\nname|text||||in full\n",
            "\"a_pkey\" PRIMARY KEY, btree (id)",
            "Foreign-key constraints:\n    \"It's b_a_fkey\" FOREIGN KEY (a) REFERENCES a(id)",
            "public|mood|glad",
        ],
    );
}

async fn copy(user: &User) {
    user.write("my rows", "\u{feff}1,é\r\n2,\"a,b\"\r\n");
    user.write("out", "a longer, earlier export");
    assert_fails(&user.pipe(&[], "\\copy nope TO out").await, "42P01");
    assert_eq!(user.read("out"), "a longer, earlier export");
    let script =
        "\\copy a(id, name) from 'my rows' csv\n\\copy (SELECT * FROM a ORDER BY 1) TO out;";
    assert_eq!(user.output(&[], script).await, "COPY 2\nCOPY 2\n");
    assert_eq!(user.read("out"), "1\té\n2\ta,b\n");
}

async fn stop_or_continue(user: &User) {
    user.write("loop", "\\i loop");
    for (script, message) in [
        ("\\restrict k\n\\copy a TO leak", "restricted"),
        ("\\restrict k\n\\unrestrict j", "needs the key"),
        ("\\c nope\nDELETE FROM a", "3D000"),
        ("BEGIN; \\c postgres", "open transaction"),
        ("DELETE FROM a\0 WHERE false", "not UTF-8"),
        ("\\if false\nDELETE FROM a", "unknown command \\if"),
        ("\\i loop", "too deeply"),
        ("\\i absent", "absent: No such file"),
        ("\\i", "usage: \\i FILE"),
        ("\\d nope", "matches nope"),
    ] {
        assert_fails(&user.pipe(&["--keep-going"], script).await, message);
    }
    assert_fails(&user.pipe(&["-1"], "DELETE FROM a; SELECT 1 / 0").await, "22012");
    let rows = "DELETE FROM a;\n".repeat(20_000);
    user.write("bad", &format!("COPY nope FROM stdin;\n{rows}\\.\nCOPY a FROM stdin;\n{rows}\\.\nSELECT count(*) FROM a"));
    let ended = user.pipe(&["-At", "--keep-going", "-f", "bad"], "").await;
    assert_fails(&ended, "2 of the statements failed");
    assert_eq!(ended.stdout, "2\n");
}

async fn run_nothing_else(user: &User) {
    let flags = ["-Atqc", "SELECT 1", "-c", r"\timing off \\ SELECT 2 \g \\ SELECT 3 \r"];
    assert_eq!(user.output(&flags, "").await, "1\n2\n");
    let script = "SELECT 1; COPY a FROM stdin;\n\\.\n\\g\n\\.\n";
    assert_eq!(user.output(&["-At"], script).await, "1\nCOPY 0\nCOPY 0\n");
    for copy in [r"RESET ALL \; COPY nope FROM stdin;", r"COPY nope FROM stdin \g"] {
        let script = format!("{copy}\nSELECT 1;\n\\.\nSELECT 2;");
        assert_eq!(user.pipe(&["-Atq", "--keep-going"], &script).await.stdout, "2\n");
    }
}
