//! Damaged blocks in the engine, and the replicas that they cost.

use quorate_range_cluster::Lane;
use quorate_range_placement::Span;
use quorate_range_placement::recovery::{Condition, Loss};

use super::*;
use crate::world::open_engine;

/// The rows under each prefix. They fill several blocks.
const ROWS: usize = 24;
const SALVAGES: &str = "salvages: done";

pub(super) fn keys(prefix: &str) -> impl Iterator<Item = Bytes> {
    (0..ROWS).map(move |number| format!("{prefix}{number:02}").into())
}

/// The first row of the second half.
pub(super) fn middle(prefix: &str) -> Bytes {
    keys(prefix).nth(ROWS / 2).unwrap()
}

/// The engine's keys for the newest versions of these keys.
fn heads(span: &Span) -> Span {
    quorate_range_mvcc::stored_spans(span).swap_remove(0)
}

fn salvaging(mut settings: Settings) -> Settings {
    settings.salvages = true;
    settings
}

impl Scene {
    /// Three ranges, with the prefixes `a`, `m` and `x`. Node 1 leads all.
    pub(super) fn thirds(settings: Settings, seed: u64) -> Checked<(Self, [RangeId; 3])> {
        let mut scene = Self::with(salvaging(settings), seed)?;
        let ranges = [FIRST, scene.split("m")?, scene.split("x")?];
        ranges.into_iter().try_for_each(|range| scene.lead(range, N1))?;
        ["a", "m", "x"].into_iter().try_for_each(|prefix| scene.write_twice(prefix))?;
        Ok((scene, ranges))
    }

    /// Flushes rows, and then deletes or overwrites each. So a dropped block can revive old values.
    pub(super) fn write_twice(&mut self, prefix: &str) -> Checked {
        for writes in [[Write::Put; 2], [Write::Put, Write::Delete]] {
            let steps = keys(prefix).zip(writes.into_iter().cycle());
            let steps = steps.map(|(key, write)| Step::WriteBlind(write, key));
            self.run(N1, Script::new(Isolation::ReadCommitted, steps))?.unwrap();
            self.await_flush()?;
        }
        Ok(())
    }

    pub(super) fn await_flush(&mut self) -> Checked {
        let interval_ms = self.settings.host.flush_interval_ms;
        self.run_for((interval_ms + 200) * MS)
    }

    /// Stops the node, and damages the block with the middle row of the prefix.
    pub(super) fn damage(&mut self, node: NodeNumber, prefix: &str) {
        self.kill(node);
        let rows = Span::new(prefix.to_owned(), format!("{prefix}~"));
        self.storage(node).rot_block(&heads(&Span::of_key(&middle(prefix))).start, &heads(&rows));
    }

    /// Starts the node, and lets a comparison of replicas meet its damage.
    fn reveal(&mut self, node: NodeNumber, prefix: &str) -> Checked {
        self.start(node)?;
        let before = self.count("stops: damaged table");
        for _ in 0..100 {
            let key = middle(prefix);
            self.spawn(node, async |client| client.node.check(key).await);
            for _ in 0..200 {
                self.run_for(MS)?;
                if self.count("stops: damaged table") > before {
                    return Ok(());
                }
            }
        }
        panic!("n{node} does not meet its damage");
    }

    /// Leaves the node with a fenced replica. It stages no snapshot until its lane `Files` continues.
    fn fence(&mut self, node: NodeNumber, prefix: &str) -> Checked {
        self.damage(node, prefix);
        self.reveal(node, prefix)?;
        self.start(node)?;
        self.stall(node, Lane::Files, LONG);
        self.run_for(50 * MS)
    }

    /// Ends like a seed, and checks that no engine still has lost keys.
    pub(super) fn finish_healed(&mut self) -> Checked {
        self.finish()?;
        self.await_flush()?;
        for node in self.nodes() {
            assert_eq!(self.fenced(node), []);
            let engine = open_engine(self.storage(node).disk.fork()).unwrap();
            assert_eq!(engine.writer.lost_spans(), []);
        }
        Ok(())
    }
}

impl World {
    pub(super) fn count(&self, name: &str) -> u64 {
        self.journal.counters.borrow().get(name)
    }

    pub(super) fn fenced(&self, node: NodeNumber) -> Vec<RangeId> {
        let replicas = self.node(node).into_iter().flat_map(|node| node.status().replicas);
        replicas.filter(|replica| replica.is_fenced).map(|replica| replica.descriptor.id).collect()
    }

    pub(super) fn has_healed(&self, node: NodeNumber, range: RangeId) -> bool {
        self.has_logged(&format!("n{node} logs: range {range}: replaced the damaged replica"))
    }
}

#[test]
fn different_ranges_heal_on_all_nodes_at_once() -> Checked {
    let mut settings = large_log(3);
    // A flush amid a range's rows could put the middle one into a block with foreign keys.
    settings.host.flush_bytes = 64 << 10;
    let (mut scene, ranges) = Scene::thirds(settings, 0)?;
    let victims = [(N1, "a"), (N2, "m"), (N3, "x")];
    for (node, prefix) in victims {
        scene.damage(node, prefix);
        scene.salvage_rotten_block(node)?;
    }
    for (node, _) in victims {
        scene.start(node)?;
        scene.stall(node, Lane::Files, LONG);
    }
    scene.run_for(50 * MS)?;
    assert_eq!([N1, N2, N3].map(|node| scene.fenced(node)), ranges.map(|range| vec![range]));
    // The fences outlast a power failure.
    scene.black_out();
    scene.finish_healed()?;
    for ((node, _), range) in victims.into_iter().zip(ranges) {
        assert!(scene.has_healed(node, range));
        assert_eq!(scene.status(node).host.snapshots, 1);
    }
    assert_eq!(scene.count("stops: damaged table"), 0);
    Ok(())
}

#[test]
fn a_read_a_write_an_export_and_a_compaction_each_lead_to_a_repair() -> Checked {
    let meetings: [fn(&mut Scene, RangeId) -> Checked; 4] = [
        |scene, range| {
            scene.lead(range, N3)?;
            scene.insist(N2, &single(Step::Get(middle("m"))))
        },
        |scene, _| scene.insist(N1, &Script::put([middle("m")])),
        |scene, range| {
            scene.lead(range, N3)?;
            scene.begin(range, Action::Move { add: Some(N4), remove: None });
            Ok(())
        },
        |scene, _| {
            // Only new keys within its span draw a table into a merge. Their writes read just its filter.
            for number in 0..400 {
                if scene.count(SALVAGES) > 0 {
                    return Ok(());
                }
                let key = [&middle("m")[..], format!("+{number:0200}").as_bytes()].concat();
                scene.insist(N1, &Script::put([Bytes::from(key)]))?;
                scene.run_for(10 * MS)?;
            }
            panic!("no compaction meets the damage");
        },
    ];
    for meet in meetings {
        let (mut scene, [_, range, _]) = Scene::thirds(large_log(4), 0)?;
        scene.damage(N3, "m");
        scene.start(N3)?;
        meet(&mut scene, range)?;
        scene.run_until("n3 heals", 20, |world| world.has_healed(N3, range))?;
        scene.finish_healed()?;
        assert_eq!(scene.count("stops: damaged table"), 1);
        scene.journal.lines.take();
    }
    Ok(())
}

/// In the end, the fenced replica has the only log with the last writes.
#[test]
fn a_fenced_replica_keeps_its_range_alive_but_never_serves() -> Checked {
    let (mut scene, [_, range, _]) = Scene::thirds(large_log(3), 0)?;
    scene.fence(N2, "m")?;
    scene.kill(N3);
    for _ in 0..3 {
        scene.put(N1, &["m12", "m13"])?;
        scene.run_for(600 * MS)?;
    }
    scene.transfer(range, N2);
    scene.run_for(100 * MS)?;
    assert_eq!(scene.leader(range), Some(N1));
    assert_eq!(scene.fenced(N2), [range]);
    assert!(scene.node(N2).unwrap().states().view(range).is_none());

    scene.black_out();
    [N2, N3].into_iter().try_for_each(|node| scene.start(node))?;
    scene.insist(N3, &get("m13"))?;
    scene.run_until("n2 heals", 20, |world| world.has_healed(N2, range))?;
    scene.finish_healed()
}

#[test]
fn one_block_costs_each_replica_that_it_can_cover() -> Checked {
    let mut scene = Scene::with(salvaging(large_log(3)), 0)?;
    let [_, left, gap, right, _] =
        ["m", "m10", "m11", "m12", "m13"].map(|key| scene.split(key).unwrap());
    scene.execute(gap, removal(N3))?;
    scene.await_flush()?;
    ["m", "a", "x"].into_iter().try_for_each(|prefix| scene.write_twice(prefix))?;
    // The block with `m12` can have held anything after `m10`.
    scene.fence(N3, "m")?;
    let fenced = scene.fenced(N3);
    assert!(fenced.contains(&left) && fenced.contains(&right) && !fenced.contains(&FIRST));
    scene.stall(N3, Lane::Files, 0);
    scene.finish_healed()?;
    assert_eq!(scene.status(N3).host.snapshots, fenced.len() as u64);
    Ok(())
}

#[test]
fn a_fenced_replica_follows_a_split_and_its_own_removal() -> Checked {
    for is_removed in [false, true] {
        let (mut scene, [_, range, _]) = Scene::thirds(large_log(3), 0)?;
        scene.fence(N3, "m")?;
        if is_removed {
            scene.execute(range, removal(N3))?;
            scene.run_until("n3 removes it", 20, |world| world.replica(N3, range).is_none())?;
        } else {
            scene.split(middle("m"))?;
            scene.put(N1, &["m00", "m20"])?;
        }
        // A restart ends the transfer of a snapshot from before the change.
        scene.crash(N3, Crash::PowerFailure, 0);
        scene.finish_healed()?;
        assert_eq!(scene.count("stops: damaged table"), 1);
    }
    Ok(())
}

/// Node 3 has agreed to the merge, and then loses rows of one half.
#[test]
fn a_merge_takes_no_damaged_rows() -> Checked {
    for (prefix, fenced_halves) in [("a", 1), ("m", 2)] {
        let (mut scene, [_, right, _]) = Scene::thirds(large_log(3), 0)?;
        scene.merge_without_n3(right)?;
        scene.damage(N3, prefix);
        scene.salvage_rotten_block(N3)?;
        scene.start(N3)?;
        scene.stall(N3, Lane::Files, LONG);
        scene.put(N1, &["a12", "m12"])?;
        scene.run_for(1500 * MS)?;
        assert_eq!(scene.fenced(N3), [FIRST, right][..fenced_halves]);
        scene.stall(N3, Lane::Files, 0);
        scene.finish_healed()?;
        assert_eq!(scene.count("stops: damaged table"), 0);
    }
    Ok(())
}

/// Node 3 returns before the merge is committed, so its peers still offer both halves.
#[test]
fn a_fenced_half_takes_no_snapshot_from_within_its_merge() -> Checked {
    let (mut scene, [_, right, _]) = Scene::thirds(large_log(3), 0)?;
    let merge = scene.freeze(right)?;
    scene.damage(N3, "m");
    scene.salvage_rotten_block(N3)?;
    scene.start(N3)?;
    let end = scene.now() + 500 * MS;
    scene.run_until("n3 has asked", 1, |world| world.now() > end || world.has_healed(N3, FIRST))?;
    scene.stall(N2, Lane::Flush, 0);
    assert_eq!(scene.join(&merge)?, Some(Ok(())));
    scene.put(N1, &["m12"])?;
    scene.finish_healed()?;
    assert_eq!(scene.count("stops: damaged table"), 0);
    Ok(())
}

/// A frozen replica usually keeps its rows when it gets a snapshot from the same generation.
#[test]
fn a_frozen_replica_heals_after_its_merge_is_cancelled() -> Checked {
    let (mut scene, [_, right, _]) = Scene::thirds(large_log(3), 0)?;
    scene.freeze(right)?;
    // The left half cancels the merge, but the right half's leader cannot thaw it yet.
    scene.lead(right, N2)?;
    scene.stall_tasks(N2, 2800 * MS);
    scene.damage(N3, "m");
    scene.salvage_rotten_block(N3)?;
    scene.start(N3)?;
    scene.run_until("n3 heals", 20, |world| world.has_healed(N3, right))?;
    assert!(scene.is_frozen(N3, right));
    scene.stall(N2, Lane::Flush, 0);
    scene.finish_healed()?;
    assert_eq!((scene.range_count(), scene.count("stops: damaged table")), (3, 0));
    Ok(())
}

#[test]
fn a_range_without_an_intact_copy_keeps_its_rows_for_a_recovery() -> Checked {
    let (mut scene, [_, range, _]) = Scene::thirds(large_log(3), 0)?;
    for node in [N1, N2, N3] {
        scene.damage(node, "m");
        scene.salvage_rotten_block(node)?;
    }
    scene.heal()?;
    scene.run_for(10_000 * MS)?;
    assert!(scene.nodes().into_iter().all(|node| scene.fenced(node) == [range]));
    assert_eq!(scene.leader(range), None);
    // Otherwise a load balancer would drop all nodes, also for the other ranges.
    assert!(scene.nodes().into_iter().all(|node| !scene.status(node).host.is_catching_up));
    assert!(scene.nodes().into_iter().all(|node| scene.status(node).without_leader.is_empty()));
    let shows = |node| scene.status(node).replicas.iter().any(|it| it.lacks_leader(node));
    assert!(scene.nodes().into_iter().any(shows));
    scene.put(N1, &["a00", "x00"])?;

    scene.lose(&[N1, N2])?;
    let losses = scene.force_recovery()?;
    let lost_keys = lost_keys(&losses, range);
    assert!(lost_keys[0].contains(&middle("m")) && !lost_keys[0].contains(b"m22"));
    scene.insist(N3, &get("m00"))?;
    scene.history.borrow().check(&scene.journal)?;
    assert_eq!(scene.count("stops: damaged table"), 0);
    assert_eq!(scene.run(N3, get("m22"))?.map(drop).ok(), Some(()));
    scene.expect_gap(&lost_keys)
}

pub(super) fn lost_keys(losses: &[Loss], range: RangeId) -> Vec<Span> {
    match &losses.iter().find(|loss| loss.range == Some(range)).unwrap().condition {
        Condition::Incomplete(keys) => keys.clone(),
        other => panic!("range {range} is {other:?}"),
    }
}

impl Scene {
    /// Exactly these keys are gone, and show no older version. They can be written again.
    pub(super) fn expect_gap(&mut self, lost_keys: &[Span]) -> Checked {
        self.expect_gap_among(&["a", "m", "x"], lost_keys)
    }

    pub(super) fn expect_gap_among(&mut self, prefixes: &[&str], lost_keys: &[Span]) -> Checked {
        let written = prefixes.iter().flat_map(|prefix| keys(prefix).step_by(2));
        let kept = written.filter(|key| !lost_keys.iter().any(|lost| lost.contains(key)));
        assert_eq!(self.restart_history()?, Vec::from_iter(kept));
        let node = self.any_node();
        self.insist(node, &Script::put([middle("m")]))?;
        self.black_out();
        self.finish_healed()
    }

    /// Repeats the verification as the command does, and restarts each node that meets damage.
    pub(super) fn verify_survivors(&mut self, lost: &'static [NodeNumber]) -> Checked {
        for _ in 0..100 {
            let node = *self.nodes().last().unwrap();
            let round = self.spawn(node, async |client| client.node.verify_survivors(lost).await);
            if self.join(&round)? == Some(Ok(0)) {
                return Ok(());
            }
            self.run_for(100 * MS)?;
            self.nodes().into_iter().try_for_each(|node| self.start(node))?;
        }
        panic!("the verification does not end");
    }
}

#[test]
fn a_range_without_an_intact_copy_recovers_on_all_its_nodes() -> Checked {
    let (mut scene, [_, range, _]) = Scene::thirds(with_planner(large_log(3)), 0)?;
    for node in [N1, N2, N3] {
        scene.damage(node, "m");
        scene.salvage_rotten_block(node)?;
    }
    scene.heal()?;
    scene.run_for(3000 * MS)?;
    scene.lose(&[])?;
    let losses = scene.force_recovery()?;
    scene.expect_gap(&lost_keys(&losses, range))?;
    assert_eq!(
        scene.replicas.ranges().find(|found| found.id == range).unwrap().voters().count(),
        3
    );
    Ok(())
}

/// Of five copies, a damaged one with the last write survives, and an intact one without it.
#[test]
fn a_recovery_finds_damage_and_keeps_both_the_old_rows_and_the_last_write() -> Checked {
    let (mut scene, [_, range, _]) = Scene::thirds(with_planner(large_log(5)), 0)?;
    scene.set_policy(|policy| policy.default.replicas = 5)?;
    scene.settle()?;
    scene.kill(N2);
    scene.insist(N1, &Script::put([Bytes::from("n")]))?;
    scene.await_flush()?;
    scene.damage(N1, "m");
    const LOST: &[NodeNumber] = &[N3, N4, NodeNumber(5)];
    scene.lose(LOST)?;
    [N1, N2].into_iter().try_for_each(|node| scene.start(node))?;
    scene.verify_survivors(LOST)?;
    assert_eq!(scene.fenced(N1), [range]);
    let losses = scene.force_recovery()?;
    let repaired = losses.iter().find(|loss| loss.range == Some(range)).unwrap();
    assert_eq!(repaired.condition, Condition::Repaired(vec![N2]));
    let rows = scene.restart_history()?;
    assert!(keys("m").step_by(2).chain([Bytes::from("n")]).all(|key| rows.contains(&key)));
    scene.finish_healed()
}

/// Node 1 has a damaged block, which it must leave as it is.
fn expect_refusal(mut scene: Scene, obstacle: &str) -> Checked {
    let manifest = scene.storage(N1).files("data", "manifest");
    scene.salvage_rotten_block(N1)?;
    assert!(scene.has_logged(&format!("n1 cannot salvage: {obstacle}")));
    assert_eq!(scene.storage(N1).files("data", "manifest"), manifest);
    // The disk returns the right bytes again.
    scene.finish_healed()?;
    assert_eq!(scene.status(N1).host.snapshots, 0);
    Ok(())
}

#[test]
fn a_block_that_can_hold_the_records_or_tombstones_is_not_dropped() -> Checked {
    let record = [&[0][..], &FIRST.0.to_be_bytes()].concat().into();
    // The tombstones would lie just before the first row.
    let first_row = heads(&Span::of_key(b"a00")).start;
    for (key, within) in [(record, Span::all()), (first_row, Span::new(vec![1], vec![0xff]))] {
        let (mut scene, _) = Scene::thirds(large_log(3), 0)?;
        scene.kill(N1);
        scene.storage(N1).rot_block(&key, &within);
        expect_refusal(scene, "the damage may concern any replica")?;
    }
    Ok(())
}

#[test]
fn no_block_is_dropped_at_level_1() -> Checked {
    let (mut scene, _) = Scene::thirds(levels::with_old_program(large_log(3)), 0)?;
    scene.damage(N1, "m");
    expect_refusal(scene, "the replacement of single replicas needs format level 2")
}

/// Regression test: under steady writes, the only intact copy stayed in memory for a minute.
#[test]
fn a_damaged_entry_is_flushed_at_once() -> Checked {
    const KEY: &str = "only-in-memory";
    let mut settings = large_log(1);
    settings.host.flush_interval_ms = LONG / MS;
    settings.host.scrub_interval_ms = 200;
    let mut scene = Scene::with(settings, 0)?;
    scene.put(N1, &[KEY])?;
    scene.put(N1, &["later"])?;
    scene.run_for(500 * MS)?;
    assert_eq!(scene.status(N1).host.flushes, 0);

    let (path, content) = scene.storage(N1).files("log", ".segment").swap_remove(0);
    let offset = content.windows(KEY.len()).position(|bytes| bytes == KEY.as_bytes()).unwrap();
    scene.storage(N1).disk.flip_bit(&path, offset as u64, 0).unwrap();
    scene.run_for(500 * MS)?;
    assert_eq!(scene.status(N1).host.flushes, 1);
    scene.black_out();
    scene.start(N1)?;
    scene.insist(N1, &get(KEY))?;
    scene.history.borrow().check(&scene.journal)?;
    Ok(())
}
