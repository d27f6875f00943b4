//! Slow disks delay transactions. One node is down, so that each of the others counts.

use quorate_range_cluster::Lane;

use super::*;

fn two_of_three() -> Checked<Scene> {
    let mut scene = Scene::new(3)?;
    scene.put(N1, &["a"])?;
    scene.kill(N3);
    Ok(scene)
}

#[test]
fn a_slow_disk_fails_no_transaction() -> Checked {
    for (node, lane) in [(N1, Lane::Apply), (N1, Lane::Log), (N2, Lane::Log)] {
        let mut scene = two_of_three()?;
        scene.stall(node, lane, 9000 * MS);
        scene.put(N2, &["a"])?;
        scene.finish()?;
    }
    Ok(())
}

#[test]
fn a_follower_that_applies_slowly_slows_its_leader() -> Checked {
    let mut scene = two_of_three()?;
    let (began, before) = (scene.now(), scene.replica(N1, FIRST));
    scene.stall(N2, Lane::Apply, 6000 * MS);
    scene.put(N1, &["a"])?;
    scene.run_for(1000 * MS)?;
    scene.put(N1, &["b"])?;
    assert!((6000 * MS..6500 * MS).contains(&(scene.now() - began)));
    assert_eq!(scene.replica(N1, FIRST), before, "the leader stays");
    scene.finish()
}

#[test]
fn a_new_range_waits_for_a_slow_follower() -> Checked {
    let mut scene = two_of_three()?;
    scene.stall(N2, Lane::Apply, 9000 * MS);
    scene.split("m")?;
    scene.put(N1, &["z"])?;
    scene.finish()
}

#[test]
fn a_hung_disk_ends_a_request_and_blames_no_absent_node() -> Checked {
    let mut scene = two_of_three()?;
    scene.stall(N2, Lane::Apply, LONG);
    scene.split("m")?;
    let read = scene.spawn(N1, async |client| client.run(get("z")).await);
    scene.run_for(31_000 * MS)?;
    assert!(!read.is_running());
    let error = scene.join(&read)?.unwrap().unwrap_err().to_string();
    assert!(error.ends_with("most of its nodes do: check their disks and logs"), "{error}");
    Ok(())
}
