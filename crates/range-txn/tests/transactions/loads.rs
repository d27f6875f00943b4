//! Rows that are written without intents.

use bytes::Bytes;
use quorate_range_placement::{NodeNumber, Span};
use quorate_range_txn::{Config, Epoch, Error, LoadRow, LockMode, Pass};

use crate::cluster::{Cluster, all_rows, code, run, run_with, text};

/// Loads a text like `a=1 x=2` from node 1.
fn load(
    cluster: &Cluster,
    rows: &'static str,
) -> impl Future<Output = Result<Vec<Bytes>, Error>> + use<> {
    let pairs = rows.split(' ').map(|row| row.split_once('=').unwrap());
    let rows =
        Vec::from_iter(pairs.map(|(key, value)| LoadRow { key: key.into(), value: value.into() }));
    let mut loader = cluster.begin(1);
    loader.set_epoch(Epoch(1));
    async move { loader.load(&rows).await }
}

async fn delete(cluster: &Cluster, key: &'static str) {
    let mut writer = cluster.begin(4);
    writer.delete_blind(key).await.unwrap();
    writer.commit().await.unwrap();
}

#[test]
fn a_load_stores_each_row_once_despite_a_split_and_a_lost_answer() {
    run(async |cluster| {
        let (entry, _answer) = (cluster.hold("r2 Load"), cluster.fail("1<3 Load"));
        let job = cluster.start(load(cluster, "a=1 c=1 x=1")).await;
        cluster.split("b", 3);
        drop(entry);
        assert_eq!(job.end().await, Ok(Vec::new()));
        assert_eq!(cluster.rows().await, "a=1 c=1 x=1");
        assert_eq!(cluster.stored(), "heads=3");
    });
}

#[test]
fn a_load_skips_every_key_that_a_transaction_has_used() {
    run(async |cluster| {
        cluster.write("a=2").await;
        delete(cluster, "b").await;
        let mut stamper = cluster.begin(4);
        stamper.lock_for_write("c", LockMode::Update).await.unwrap();
        stamper.commit().await.unwrap();
        let mut open = cluster.writing(4, "d=2").await;
        open.flush().await.unwrap();
        open.insert("e", "2").await.unwrap();

        let skipped = load(cluster, "a=1 b=1 c=1 d=1 e=1 f=1").await.unwrap();
        assert_eq!(skipped, ["a", "b", "c", "d", "e"]);
        open.commit().await.unwrap();
        assert_eq!(cluster.rows().await, "a=2 d=2 e=2 f=1");
    });
}

#[test]
fn a_lock_waits_for_a_load_under_way() {
    run(async |cluster| {
        let (entry, mut writer) = (cluster.hold("r2 Load"), cluster.begin(4));
        let _load = cluster.start(load(cluster, "a=1")).await;
        let lock = async move { text(writer.lock_for_write("a", LockMode::Update).await) };
        let lock = cluster.start(lock).await;
        drop(entry);
        assert_eq!(lock.end().await, "a=1");
    });
}

#[test]
fn a_late_load_revives_no_row() {
    run(async |cluster| {
        let (early, late) = (cluster.fail("1>2 Load"), cluster.fail("1>2 Load"));
        load(cluster, "a=1 b=1").await.unwrap();
        delete(cluster, "a").await;
        cluster.write("b=2").await;
        drop(early);
        cluster.sleep(20).await;
        assert_eq!(cluster.rows().await, "b=2");

        cluster.node(4).collect(cluster.timestamp().await).await;
        assert_eq!(cluster.stored(), "heads=1");
        drop(late);
        cluster.sleep(20).await;
        assert_eq!(cluster.rows().await, "b=2");
    });
}

#[test]
fn a_fence_ends_a_loader_before_its_rows_are_erased() {
    run(async |cluster| {
        let mut loader = cluster.writing(1, "a=mark").await;
        loader.flush().await.unwrap();
        loader.rely_on_load(Span::new("x", "y"));
        loader.load(&[LoadRow { key: "x".into(), value: "1".into() }]).await.unwrap();
        assert_eq!(all_rows(&mut loader).await, "a=mark x=1");

        for span in [Span::of_key(b"a"), Span::new("x", "y")] {
            cluster.node(4).fence(span, cluster.timestamp().await).await.unwrap();
        }
        cluster.node(4).erase(Span::new("x", "y")).await.unwrap();
        assert_eq!(text(loader.get("x").await), "40001");
        assert_ne!(code(loader.commit().await), "ok");
    });
}

#[test]
fn a_scan_finds_a_row_that_was_loaded_among_deleted_keys() {
    run_with(&Config::tiny(), async |cluster| {
        delete(cluster, "a").await;
        delete(cluster, "c").await;
        assert_eq!(cluster.rows().await, "");
        load(cluster, "b=1").await.unwrap();
        assert_eq!(cluster.rows().await, "b=1");
    });
}

#[test]
fn a_ban_and_a_full_disk_refuse_a_load() {
    run(async |cluster| {
        cluster.node(4).ban(&[Pass { node: NodeNumber(1), epoch: Epoch(1) }]).await.unwrap();
        assert_eq!(code(load(cluster, "a=1").await), "40001");
        cluster.fill_disk();
        assert_eq!(code(load(cluster, "a=1").await), "53100");
        assert_eq!(cluster.stored(), "");
    });
}

#[test]
fn a_load_uses_small_entries_only_while_the_leader_has_other_work() {
    run(async |cluster| {
        let row = |number| LoadRow { key: format!("a{number:04}").into(), value: Bytes::new() };
        let (rows, mut loader) = (Vec::from_iter((0..600).map(row)), cluster.begin(1));
        let mut entries = Vec::new();
        for reads in [0, 20, 0, 0] {
            for _ in 0..reads {
                cluster.node(4).get("b").await.unwrap();
            }
            cluster.sleep(200).await;
            loader.load(&rows).await.unwrap();
            entries.push(cluster.take_events().matches("r2 Load").count());
        }
        // Each answer sets the pace of the next rows.
        assert_eq!(entries, [1, 1, 3, 1]);
    });
}
