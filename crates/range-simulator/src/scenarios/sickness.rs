//! Progress while one node is sick (cockroach #81100, #104262).

use quorate_range_cluster::{Access, Lane, Part, Sickness, Space};

use super::*;
use crate::world::Pending;

const READS: Part = Part::Disk(Access::Read);
/// The longest pause that clients of the healthy nodes may see, once.
const PAUSE_MAX: Micros = 5000 * MS;
/// A transaction that takes longer counts as a pause.
const USUAL_MAX: Micros = 500 * MS;

#[derive(Clone, Copy, Debug)]
enum Ailment {
    Hung(Access),
    SlowLog,
    Stalled(Lane),
    BlockedTasks,
    FullDisk,
}

impl Ailment {
    const ALL: [Self; 7] = [
        Self::Hung(Access::Read),
        Self::Hung(Access::Write),
        Self::SlowLog,
        Self::Stalled(Lane::Log),
        Self::Stalled(Lane::Apply),
        Self::BlockedTasks,
        Self::FullDisk,
    ];

    fn strike(self, world: &mut World, node: NodeNumber) {
        match self {
            Self::Hung(access) => world.hang_disk(node, access, LONG),
            Self::SlowLog => world.slow_log(node, 1500 * MS),
            Self::Stalled(lane) => world.stall(node, lane, LONG),
            Self::BlockedTasks => world.stall_tasks(node, LONG),
            Self::FullDisk => world.report_space(node, Space::Low),
        }
    }
}

impl Scene {
    /// Commits in both halves for this long, through one node. Returns the start and end of each pause.
    fn pauses(&mut self, node: NodeNumber, time: Micros) -> Checked<Vec<[Micros; 2]>> {
        let (end, mut pauses) = (self.now() + time, Vec::new());
        while self.now() < end {
            let began = self.now();
            let steps = update("a").into_iter().chain(update("x"));
            self.insist(node, &Script::new(Isolation::ReadCommitted, steps))?;
            pauses.extend((self.now() - began > USUAL_MAX).then_some([began, self.now()]));
            self.run_for(200 * MS)?;
        }
        Ok(pauses)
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
    let began = scene.now();
    ailment.strike(&mut scene, N1);
    let pauses = scene.pauses(N2, time)?;
    let is_over = pauses.iter().all(|&[_, end]| end <= began + PAUSE_MAX);
    assert!(is_over, "{ailment:?} from {began} with the duties {duties}: {pauses:?}");
    assert!(!scene.leads_any(N1), "{ailment:?} with the duties {duties}");
    scene.finish()
}

#[test]
fn clients_of_other_nodes_pause_once_if_the_leader_of_all_ranges_is_sick() -> Checked {
    Ailment::ALL.into_iter().try_for_each(|ailment| check_progress(ailment, 0b111, 6000 * MS))
}

#[test]
#[ignore = "slow"]
fn clients_of_other_nodes_pause_once_whatever_the_sick_node_leads() -> Checked {
    for duties in 0..=0b111 {
        // The longer run includes the withdrawal.
        let time = if duties == 0b111 { 40_000 } else { 9000 } * MS;
        Ailment::ALL.into_iter().try_for_each(|ailment| check_progress(ailment, duties, time))?;
    }
    Ok(())
}

type Holder = Pending<Result<Option<Timestamp>, Failure>>;

/// Node 3 holds the lock of `a` for a second.
fn with_lock_holder() -> Checked<(Scene, Holder)> {
    let mut scene = Scene::new(3)?;
    let steps = update("a").into_iter().chain([Step::Flush, Step::Think(1000 * MS)]);
    let holder = Script::new(Isolation::ReadCommitted, steps);
    let holder = scene.spawn(N3, async |client| client.run(holder).await);
    scene.run_for(50 * MS)?;
    Ok((scene, holder))
}

#[test]
fn a_long_statement_aborts_no_transaction_of_its_node() -> Checked {
    let (mut scene, holder) = with_lock_holder()?;
    scene.stall_tasks(N3, 6000 * MS);
    scene.join(&holder)?.unwrap().unwrap();
    assert!(scene.has_logged("n3 logs: this node is sick, and gives up its leaderships"));
    scene.finish()
}

#[test]
fn the_locks_of_a_node_whose_reads_hang_pass_on() -> Checked {
    let (mut scene, holder) = with_lock_holder()?;
    // A peer that is recovering still votes.
    scene.hang_disk(N2, Access::Write, 3200 * MS);
    scene.hang_disk(N3, Access::Read, LONG);
    let began = scene.now();
    scene.put(N1, &["a"])?;
    assert!(scene.now() - began < PAUSE_MAX);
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
    let pauses = scene.pauses(N2, 2000 * MS)?;
    assert!(pauses.iter().all(|[began, end]| end - began < 2000 * MS), "{pauses:?}");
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
    let pauses = scene.pauses(N2, 6000 * MS)?;
    assert!(matches!(pauses[..], [[began, end]] if end - began < PAUSE_MAX), "{pauses:?}");
    scene.finish()
}

#[test]
fn calls_do_not_wait_for_blocked_tasks_of_a_node_that_is_needed() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.kill(N3);
    scene.stall_tasks(N1, LONG);
    let pauses = scene.pauses(N2, 6000 * MS)?;
    assert!(matches!(pauses[..], [[began, end]] if end - began < PAUSE_MAX), "{pauses:?}");
    scene.finish()
}

#[test]
fn a_node_leads_while_it_recovers_only_if_no_healthy_one_can() -> Checked {
    let mut scene = Scene::new(3)?;
    [N1, N2, N3].into_iter().for_each(|node| scene.hang_disk(node, Access::Read, 4000 * MS));
    scene.run_for(6000 * MS)?;
    assert!(scene.running().all(|node| matches!(node.sickness(), Some(Sickness::Recovering(_)))));
    assert!(scene.pauses(N2, 2000 * MS)?.is_empty());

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
