//! Progress while one node is sick (cockroach #81100, #104262).

use quorate_range_cluster::{Access, Lane, Part, Sickness};

use super::*;
use crate::checks::check_pauses;
use crate::nemesis::sickness::Ailment;
use crate::world::Pending;

const READS: Part = Part::Disk(Access::Read);
/// A transaction that takes longer counts as a pause.
const USUAL_MAX: Micros = 500 * MS;

impl Ailment {
    fn ends_leaderships(self) -> bool {
        !matches!(self, Self::Stalled(Lane::Flush | Lane::Files) | Self::WrongClock(_))
    }

    fn ends_transactions(self) -> bool {
        self.ends_leaderships() && self != Self::FullDisk && self != Self::SlowLog(400 * MS)
    }
}

impl Scene {
    /// Commits in both halves for this long, through one node. Checks the pauses, and returns the
    /// length of the only one, or 0.
    fn pause_of(&mut self, node: NodeNumber, time: Micros) -> Checked<Micros> {
        let steps = update("a").into_iter().chain(update("x"));
        let script = Script::new(Isolation::ReadCommitted, steps);
        check_pauses(&self.repeat(node, &script, time)?, USUAL_MAX)
    }

    fn sickness(&self, node: NodeNumber) -> Option<Sickness> {
        self.node(node).unwrap().sickness()
    }

    fn leads_any(&self, node: NodeNumber) -> bool {
        self.replicas.ranges().any(|range| self.leader(range.id) == Some(node))
    }
}

/// Watches the clients for `time`. `duties` has a bit for each range that the sick node leads. The planner keeps balancing the leaders.
fn check_progress(ailment: Ailment, duties: u64, time: Micros) -> Checked {
    let (mut scene, right) = Scene::halves(with_planner(large_log(3)), duties)?;
    for (bit, range) in [SYSTEM, FIRST, right].into_iter().enumerate() {
        scene.lead(range, if duties >> bit & 1 == 1 { N1 } else { N3 })?;
    }
    println!("{ailment:?} with the duties {duties}");
    ailment.strike(&mut scene, N1);
    scene.pause_of(N2, time)?;
    assert!(!ailment.ends_leaderships() || !scene.leads_any(N1));
    scene.finish()
}

#[test]
fn clients_of_other_nodes_pause_once_if_the_leader_of_all_ranges_is_sick() -> Checked {
    let mut ailments = Ailment::ALL.into_iter().filter(|ailment| ailment.ends_leaderships());
    ailments.try_for_each(|ailment| check_progress(ailment, 0b111, 6000 * MS))
}

#[test]
#[ignore = "slow"]
fn clients_of_other_nodes_pause_once_whatever_the_sick_node_leads() -> Checked {
    for duties in 0..=0b111 {
        // The longer run includes a late withdrawal.
        let time = if duties == 0b111 { 40_000 } else { 9000 } * MS;
        Ailment::ALL.into_iter().try_for_each(|ailment| check_progress(ailment, duties, time))?;
    }
    Ok(())
}

type Holder = Pending<Result<Option<Timestamp>, Failure>>;

/// Node 3 holds the lock of `a` for this long.
fn with_lock_holder(time: Micros) -> Checked<(Scene, Holder)> {
    let mut scene = Scene::new(3)?;
    let steps = update("a").into_iter().chain([Step::Flush, Step::Think(time)]);
    let holder = Script::new(Isolation::ReadCommitted, steps);
    let holder = scene.spawn(N3, async |client| client.run(holder).await);
    scene.run_for(50 * MS)?;
    Ok((scene, holder))
}

#[test]
fn the_locks_of_a_sick_node_pass_on_or_its_transactions_continue() -> Checked {
    for ailment in Ailment::ALL {
        let held = if ailment.ends_transactions() { 8000 } else { 4500 } * MS;
        let (mut scene, holder) = with_lock_holder(held)?;
        ailment.strike(&mut scene, N3);
        let pause = scene.pause_of(N1, 6000 * MS)?;
        println!("{ailment:?} causes a pause of {} ms", pause / MS);
        assert_eq!(scene.node(N1).unwrap().has_withdrawn(N3), ailment.ends_transactions());
        scene.heal()?;
        assert_eq!(scene.join(&holder)?.unwrap().is_err(), ailment.ends_transactions());
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn the_locks_of_a_hung_node_pass_on_beside_a_slow_one() -> Checked {
    let (mut scene, holder) = with_lock_holder(20_000 * MS)?;
    scene.slow_log(N2, 300 * MS);
    scene.repeat(N1, &Script::put([Bytes::from("b")]), 4000 * MS)?;
    assert!(scene.sickness(N2).is_some());
    scene.stall(N3, Lane::Log, LONG);
    scene.repeat(N1, &Script::put([Bytes::from("b")]), 4500 * MS)?;
    assert!(scene.node(N1).unwrap().has_withdrawn(N3));
    scene.put(N1, &["a"])?;
    scene.heal()?;
    assert!(scene.join(&holder)?.unwrap().is_err());
    scene.finish()
}

#[test]
fn a_range_with_a_single_copy_does_not_keep_a_hung_node_in() -> Checked {
    let mut scene = Scene::with(with_planner(large_log(3)), 0)?;
    scene.set_policy(|policy| policy.default.replicas = 1)?;
    scene.settle()?;
    let owner = scene.leader(FIRST).unwrap();
    scene.stall(owner, Lane::Log, LONG);
    scene.spawn(owner, async |client| client.run(Script::put([Bytes::from("a")])).await);
    scene.run_for(4500 * MS)?;
    assert_eq!(scene.sickness(owner), Some(Sickness::Withdrawn(Part::Lane(Lane::Log))));
    scene.finish()
}

#[test]
fn a_stall_of_all_nodes_aborts_no_transaction() -> Checked {
    for lane in [Some(Lane::Log), Some(Lane::Apply), None] {
        let (mut scene, holder) = with_lock_holder(7000 * MS)?;
        [N1, N2, N3].into_iter().for_each(|node| match lane {
            Some(lane) => scene.stall(node, lane, 6000 * MS),
            None => scene.stall_tasks(node, 6000 * MS),
        });
        scene.join(&holder)?.unwrap().unwrap();
        assert!(scene.has_logged("this node is sick") && !scene.has_logged("counts as down"));
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn a_slow_node_keeps_serving_a_range_with_a_single_copy() -> Checked {
    let mut scene = Scene::with(with_planner(large_log(3)), 0)?;
    scene.set_policy(|policy| policy.default.replicas = 1)?;
    scene.settle()?;
    let owner = scene.leader(FIRST).unwrap();
    scene.slow_log(owner, 1500 * MS);
    for _ in 0..5 {
        scene.put(if owner == N1 { N2 } else { N1 }, &["a"])?;
    }
    assert_eq!(scene.sickness(owner), Some(Sickness::Stalled(Part::Lane(Lane::Log))));
    scene.finish()
}

#[test]
fn the_clients_of_a_withdrawn_node_learn_the_cause() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.hang_disk(N3, Access::Write, LONG);
    scene.run_for(5000 * MS)?;
    let error = scene.run(N3, get("a"))?.unwrap_err().to_string();
    assert!(error.contains("this node is sick (a write to the disk hangs)"), "{error}");
    scene.finish()
}

#[test]
fn a_broken_link_is_no_withdrawal() -> Checked {
    let mut scene = Scene::with(without_detours(large_log(3)), 0)?;
    scene.slow_log(N3, 400 * MS);
    scene.pause_of(N1, 4000 * MS)?;
    scene.cut(N1, N3, LONG);
    scene.run_for(1500 * MS)?;
    assert!(scene.sickness(N3).is_some() && !scene.node(N1).unwrap().has_withdrawn(N3));
    scene.finish()
}

#[test]
fn the_locks_of_a_node_whose_reads_hang_pass_on() -> Checked {
    let (mut scene, holder) = with_lock_holder(1000 * MS)?;
    // A peer that is recovering still votes.
    scene.hang_disk(N2, Access::Write, 3200 * MS);
    scene.hang_disk(N3, Access::Read, LONG);
    scene.pause_of(N1, 1000 * MS)?;
    assert_eq!(scene.sickness(N3), Some(Sickness::Withdrawn(READS)));
    // Advisory locks need both sides to notice.
    assert!(
        scene.node(N2).unwrap().peer(N3).is_none() && scene.node(N3).unwrap().peer(N2).is_none()
    );
    scene.heal()?;
    assert!(scene.join(&holder)?.unwrap().is_err());
    scene.finish()
}

#[test]
fn a_sick_node_returns_when_a_range_needs_it() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.hang_disk(N3, Access::Read, LONG);
    // Only the reads of its tasks hang, so it can still follow.
    Lane::ALL.into_iter().for_each(|lane| scene.stall(N3, lane, 0));
    scene.run_for(4000 * MS)?;
    assert_eq!(scene.sickness(N3), Some(Sickness::Withdrawn(READS)));
    scene.kill(N1);
    assert!(scene.pause_of(N2, 2000 * MS)? < 2000 * MS);
    assert_eq!(scene.sickness(N3), Some(Sickness::Stalled(READS)));
    scene.finish()
}

#[test]
fn only_one_of_two_sick_nodes_withdraws() -> Checked {
    let mut scene = Scene::new(3)?;
    [N2, N3].into_iter().for_each(|node| scene.hang_disk(node, Access::Read, LONG));
    scene.run_for(5000 * MS)?;
    for _ in 0..10 {
        let expected = [Sickness::Withdrawn(READS), Sickness::Stalled(READS)].map(Some);
        assert_eq!([N2, N3].map(|node| scene.sickness(node)), expected);
        scene.run_for(100 * MS)?;
    }
    scene.finish()
}

#[test]
fn commits_stop_waiting_for_a_leader_that_cannot_flush() -> Checked {
    let mut settings = large_log(3);
    settings.host.flush_bytes = 256;
    let mut scene = Scene::with(settings, 0)?;
    scene.hang_disk(N1, Access::Write, LONG);
    // Only the engine's files hang.
    scene.stall(N1, Lane::Log, 0);
    assert!(scene.pause_of(N2, 6000 * MS)? > 0);
    scene.finish()
}

#[test]
fn commits_stop_waiting_for_a_leader_whose_flush_thread_stalls() -> Checked {
    let mut settings = large_log(3);
    settings.host.flush_bytes = 256;
    let mut scene = Scene::with(settings, 0)?;
    scene.stall(N1, Lane::Flush, LONG);
    assert!(scene.pause_of(N2, 6000 * MS)? > 0);
    assert_eq!(scene.sickness(N1), Some(Sickness::Stalled(Part::WriteBuffer)));
    scene.finish()
}

#[test]
fn calls_do_not_wait_for_blocked_tasks_of_a_node_that_is_needed() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.kill(N3);
    scene.stall_tasks(N1, LONG);
    assert!(scene.pause_of(N2, 6000 * MS)? > 0);
    scene.finish()
}

#[test]
fn a_node_leads_while_it_recovers_only_if_no_healthy_one_can() -> Checked {
    let mut scene = Scene::new(3)?;
    [N1, N2, N3].into_iter().for_each(|node| scene.hang_disk(node, Access::Read, 4000 * MS));
    scene.run_for(6000 * MS)?;
    assert!(scene.running().all(|node| matches!(node.sickness(), Some(Sickness::Recovering(_)))));
    assert_eq!(scene.pause_of(N2, 2000 * MS)?, 0);

    scene.crash(N3, Crash::Kill, 0);
    scene.run_for(3000 * MS)?;
    assert_eq!([SYSTEM, FIRST].map(|range| scene.leader(range)), [Some(N3); 2]);
    scene.run_until("n1 is well", 100, |world| world.node(N1).unwrap().sickness().is_none())?;
    scene.lead(FIRST, N1)?;
    scene.finish()
}

#[test]
#[ignore = "slow"]
fn a_node_that_stays_sick_is_replaced() -> Checked {
    let mut scene = Scene::with(with_planner(large_log(4)), 0)?;
    scene.put(N1, &["a"])?;
    scene.set_policy(|policy| policy.settings.dead_after_ms = 2000)?;
    scene.hang_disk(N1, Access::Write, LONG);
    scene.run_until("n1 has no replica", 500, |world| {
        world.replicas.ranges().all(|range| range.replica_on(N1).is_none())
    })?;
    scene.finish()
}

#[test]
fn a_leader_that_cannot_flush_repeats_its_own_commit_at_its_successor() -> Checked {
    let mut settings = large_log(3);
    settings.host.flush_bytes = 256;
    let mut scene = Scene::with(settings, 0)?;
    scene.stall(N1, Lane::Flush, LONG);
    assert!(scene.pause_of(N1, 6000 * MS)? > 0);
    scene.finish()
}
