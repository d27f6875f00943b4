//! The backups of a cluster that runs on copied directories.

use std::path::PathBuf;

use quorate_net::mark::Decision;
use sql_tests::cluster::{Cluster, eventually};
use sql_tests::programs::output;
use testkit::DiskImage;

use super::{files_in, set};
use crate::start;

/// Starts the node. A backup's deletions end before the next backup begins.
async fn run_schedule(cluster: &mut Cluster) {
    cluster.start_node(0);
    let written = || cluster.nodes[0].latest_log().matches("wrote and verified a backup").count();
    eventually("two rounds of the schedule", async || written() >= 3).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_copy_expires_earlier_backups_only_after_it_is_confirmed() {
    let (mut cluster, location) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (session, to) = (&mut cluster.connect(0).await, location.path().to_str().unwrap());
    for (name, value) in [("interval", "1s"), ("full_interval", "1s"), ("keep", "1"), ("to", to)] {
        set(session, &format!("backup_{name}"), value).await;
    }
    cluster.nodes[0].until_logged("wrote and verified a backup").await;
    cluster.nodes[0].kill();
    let directory = cluster.nodes[0].data_directory();
    let image = DiskImage::take(&directory);
    let files = || files_in(location.path(), &["manifest", "data", "index", "marker"]);
    let earlier = files();
    let series = |file: &PathBuf| {
        Vec::from_iter(file.to_str().unwrap()[to.len()..].split('-').take(4)).concat()
    };
    let of_original =
        || Vec::from_iter(files().into_iter().filter(|file| series(file) == series(&earlier[0])));

    image.copy_to(&directory);
    let data_flag = format!("--data-dir={}", directory.display());
    output(cluster.command(&["separate", "--name=staging", &data_flag])).await;
    run_schedule(&mut cluster).await;
    cluster.nodes[0].kill();
    assert_eq!(of_original(), earlier);

    image.copy_to(&directory);
    run_schedule(&mut cluster).await;
    cluster.nodes[0].until_logged("quorate copy confirm").await;
    assert_eq!(of_original(), earlier);

    Decision::Confirm.make(&directory).unwrap();
    eventually("the expiry", async || !earlier.iter().any(|file| file.exists())).await;
}
