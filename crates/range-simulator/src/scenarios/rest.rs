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
    // Node 3 does not know the right half, so it cannot wake that by itself.
    scene.split("m")?;
    scene.put(N1, &["a", "x"])?;
    scene.await_rest()?;
    scene.heal()?;
    scene.run_for(500 * MS)?;
    scene.replicas.check_caught_up(scene.node(N3).unwrap())
}

#[test]
fn few_groups_wake_at_a_time_and_requests_go_first() -> Checked {
    const RANGES: usize = 20;
    let mut settings = large_log(3);
    settings.host.woken_max = 3;
    let mut scene = Scene::with(settings, 0)?;
    scene.lead(SYSTEM, N2)?;
    (1..RANGES).try_for_each(|number| scene.split(format!("{number:02}")).map(drop))?;
    scene.await_rest()?;
    scene.kill(N1);
    let is_led = |world: &World| world.status(N3).replicas.iter().all(|it| it.leader > Some(N1));
    let client = scene.spawn(N2, async |client| client.run(get("x")).await);
    let (began, mut resting_min) = (scene.now(), RANGES);
    scene.run_until("all ranges have leaders", 5, |world| {
        resting_min = resting_min.min(world.status(N3).host.resting);
        assert!(!client.is_running() || world.now() < began + 250 * MS);
        is_led(world)
    })?;
    // Each of the two nodes wakes its own three, and the request wakes one.
    assert!(RANGES - resting_min <= 7, "{resting_min} groups rested");
    assert!((250 * MS..5000 * MS).contains(&(scene.now() - began)));
    Ok(())
}

#[test]
fn a_resting_replica_learns_of_its_removal_during_a_pause_of_its_machine() -> Checked {
    // If the network fails later, the first frames after the pause show no gap.
    for connected_for in [0, 200 * MS] {
        let mut scene = resting()?;
        scene.pause(N3, connected_for + 2500 * MS);
        scene.run_for(connected_for)?;
        scene.partition(&[N3], 2500 * MS);
        scene.execute(FIRST, removal(N3))?;
        scene.run_for(8000 * MS)?;
        assert_eq!(scene.replica(N3, FIRST), None, "connected for {connected_for} µs");
        scene.finish()?;
    }
    Ok(())
}
