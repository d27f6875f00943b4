//! The files in `deploy/` fit the program: its metrics, and its settings.

use std::collections::BTreeSet;

use testkit::cluster::Cluster;
use testkit::http_client::{get, try_ask};
use testkit::process::{Process, free_port, quorate, until};

const ALERTS: &str = include_str!("../../../deploy/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../deploy/dashboard.json");
const SETTINGS: &str = include_str!("../../../deploy/quorate.env");

/// The names of metrics in a text.
fn metrics(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words
        .filter(|word| {
            ["etcd_", "grpc_server_", "process_", "quorate_"].iter().any(|p| word.starts_with(p))
        })
        .collect()
}

#[tokio::test]
async fn every_metric_of_the_alerts_and_the_dashboard_exists() {
    let cluster = Cluster::start(3).await;
    cluster.wait_until_it_serves(0).await;
    let page = get(&cluster.client_address(0), "/metrics").await.body;
    let samples = page.lines().filter(|line| !line.starts_with('#'));
    let exported: BTreeSet<_> = samples.filter_map(|line| line.split(['{', ' ']).next()).collect();
    for (file, text, least) in [("alerts.yaml", ALERTS, 8), ("dashboard.json", DASHBOARD, 15)] {
        let named = metrics(text);
        assert!(named.len() >= least, "{file} names only {named:?}");
        let missing: Vec<_> = named.difference(&exported).collect();
        assert!(
            missing.is_empty(),
            "{file} names metrics that a member does not export: {missing:?}"
        );
    }
}

#[tokio::test]
async fn a_member_starts_with_the_settings_of_the_unit() {
    let directory = tempfile::tempdir().expect("a directory");
    let [client, local, peer] = [free_port(), free_port(), free_port()];
    let mut command = quorate();
    command.arg("server").current_dir(directory.path());
    for line in SETTINGS.lines().filter(|line| !line.starts_with('#')) {
        let (name, value) = line.split_once('=').expect("a variable and its value");
        let value = match name {
            "ETCD_DATA_DIR" => directory.path().join("data").display().to_string(),
            // The other members of the example do not exist.
            "ETCD_INITIAL_CLUSTER" => value.split(',').next().unwrap_or_default().to_owned(),
            _ => value.to_owned(),
        };
        let value = value
            .replace("127.0.0.1:2379", &format!("127.0.0.1:{local}"))
            .replace("10.0.0.1:2379", &format!("127.0.0.1:{client}"))
            .replace("10.0.0.1:2380", &format!("127.0.0.1:{peer}"));
        assert!(!value.contains("10.0.0."), "{name}={value} names another host");
        command.env(name, value);
    }
    let _member = Process::start(&mut command);
    for port in [client, local] {
        until("the member to serve", async || {
            let answer = try_ask(&format!("127.0.0.1:{port}"), "GET", "/health", &[], "").await;
            answer.is_ok_and(|answer| answer.status == 200)
        })
        .await;
    }
}
