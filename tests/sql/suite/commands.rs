//! `quorate sql shell`, `nodes` and `ranges`.

use sql_tests::cluster::{rows, url};
use testkit::process::{free_port, run, run_with_input, until};

use crate::start;

#[tokio::test]
async fn the_shell_runs_a_script_up_to_its_first_error() {
    let cluster = start(1, &[]).await;
    let url = url(cluster.nodes[0].port);
    let script = "\u{feff}CREATE TABLE t (id int PRIMARY KEY,\r\n note text);\n\
        COPY t FROM STDIN;\n1\ta;\\033\n2\t\\N\n\\.\n\\dt\nTABLE t; INSERT INTO t VALUES (1); DROP TABLE t;";
    let ended = run_with_input(cluster.command(&["shell", &url]), script.as_bytes()).await;
    let expected = "CREATE TABLE\nCOPY 2\n Schema | Name | Type  | Owner\n\
        --------+------+-------+----------\n public | t    | table | postgres\n(1 row)\n \
        id | note\n----+----------\n 1  | a;\\u{1b}\n 2  | NULL\n(2 rows)\n";
    assert_eq!((ended.status, ended.stdout.as_str()), (Some(1), expected));
    assert!(ended.stderr.contains("\"t_pkey\" (23505)\nDETAIL: Key (id)=(1)"), "{}", ended.stderr);
    assert!(ended.stderr.starts_with("stopped at line 8\n"));
    let ended = run(cluster.command(&["shell", "--url", &url, "-c", "BEGIN; DROP TABLE t"])).await;
    assert!(ended.status == Some(1) && ended.stderr.contains("has no COMMIT"));

    let commands =
        ["shell", &url, "--csv", "-c", "COPY t FROM STDIN CSV", "-c", "TABLE t OFFSET 1"];
    let ended = run_with_input(cluster.command(&commands), b"3,\"a,b\"\r\n4,\"\"").await;
    assert_eq!(ended.stdout, "COPY 2\nid,note\n2,\n3,\"a,b\"\n4,\"\"\n");
}

#[tokio::test]
async fn nodes_and_ranges_show_the_cluster() {
    let mut cluster = start(3, &[]).await;
    rows(&mut cluster.connect(0).await, "ALTER SYSTEM SET quorate.range_max_bytes = '64kB'").await;
    let session = &mut cluster.connect(1).await;
    assert_eq!(rows(session, "SHOW quorate.range_max_bytes").await, ["64kB"]);
    rows(session, "CREATE TABLE wide AS SELECT repeat('x', 1000) FROM generate_series(1, 300)")
        .await;
    cluster.nodes[0].kill();
    let [down, up] = [0, 2].map(|index| cluster.nodes[index].port);
    let url = format!("--url=postgres://:{down},:{up}");
    let list = async |name| run(cluster.command(&[name, "--csv", &url])).await.stdout;
    let is_of_table = |line: &&str| line.contains("wide") && line.contains("\"{1,2,3}\"");
    until("splits", async || list("ranges").await.lines().filter(is_of_table).count() >= 4).await;
    let states =
        |table: String| Vec::from_iter(table.lines().flat_map(|it| it.split(',').nth(3))).join(" ");
    until("states", async || states(list("nodes").await) == "state unreachable live live").await;
    cluster.nodes[1].kill();
    let ended = run(cluster.command(&["nodes", &format!("--url=postgres://:{up},:{down}")])).await;
    assert!(ended.stderr.contains("cannot reach nodes 1, 2 (57P03)"), "{}", ended.stderr);

    let ended =
        run(cluster.command(&["nodes", &format!("--url=postgres://u:secret@:{}", free_port())]))
            .await;
    assert!(ended.stderr.contains("cannot connect") && !ended.stderr.contains("secret"));
}
