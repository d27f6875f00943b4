//! Replicas that change their nodes.

use quorate_range_cluster::{Lane, RateKind, StepError};
use quorate_range_placement::Processors;

use super::*;

#[test]
fn an_installation_that_waits_for_the_disk_stops_no_other_range() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(4), 0)?;
    scene.execute(FIRST, swap(N3, N4))?;
    scene.lead(FIRST, N4)?;
    scene.run(N1, Script::put((0..60).map(|number| format!("x{number:0300}"))))?.unwrap();
    scene.stall(N4, Lane::Flush, LONG);
    scene.begin(right, swap(N3, N4));
    scene.run_for(700 * MS)?;
    let write = scene.spawn(N4, async |client| client.run(Script::put(["a"])).await);
    scene.run_for(50 * MS)?;
    assert!(scene.status(N4).host.snapshot_bytes > 18_000 && !write.is_running());
    scene.finish()
}

#[test]
fn a_transaction_outlasts_the_move_of_its_leader() -> Checked {
    let mut scene = Scene::new(4)?;
    let steps = update("a").into_iter().chain([Step::Flush, Step::Think(1500 * MS)]);
    let script = Script::new(Isolation::Serializable, steps);
    let holder = scene.spawn(N2, async |client| client.run(script).await);
    scene.execute(FIRST, swap(N1, N4))?;
    assert!(holder.is_running());
    scene.join(&holder)?.unwrap().unwrap();
    assert_eq!(scene.voters(FIRST), [N2, N3, N4]);
    scene.finish()
}

#[test]
fn a_learner_gets_its_vote_only_after_its_rows() -> Checked {
    let mut scene = Scene::new(4)?;
    scene.stall(N4, Lane::Files, 600 * MS);
    let step = scene.begin(FIRST, swap(N3, N4));
    scene.run_for(550 * MS)?;
    assert_eq!(scene.voters(FIRST), [N1, N2, N3]);
    assert_eq!(scene.join(&step)?, Some(Ok(())));
    scene.finish()
}

#[test]
fn two_plans_from_one_survey_remove_only_one_voter() -> Checked {
    let mut scene = Scene::new(3)?;
    let [first, second] = [N2, N3].map(|node| scene.begin(FIRST, removal(node)));
    assert!([scene.join(&first)?, scene.join(&second)?].contains(&Some(Err(StepError::Outdated))));
    assert_eq!(scene.voters(FIRST).len(), 2);
    scene.finish()
}

#[test]
fn no_removal_costs_the_quorum() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.kill(N3);
    scene.run_for(20 * MS)?;
    scene.begin(FIRST, removal(N2));
    scene.run_for(100 * MS)?;
    scene.put(N1, &["a"])
}

#[test]
fn a_move_keeps_to_its_rate() -> Checked {
    const RATE: u64 = 2000;
    let mut scene = Scene::new(4)?;
    scene.set_policy(|policy| policy.settings.move_bytes_per_second = RATE)?;
    scene.run(N1, Script::put((0..30).map(|number| format!("{number:040}"))))?.unwrap();
    scene.run_for(300 * MS)?;
    let began = scene.now();
    scene.execute(FIRST, swap(N3, N4))?;
    // The installation adds a quarter.
    let ideal = scene.status(N4).host.snapshot_bytes * 1250 * MS / RATE;
    assert!(ideal > 1000 * MS && (ideal..ideal + 800 * MS).contains(&(scene.now() - began)));
    Ok(())
}

/// The time of a move from node 1, whose processors have this idle share. The other nodes are idle.
fn time_of_a_move(kind: RateKind, idle_percent: u8) -> Checked<u64> {
    let mut settings = large_log(4);
    settings.cluster.load_window_ms = 200;
    let mut scene = Scene::with(settings, 0)?;
    scene.set_policy(|policy| policy.settings.move_bytes_per_second = 1000)?;
    scene.run(N1, Script::put((0..30).map(|number| format!("{number:0100}"))))?.unwrap();
    for (node, idle_percent) in [(N1, idle_percent), (N2, 100), (N3, 100), (N4, 100)] {
        let own_percent = 100 - idle_percent;
        scene.set_processors(node, Processors { own_percent, idle_percent, pool: None });
    }
    scene.node(N4).unwrap().set_move_rate_kind(kind);
    scene.run_for(300 * MS)?;
    let began = scene.now();
    scene.execute(FIRST, swap(N3, N4))?;
    Ok(scene.now() - began)
}

#[test]
fn a_move_exceeds_only_a_base_rate_and_only_while_all_nodes_have_time_to_spare() -> Checked {
    let limited = time_of_a_move(RateKind::Limit, 100)?;
    assert!(2 * time_of_a_move(RateKind::Base, 100)? < limited);
    for idle_percent in [5, 30] {
        assert!(10 * time_of_a_move(RateKind::Base, idle_percent)? > 9 * limited);
    }
    Ok(())
}

#[test]
fn an_abandoned_transfer_leaves_no_tables() -> Checked {
    let mut scene = Scene::new(4)?;
    scene.set_policy(|policy| policy.settings.move_bytes_per_second = 1000)?;
    scene.run(N1, Script::put((0..60).map(|number| format!("{number:0100}"))))?.unwrap();
    scene.run_for(2000 * MS)?;
    scene.begin(FIRST, swap(N3, N4));
    scene.run_until("n4 has some rows", 10, |world| world.status(N4).host.snapshot_bytes > 3000)?;
    let staged = scene.storage(N4).files("data", ".table");
    assert!(!staged.is_empty());
    [N1, N2, N3].into_iter().for_each(|node| scene.kill(node));
    scene.run_for(30_000 * MS)?;
    let left = scene.storage(N4).files("data", ".table");
    assert!(staged.iter().all(|(path, _)| left.iter().all(|(other, _)| other != path)), "{left:?}");
    Ok(())
}

/// rethinkdb #5289. Node 2 has missed the move, and asks the removed replica for its vote.
#[test]
fn an_outdated_peer_cannot_recreate_a_removed_replica() -> Checked {
    let mut scene = Scene::with(without_detours(large_log(4)), 0)?;
    scene.put(N1, &["a"])?;
    scene.kill(N2);
    scene.execute(FIRST, swap(N3, N4))?;
    scene.run_until("n3 has removed it", 10, |world| world.replica(N3, FIRST).is_none())?;
    scene.run_for(600 * MS)?;
    scene.crash(N3, Crash::PowerFailure, 0);
    scene.partition(&[N2, N3], LONG);
    scene.start(N2)?;
    scene.run_for(2500 * MS)?;
    assert_eq!((scene.replica(N3, FIRST), scene.status(N3).host.snapshot_bytes), (None, 0));
    scene.finish()
}

/// cockroach #152199. Node 3 has not applied a split, and the right half has left it and wants it back.
pub(super) fn readded_before_its_split(seed: u64) -> Checked<(Scene, RangeId)> {
    let mut scene = Scene::with(without_detours(large_log(4)), seed)?;
    scene.put(N1, &["a", "x"])?;
    scene.cut(N1, N3, LONG);
    let right = scene.split("m")?;
    scene.lead(right, N2)?;
    scene.execute(right, swap(N3, N4))?;
    scene.begin(right, swap(N4, N3));
    scene.run_for(400 * MS)?;
    assert!(!scene.knows_of_split(N3) && scene.descriptor(right).learners == [N3]);
    scene.cut(N1, N3, 0);
    Ok((scene, right))
}

#[test]
fn a_late_split_yields_to_the_replica_that_was_added_again() -> Checked {
    let (mut scene, right) = readded_before_its_split(0)?;
    scene.run_until("n3 votes", 10, |world| world.voters(right) == [N1, N2, N3])?;
    let host = scene.status(N3).host;
    assert_eq!((host.splits, host.removals, host.snapshots), (1, 1, 1));
    scene.finish()
}

/// raft-engine #142.
#[test]
fn freeing_segments_keeps_a_group_that_was_created_again() -> Checked {
    let (mut scene, right) = Scene::halves(small_log(), 0)?;
    scene.execute(right, removal(N3))?;
    scene.execute(right, Action::Move { add: Some(N3), remove: None })?;
    scene.kill(N2);
    scene.put(N1, &["y"])?;
    let segments =
        |scene: &mut Scene| scene.storage(N3).files("log", ".segment").into_iter().map(|it| it.0);
    let newest = segments(&mut scene).max();
    scene.churn()?;
    scene.churn()?;
    assert!(segments(&mut scene).min() > newest);
    scene.black_out();
    [N2, N3].into_iter().try_for_each(|node| scene.start(node))?;
    scene.insist(N2, &get("y"))?;
    scene.finish()
}

#[test]
fn a_resting_replica_that_misses_its_removal_still_goes() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.put(N1, &["a"])?;
    scene.await_rest()?;
    // Too short for the nodes to miss each other.
    scene.cut(N1, N3, 120 * MS);
    scene.execute(FIRST, removal(N3))?;
    scene.finish()
}

#[test]
fn a_replica_without_a_leader_stays_until_it_has_a_proof() -> Checked {
    let mut scene = Scene::with(without_detours(large_log(4)), 0)?;
    scene.put(N1, &["a"])?;
    scene.cut(N1, N3, LONG);
    scene.run_for(2800 * MS)?;
    assert_eq!(scene.status(N3).host.removals, 0);
    scene.execute(FIRST, swap(N3, N4))?;
    scene.run_until("n3 has removed it", 10, |world| world.replica(N3, FIRST).is_none())?;
    scene.finish()
}

/// The right half counts on node 3 for one of its copies.
#[test]
fn a_removed_replica_first_applies_the_split_that_it_acknowledged() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.put(N1, &["a", "x"])?;
    scene.kill(N2);
    scene.split_unknown_to(N3)?;
    scene.kill(N3);
    scene.start(N2)?;
    scene.execute(FIRST, removal(N3))?;
    // The next leader sends nothing to a replica from an earlier configuration.
    scene.execute(FIRST, removal(N1))?;
    scene.finish()?;
    assert_eq!(scene.status(N3).host.snapshots, 0);
    Ok(())
}

#[test]
fn rival_moves_do_not_pass_the_leadership_back_and_forth() -> Checked {
    [800, 910].into_iter().try_for_each(rival_moves)
}

fn rival_moves(wait_ms: u64) -> Checked {
    let mut scene = Scene::new(4)?;
    scene.execute(FIRST, removal(N3))?;
    // Both moves wait for their learner, until they poll seldom and in turns.
    scene.stall(N4, Lane::Files, LONG);
    let first = scene.begin(FIRST, swap(N1, N4));
    scene.run_for(110 * MS)?;
    let second = scene.begin(FIRST, swap(N2, N4));
    scene.run_for(wait_ms * MS)?;
    scene.stall(N4, Lane::Files, 0);
    scene.run_for(1500 * MS)?;
    assert!(!first.is_running() && !second.is_running());
    Ok(())
}
