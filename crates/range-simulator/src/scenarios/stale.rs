//! Reads from any replica. The checks at the end compare their rows with the history.

use quorate_range_cluster::Lane;

use super::*;
use crate::checks::Found;

impl Scene {
    /// The version of a row, or `None` if the read fails.
    fn stale(
        &mut self,
        node: NodeNumber,
        key: &'static str,
        bound_ms: u64,
    ) -> Checked<Option<Timestamp>> {
        let result = self.run(node, Script { staleness_ms: Some(bound_ms), ..get(key) })?;
        Ok(result.ok().and_then(|_| match &self.history.borrow().reads.last()?.found {
            Found::Rows(rows) => rows[0].version,
            Found::AnyRow => None,
        }))
    }

    fn write(&mut self, keys: &[&'static str]) -> Checked<Option<Timestamp>> {
        Ok(self.run(N1, Script::put(keys.iter().copied()))?.unwrap())
    }
}

#[test]
fn a_node_that_is_cut_off_answers_only_within_the_bound() -> Checked {
    let (mut scene, _) = Scene::halves(large_log(3), 0)?;
    let old = scene.write(&["a", "x"])?;
    assert_eq!(scene.stale(N3, "a", 2000)?, old);
    scene.run_for(150 * MS)?;
    scene.split("p")?;
    scene.run_for(50 * MS)?;
    scene.partition(&[N3], LONG);
    let new = scene.write(&["x"])?;
    scene.run_for(1200 * MS)?;
    assert_eq!(scene.stale(N3, "x", 2000)?, old);
    assert_eq!(scene.stale(N3, "x", 1200)?, None);
    assert_eq!(scene.stale(N2, "x", 1200)?, new);
    scene.finish()
}

/// tikv #12109.
#[test]
fn a_replica_that_lags_leaves_the_read_to_its_leader() -> Checked {
    let (mut scene, _) = Scene::halves(large_log(3), 0)?;
    scene.stall(N3, Lane::Apply, LONG);
    let new = scene.write(&["x"])?;
    assert_eq!(scene.stale(N3, "x", 1)?, new);
    assert_eq!(scene.node(N3).unwrap().transactions().stats().replica_reads, 0);
    scene.finish()
}

/// cockroach #50265.
#[test]
fn a_frozen_replica_serves_nothing_from_after_its_merge() -> Checked {
    let (mut scene, right) = Scene::halves(large_log(3), 0)?;
    (0..9).try_for_each(|_| scene.put(N1, &["x"]))?;
    let merge = scene.freeze(right)?;
    scene.stall(N3, Lane::Apply, LONG);
    scene.stall(N2, Lane::Flush, 0);
    assert_eq!(scene.join(&merge)?, Some(Ok(())));
    let new = scene.write(&["x"])?;
    assert_eq!(scene.stale(N3, "x", 1)?, new);
    assert!(scene.is_frozen(N3, right));
    scene.finish()
}

#[test]
fn a_node_without_a_replica_reads_in_its_own_zone() -> Checked {
    let mut scene = Scene::with(Settings { zones: &["a", "b", "c", "c"], ..large_log(4) }, 0)?;
    let version = scene.write(&["x"])?;
    scene.run_for(150 * MS)?;
    assert_eq!(scene.stale(N4, "x", 1000)?, version);
    assert_eq!(scene.node(N3).unwrap().transactions().stats().replica_reads, 1);
    scene.await_rest()
}

#[test]
fn a_replica_refuses_a_moment_that_it_has_collected() -> Checked {
    let mut scene = Scene::new(3)?;
    let old = scene.write(&["x"])?;
    assert_eq!(scene.stale(N3, "x", 9000)?, old);
    let horizon = scene.write(&["x"])?.unwrap();
    scene.call(N1, async move |it| it.node.transactions().collect(horizon).await)?;
    scene.run_for(150 * MS)?;
    let read = scene.run(N3, Script { staleness_ms: Some(9000), ..get("x") })?;
    assert_eq!(read, Err(quorate_range_txn::Error::TooOld.into()));
    Ok(())
}
