//! Members with new or several addresses.

use super::*;

/// Moves a running member to another port, as described in the operator's manual.
async fn move_elsewhere(cluster: &mut Cluster, moving: usize, at: usize) {
    let id = cluster.id(moving).await;
    cluster.move_peer_port(moving);
    let request = MemberUpdateRequest { id, peer_urls: vec![cluster.peer_url(moving)] };
    cluster.cluster(at).member_update(request).await.expect("a free address");
    assert_eq!(cluster.stop(moving).await, Some(0));
    cluster.start_member_with(moving, &["--initial-cluster-state=existing".to_owned()]);
    cluster.wait_until_it_serves(moving).await;
}

/// It accepts their connections, because it knows them, but does not know their new URLs.
#[tokio::test]
#[ignore = "slow"]
async fn a_member_learns_that_the_others_have_moved() {
    let mut cluster = Cluster::start_with(3, QUICK_AND_NOT_STRICT).await;
    let away = (cluster.leader().await + 1) % 3;
    let (first, second) = ((away + 1) % 3, (away + 2) % 3);
    cluster.kill(away);
    let before: Vec<_> =
        (0..3).map(|index| format!("m{index}={}", cluster.peer_url(index))).collect();
    move_elsewhere(&mut cluster, first, second).await;
    move_elsewhere(&mut cluster, second, first).await;
    cluster.start_member_with(away, &[format!("--initial-cluster={}", before.join(","))]);
    cluster.wait_until_it_serves(away).await;
    cluster.kill(second);
    cluster.put(away, "after", "value").await;
    assert_no_panic(&cluster);
}

#[tokio::test]
#[ignore = "slow"]
async fn an_added_member_can_move() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let added = cluster.prepare_another();
    let id = add(&cluster, 0, added, true).await.expect("a learner");
    cluster.start_member(added);
    promote(&cluster, 0, id).await;
    cluster.wait_until_it_serves(added).await;
    move_elsewhere(&mut cluster, added, 0).await;
    assert_eq!(cluster.id(added).await, id);
    cluster.put(added, "moved", "value").await;
    // A member still refuses the directory of another one.
    assert_eq!(cluster.stop(added).await, Some(0));
    let own = cluster.data_directory(added);
    fs::remove_dir_all(&own).expect("removed");
    assert_eq!(cluster.stop(1).await, Some(0));
    fs::rename(cluster.data_directory(1), &own).expect("another's");
    cluster.start_member_with(added, &["--initial-cluster-state=existing".to_owned()]);
    assert_eq!(cluster.ended(added).await, Some(1));
    assert!(cluster.log(added).contains("contains the data of member"), "{}", cluster.log(added));
}

/// The first URL of each member does not work, so the others must use the second.
#[tokio::test]
async fn members_have_several_peer_urls() {
    let mut cluster = Cluster::prepare(1, QUICK);
    let joining = cluster.prepare_another();
    let urls = [0, joining].map(|index| {
        let mut urls = [free_port(), free_port()].map(|port| format!("http://127.0.0.1:{port}"));
        urls.sort();
        (index, urls)
    });
    let named = urls.iter().flat_map(|(index, urls)| {
        let name = move |url: &String| format!("m{index}={url}");
        urls.iter().map(name).collect::<Vec<_>>()
    });
    let named: Vec<_> = named.collect();
    let flags = |index: usize, count: usize| {
        let (_, urls) = &urls[index];
        vec![
            format!("--listen-peer-urls={}", urls[1]),
            format!("--initial-advertise-peer-urls={}", urls.join(",")),
            format!("--initial-cluster={}", named[..count].join(",")),
        ]
    };
    cluster.start_member_with(0, &flags(0, 2));
    cluster.wait_until_it_serves(0).await;
    let peer_urls = urls[1].1.to_vec();
    let request = MemberAddRequest { peer_urls: peer_urls.clone(), is_learner: false };
    cluster.cluster(0).member_add(request).await.expect("a free address");
    cluster.start_member_with(joining, &flags(joining, 4));
    cluster.wait_until_it_serves(joining).await;
    let listed = members(&cluster, joining).await;
    assert!(listed.iter().any(|member| member.peer_urls == peer_urls), "{listed:?}");
    until("both to have votes", async || {
        (0..2).all(|index| cluster.log(index).contains("\"voters\":2"))
    })
    .await;
    // Each member needs the other one to serve.
    for index in [0, joining] {
        cluster.kill(index);
        cluster.start_member_with(index, &flags(index, 2 * (index + 1)));
        cluster.wait_until_it_serves(index).await;
    }
    cluster.put(joining, "after", "value").await;
    assert_no_panic(&cluster);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_member_moves_to_another_port() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    let moving = (cluster.leader().await + 1) % 3;
    let id = cluster.id(moving).await;
    assert_eq!(cluster.stop(moving).await, Some(0));
    cluster.move_peer_port(moving);
    let peer_urls = vec![cluster.peer_url(moving)];
    let request = MemberUpdateRequest { id, peer_urls: peer_urls.clone() };
    let at = (moving + 1) % 3;
    let updated = cluster.cluster(at).member_update(request).await.expect("a free address");
    let listed = updated.into_inner().members;
    assert_eq!(listed.iter().find(|member| member.id == id).expect("listed").peer_urls, peer_urls);
    cluster.start_member_with(moving, &["--initial-cluster-state=existing".to_owned()]);
    cluster.wait_until_it_serves(moving).await;
    assert_eq!(cluster.id(moving).await, id);
    cluster.put(moving, "moved", "value").await;
    assert!(!cluster.log(moving).contains("in this member's flags differ"));
    // If its flags have other URLs, the other members cannot reach it, and it logs a warning.
    assert_eq!(cluster.stop(moving).await, Some(0));
    cluster.move_peer_port(moving);
    cluster.start_member_with(moving, &["--initial-cluster-state=existing".to_owned()]);
    until("a warning", async || {
        let log = cluster.log(moving);
        let warning = log.lines().find(|line| line.contains("in this member's flags differ"));
        warning.is_some_and(|line| line.contains(&peer_urls[0]))
    })
    .await;
    assert_no_panic(&cluster);
}
