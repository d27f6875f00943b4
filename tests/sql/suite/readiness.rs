//! The signals by which tools pace a rolling restart: `/readyz`, and the notices to systemd.

use sql_tests::cluster::{Cluster, rows};
use testkit::http_client::get;
use testkit::process::{PATIENCE, run};
use tokio::net::UnixDatagram;

use crate::{start, waiting};

/// Stands for systemd.
pub(crate) struct Manager {
    socket: UnixDatagram,
    _directory: tempfile::TempDir,
}

impl Manager {
    /// Kills the node, and starts it under a new manager.
    pub(crate) fn restart(cluster: &mut Cluster, index: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let socket = UnixDatagram::bind(&path).unwrap();
        cluster.nodes[index].kill();
        cluster.nodes[index].variables = vec![("NOTIFY_SOCKET", path)];
        cluster.start_node(index);
        Self { socket, _directory: directory }
    }

    /// Returns all notices up to the message with this text.
    pub(crate) async fn until(&self, text: &str) -> String {
        let (mut notices, mut message) = (String::new(), [0; 4096]);
        let receiving = async {
            while !notices.contains(text) {
                let length = self.socket.recv(&mut message).await.unwrap();
                notices += str::from_utf8(&message[..length]).unwrap();
            }
        };
        let result = tokio::time::timeout(PATIENCE, receiving).await;
        assert!(result.is_ok(), "{text} is not in:\n{notices}");
        notices
    }
}

fn lose_disk(cluster: &mut Cluster, index: usize) {
    cluster.nodes[index].kill();
    std::fs::remove_dir_all(cluster.nodes[index].data_directory()).unwrap();
}

#[tokio::test]
async fn a_node_with_a_new_disk_is_ready_when_the_next_can_stop() {
    let mut cluster = start(3, &[]).await;
    let session = &mut cluster.connect(0).await;
    let fill = "CREATE TABLE t AS SELECT string_agg(md5(i || '-' || j), '') AS noise
        FROM generate_series(1, 200) i, generate_series(1, 200) j GROUP BY i";
    rows(session, fill).await;
    rows(session, "ALTER SYSTEM SET quorate.move_rate = '64kB'").await;
    lose_disk(&mut cluster, 2);
    // The duty outlasts a restart.
    for _ in 0..2 {
        let notices = Manager::restart(&mut cluster, 2).until("left): stop no other node").await;
        assert!(
            notices.contains("EXTEND_TIMEOUT_USEC=") && !notices.contains("READY"),
            "{notices}"
        );
        assert_eq!(get(&cluster.nodes[2].http, "/readyz").await.status, 503);
        cluster.nodes[0].until_page("/readyz", 200, "").await;
    }
    rows(session, "ALTER SYSTEM RESET quorate.move_rate").await;
    Manager::restart(&mut cluster, 2).until("READY=1").await;
    cluster.nodes[1].kill();
    rows(session, "INSERT INTO t VALUES ('the quorum has node 4')").await;
    assert_eq!(cluster.nodes[2].metric("replicas").await, 2);
}

/// The new node is in a zone that the table excludes.
#[tokio::test]
#[ignore = "slow"]
async fn a_start_does_not_return_while_a_lost_copy_has_no_place() {
    let mut cluster = waiting(3, &[]);
    for index in 0..3 {
        cluster.nodes[index].kill();
        cluster.nodes[index].flags.push(format!("--zone=z{index}"));
        cluster.start_node(index);
    }
    let mut cluster = cluster.init().await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t (id int PRIMARY KEY) WITH (zones = 'z0,z1,z2')").await;
    let has_range = "SELECT count(*) > 2 FROM quorate.ranges";
    testkit::process::until("the split", async || rows(session, has_range).await == ["t"]).await;
    lose_disk(&mut cluster, 2);
    cluster.nodes[2].flags = vec!["--zone=other".into()];
    let manager = Manager::restart(&mut cluster, 2);
    let notices = manager.until("cannot be replaced: stop no other node").await;
    assert!(!notices.contains("READY"), "{notices}");
    cluster.until_ready().await;
    rows(session, "ALTER TABLE t RESET (zones)").await;
    manager.until("READY=1").await;
    cluster.nodes[1].kill();
    rows(session, "INSERT INTO t VALUES (1)").await;
}

#[tokio::test]
async fn a_start_returns_before_init_and_survives_a_reload() {
    let mut cluster = waiting(2, &[]);
    cluster.nodes[1].kill();
    let notices = Manager::restart(&mut cluster, 0).until("READY=1").await;
    assert!(notices.contains("STATUS=waiting for `quorate sql init`"), "{notices}");

    let node = cluster.nodes[0].running().id().cast_signed();
    // SAFETY: kill has no memory effects, and the process is our running child.
    assert_eq!(unsafe { libc::kill(node, libc::SIGHUP) }, 0);
    cluster.nodes[0].until_logged("no --hba-file to reload").await;
}

#[tokio::test]
async fn an_empty_node_that_its_cluster_refuses_has_not_started() {
    let mut cluster = start(3, &[]).await;
    cluster.nodes[1].kill();
    lose_disk(&mut cluster, 2);
    let notices = Manager::restart(&mut cluster, 2).until("does not admit this node yet").await;
    assert!(!notices.contains("READY"), "{notices}");
}

/// Only the two added nodes have the table.
#[tokio::test]
#[ignore = "slow"]
async fn a_lost_range_leaves_its_last_node_ready() {
    let mut cluster = start(3, &[]).await;
    cluster.add_node(&["--zone=far"]).await;
    cluster.add_node(&["--zone=far"]).await;
    let session = &mut cluster.connect(0).await;
    rows(session, "CREATE TABLE t (id int PRIMARY KEY) WITH (replicas = 2, zones = 'far')").await;
    let misplaced = "SELECT count(*) FILTER (WHERE replicas = '{4,5}'),
        count(*) FILTER (WHERE health <> 'healthy') FROM quorate.ranges";
    testkit::process::until("the move", async || rows(session, misplaced).await == ["1|0"]).await;
    cluster.nodes[4].kill();
    cluster.nodes[3].until_page("/health", 503, "has no quorum: cannot reach node 5").await;
    cluster.until_ready().await;
    cluster.nodes[3].until_page("/health", 503, "has no quorum: cannot reach node 5").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn after_a_recovery_the_last_new_node_is_ready_when_the_survivor_can_stop() {
    let mut cluster = start(3, &[]).await;
    rows(&mut cluster.connect(0).await, "ALTER SYSTEM SET quorate.move_rate = '64kB'").await;
    lose_disk(&mut cluster, 2);
    let fill = "CREATE TABLE t AS SELECT md5(i::text) FROM generate_series(1, 5000) i";
    rows(&mut cluster.connect(0).await, fill).await;
    lose_disk(&mut cluster, 1);
    let recover = async || run(cluster.admin("recover 2 3 --accept-data-loss")).await.status;
    testkit::process::until("the recovery", async || recover().await == Some(0)).await;
    for index in [1, 2] {
        cluster.start_node(index);
        cluster.until_ready().await;
    }
    cluster.nodes[0].kill();
    assert_eq!(rows(&mut cluster.connect(1).await, "SELECT count(*) FROM t").await, ["5000"]);
}
