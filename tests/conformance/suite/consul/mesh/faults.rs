//! No call fails while the root rotates, or while servers and agents are down.

use std::cell::Cell;
use std::time::Duration;

use serde_json::json;
use testkit::process::{free_port, until};
use testkit::server::Server;
use tokio::net::TcpStream;

use super::harness::{
    Kind, LOOPBACK, Pair, Pairing, Service, agent, agent_settings, set_intention, until_refused,
};
use crate::consul::DENY;
use crate::consul::fleet::{Host, leader_among, three_servers};

/// Leaves the processor to the servers.
const CALL_PAUSE: Duration = Duration::from_millis(5);
const CALLS_AFTER_A_FAULT: usize = 20;

/// Makes new connections, and uses an old one, during the fault and for a while after it.
pub(super) async fn without_a_failed_call(
    app: &Service,
    name: &str,
    fault: impl Future<Output = ()>,
) {
    let (mut old, is_over) = (app.call().await.unwrap(), Cell::new(false));
    let calls = async {
        let (mut count, mut afterwards) = (0, 0);
        while afterwards < CALLS_AFTER_A_FAULT {
            count += 1;
            afterwards += usize::from(is_over.get());
            app.call().await.unwrap_or_else(|error| panic!("call {count} during {name}: {error}"));
            old.exchange().await.unwrap_or_else(|error| panic!("the old call in {name}: {error}"));
            // Sleep (pace): the calls leave processor time for the recovery.
            tokio::time::sleep(CALL_PAUSE).await;
        }
        println!("{name}: {count} calls passed");
    };
    tokio::join!(calls, async {
        fault.await;
        is_over.set(true);
    });
}

/// Returns once both services have a certificate from a new root.
async fn rotate(agents: [&Host; 2], pair: &Pair, pairing: Pairing) {
    let ends = [("app", &pair.app, pairing.caller), ("web", &pair.web, pairing.callee)];
    let serial = async |end: usize| {
        let (name, service, _) = ends[end];
        let client = agents[end].client.with(&service.token);
        let leaf = client.get(&format!("agent/connect/ca/leaf/{name}")).await;
        leaf["SerialNumber"].as_str().unwrap().to_owned()
    };
    let old = [serial(0).await, serial(1).await];
    agents[0].client.put("connect/ca/rotate", "").await;
    for (end, (_, service, kind)) in ends.into_iter().enumerate() {
        until("a new certificate", async || serial(end).await != old[end]).await;
        if kind == Kind::Ours {
            service.proxy.until_logged(&serial(end).await).await;
        }
    }
}

/// Three servers with ACLs, and two agents without a member.
pub(super) async fn fail_no_call(pairing: Pairing, outage: Duration) {
    let mut servers = three_servers(DENY).await;
    let start = |name| Host::start(name, &(servers[0].join() + &agent_settings()));
    let (near, far) = (start("near"), start("far"));
    near.until_healthy("near").await;
    far.until_healthy("far").await;
    let mut pair = pairing.start(&near, &far).await;
    let denied = Service::start(&near, pairing.caller, "denied", Some("web")).await;
    let allow_and_deny = async |web: &Service| {
        set_intention(&near, "denied", "web", "allow").await;
        denied.until_reaches(web).await;
        set_intention(&near, "denied", "web", "deny").await;
        until_refused(denied.upstream).await;
    };
    let until_writable = async || {
        until("a leader", async || near.client.status("PUT", "kv/probe", "").await == 200).await;
    };

    without_a_failed_call(&pair.app, "a rotation", rotate([&near, &far], &pair, pairing)).await;

    without_a_failed_call(&pair.app, "a kill of the leader", async {
        servers[leader_among(&servers).await].kill();
        until_writable().await;
        allow_and_deny(&pair.web).await;
    })
    .await;

    without_a_failed_call(&pair.app, "an outage of all servers", async {
        servers.iter_mut().for_each(Host::kill);
        // Sleep (fault): the servers stay down.
        tokio::time::sleep(outage).await;
        for agent in [&near, &far] {
            assert_eq!(agent.client.status("PUT", "kv/probe", "").await, 500);
            assert!(denied.call().await.is_err());
        }
    })
    .await;

    // The agents have all that a new process needs.
    pair.web.start_proxy(&far, pairing.callee);
    pair.app.start_proxy(&near, pairing.caller);
    pair.app.until_reaches(&pair.web).await;
    assert!(denied.call().await.is_err());

    without_a_failed_call(&pair.app, "the return of the servers", async {
        servers.iter_mut().for_each(Host::restart);
        until_writable().await;
        allow_and_deny(&pair.web).await;
        rotate([&near, &far], &pair, pairing).await;
    })
    .await;
}

#[tokio::test]
#[ignore = "slow"]
async fn no_call_fails_during_a_rotation_a_failover_or_an_outage() {
    // The outage outlasts each blocking query of a proxy.
    fail_no_call(Pairing::OURS, Duration::from_secs(70)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn calls_outlast_a_certificate_only_if_it_is_renewed() {
    let mut agent = agent().await;
    let short = r#"{"Provider": "consul", "Config": {"LeafCertTTL": "20s"}}"#;
    agent.client.put("connect/ca/configuration", short).await;
    let Pair { app, web } = Pairing::OURS.start(&agent, &agent).await;
    // The first certificate has expired when the third arrives.
    let has_third = |service: &Service| service.proxy.log().matches("loaded cert").count() >= 3;
    let renewals = until("two renewals", async || has_third(&app) && has_third(&web));
    without_a_failed_call(&app, "renewals", renewals).await;
    agent.kill();
    until_refused(app.upstream).await;
    until("the reason", async || (app.proxy.log() + &web.proxy.log()).contains("expired")).await;
}

#[tokio::test]
async fn calls_outlast_their_agent() {
    let mut agent = agent().await;
    let Pair { app, web } = Pairing::OURS.start(&agent, &agent).await;
    without_a_failed_call(&app, "a restart of the agent", async {
        agent.kill();
        web.proxy.until_logged("cannot update the intentions").await;
        app.call().await.unwrap();
        agent.restart();
        agent.until_healthy("s").await;
    })
    .await;
    set_intention(&agent, "app", "web", "deny").await;
    until_refused(app.upstream).await;
}

#[tokio::test]
async fn a_proxy_keeps_its_defaults_if_its_agent_restarts_in_an_outage() {
    let mut server = Host::alone("").await;
    let mut agent = Host::start("near", &server.join());
    agent.until_healthy("near").await;
    let (registered, by_default) = (free_port(), free_port());
    let config = json!({"bind_port": by_default});
    agent
        .client
        .put("config", json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}))
        .await;
    let web = json!({"Name": "web", "Port": free_port(), "Connect": {"SidecarService": {
        "Port": registered, "Check": {"TTL": "1h"}, "Proxy": {"Config": {"bind_address": LOOPBACK}},
    }}});
    agent.client.put("agent/service/register", web).await;
    let mut proxy = Server::new("proxy");
    proxy.spawn(Kind::Ours.command(&agent, "").args(["-sidecar-for", "web", "-log-level=debug"]));
    let is_open = async |port: u16| TcpStream::connect((LOOPBACK, port)).await.is_ok();
    until("the port of the defaults", async || is_open(by_default).await).await;

    server.kill();
    agent.restart();
    let has_noticed =
        async || proxy.log().contains("proxy's defaults") || is_open(registered).await;
    until("an answer of the new agent", has_noticed).await;
    assert!(is_open(by_default).await && !is_open(registered).await);
}
