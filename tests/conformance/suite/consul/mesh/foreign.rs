//! The same scenarios with the proxies of other projects, and Traefik as a caller.

use std::time::Duration;

use serde_json::json;
use testkit::http_client::try_ask;
use testkit::process::{free_port, program, skipped, until};
use testkit::server::Server;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use super::harness::{Kind, LOOPBACK, Pairing, agent, named_program, set_intention, token_of};
use super::{calls, certificates, faults};

const OUTAGE: Duration = Duration::from_secs(5);

fn foreign_kinds() -> Vec<Kind> {
    let kinds = Kind::foreign();
    if kinds.is_empty() {
        skipped("no variable names another proxy");
    }
    kinds
}

#[tokio::test]
#[ignore = "needs other proxies: cargo xtask mesh"]
async fn every_pairing_follows_the_intentions() {
    let kinds = [vec![Kind::Ours], foreign_kinds()].concat();
    for &caller in &kinds {
        for &callee in &kinds {
            calls::follow_the_intentions(Pairing { caller, callee }).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs other proxies: cargo xtask mesh"]
async fn other_proxies_refuse_wrong_certificates() {
    for kind in foreign_kinds() {
        certificates::are_checked(kind).await;
    }
}

#[tokio::test]
#[ignore = "needs other proxies: cargo xtask mesh"]
async fn other_proxies_reach_an_upstream_with_capitals() {
    for kind in foreign_kinds() {
        calls::reach_an_upstream_with_capitals(kind).await;
    }
}

#[tokio::test]
#[ignore = "needs other proxies: cargo xtask mesh"]
async fn other_proxies_outlast_faults() {
    for kind in foreign_kinds() {
        faults::fail_no_call(Pairing { caller: kind, ..Pairing::OURS }, OUTAGE).await;
        faults::fail_no_call(Pairing { callee: kind, ..Pairing::OURS }, OUTAGE).await;
    }
}

/// Returns its port. It closes each connection, since an open connection outlasts a denial.
async fn start_web_server() -> u16 {
    const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let port = free_port();
    let listener = TcpListener::bind((LOOPBACK, port)).await.unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = BufReader::new(stream).lines();
                while request.next_line().await?.is_some_and(|line| !line.is_empty()) {}
                request.into_inner().write_all(ANSWER).await
            });
        }
    });
    port
}

#[tokio::test]
#[ignore = "needs Traefik: cargo xtask mesh"]
async fn traefik_reaches_a_service() {
    let agent = agent().await;
    let token = token_of(&agent, "web").await;
    let port = start_web_server().await;
    let web = json!({
        "Name": "web", "Port": port,
        "Tags": [
            "traefik.enable=true", "traefik.consulcatalog.connect=true",
            "traefik.http.routers.web.rule=PathPrefix(`/`)",
        ],
        "Connect": {"SidecarService": {
            "Address": LOOPBACK, "Port": free_port(), "Proxy": {"Config": {"bind_address": LOOPBACK}},
        }},
    });
    agent.client.put("agent/service/register", web).await;

    let entrance = format!("{LOOPBACK}:{}", free_port());
    let mut command = program(&named_program("QUORATE_TEST_TRAEFIK").unwrap_or("traefik".into()));
    command.args(["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false"]);
    command.arg(format!("--entryPoints.web.address={entrance}"));
    for setting in [
        "connectAware=true",
        "exposedByDefault=false",
        "refreshInterval=1s",
        &format!("endpoint.address={}", agent.client.address),
        &format!("endpoint.token={}", token_of(&agent, "traefik").await),
    ] {
        command.arg(format!("--providers.consulCatalog.{setting}"));
    }
    let (mut traefik, mut proxy) = (Server::new("traefik"), Server::new("proxy"));
    traefik.spawn(&mut command);

    let until_status = async |status| {
        until(&format!("the status {status} from Traefik"), async || {
            let answer = try_ask(&entrance, "GET", "/", &[], "").await;
            answer.is_ok_and(|answer| answer.status == status)
        })
        .await;
    };
    // Consul's proxy promises HTTP/2, whatever its application speaks.
    let others = Kind::foreign().into_iter().filter(|kind| *kind != Kind::Consul);
    set_intention(&agent, "traefik", "web", "allow").await;
    for kind in [Kind::Ours].into_iter().chain(others) {
        proxy.spawn(kind.command(&agent, &token).args(["-sidecar-for", "web"]));
        // A proxy that is not listening gives 502 too, so calls must pass before and after.
        until_status(200).await;
        set_intention(&agent, "traefik", "web", "deny").await;
        until_status(502).await;
        set_intention(&agent, "traefik", "web", "allow").await;
        until_status(200).await;
    }
}
