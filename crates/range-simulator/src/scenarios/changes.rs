//! Changes from replicas that have not applied them one by one.

use quorate_range_placement::Span;

use super::*;

/// cockroach #44878.
#[test]
fn changes_outlast_a_merge_a_move_and_a_restart() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(4), 0)?;
    let after = scene.call(N1, async |client| client.timestamp().await)?.unwrap();
    let count = |scene: &mut Scene| {
        scene.call(N2, async move |client| client.read_changes(Span::all(), after).await.unwrap())
    };
    assert_eq!(count(&mut scene)?, 0);
    scene.put(N1, &["x"])?;
    scene.merge(right)?;
    assert_eq!(count(&mut scene)?, 1);
    scene.execute(FIRST, swap(N3, N4))?;
    scene.lead(FIRST, N4)?;
    assert_eq!(count(&mut scene)?, 1);
    scene.run_for(1100 * MS)?;
    scene.black_out();
    scene.heal()?;
    scene.settle()?;
    assert_eq!(count(&mut scene)?, 1);
    scene.finish()
}
