//! How long the loss of a whole zone stops each table.

use std::cell::Cell;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_fuzz::number;
use sql_tests::cluster::{Cluster, connect, eventually, rows};

use super::{is_settled, pause_ms};

const ZONES: usize = 3;
const WRITE_INTERVAL_MS: u64 = 20;
const STOP_MAX: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// Connections close at once.
    Kill,
    /// SIGSTOP: as after a power cut, the nodes just fall silent.
    Pause,
}

#[derive(Default)]
struct Writes {
    longest_stop: Duration,
    acknowledged: u64,
    failed: u64,
}

#[tokio::test]
#[ignore = "takes minutes: cargo xtask sql-scale"]
async fn every_table_outlasts_the_loss_of_each_zone() {
    let mut cluster = crate::waiting(ZONES * number("QUORATE_NODES_PER_ZONE", 2) as usize, &[]);
    for index in 0..cluster.nodes.len() {
        cluster.nodes[index].kill();
        cluster.nodes[index].flags.push(format!("--zone=z{}", index % ZONES));
        cluster.start_node(index);
    }
    let (mut cluster, tables) = (cluster.init().await, number("QUORATE_TABLES", 9) as usize);
    for table in 0..tables {
        // The rule gives each table its own range, and each zone some leaders.
        let sql = format!(
            "CREATE TABLE t{table} (id int PRIMARY KEY, n int) WITH (leader_zone = 'z{}'); \
             INSERT INTO t{table} VALUES (1, 0)",
            table % ZONES
        );
        rows(&mut cluster.connect(0).await, &sql).await;
    }
    for fault in [Fault::Kill, Fault::Pause] {
        for zone in 0..ZONES {
            pause_ms(3000).await;
            eventually("the placement", async || is_settled(&cluster).await).await;
            lose(&mut cluster, zone, fault, tables).await;
        }
    }
}

async fn lose(cluster: &mut Cluster, zone: usize, fault: Fault, tables: usize) {
    let (lost, others): (Vec<_>, Vec<_>) =
        (0..cluster.nodes.len()).partition(|it| it % ZONES == zone);
    let ports = Vec::from_iter(others.iter().map(|&index| cluster.nodes[index].port));
    let planners = join_all(lost.iter().map(|&index| cluster.nodes[index].metric("planner"))).await;
    let is_over = Cell::new(false);
    let writers = (0..tables).map(|table| write(ports[table % ports.len()], table, &is_over));
    let strike = async {
        pause_ms(1000).await;
        for &index in &lost {
            match fault {
                Fault::Kill => cluster.nodes[index].kill(),
                Fault::Pause => cluster.nodes[index].running().pause(),
            }
        }
        pause_ms(1000 * number("QUORATE_OUTAGE_SECONDS", 6)).await;
        is_over.set(true);
    };
    let (writes, ()) = tokio::join!(join_all(writers), strike);
    println!(
        "== {fault:?} of zone {zone}{}: the longest stop of a table was {:.0?}; {} writes failed",
        if planners.contains(&1) { ", which led the system range" } else { "" },
        writes.iter().map(|it| it.longest_stop).max().unwrap(),
        writes.iter().map(|it| it.failed).sum::<u64>()
    );
    for index in lost {
        match fault {
            Fault::Kill => cluster.start_node(index),
            Fault::Pause => cluster.nodes[index].running().resume(),
        }
    }
    cluster.until_ready().await;
}

/// Ends with the first acknowledged write after `is_over`.
async fn write(port: u16, table: usize, is_over: &Cell<bool>) -> Writes {
    let (session, mut writes) = (&mut connect(port).await, Writes::default());
    rows(session, &format!("UPDATE t{table} SET n = 0")).await;
    let mut since = Instant::now();
    while !is_over.get() {
        while let Err(error) =
            session.query(&format!("UPDATE t{table} SET n = n + 1 WHERE id = 1")).await
        {
            assert!(since.elapsed() < STOP_MAX, "{error}");
            writes.failed += 1;
        }
        writes.acknowledged += 1;
        writes.longest_stop = writes.longest_stop.max(since.elapsed());
        pause_ms(WRITE_INTERVAL_MS).await;
        since = Instant::now();
    }
    let stored = rows(session, &format!("SELECT n FROM t{table}")).await[0].parse().unwrap();
    assert!((writes.acknowledged..=writes.acknowledged + writes.failed).contains(&stored));
    writes
}
