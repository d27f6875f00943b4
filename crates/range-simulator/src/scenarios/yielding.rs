//! Bulk work yields to other statements, but not to itself.

use bytes::Bytes;
use quorate_range_placement::Span;
use quorate_range_txn::{LoadRow, ScanOptions};

use super::*;

fn rows(prefix: char, count: usize) -> Vec<LoadRow> {
    let key = |number| Bytes::from(format!("{prefix}{number:05}"));
    (0..count).map(|number| LoadRow { key: key(number), value: "1".into() }).collect()
}

/// The entries of a load that follows twelve scans with this limit, or one scan of twelve pages.
fn entries_of_a_load_after_scans(limit: Option<usize>) -> Checked<u64> {
    let mut scene = Scene::with(Settings::full_size(1), 0)?;
    scene.call(N1, async |client| {
        let mut loader = client.node.transactions().begin(Isolation::ReadCommitted);
        loader.load(&rows('a', 12 * 2048)).await.unwrap();
    })?;
    scene.run_for(1000 * MS)?;
    let before = scene.status(N1).host.proposals;
    scene.call(N1, async move |client| {
        let mut loader = client.node.transactions().begin(Isolation::RepeatableRead);
        for _ in 0..limit.map_or(1, |_| 12) {
            let options = ScanOptions { limit, ..ScanOptions::default() };
            loader.scan(Span::new("a", "b"), options).await.unwrap();
        }
        loader.load(&rows('b', 4096)).await.unwrap();
    })?;
    Ok(scene.status(N1).host.proposals - before)
}

#[test]
fn a_load_yields_to_short_scans_but_not_to_a_long_one() -> Checked {
    assert!(entries_of_a_load_after_scans(Some(10))? >= 16);
    assert!(entries_of_a_load_after_scans(None)? < 8);
    Ok(())
}
