//! After a restart, members answer with data that is at least as new as before.

use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb::RangeRequest;
use testkit::http_client::get;
use testkit::process::{free_port, until};
use tonic::Status;

/// The revision and the value of the key `last` in this member's own state.
async fn serializable(cluster: &Cluster, index: usize) -> Result<(i64, Option<Vec<u8>>), Status> {
    let request =
        RangeRequest { key: "last".into(), serializable: true, ..RangeRequest::default() };
    let response = cluster.kv(index).range(request).await?.into_inner();
    let revision = response.header.expect("an answer has a header").revision;
    Ok((revision, response.kvs.first().map(|kv| kv.value.to_vec())))
}

/// Writes some keys and kills all members at once. Returns the revision of the last write but one:
/// a member learns that the last write was committed only with the next one.
async fn killed_cluster() -> (Cluster, i64) {
    let mut cluster = Cluster::start(3).await;
    for number in 0..50 {
        cluster.put(0, &format!("key{number}"), "value").await;
    }
    cluster.put(0, "last", "write").await;
    let (revision, _) = serializable(&cluster, 0).await.expect("it serves");
    cluster.put(0, "after", "it").await;
    for index in 0..3 {
        cluster.wait_until_caught_up(index).await;
    }
    (0..3).for_each(|index| cluster.kill(index));
    (cluster, revision)
}

/// Otherwise, clients could act on an outdated cluster state after a restart.
#[tokio::test]
async fn the_first_answer_after_a_restart_has_every_write_before_it() {
    let (mut cluster, revision) = killed_cluster().await;
    (0..3).for_each(|index| cluster.start_member(index));
    for index in 0..3 {
        let mut first = None;
        until("a member to answer", async || {
            first = serializable(&cluster, index).await.ok();
            first.is_some()
        })
        .await;
        assert_eq!(first, Some((revision + 1, Some(b"write".to_vec()))), "m{index}");
    }
}

/// Without a quorum, the member still serves the state that it knew to be committed, and reports
/// its health.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_that_comes_back_alone_serves_what_was_committed() {
    let metrics = format!("127.0.0.1:{}", free_port());
    let (mut cluster, revision) = killed_cluster().await;
    cluster.start_member_with(1, &[format!("--listen-metrics-urls=http://{metrics}")]);
    until("metrics to be served", async || tokio::net::TcpStream::connect(&metrics).await.is_ok())
        .await;
    assert_eq!(get(&metrics, "/health?serializable=true").await.status, 200);
    assert!(!cluster.log(1).contains("no quorum yet"), "metrics do not wait for a quorum");

    let mut first = None;
    until("the member to answer", async || {
        first = serializable(&cluster, 1).await.ok();
        first.is_some()
    })
    .await;
    let (found, value) = first.expect("it answered");
    assert!(found >= revision, "{found} is before {revision}");
    assert_eq!(value.as_deref(), Some(&b"write"[..]));
    until("the reason in the log", async || cluster.log(1).contains("no quorum yet")).await;
    cluster.get(1, "last").await.expect_err("a linearizable read needs a quorum");
}
