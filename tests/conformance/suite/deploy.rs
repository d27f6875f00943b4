//! The files in `deploy/` fit the program: its metrics, and its settings.

use std::collections::BTreeSet;

use testkit::cluster::Cluster;
use testkit::http_client::get;
use testkit::process::{Process, free_port, quorate, run, succeed, until};

const ALERTS: &str = include_str!("../../../deploy/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../deploy/dashboard.json");
const SETTINGS: &str = include_str!("../../../deploy/quorate.env");
const COMPOSE_FILES: [&str; 2] = [
    include_str!("../../../deploy/compose.yaml"),
    include_str!("../../../deploy/sql/compose.yaml"),
];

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

#[test]
fn the_compose_files_publish_ports_only_on_loopback() {
    for text in COMPOSE_FILES {
        let lists = text.lines().filter_map(|line| line.trim().strip_prefix("ports:"));
        let ports = Vec::from_iter(lists.flat_map(|list| list.split(',')));
        assert!(
            ports.len() >= 3 && ports.iter().all(|it| it.contains("\"127.0.0.1:")),
            "{ports:?}"
        );
    }
}

#[tokio::test]
async fn with_the_settings_of_the_unit_a_member_serves_only_clients_with_certificates() {
    assert!(!SETTINGS.contains("http://") && SETTINGS.contains("PEER_CLIENT_CERT_AUTH=true"));
    let directory = tempfile::tempdir().expect("a directory");
    let in_directory = |line: &str| {
        let mut command = quorate();
        command.args(line.split(' ')).current_dir(directory.path());
        command
    };
    for line in ["cert authority", "cert member m1 127.0.0.1", "cert client root"] {
        succeed(in_directory(line)).await;
    }
    let [client, local, peer] = [free_port(), free_port(), free_port()];
    let mut command = in_directory("server");
    for line in SETTINGS.lines().filter(|line| !line.starts_with('#')) {
        let (name, value) = line.split_once('=').expect("a variable and its value");
        let value = match name {
            "ETCD_DATA_DIR" => directory.path().join("data").display().to_string(),
            // The other members of the example do not exist.
            "ETCD_INITIAL_CLUSTER" => value.split(',').next().unwrap_or_default().to_owned(),
            _ => value.to_owned(),
        };
        let value = value
            .replace("/etc/quorate/", "tls/")
            .replace("127.0.0.1:2379", &format!("127.0.0.1:{local}"))
            .replace("10.0.0.1:2379", &format!("127.0.0.1:{client}"))
            .replace("10.0.0.1:2380", &format!("127.0.0.1:{peer}"));
        assert!(!value.contains("10.0.0."), "{name}={value} names another host");
        command.env(name, value);
    }
    let _member = Process::start(&mut command);
    for port in [client, local] {
        let stranger = format!("--endpoints https://127.0.0.1:{port} --cacert tls/ca.pem");
        let root = format!("{stranger} --cert tls/root.pem --key tls/root.key");
        let is_served = async |client: &str| {
            run(in_directory(&format!("{client} put k v"))).await.status == Some(0)
        };
        until("the member to serve", async || is_served(&root).await).await;
        assert!(!is_served(&stranger).await);
    }
}
