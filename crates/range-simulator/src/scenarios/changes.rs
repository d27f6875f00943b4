//! Changes from replicas that have not applied them one by one.

use quorate_range_placement::Span;

use super::*;

fn count(scene: &mut Scene) -> Checked<usize> {
    let read = async |it: Client| it.read_changes(Span::all(), Timestamp::ZERO).await;
    Ok(scene.call(N2, read)?.unwrap())
}

/// cockroach #44878.
#[test]
fn changes_outlast_a_merge_a_move_and_a_restart() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(4), 0)?;
    assert_eq!(count(&mut scene)?, 2);
    scene.put(N1, &["x"])?;
    scene.merge(right)?;
    assert_eq!(count(&mut scene)?, 3);
    scene.execute(FIRST, swap(N3, N4))?;
    scene.lead(FIRST, N4)?;
    assert_eq!(count(&mut scene)?, 3);
    scene.run_for(1100 * MS)?;
    scene.black_out();
    scene.heal()?;
    scene.settle()?;
    assert_eq!(count(&mut scene)?, 3);
    scene.finish()
}
