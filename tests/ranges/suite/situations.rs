//! Single situations on real nodes.

use std::cell::Cell;
use std::time::Instant;

use futures_util::future::join_all;
use ranges::cluster::{Cluster, Network};
use ranges::protocol::{Level, Request, Step};
use testkit::process::until;

use crate::program;

#[tokio::test]
#[ignore = "slow"]
async fn sixteen_clients_share_a_hot_row_during_splits() {
    let cluster = Cluster::start(program(), 3, Network::Direct, &[]).await;
    let clients = join_all((0..16).map(|index| cluster.client(index % 3))).await;
    let (total, is_over) = (Cell::new(0), Cell::new(false));
    let add = async |index: usize| {
        // Half of the transactions also write to another range.
        let steps = [Step::Add("m".into(), 1), Step::Add(format!("z{index}"), 1)];
        let mut commits = 0;
        while !is_over.get() {
            let steps = steps[..=index % 2].to_vec();
            clients[index]
                .transact(Level::ReadCommitted, steps)
                .await
                .expect("no transaction fails");
            total.update(|total| total + 1);
            commits += 1;
        }
        commits
    };
    let split = async {
        // The row is on the right and on the left side in turn.
        for key in (10..20).flat_map(|step| [format!("a{step}"), format!("x{}", 40 - step)]) {
            clients[0].ask(Request::Split(key)).await.expect("the range splits");
            let goal = total.get() + 16;
            until("more commits", async || total.get() >= goal).await;
        }
        is_over.set(true);
    };
    let (commits, ()) = tokio::join!(join_all((0..16).map(add)), split);
    println!("commits of each client: {commits:?}");
    assert!(commits.iter().all(|&own: &u64| own >= total.get() / 16 / 2), "a client starves");
    assert_eq!(clients[0].run(Step::Get("m".into())).await.unwrap()[0].1, total.get().to_string());
}

#[tokio::test]
async fn ranges_split_by_size_and_a_node_that_was_away_catches_up() {
    let mut cluster =
        Cluster::start(program(), 3, Network::Direct, &["--range-max-bytes=1MiB"]).await;
    cluster.kill(2);
    let first = cluster.client(0).await;
    for batch in 0..20 {
        let rows = batch * 50..(batch + 1) * 50;
        let load = Step::Load { prefix: "row".into(), rows, value_bytes: 4000, is_sorted: false };
        first.run(load).await.expect("no transaction fails");
    }
    cluster.start_node(2);
    let third = cluster.client(2).await;
    until("four ranges", async || third.figures().await.replicas > 4).await;
    until("it to catch up", async || {
        third.figures().await.applied == first.figures().await.applied
    })
    .await;
    cluster.kill(0);
    assert_eq!(third.run(Step::Count("row".into())).await.unwrap()[0].1, "1000");
    assert_eq!(third.figures().await.snapshots, 0);
}

/// Of five nodes, all have the system range, and the first three have the keys.
#[tokio::test]
async fn a_range_without_a_quorum_names_itself_and_its_missing_nodes() {
    let mut cluster = Cluster::start(program(), 5, Network::Direct, &[]).await;
    let client = cluster.client(4).await;
    client.run(Step::Add("key".into(), 1)).await.unwrap();
    cluster.kill(0);
    cluster.process(1).pause();
    let began = Instant::now();
    let steps = [Step::Get("key".into()), Step::Add("other".into(), 1)];
    for result in join_all(steps.map(|step| client.run(step))).await {
        let message = result.unwrap_err().message;
        let expected = "range 2 on nodes 1, 2, 3 has no quorum: cannot reach nodes 1, 2";
        assert!(message.ends_with(expected), "{message}");
    }
    println!("failed after {:.1?}", began.elapsed());
    cluster.process(1).resume();
    assert_eq!(client.run(Step::Get("key".into())).await.unwrap()[0].1, "1");
}
