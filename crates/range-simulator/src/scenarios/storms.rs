//! More elections than the nodes have processor time for.

use super::*;

/// Restarts all nodes, each of which then needs this time for each message.
fn slow_start(ranges: usize, message_cost: Micros, seconds_max: u64) -> Checked {
    let mut scene = many_ranges(ranges, |_| {})?;
    scene.run_for(3000 * MS)?;
    scene.settings.message_cost = message_cost;
    scene.black_out();
    scene.heal()?;
    let began = scene.now();

    // The last range in the queue serves a client long before its turn.
    scene.insist(N2, &Script::put([numbered(ranges - 1)]))?;
    println!("a client has its answer after {} ms", (scene.now() - began) / MS);
    assert!(scene.now() - began < 30_000 * MS);
    for second in (0..seconds_max).step_by(5) {
        let statuses = Vec::from_iter(scene.nodes().into_iter().map(|node| scene.status(node)));
        let led =
            statuses.iter().flat_map(|status| &status.replicas).filter(|it| it.serves).count();
        let awake = statuses.iter().map(|status| ranges - status.host.resting).max().unwrap();
        println!("{second} s: {led} leaders, and {awake} groups awake");
        assert!(awake <= 3 * scene.settings.host.woken_max);
        if led == ranges + 1 && awake == 0 {
            return Ok(());
        }
        scene.run_for(5000 * MS)?;
    }
    panic!("the cluster has not come to rest");
}

#[test]
fn a_cluster_without_the_time_for_its_first_elections_tries_fewer() -> Checked {
    // The outcome of overload depends much on small differences.
    [280, 300, 320].into_iter().try_for_each(|ranges| slow_start(ranges, 2 * MS, 200))
}

/// About eight terabytes, on nodes with a sixth of a core each.
#[test]
#[ignore = "takes minutes: cargo xtask ci --only many-ranges"]
fn thirty_thousand_ranges_start_on_slow_nodes() -> Checked {
    slow_start(30_000, MS / 10, 1000)
}

#[test]
fn leaders_that_wait_for_a_sick_follower_take_turns() -> Checked {
    const RANGES: usize = 24;
    let mut scene = many_ranges(RANGES, |settings| settings.host.woken_max = 4)?;
    // Its node answers, but its log does not grow.
    scene.slow_log(N3, LONG);
    for range in 0..RANGES {
        scene.run(N1, Script::put([numbered(range)]))?.unwrap();
    }
    scene.run_for(5000 * MS)?;
    assert!(RANGES - scene.status(N1).host.resting <= 12, "{:?}", scene.status(N1).host);
    scene.crash(N3, Crash::Kill, 10 * MS);
    scene.run_for(100 * MS)?;
    scene.await_rest()?;
    let applied = |node| {
        let all = scene.node(node).unwrap().states().all();
        Vec::from_iter(all.iter().filter(|it| it.descriptor.id != SYSTEM).map(|it| it.last))
    };
    assert_eq!(applied(N3), applied(N1));
    Ok(())
}

#[test]
fn ranges_that_wait_for_snapshots_take_turns_and_all_get_one() -> Checked {
    const RANGES: usize = 24;
    let mut scene = many_ranges(RANGES, |settings| {
        (settings.host, settings.host.woken_max) = (small_log().host, 4);
    })?;
    scene.kill(N3);
    for range in 0..RANGES {
        scene.run(N1, Script::put([numbered(range)]))?.unwrap();
    }
    for _ in 0..4 {
        scene.churn()?;
    }
    // Each snapshot takes about a second.
    [N1, N2].into_iter().for_each(|from| scene.network.link(from, N3).byte_time = 100);
    scene.start(N3)?;
    scene.run_for(1500 * MS)?;
    scene.run_until("n3 has caught up", 120, |world| !world.status(N3).host.is_catching_up)?;
    assert!(scene.status(N3).host.snapshots >= RANGES as u64, "{:?}", scene.status(N3).host);
    scene.await_rest()
}
