//! A peer of a release before 0.5.0 is refused with the step that the operator must take.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use testkit::cluster::Cluster;
use testkit::process::{run, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::bad_input::QUICK;

const STEP: &str = "the peer runs a release before 0.5.0: upgrade all members to 0.5.0 first, or \
                    stop all members and then start all with this release";
/// How 0.3.0 accepts a connection, and 0.4.0 a request for its member list: with 11 purposes.
const ACCEPTANCE: &[u8; 32] = b"QUORPEER\0\0\0\0\x0b\0\0\0\0\0\0\0\0\0\0\0\x07\x31\x03\x3b\0\0\0\0";
/// How 0.3.0 opens a connection for messages: without the offer of a greeting.
const HELLO: &[u8; 72] = b"QUORPEER\x03\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\
    \x03\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x75\xaf\x0a\x28\0\0\0\0\
    \0\0\0\0\0\0\0\0\x8a\xb2\x28\x8c\0\0\0\0";
/// The verdict that makes every release log "upgrade this member".
const OLDER_VERSION: u8 = 6;
const RETRIES: usize = 5;

/// Answers as an old member at this address. Returns the number of its callers.
async fn old_member(address: &str) -> Arc<AtomicUsize> {
    let listener = TcpListener::bind(address).await.expect("the member has stopped");
    let calls = Arc::<AtomicUsize>::default();
    let counted = Arc::clone(&calls);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            if stream.read_exact(&mut [0; HELLO.len()]).await.is_ok() {
                let _ = stream.write_all(ACCEPTANCE).await;
                counted.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    calls
}

#[tokio::test]
async fn the_others_serve_beside_an_old_peer_and_log_it_once() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.kill(2);
    let calls = old_member(&cluster.peer_address(2)).await;
    for _ in 0..RETRIES {
        let mut stream = TcpStream::connect(cluster.peer_address(0)).await.expect("it listens");
        stream.write_all(HELLO).await.expect("it reads");
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.expect("it answers");
        assert_eq!(answer[8], OLDER_VERSION);
    }
    until("retries", async || calls.load(Ordering::Relaxed) >= 2 * RETRIES).await;
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "key", "value").await;
    let log = cluster.log(0);
    for event in ["refused a peer's connection", "peer connection failed"] {
        let lines = log.lines().filter(|line| line.contains(event) && line.contains(STEP));
        assert_eq!(lines.count(), 1, "{event}: {log}");
    }
}

/// The old member may know that this one has run, and has lost its data.
#[tokio::test]
async fn a_member_without_data_neither_founds_nor_joins_beside_an_old_peer() {
    let mut cluster = Cluster::prepare(3, QUICK);
    old_member(&cluster.peer_address(2)).await;
    let founding = run(cluster.command(0)).await;
    assert!(founding.stderr.contains(STEP), "{}", founding.stderr);
    assert!(!cluster.data_directory(0).join("log").exists());

    cluster.start_member_with(0, &["--initial-cluster-state=existing".to_owned()]);
    cluster.server(0).until_logged(STEP).await;
}

/// The old members may be a majority that serves.
#[tokio::test]
async fn an_old_peer_forbids_a_recovery() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "key", "value").await;
    (0..3).for_each(|member| cluster.kill(member));
    old_member(&cluster.peer_address(2)).await;
    let recovery = run(crate::recovery::recover(&cluster.data_directory(0), &["--force"])).await;
    assert!(recovery.stderr.contains("end its process"), "{}", recovery.stderr);
}
