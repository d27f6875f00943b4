//! What clients see during faults, and how soon the cluster recovers.

use quorate_range_cluster::Space;
use quorate_range_placement::Unavailable;
use quorate_range_txn::Error;

use super::*;

#[test]
fn a_range_without_a_quorum_names_itself_and_its_missing_nodes() -> Checked {
    let mut scene = Scene::new(5)?;
    scene.put(N1, &["a"])?;
    [N2, N3].into_iter().for_each(|node| scene.crash(node, Crash::PowerFailure, LONG));
    let (began, mut clients) = (scene.now(), Vec::new());
    for node in [N1, NodeNumber(5)] {
        for script in [get("a"), Script::put([format!("key of {node}")])] {
            clients.push(scene.spawn(node, async |client| client.run(script).await));
        }
    }
    for client in &clients {
        let error = scene.join(client)?.unwrap().unwrap_err().to_string();
        let cause = "range 2 on nodes 1, 2, 3 has no quorum: cannot reach nodes 2, 3";
        assert!(error.ends_with(cause), "{error}");
    }
    assert!(scene.now() - began < 5000 * MS);
    let lost = Unavailable {
        range: FIRST,
        nodes: vec![N1, N2, N3],
        missing: vec![N2, N3],
        own_sickness: None,
        is_withheld: false,
        is_damaged: false,
    };
    assert_eq!(scene.status(N1).without_quorum, [lost]);
    scene.call(NodeNumber(4), async |client| client.timestamp().await)?.unwrap();
    scene.finish()
}

#[test]
fn a_full_disk_refuses_new_values_and_recovers() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.report_space(N2, Space::Low);
    scene.run_for(110 * MS)?;
    scene.put(N1, &["a", "b"])?;
    // Now the range needs a node with a full disk.
    scene.report_space(N3, Space::Low);
    scene.run_for(110 * MS)?;
    assert_eq!(scene.run(N2, Script::put(["a"]))?, Err(Error::DiskFull(N2).into()));
    scene.run(N2, get("a"))?.unwrap();
    scene.run(N2, single(Step::Write(Write::Delete, "b".into())))?.unwrap();
    scene.report_space(N3, Space::Enough);
    scene.run_for(110 * MS)?;
    scene.put(N2, &["a"])?;
    scene.report_space(N2, Space::Enough);
    // Another program takes the reserve too.
    scene.storage(N3).fill();
    scene.run_until("n3 stops", 10, |world| world.node(N3).is_none())?;
    scene.put(N2, &["a"])?;
    scene.finish()
}

/// rethinkdb #6038.
#[test]
fn elections_end_after_a_partition() -> Checked {
    let mut scene = Scene::new(3)?;
    for key in ["b", "c", "d", "e", "f", "g"] {
        scene.split(key)?;
    }
    [N1, N2].into_iter().for_each(|node| scene.partition(&[node], 2200 * MS));
    scene.run_for(2100 * MS)?;
    assert_eq!(scene.leader(FIRST), None);
    scene.run_for(2100 * MS)?;
    let replicas = |scene: &Scene| [N1, N2, N3].map(|node| scene.status(node).replicas);
    let calm = replicas(&scene);
    assert!(calm.iter().flatten().all(|replica| replica.leader.is_some()));
    scene.run_for(2100 * MS)?;
    assert_eq!(replicas(&scene), calm);
    Ok(())
}

#[test]
fn writes_resume_within_a_second_also_on_the_rows_of_the_dead_node() -> Checked {
    for crash in [Crash::Kill, Crash::PowerFailure] {
        let mut scene = Scene::new(3)?;
        let steps = update("a").into_iter().chain([Step::Flush, Step::Think(LONG)]);
        let holder = Script::new(Isolation::ReadCommitted, steps);
        scene.spawn(N1, async |client| client.run(holder).await);
        scene.run_for(50 * MS)?;
        scene.crash(N1, crash, LONG);
        let began = scene.now();
        scene.put(N2, &["a"])?;
        assert!(scene.now() - began < 1000 * MS, "{crash:?}");
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn a_lost_call_is_repeated_without_a_timeout() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.put(N2, &["a"])?;
    for (from, to) in [(N2, N1), (N1, N2)] {
        scene.cut(from, to, 20 * MS);
        let began = scene.now();
        scene.put(N2, &["a"])?;
        assert!(scene.now() - began < 250 * MS);
    }
    scene.finish()
}

/// tikv #13298.
#[test]
fn sixteen_clients_take_turns_on_a_hot_row() -> Checked {
    const CLIENTS: u32 = 16;
    let mut scene = Scene::new(3)?;
    scene.put(N1, &["x"])?;
    let clients = Vec::from_iter((0..CLIENTS).map(|number| {
        scene.spawn(NodeNumber(1 + number % 3), async |client| {
            let mut commits = Vec::new();
            for _ in 0..5 {
                let steps = update("x").into_iter().chain([Step::Think(2 * MS)]);
                commits
                    .push(client.run(Script::new(Isolation::ReadCommitted, steps)).await.unwrap());
            }
            commits
        })
    }));
    for (key, leader) in [("c", N2), ("k", N3), ("y", N1), ("x", N2)] {
        scene.run_for(20 * MS)?;
        scene.split(key)?;
        let hot = scene.replicas.ranges().find(|range| range.span.contains(b"x")).unwrap().id;
        scene.lead(hot, leader)?;
    }
    assert!(clients.iter().any(|client| client.is_running()));
    let mut turns = Vec::new();
    for client in &clients {
        turns.push(scene.join(client)?.unwrap());
    }
    for own in &turns {
        for pair in [&[None], &own[..]].concat().windows(2) {
            let others = turns.iter().flatten().filter(|&&at| pair[0] < at && at < pair[1]).count();
            assert!(others < 2 * CLIENTS as usize, "a client waited for {others} commits");
        }
    }
    scene.finish()
}

/// Regression test: both ends of a broken link failed all requests to each other's ranges.
#[test]
fn every_node_serves_while_links_are_broken() -> Checked {
    // In the last case, only nodes 4 and 5 reach both 1 and 3.
    let cases: [(usize, &[_]); 3] = [
        (3, &[(N1, N3), (N3, N1)]),
        (3, &[(N3, N1)]),
        (5, &[(N1, N3), (N3, N1), (N2, N3), (N3, N2)]),
    ];
    for (nodes, links) in cases {
        let mut scene = Scene::new(nodes)?;
        let right = scene.split("m")?;
        scene.lead(right, N3)?;
        links.iter().for_each(|&(from, to)| scene.cut(from, to, 6000 * MS));
        for node in [N1, N3, N2] {
            scene.put(node, &["a", "x"])?;
        }
        scene.run_for(1000 * MS)?;
        assert!(scene.status(N1).nodes[&N3].is_relayed);
        scene.run_until("the link is used again", 8, |world| {
            !world.status(N1).nodes[&N3].is_relayed
        })?;
        scene.finish()?;
    }
    Ok(())
}

/// Regression test: a node counted as healthy as long as most nodes answered.
#[test]
fn a_range_that_cannot_elect_is_reported_although_its_nodes_answer() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.stall(N3, quorate_range_cluster::Lane::Log, 6000 * MS);
    scene.kill(N1);
    scene.run_for(2000 * MS)?;
    assert_eq!(scene.status(N2).without_leader, []);
    scene.run_for(3000 * MS)?;
    assert_eq!(scene.status(N2).without_leader, [SYSTEM, FIRST]);
    assert_eq!(scene.status(N2).without_quorum, []);
    scene.run_until("it has leaders", 5, |world| world.status(N2).without_leader.is_empty())?;
    scene.finish()
}
