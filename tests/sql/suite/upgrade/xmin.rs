//! Both uses of `xmin`, across the rise to the level at which it follows its writer.

use std::cell::Cell;
use std::time::{Duration, Instant};

use quorate_sql_client::Connection;
use sql_tests::cluster::connect;

use super::*;

/// Adds 1 to the first row under an optimistic lock. Returns how often that has succeeded.
async fn add_with_lock(port: u16, is_over: &Cell<bool>) -> u64 {
    let (mut session, mut added) = (connect(port).await, 0);
    while !is_over.get() || added == 0 {
        let row = rows(&mut session, "SELECT xmin, n FROM t WHERE id = 0").await.remove(0);
        let (version, n) = row.split_once('|').unwrap();
        let update =
            format!("UPDATE t SET n = {n} + 1 WHERE id = 0 AND xmin = '{version}' RETURNING 1");
        added += rows(&mut session, &update).await.len() as u64;
    }
    added
}

/// The IDs of the rows above `highest`, which it raises.
async fn sync(session: &mut Connection, highest: &mut u32) -> Vec<u32> {
    let (bound, mut found) = (*highest, Vec::new());
    for row in rows(session, "SELECT id, xmin FROM t ORDER BY id").await {
        let (id, version) = row.split_once('|').unwrap();
        let version: u32 = version.parse().unwrap();
        *highest = version.max(*highest);
        found.extend(id.parse::<u32>().ok().filter(|id| *id > 0 && version > bound));
    }
    found
}

/// Writes through one node, and syncs through the next. `QUORATE_SECONDS` makes that last longer.
async fn sync_after_each_write(cluster: &Cluster) {
    let seconds = std::env::var("QUORATE_SECONDS").map_or(0, |text| text.parse().unwrap());
    let end = Instant::now() + Duration::from_secs(seconds);
    let mut sessions =
        [cluster.connect(0).await, cluster.connect(1).await, cluster.connect(2).await];
    let mut highest = 0;
    assert_eq!(sync(&mut sessions[0], &mut highest).await.len(), 20);
    for round in (0..).take_while(|round| *round < 30 || Instant::now() < end) {
        let id = 1 + round as u32 * 7 % 25;
        let write = match id {
            ..=20 => format!("UPDATE t SET n = n + 1 WHERE id = {id}"),
            _ => format!("INSERT INTO t VALUES ({id}, 0) ON CONFLICT (id) DO UPDATE SET n = 1"),
        };
        rows(&mut sessions[round % 3], &write).await;
        assert_eq!(sync(&mut sessions[(round + 1) % 3], &mut highest).await, [id]);
    }
}

#[tokio::test]
async fn locks_miss_no_conflict_across_the_rise_and_a_sync_job_no_write_after_it() {
    let mut cluster = Cluster::prepare(program(), 3, &[]);
    cluster.nodes[0].flags.push(HOLD.into());
    let mut cluster = found(cluster).await;
    query(&cluster, "CREATE TABLE t (id int PRIMARY KEY, n int)").await;
    query(&cluster, "INSERT INTO t SELECT generate_series(0, 20), 0").await;

    let (ports, is_over) = ([1, 2].map(|index| cluster.nodes[index].port), Cell::new(false));
    let (first, second, ()) =
        tokio::join!(add_with_lock(ports[0], &is_over), add_with_lock(ports[1], &is_over), async {
            until_true(&cluster, "SELECT n > 10 FROM t WHERE id = 0").await;
            cluster.nodes[0].flags.clear();
            restart(&mut cluster, 0, program()).await;
            for node in &cluster.nodes {
                until_risen(node).await;
            }
            sync_after_each_write(&cluster).await;
            is_over.set(true);
        });
    let total = query(&cluster, "SELECT n FROM t WHERE id = 0").await;
    assert_eq!(total, [(first + second).to_string()]);
}
