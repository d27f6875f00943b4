//! Where the first data of a cluster comes from. With `QUORATE_ORIGIN=restored` or `imported`, every
//! test that starts a [`Cluster`] gets one from an empty backup, or from a killed etcd
//! (`cargo xtask restored`).

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cluster::Cluster;
use crate::etcd_programs::etcd;
use crate::process::{quorate, succeed, until};

/// The command that restores a backup or a directory of etcd for a member that is not running.
pub fn restore(cluster: &Cluster, index: usize, source: impl AsRef<Path>) -> Command {
    let members = (0..cluster.count()).map(|at| format!("m{at}={}", cluster.peer_url(at)));
    let mut command = quorate();
    command
        .args(["snapshot", "restore", "--name", &format!("m{index}")])
        .arg(source.as_ref())
        .arg("--data-dir")
        .arg(cluster.data_directory(index))
        .args(["--initial-cluster", &members.collect::<Vec<_>>().join(",")])
        .args(["--initial-advertise-peer-urls", &cluster.peer_url(index)]);
    command
}

/// Saves a backup from the first member.
pub async fn save(cluster: &Cluster) -> PathBuf {
    let file = cluster.directory().join("backup.db");
    let mut save = quorate();
    save.args(["--endpoints", &cluster.client_address(0), "snapshot", "save"]).arg(&file);
    succeed(save).await;
    file
}

/// Creates the data directories of a prepared cluster, if the environment asks for that.
pub async fn fill(cluster: &Cluster) {
    let Ok(origin) = std::env::var("QUORATE_ORIGIN") else { return };
    let is_imported = match &*origin {
        "imported" => true,
        "restored" => false,
        _ => panic!("QUORATE_ORIGIN is restored or imported, not {origin}"),
    };
    let mut old = Cluster::prepare(1, &["--heartbeat-interval=20", "--election-timeout=100"]);
    old.install(0, is_imported.then(etcd).as_deref());
    old.start_member(0);
    old.wait_until_it_serves(0).await;
    let source = if is_imported { old.data_directory(0) } else { save(&old).await };
    old.kill(0);
    for index in 0..cluster.count() {
        // The tests expect the revisions of a new cluster.
        let mut command = restore(cluster, index, &source);
        command.arg("--bump-revision=0");
        succeed(command).await;
    }
}

/// Waits until the members of a restored cluster have recorded each other. Before that, a member
/// cannot tell a peer that knows of its removal from a member of an earlier restore.
pub async fn settle(cluster: &Cluster) {
    if std::env::var_os("QUORATE_ORIGIN").is_none() {
        return;
    }
    let count = cluster.count();
    let forms = [format!("recorded={count}"), format!("\"recorded\":{count}")];
    let has_recorded = |index| forms.iter().any(|form| cluster.log(index).contains(form));
    until("the incarnations to be recorded", async || (0..count).all(has_recorded)).await;
}
