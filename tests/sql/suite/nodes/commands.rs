//! `quorate sql start` and `quorate sql init`, as an operator uses them.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use testkit::database::Node;
use testkit::http_client::{get, try_ask};
use testkit::process::{self, assert_ended, free_address, until};
use testkit::proxy::Proxy;

use super::{Keys as _, new_group, new_node};
use crate::access::certificates;

#[tokio::test]
async fn a_single_node_keeps_its_data_and_guards_its_directory() {
    let mut node = new_node();
    fs::create_dir_all(node.data_directory().join("member")).unwrap();
    node.refuses("holds the data of a member").await;
    fs::remove_dir(node.data_directory().join("member")).unwrap();
    node.start();
    node.put("kept").await;
    assert_ended(&node.init(&[]).await, 0, "was already founded");
    assert_eq!(node.metric("leaders").await, 2);
    node.until_page("/metrics", 200, "quorate_sql_build_info{version=\"").await;
    assert_eq!(get(&node.http, "/unknown").await.status, 404);
    node.refuses("another process uses").await;
    node.kill();

    let [file, copy, aside] =
        ["node", "node.copy", "aside"].map(|name| node.data_directory().join(name));
    fs::remove_file(file).unwrap();
    fs::rename(&copy, &aside).unwrap();
    node.refuses("are missing or outdated").await;
    fs::rename(&aside, &copy).unwrap();
    node.start();
    assert!(node.has("kept").await);
    node.kill();

    for entry in fs::read_dir(node.data_directory().join("ranges/data")).unwrap() {
        fs::write(entry.unwrap().path(), [7; 4096]).unwrap();
    }
    assert_ended(&process::run(node.command()).await, 3, "check the disk");
}

#[tokio::test]
async fn init_waits_for_all_nodes_and_founds_one_cluster() {
    let [mut a, mut b, mut c] = new_group();
    a.start();
    b.start();
    let missing = format!("cannot reach {}", c.peer);
    a.until_health(503, "waiting for `quorate sql init`").await;
    b.until_health(503, &missing).await;
    assert_eq!(get(&a.http, "/livez").await.status, 200);
    assert_ended(&b.init(&["--wait=1s".into()]).await, 1, &missing);

    a.kill();
    let join = std::mem::take(&mut a.flags);
    a.refuses("pass --join again").await;
    a.flags = join;
    c.start();
    let (first, second, ()) = tokio::join!(b.init(&[]), c.init(&[]), async { a.start() });
    for (node, number) in [&a, &b, &c].into_iter().zip(1..) {
        node.until_ready().await;
        let status = node.status().await;
        assert_eq!(status["node"], number);
        assert_ended(&first, 0, status["cluster"].as_str().unwrap());
        assert_ended(&second, 0, status["cluster"].as_str().unwrap());
    }
}

#[tokio::test]
async fn a_stop_hands_over_and_a_lost_quorum_is_reported() {
    // One of two nodes cannot win an election alone. So only a handover raises its term.
    let mut nodes = new_group::<2>();
    nodes.iter_mut().for_each(Node::start);
    assert_ended(&nodes[0].init(&[]).await, 0, "is founded");
    nodes[0].put("kept").await;
    let before = nodes[0].status().await["ranges"][1].take();
    if before["leader"] == 2 {
        nodes.reverse();
    }
    let [leader, other] = &mut nodes;
    assert_eq!(leader.stop().await, Some(0));
    assert!(other.status().await["ranges"][1]["term"].as_u64() > before["term"].as_u64());

    let reason =
        format!("no quorum: cannot reach node {} (2 ranges are affected)", before["leader"]);
    other.until_health(503, &reason).await;
    other.until_logged(&reason).await;
    assert_eq!(other.metric("ranges_without_quorum").await, 2);
    let logged = other.log().len();
    leader.flags.clear();
    leader.start();
    until("the quorum", async || other.log()[logged..].contains("have a quorum again")).await;
    assert!(leader.has("kept").await);
}

pub(super) fn file_flag(flag: &str, directory: &Path, name: &str) -> String {
    format!("--{flag}={}", directory.join(name).display())
}

#[tokio::test]
async fn nodes_and_init_need_certificates_of_the_cluster() {
    let (ours, foreign) = (certificates(), certificates());
    let flags = |signer: &TempDir| {
        [
            file_flag("peer-cert-file", signer.path(), "n-peer.pem"),
            file_flag("peer-key-file", signer.path(), "n-peer.key"),
            file_flag("peer-trusted-ca-file", ours.path(), "peer-ca.pem"),
        ]
    };
    let [mut a, mut b] = new_group();
    a.flags.extend(flags(&ours));
    b.flags.extend(flags(&foreign));
    a.start();
    b.start();
    a.until_health(503, "UnknownIssuer").await;
    assert_ended(&a.init(&[]).await, 1, "only one side uses TLS");
    assert_ended(&a.init(&flags(&foreign)).await, 1, "UnknownCA");

    b.flags.clone_from(&a.flags);
    b.flags.extend([
        file_flag("cert-file", ours.path(), "n.pem"),
        file_flag("key-file", ours.path(), "n.key"),
    ]);
    b.start();
    assert_ended(&a.init(&flags(&ours)).await, 0, "is founded");
    a.put("secret").await;
    assert!(b.has("secret").await);
    assert!(try_ask(&b.http, "GET", "/livez", &[], "").await.is_err(), "the port needs TLS");

    let mut c = new_node();
    c.flags.clone_from(&a.flags);
    c.start();
    assert!(c.has("secret").await);
    assert_ended(&a.run("decommission 3").await, 1, "only one side uses TLS");
    let doctor = a.run(&format!("doctor {}", flags(&ours).join(" "))).await;
    assert_ended(&doctor, 0, &format!("node 2 ({}) (--cert-file) expires in 0 days", b.peer));
}

#[tokio::test]
async fn former_peers_without_a_certificate_cannot_disturb_a_new_cluster() {
    let (mut nodes, signer) = (new_group::<3>(), certificates());
    nodes.iter_mut().for_each(Node::start);
    assert_ended(&nodes[0].init(&[]).await, 0, "is founded");
    for node in &nodes {
        node.until_ready().await;
    }
    let [mut a, b, c] = nodes;
    a.kill();
    fs::remove_dir_all(a.data_directory()).unwrap();
    a.flags = vec![
        file_flag("peer-cert-file", signer.path(), "n-peer.pem"),
        file_flag("peer-key-file", signer.path(), "n-peer.key"),
        file_flag("peer-trusted-ca-file", signer.path(), "peer-ca.pem"),
    ];
    a.start();
    b.until_logged("only one side uses TLS").await;
    c.until_logged("only one side uses TLS").await;
    a.put("own").await;
    assert_eq!(a.metric("other_clusters").await, 0);
}

#[tokio::test]
async fn a_silent_connection_is_replaced_but_not_by_a_copy() {
    let (mut nodes, advertised) = ([new_node(), new_node()], [free_address(), free_address()]);
    let mut proxies = Vec::new();
    for (node, address) in nodes.iter_mut().zip(&advertised) {
        proxies.push(Proxy::start(address, &[&node.peer]).await);
        node.flags = vec![
            format!("--advertise-address={address}"),
            format!("--join={}", advertised.join(",")),
        ];
        node.start();
    }
    let [a, b] = &nodes;
    assert_ended(&a.init(&[]).await, 0, "is founded");
    a.put("before").await;
    let (original, mut copy) = (b.process.as_ref().unwrap(), new_node());
    proxies.iter().for_each(Proxy::silence);
    a.until_health(503, "cannot reach node 2").await;
    original.pause();
    assert!(
        Command::new("cp")
            .arg("-R")
            .args([b.data_directory(), copy.data_directory()])
            .status()
            .unwrap()
            .success()
    );
    original.resume();
    a.put("after").await;

    copy.flags.clone_from(&b.flags);
    copy.refuses("on a copy of this directory").await;
    let directory = copy.data_directory();
    let vouch = || quorate_net::mark::Decision::Vouch.make(&directory).unwrap();
    vouch();
    let mut elsewhere = copy.program.command(&["start", "--sql-address", &copy.client_address()]);
    elsewhere.args(["--peer-address", &copy.peer, "--http-address", &copy.http]);
    elsewhere.arg("--data-dir").arg(copy.data_directory());
    assert_ended(&process::run(elsewhere).await, 1, "on a copy of this directory");
    // Now the copy cannot see the original, which keeps the connection that it has dialled.
    proxies[1].stop_listening().await;
    copy.refuses("quorate copy vouch").await;
    vouch();
    copy.start();
    a.until_logged("refused a second process of node 2").await;
    assert!(b.has("after").await);
}
