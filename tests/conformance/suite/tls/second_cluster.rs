//! Which certificates prove that a member has founded a second cluster.

use super::*;

/// The member that has grown a cluster loses its disk, and founds again with another authority.
#[tokio::test]
#[ignore = "slow"]
async fn a_quorum_without_a_trusted_certificate_stops_no_second_cluster() {
    let mut cluster = Cluster::prepare(1, crate::bad_input::QUICK);
    let mut authority = Authority::new(cluster.directory(), "first");
    authority.sign("peer");
    let start = |cluster: &mut Cluster, index: usize, trusted: &Authority| {
        let mut flags = authority.flags("peer-", "peer");
        flags.push(format!("--peer-trusted-ca-file={}", trusted.file("ca.pem")));
        start_in_grown_cluster(cluster, index, flags);
    };
    grow_and_lose_founder(&mut cluster, |cluster, index| start(cluster, index, &authority)).await;
    cluster.wait_until_it_serves(1).await;

    let other = Authority::new(cluster.directory(), "second");
    start(&mut cluster, 0, &other);
    cluster.wait_until_it_serves(0).await;
    cluster.server(0).until_logged("rejected connection on peer endpoint").await;
    cluster.put(0, "second", "1").await;
    assert!(!cluster.log(0).contains("second cluster"));

    start(&mut cluster, 0, &authority);
    assert_eq!(cluster.ended(0).await, Some(1));
    cluster.server(0).until_logged("quorate split join").await;
}

/// The lone founder lists no caller, so it asks the members in the caller's list.
#[tokio::test]
#[ignore = "slow"]
async fn two_certificates_prove_an_earlier_cluster_but_one_does_not() {
    let mut cluster = Cluster::prepare(1, crate::bad_input::QUICK);
    let mut authority = Authority::new(cluster.directory(), "first");
    authority.sign("one");
    authority.sign("other");
    let start = |cluster: &mut Cluster, index: usize, certificate: &str| {
        let mut flags = authority.flags("peer-", certificate);
        flags.push("--peer-verify-identity".to_owned());
        start_in_grown_cluster(cluster, index, flags);
    };
    grow_and_lose_founder(&mut cluster, |cluster, index| start(cluster, index, "one")).await;
    (1..3).for_each(|index| cluster.kill(index));
    start(&mut cluster, 0, "one");
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "second", "1").await;
    (1..3).for_each(|index| start(&mut cluster, index, "one"));
    cluster.wait_until_it_serves(1).await;
    cluster.put(1, "first", "1").await;
    crate::second_cluster::assert_both_serve(&mut cluster).await;

    start(&mut cluster, 2, "other");
    assert_eq!(cluster.ended(0).await, Some(1));
    cluster.server(0).until_logged("quorate split join").await;
}

fn start_in_grown_cluster(cluster: &mut Cluster, index: usize, mut flags: Vec<String>) {
    let url = |at| format!("https://{}", cluster.peer_address(at));
    let known = Vec::from_iter((0..=index).map(|at| format!("m{at}={}", url(at))));
    flags.extend([
        format!("--listen-peer-urls={}", url(index)),
        format!("--initial-advertise-peer-urls={}", url(index)),
        format!("--initial-cluster={}", known.join(",")),
    ]);
    cluster.start_member_with(index, &flags);
}

async fn grow_and_lose_founder(cluster: &mut Cluster, start: impl Fn(&mut Cluster, usize)) {
    start(cluster, 0);
    for _ in 1..3 {
        let index = cluster.prepare_another();
        let peer_urls = vec![format!("https://{}", cluster.peer_address(index))];
        let request = MemberAddRequest { peer_urls, is_learner: false };
        until("an addition", async || cluster.cluster(0).member_add(request.clone()).await.is_ok())
            .await;
        start(cluster, index);
    }
    for index in 0..3 {
        cluster.server(index).until_logged("voters=3").await;
    }
    cluster.kill(0);
    fs::remove_dir_all(cluster.data_directory(0)).expect("it has run");
}
