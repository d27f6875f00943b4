//! A session at a terminal: its display, Ctrl-C, and the loss of its connection.

use sql_tests::cluster::rows;
use testkit::process::until;

use super::{Terminal, User, assert_fails};
use crate::start;

#[tokio::test]
async fn a_terminal_gets_carets_and_true_columns() {
    let cluster = start(1, &[]).await;
    let mut command = User::of(cluster.nodes[0].port).shell(&[]);
    command.env("TERM", "dumb").current_dir("/");
    let mut terminal = Terminal::run(command);
    terminal.press(
        "SELECT 1,\r'日本', nope;\r",
        &["(42703)\nLINE 2: '日本', nope;\n                ^\n"],
    );
    let table = " 日本語  |       1\n NULL    |      20\n ∅       |       3\n a      +|       4\n b       |\n";
    terminal.press("VALUES ('日本語', 1), ('NULL', 20), (NULL, 3), (E'a\\nb', 4);\r", &[table]);
    terminal.press("\\timing\rSELECT 5 AS a \\gx\r", &["RECORD 1 ]\na | 5\n", "Time: ", "sql> "]);
    terminal.press("SELECT 6 \\watch 0.01\r", &["(1 row)", "(1 row)"]);
    terminal.press("\x03", &["sql> "]);
    if cfg!(target_os = "linux") {
        terminal.press(&format!("SELECT '{}\r';\r", "x".repeat(5000)), &["has cut this line"]);
    }
}

#[tokio::test]
async fn a_lost_connection_reports_the_fate_of_its_transaction() {
    let cluster = start(1, &[]).await;
    let (user, admin) = (User::of(cluster.nodes[0].port), &mut cluster.connect(0).await);
    let mut end_session = async || {
        let end =
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()";
        rows(admin, end).await;
        until("its end", async || cluster.nodes[0].metric("sessions").await == 1).await;
    };
    let mut terminal = user.at_prompt();
    terminal.press("CREATE TABLE t (a int); BEGIN; INSERT INTO t VALUES (1);\r", &["sql*> "]);
    end_session().await;
    terminal.press("INSERT INTO t VALUES (2);\r", &["was rolled back", "Connected to", "sql!> "]);
    terminal.press("INSERT INTO t VALUES (3);\rCOMMIT;\r", &["25P02", "ROLLBACK", "sql> "]);
    terminal.press("SET search_path = other;\r", &["SET\n", "sql> "]);
    end_session().await;
    terminal.press("DROP TABLE t;\r", &["was not run", "Connected to", "sql> "]);
    end_session().await;
    terminal.press("TABLE t;\r", &["No transaction was open", "(0 rows)", "sql> "]);

    terminal.press("SELECT pg_sleep(600);\r", &[]);
    let sleeping = "SELECT FROM pg_stat_activity WHERE query LIKE 'SELECT pg_sleep%'";
    until("the statement", async || !rows(admin, sleeping).await.is_empty()).await;
    terminal.press("\x03", &["57014", "sql> "]);
    let script = "SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(600);";
    assert_fails(&user.pipe(&["--keep-going"], script).await, "outcome is unknown");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_shell_leaves_a_dead_or_frozen_node() {
    let mut cluster = start(3, &[]).await;
    let [first, second] = [0, 1].map(|index| cluster.nodes[index].client_address());
    let url = format!("postgres://{first},{second}?connect_timeout=0");
    let user = User { url, ..User::of(cluster.nodes[0].port) };
    let mut terminal = user.at_prompt();
    terminal.press("BEGIN;\r", &["sql*> "]);
    cluster.nodes[0].running().pause();
    terminal.press("COMMIT;\r", &[]);
    let answered = async || user.pipe(&["-At"], "SELECT 7").await.stdout == "7\n";
    until("the second host to answer", answered).await;
    terminal.press("\x03", &["Cancelling"]);
    terminal.press("\x03", &["outcome is unknown", &second, "sql> "]);
    cluster.nodes[0].running().resume();
    cluster.until_ready().await;
    cluster.nodes[1].kill();
    terminal.press("SELECT 6 * 7;\r", &[&first, " 42\n"]);
}
