//! The life of a database under the chart.

use serde_json::json;
use sql_tests::programs::output;

use super::container::program_of;
use super::control_plane::create;
use super::release::{Release, assert_encrypted, backup_file, prepare_backups};
use super::{WORK, assert_has, in_kubernetes, prometheus, wait_for, work};

const FILL: &str = "CREATE TABLE t AS SELECT generate_series(1, 100) AS n";
const SUM: &str = "SELECT sum(n) FROM t";

/// The last line of the answer.
async fn sql(release: &Release, statement: &str) -> String {
    let answer = release.output(&format!("quorate sql shell --csv -c \"{statement}\"")).await;
    answer.lines().last().unwrap_or_default().to_owned()
}

async fn until_answer(release: &Release, query: &str, answer: &str) {
    wait_for(query, async || sql(release, query).await == answer).await;
}

#[tokio::test]
#[ignore = "needs Kubernetes: cargo xtask deploy"]
async fn a_database_grows_rolls_and_shrinks() {
    const NODES: &str = "SELECT count(*), max(id) FROM quorate.nodes";
    in_kubernetes(async {
        let backups = prepare_backups().await;
        let db = &Release::install("db").await;
        sql(db, FILL).await;
        assert_eq!(
            sql(db, "SELECT upper('é'), current_setting('quorate.leader_zone')").await,
            "É,a"
        );
        assert_eq!(sql(db, "SELECT current_schema").await, "public");
        assert_eq!(sql(db, "SELECT count(DISTINCT zone) FROM quorate.nodes").await, "3");
        assert_has(&db.exec("PGPASSWORD=wrong quorate sql nodes").await.stderr, "password");
        sql(db, "CREATE USER guest PASSWORD 'guest'").await;
        let guest =
            "quorate sql shell -c 'SELECT 1' --url postgres://guest:guest@localhost/postgres";
        assert_has(&db.exec(guest).await.stderr, "rejects");
        db.assert_refuses("clusterDomain=other", "cannot change").await;

        db.grow(4).await;
        until_answer(db, NODES, "4,4").await;
        db.roll(&format!("sql.accessRules=,{backups}")).await;
        db.output(guest).await;
        assert_encrypted(&backup_file().await);
        db.upgrade("replicas=3,backups.to=").await;
        until_answer(db, NODES, "3,3").await;
        assert_eq!(sql(db, "SELECT current_setting('quorate.backup_to') = ''").await, "t");
        db.assert_refuses("replicas=4", "kubectl delete pvc data-db-3").await;
        db.replace_first_disk().await;
        until_answer(db, NODES, "3,5").await;
        // Two nodes cannot hold three copies.
        db.assert_refuses("replicas=2", "pre-upgrade").await;
        db.helm("test", "").await;

        db.uninstall().await;
        Release::install("db").await;
        assert_eq!(sql(db, SUM).await, "5050");
        prometheus::check(db, &prometheus::DATABASE).await;
        db.reinstall_without_disks("waiting for `quorate sql init`").await;
    })
    .await;
}

#[tokio::test]
#[ignore = "needs Kubernetes: cargo xtask deploy"]
async fn a_released_database_with_own_secrets_upgrades() {
    const LEVELS: &str = "SELECT max(format_level), min(known_level) FROM quorate.nodes";
    in_kubernetes(async {
        create_own_secrets().await;
        let db = &Release::install("old").await;
        sql(db, FILL).await;
        db.assert_refuses("image=new,sql.holdFormatLevel=2", "must be 0, or at least 3").await;
        db.roll("image=new").await;
        until_answer(db, LEVELS, "3,4").await;
        db.roll("image=released").await;
        db.roll("image=new,sql.holdFormatLevel=0").await;
        until_answer(db, LEVELS, "4,4").await;
        assert_eq!(sql(db, SUM).await, "5050");
    })
    .await;
}

async fn create_own_secrets() {
    let member = "member old old.default.svc.cluster.local *.old-peers.default.svc.cluster.local";
    for line in ["authority", member] {
        let mut command = std::process::Command::new(program_of("new"));
        command.current_dir(WORK).arg("cert").args(line.split(' '));
        output(command).await;
    }
    let read = |name: &str, end: &str| {
        std::fs::read_to_string(work(&format!("tls/{name}.{end}"))).unwrap()
    };
    let files = |name: &str, authority: &str| {
        json!({
            "tls.crt": read(name, "pem"),
            "tls.key": read(name, "key"),
            "ca.crt": read(authority, "pem"),
        })
    };
    for (name, data) in [
        ("my-peer", files("old-peer", "peer-ca")),
        ("my-server", files("old", "ca")),
        ("my-password", json!({ "password": "it's a $ecret" })),
    ] {
        create("secrets", &json!({ "metadata": { "name": name }, "stringData": data })).await;
    }
}
