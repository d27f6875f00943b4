//! Repeats a story with a power failure in each disk operation. The quick tests take a sample.

use super::*;

/// Arms the power failure at its chosen point, and runs to its end or to that failure.
type Story = fn(&Failing<'_>) -> Checked<Scene>;

struct Failing<'a> {
    nodes: &'a [NodeNumber],
    operations: u64,
}

impl Failing<'_> {
    fn arm(&self, scene: &mut Scene) {
        self.nodes
            .iter()
            .for_each(|&node| scene.storage(node).disk.cut_power_after(self.operations));
    }
}

fn has_failed(world: &World) -> bool {
    world.journal.counters.borrow().get("stops: power failed in a disk operation") > 0
}

fn crash_in(story: Story, nodes: &[NodeNumber], stride: usize) -> Checked {
    for (crashes, operations) in (stride as u64 / 2..).step_by(stride).enumerate() {
        let mut scene = story(&Failing { nodes, operations })?;
        if !has_failed(&scene) {
            println!("{crashes} crashes of {nodes:?}");
            assert!(crashes > 1, "the story is too short");
            break;
        }
        // Lets the other nodes reach their own failures.
        scene.run_for(10 * MS)?;
        scene.finish()?;
        scene.journal.lines.take();
    }
    Ok(())
}

/// A split, a commit across both halves, and the flush of all that.
fn split(failing: &Failing<'_>) -> Checked<Scene> {
    let mut settings = large_log(3);
    settings.host.flush_interval_ms = 100;
    let mut scene = Scene::with(settings, failing.operations)?;
    scene.put(N1, &["a", "x"])?;
    failing.arm(&mut scene);
    scene.spawn(N3, async |client| {
        let _ = client.node.split("m".into()).await;
        client.run(Script::put(["b", "y"])).await
    });
    let end = scene.now() + 220 * MS;
    scene.run_until("the story ends", 5, |world| world.now() >= end || has_failed(world))?;
    Ok(scene)
}

/// Snapshots replace two replicas of node 3, and create a third. Flushes store parts of them.
fn snapshots(failing: &Failing<'_>) -> Checked<Scene> {
    let mut settings = small_log();
    settings.host.engine = quorate_engine::Config::new(1 << 20);
    let mut scene = Scene::with(settings, failing.operations)?;
    scene.put(N1, &["a", "b", "x"])?;
    scene.run_for(120 * MS)?;
    scene.kill(N3);
    scene.split("m")?;
    scene.churn()?;
    scene.settings.host.flush_bytes = 1 << 10;
    scene.start(N3)?;
    failing.arm(&mut scene);
    let is_over = |world: &World| has_failed(world) || world.status(N3).replicas.len() == 3;
    scene.run_until("n3 has all ranges", 5, is_over)?;
    Ok(scene)
}

#[test]
fn a_split_survives_some_blackouts() -> Checked {
    crash_in(split, &[N1, N2, N3], 7)
}

#[test]
fn a_snapshot_survives_some_crashes() -> Checked {
    crash_in(snapshots, &[N3], 29)
}

#[test]
#[ignore = "takes half a minute in a debug build"]
fn a_split_survives_every_crash() -> Checked {
    [&[N1][..], &[N2], &[N1, N2, N3]].into_iter().try_for_each(|nodes| crash_in(split, nodes, 1))
}

#[test]
#[ignore = "takes a minute in a debug build"]
fn a_snapshot_survives_every_crash() -> Checked {
    crash_in(snapshots, &[N3], 1)
}
