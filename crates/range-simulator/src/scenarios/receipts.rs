//! Later reads at a snapshot, which the client's own replica may serve. The checks at the end compare
//! their rows with the history.

use quorate_range_cluster::Lane;
use quorate_range_txn::{Conflict, Epoch, Pass};

use super::*;

const PAUSE: Micros = 300 * MS;

/// Gets a receipt, takes these steps, and then reads `x`.
fn reader(steps: impl IntoIterator<Item = Step>) -> Script {
    let steps = [Step::Get("a".into())].into_iter().chain(steps);
    Script::new(Isolation::RepeatableRead, steps.chain([Step::Get("x".into())]))
}

impl Scene {
    /// All replicas have applied the rows `a` and `x`.
    fn settled(nodes: usize) -> Checked<Self> {
        let mut scene = Self::new(nodes)?;
        scene.put(N1, &["a", "x"])?;
        scene.run_for(PAUSE)?;
        Ok(scene)
    }

    fn finish_with_local_reads(mut self, expected: u64) -> Checked {
        let local_reads = self.node(N3).unwrap().transactions().stats().local_reads;
        self.finish()?;
        assert_eq!(local_reads, expected);
        Ok(())
    }
}

#[test]
fn a_follower_serves_the_snapshot_beside_later_commits() -> Checked {
    let mut scene = Scene::settled(3)?;
    let read = scene.spawn(N3, async |client| client.run(reader([Step::Think(PAUSE)])).await);
    scene.run_for(50 * MS)?;
    scene.put(N1, &["x"])?;
    scene.join(&read)?.unwrap().unwrap();
    scene.finish_with_local_reads(1)
}

#[test]
fn a_follower_that_lags_serves_nothing() -> Checked {
    let mut scene = Scene::settled(3)?;
    scene.stall(N3, Lane::Apply, PAUSE);
    scene.put(N1, &["x"])?;
    scene.run(N3, reader([]))?.unwrap();
    scene.finish_with_local_reads(0)
}

/// The commit has its timestamp, but no replica has applied it.
#[test]
fn a_mark_elsewhere_in_the_range_keeps_reads_at_the_leader() -> Checked {
    let mut scene = Scene::settled(3)?;
    for node in [N1, N2, N3] {
        scene.stall(node, Lane::Log, PAUSE);
    }
    scene.spawn(N1, async |client| client.run(Script::put(["x"])).await);
    scene.run_for(50 * MS)?;
    scene.run(N3, reader([]))?.unwrap();
    scene.finish_with_local_reads(0)
}

#[test]
fn own_intents_are_read_at_the_leader() -> Checked {
    let mut scene = Scene::settled(3)?;
    scene.stall(N3, Lane::Apply, PAUSE);
    scene.run(N3, reader([Step::WriteBlind(Write::Put, "x".into()), Step::Flush]))?.unwrap();
    scene.finish_with_local_reads(0)
}

#[test]
fn a_split_ends_a_receipt() -> Checked {
    let mut scene = Scene::settled(3)?;
    let read = scene.spawn(N3, async |client| client.run(reader([Step::Think(PAUSE)])).await);
    scene.run_for(50 * MS)?;
    scene.split("y")?;
    scene.join(&read)?.unwrap().unwrap();
    scene.finish_with_local_reads(0)
}

#[test]
fn a_follower_refuses_a_snapshot_that_it_has_collected() -> Checked {
    let mut scene = Scene::settled(3)?;
    let read = scene.spawn(N3, async |client| client.run(reader([Step::Think(2 * PAUSE)])).await);
    scene.run_for(50 * MS)?;
    let horizon = scene.run(N1, Script::put(["x"]))?.unwrap().unwrap();
    scene.call(N1, async move |client| client.node.transactions().collect(horizon).await)?;
    assert_eq!(scene.join(&read)?, Some(Err(quorate_range_txn::Error::TooOld.into())));
    Ok(())
}

#[test]
fn a_follower_refuses_a_banned_pass() -> Checked {
    let mut scene = Scene::settled(3)?;
    let mut transaction = scene.call(N3, async |client| {
        let mut transaction = client.node.transactions().begin(Isolation::RepeatableRead);
        transaction.set_epoch(Epoch(5));
        transaction.get("a").await.unwrap();
        client.node.transactions().ban(&[Pass { node: N3, epoch: Epoch(5) }]).await.unwrap();
        transaction
    })?;
    scene.run_for(PAUSE)?;
    let read = scene.call(N3, async move |_| transaction.get("x").await)?;
    assert_eq!(read, Err(Conflict::Banned.into()));
    Ok(())
}
