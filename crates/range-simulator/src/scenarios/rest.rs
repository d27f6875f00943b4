//! Groups whose clocks stand still.

use quorate_range_cluster::Lane;

use super::*;

fn resting() -> Checked<Scene> {
    let mut scene = Scene::new(3)?;
    scene.lead(SYSTEM, N2)?;
    scene.put(N1, &["a"])?;
    scene.await_rest()?;
    Ok(scene)
}

#[test]
fn idle_groups_send_nothing() -> Checked {
    let mut scene = resting()?;
    let messages_in_a_second = |scene: &mut Scene| {
        let before = scene.total(|status| status.traffic.messages);
        scene.run_for(1000 * MS).map(|()| scene.total(|status| status.traffic.messages) - before)
    };
    let of_system_range = messages_in_a_second(&mut scene)?;
    ["b", "c", "d", "e", "f", "g"].into_iter().try_for_each(|key| scene.split(key).map(drop))?;
    scene.await_rest()?;
    // One group that is awake sends 40.
    assert!(messages_in_a_second(&mut scene)? < of_system_range + 10);
    scene.finish()
}

/// tikv #16429.
#[test]
fn a_resting_group_replaces_a_lost_leader_without_a_request() -> Checked {
    let faults: [fn(&mut Scene); 3] = [
        |scene| scene.partition(&[N1], LONG),
        |scene| [N2, N3].into_iter().for_each(|node| scene.cut(node, N1, LONG)),
        |scene| scene.crash(N1, Crash::PowerFailure, 10 * MS),
    ];
    for fault in faults {
        let mut scene = resting()?;
        let before = scene.replica(N3, FIRST).unwrap();
        fault(&mut scene);
        scene.run_for(3000 * MS)?;
        let after = scene.replica(N3, FIRST).unwrap();
        assert!(after.term > before.term && after.leader.is_some());
    }
    Ok(())
}

/// tikv #18916.
#[test]
fn a_resting_group_serves_although_the_disk_of_its_leader_hangs() -> Checked {
    let mut scene = resting()?;
    Lane::ALL.into_iter().for_each(|lane| scene.stall(N1, lane, LONG));
    // This request wakes the group, and waits for the disk.
    scene.spawn(N3, async |client| client.run(Script::put(["b"])).await);
    let began = scene.now();
    scene.successor(FIRST)?;
    scene.put(N3, &["a"])?;
    assert!(scene.now() - began < 3000 * MS);
    scene.finish()
}

/// tikv #6667.
#[test]
fn a_returning_node_catches_up_with_a_resting_group() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.partition(&[N3], LONG);
    scene.put(N1, &["a"])?;
    scene.await_rest()?;
    scene.heal()?;
    scene.run_for(500 * MS)?;
    scene.replicas.check_caught_up(scene.node(N3).unwrap())
}

#[test]
fn groups_wake_at_a_pace_and_requests_go_first() -> Checked {
    const RANGES: usize = 140;
    let mut scene = Scene::with(Settings::full_size(3), 0)?;
    // Comparing so many replicas after each entry would take minutes.
    scene.replicas.ignored = [N1, N2, N3].into();
    for number in 1..RANGES {
        scene.split(format!("{number:03}"))?;
    }
    scene.await_rest()?;
    scene.kill(N1);
    let client = scene.spawn(N2, async |client| client.run(get("x")).await);
    scene.run_until("groups wake", 1, |world| world.status(N3).host.resting < RANGES)?;
    assert!(scene.status(N3).host.resting > 0);
    scene.run_for(195 * MS)?;
    assert!(!client.is_running());
    scene.run_for(1500 * MS)?;
    assert!(scene.status(N3).replicas.iter().all(|replica| replica.leader > Some(N1)));
    Ok(())
}
