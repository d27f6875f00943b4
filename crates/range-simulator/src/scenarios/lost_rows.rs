//! Ranges without an intact copy: what their clients see, and which rows a recovery saves.

use std::iter::once;

use quorate_raft_founding::mark::Files;
use quorate_range_cluster::Lane;
use quorate_range_placement::Span;
use quorate_range_placement::recovery::Condition;
use quorate_range_txn::{LockMode, Wait};

use super::damage::{keys, lost_keys, middle};
use super::*;

const ADVICE: &str = "has no intact copy: run `quorate sql recover --damaged`";
/// The rows of [`Scene::wide_middle`]. The second range has those from `m` to `s`.
const PREFIXES: &[&str] = &["a", "m", "p", "s", "x"];

impl Scene {
    /// Like [`Scene::thirds`], with more rows in the second range, which it returns.
    fn wide_middle(mut settings: Settings) -> Checked<(Self, RangeId)> {
        // A flush amid a prefix's rows could put the middle one into a block with foreign keys.
        settings.host.flush_bytes = 64 << 10;
        let (mut scene, [_, range, _]) = Self::thirds(settings, 0)?;
        ["p", "s"].into_iter().try_for_each(|prefix| scene.write_twice(prefix))?;
        Ok((scene, range))
    }

    /// Stops the node, and drops the block with the middle row of the prefix.
    fn drop_block(&mut self, node: NodeNumber, prefix: &str) -> Checked {
        self.damage(node, prefix);
        self.salvage_rotten_block(node)
    }

    fn restart_all(&mut self) -> Checked {
        self.heal()?;
        self.run_for(3000 * MS)
    }

    /// Unlike the checks at the end, it needs no history that explains the rows.
    fn compare_replicas(&mut self) -> Checked {
        self.settle()?;
        let nodes = Vec::from_iter(self.running().cloned());
        nodes.iter().try_for_each(|node| self.replicas.check_all_rows(node))
    }

    fn expect_advice(&mut self, node: NodeNumber, script: Script) -> Checked {
        let began = self.now();
        let error = self.run(node, script)?.unwrap_err().to_string();
        assert!(error.contains(ADVICE), "{error}");
        assert!(self.now() - began < 6000 * MS);
        Ok(())
    }
}

#[test]
fn damage_in_the_only_copy_stops_only_its_range() -> Checked {
    let (mut scene, [_, range, _]) = Scene::thirds(large_log(1), 0)?;
    scene.damage(N1, "m");
    scene.start(N1)?;
    let read = scene.spawn(N1, async |client| client.run(get("m12")).await);
    assert!(scene.join(&read)?.is_none());
    scene.start(N1)?;
    scene.run_for(1000 * MS)?;
    assert_eq!(scene.fenced(N1), [range]);
    assert!(scene.has_logged("quorate sql recover --damaged"));
    scene.put(N1, &["a00", "x00"])?;
    // An intact row could be outdated, since the replica applies nothing.
    for key in ["m12", "m22"] {
        scene.expect_advice(N1, get(key))?;
    }
    scene.lose(&[])?;
    scene.verify_survivors(&[])?;
    let losses = scene.force_recovery()?;
    assert_eq!(scene.count("stops: damaged table"), 1);
    scene.expect_gap(&lost_keys(&losses, range))
}

#[test]
fn every_node_names_the_remedy_for_a_range_without_an_intact_copy() -> Checked {
    let (mut scene, [_, range, _]) = Scene::thirds(large_log(4), 0)?;
    [N1, N2, N3].into_iter().try_for_each(|node| scene.drop_block(node, "m"))?;
    scene.restart_all()?;
    assert!(scene.replica(N4, range).is_none());
    scene.expect_advice(N4, get("m00"))?;
    scene.expect_advice(N2, get("m00"))
}

#[test]
fn copies_with_damage_in_different_places_repair_each_other() -> Checked {
    let (mut scene, range) = Scene::wide_middle(large_log(3))?;
    // No copy has all that another one lacks.
    for (node, prefixes) in [(N1, ["m", "p"]), (N2, ["p", "s"]), (N3, ["s", "m"])] {
        prefixes.into_iter().try_for_each(|prefix| scene.drop_block(node, prefix))?;
    }
    scene.restart_all()?;
    assert!(scene.nodes().into_iter().all(|node| scene.fenced(node) == [range]));
    scene.verify_survivors(&[])?;
    assert_eq!(scene.call(N1, async |client| client.node.plan_recovery(&[]).await)?, Ok(vec![]));
    scene.insist(N2, &single(Step::Scan(Span::all(), Default::default())))?;
    scene.finish_healed()
}

#[test]
fn a_dry_run_beside_a_recovery_leaves_equal_replicas() -> Checked {
    for delay_ms in [200, 400, 600, 800] {
        let (mut scene, _) = Scene::wide_middle(large_log(3))?;
        for (node, prefix) in [(N1, "m"), (N2, "p"), (N3, "s")] {
            scene.drop_block(node, prefix)?;
        }
        scene.restart_all()?;
        scene.lose(&[])?;
        let recovery = scene.spawn(N1, async |client| client.node.recover(&[]).await);
        scene.run_for(delay_ms * MS)?;
        // The first round only starts to read the replicas.
        for _ in 0..3 {
            let _dry_run =
                scene.call(N2, async |client| client.node.verify_survivors(&[]).await)?;
            scene.run_for(30 * MS)?;
        }
        scene.join(&recovery)?;
        scene.force_recovery()?;
        scene.compare_replicas()?;
    }
    Ok(())
}

#[test]
fn a_damaged_copy_in_a_moved_directory_lends_its_rows() -> Checked {
    let (mut scene, _) = Scene::wide_middle(large_log(3))?;
    for (node, prefix) in [(N1, "m"), (N2, "p"), (N3, "m")] {
        scene.drop_block(node, prefix)?;
    }
    scene.restart_all()?;
    let image = scene.copy_disk(N2);
    scene.start_copy(image, Files::Copied);
    scene.run_for(4000 * MS)?;
    scene.verify_survivors(&[])?;
    assert_eq!(scene.call(N1, async |client| client.node.plan_recovery(&[]).await)?, Ok(vec![]));
    scene.insist(N1, &single(Step::Scan(Span::all(), Default::default())))?;
    scene.finish_healed()
}

/// Node 3 has the rows that the others have lost, but has not applied the deletion of some of them, and of
/// these keys. Also returns the deleted keys that the others have lost.
fn with_copy_behind(also_deleted: &[&'static str]) -> Checked<(Scene, RangeId, Vec<Span>)> {
    // The block with `m12` has at least one of them.
    const NEIGHBOURS: [&str; 2] = ["m11", "m13"];
    let (mut scene, range) = Scene::wide_middle(large_log(3))?;
    scene.put(N1, &NEIGHBOURS)?;
    scene.await_flush()?;
    scene.drop_block(N3, "p")?;
    let deleted = NEIGHBOURS.iter().chain(also_deleted);
    let steps = deleted.map(|&key| Step::WriteBlind(Write::Delete, key.into()));
    scene.insist(N1, &Script::new(Isolation::ReadCommitted, steps))?;
    scene.await_flush()?;
    [N1, N2].into_iter().try_for_each(|node| scene.drop_block(node, "m"))?;
    scene.restart_all()?;
    let plan = scene.call(N1, async |client| client.node.plan_recovery(&[]).await)?.unwrap();
    let lost = lost_keys(&plan, range);
    let mut changed = NEIGHBOURS.map(|key| Span::of_key(key.as_bytes())).to_vec();
    changed.retain(|key| lost.iter().any(|keys| keys.covers(key)));
    assert_ne!(changed, []);
    Ok((scene, range, changed))
}

#[test]
fn a_copy_that_is_behind_takes_unchanged_rows_and_catches_up() -> Checked {
    let (mut scene, ..) = with_copy_behind(&[])?;
    scene.verify_survivors(&[])?;
    assert_eq!(scene.call(N1, async |client| client.node.plan_recovery(&[]).await)?, Ok(vec![]));
    scene.insist(N2, &single(Step::Scan(Span::all(), Default::default())))?;
    scene.finish_healed()
}

#[test]
fn a_copy_that_is_behind_lends_no_row_that_has_changed() -> Checked {
    let (mut scene, range, changed) = with_copy_behind(&["p12"])?;
    scene.lose(&[])?;
    scene.verify_survivors(&[])?;
    let losses = scene.force_recovery()?;
    assert_eq!(lost_keys(&losses, range), changed);
    scene.expect_gap_among(PREFIXES, &[Span::of_key(b"p12")])
}

#[test]
fn damaged_survivors_without_a_quorum_repair_each_other() -> Checked {
    const LOST: &[NodeNumber] = &[N3, N4, N5];
    let (mut scene, range) = Scene::wide_middle(with_planner(large_log(5)))?;
    scene.set_policy(|policy| policy.default.replicas = 5)?;
    scene.settle()?;
    scene.await_flush()?;
    scene.black_out();
    scene.drop_block(N1, "m")?;
    scene.drop_block(N2, "p")?;
    scene.lose(LOST)?;
    scene.restart_all()?;
    scene.verify_survivors(LOST)?;
    let losses = scene.force_recovery()?;
    let loss = losses.iter().find(|loss| loss.range == Some(range)).unwrap();
    assert!(!matches!(loss.condition, Condition::Incomplete(_)), "{loss:?}");
    scene.expect_gap_among(PREFIXES, &[])
}

#[test]
fn a_recovery_lists_the_keys_of_two_damaged_files() -> Checked {
    let (mut scene, range) = Scene::wide_middle(large_log(3))?;
    scene.damage(N3, "m");
    scene.damage(N3, "s");
    scene.lose(&[N1, N2])?;
    scene.start(N3)?;
    scene.verify_survivors(&[N1, N2])?;
    assert_eq!(scene.count("salvages: done"), 2);
    let lost = lost_keys(&scene.force_recovery()?, range);
    assert!(["m", "s"].iter().all(|it| lost.iter().any(|keys| keys.contains(&middle(it)))));
    scene.expect_gap_among(PREFIXES, &lost)?;
    assert_eq!(scene.count("stops: damaged table"), 2);
    Ok(())
}

/// Runs these transactions after the last flush, and then drops the block with `m12` on all nodes.
fn with_unapplied_writes(
    nodes: usize,
    write: impl FnOnce(&mut Scene) -> Checked,
) -> Checked<(Scene, RangeId)> {
    let (mut scene, range) = Scene::wide_middle(large_log(nodes))?;
    scene.nodes().into_iter().for_each(|node| scene.stall(node, Lane::Flush, LONG));
    write(&mut scene)?;
    scene.black_out();
    scene.nodes().into_iter().try_for_each(|node| scene.drop_block(node, "m"))?;
    scene.restart_all()?;
    scene.lose(&[])?;
    Ok((scene, range))
}

impl Scene {
    /// Returns whether the transaction has committed.
    fn insert(&mut self, keys: &[&'static str]) -> Checked<bool> {
        let steps = keys.iter().map(|&key| Step::WriteBlind(Write::Insert, key.into()));
        Ok(self.run(N1, Script::new(Isolation::ReadCommitted, steps))?.is_ok())
    }

    /// Accepts the loss. Returns the keys that may miss a write, and the rows with the prefix `t`.
    fn recover_writes(&mut self, range: RangeId) -> Checked<(Vec<Span>, Vec<Bytes>)> {
        let plan = self.call(N1, async |client| client.node.plan_recovery(&[]).await)?.unwrap();
        let [planned, reported] = [plan, self.force_recovery()?].map(|losses| {
            losses.into_iter().find(|loss| loss.range == Some(range)).unwrap().outdated
        });
        assert_eq!(planned, reported);
        self.compare_replicas()?;
        let mut rows = self.restart_history()?;
        rows.retain(|key| key.starts_with(b"t"));
        Ok((reported, rows))
    }
}

#[test]
fn a_failed_insert_does_not_commit_without_its_lost_duplicate() -> Checked {
    for nodes in [1, 3] {
        let (mut scene, range) = with_unapplied_writes(nodes, |scene| {
            assert!(!scene.insert(&["m12", "t1"])?);
            scene.put(N1, &["m12", "t2"])?;
            // Its duplicate is intact, but will be undone.
            assert!(!scene.insert(&["t2", "t3"])?);
            assert!(scene.insert(&["t4"])?);
            scene.put(N1, &["t5"])
        })?;
        let (listed, rows) = scene.recover_writes(range)?;
        assert_eq!(rows, ["t4", "t5"]);
        assert_eq!(listed, [b"t1", b"t2", b"t3"].map(|key| Span::of_key(key)));
    }
    Ok(())
}

#[test]
fn a_shared_lock_spreads_no_doubt() -> Checked {
    let (mut scene, range) = with_unapplied_writes(1, |scene| {
        for keys in [["m12", "t1"], ["t2", "t3"]] {
            let parent = Step::Lock("s00".into(), LockMode::KeyShare, Wait::Block);
            let children = keys.map(|key| Step::WriteBlind(Write::Put, key.into()));
            scene
                .run(N1, Script::new(Isolation::ReadCommitted, once(parent).chain(children)))?
                .unwrap();
        }
        Ok(())
    })?;
    assert_eq!(
        scene.recover_writes(range)?,
        (vec![Span::of_key(b"t1")], vec!["t2".into(), "t3".into()])
    );
    Ok(())
}

#[test]
fn a_recovery_lists_the_intents_of_an_undone_transaction_in_other_ranges() -> Checked {
    for nodes in [1, 3] {
        let (mut scene, range) = with_unapplied_writes(nodes, |scene| {
            let steps = ["m12", "x99"].map(|key| Step::Write(Write::Put, key.into()));
            let script = Script::new(Isolation::ReadCommitted, steps);
            let commit = scene.spawn(N1, async |client| client.run(script).await);
            // The nodes stop before the third range learns of the commit.
            while commit.is_running() {
                scene.run_for(10)?;
            }
            scene.join(&commit)?.unwrap().unwrap();
            Ok(())
        })?;
        let plan = scene.call(N1, async |client| client.node.plan_recovery(&[]).await)?.unwrap();
        for losses in [plan, scene.force_recovery()?] {
            let loss = losses.iter().find(|loss| loss.range == Some(range)).unwrap();
            assert_eq!(loss.unresolved, [Span::of_key(b"x99")]);
        }
        assert!(!scene.restart_history()?.contains(&Bytes::from("x99")));
    }
    Ok(())
}

#[test]
fn a_split_beside_the_damage_undoes_no_transaction() -> Checked {
    let (mut scene, range) = with_unapplied_writes(3, |scene| {
        scene.put(N1, &["t1"])?;
        scene.split("p")?;
        scene.put(N1, &["t2"])
    })?;
    assert_eq!(scene.recover_writes(range)?, (vec![], vec!["t1".into(), "t2".into()]));
    Ok(())
}

#[test]
fn damaged_keys_that_were_split_off_take_no_failed_insert() -> Checked {
    let (mut scene, range) = with_unapplied_writes(3, |scene| {
        scene.split("m02")?;
        assert!(!scene.insert(&["m12", "t1"])?);
        Ok(())
    })?;
    assert_eq!(scene.recover_writes(range)?, (vec![Span::new("m", "x")], vec![]));
    Ok(())
}

/// How far a merge has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Node 2 has not flushed its beginning.
    Begun,
    Flushed,
    Committed,
}

/// All nodes stop within a merge of the ranges with `a` and `m`, and lose these blocks.
fn damaged_in_merge(stage: Stage, blocks: &[(NodeNumber, &str)]) -> Checked<(Scene, RangeId)> {
    let (mut scene, [_, right, _]) = Scene::thirds(large_log(3), 0)?;
    let merge = scene.freeze(right)?;
    if stage == Stage::Flushed {
        scene.stall_tasks(N1, LONG);
        scene.stall(N2, Lane::Flush, 0);
        scene.run_for(100 * MS)?;
    } else if stage == Stage::Committed {
        scene.stall(N2, Lane::Flush, 0);
        assert_eq!(scene.join(&merge)?, Some(Ok(())));
    }
    scene.black_out();
    blocks.iter().try_for_each(|&(node, prefix)| scene.drop_block(node, prefix))?;
    scene.restart_all()?;
    scene.lose(&[])?;
    Ok((scene, right))
}

/// The left half has no intact copy. Only node 1 has lost right rows too.
const LEFT_AND_ONE_RIGHT: &[(NodeNumber, &str)] = &[(N1, "a"), (N1, "m"), (N2, "a"), (N3, "a")];

#[test]
fn a_cancelled_merge_leaves_the_right_half_its_rows() -> Checked {
    let (mut scene, _) = damaged_in_merge(Stage::Begun, LEFT_AND_ONE_RIGHT)?;
    // Node 1 opens its data again before a snapshot has replaced its right half.
    scene.stall(N1, Lane::Files, LONG);
    let mut lost = lost_keys(&scene.force_recovery()?, FIRST);
    lost.retain(|keys| keys.end < "m");
    scene.compare_replicas()?;
    scene.expect_gap(&lost)
}

#[test]
fn a_committed_merge_takes_the_rows_of_an_intact_right_half() -> Checked {
    let (mut scene, _) = damaged_in_merge(Stage::Committed, LEFT_AND_ONE_RIGHT)?;
    scene.verify_survivors(&[])?;
    let lost = lost_keys(&scene.force_recovery()?, FIRST);
    assert!(lost.iter().all(|keys| keys.end < "m"), "{lost:?}");
    scene.expect_gap(&lost)
}

/// The only copy of the left half that has lost no row of its own has lost some of the right half.
#[test]
fn a_left_half_forgets_no_key_of_a_right_half_that_it_does_not_take() -> Checked {
    let blocks = [(N1, "m"), (N2, "a"), (N3, "a")];
    let (mut scene, _) = damaged_in_merge(Stage::Flushed, &blocks)?;
    scene.verify_survivors(&[])?;
    assert_eq!(scene.call(N1, async |client| client.node.plan_recovery(&[]).await)?, Ok(vec![]));
    scene.compare_replicas()?;
    scene.expect_gap(&[])
}

/// The halves would continue from different nodes, which have lost different keys.
#[test]
fn replicas_agree_after_a_merge_without_an_intact_right_half() -> Checked {
    for stage in [Stage::Begun, Stage::Flushed, Stage::Committed] {
        let (mut scene, right) = damaged_in_merge(stage, &[(N1, "m"), (N2, "m"), (N3, "m")])?;
        let losses = scene.force_recovery()?;
        scene.compare_replicas()?;
        let rows = scene.restart_history()?;
        let lost = lost_keys(&losses, if stage == Stage::Committed { FIRST } else { right });
        let is_lost = |key: &Bytes| lost.iter().any(|keys| keys.contains(key));
        assert!(keys("m").step_by(2).all(|key| rows.contains(&key) != is_lost(&key)));
    }
    Ok(())
}

#[test]
fn a_recovery_waits_for_a_slow_repair() -> Checked {
    const LOST: &[NodeNumber] = &[N3, N4, N5];
    let (mut scene, range) = Scene::wide_middle(with_planner(large_log(5)))?;
    scene.set_policy(|policy| policy.default.replicas = 5)?;
    scene.settle()?;
    scene.kill(N2);
    scene.insist(N1, &Script::put([Bytes::from("m00")]))?;
    scene.await_flush()?;
    scene.drop_block(N1, "m")?;
    scene.lose(LOST)?;
    scene.restart_all()?;
    let (began, recovery) =
        (scene.now(), scene.spawn(N2, async |client| client.node.recover(LOST).await));
    while scene.now() < began + 44_000 * MS {
        scene.stall(N1, Lane::Files, 5000 * MS);
        scene.run_for(5001 * MS)?;
    }
    assert_eq!(scene.fenced(N1), [range]);
    scene.join(&recovery)?.unwrap().unwrap();
    scene.force_recovery()?;
    scene.expect_gap_among(PREFIXES, &[])
}

#[test]
fn the_only_copy_of_the_system_range_begins_again_and_costs_no_row() -> Checked {
    let (mut scene, _) = Scene::thirds(large_log(1), 0)?;
    (0..40).try_for_each(|number| scene.split(format!("y{number:0100}")).map(drop))?;
    scene.run_for(1000 * MS)?;
    scene.put(N1, &["a00"])?;
    scene.await_flush()?;
    scene.kill(N1);
    let system = quorate_range_placement::system::stored_span();
    let engine = crate::world::open_engine(scene.storage(N1).disk.fork()).unwrap();
    let rows = quorate_range_engine::Read::scan(&engine.writer, &system.start, &system.end);
    let (key, _) = rows.map(Result::unwrap).nth(20).unwrap();
    scene.storage(N1).rot_block(&key, &system);
    scene.salvage_rotten_block(N1)?;
    scene.start(N1)?;
    scene.expect_advice(N1, Script::put([Bytes::from("a00")]))?;
    scene.lose(&[])?;
    scene.verify_survivors(&[])?;
    scene.force_recovery()?;
    scene.expect_gap(&[])
}
