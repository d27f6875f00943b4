//! The files in `deploy/sql/` fit the program: its metrics, and its flags.

use std::collections::BTreeSet;

use testkit::http_client::get;
use testkit::process::run;

const ALERTS: &str = include_str!("../../../deploy/sql/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../deploy/sql/dashboard.json");
const SETTINGS: &str = include_str!("../../../deploy/sql/quorate-sql.env");
const UNIT: &str = include_str!("../../../deploy/sql/quorate-sql.service");
const COMPOSE: &str = include_str!("../../../deploy/sql/compose.yaml");

#[tokio::test]
async fn every_metric_of_the_alerts_and_the_dashboard_exists() {
    let cluster = crate::start(1, &[]).await;
    let page = get(&cluster.nodes[0].http, "/metrics").await.body;
    let exported = BTreeSet::from_iter(page.lines().filter_map(|it| it.split(['{', ' ']).next()));
    for text in [ALERTS, DASHBOARD] {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let named = BTreeSet::from_iter(
            words.filter(|it| it.starts_with("quorate_") || it.starts_with("process_")),
        );
        assert!(named.len() >= 15, "{named:?}");
        assert_eq!(named.difference(&exported).next(), None);
    }
}

/// The node accepts the flags, and ends at its first file, before it opens any port.
#[tokio::test]
async fn the_unit_and_the_compose_file_have_valid_flags() {
    let (cluster, file) = (crate::waiting(0, &[]), tempfile::NamedTempFile::new().unwrap());
    let unusable = format!("{}/", file.path().display());
    let nodes = Vec::from_iter(COMPOSE.split("quorate sql start").skip(1).map(str::to_owned));
    assert_eq!(nodes.len(), 3);
    for text in nodes.into_iter().chain([[UNIT, SETTINGS].concat()]) {
        let lines =
            text.lines().filter(|it| !it.trim().starts_with('#') && !it.contains("sql init"));
        let flags = lines.flat_map(|line| line.split([' ', '"'])).filter(|it| it.starts_with("--"));
        let mut command = cluster.command(&["start"]);
        command.args(flags.map(|flag| flag.replace("=/", &format!("={unusable}"))));
        let ended = run(command).await;
        assert!(
            ended.status == Some(1) && ended.stderr.contains("Not a directory"),
            "{}",
            ended.stderr
        );
    }
}

#[test]
fn the_unit_waits_for_the_node_and_reloads_it() {
    assert!(UNIT.contains("\nType=notify\n") && UNIT.contains("\nExecReload="));
}

#[tokio::test]
#[ignore = "needs systemd: cargo xtask deploy"]
async fn systemd_accepts_the_units() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("quorate.service");
    let verify = async |unit: &str| {
        // The program must exist.
        std::fs::write(&path, unit.replace("/usr/local/bin/quorate", "/bin/true")).unwrap();
        let mut command =
            sql_tests::programs::command("systemd-analyze verify --recursive-errors=no");
        command.arg(&path);
        run(command).await
    };
    for unit in [UNIT, include_str!("../../../deploy/quorate.service")] {
        let ended = verify(unit).await;
        assert_eq!((ended.status, ended.stderr.as_str()), (Some(0), ""));
        assert!(verify(&unit.replace("Restart=", "Restrat=")).await.stderr.contains("Restrat"));
    }
}
