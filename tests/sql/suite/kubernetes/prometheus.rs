//! Runs the queries of a dashboard, and the alerts, in a Prometheus that scrapes the pods.

use std::fs;

use serde_json::{Value, json};
use sql_tests::programs::command;
use testkit::http_client::try_ask;

use super::container::secret;
use super::release::Release;
use super::{DEPLOY, WORK, items, must, spawn, text, wait_for, work};

const ADDRESS: &str = "127.0.0.1:9090";

pub(super) struct Monitoring {
    folder: &'static str,
    job: &'static str,
    scheme: &'static str,
    port: u16,
    /// Some series exist only after a request has succeeded, and another has failed.
    load: &'static str,
}

pub(super) const DATABASE: Monitoring = Monitoring {
    folder: "sql",
    job: "quorate-sql",
    scheme: "https",
    port: 5481,
    load: "quorate sql shell -c 'UPDATE t SET n = n' -c 'SELECT 1 / 0'",
};
pub(super) const STORE: Monitoring = Monitoring {
    folder: ".",
    job: "quorate",
    scheme: "http",
    port: 2381,
    load: "quorate put load 1; quorate lease revoke 1",
};

pub(super) async fn check(release: &Release, monitoring: &Monitoring) {
    let folder = fs::canonicalize(format!("{DEPLOY}/{}", monitoring.folder)).unwrap();
    let relative = format!("{DEPLOY}/{}", monitoring.folder);
    must(&format!("promtool check config --syntax-only {relative}/prometheus.yaml")).await;
    must(&format!("promtool test rules {relative}/alerts-test.yaml")).await;
    let config = json!({
        "global": { "scrape_interval": "2s", "evaluation_interval": "2s" },
        "rule_files": [folder.join("alerts.yaml")],
        "scrape_configs": [scrape_config(release, monitoring).await],
    });
    fs::write(work("prometheus.json"), config.to_string()).unwrap();
    let flags = format!("--config.file={WORK}/prometheus.json --storage.tsdb.path={WORK}/series");
    let server = command(&format!("prometheus {flags} --web.listen-address={ADDRESS}"));
    let _server = spawn("prometheus", server);

    let dashboard = fs::read_to_string(folder.join("dashboard.json")).unwrap();
    let dashboard = dashboard.replace("$cluster", "main").replace("$__rate_interval", "1m");
    let queries = queries_of(&serde_json::from_str(&dashboard).unwrap());
    assert_eq!(queries.len(), dashboard.matches("\"expr\"").count());
    for query in &queries {
        let encoded = String::from_iter(query.bytes().map(|byte| format!("%{byte:02x}")));
        wait_for(query, async || {
            let data = ask(&format!("query?query={encoded}")).await;
            let has_number =
                items(&data["result"]).iter().any(|series| series["value"][1] != "NaN");
            if !has_number {
                release.exec(monitoring.load).await;
            }
            has_number
        })
        .await;
    }
    wait_for("every alert to be evaluated without an error", async || {
        let data = ask("rules").await;
        let groups = items(&data["groups"]);
        let mut rules = groups.iter().flat_map(|group| items(&group["rules"]));
        !groups.is_empty() && rules.all(|rule| rule["health"] == "ok")
    })
    .await;
    println!("{} queries of the dashboard have returned numbers", queries.len());
}

async fn scrape_config(release: &Release, monitoring: &Monitoring) -> Value {
    let files = secret(&format!("{}-server", release.name)).await;
    fs::write(work("ca.crt"), &files["ca.crt"]).unwrap();
    let pods = release.pods().await;
    let addresses = pods.iter().map(|pod| text(&pod.0["status"]["podIP"]));
    let targets = Vec::from_iter(addresses.map(|address| format!("{address}:{}", monitoring.port)));
    json!({
        "job_name": monitoring.job,
        "scheme": monitoring.scheme,
        "tls_config": { "ca_file": "ca.crt", "server_name": release.name },
        "static_configs": [{ "targets": targets, "labels": { "cluster": "main" } }],
    })
}

fn queries_of(panel: &Value) -> Vec<String> {
    let own = items(&panel["targets"]).iter().map(|target| text(&target["expr"]).to_owned());
    own.chain(items(&panel["panels"]).iter().flat_map(queries_of)).collect()
}

/// Null while Prometheus starts.
async fn ask(request: &str) -> Value {
    let answer = try_ask(ADDRESS, "GET", &format!("/api/v1/{request}"), &[], "").await;
    let Some(answer) = answer.ok().filter(|answer| answer.status != 503) else {
        return Value::Null;
    };
    assert_eq!(answer.status, 200, "{}", answer.body);
    serde_json::from_str::<Value>(&answer.body).unwrap()["data"].take()
}
