//! TLS does not turn off the guards of a recovery.

use testkit::cluster::Cluster;
use testkit::process::{quorate, run, until};

use crate::tls::{until_it_serves, urls};

/// Only an answer over TLS can show that the cluster was already recovered.
#[tokio::test]
async fn force_new_cluster_asks_with_the_certificates_of_its_member() {
    let mut cluster = Cluster::prepare(2, &["--auto-tls", "--peer-auto-tls"]);
    let any = ["--insecure-skip-tls-verify".to_owned()];
    (0..2).for_each(|index| cluster.start_member_with(index, &urls(&cluster, index)));
    for index in 0..2 {
        until_it_serves(&cluster, index, &any).await;
    }
    let force = |cluster: &mut Cluster, index| {
        let flags = [urls(cluster, index), vec!["--force-new-cluster".to_owned()]].concat();
        cluster.start_member_with(index, &flags);
    };
    let assert_refused = async |cluster: &mut Cluster, index, reason| {
        // On a busy machine, the other member may answer too late.
        for _attempt in 0..5 {
            force(cluster, index);
            assert_eq!(cluster.ended(index).await, Some(1));
            if cluster.log(index).contains::<&str>(reason) {
                return;
            }
        }
        panic!("{}", cluster.log(index));
    };
    cluster.kill(0);
    assert_refused(&mut cluster, 0, "2 of 2 voters are available").await;
    cluster.kill(1);
    force(&mut cluster, 0);
    until_it_serves(&cluster, 0, &any).await;
    assert_refused(&mut cluster, 1, "already recovered").await;
}

/// The others have turned on TLS since this member stopped.
#[tokio::test]
async fn a_recovery_counts_a_member_with_tls_at_an_http_url() {
    let mut cluster = Cluster::start(2).await;
    cluster.put(0, "a", "1").await;
    (0..2).for_each(|index| cluster.kill(index));
    let listens = format!("--listen-peer-urls=https://{}", cluster.peer_address(1));
    cluster.start_member_with(1, &[listens, "--peer-auto-tls".to_owned()]);
    until("the refusal", async || {
        let mut recover = quorate();
        recover.args(["recover", "--data-dir"]).arg(cluster.data_directory(0));
        run(recover).await.stderr.contains("2 of 2 voters are available")
    })
    .await;
}
