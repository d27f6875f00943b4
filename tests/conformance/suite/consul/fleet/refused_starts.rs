//! Starts of a server that could harm its cluster, or hide a wrong set-up.

use std::fs;

use testkit::process::{free_port, quorate, run, until};

use super::protection::KEY;
use super::{Host, three_servers};

#[tokio::test]
async fn a_server_that_was_away_too_long_waits_for_an_operator() {
    let mut server = Host::alone(r#"server_rejoin_age_max = "24h""#).await;
    let file = server.path("data/server_metadata.json");
    until("the record", async || file.exists()).await;
    server.restart();
    server.until_healthy("s").await;
    server.kill();
    fs::write(&file, r#"{"version":1,"last_seen_unix":1000}"#).unwrap();
    server.restart();
    server.until_logged("delete data/server_metadata.json").await;
    fs::remove_file(&file).unwrap();
    server.restart();
    server.until_healthy("s").await;
}

#[tokio::test]
async fn no_recovery_passes_a_majority_with_a_key() {
    const REFUSAL: &str = "3 of 3 voters are available";
    let [mut forced, second, third] = three_servers(KEY).await;
    forced.kill();
    let mut recover = quorate();
    recover.args(["recover", "--force", "--data-dir"]).arg(forced.path("data"));
    let refused = run(recover).await;
    assert!(refused.stderr.contains(REFUSAL), "{}{}", refused.stdout, refused.stderr);
    forced.restart_with_flags(&["--", "--force-new-cluster"]);
    // On a busy machine, the reason can be a late answer.
    forced.until_logged("--force-new-cluster: ").await;
    drop((second, third));
    forced.restart_with_flags(&["--", "--force-new-cluster"]);
    forced.until_voters(&[&forced]).await;
}

#[tokio::test]
async fn a_mistake_in_the_mesh_stops_servers_and_agents_before_they_write() {
    let directory = tempfile::tempdir().unwrap();
    let taken = std::net::TcpListener::bind(("127.0.0.1", free_port())).unwrap();
    let missing = r#"tls { grpc { cert_file = "none.pem", key_file = "none.pem" } }"#;
    let mistakes = [
        (r#"connect { ca_provider = "vault" }"#.to_owned(), r#"use "consul""#),
        (
            r#"service { name = "a" connect { sidecar_service { id = "b" } } }"#.to_owned(),
            "remove its ID",
        ),
        (
            format!("ports {{ grpc = {} }}", taken.local_addr().unwrap().port()),
            "choose another ports.grpc",
        ),
        (format!("ports {{ grpc_tls = {} }}", free_port()), "needs cert_file"),
        (format!("ports {{ grpc_tls = {} }} {missing}", free_port()), "none.pem"),
    ];
    for (settings, remedy) in mistakes {
        for role in ["-server -bootstrap", "-server=false"] {
            let flags = format!(
                "consul agent {role} -data-dir data -bind 127.0.0.1 -serf-lan-port -1 -dns-port -1 \
                 -http-port {} -server-port {} -hcl",
                free_port(),
                free_port()
            );
            let mut command = quorate();
            command.args(flags.split(' ')).arg(&settings).current_dir(&directory);
            let ended = run(command).await;
            assert!(
                ended.status == Some(1) && ended.stderr.contains(remedy),
                "{settings}: {}",
                ended.stderr
            );
            assert!(!directory.path().join("data").exists(), "{role} {settings}");
        }
    }
}
