//! The line editor.

use std::os::unix::fs::PermissionsExt as _;

use super::{Terminal, User, assert_has};
use crate::start;

const HISTORY: &str = ".local/state/quorate/sql-history";

fn paste_line(terminal: &mut Terminal, bytes: usize) {
    let count = bytes / 10;
    let text = "abcdefg\té".repeat(count);
    let statement =
        format!("SELECT '{text}\rend' = repeat(E'abcdefg\\té', {count}) || E'\\nend' AS whole;");
    terminal.press(&format!("\x1b[200~{statement}\x1b[201~\r"), &["\n t\n", "sql> "]);
    // Without brackets, the text arrives while the first statement runs.
    terminal.press(&format!("SELECT pg_sleep(0.05);\r{statement}\r"), &["\n t\n", "sql> "]);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_pasted_megabyte_arrives_whole() {
    let cluster = start(1, &[]).await;
    paste_line(&mut User::of(cluster.nodes[0].port).at_prompt(), 1 << 20);
}

#[tokio::test]
async fn the_editor_pastes_completes_pages_and_remembers() {
    let cluster = start(1, &[]).await;
    let user = User::of(cluster.nodes[0].port);
    let mut terminal = user.at_prompt();
    paste_line(&mut terminal, 20_000);
    terminal.press("CREATE TABLE notes (id int, remark text);\rCOPY notes FROM STDIN;\r", &[">> "]);
    terminal.press("1\tfirst\r\\.\r", &["COPY 1", "sql> "]);
    terminal.press("sel\trem\tfrom not\t;\r", &["\n first\n", "sql> "]);
    terminal.press("SHOW server_enc\t;\r\\conni\t\r", &["UTF8", "Connected to", "sql> "]);
    terminal
        .press("\x1b[200~SELECT 1 / 0;\rDROP TABLE notes;\x1b[201~\r", &["was not run", "sql> "]);
    terminal.press("DROP TABLE notes\r", &["...> "]);
    terminal.press("\x03", &["sql> "]);
    terminal.press("SELECT generate_series(1, 30) FROM notes;\r", &["paged:(30 rows)", "sql> "]);
    terminal
        .press("SELECT 6 *\r7; CREATE USER ann PASSWORD\r'hunter2';\r", &["CREATE ROLE", "sql> "]);
    let url = user.url.replace('@', ":hunter2@");
    terminal.press(&format!("\\c {url}\r"), &["Connected to", "sql> "]);
    terminal.press("\x04", &[]);
    assert_eq!(terminal.process.ended().await, Some(0));

    assert_has(&user.read(HISTORY), &["select remark from notes ;"]);
    assert!(!user.read(HISTORY).contains("hunter2"));
    assert_eq!(user.home.path().join(HISTORY).metadata().unwrap().permissions().mode() & 0o077, 0);
    let mut command = user.shell(&[]);
    command
        .env("EDITOR", "sed -i.old s/7/8/")
        .env("TMPDIR", user.home.path())
        .env("PAGER", "./absent");
    let mut terminal = Terminal::run(command);
    terminal.expect(&["sql> "]);
    terminal.press("\x1b[A\r\\e\r", &[" 42\n", " 48\n", "sql> "]);
    terminal.press("SELECT generate_series(1, 30);\r", &["\n(30 rows)"]);
}

#[tokio::test]
async fn a_new_password_is_typed_twice_and_never_shown() {
    let cluster = start(1, &[]).await;
    let user = User::of(cluster.nodes[0].port);
    user.output(&[], r#"CREATE USER "pg""Ada"; CREATE USER ann"#).await;
    super::assert_fails(&user.pipe(&[], "\\password ann\nhunter2\n").await, "needs a terminal");
    let mut terminal = user.at_prompt();
    for (command, repeated, outcome) in [
        (r"\password ANN", "hunter2", "is changed"),
        (r#"\password "pg""Ada""#, "hunter2", "is changed"),
        (r"\password absent", "hunter2", "does not exist"),
        (r"\password", "other", "nothing was changed"),
    ] {
        terminal.press(&format!("{command}\r"), &["New password of"]);
        terminal.type_unseen("hunter2\r", &["Repeat it"]).await;
        terminal.type_unseen(&format!("{repeated}\r"), &[outcome, "sql> "]).await;
    }
    let url = user.url.replace("postgres@", "ann:hunter2@");
    assert!(quorate_sql_client::Connection::open(&url.parse().unwrap()).await.is_ok());
}

#[tokio::test]
async fn the_help_has_examples_that_the_server_knows() {
    let cluster = start(1, &[]).await;
    let (user, session) = (User::of(cluster.nodes[0].port), &mut cluster.connect(0).await);
    let help = user.output(&[], r"\h create table notes").await;
    assert_has(&help, &["Example: CREATE TABLE notes", "sql-createtable.html"]);
    assert_has(&user.output(&[], r"\h create nonsense").await, &["\n  INSERT\n", r"\? lists"]);
    super::assert_fails(&user.pipe(&[], "SHOW TABLES").await, r"\dt lists the tables");
    for line in include_str!("../../../../crates/sql-node/src/shell/statements.txt").lines() {
        let outcome = crate::code(session.query(line.rsplit('|').next().unwrap()).await);
        assert!(!["42601", "0A000"].contains(&outcome.as_str()), "{line}");
    }
}
