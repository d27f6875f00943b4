//! The locales of databases. Logic files cover collations within one database.

use quorate_sql_client::Connection;
use sql_tests::cluster::{Cluster, rows};
use sql_tests::programs::output;
use testkit::process::run;

use crate::backups::{command, open};
use crate::{code, start};

const ACCOUNTS: &str = "CREATE TABLE accounts (email text PRIMARY KEY);
    CREATE UNIQUE INDEX one_account ON accounts (lower(email));
    INSERT INTO accounts VALUES ('Zoe'), ('École'), ('a c'), ('ab')";
const LOCALES: &str = "SELECT concat_ws(' ', datname, datlocprovider, datcollate, datlocale)
    FROM pg_database WHERE NOT datistemplate ORDER BY datname";

/// The order of the accounts, and what becomes of a second one with another case.
async fn behavior(session: &mut Connection) -> String {
    let order = rows(session, "TABLE accounts ORDER BY email").await.join(", ");
    let of_documents =
        rows(session, "TABLE accounts ORDER BY jsonb_build_object('a', email)").await;
    assert_eq!(of_documents.join(", "), order);
    let second = code(session.query("BEGIN; INSERT INTO accounts VALUES ('école')").await);
    rows(session, "ROLLBACK").await;
    format!("{order}: {second}")
}

#[tokio::test]
async fn each_database_follows_its_locale_also_after_a_restore() {
    let (source, target) =
        tokio::join!(start(1, &["--locale=C"]), start(1, &["--locale=sv_SE.UTF-8"]));
    let databases = [
        ("plain", "", "Zoe, a c, ab, École: ok"),
        ("unicode", "LOCALE 'C.UTF-8'", "Zoe, a c, ab, École: 23505"),
        ("libc", "LOCALE 'en_US.utf8'", "ab, a c, École, Zoe: 23505"),
        ("icu", "LOCALE_PROVIDER icu ICU_LOCALE 'en'", "a c, ab, École, Zoe: 23505"),
    ];
    let admin = &mut source.connect(0).await;
    for (name, options, expected) in databases {
        rows(admin, &format!("CREATE DATABASE {name} {options}")).await;
        let session = &mut open(&source, 0, name).await;
        rows(session, ACCOUNTS).await;
        assert_eq!(behavior(session).await, expected, "{name}");
    }
    for (options, expected) in [
        ("LOCALE 'en-US'", "42809"),
        ("LOCALE 'en_US.ISO-8859-1'", "42809"),
        ("LOCALE_PROVIDER icu", "22023"),
        ("ICU_LOCALE 'de'", "42P17"),
        ("LOCALE_PROVIDER builtin LOCALE 'de'", "42809"),
    ] {
        let created = admin.query(&format!("CREATE DATABASE wrong {options}")).await;
        assert_eq!(code(created), expected, "{options}");
    }
    rows(admin, "CREATE DOMAIN login AS text CHECK (VALUE = lower(VALUE))").await;
    let report = output(source.admin("doctor")).await;
    assert!(report.contains("database plain has the locale C, so index one_account"), "{report}");
    assert!(report.contains("database postgres has the locale C, so domain login"), "{report}");
    assert_eq!(report.matches("has the locale C").count(), 2, "{report}");

    // The target's own locale must not reach the restored indexes.
    rows(admin, ACCOUNTS).await;
    let directory = tempfile::tempdir().unwrap();
    output(command(&source, &format!("backup {}", directory.path().display()))).await;
    output(command(&target, &format!("restore {}", directory.path().display()))).await;
    for (name, _, expected) in databases.into_iter().chain([("postgres", "", databases[0].2)]) {
        assert_eq!(behavior(&mut open(&target, 0, name).await).await, expected, "{name}");
    }
    let restored = &mut target.connect(0).await;
    assert_eq!(rows(restored, LOCALES).await, rows(admin, LOCALES).await);
    assert_eq!(rows(restored, "SHOW quorate.default_locale").await, ["sv_SE.UTF-8"]);
}

#[tokio::test]
async fn a_new_cluster_knows_the_case_of_all_letters() {
    let cluster = start(3, &[]).await;
    let (mut first, mut second) = tokio::join!(cluster.connect(1), cluster.connect(2));
    for session in [&mut first, &mut second] {
        assert_eq!(rows(session, "SELECT upper('é')").await, ["É"]);
    }
    rows(&mut first, "CREATE DATABASE a").await;
    rows(&mut first, "ALTER SYSTEM SET quorate.default_locale = 'de-x-icu'").await;
    rows(&mut first, "CREATE DATABASE b").await;
    rows(&mut first, "CREATE DATABASE c LOCALE 'C'").await;
    let expected = ["a c C.UTF-8", "b i C de", "c c C", "postgres c C.UTF-8"];
    assert_eq!(rows(&mut second, LOCALES).await, expected);

    let refused = first.query("ALTER SYSTEM SET quorate.default_locale = 'German'").await;
    assert_eq!(code(refused), "22023");
    let ended = run(cluster.command(&["start", "--data-dir=unused", "--locale=German"])).await;
    assert!(ended.status == Some(2) && ended.stderr.contains("en_US.UTF-8"), "{}", ended.stderr);
}

#[tokio::test]
async fn an_existing_cluster_keeps_its_locale() {
    let mut cluster = Cluster::prepare(crate::program(), 1, &[]);
    cluster.nodes[0].flags.push("--locale=C".into());
    cluster.start_node(0);
    let mut cluster = cluster.init().await;
    cluster.connect(0).await;
    cluster.nodes[0].kill();
    cluster.nodes[0].flags.clear();
    cluster.start_node(0);
    cluster.until_ready().await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE DATABASE later").await;
    assert_eq!(rows(session, LOCALES).await, ["later c C", "postgres c C"]);
}

#[tokio::test]
async fn a_restore_brings_its_default_unless_the_target_has_chosen_one() {
    let (source, target) = tokio::join!(start(1, &["--locale=sv_SE.UTF-8"]), start(1, &[]));
    let directory = tempfile::tempdir().unwrap();
    output(command(&source, &format!("backup {}", directory.path().display()))).await;
    output(command(&target, &format!("restore {}", directory.path().display()))).await;
    let restored = &mut target.connect(0).await;
    assert_eq!(rows(restored, "SHOW quorate.default_locale").await, ["sv_SE.UTF-8"]);
}
