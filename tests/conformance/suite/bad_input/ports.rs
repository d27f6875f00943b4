//! Unexpected input on the ports of a member: garbage, silent connections, and members of another
//! cluster. Also ports that are in use.

use std::os::unix::process::CommandExt;
use std::time::Duration;

use quorate_fuzz::Random;
use testkit::cluster::Cluster;
use testkit::process::{PATIENCE, free_port, quorate, run, until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::{QUICK, REFUSED, assert_contains, assert_no_panic, refused};

/// After this time, the rest of the garbage stays unwritten.
const WRITING_MAX: Duration = Duration::from_secs(10);
/// Maximum growth of a member's memory during the test.
const GROWTH_KB_MAX: u64 = 64 << 10;

#[tokio::test]
async fn a_port_in_use_is_reported_and_nothing_is_created() {
    let cluster = Cluster::prepare(1, QUICK);
    for address in [cluster.client_address(0), cluster.peer_address(0)] {
        let taken = TcpListener::bind(&address).await.expect("it was free");
        let url = format!("cannot listen on http://{address}");
        refused(cluster.command(0), REFUSED, &[&url, "stop the process that uses the port"]).await;
        drop(taken);
    }
    assert!(!cluster.data_directory(0).exists());

    let taken = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = taken.local_addr().expect("bound").port().to_string();
    let mut node = quorate();
    node.args(["raft-node", &port, &port, "0", "100", "1000"]);
    refused(node, REFUSED, &["cannot listen on", &port]).await;
}

/// Pseudorandom bytes, the same in every run.
fn garbage(length: usize) -> Vec<u8> {
    Random::new(0).bytes(length)
}

/// Input that no peer sends, or valid first bytes followed by garbage.
fn garbage_messages() -> Vec<Vec<u8>> {
    vec![
        garbage(1 << 20),
        b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n".to_vec(),
        b"POST /v3/kv/put HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n{".to_vec(),
        [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &garbage(4096)].concat(),
        [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &[0xFF; 4096]].concat(),
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xFC\x03\x03".to_vec(),
        [&b"QUORPEER"[..], &garbage(4096)].concat(),
        [&b"QUORPEER"[..], &[0; 48]].concat(),
        b"QUOR".to_vec(),
        Vec::new(),
    ]
}

async fn memory_kb(cluster: &mut Cluster, index: usize) -> u64 {
    let path = format!("/proc/{}/status", cluster.process(index).id());
    let status = tokio::fs::read_to_string(path).await.unwrap_or_default();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap_or_default();
    line.split_whitespace().nth(1).and_then(|number| number.parse().ok()).unwrap_or(0)
}

#[tokio::test]
#[ignore = "slow"]
async fn garbage_on_a_port_does_not_disturb_the_cluster() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "kept", "value").await;
    let leader = cluster.leader().await;
    let before_kb = memory_kb(&mut cluster, leader).await;
    let mut open = Vec::new();
    for address in [cluster.client_address(leader), cluster.peer_address(leader)] {
        for words in garbage_messages() {
            for _ in 0..8 {
                let mut stream = TcpStream::connect(&address).await.expect("it listens");
                // The member may close the connection before everything is written.
                let _ = timeout(WRITING_MAX, stream.write_all(&words)).await;
                open.push(stream);
            }
        }
    }
    for index in 0..3 {
        cluster.put(index, "under garbage", "value").await;
    }
    let grown_kb = memory_kb(&mut cluster, leader).await.saturating_sub(before_kb);
    assert!(grown_kb < GROWTH_KB_MAX, "the member has grown by {grown_kb} KiB");
    assert_eq!(cluster.leader().await, leader, "there was no reason for an election");
    assert_contains(&cluster.log(leader), &["closed connection on peer endpoint"]);
    assert_no_panic(&cluster);
}

/// The peer port accepts a limited number of connections and closes silent ones after a while, so a
/// returning member can connect.
#[tokio::test]
#[ignore = "slow"]
async fn silent_connections_do_not_block_a_member() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let leader = cluster.leader().await;
    let other = (leader + 1) % 3;
    assert_eq!(cluster.stop(other).await, Some(0));
    let mut silent = Vec::new();
    for _ in 0..100 {
        for index in (0..3).filter(|&index| index != other) {
            silent.push(TcpStream::connect(cluster.peer_address(index)).await.expect("it listens"));
            silent
                .push(TcpStream::connect(cluster.client_address(index)).await.expect("it listens"));
        }
    }
    cluster.put(leader, "meanwhile", "value").await;
    cluster.start_member(other);
    until("the member to be back", async || {
        cluster.get(other, "meanwhile").await.is_ok_and(|value| value.is_some())
    })
    .await;
    // By now, the member has closed the silent connections to its peer port, or will soon.
    let mut byte = [0];
    let closed = timeout(PATIENCE, silent[0].read(&mut byte)).await;
    assert!(matches!(closed, Ok(Ok(0) | Err(_))), "a silent connection is still open");
    assert_no_panic(&cluster);
}

/// Leaves the process fewer open files than [`connect_until_rejected`] needs.
pub(super) fn limit_files(command: &mut std::process::Command) {
    const FILES_MAX: libc::rlim_t = 200;
    let limit = || {
        let limit = libc::rlimit { rlim_cur: FILES_MAX / 2, rlim_max: FILES_MAX };
        // SAFETY: the call is async-signal-safe and reads only `limit`.
        match unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &limit) } {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        }
    };
    // SAFETY: the closure allocates nothing and takes no lock.
    unsafe { command.pre_exec(limit) };
}

/// Opens many connections, and checks that the server closes the last one.
pub(super) async fn connect_until_rejected(address: &str) -> Vec<TcpStream> {
    const CLIENTS: usize = 300;
    let mut clients = Vec::new();
    for _ in 0..CLIENTS {
        clients.push(TcpStream::connect(address).await.expect("it listens"));
    }
    let mut byte = [0];
    let rejected = clients.last_mut().expect("there are many").read(&mut byte);
    let closed = timeout(PATIENCE, rejected).await;
    assert!(matches!(closed, Ok(Ok(0) | Err(_))), "it was let in");
    clients
}

/// Every connection uses a file descriptor. A member without free descriptors could open neither
/// its next segment nor a connection to a peer.
#[tokio::test]
async fn clients_beyond_the_limit_of_open_files_are_rejected() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let mut command = cluster.command(0);
    limit_files(&mut command);
    cluster.server(0).spawn(&mut command);
    cluster.wait_until_it_serves(0).await;
    let clients = connect_until_rejected(&cluster.client_address(0)).await;
    // Existing clients are served, and new ones as soon as others disconnect.
    cluster.put(0, "meanwhile", "value").await;
    drop(clients);
    until("a new client to be let in", async || {
        let mut client = quorate();
        client.args(["get", "meanwhile", "--endpoints", &cluster.client_address(0)]);
        run(client).await.stdout == "value\n"
    })
    .await;
    assert_contains(&cluster.log(0), &["rejecting client connections: too many connections"]);
    assert!(!cluster.log(0).contains("cannot accept"), "{}", cluster.log(0));
}

/// The threads took the descriptors of the log, and the member stopped under load.
#[tokio::test]
async fn more_client_threads_than_the_open_files_permit_are_refused() {
    let cluster = Cluster::prepare(1, &["--client-threads=40"]);
    let mut command = cluster.command(0);
    limit_files(&mut command);
    refused(command, REFUSED, &["--client-threads[40]", "1280", "is 200", "ulimit -n"]).await;
    assert!(!cluster.data_directory(0).exists());
}

/// The peer URLs of two clusters were mixed up. They must not affect each other.
#[tokio::test]
async fn a_peer_of_another_cluster_is_refused_with_the_reason() {
    let cluster = Cluster::start_with(1, QUICK).await;
    cluster.put(0, "ours", "value").await;
    let before = cluster.status(0).await.expect("it answers");
    let mut stranger = Cluster::prepare(1, QUICK);
    let own = stranger.peer_address(0);
    let mixed_up = format!("m0=http://{own},m1=http://{}", cluster.peer_address(0));
    let flags = vec![
        format!("--initial-cluster={mixed_up}"),
        "--election-timeout=300".to_owned(),
        "--log-format=json".to_owned(),
    ];
    stranger.start_member_with(0, &flags);
    until("both to say so", async || {
        stranger.log(0).contains("the peer belongs to another cluster")
            // Bitnami's image waits for this field.
            && stranger.log(0).contains(r#""error":"cluster ID mismatch""#)
            && cluster.log(0).contains("refused a peer's connection")
    })
    .await;
    let after = cluster.status(0).await.expect("it answers");
    assert_eq!((after.leader, after.raft_term), (before.leader, before.raft_term));
    cluster.put(0, "ours", "still").await;
    assert_no_panic(&cluster);
    assert_no_panic(&stranger);
}

/// Bitnami's image deletes the data of a member that logs an `ID mismatch`. An outdated DNS record
/// must not cause that.
#[tokio::test]
async fn a_member_at_the_address_of_another_logs_no_mismatch() {
    let mut cluster = Cluster::prepare(3, QUICK);
    cluster.start_member(0);
    cluster.start_member_with(1, &[format!("--listen-peer-urls={}", cluster.peer_url(2))]);
    // The start script ends its wait at the second text.
    for text in ["refused a peer's connection", "established TCP streaming connection"] {
        until(text, async || cluster.log(1).contains(text)).await;
    }
    for index in 0..2 {
        cluster.stop(index).await;
        assert!(!cluster.log(index).contains("ID mismatch"), "{}", cluster.log(index));
    }
}

#[tokio::test]
async fn only_the_member_without_a_quorum_logs_a_mismatch_of_clusters() {
    let mut cluster = Cluster::prepare(3, QUICK);
    cluster.start_member_with(2, &["--initial-cluster-token=other".to_owned()]);
    until("its log", async || cluster.log(2).contains("peer connection failed")).await;
    cluster.kill(2);
    cluster.start_member(0);
    cluster.start_member(1);
    until("a cluster", async || cluster.log(0).contains("connected to peer")).await;
    cluster.start_member(2);
    until("the refusals", async || {
        cluster.log(2).contains("cluster ID mismatch")
            && cluster.log(0).contains("the peer belongs to another cluster")
    })
    .await;
    cluster.stop(0).await;
    assert!(!cluster.log(0).contains("ID mismatch"), "{}", cluster.log(0));
}

/// A peer URL points to another kind of server.
#[tokio::test]
async fn a_peer_url_of_another_kind_of_server_is_reported() {
    let other = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = other.local_addr().expect("bound");
    tokio::spawn(async move {
        loop {
            let Ok((mut stream, _)) = other.accept().await else { return };
            // This is longer than the answer of a peer.
            let _ =
                stream.write_all(b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n").await;
        }
    });
    let mut cluster = Cluster::prepare(1, QUICK);
    let own = cluster.peer_address(0);
    let closed = free_port();
    let members = format!("m0=http://{own},m1=http://{address},m2=http://127.0.0.1:{closed}");
    cluster.start_member_with(0, &[format!("--initial-cluster={members}")]);
    until("the member to say so", async || {
        let log = cluster.log(0);
        log.contains("does not speak the peer protocol") && log.contains("refused")
    })
    .await;
    assert_no_panic(&cluster);
}
