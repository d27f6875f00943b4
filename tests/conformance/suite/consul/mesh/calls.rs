//! Calls that pass, and intentions that stop them.

use std::time::Instant;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::harness::{Kind, Pair, Pairing, Service, agent, set_intention, until_refused};

pub(super) async fn follow_the_intentions(pairing: Pairing) {
    let agent = agent().await;
    let Pair { app, web } = pairing.start(&agent, &agent).await;

    let (mut reader, mut writer) = app.call().await.unwrap().stream.into_split();
    let data = Vec::from_iter(0..=250).repeat(8000);
    let mut echo = vec![0; data.len()];
    tokio::try_join!(writer.write_all(&data), reader.read_exact(&mut echo)).unwrap();
    assert!(echo == data);

    // The exact intention wins over the wildcard.
    set_intention(&agent, "*", "web", "allow").await;
    let began = Instant::now();
    set_intention(&agent, "app", "web", "deny").await;
    until_refused(app.upstream).await;
    println!("{pairing:?}: the denial took {:.0?}", began.elapsed());
    // The denial can close a call that was just admitted. The application counts it during the next call.
    assert!(app.call().await.is_err());
    let accepted = web.application.accepted();
    for _ in 0..3 {
        assert!(app.call().await.is_err());
    }
    // Consul's proxy connects to the application before it decides.
    assert!(pairing.callee != Pairing::OURS.callee || web.application.accepted() == accepted);

    let exact = "connect/intentions/exact?destination=web&source";
    agent.client.call("DELETE", &format!("{exact}=app"), "").await;
    app.until_reaches(&web).await;
    // The default policy of the ACLs now decides.
    agent.client.call("DELETE", &format!("{exact}=*"), "").await;
    until_refused(app.upstream).await;
}

#[tokio::test]
async fn calls_follow_the_intentions() {
    follow_the_intentions(Pairing::OURS).await;
}

pub(super) async fn reach_an_upstream_with_capitals(caller: Kind) {
    let agent = agent().await;
    set_intention(&agent, "app", "web", "allow").await;
    let web = Service::start(&agent, Kind::Ours, "web", None).await;
    Service::start(&agent, caller, "app", Some("Web")).await.until_reaches(&web).await;
}

#[tokio::test]
async fn calls_reach_an_upstream_with_capitals() {
    reach_an_upstream_with_capitals(Kind::Ours).await;
}
