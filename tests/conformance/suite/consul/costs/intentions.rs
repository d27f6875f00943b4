//! The routes of intentions and configuration entries.

use serde_json::{Value, json};

use super::{IS_QUICK, Meter, SCALE, filter, numbered, padded, small_objects};

fn entry(destination: &str, sources: usize) -> Value {
    let sources =
        numbered(sources, |number| json!({"Name": format!("{number:096}"), "Action": "deny"}));
    json!({"Kind": "service-intentions", "Name": destination, "Sources": sources})
}

pub(super) async fn intentions(meter: &mut Meter) {
    let long = "d".repeat(256);
    for number in 0..SCALE {
        meter.send("PUT config", entry(&format!("d{number}"), 4096)).await;
    }
    meter.send("PUT config", entry("*", 4096)).await;
    meter.send("PUT config", entry(&long, 4095)).await;
    meter.refused("PUT config", entry("a", 4097), 413, "intentions of one destination").await;
    meter.refused("PUT config", entry(&format!("{long}d"), 1), 500, "256 bytes").await;

    let draft = json!({"SourceName": "web", "DestinationName": long, "Action": "allow"});
    let id = meter.create("POST connect/intentions", &draft, "ID").await;
    let ends = format!("source=web&destination={long}");
    for target in [id, format!("exact?{ends}")] {
        meter.send(&format!("PUT connect/intentions/{target}"), &draft).await;
        meter.send(&format!("GET connect/intentions/{target}"), "").await;
        meter.send(&format!("DELETE connect/intentions/{target}"), "").await;
    }
    let names = |count| String::from_iter((0..count).map(|number| format!("&name=d{number}")));
    for path in [
        format!("connect/intentions?{}", filter("Action", 1)),
        format!("connect/intentions/check?{ends}"),
        format!("connect/intentions/match?by=source{}", names(255)),
        format!("connect/intentions/match?by=destination{}", names(if IS_QUICK { 1 } else { 100 })),
        format!("config/service-intentions?{}", filter("Name", 32)),
        format!("connect/callers/{long}"),
        format!("agent/connect/callers/{long}"),
    ] {
        meter.send(&format!("GET {path}"), "").await;
    }
    let domain = meter.create("GET connect/ca/roots", "", "TrustDomain").await;
    let uri = format!("spiffe://{domain}/ns/default/dc/dc1/svc/{long}");
    meter
        .send("POST agent/connect/authorize", padded(json!({"Target": "d0", "ClientCertURI": uri})))
        .await;
    meter.send("DELETE config/service-intentions/*", "").await;
}

pub(super) async fn defaults(meter: &mut Meter) {
    let global = |value| json!({"Kind": "proxy-defaults", "Config": {"a": value}});
    meter.send("PUT config", global(small_objects(511))).await;
    meter.refused("PUT config", global(small_objects(16_000)), 413, "values in Config").await;
    meter
        .refused("PUT config", global("a".repeat(128 << 10).into()), 413, "bytes in defaults")
        .await;
    let own = |count| {
        let overrides = numbered(count, |number| json!({"Name": format!("{number:0110}")}));
        json!({"Kind": "service-defaults", "Name": "d", "UpstreamConfig": {"Overrides": overrides}})
    };
    meter.send("PUT config", own(1024)).await;
    meter.refused("PUT config", own(1025), 413, "Too many overrides").await;
    meter.send("GET connect/defaults/d", "").await;
    meter.send("GET discovery-chain/d", "").await;
    meter.expect("POST discovery-chain/d", padded(json!({})), 400).await;
    meter.send("DELETE config/proxy-defaults/global", "").await;
    gateways_and_chains(meter).await;
}

async fn gateways_and_chains(meter: &mut Meter) {
    meter.send("PUT connect/http", json!({"Enabled": true})).await;
    meter.expect("PUT connect/http", padded(json!({"Enabled": true})), 400).await;
    meter.send("GET connect/http", "").await;

    let services = numbered(128, |number| json!({"Name": format!("{number:063}")}));
    let gateway = json!({"Kind": "terminating-gateway", "Name": "exit", "Services": services});
    meter.send("PUT config", gateway).await;
    meter.send("GET catalog/gateway-services/exit", "").await;
    meter.send("GET health/ingress/d", "").await;
    meter.send("DELETE config/terminating-gateway/exit", "").await;

    let chains = |count| format!("GET connect/chains?{}", vec!["service=:d"; count].join("&"));
    meter.send(&chains(128), "").await;
    meter.refused(&chains(129), "", 413, "Too many services").await;
}
