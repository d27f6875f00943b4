//! Forced recovery, after the loss of most replicas.

use quorate_range_cluster::{AdminError, Lane};
use quorate_range_placement::recovery::Loss;

use super::*;
use crate::world::Program;

const LAST_WRITE: &str = "the last write";

impl Scene {
    /// All three nodes are down. Nodes 1 and 2 end with a write that node 3 lacks, and that no log calls
    /// committed.
    fn with_last_write_on_two(settings: Settings) -> Checked<Self> {
        let mut scene = Self::with(settings, 0)?;
        scene.put(N1, &["a"])?;
        scene.await_flush()?;
        scene.kill(N3);
        [N1, N2].into_iter().for_each(|node| scene.stall(node, Lane::Flush, LONG));
        scene.put(N1, &[LAST_WRITE])?;
        scene.lose(&[])?;
        scene.black_out();
        Ok(scene)
    }

    /// The checks have seen the write applied, which no real torn write is. So they must look away.
    fn expect_service_without_last_write(&mut self) -> Checked {
        self.replicas.ignored.extend([N1, N2, N3]);
        self.start_all_twice()?;
        assert!(self.leader(FIRST).is_some());
        self.put(N1, &["b"])
    }

    /// Starts all nodes twice. After the first start, no write is the last one any more.
    fn start_all_twice(&mut self) -> Checked {
        self.heal()?;
        self.black_out();
        self.heal()?;
        self.run_for(4000 * MS)
    }

    /// Recovers, and expects these losses and these remaining rows.
    fn recover_with(&mut self, losses: &[&str], rows: &[&str]) -> Checked {
        self.heal()?;
        assert_eq!(describe(&self.force_recovery()?), losses);
        assert_eq!(self.restart_history()?, rows);
        self.finish()
    }
}

fn describe(losses: &[Loss]) -> Vec<String> {
    let source =
        |loss: &Loss| loss.survivor.map_or("empty".to_owned(), |node| format!("from n{node}"));
    let mut lines =
        Vec::from_iter(losses.iter().map(|loss| format!("{:?} {}", loss.span, source(loss))));
    lines.sort();
    lines
}

#[test]
fn the_last_node_recovers_and_a_dry_run_changes_nothing() -> Checked {
    let mut scene = Scene::new(3)?;
    let refusal = scene.call(N3, async |client| client.node.recover(&[N1, N2]).await)?;
    assert_eq!(refusal, Err(AdminError::NotLost(N1)));
    // Node 3 acknowledges this write, but does not hear of its commit.
    scene.kill(N2);
    scene.put(N1, &["a"])?;
    scene.lose(&[N1, N2])?;
    let losses = scene.command("a dry run", async |node| node.plan_recovery(&[N1, N2]).await)?;
    let expected = ["[, ) from n3", r"[, \xff) from n3"];
    assert_eq!(describe(&losses), expected);
    scene.run_for(300 * MS)?;
    assert_eq!(scene.leader(SYSTEM), None);
    scene.recover_with(&expected, &["a"])
}

#[test]
fn a_new_system_range_continues_above_all_timestamps_and_ids() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(4), 0)?;
    scene.execute(right, swap(N3, N4))?;
    scene.set_wall_clock(N4, -3_600_000);
    let before = scene.run(N1, Script::put(["y"]))?.unwrap();
    scene.run_for(150 * MS)?;
    scene.lose(&[N1, N2, N3])?;
    scene.recover_with(&["[, ) empty", "[, m) empty", r"[m, \xff) from n4"], &["x", "y"])?;
    assert!(scene.run(N4, Script::put(["a"]))?.unwrap() > before);
    assert!(scene.replicas.ranges().all(|range| range.id == SYSTEM || range.id >= right));
    Ok(())
}

#[test]
fn the_survivor_with_the_latest_log_wins() -> Checked {
    let mut scene = Scene::new(5)?;
    for node in [N4, N5] {
        scene.execute(FIRST, Action::Move { add: Some(node), remove: None })?;
    }
    scene.kill(N4);
    scene.put(N1, &["a"])?;
    scene.run_for(1100 * MS)?;
    scene.lose(&[N1, N2, N3])?;
    scene.recover_with(&["[, ) from n5", r"[, \xff) from n5"], &["a"])
}

/// pd #6859. Node 3 has missed two splits. The middle range lives on, and the last one has no replica.
#[test]
fn a_stale_survivor_yields_to_a_living_range_and_leaves_no_hole() -> Checked {
    let mut scene = Scene::new(5)?;
    scene.put(N1, &["a", "n", "x"])?;
    scene.run_for(150 * MS)?;
    scene.kill(N3);
    let middle = scene.split("m")?;
    scene.split("t")?;
    scene.execute(middle, swap(N3, N4))?;
    scene.execute(middle, swap(N2, N5))?;
    scene.put(N1, &["b", "o"])?;
    scene.run_for(150 * MS)?;
    scene.lose(&[N1, N2])?;
    scene.recover_with(&["[, m) from n3", r"[t, \xff) empty"], &["a", "n", "o"])
}

#[test]
fn a_recovery_ends_a_merge_that_has_begun() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    scene.merge_without_n3(right)?;
    scene.lose(&[N1, N2])?;
    scene.recover_with(&["[, ) from n3", "[, m) from n3", r"[m, \xff) from n3"], &["a", "x"])
}

#[test]
fn lost_nodes_that_return_stop_and_change_nothing() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.put(N1, &["a"])?;
    scene.run_for(20 * MS)?;
    scene.partition(&[N3], LONG);
    scene.lose(&[N1, N2])?;
    // They are only cut off, and go on as a cluster of their own.
    scene.force_recovery()?;
    [N1, N2].into_iter().try_for_each(|node| scene.revive(node))?;
    scene.insist(N1, &Script::put(["b"]))?;
    scene.heal()?;
    scene.run_until("they have stopped", 50, |world| world.nodes() == [N3])?;
    assert_eq!(scene.restart_history()?, ["a"]);
    scene.finish()
}

#[test]
fn a_lost_node_that_no_survivor_knew_stops_too() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.kill(N3);
    scene.add_node("");
    scene.run_until("n4 runs", 50, |world| world.joining() == 0 && world.node(N4).is_some())?;
    scene.lose(&[N1, N2, N4])?;
    scene.heal()?;
    scene.force_recovery()?;
    assert_eq!(scene.roster().last_node, N3);
    scene.revive(N4)?;
    scene.run_until("it has stopped", 50, |world| world.nodes() == [N3])?;
    scene.restart_history()?;
    scene.finish()
}

/// Regression test: the recovery counted two of three voters, and left the range without a leader.
#[test]
fn a_recovery_frees_a_log_that_only_the_lost_node_could_repair() -> Checked {
    let mut scene = Scene::new(3)?;
    scene.put(N1, &["a", "b", "c"])?;
    scene.run_for(700 * MS)?;
    scene.kill(N3);
    scene.stall(N1, Lane::Flush, LONG);
    (0..4).try_for_each(|_| scene.put(N1, &["a", "b", "c"]))?;
    scene.storage(N1).rot_log(&mut Rng::new(0));
    scene.black_out();
    scene.lose(&[N2])?;
    scene.heal()?;
    let losses = scene.force_recovery()?;
    assert!(losses.iter().any(|loss| loss.range == Some(FIRST)));
    assert_eq!(scene.restart_history()?, ["a", "b", "c"]);
    scene.finish()
}

/// The node dropped the write like a torn one, and served without it.
#[test]
fn only_a_recovery_gives_up_the_damaged_last_write_of_a_single_node() -> Checked {
    // Below format level 4, only the rule for a sole replica protects that write.
    [Program::Holding, Program::New].into_iter().try_for_each(damage_last_write_of_single_node)
}

fn damage_last_write_of_single_node(program: Program) -> Checked {
    let mut settings = large_log(1);
    settings.cluster.release = program.release();
    let mut scene = Scene::with(settings, 0)?;
    scene.put(N1, &["a"])?;
    scene.await_flush()?;
    scene.stall(N1, Lane::Flush, LONG);
    scene.put(N1, &["the last write"])?;
    scene.lose(&[])?;
    scene.kill(N1);
    scene.storage(N1).rot_last_in_log(b"the last write");
    scene.start(N1)?;
    scene.run_for(4000 * MS)?;
    assert_eq!(scene.leader(FIRST), None);
    assert!(scene.replica(N1, FIRST).unwrap().needs_recovery);
    scene.recover_with(&[r"[, \xff) from n1"], &["a"])
}

#[test]
fn only_a_recovery_gives_up_a_last_write_that_is_damaged_on_a_quorum() -> Checked {
    let mut scene = Scene::with_last_write_on_two(large_log(3))?;
    [N1, N2]
        .into_iter()
        .for_each(|node| scene.storage(node).rot_last_in_log(LAST_WRITE.as_bytes()));
    scene.start_all_twice()?;
    assert_eq!(scene.leader(FIRST), None);
    assert!([N1, N2].into_iter().all(|node| scene.replica(node, FIRST).unwrap().needs_recovery));
    scene.recover_with(&[r"[, \xff) from n1"], &["a"])
}

#[test]
fn a_last_write_that_no_quorum_has_completed_needs_no_operator() -> Checked {
    let mut scene = Scene::with_last_write_on_two(large_log(3))?;
    scene.storage(N1).rot_last_in_log(LAST_WRITE.as_bytes());
    scene.storage(N2).tear_last_in_log(LAST_WRITE.as_bytes());
    scene.expect_service_without_last_write()
}

/// An older program can read neither the debt nor the answer that would tell.
#[test]
fn a_damaged_last_write_counts_as_torn_below_level_4() -> Checked {
    let mut settings = large_log(3);
    settings.cluster.release = Program::Holding.release();
    let mut scene = Scene::with_last_write_on_two(settings)?;
    [N1, N2]
        .into_iter()
        .for_each(|node| scene.storage(node).rot_last_in_log(LAST_WRITE.as_bytes()));
    scene.expect_service_without_last_write()
}
