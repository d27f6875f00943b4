//! Wrong wall clocks, and what is deleted for its age.

use quorate_range_cluster::Agreement;

use super::*;

const YEAR_MS: i64 = 365 * 86_400_000;

fn collecting() -> Checked<Scene> {
    let mut settings = large_log(3);
    (settings.cluster.history_ms, settings.cluster.collection_interval_ms) = (2000, 500);
    Scene::with(settings, 0)
}

impl Scene {
    fn new_timestamp(&mut self) -> Checked<Timestamp> {
        Ok(self.call(N3, async |client| client.timestamp().await)?.unwrap())
    }

    /// A new leader's first timestamps can be a reservation ahead.
    fn assert_true_timestamps(&mut self) -> Checked {
        let error_ms = self.new_timestamp()?.unix_ms().abs_diff(self.clock.unix_ms());
        assert!(error_ms < 4000, "timestamps are off by {error_ms} ms");
        Ok(())
    }

    fn until_collected(&mut self, at: Timestamp) -> Checked {
        self.run_until("the horizon passes", 100, |world| world.horizon() > Some(at))
    }
}

impl World {
    fn horizon(&self) -> Option<Timestamp> {
        self.running().find_map(quorate_range_cluster::Node::raised_horizon)
    }

    fn agreement(&self, node: NodeNumber) -> Agreement {
        self.node(node).unwrap().clock_agreement()
    }
}

#[test]
fn one_wrong_clock_moves_no_timestamp() -> Checked {
    for error_ms in [YEAR_MS, -YEAR_MS] {
        let mut scene = collecting()?;
        scene.assert_true_timestamps()?;
        scene.set_wall_clock(N1, error_ms);
        scene.run_for(2500 * MS)?;
        scene.assert_true_timestamps()?;
        assert!(matches!(scene.agreement(N1), Agreement::Without(_)));
        assert!(scene.has_logged("n1 logs: this node has a clock that is 3153"));
        assert_eq!(scene.agreement(N2), Agreement::Whole);

        // After a start, it has never known the right time.
        scene.black_out();
        scene.run_for(20_000 * MS)?;
        scene.nodes().into_iter().try_for_each(|node| scene.start(node))?;
        scene.lead(SYSTEM, N1)?;
        scene.assert_true_timestamps()?;
        let now = scene.new_timestamp()?;
        scene.until_collected(now)?;
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn without_agreeing_clocks_timestamps_continue_and_collection_waits() -> Checked {
    let mut scene = collecting()?;
    let before = scene.new_timestamp()?;
    scene.kill(N2);
    scene.set_wall_clock(N1, YEAR_MS);
    scene.run_for(8000 * MS)?;
    scene.assert_true_timestamps()?;
    assert_eq!([N1, N3].map(|node| scene.agreement(node)), [Agreement::Disputed; 2]);
    assert!(scene.horizon() < Some(before));
    scene.start(N2)?;
    scene.until_collected(before)?;
    scene.finish()
}

#[test]
fn timestamps_that_are_ahead_still_age_and_meet_the_clocks_again() -> Checked {
    let mut scene = collecting()?;
    [N1, N2, N3].into_iter().for_each(|node| scene.set_wall_clock(node, 20_000));
    scene.run_for(2500 * MS)?;
    [N1, N2, N3].into_iter().for_each(|node| scene.set_wall_clock(node, 0));
    scene.run_for(2500 * MS)?;
    let (began, ahead) = (scene.now(), scene.new_timestamp()?);
    assert!(scene.running().all(|node| node.timestamps_ahead_ms() > 15_000));
    scene.until_collected(ahead)?;
    assert!(scene.now() - began < 7000 * MS, "twice the history has passed");
    let is_over = |world: &World| world.running().all(|node| node.timestamps_ahead_ms() == 0);
    scene.run_until("the clocks catch up", 100, is_over)?;
    scene.run_for(5000 * MS)?;
    scene.assert_true_timestamps()?;
    scene.finish()
}

#[test]
fn one_of_two_clocks_moves_no_timestamp() -> Checked {
    let mut scene = Scene::new(2)?;
    scene.run_for(1100 * MS)?;
    scene.set_wall_clock(N1, YEAR_MS);
    scene.run_for(2000 * MS)?;
    assert_eq!(scene.agreement(N1), Agreement::Disputed);
    let at = scene.call(N2, async |client| client.timestamp().await)?.unwrap();
    assert!(at.unix_ms() <= scene.clock.unix_ms());
    scene.finish()
}

#[test]
fn every_node_remembers_the_times_that_timestamps_did_not_reflect() -> Checked {
    // The fourth node has no replica of the system range.
    let mut scene = Scene::new(4)?;
    let set_clocks = |scene: &mut Scene, error_ms| {
        scene.nodes().into_iter().for_each(|node| scene.set_wall_clock(node, error_ms));
        scene.run_for(3000 * MS)
    };
    let doubts = |world: &World, unix_ms: u64| {
        Vec::from_iter(world.running().map(|node| node.timeline().doubt_about(unix_ms).is_some()))
    };
    scene.run_for(2000 * MS)?;
    let before = scene.clock.unix_ms();
    scene.run_for(3000 * MS)?;
    set_clocks(&mut scene, 15_000)?;
    let skipped = scene.clock.unix_ms();
    set_clocks(&mut scene, 0)?;
    let behind = scene.clock.unix_ms();
    assert_eq!([before, behind].map(|time| doubts(&scene, time)), [[false; 4], [true; 4]]);

    scene.run_for(40_000 * MS)?;
    scene.black_out();
    scene.heal()?;
    scene.run_for(5000 * MS)?;
    let found = [before, skipped, behind, scene.clock.unix_ms()].map(|time| doubts(&scene, time));
    assert_eq!(found, [[false; 4], [true; 4], [true; 4], [false; 4]]);
    scene.finish()
}
