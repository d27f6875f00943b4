//! Blocking queries return after each change that wakes them in Consul 1.8.7.

use serde_json::{Value, json};

use super::{Agents, Client};

pub(super) async fn assert_wakes(client: &Client, path: &str, change: impl Future<Output = Value>) {
    let before = client.index(path).await;
    let separator = if path.contains('?') { '&' } else { '?' };
    let waiting = format!("{path}{separator}index={before}");
    let (after, ()) = tokio::join!(client.index(&waiting), async {
        change.await;
        assert!(client.index(path).await > before, "{path}");
    });
    assert!(after > before, "{path}");
}

#[tokio::test]
async fn a_new_port_or_address_wakes_the_lists_of_checks() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    let register = |address: &str, port: u16| {
        let service = json!({"Service": "web", "Port": port});
        let check = json!({"Name": "c", "ServiceID": "web"});
        let node = json!({"Node": "x", "Address": address, "Service": service, "Check": check});
        client.put("catalog/register", node)
    };
    for path in ["health/state/any", "health/checks/web", "health/node/x"] {
        register("a", 1).await;
        assert_wakes(client, path, register("a", 2)).await;
        assert_wakes(client, path, register("b", 2)).await;
    }
}

#[tokio::test]
async fn the_end_of_a_session_wakes_the_list_of_its_queries() {
    let agents = Agents::start(1, &[], "").await;
    let client = &agents.clients[0];
    let session = client.session("").await;
    let query = json!({"Session": session, "Service": {"Service": "web"}});
    client.call("POST", "query", &query.to_string()).await;
    assert_wakes(client, "query", client.put(&format!("session/destroy/{session}"), "")).await;
}

#[tokio::test]
async fn an_index_of_consuls_events_does_not_wait() {
    let agents = Agents::start(1, &[], "").await;
    let path = format!("event/list?index={}&wait=10m", u64::MAX);
    assert_eq!(agents.clients[0].index(&path).await, 1);
}
