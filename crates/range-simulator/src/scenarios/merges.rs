//! Two ranges that become one.

use quorate_range_cluster::{Lane, StepError};

use super::*;

#[test]
fn a_transaction_outlasts_the_merge_of_its_ranges() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    scene.lead(right, N3)?;
    let steps = update("x").into_iter().chain([Step::Flush]).chain(update("y")).chain(update("a"));
    let script = Script::new(Isolation::Serializable, steps.chain([Step::Think(300 * MS)]));
    let holder = scene.spawn(N2, async |client| client.run(script).await);
    scene.run_for(30 * MS)?;
    scene.merge(right)?;
    let rival = scene.run(N3, Script::put(["y"]))?.unwrap();
    assert!(scene.join(&holder)?.unwrap().unwrap() < rival);
    assert_eq!(scene.range_count(), 1);
    scene.finish()
}

/// cockroach #50265.
#[test]
fn a_frozen_range_serves_nothing_until_a_slow_node_cancels_the_merge() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    let merge = scene.freeze(right)?;
    let clients = [get("x"), Script::put(["y"])]
        .map(|script| scene.spawn(N3, async |it| it.run(script).await));
    scene.put(N3, &["a"])?;
    assert_eq!(scene.join(&merge)?, Some(Err(StepError::TooSlow)));
    assert!(clients.iter().all(|client| client.is_running()));
    for client in &clients {
        scene.join(client)?.unwrap().unwrap();
    }
    assert_eq!(scene.range_count(), 2);
    scene.finish()
}

#[test]
fn a_new_leader_cancels_the_merge_of_a_dead_one() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    scene.freeze(right)?;
    scene.kill(N1);
    scene.put(N3, &["a", "x"])?;
    scene.finish()
}

/// tikv #12048, #12232.
#[test]
fn replicas_and_borders_change_only_after_a_merge_is_cancelled() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    scene.freeze(right)?;
    let before = [FIRST, right].map(|range| scene.descriptor(range));
    let steps = [FIRST, right].map(|range| scene.begin(range, removal(N3)));
    let split = scene.begin(FIRST, Action::Split("c".into()));
    scene.run_for(300 * MS)?;
    assert_eq!([FIRST, right].map(|range| scene.descriptor(range)), before);
    for step in steps.iter().chain([&split]) {
        assert_eq!(scene.join(step)?, Some(Ok(())));
    }
    scene.stall(N2, Lane::Flush, 0);
    let middle = scene.split("c")?;
    for range in [FIRST, middle, right] {
        scene.execute(range, Action::Move { add: Some(N3), remove: None })?;
    }
    scene.settle()?;
    scene.merge(middle)?;
    scene.merge(right)?;
    scene.finish()
}

/// tikv #12048. Node 3 returns with both halves, under IDs that the merged range has dropped.
#[test]
fn a_node_is_added_again_before_it_has_applied_the_merge() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    scene.merge_without_n3(right)?;
    scene.execute(FIRST, removal(N3))?;
    scene.put(N1, &["a", "x"])?;
    scene.run_for(2500 * MS)?;
    scene.start(N3)?;
    scene.run_for(150 * MS)?;
    scene.execute(FIRST, Action::Move { add: Some(N3), remove: None })?;
    scene.finish()
}

#[test]
fn a_frozen_replica_keeps_its_rows_for_its_left_neighbour() -> Checked {
    let mut settings = without_detours(large_log(3));
    settings.host.election_timeout_ms = 4000;
    let (mut scene, right) = Scene::halves(settings, 0)?;
    scene.lead(SYSTEM, N2)?;
    scene.merge_without_n3(right)?;
    // Node 2 proves that the right half is gone, but the merge itself cannot arrive.
    scene.cut(N1, N3, LONG);
    scene.start(N3)?;
    scene.run_for(2200 * MS)?;
    assert!(scene.is_frozen(N3, right));
    scene.finish()
}

/// tikv #7027. Node 3 is about to get one snapshot for both of its halves.
pub(super) fn snapshot_after_merge(seed: u64) -> Checked<Scene> {
    let (mut scene, right) = Scene::halves(small_log(), seed)?;
    scene.merge_without_n3(right)?;
    scene.run(N1, single(Step::WriteBlind(Write::Delete, "x".into())))?.unwrap();
    scene.churn()?;
    scene.start(N3)?;
    Ok(scene)
}

#[test]
fn one_snapshot_replaces_both_halves() -> Checked {
    let mut scene = snapshot_after_merge(0)?;
    scene.finish()?;
    assert!(scene.has_logged("n3 logs: range 2: installed a snapshot"));
    Ok(())
}

/// tikv #4198.
#[test]
fn a_snapshot_from_before_a_merge_yields_to_one_from_after_it() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(4), 0)?;
    scene.stall(N4, Lane::Files, LONG);
    let step =
        quorate_range_placement::Step { range: scene.descriptor(right), action: swap(N3, N4) };
    scene.spawn(N2, async |client| client.node.execute(step).await);
    scene.run_until("n4 has rows", 10, |world| world.status(N4).host.snapshot_bytes > 0)?;
    scene.crash(N2, Crash::Kill, 0);
    scene.run_for(150 * MS)?;
    scene.execute(right, removal(N4))?;
    scene.merge(right)?;
    scene.put(N1, &["x"])?;
    scene.stall(N4, Lane::Files, 0);
    scene.execute(FIRST, swap(N3, N4))?;
    assert_eq!(scene.status(N4).host.snapshots, 2);
    scene.finish()
}

/// tikv #15919, #3868.
#[test]
fn a_stale_replica_neither_revives_a_merged_range_nor_stays() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(4), 0)?;
    scene.run_for(550 * MS)?;
    scene.kill(N3);
    [FIRST, right].into_iter().try_for_each(|range| scene.execute(range, swap(N3, N4)))?;
    scene.merge(right)?;
    scene.start(N3)?;
    scene.run_for(150 * MS)?;
    assert_eq!(scene.survey(N3)?.ranges.len(), 2);
    scene.put(N3, &["x"])?;
    assert!(scene.replica(N3, right).is_some());
    scene.finish()
}
