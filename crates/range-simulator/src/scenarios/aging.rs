//! Current reads do not pay for deleted rows that only the history needs.

use quorate_range_placement::Span;
use quorate_range_txn::{Direction, ScanOptions};

use super::*;

/// Writes or deletes these keys in one transaction.
fn change(scene: &mut Scene, keys: Vec<String>, value: Option<&'static str>) -> Checked<Timestamp> {
    scene.call(N2, async move |client| {
        let mut transaction = client.node.transactions().begin(Isolation::ReadCommitted);
        for key in keys {
            match value {
                Some(value) => transaction.put_blind(key, value).await.unwrap(),
                None => transaction.delete_blind(key).await.unwrap(),
            }
        }
        transaction.commit().await.unwrap().unwrap()
    })
}

/// The keys that a scan on node 2 returns, now or at a moment of the past.
fn scan(scene: &mut Scene, options: ScanOptions, at: Option<Timestamp>) -> Checked<Vec<String>> {
    scene.call(N2, async move |client| {
        let transactions = client.node.transactions();
        let mut reader = match at {
            Some(at) => transactions.begin_at(at).await.unwrap(),
            None => transactions.begin(Isolation::RepeatableRead),
        };
        let rows = reader.scan(Span::new("j", "k"), options).await.unwrap();
        rows.iter().map(|row| row.key.escape_ascii().to_string()).collect()
    })
}

fn scanned_keys(scene: &Scene) -> u64 {
    scene.running().map(|node| node.transactions().stats().scanned_keys).sum()
}

fn job(number: usize) -> String {
    format!("j{number:04}")
}

#[test]
fn only_the_first_scan_passes_scattered_deletions() -> Checked {
    let mut scene = Scene::with(Settings::full_size(3), 0)?;
    let filled = change(&mut scene, (0..3000).map(job).collect(), Some("1"))?;
    change(&mut scene, (0..3000).filter(|number| number % 10 != 0).map(job).collect(), None)?;
    let kept = Vec::from_iter((0..3000).step_by(10).map(job));
    scene.run_for(500 * MS)?;
    assert_eq!(scan(&mut scene, ScanOptions::default(), None)?, kept);
    scene.run_for(2000 * MS)?;

    // The move is replicated, so a new leader gains as well.
    scene.lead(FIRST, N3)?;
    let before = scanned_keys(&scene);
    assert_eq!(scan(&mut scene, ScanOptions::default(), None)?, kept);
    assert_eq!(scanned_keys(&scene) - before, 300);

    assert_eq!(scan(&mut scene, ScanOptions::default(), Some(filled))?.len(), 3000);
    let changes =
        scene.call(N2, async move |client| client.read_changes(Span::all(), filled).await)?;
    assert_eq!(changes.unwrap(), 2700);
    Ok(())
}

#[test]
fn a_scan_that_meets_the_intents_of_deletions_has_them_moved_later() -> Checked {
    let mut settings = Settings::full_size(3);
    settings.cluster.transactions.buffer_bytes_max = 20_000;
    let mut scene = Scene::with(settings, 0)?;
    change(&mut scene, (0..6000).map(job).collect(), Some("1"))?;
    scene.run_for(1000 * MS)?;
    let deleter = scene.call(N2, async |client| {
        let mut deleter = client.node.transactions().begin(Isolation::ReadCommitted);
        for number in (0..6000).filter(|number| number % 10 != 0) {
            deleter.delete_blind(job(number)).await.unwrap();
        }
        deleter
    })?;
    assert_eq!(scan(&mut scene, ScanOptions::default(), None)?.len(), 6000);
    scene.run_for(500 * MS)?;
    scene.call(N2, async move |_| deleter.commit().await)?.unwrap();
    scene.run_for(2000 * MS)?;
    let before = scanned_keys(&scene);
    assert_eq!(scan(&mut scene, ScanOptions::default(), None)?.len(), 600);
    assert_eq!(scanned_keys(&scene) - before, 600);
    Ok(())
}

/// A queue whose jobs are finished in all ranges but the last. Returns a moment at which they were not.
fn finished_queue(ranges: usize) -> Checked<(Scene, Timestamp)> {
    let mut scene = Scene::with(Settings::full_size(3), 0)?;
    (0..=ranges).try_for_each(|number| scene.split(job(number)).map(drop))?;
    let filled = change(&mut scene, (0..=ranges).map(job).collect(), Some("1"))?;
    change(&mut scene, (0..ranges).map(job).collect(), None)?;
    // Leaders find out that they have no intents.
    scene.run_for(11_000 * MS)?;
    assert_eq!(scan(&mut scene, first_job(), None)?, [job(ranges)]);
    Ok((scene, filled))
}

fn first_job() -> ScanOptions {
    ScanOptions { limit: Some(1), ..ScanOptions::default() }
}

#[test]
fn a_search_for_the_first_job_does_not_ask_each_finished_range() -> Checked {
    let mut calls = Vec::new();
    for ranges in [8, 40] {
        let (mut scene, _) = finished_queue(ranges)?;
        let before = scene.total(|it| it.traffic.calls);
        for _ in 0..3 {
            assert_eq!(scan(&mut scene, first_job(), None)?, [job(ranges)]);
        }
        calls.push(scene.total(|it| it.traffic.calls) - before);
    }
    assert!(2 * calls[1] <= 3 * calls[0], "{calls:?}");
    Ok(())
}

#[test]
fn a_scan_of_empty_ranges_does_not_wait_for_a_silent_follower() -> Checked {
    let (mut scene, _) = finished_queue(8)?;
    scene.pause(N3, 2000 * MS);
    let began = scene.now();
    assert_eq!(scan(&mut scene, first_job(), None)?, [job(8)]);
    assert!(scene.now() - began < 100 * MS);
    assert!(scene.node(N2).unwrap().transactions().stats().passed_empty_spans > 0);
    Ok(())
}

#[test]
fn a_range_that_was_empty_is_read_if_the_snapshot_has_a_row_there() -> Checked {
    let (mut scene, filled) = finished_queue(8)?;
    // Without a limit, a scan would ask all further ranges at once, and pass none.
    let limited = ScanOptions { limit: Some(9), ..ScanOptions::default() };
    assert_eq!(scan(&mut scene, limited, Some(filled))?.len(), 9);
    for direction in [Direction::Forward, Direction::Backward] {
        let options = || ScanOptions { direction, limit: Some(9), ..ScanOptions::default() };
        assert_eq!(scan(&mut scene, options(), None)?, [job(8)]);
        change(&mut scene, vec![job(4)], Some("2"))?;
        assert_eq!(scan(&mut scene, options(), None)?.len(), 2);
        change(&mut scene, vec![job(4)], None)?;
    }
    let passed = scene.running().map(|node| node.transactions().stats().passed_empty_spans);
    let passed: u64 = passed.sum();
    assert!(passed >= 4, "{passed}");
    Ok(())
}

#[test]
fn a_serializable_scan_validates_the_empty_ranges_that_it_has_passed() -> Checked {
    let (mut scene, _) = finished_queue(8)?;
    let reader = scene.call(N2, async |client| {
        let mut reader = client.node.transactions().begin(Isolation::Serializable);
        reader.put(job(2), "own").await.unwrap();
        assert_eq!(
            reader.scan(Span::new("j", "k"), ScanOptions::default()).await.unwrap().len(),
            2
        );
        assert!(client.node.transactions().stats().passed_empty_spans > 0);
        reader
    })?;
    change(&mut scene, vec![job(6)], Some("2"))?;
    let outcome = scene.call(N2, async move |_| reader.commit().await)?;
    assert_eq!(outcome.unwrap_err().sqlstate(), "40001");
    Ok(())
}
