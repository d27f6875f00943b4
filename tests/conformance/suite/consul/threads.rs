//! Consul's API on several client threads.

use serde_json::json;
use tokio::task::JoinSet;

use super::Agents;
use super::dns::look_up;
use crate::client_threads::{FOUR_THREADS, until_all_threads_work};

#[tokio::test]
async fn all_threads_answer_http_and_dns() {
    let mut agents = Agents::start(1, FOUR_THREADS, "").await;
    let (client, port, process) =
        (&agents.clients[0], agents.dns_ports[0], &*agents.cluster.process(0));
    let read = |_| {
        let client = client.clone();
        async move { assert_eq!(client.get("catalog/nodes").await[0]["Node"], "m0") }
    };
    let reads = async || drop(JoinSet::from_iter((0..32).map(read)).join_all().await);
    until_all_threads_work(process, reads).await;
    for question in ["m0.node.consul A", "m0.node.consul A tcp"] {
        let burst = async || {
            // The queries pile up, so that one thread does not keep pace with them.
            process.pause();
            let asked = JoinSet::from_iter((0..64).map(|_| look_up(port, question)));
            for _ in 0..4 {
                tokio::task::yield_now().await;
            }
            process.resume();
            for answer in asked.join_all().await {
                assert_eq!(answer[..2], ["NOERROR", "m0.node.consul 0 A 127.0.0.1"]);
            }
        };
        until_all_threads_work(process, burst).await;
    }
}

/// On a second thread, the catalog could get a service before its checks, and show it as healthy.
/// The member asserts on which thread it serves the request.
#[tokio::test]
async fn the_main_thread_does_the_work_of_the_agent() {
    let agents = Agents::start(1, FOUR_THREADS, "").await;
    let client = &agents.clients[0];
    let service = json!({ "Name": "web", "Check": { "TTL": "1h" } });
    client.put("agent/service/register", &service).await;
    assert_eq!(client.get("health/service/web?passing").await, json!([]));
}
