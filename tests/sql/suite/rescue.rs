//! The way back in after a lockout.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use quorate_sql_client::Connection;
use sql_tests::cluster::rows;
use testkit::process;

use crate::access::open;
use crate::{code, start};

#[tokio::test]
async fn the_holder_of_the_files_passes_every_lockout() {
    let rules = tempfile::NamedTempFile::new().unwrap();
    fs::write(&rules, "host all all all trust").unwrap();
    let cluster = start(1, &["--hba-file", rules.path().to_str().unwrap()]).await;
    rows(&mut cluster.connect(0).await, "CREATE DATABASE shop").await;
    let admin = &mut open(&cluster, 0, "postgres", "dbname=shop").await.unwrap();
    assert_eq!(code(admin.query("ALTER ROLE postgres NOSUPERUSER").await), "0A000");
    fs::write(&rules, "host all all all reject").unwrap();
    for lockout in [
        "ALTER DATABASE postgres ALLOW_CONNECTIONS false",
        "ALTER ROLE postgres NOLOGIN PASSWORD 'lost' VALID UNTIL '2001-01-01'",
        "ALTER ROLE ALL SET role = pg_monitor",
        "ALTER SYSTEM SET default_transaction_read_only = on",
        "SELECT pg_reload_conf()",
    ] {
        rows(admin, lockout).await;
    }
    assert_eq!(code(open(&cluster, 0, "postgres:lost", "dbname=shop").await), "28000");

    fs::write(&rules, "host all all all scram-sha-256").unwrap();
    let directory = cluster.nodes[0].data_directory();
    let repair = "ALTER ROLE postgres LOGIN PASSWORD 'Zebra7' VALID UNTIL 'infinity'; SELECT pg_reload_conf()";
    let arguments = ["rescue", "--data-dir", directory.to_str().unwrap(), "-c", repair];
    let ended = process::run(cluster.command(&arguments)).await;
    assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    assert_eq!(code(open(&cluster, 0, "postgres:Zebra7", "dbname=shop").await), "ok");
    cluster.nodes[0].until_logged("rescue: a holder").await;
    cluster.nodes[0].until_logged("ALTER ROLE postgres LOGIN").await;
    assert!(!cluster.log(0).contains("Zebra7") && !directory.join("rescue").exists());
}

#[tokio::test]
async fn a_rescue_needs_the_secret_of_a_protected_file() {
    let cluster = start(1, &[]).await;
    let rescue = async |user: &str, secret: &str| {
        let mut target = cluster.nodes[0].target();
        target
            .parameters
            .extend([("quorate.rescue".into(), "on".into()), ("user".into(), user.into())]);
        target.password = Some(secret.into());
        code(Connection::open(&target).await)
    };
    let admin = &mut cluster.connect(0).await;
    rows(admin, "CREATE USER app PASSWORD 'secret'").await;
    assert_eq!(rescue("postgres", "secret").await, "28000");

    let verifier = rows(admin, "SELECT rolpassword FROM pg_authid WHERE rolname = 'app'").await;
    let file = cluster.nodes[0].data_directory().join("rescue");
    fs::write(&file, &verifier[0]).unwrap();
    for (mode, user, secret, expected) in [
        (0o644, "postgres", "secret", "ok"),
        (0o644, "postgres", "other", "28P01"),
        (0o644, "app", "secret", "28000"),
        (0o666, "postgres", "secret", "28000"),
    ] {
        fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
        assert_eq!(rescue(user, secret).await, expected, "{mode:o} {user} {secret}");
    }
}

#[tokio::test]
async fn a_rescue_takes_only_the_variables_of_a_session() {
    let cluster = start(1, &[]).await;
    rows(&mut cluster.connect(0).await, "CREATE DATABASE shop").await;
    let directory = cluster.nodes[0].data_directory();
    let query = "SELECT concat_ws(' in ', user, current_database(), current_setting('TimeZone'))";
    let mut command =
        cluster.command(&["rescue", "--data-dir", directory.to_str().unwrap(), "-c", query]);
    // Each of these would stop another command's login to this node.
    command.envs([
        ("PGSERVICE", "production"),
        ("PGSSLMODE", "require"),
        ("PGCHANNELBINDING", "require"),
        ("PGUSER", "app"),
    ]);
    command.envs([("PGDATABASE", "shop"), ("PGTZ", "Asia/Tokyo")]);
    let ended = process::run(command).await;
    assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    assert!(ended.stdout.contains("postgres in shop in Asia/Tokyo"), "{}", ended.stdout);
}
