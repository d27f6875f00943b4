//! The messages and wake-ups that a busy node saves, and what happens if a shortcut fails.

use super::*;
use crate::world::{Pace, Paces};

/// Only frames take time. No heartbeat or reservation is due for a while.
fn quick_scene() -> Checked<Scene> {
    let (mut settings, instant) = (without_detours(large_log(3)), Pace::steady(1));
    settings.paces.fill(Paces { core: instant, tasks: instant, lanes: [instant; 4] });
    settings.latency = Pace { least: MS / 10, ..instant };
    settings.host.slice_bytes = 64 << 10;
    let mut scene = Scene::with(settings, 0)?;
    scene.put(N1, &["a"])?;
    let rest = 1101 * MS - scene.now() % (1000 * MS);
    scene.run_for(rest)?;
    Ok(scene)
}

/// On the leader's node, each takes a round of heartbeats.
fn draw_timestamps(scene: &mut Scene, node: NodeNumber, count: usize) -> Checked {
    scene.call(node, async move |client| {
        for _ in 0..count {
            client.timestamp().await.unwrap();
        }
    })
}

#[test]
fn barriers_use_the_quicker_follower_until_it_falls_silent() -> Checked {
    let mut scene = quick_scene()?;
    scene.network.link(N1, N2).byte_time = 1;
    let sent = |scene: &Scene| [N2, N3].map(|node| scene.status(node).traffic.messages);
    let before = sent(&scene);
    draw_timestamps(&mut scene, N1, 40)?;
    let after = sent(&scene);
    assert!(after[0] - before[0] < 10 && after[1] - before[1] >= 40, "{before:?} {after:?}");

    scene.cut(N3, N1, LONG);
    let began = scene.now();
    draw_timestamps(&mut scene, N1, 10)?;
    assert!(scene.now() - began < 25 * MS, "{} µs", scene.now() - began);
    scene.finish()
}

#[test]
fn a_follower_applies_small_entries_together_and_soon() -> Checked {
    let mut scene = quick_scene()?;
    let applied =
        |scene: &Scene, node| scene.node(node).unwrap().states().get(FIRST).unwrap().last.index.0;
    let writer = scene.spawn(N1, async |client| {
        for _ in 0..30 {
            client.run(Script::put(["a"])).await.unwrap();
        }
    });
    let mut seen = Vec::new();
    while writer.is_running() {
        scene.run_for(MS / 10)?;
        seen.push(applied(&scene, N2));
    }
    seen.dedup();
    assert!(seen.len() < 8, "{seen:?}");
    scene.run_for(11 * MS)?;
    // It learns of the last commit with the next heartbeat.
    assert!(applied(&scene, N2) + 1 >= applied(&scene, N1));
    scene.finish()
}

#[test]
fn a_witness_gets_its_timestamp_without_a_task_of_the_leader() -> Checked {
    let mut scene = quick_scene()?;
    scene.stall_tasks(N1, 200 * MS);
    let began = scene.now();
    draw_timestamps(&mut scene, N2, 3)?;
    assert!(scene.now() - began < 100 * MS);
    scene.finish()
}
