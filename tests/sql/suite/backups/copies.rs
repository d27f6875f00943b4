//! The backups of a cluster that runs on copied directories.

use std::path::PathBuf;

use quorate_net::mark::Decision;
use sql_tests::cluster::{Cluster, eventually, rows};
use sql_tests::programs::output;
use testkit::DiskImage;

use super::{fails, files_in, set, succeeds};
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

/// An unconfirmed cluster has another series than its original, and so skipped the check.
#[tokio::test]
async fn an_unconfirmed_cluster_restores_only_its_own_backups_by_default() {
    let (mut cluster, location) = (start(1, &[]).await, tempfile::tempdir().unwrap());
    let (to, directory) = (location.path().display(), cluster.nodes[0].data_directory());
    let backup = format!("SELECT quorate.backup('{to}')");
    let restore = format!("restore {to} --database postgres --as copy --dry-run");
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t AS SELECT 1 id").await;
    rows(session, &backup).await;
    // A directory has only one image at a time.
    let aside = directory.with_file_name("earlier");
    cluster.nodes[0].running().pause();
    DiskImage::take(&directory).copy_to(&aside);
    cluster.nodes[0].running().resume();
    rows(session, "UPDATE t SET id = 2").await;
    rows(session, &backup).await;
    cluster.nodes[0].kill();
    let [earlier, moved] = [&aside, &directory].map(|path| DiskImage::take(path));
    let start_from = async |cluster: &mut Cluster, image: &DiskImage| {
        cluster.nodes[0].kill();
        image.copy_to(&directory);
        cluster.start_node(0);
        cluster.until_ready().await;
        assert_eq!(cluster.nodes[0].metric("unconfirmed").await, 1);
    };
    start_from(&mut cluster, &moved).await;
    succeeds(&cluster, &restore, "").await;
    start_from(&mut cluster, &earlier).await;
    let refusal = fails(&cluster, &restore, "this cluster has not written").await;
    let series = refusal.split("--series ").nth(1).unwrap().split('.').next().unwrap();
    succeeds(&cluster, &format!("{restore} --series {series}"), "").await;
}
