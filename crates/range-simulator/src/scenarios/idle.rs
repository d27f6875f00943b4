//! Idle ranges cost nothing, and hide nothing.

use quorate_range_placement::Span;

use super::*;

/// Writes one row for ten seconds, beside a reader of all changes, stale reads and collection.
/// Returns the messages and the entries.
fn work_beside(ranges: usize) -> Checked<[u64; 2]> {
    let mut scene = many_ranges(ranges, |settings| {
        (settings.cluster.history_ms, settings.cluster.collection_interval_ms) = (2000, 1000);
    })?;
    let counts = |scene: &Scene| {
        [scene.total(|it| it.traffic.messages), scene.total(|it| it.host.proposals)]
    };
    let load = |scene: &mut Scene| {
        scene.call(N2, async |client| {
            for _ in 0..40 {
                let after = client.timestamp().await.unwrap();
                client.run(Script::put(["a"])).await.unwrap();
                assert_eq!(client.read_changes(Span::all(), after).await.unwrap(), 1);
                client.run(Script { staleness_ms: Some(5000), ..get("a") }).await.unwrap();
                client.runtime.wait(250 * MS).await;
            }
        })
    };
    // Leaders first search each range for intents.
    load(&mut scene)?;
    let before = counts(&scene);
    load(&mut scene)?;
    let after = counts(&scene);
    let collected = scene.running().map(|node| node.transactions().stats().collected_rows);
    assert!(collected.sum::<u64>() > 100);
    Ok([after[0] - before[0], after[1] - before[1]])
}

#[test]
fn ten_times_the_idle_ranges_add_few_messages_and_entries() -> Checked {
    let (few, many) = (work_beside(10)?, work_beside(100)?);
    assert!(few.iter().zip(many).all(|(few, many)| 2 * many <= 3 * few), "{few:?}, {many:?}");
    Ok(())
}

/// Node 1 leads six ranges, and knows that they have no intents.
fn quiet_scene() -> Checked<(Scene, Timestamp)> {
    let mut settings = without_detours(large_log(3));
    settings.cluster.transactions.quiet_timeout_ms = 5000;
    let mut scene = Scene::with(settings, 0)?;
    scene.lead(SYSTEM, N2)?;
    ["b", "c", "d", "e", "f"].into_iter().try_for_each(|key| scene.split(key).map(drop))?;
    scene.put(N2, &["a", "b", "c", "d", "e", "f"])?;
    scene.run_for(2500 * MS)?;
    let now = scene.call(N2, async |client| client.timestamp().await)?.unwrap();
    Ok((scene, now))
}

fn changed_spans(scene: &mut Scene, node: NodeNumber, after: Timestamp) -> Checked<Vec<Span>> {
    scene.call(node, async move |client| {
        client.node.transactions().changed_spans(vec![Span::all()], after).await
    })
}

#[test]
fn a_range_with_a_new_version_or_a_commit_in_progress_is_not_skipped() -> Checked {
    let (mut scene, after) = quiet_scene()?;
    assert_eq!(changed_spans(&mut scene, N3, after)?, []);
    scene.put(N2, &["b"])?;
    assert_eq!(changed_spans(&mut scene, N3, after)?, [Span::new("b", "c")]);

    // An intent.
    let _open = scene.call(N2, async |client| {
        let mut transaction = client.node.transactions().begin(Isolation::ReadCommitted);
        transaction.put_blind("d1", "1").await.unwrap();
        transaction.flush().await.unwrap();
        transaction
    })?;
    // A mark.
    scene.stall(N1, quorate_range_cluster::Lane::Apply, 100 * MS);
    scene.spawn(N2, async |client| client.run(Script::put(["f"])).await);
    scene.run_for(20 * MS)?;
    let busy = [Span::new("b", "c"), Span::new("d", "e"), Span::new("f", Span::all().end)];
    assert_eq!(changed_spans(&mut scene, N3, after)?, busy);
    Ok(())
}

#[test]
fn a_deposed_leader_cannot_call_its_range_quiet() -> Checked {
    let (mut scene, after) = quiet_scene()?;
    // Its replicas rest, so it does not notice their elections.
    scene.stall_core(N1, LONG);
    scene.successor(FIRST)?;
    scene.put(N2, &["a"])?;
    let changed = changed_spans(&mut scene, N1, after)?;
    assert!(changed.iter().any(|span| span.contains(b"a")), "{changed:?}");
    Ok(())
}
