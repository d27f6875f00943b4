//! How servers form their cluster, and keep it.

use testkit::process::until;

use super::{EXPECT_THREE, Host, leader_among, three_servers};

#[tokio::test]
#[ignore = "slow"]
async fn a_server_returns_after_leaving_moving_or_losing_its_disk() {
    let mut servers = three_servers("").await;
    servers[0].client.put("kv/k", "v").await;

    assert_eq!(servers[1].command("leave").await.status, Some(0));
    assert_eq!(servers[1].process().ended().await, Some(0));
    servers[0].until_voters(&[&servers[0], &servers[2]]).await;
    servers[1].restart();
    servers[1].client.until("operator/autopilot/health", "/Healthy", true).await;
    assert_eq!(servers[1].client.get("status/peers").await.as_array().unwrap().len(), 3);

    servers[2].stop().await;
    servers[2].peer_port = testkit::process::free_port();
    servers[2].restart();
    servers[2].until_voters(&servers.each_ref()).await;

    // This one has no address to join, so the leader must call it.
    servers[0].kill();
    std::fs::remove_dir_all(servers[0].path("data")).unwrap();
    servers[0].restart();
    for server in &servers {
        server.client.until("kv/k", "/0/Value", "dg==").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn autopilot_removes_a_dead_server_only_for_its_replacement() {
    let [first, second, mut lost] = three_servers("").await;
    lost.kill();
    // Sleep (timer): no event shows that a server counts as dead, after 10 s.
    tokio::time::sleep(std::time::Duration::from_secs(12)).await;
    first.until_voters(&[&first, &second, &lost]).await;

    let new = Host::start(
        "s3",
        &format!("{EXPECT_THREE}retry_join = [\"no-such-host.invalid\", {:?}]", second.address()),
    );
    new.until_voters(&[&first, &second, &new]).await;
    lost.restart();
    lost.until_voters(&[&first, &second, &new, &lost]).await;
    assert!(lost.path("data/log.removed").exists());
}

#[tokio::test]
#[ignore = "slow"]
async fn servers_found_nothing_until_they_agree_or_are_joined() {
    let first = Host::start("s0", "server = true, bootstrap_expect = 2");
    let mut other = Host::start("s1", &format!("{EXPECT_THREE}{}", first.join()));
    other.until_logged("has another bootstrap_expect than 3").await;
    other.start_with(&format!(
        "server = true, bootstrap_expect = 2, datacenter = \"west\"\n{}",
        first.join()
    ));
    other.until_logged("is in the datacenter").await;
    assert_eq!(first.client.get("status/leader").await, "");

    other.start_with("server = true, bootstrap_expect = 2");
    other.client.until("status/leader", "", "").await;
    assert_eq!(other.command(&format!("join {}", first.address())).await.status, Some(0));
    first.until_voters(&[&first, &other]).await;

    let stranger = Host::alone("").await;
    let refusal = first.command(&format!("join {}", stranger.address())).await.stderr;
    assert!(refusal.contains("belongs to another cluster"), "{refusal}");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_bootstrapping_server_that_lost_its_disk_founds_no_second_cluster() {
    let mut first = Host::alone("").await;
    let others =
        ["s1", "s2"].map(|name| Host::start(name, &format!("server = true\n{}", first.join())));
    first.until_voters(&[&first, &others[0], &others[1]]).await;
    first.client.put("kv/k", "v").await;
    first.kill();
    std::fs::remove_dir_all(first.path("data")).unwrap();
    first.restart();
    first.client.until("kv/k", "/0/Value", "dg==").await;
}

#[tokio::test]
async fn recover_counts_the_data_of_consuls_api() {
    let mut host = Host::alone("").await;
    host.stop().await;
    let mut command = testkit::process::quorate();
    command.arg("recover").arg("--data-dir").arg(host.path("data"));
    let report = testkit::process::run(command).await.stdout;
    assert!(report.contains("bytes of Consul's keys"), "{report}");
}

#[tokio::test]
#[ignore = "slow"]
async fn commands_move_the_leadership_and_remove_a_server() {
    let mut servers = three_servers("autopilot { cleanup_dead_servers = false }").await;
    let leader = leader_among(&servers).await;
    servers.swap(0, leader);
    let [first, next, other] = &mut servers;
    let peers = other.command("operator raft list-peers").await.stdout;
    let row = peers.lines().find(|row| row.contains(&next.address())).unwrap();
    let id = row.split_whitespace().nth(1).unwrap();

    let moved = other.command(&format!("operator raft transfer-leader -id {id}")).await;
    assert_eq!((moved.status, &*moved.stdout), (Some(0), "Success\n"), "{}", moved.stderr);
    other.client.until("status/leader", "", next.address()).await;

    // A new leader refuses a removal until it knows that the others make a quorum.
    first.kill();
    let remove = format!("operator raft remove-peer -address {}", first.address());
    let removed = format!("Removed peer with address {:?}\n", first.address());
    until(&removed, async || other.command(&remove).await.stdout == removed).await;
    other.until_voters(&[next, other]).await;

    assert_eq!(next.command("operator raft transfer-leader").await.stdout, "Success\n");
    other.client.until("status/leader", "", other.address()).await;
}
