//! Copied and rolled-back directories, with and without TLS between the nodes.

use std::fs;
use std::path::PathBuf;

use quorate_net::mark::Decision;
use quorate_sql_client::Connection;
use tempfile::TempDir;
use testkit::DiskImage;
use testkit::database::Node;
use testkit::process::{self, Ended, assert_ended, until};
use testkit::proxy::Proxy;

use super::commands::file_flag;
use super::{Keys as _, log_in, new_group, new_node, put_on_all};
use crate::access::certificates;
use crate::backups::files_in;

const VOUCH: &str = "quorate copy vouch --data-dir";
const CONFIRM: &str = "quorate copy confirm --data-dir";
const FORK: &str = "has another history than";

/// The certificates of all nodes and commands, if they use TLS.
struct Site(Option<TempDir>);

impl Site {
    fn flags(&self) -> Vec<String> {
        let files = [
            ("peer-cert-file", "n-peer.pem"),
            ("peer-key-file", "n-peer.key"),
            ("peer-trusted-ca-file", "peer-ca.pem"),
        ];
        self.0
            .iter()
            .flat_map(|signer| files.map(|(flag, name)| file_flag(flag, signer.path(), name)))
            .collect()
    }

    /// Three nodes that all have the key `kept`.
    async fn three(&self) -> [Node; 3] {
        let mut nodes = new_group();
        for node in &mut nodes {
            node.flags.extend(self.flags());
            node.start();
        }
        assert_ended(&nodes[0].init(&self.flags()).await, 0, "is founded");
        put_on_all(&nodes, "kept").await;
        nodes
    }

    async fn run(&self, node: &Node, line: &str) -> Ended {
        let mut command = node.admin(line);
        command.args(self.flags());
        process::run(command).await
    }

    async fn until_diagnosed(&self, node: &Node, finding: &str) {
        until(finding, async || self.run(node, "doctor").await.stdout.contains(finding)).await;
    }

    /// Only nodes 1 and 2 have the key `late`, and all are down. The image of node 2 lacks that key.
    async fn with_outdated_image(&self) -> ([Node; 3], DiskImage) {
        let [mut a, mut b, mut c] = self.three().await;
        let image = image_of(&mut b);
        c.kill();
        // A new zone is an entry of the system range, which node 3 then lacks too.
        a.flags.push("--zone=new".into());
        a.start();
        a.until_logged("changed address or zone").await;
        a.put("late").await;
        a.kill();
        b.kill();
        ([a, b, c], image)
    }
}

fn image_of(node: &mut Node) -> DiskImage {
    node.running().pause();
    let image = DiskImage::take(&node.data_directory());
    node.running().resume();
    image
}

/// A node with a new address, and the flags of its original.
fn copy_of(original: &Node, image: &DiskImage) -> Node {
    let mut copy = new_node();
    copy.flags.clone_from(&original.flags);
    image.copy_to(&copy.data_directory());
    copy
}

/// Kills the node, and returns its copy at a new address.
fn moved(node: &mut Node) -> Node {
    node.kill();
    copy_of(node, &DiskImage::take(&node.data_directory()))
}

/// Their `--join` has both the old and the new addresses.
fn clone_of(nodes: &mut [Node; 3]) -> [Node; 3] {
    let mut clones = new_group();
    for (node, clone) in nodes.iter_mut().zip(&mut clones) {
        image_of(node).copy_to(&clone.data_directory());
        clone.flags.extend(node.flags.clone());
    }
    clones
}

/// Leaves no evidence of the copy.
fn roll_back(node: &Node, image: &DiskImage) {
    image.copy_to(&node.data_directory());
    fs::remove_file(node.data_directory().join("mark")).unwrap();
}

/// Restores a file backup whose manifest names tables that it has missed. The node must be down.
fn restore_without_tables(node: &Node) {
    DiskImage::take(&node.data_directory()).copy_to(&node.data_directory());
    tables(node).iter().for_each(|table| fs::remove_file(table).unwrap());
}

fn tables(node: &Node) -> Vec<PathBuf> {
    files_in(&node.data_directory().join("ranges/data"), &["table"])
}

async fn until_all_listed(nodes: &[Node; 3]) {
    for node in nodes {
        node.until_ready().await;
        until_listed(node, nodes.each_ref()).await;
    }
}

async fn until_listed(witness: &Node, nodes: [&Node; 3]) {
    until("the addresses", async || {
        let listed = witness.status().await["nodes"].take();
        (0..3).all(|index| listed[index]["address"] == *nodes[index].peer)
    })
    .await;
}

async fn separate(node: &Node) -> Ended {
    let mut command = node.program.command(&["separate", "--name=staging", "--data-dir"]);
    command.arg(node.data_directory());
    process::run(command).await
}

async fn a_staging_copy_exits_and_production_goes_on(site: Site) {
    let [a, mut b, mut c] = site.three().await;
    let image = image_of(&mut b);
    let staging = copy_of(&b, &image);
    staging.refuses("quorate sql separate").await;
    // Now only the peers know where the original runs.
    b.stop().await;
    b.peer = process::free_address();
    b.start();
    for witness in [&a, &c] {
        b.until_ready().await;
        until_listed(witness, [&a, &b, &c]).await;
    }
    assert!(!b.latest_log().contains("outdated copy"), "a clean move is no evidence");
    copy_of(&b, &image).refuses("quorate sql separate").await;
    c.kill();
    b.put("later").await;
}

async fn an_outdated_copy_waits_for_the_node_with_its_write(site: Site) {
    let ([mut a, b, mut c], image) = site.with_outdated_image().await;
    let mut copy = copy_of(&b, &image);
    copy.start();
    c.start();
    site.until_diagnosed(&c, VOUCH).await;
    copy.until_logged(VOUCH).await;
    assert_eq!(copy.metric("doubtful").await, 1);
    a.start();
    copy.until_ready().await;
    assert!(copy.has("late").await && c.has("late").await);
}

async fn two_copies_never_both_vote(site: Site) {
    let [mut a, mut b, mut c] = site.three().await;
    let image = image_of(&mut b);
    b.kill();
    // The original waits aside, while its copy runs at the same address.
    let (directory, aside) = (b.data_directory(), b.directory().join("aside"));
    fs::rename(&directory, &aside).unwrap();
    image.copy_to(&directory);
    b.start();
    b.until_ready().await;
    c.kill();
    b.put("late").await;
    a.kill();
    b.kill();
    fs::remove_dir_all(&directory).unwrap();
    fs::rename(&aside, &directory).unwrap();
    b.start();
    c.start();
    site.until_diagnosed(&c, VOUCH).await;
    a.start();
    b.until_ready().await;
    assert!(b.has("late").await);
}

async fn an_unnoticed_rollback_never_mixes_and_stays_loud(site: Site) {
    let ([mut a, mut b, mut c], image) = site.with_outdated_image().await;
    roll_back(&b, &image);
    b.start();
    c.start();
    c.put("other").await;
    a.start();
    site.until_diagnosed(&a, FORK).await;
    c.until_logged(FORK).await;
    assert_eq!(c.metric("forked_nodes").await, 1);
    assert_ended(&site.run(&c, "doctor").await, 1, FORK);
    assert!(c.has("other").await && !c.has("late").await);
    // The manual's way to choose the intact node.
    let recover = "recover 2 3 --accept-data-loss";
    assert_ended(&site.run(&a, recover).await, 1, "node");
    drop((b, c));
    assert_ended(&site.run(&a, recover).await, 0, "Recovered");
    assert!(a.has("late").await && !a.has("other").await);
}

async fn the_flag_doubts_a_rollback_until_the_operator_vouches(site: Site) {
    let ([_a, mut b, mut c], image) = site.with_outdated_image().await;
    roll_back(&b, &image);
    b.flags.push("--doubt-every-start".into());
    b.start();
    c.start();
    site.until_diagnosed(&c, VOUCH).await;
    Decision::Vouch.make(&b.data_directory()).unwrap();
    b.put("other").await;
    b.until_logged("trusted again").await;
}

async fn nodes_move_to_new_disks_and_addresses_without_an_operator(site: Site) {
    let mut nodes = site.three().await;
    // Their `--join` keeps the old addresses.
    for moving in 0..3 {
        nodes[moving] = moved(&mut nodes[moving]);
        nodes[moving].start();
        until_all_listed(&nodes).await;
    }

    // Two move at once, and the third follows before it has stored their addresses.
    let identity = ["node", "node.copy"].map(|name| fs::read(nodes[2].data_directory().join(name)));
    for node in &mut nodes[..2] {
        *node = moved(node);
    }
    nodes[..2].iter_mut().for_each(Node::start);
    until_all_listed(&nodes).await;
    nodes[2] = moved(&mut nodes[2]);
    for (name, bytes) in ["node", "node.copy"].into_iter().zip(identity) {
        fs::write(nodes[2].data_directory().join(name), bytes.unwrap()).unwrap();
    }
    let join = format!("--join={}", nodes[0].peer);
    nodes[2].flags.push(join);
    nodes[2].start();
    until_all_listed(&nodes).await;
    assert!(!site.run(&nodes[0], "doctor").await.stdout.contains("copy"));
    // A power cut, after which one node stays down.
    nodes.iter_mut().for_each(|node| node.kill());
    nodes[..2].iter_mut().for_each(Node::start);
    nodes[0].put("later").await;
    assert!(nodes[1].has("kept").await);
}

async fn a_whole_clone_is_unconfirmed_and_leaves_its_original_alone(site: Site) {
    let mut nodes = site.three().await;
    let mut clones = clone_of(&mut nodes);
    nodes.iter_mut().for_each(|node| node.kill());
    clones.iter_mut().for_each(Node::start);
    clones[0].put("staged").await;
    until_listed(&clones[0], clones.each_ref()).await;
    for clone in &clones {
        clone.until_logged("trusted again").await;
    }
    site.until_diagnosed(&clones[0], CONFIRM).await;
    assert_eq!(site.run(&clones[0], "doctor").await.stdout.matches(CONFIRM).count(), 1);
    assert_eq!(clones[0].metric("unconfirmed").await, 1);
    Decision::Confirm.make(&clones[1].data_directory()).unwrap();
    until("the confirmation", async || {
        !site.run(&clones[0], "doctor").await.stdout.contains(CONFIRM)
    })
    .await;

    nodes.iter_mut().for_each(Node::start);
    nodes[0].put("later").await;
    // The others now search for it at all addresses of `--join`.
    clones[2].kill();
    for node in &nodes {
        node.until_logged("refused a connection").await;
        assert!(node.has("later").await && !node.has("staged").await);
    }
    clones[1].kill();
    clones[0].until_health(503, "no quorum").await;
    assert_ended(&site.run(&clones[0], "recover 2 3 --accept-data-loss").await, 0, "Recovered");
    clones[0].start();
    clones[0].until_ready().await;
    nodes[1].put("last").await;
    until_listed(&nodes[2], nodes.each_ref()).await;
}

async fn a_separated_copy_runs_beside_its_original(site: Site) {
    let mut nodes = site.three().await;
    assert_ended(&separate(&nodes[0]).await, 1, "another process uses");
    assert_ended(&separate(&new_node()).await, 1, "holds no data");
    let mut clones = clone_of(&mut nodes);
    for clone in &mut clones {
        assert_ended(&separate(clone).await, 0, "is now node");
        assert_ended(&separate(clone).await, 0, "was already node");
        clone.start();
    }
    clones[0].put("staged").await;
    until_listed(&clones[0], clones.each_ref()).await;
    assert!(!site.run(&clones[0], "doctor").await.stdout.contains(CONFIRM));
    let mut added = new_node();
    added.flags = [site.flags(), vec![format!("--join={}", clones[0].peer)]].concat();
    added.start();
    assert!(added.has("kept").await && added.has("staged").await);
    for node in &nodes {
        assert!(!node.has("staged").await && !node.log().contains("refused a connection"));
    }
}

async fn one_separated_copy_recovers_beside_its_original(site: Site) {
    let [mut a, b, _c] = site.three().await;
    let image = image_of(&mut a);
    let mut copy = copy_of(&a, &image);
    assert_ended(&separate(&copy).await, 0, "is now node 1");
    // With its own `--join`, it gets no advice to join its original.
    let own_join = [site.flags(), vec![format!("--join={}", copy.peer)]].concat();
    let flags = std::mem::replace(&mut copy.flags, own_join);
    copy.start();
    copy.until_logged(VOUCH).await;
    assert!(!copy.log().contains("--join leads to no peer in place"));
    copy.flags = flags;
    copy.start();
    copy.until_health(503, "no quorum").await;
    site.until_diagnosed(&copy, "--reuse-addresses").await;
    assert_ended(&site.run(&copy, "recover 2 3 --accept-data-loss").await, 0, "Recovered");
    copy.put("staged").await;
    assert!(copy.has("kept").await && !b.has("staged").await);
}

macro_rules! with_and_without_tls {
    ($($case:ident),* $(,)?) => {
        mod plain {
            $(#[tokio::test]
            async fn $case() {
                super::$case(super::Site(None)).await;
            })*
        }

        mod tls {
            $(#[tokio::test]
            #[ignore = "repeats a case with TLS: cargo xtask ranges"]
            async fn $case() {
                super::$case(super::Site(Some(super::certificates()))).await;
            })*
        }
    };
}

with_and_without_tls!(
    a_staging_copy_exits_and_production_goes_on,
    an_outdated_copy_waits_for_the_node_with_its_write,
    two_copies_never_both_vote,
    an_unnoticed_rollback_never_mixes_and_stays_loud,
    the_flag_doubts_a_rollback_until_the_operator_vouches,
    nodes_move_to_new_disks_and_addresses_without_an_operator,
    a_whole_clone_is_unconfirmed_and_leaves_its_original_alone,
    a_separated_copy_runs_beside_its_original,
    one_separated_copy_recovers_beside_its_original,
);

#[tokio::test]
async fn a_copy_takes_only_a_place_that_its_join_leads_to() {
    let [a, b, mut c] = Site(None).three().await;
    let [_, _, mut copy] = new_group();
    image_of(&mut c).copy_to(&copy.data_directory());
    // The original is down for a restart, so the copy finds no rival.
    c.stop().await;
    copy.start();
    copy.until_logged("--join leads to no peer in place").await;
    copy.until_health(503, "Name one in --join").await;
    let login = Connection::open(&copy.target()).await.err().unwrap().to_string();
    for text in [login, copy.log(), copy.run("doctor").await.stdout] {
        assert!(text.contains("--join") && !text.contains("cannot reach"), "{text}");
        assert!(!text.contains(VOUCH), "{text}");
    }
    c.start();
    c.put("later").await;
    until_listed(&a, [&a, &b, &c]).await;

    // Another name for a peer leads to the cluster.
    c.kill();
    let alias = process::free_address();
    let _proxy = Proxy::start(&alias, &[&a.peer]).await;
    copy.flags = vec![format!("--join={alias}")];
    copy.start();
    until_listed(&b, [&a, &b, &copy]).await;
    assert!(copy.has("later").await);
}

#[tokio::test]
async fn a_recovery_that_cannot_ask_the_lost_nodes_refuses() {
    let [mut a, b, _c] = Site(Some(certificates())).three().await;
    for wrong in [Site(None), Site(Some(certificates()))] {
        a.flags = wrong.flags();
        a.start();
        a.until_health(503, "no quorum").await;
        assert_ended(&wrong.run(&a, "recover 2 3 --accept-data-loss").await, 1, "may still run");
    }
    b.put("later").await;
}

#[tokio::test]
async fn a_second_cluster_of_one_yields_with_tls() {
    let site = Site(Some(certificates()));
    let [mut a, mut b, mut c] = site.three().await;
    [&mut a, &mut b, &mut c].into_iter().for_each(|node| node.kill());
    fs::remove_dir_all(a.data_directory()).unwrap();
    a.flags = site.flags();
    a.start();
    a.put("stray").await;
    b.start();
    c.start();
    a.until_stopped_for_good("holds a separate cluster of one").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_copy_from_before_the_cluster_grew_catches_up() {
    let [mut a, mut b, mut c] = [new_node(), new_node(), new_node()];
    a.start();
    a.put("kept").await;
    let image = image_of(&mut a);
    a.flags.push(format!("--join={}", a.peer));
    a.start();
    for node in [&mut b, &mut c] {
        node.flags.push(format!("--join={}", a.peer));
        node.start();
        node.until_ready().await;
    }
    b.until_held_by([1, 2, 3]).await;
    b.put("late").await;
    a.kill();
    image.copy_to(&a.data_directory());
    a.flags.push(format!("--join={},{}", b.peer, c.peer));
    a.start();
    a.until_logged("trusted again").await;
    // The others now need its vote.
    c.kill();
    a.put("later").await;
    assert!(a.has("late").await && b.has("later").await);

    // The others have met another copy since, so this one refuses their calls, and learns no roster.
    a.kill();
    image.copy_to(&a.data_directory());
    a.flags.pop();
    a.start();
    a.until_logged("restart with that address in --join").await;
    assert_eq!(a.metric("doubtful").await, 1);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_from_different_moments_is_no_fork() {
    let mut nodes = Site(None).three().await;
    let images = nodes.each_mut().map(image_of);
    // The first node's mark gets an election that none of the images has reached.
    nodes.iter_mut().for_each(|node| node.kill());
    nodes.iter_mut().for_each(Node::start);
    nodes[0].put("late").await;
    nodes[0].stop().await;
    let mark = nodes[0].data_directory().join("mark");
    let later_mark = fs::read(&mark).unwrap();
    for (node, image) in nodes.iter_mut().zip(&images) {
        node.kill();
        image.copy_to(&node.data_directory());
    }
    fs::write(&mark, later_mark).unwrap();
    nodes.iter_mut().for_each(Node::start);
    for node in &nodes {
        node.until_logged("trusted again").await;
        node.put("later").await;
        assert_eq!(node.metric("forked_nodes").await, 0);
    }
}

#[tokio::test]
async fn the_incomplete_copy_of_an_only_node_names_the_restore() {
    let mut node = new_node();
    node.start();
    node.put("kept").await;
    node.kill();
    restore_without_tables(&node);
    assert_ended(&process::run(node.command()).await, 3, "quorate sql restore");
}

#[tokio::test]
#[ignore = "slow"]
async fn the_copy_of_an_only_node_gives_up_its_last_segment_only_after_a_vouch() {
    let mut node = new_node();
    node.start();
    node.put("kept").await;
    let (data, mut session) = (node.data_directory(), log_in(&node).await);
    let segments = || files_in(&data.join("ranges/log"), &["segment"]);
    session.query("CREATE TABLE large (v text)").await.unwrap();
    while segments().len() < 2 {
        let rows =
            "INSERT INTO large SELECT repeat(md5(n::text), 50) FROM generate_series(1, 500) n";
        session.query(rows).await.unwrap();
    }
    // The earlier segment is marked as continued before the next write.
    node.put("lost").await;
    node.kill();
    DiskImage::take(&data).copy_to(&data);
    fs::remove_file(segments().into_iter().max().unwrap()).unwrap();
    for _ in 0..2 {
        assert_ended(&process::run(node.command()).await, 3, VOUCH);
    }
    Decision::Vouch.make(&data).unwrap();
    node.start();
    node.put("later").await;
    assert!(node.has("kept").await);
}

#[tokio::test]
#[ignore = "slow"]
async fn the_incomplete_copy_of_one_node_is_replaced_without_an_operator() {
    let [a, _b, mut c] = Site(None).three().await;
    c.kill();
    restore_without_tables(&c);
    c.start();
    a.until_held_by([1, 2, 4]).await;
    assert!(c.has("kept").await);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_restore_of_all_nodes_with_incomplete_copies_needs_one_recovery() {
    for lost in ["3", "2 3"] {
        let mut nodes = Site(None).three().await;
        nodes.iter_mut().for_each(|node| node.kill());
        for (number, node) in ["1", "2", "3"].into_iter().zip(&mut nodes) {
            DiskImage::take(&node.data_directory()).copy_to(&node.data_directory());
            if lost.contains(number) {
                restore_without_tables(node);
            }
            node.start();
        }
        nodes[2].until_health(503, "run `quorate sql recover`").await;
        nodes[0].until_diagnosed("run `quorate sql recover`").await;
        let recover = format!("recover {lost} --accept-data-loss");
        let is_named = async || nodes[0].run("recover").await.stdout.contains(&recover);
        until("the dry run", is_named).await;
        assert_ended(&nodes[0].run(&recover).await, 0, "Recovered");
        for node in &nodes {
            node.put("later").await;
            assert!(node.has("kept").await);
        }
    }
}
