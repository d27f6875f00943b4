//! One client cannot take the copies that the proxies of other services need.

use super::harness::{agent, token_of};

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
