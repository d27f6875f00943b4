//! One client cannot take the copies that the proxies of other services need.

use super::harness::{agent, token_of};
use crate::consul::fleet::Host;

/// As many as a table of an agent holds.
const FEEDS: usize = 1024;

#[tokio::test]
#[ignore = "slow"]
async fn anonymous_reads_displace_no_copy_of_a_proxy() {
    let agent = agent().await;
    let (guest, app) = (agent.client.with(""), agent.client.with(&token_of(&agent, "app").await));
    let lookup = "health/connect/web?passing&cached";
    // A proxy without a token is safe from reads of other routes.
    for (proxy, flooded) in [(&guest, "service"), (&app, "connect")] {
        proxy.get(lookup).await;
        for number in 0..FEEDS {
            guest.get(&format!("health/{flooded}/s{number}?cached")).await;
        }
        assert_eq!(proxy.ask("GET", lookup, "").await.header("x-cache"), Some("HIT"), "{flooded}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_monitor_with_the_same_token_displaces_no_lookup() {
    let mut server = Host::alone("").await;
    let agent = Host::start("near", &server.join());
    agent.until_healthy("near").await;
    let (of_proxy, of_native_service, of_later_proxy) = (
        "health/connect/web?cached&index=1&wait=1ms",
        "health/connect/db?stale",
        "health/connect/mail?cached",
    );
    agent.client.get(of_proxy).await;
    agent.client.get(of_native_service).await;
    for number in 0..FEEDS {
        agent.client.get(&format!("health/connect/s{number}?cached")).await;
    }
    agent.client.get(of_later_proxy).await;

    server.kill();
    for lookup in [of_proxy, of_native_service, of_later_proxy] {
        let answer = agent.client.ask("GET", lookup, "").await;
        assert_eq!(answer.header("x-cache"), Some("HIT"), "{lookup}");
    }
}
