//! Nodes that start from copies of their disks.

use quorate_raft_founding::mark::Files;
use quorate_range_cluster::{AdminError, Lane};
use quorate_range_host::RangeStatus;
use quorate_range_placement::{Applicant, planner};

use super::*;
use crate::checks::Checker;
use crate::world::{Crash, Image};

/// Enough for several elections.
const WHILE: Micros = 4000 * MS;

impl Scene {
    fn restore(&mut self, image: Image) {
        self.start_copy(image, Files::Copied);
    }

    fn await_trust(&mut self) -> Checked {
        self.run_until("all doubts end", 20, |world| !world.has_doubts())
    }

    /// Only nodes 1 and 2 get a write. Then node 1 is down, and node 2 has forgotten the write.
    fn with_forgotten_write(files: Files) -> Checked<Self> {
        let mut scene = Self::new(3)?;
        scene.put(N1, &["a"])?;
        let image = scene.copy_disk(N2);
        scene.kill(N3);
        scene.put(N1, &["a"])?;
        scene.kill(N1);
        scene.start_copy(image, files);
        scene.start(N3)?;
        Ok(scene)
    }

    /// The right half is on nodes 2, 3 and 4, and only 2 and 4 get a write. Then node 4 is down, and
    /// node 2 returns from this copy. Its other ranges have all their members.
    fn expect_wait_for_n4(&mut self, right: RangeId, image: Image) -> Checked {
        self.lead(right, N4)?;
        self.run_for(600 * MS)?;
        self.kill(N3);
        self.insist(N1, &Script::put(["x"]))?;
        self.kill(N4);
        self.restore(image);
        self.start(N3)?;
        self.run_for(WHILE)?;
        assert!(self.replica(N2, right).is_some());
        assert_eq!(self.leader(right), None);
        self.finish()
    }
}

#[test]
fn an_outdated_copy_elects_no_node_that_lacks_a_write() -> Checked {
    let mut scene = Scene::with_forgotten_write(Files::Copied)?;
    scene.run_for(WHILE)?;
    assert_eq!(scene.leader(FIRST), None);
    assert_eq!(scene.node(N2).unwrap().doubt().unwrap().silent, [N1]);
    scene.finish()
}

#[test]
fn an_unnoticed_rollback_loses_the_write() -> Checked {
    let mut scene = Scene::with_forgotten_write(Files::Same)?;
    // Otherwise the comparison of replicas would find the loss before a client does.
    scene.replicas.ignored.extend([N2, N3]);
    scene.insist(N3, &get("a"))?;
    let violation = scene.history.borrow().check(&scene.journal).unwrap_err();
    assert_eq!(violation.checker, Checker::Reads, "{violation}");
    Ok(())
}

#[test]
fn the_right_half_of_a_replayed_split_is_doubtful() -> Checked {
    let mut scene = Scene::new(4)?;
    let image = scene.copy_disk(N2);
    let right = scene.split("m")?;
    scene.lead(right, N3)?;
    scene.execute(right, swap(N1, N4))?;
    scene.expect_wait_for_n4(right, image)
}

#[test]
fn a_forgotten_replica_that_returns_by_a_snapshot_is_doubtful() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(4), 0)?;
    scene.execute(right, swap(N2, N4))?;
    scene.run_for(WHILE)?;
    let image = scene.copy_disk(N2);
    scene.lead(right, N3)?;
    scene.execute(right, swap(N1, N2))?;
    scene.expect_wait_for_n4(right, image)
}

#[test]
fn the_doubt_lasts_until_a_forgotten_replica_is_back() -> Checked {
    let mut scene = Scene::new(4)?;
    let image = scene.copy_disk(N4);
    scene.execute(FIRST, swap(N3, N4))?;
    scene.restore(image);
    scene.start(N4)?;
    scene.stall(N4, Lane::Files, 2000 * MS);
    scene.await_trust()?;
    assert!(scene.replica(N4, FIRST).is_some());
    scene.finish()
}

#[test]
fn a_copy_from_before_a_merge_catches_up() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    let image = scene.copy_disk(N2);
    scene.put(N1, &["x"])?;
    scene.merge(right)?;
    scene.split("t")?;
    scene.restore(image);
    scene.finish()
}

#[test]
fn a_copy_finds_ranges_that_have_left_it_or_all_its_peers() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(5), 0)?;
    let image = scene.copy_disk(N1);
    scene.execute(right, swap(N2, N4))?;
    scene.execute(right, swap(N3, N5))?;
    scene.lead(FIRST, N2)?;
    scene.execute(FIRST, swap(N1, N4))?;
    scene.run_for(WHILE)?;
    scene.restore(image);
    scene.finish()
}

#[test]
fn a_copy_whose_former_peers_are_all_down_asks_its_new_leader() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(5), 0)?;
    let image = scene.copy_disk(N1);
    scene.execute(right, swap(N2, N4))?;
    scene.execute(right, swap(N3, N5))?;
    scene.lead(right, N4)?;
    scene.kill(N2);
    scene.kill(N3);
    scene.restore(image);
    scene.run_for(3 * WHILE)?;
    let replica = scene.replica(N1, right).expect("node 1 keeps its replica");
    assert_eq!(replica.leader, Some(N4));
    scene.finish()
}

#[test]
fn a_resting_copy_learns_that_its_silent_peer_was_removed() -> Checked {
    let mut scene = Scene::new(5)?;
    for node in [N4, N5] {
        scene.execute(FIRST, Action::Move { add: Some(node), remove: None })?;
    }
    scene.lead(FIRST, N2)?;
    scene.run_for(WHILE)?;
    let image = scene.copy_disk(N1);
    scene.kill(N5);
    scene.restore(image);
    scene.run_for(WHILE)?;
    scene.execute(FIRST, removal(N5))?;
    scene.run_for(WHILE)?;
    assert_eq!(scene.replica(N1, FIRST).expect("node 1 keeps its replica").leader, Some(N2));
    scene.finish()
}

#[test]
fn all_nodes_move_at_any_moment_of_a_change_of_replicas() -> Checked {
    for moment in [1, 2, 4, 16] {
        let mut scene = Scene::new(4)?;
        scene.put(N1, &["a"])?;
        scene.begin(FIRST, swap(N3, N4));
        scene.run_for(moment * MS)?;
        for node in scene.nodes() {
            let image = scene.copy_disk(node);
            scene.restore(image);
        }
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn an_original_that_returns_beside_its_copy_is_outdated() -> Checked {
    let mut scene = Scene::new(3)?;
    let image = scene.copy_disk(N1);
    let mut original = scene.start_copy(image, Files::Copied);
    scene.await_trust()?;
    scene.kill(N3);
    scene.insist(N1, &Script::put(["a"]))?;
    scene.kill(N2);
    scene.switch_to(&mut original);
    scene.start(N3)?;
    scene.run_for(WHILE)?;
    assert_eq!(scene.leader(FIRST), None);
    scene.finish()
}

#[test]
fn a_copy_does_not_replace_an_original_that_is_still_heard() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.put(N1, &["a"])?;
    let image = scene.copy_disk(N2);
    let mut twin = scene.start_copy(image, Files::Copied);
    scene.run_for(200 * MS)?;
    scene.switch_to(&mut twin);
    scene.run_for(WHILE)?;
    assert!(!scene.has_replaced(&twin), "the original has had to start again");
    scene.finish()
}

#[test]
fn a_peer_crashes_at_any_step_of_its_handshake_with_a_copy() -> Checked {
    for moment in [1, 3, 6] {
        let mut scene = Scene::new(3)?;
        let image = scene.copy_disk(N2);
        scene.kill(N2);
        scene.run_for(600 * MS)?;
        scene.restore(image);
        scene.run_for(moment * MS)?;
        scene.crash(N1, Crash::PowerFailure, MS);
        scene.await_trust()?;
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn a_copy_needs_a_handshake_with_each_peer() -> Checked {
    let mut scene = Scene::new(3)?;
    let image = scene.copy_disk(N2);
    scene.cut(N2, N3, LONG);
    scene.cut(N3, N2, LONG);
    scene.restore(image);
    scene.run_for(WHILE)?;
    assert!(scene.has_doubts());
    scene.finish()
}

#[test]
fn doubtful_replicas_rest_while_a_node_is_down_until_the_operator_vouches() -> Checked {
    let (mut scene, _) = Scene::halves(large_log(3), 0)?;
    scene.run_for(WHILE)?;
    let image = scene.copy_disk(N2);
    scene.kill(N3);
    scene.restore(image);
    scene.run_for(WHILE)?;
    assert_eq!(scene.status(N2).host.resting, 3);
    scene.call(N2, async |client| client.node.vouch())?;
    scene.await_trust()?;
    scene.insist(N2, &Script::put(["a", "x"]))?;
    scene.finish()
}

#[test]
fn a_cluster_recovers_from_the_copy_of_one_node() -> Checked {
    let (mut scene, _) = Scene::halves(large_log(3), 0)?;
    scene.settle()?;
    let image = scene.copy_disk(N3);
    scene.restore(image);
    scene.lose(&[N1, N2])?;
    scene.force_recovery()?;
    assert_eq!(scene.restart_history()?, ["a", "x"]);
    scene.finish()
}

#[test]
fn a_cluster_recovers_from_the_copies_of_two_nodes() -> Checked {
    let (mut scene, _) = Scene::halves(large_log(3), 0)?;
    scene.settle()?;
    for node in [N2, N3] {
        let image = scene.copy_disk(node);
        scene.restore(image);
    }
    scene.lose(&[N1])?;
    scene.force_recovery()?;
    assert_eq!(scene.restart_history()?, ["a", "x"]);
    scene.finish()
}

fn with_image_of_lone_replica() -> Checked<(Scene, Image)> {
    let mut scene = Scene::new(3)?;
    scene.execute(FIRST, removal(N2))?;
    scene.execute(FIRST, removal(N3))?;
    scene.put(N1, &["a"])?;
    scene.run_for(WHILE)?;
    let image = scene.copy_disk(N1);
    Ok((scene, image))
}

#[test]
fn a_lone_replica_leads_only_after_all_nodes_have_answered() -> Checked {
    let (mut scene, image) = with_image_of_lone_replica()?;
    scene.kill(N3);
    scene.restore(image);
    scene.run_for(WHILE)?;
    assert_eq!(scene.leader(FIRST), None);
    scene.finish()
}

#[test]
fn a_lone_replica_whose_range_has_grown_catches_up() -> Checked {
    // With one further replica, the range has no quorum without the copy.
    for added in [&[N2][..], &[N2, N3]] {
        let (mut scene, image) = with_image_of_lone_replica()?;
        for &node in added {
            scene.execute(FIRST, Action::Move { add: Some(node), remove: None })?;
        }
        scene.split("m")?;
        scene.put(N1, &["a", "x"])?;
        scene.restore(image);
        scene.finish()?;
    }
    Ok(())
}

/// Only node 1 has the first range. Its right half gains a replica on node 2, and takes a write there.
fn split_and_grow_right_half(scene: &mut Scene) -> Checked<RangeId> {
    let right = scene.split("m")?;
    scene.execute(right, Action::Move { add: Some(N2), remove: None })?;
    scene.lead(right, N2)?;
    scene.put(N2, &["x"])?;
    Ok(right)
}

impl Scene {
    /// Lets the checks accept that these nodes lose entries, up to the end of a recovery.
    fn forget_history_of(&mut self, nodes: &[NodeNumber]) -> Checked {
        self.replicas.ignored.extend(nodes);
        self.lose(&[])?;
        self.replicas.ignored.clear();
        Ok(())
    }

    fn await_serving_leader(&mut self) -> Checked<RangeStatus> {
        let leader = |world: &World| {
            world.nodes().into_iter().filter_map(|it| world.replica(it, FIRST)).find(|it| it.serves)
        };
        self.run_until("the first range has a leader", 20, |world| leader(world).is_some())?;
        Ok(leader(self).unwrap())
    }

    fn expect_recovery_of_both_halves(mut self) -> Checked {
        let losses = self.force_recovery()?;
        assert_eq!(Vec::from_iter(losses.iter().map(|loss| loss.range)), [Some(FIRST)]);
        assert_eq!(self.restart_history()?, ["a", "x"]);
        self.await_trust()
    }
}

#[test]
fn a_lone_replica_that_has_lost_a_split_stops_until_a_recovery() -> Checked {
    for change in [removal(N1), Action::Move { add: Some(N3), remove: None }] {
        let (mut scene, image) = with_image_of_lone_replica()?;
        let right = split_and_grow_right_half(&mut scene)?;
        scene.execute(right, change)?;
        scene.forget_history_of(&[N1])?;
        scene.restore(image);
        assert!(scene.await_serving_leader()?.is_suspended, "two ranges serve the right half");
        scene.expect_recovery_of_both_halves()?;
    }
    Ok(())
}

#[test]
fn a_recovery_gives_a_right_half_its_restored_voter_back() -> Checked {
    let (mut scene, image) = with_image_of_lone_replica()?;
    split_and_grow_right_half(&mut scene)?;
    scene.forget_history_of(&[N1])?;
    scene.restore(image);
    assert!(scene.await_serving_leader()?.is_suspended, "two ranges serve the right half");
    scene.expect_recovery_of_both_halves()
}

/// Of five nodes, only nodes 1 and 2 have the first range. Their copies hear all their peers.
fn with_images_of_both_replicas() -> Checked<(Scene, [Image; 2])> {
    let mut scene = Scene::new(5)?;
    scene.execute(FIRST, removal(N3))?;
    scene.put(N1, &["a"])?;
    scene.run_for(WHILE)?;
    let images = [N1, N2].map(|node| scene.copy_disk(node));
    Ok((scene, images))
}

#[test]
fn copies_do_not_serve_a_range_that_has_moved_on_without_them() -> Checked {
    for (removed, down) in [(&[N1, N2][..], &[][..]), (&[N1, N2], &[N4, N5]), (&[N2], &[N4, N5])] {
        let (mut scene, images) = with_images_of_both_replicas()?;
        for node in [N4, N5] {
            scene.execute(FIRST, Action::Move { add: Some(node), remove: None })?;
        }
        scene.lead(FIRST, N4)?;
        removed.iter().try_for_each(|&node| scene.execute(FIRST, removal(node)))?;
        scene.put(N4, &["a"])?;
        scene.run_for(WHILE)?;
        down.iter().for_each(|&node| scene.kill(node));
        images.into_iter().for_each(|image| scene.restore(image));
        scene.run_for(3 * WHILE)?;
        for node in [N1, N2] {
            let leader = scene.replica(node, FIRST).and_then(|replica| replica.leader);
            assert_eq!(leader, None, "without {removed:?}, while {down:?} are down");
        }
        scene.finish()?;
    }
    Ok(())
}

/// Node 4 has the right half.
fn with_two_replicas_without_a_split() -> Checked<Scene> {
    let (mut scene, images) = with_images_of_both_replicas()?;
    let right = scene.split("m")?;
    scene.execute(right, swap(N2, N4))?;
    scene.lead(right, N4)?;
    scene.execute(right, removal(N1))?;
    scene.put(N4, &["x"])?;
    scene.forget_history_of(&[N1, N2])?;
    images.into_iter().for_each(|image| scene.restore(image));
    Ok(scene)
}

#[test]
fn replicas_that_have_all_lost_a_split_stop_until_a_recovery() -> Checked {
    let mut scene = with_two_replicas_without_a_split()?;
    assert!(scene.await_serving_leader()?.is_suspended, "two ranges serve the right half");
    scene.expect_recovery_of_both_halves()
}

#[test]
fn replicas_that_have_all_lost_a_split_wait_for_the_node_that_may_have_it() -> Checked {
    let mut scene = with_two_replicas_without_a_split()?;
    scene.kill(N4);
    scene.run_for(3 * WHILE)?;
    assert_eq!(scene.leader(FIRST), None);
    scene.start(N4)?;
    assert!(scene.await_serving_leader()?.is_suspended, "two ranges serve the right half");
    scene.expect_recovery_of_both_halves()
}

/// The system range has five voters, so it has witnesses and a quorum too.
#[test]
fn a_copy_with_witnesses_votes_while_a_node_without_its_range_is_down() -> Checked {
    let mut scene = Scene::new(5)?;
    scene.execute(FIRST, removal(N3))?;
    let image = scene.copy_disk(N2);
    scene.kill(N4);
    scene.restore(image);
    scene.insist(N1, &Script::put(["a"]))?;
    assert!(scene.has_doubts());
    scene.finish()
}

/// Node 4 is no copy, and has the longest log. But it was down during the split.
#[test]
fn a_replica_that_has_missed_a_lost_split_does_not_lead() -> Checked {
    // The copies fetch its entries, and then compete with it. So the first candidate varies.
    (0..6).try_for_each(restore_beside_unaware_replica)
}

fn restore_beside_unaware_replica(seed: u64) -> Checked {
    let mut scene = Scene::with(large_log(5), seed)?;
    scene.execute(FIRST, swap(N3, N4))?;
    scene.run_for(WHILE)?;
    let images = [N1, N2].map(|node| scene.copy_disk(node));
    scene.put(N1, &["a"])?;
    scene.run_for(WHILE)?;
    scene.kill(N4);
    let right = scene.split("m")?;
    scene.execute(right, swap(N4, N5))?;
    scene.execute(right, swap(N2, N3))?;
    scene.put(N5, &["x"])?;
    scene.forget_history_of(&[N1, N2, N4])?;
    images.into_iter().for_each(|image| scene.restore(image));
    scene.start(N4)?;
    assert!(scene.await_serving_leader()?.is_suspended, "two ranges serve the right half");
    scene.expect_recovery_of_both_halves()
}

#[test]
fn a_leader_applies_its_log_before_it_takes_a_split_for_lost() -> Checked {
    let (mut scene, earlier) = with_images_of_both_replicas()?;
    let right = scene.split("m")?;
    scene.execute(right, Action::Move { add: Some(N4), remove: None })?;
    let images = earlier.map(|earlier| scene.copy_with_engine_of(&earlier));
    images.into_iter().for_each(|image| scene.restore(image));
    for node in [N1, N2] {
        scene.start(node)?;
        scene.stall(node, Lane::Apply, 2 * WHILE);
    }
    let leads = |world: &World| world.replica(N1, FIRST).is_some_and(|it| it.leader.is_some());
    scene.run_until("an election", 7, leads)?;
    assert!(!scene.knows_of_split(N1) && !scene.knows_of_split(N2), "the split is applied");
    assert!(!scene.await_serving_leader()?.is_suspended);
    scene.await_trust()?;
    scene.insist(N1, &Script::put(["a", "x"]))?;
    scene.finish()
}

#[test]
fn a_lone_replica_that_has_a_split_only_in_its_log_serves() -> Checked {
    let (mut scene, earlier) = with_image_of_lone_replica()?;
    split_and_grow_right_half(&mut scene)?;
    let image = scene.copy_with_engine_of(&earlier);
    scene.restore(image);
    scene.start(N1)?;
    scene.stall(N1, Lane::Apply, 1000 * MS);
    scene.run_until("the start", 1, |world| world.replica(N1, FIRST).is_some())?;
    assert!(!scene.knows_of_split(N1), "the engine has flushed the split");
    scene.await_trust()?;
    scene.insist(N1, &Script::put(["a", "x"]))?;
    scene.finish()
}

/// Node 1 returns from a copy with the only replica of a range that has since moved to node 2.
fn with_restored_replica_whose_range_has_left() -> Checked<Scene> {
    let (mut scene, image) = with_image_of_lone_replica()?;
    scene.execute(FIRST, Action::Move { add: Some(N2), remove: None })?;
    scene.lead(FIRST, N2)?;
    scene.execute(FIRST, removal(N1))?;
    scene.put(N2, &["a"])?;
    scene.restore(image);
    Ok(scene)
}

#[test]
fn a_lone_replica_whose_range_has_left_is_removed() -> Checked {
    with_restored_replica_whose_range_has_left()?.finish()
}

/// A log without its last segments needs a vouch before the start, also while all other nodes run.
#[test]
fn a_vouch_before_the_start_skips_no_node_that_is_still_connecting() -> Checked {
    let mut scene = with_restored_replica_whose_range_has_left()?;
    scene.partition(&[N1], 2000 * MS);
    scene.run_until("the start", 1, |world| world.replica(N1, FIRST).is_some())?;
    scene.call(N1, async |client| client.node.vouch())?;
    scene.run_for(1000 * MS)?;
    assert!(!scene.replica(N1, FIRST).unwrap().serves, "the outdated replica leads");
    scene.await_trust()?;
    scene.finish()
}

#[test]
fn a_copy_from_before_its_cluster_grew_waits_for_the_calls_of_later_nodes() -> Checked {
    let mut scene = Scene::new(1)?;
    scene.put(N1, &["a"])?;
    scene.run_for(WHILE)?;
    let image = scene.copy_disk(N1);
    for node in [N2, N3] {
        scene.add_node("");
        scene.run_until("the node joins", 10, |world| world.node(node).is_some())?;
        scene.run_for(WHILE)?;
        for range in [SYSTEM, FIRST] {
            scene.execute(range, Action::Move { add: Some(node), remove: None })?;
        }
    }
    scene.put(N1, &["a"])?;
    scene.restore(image);
    scene.partition(&[N1], 12_000 * MS);
    // No call arrives at first. Then its driver refuses them.
    scene.run_for(2500 * MS)?;
    for _ in 0..40 {
        assert!(!scene.replica(N1, FIRST).unwrap().serves, "the outdated replica leads");
        scene.node(N1).unwrap().note_refusal_of_later_node();
        scene.run_for(250 * MS)?;
    }
    scene.await_trust()?;
    scene.finish()
}

/// Without node 4 in the roster, the census would release the outdated replica.
#[test]
fn a_silent_node_that_may_have_taken_a_lone_replica_is_neither_replaced_nor_removed() -> Checked {
    let mut scene = Scene::new(4)?;
    scene.execute(FIRST, removal(N2))?;
    scene.execute(FIRST, removal(N3))?;
    scene.run_for(WHILE)?;
    let image = scene.copy_disk(N1);
    scene.execute(FIRST, Action::Move { add: Some(N4), remove: None })?;
    scene.lead(FIRST, N4)?;
    scene.execute(FIRST, removal(N1))?;
    scene.put(N4, &["a"])?;
    scene.kill(N4);
    scene.restore(image);
    scene.run_for(WHILE)?;

    let address = scene.node(N2).unwrap().roster().node(N4).unwrap().address.clone();
    let empty = Applicant { incarnation: 44, address, zone: String::new() };
    let admission = scene.call(N2, async |client| client.node.admit(empty).await)?;
    assert!(matches!(admission, Err(AdminError::Needed { node: N4, .. })), "{admission:?}");
    scene.command("the decommission", async |node| node.decommission(N4).await)?;
    scene.run_for(WHILE)?;
    let survey = scene.survey(N2)?;
    assert_eq!(planner::plan(&survey).emptied, []);
    assert_eq!(scene.leader(FIRST), None);
    scene.command("its end", async |node| node.recommission(N4).await)?;
    scene.finish()
}

/// The copy reaches no other voter. A vouch lets its census waive the learner, which has no data yet.
/// That learner then takes the range over, and replaces the voters.
#[test]
fn a_copy_asks_a_waived_member_that_calls_it() -> Checked {
    let mut scene = Scene::new(5)?;
    scene.stall(N4, Lane::Files, 2 * WHILE);
    let addition = scene.begin(FIRST, Action::Move { add: Some(N4), remove: None });
    scene.run_for(100 * MS)?;
    let image = scene.copy_disk(N2);
    scene.kill(N2);
    for other in [N1, N3] {
        scene.cut(N2, other, LONG);
        scene.cut(other, N2, LONG);
    }
    scene.restore(image);
    scene.run_for(1000 * MS)?;
    scene.call(N2, async |client| client.node.vouch())?;
    assert_eq!(scene.join(&addition)?, Some(Ok(())));
    assert!(scene.replica(N2, FIRST).unwrap().is_doubtful);
    scene.lead(FIRST, N4)?;
    scene.execute(FIRST, swap(N1, N5))?;
    scene.execute(FIRST, removal(N3))?;
    scene
        .run_until("the copy votes", 10, |world| !world.replica(N2, FIRST).unwrap().is_doubtful)?;
    scene.finish()
}

#[test]
fn the_doubt_ends_while_ranges_keep_splitting() -> Checked {
    let mut scene = Scene::new(3)?;
    let prefixes = b'b'..=b'y';
    for prefix in prefixes.clone() {
        scene.split(vec![prefix])?;
    }
    scene.run_for(WHILE)?;
    let image = scene.copy_disk(N2);
    scene.restore(image);
    // Node 3 is always behind in one range, but never for long in the same.
    for prefix in prefixes {
        scene.stall(N3, Lane::Apply, 400 * MS);
        scene.split(vec![prefix, b'm'])?;
        scene.run_for(405 * MS)?;
    }
    assert!(!scene.has_doubts());
    scene.finish()
}

#[test]
#[ignore = "slow"]
fn the_doubt_ends_with_several_pages_of_ranges() -> Checked {
    const RANGES: usize = 2048;
    let mut world = World::new(Settings::full_size(3), Rng::new(0), Detail::Off);
    // The checks of replicas would take most of the time.
    world.replicas.ignored.extend([N1, N2, N3]);
    let key = |range: usize| Bytes::from(format!("{range:08}"));
    // Each round halves all ranges at once.
    for width in (1..=RANGES.ilog2()).rev().map(|power| 1 << power) {
        let splits = Vec::from_iter((width / 2..RANGES).step_by(width).map(|range| {
            (range, world.spawn(N1, async move |client| client.node.split(key(range)).await))
        }));
        for (range, split) in splits {
            if world.join(&split)? != Some(Ok(())) {
                world.command("a split", async move |node| node.split(key(range)).await)?;
            }
        }
    }
    world.await_rest()?;
    let image = world.copy_disk(N2);
    world.start_copy(image, Files::Copied);
    let began = world.now();
    world.run_until("the doubt ends", 100, |world| !world.has_doubts())?;
    println!("the doubt took {} ms", (world.now() - began) / MS);
    assert_eq!(world.status(N2).replicas.len(), RANGES + 1);
    world.await_rest()
}

/// The logs are older than their engines, and do not know the right half of the split.
#[test]
fn nodes_continue_from_engines_that_were_copied_after_their_logs() -> Checked {
    for count in [1, 3] {
        let mut scene = Scene::new(count)?;
        scene.put(N1, &["a"])?;
        let logs = Vec::from_iter(scene.nodes().into_iter().map(|node| scene.copy_disk(node)));
        scene.split("m")?;
        scene.put(N1, &["a", "x"])?;
        let mut images = Vec::new();
        for log in &logs {
            scene.await_flush()?;
            images.push(scene.copy_with_log_of(log));
        }
        // The system range keeps writing, and the checks allow no loss. So one of three copies is whole.
        if count == 3 {
            images[2] = scene.copy_disk(N3);
        }
        images.into_iter().for_each(|image| scene.restore(image));
        scene.await_trust()?;
        scene.insist(N1, &get("x"))?;
        scene.finish()?;
    }
    Ok(())
}

/// Each log has begun a segment after the backup had listed its files.
#[test]
fn nodes_continue_from_logs_without_their_last_segments() -> Checked {
    for count in [1, 3] {
        let mut scene = Scene::new(count)?;
        scene.put(N1, &["a"])?;
        let lists = Vec::from_iter(scene.nodes().into_iter().map(|node| scene.copy_disk(node)));
        for node in scene.nodes() {
            let segments = |scene: &mut Scene| scene.storage(node).files("log", ".segment").len();
            while segments(&mut scene) < 2 {
                scene.put(N1, &["a"])?;
            }
        }
        // Otherwise the writes in those segments would be on no disk.
        scene.await_flush()?;
        let images = Vec::from_iter(lists.iter().map(|list| scene.copy_with_segments_of(list)));
        images.into_iter().for_each(|image| scene.restore(image));
        if count == 1 {
            // A disk that has lost those segments looks the same, and no peer has their writes.
            let refusal = scene.start(N1).unwrap_err().to_string();
            assert!(refusal.contains("`quorate copy vouch"), "{refusal}");
            scene.vouch_for_disk(N1);
        }
        scene.await_trust()?;
        assert!(scene.has_logged("the end of the log"));
        scene.black_out();
        scene.heal()?;
        scene.insist(N1, &get("a"))?;
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn a_node_that_has_never_run_stops_no_range_and_its_removal_ends_the_doubt() -> Checked {
    let mut scene = Scene::with(with_planner(large_log(3)), 0)?;
    let applicant = Applicant { incarnation: 4, address: "absent:1".into(), zone: String::new() };
    scene.command("an admission", async move |node| node.admit(applicant.clone()).await)?;
    scene.put(N1, &["a"])?;
    scene.run_for(200 * MS)?;
    let images = Vec::from_iter(scene.nodes().into_iter().map(|node| scene.copy_disk(node)));
    images.into_iter().for_each(|image| scene.restore(image));
    scene.insist(N1, &Script::put(["b"]))?;
    scene.run_for(WHILE)?;
    let doubt = scene.node(N2).unwrap().doubt().unwrap();
    assert_eq!((doubt.replicas, doubt.silent), (0, vec![N4]));
    scene.command("the removal", async |node| node.decommission(N4).await)?;
    scene.await_trust()?;
    scene.finish()
}
