//! Reads of the changes between two timestamps.

use bytes::Bytes;
use quorate_range_placement::{Span, Timestamp};
use quorate_range_txn::{Config, Error, Existing, Transaction};

use crate::cluster::{Cluster, run, run_with};

/// Moves the position to the present.
async fn poll(cluster: &Cluster, position: &mut Timestamp) -> Result<String, Error> {
    let after = std::mem::replace(position, cluster.timestamp().await);
    let mut changes = cluster.node(3).changes(vec![Span::all()], after, *position).in_key_order();
    let mut words = Vec::new();
    while let Some(page) = changes.next_page().await? {
        words.extend(page.into_iter().map(|change| {
            let [key, old, new] = [Some(change.key), change.old, change.new]
                .map(|it| it.unwrap_or_default().escape_ascii().to_string());
            format!("{key}:{old}>{new}")
        }));
    }
    Ok(words.join(" "))
}

async fn load(cluster: &Cluster, value: &'static str) -> Transaction {
    let rows = (0..4200).map(|number| (Bytes::from(format!("b{number:04}")), Bytes::from(value)));
    let mut transaction = cluster.begin(1);
    transaction.write_sorted(Vec::from_iter(rows), Existing::Replace).await.unwrap();
    transaction.flush().await.unwrap();
    transaction
}

#[test]
fn pages_have_every_version_once_with_the_value_before_it() {
    run_with(&Config::tiny(), async |cluster| {
        let first = cluster.write("a=0").await;
        for rows in ["a=1 x=1", "a=2", "a=3", "a=4 b=4"] {
            cluster.write(rows).await;
        }
        let mut deleting = cluster.begin(1);
        deleting.delete("x").await.unwrap();
        deleting.delete("y").await.unwrap();
        deleting.commit().await.unwrap();
        let position = &mut first.clone();
        assert_eq!(
            poll(cluster, position).await.unwrap(),
            "a:0>1 a:1>2 a:2>3 a:3>4 b:>4 x:>1 x:1>"
        );
        cluster.write("a=5").await;
        cluster.node(1).collect(*position).await;
        assert_eq!(poll(cluster, position).await.unwrap(), "a:4>5");
        assert_eq!(poll(cluster, &mut first.clone()).await, Err(Error::TooOld));
    });
}

#[test]
fn a_commit_appears_before_its_intents_are_resolved_and_not_again() {
    run(async |cluster| {
        let position = &mut Timestamp::default();
        assert_eq!(poll(cluster, position).await.unwrap(), "");
        let resolve = cluster.hold("4>3 Resolve");
        cluster.write("a=1 x=1").await;
        assert_eq!(poll(cluster, position).await.unwrap(), "a:>1 x:>1");
        drop(resolve);
        cluster.sleep(50).await;
        assert_eq!(poll(cluster, position).await.unwrap(), "");
    });
}

#[test]
fn a_slow_commit_is_awaited_and_not_pushed() {
    run(async |cluster| {
        let held = cluster.hold("1>2 Commit");
        let commit = cluster.start(cluster.writing(1, "a=1 x=1").await.commit()).await;
        let release = async {
            cluster.sleep(200).await;
            drop(held);
        };
        let position = &mut Timestamp::default();
        let (changes, ()) = futures_util::future::join(poll(cluster, position), release).await;
        assert_eq!(changes.unwrap(), "a:>1 x:>1");
        commit.end().await.unwrap();
    });
}

/// tikv #16880.
#[test]
fn neither_old_rows_nor_a_large_open_transaction_add_work() {
    run(async |cluster| {
        let position = &mut load(cluster, "1").await.commit().await.unwrap().unwrap();
        let open = load(cluster, "2").await;
        cluster.write("a=1 c=1").await;
        assert_eq!(poll(cluster, position).await.unwrap(), "a:>1 c:>1");
        assert_eq!(cluster.node(2).stats().scanned_keys, 2);

        // First as intents, and then as more versions than the journal holds.
        let resolve = cluster.hold("1>2 Resolve");
        open.commit().await.unwrap();
        let all = poll(cluster, &mut position.clone()).await.unwrap();
        assert_eq!(all.matches(":1>2").count(), 4200);
        drop(resolve);
        cluster.sleep(100).await;
        assert_eq!(poll(cluster, position).await.unwrap(), all);
    });
}
