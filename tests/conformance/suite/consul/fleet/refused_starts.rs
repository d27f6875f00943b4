//! Starts of a server that could harm its cluster.

use std::fs;

use testkit::process::{quorate, run, until};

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
