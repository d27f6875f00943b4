//! Three founders stop, one loses its disk, and they start in any order. Each test founds them in
//! another way.

use std::fs::File;

use quorate_etcd_file::{Error, KeyRecord, KeyValue, Layout, Metadata, Revision, Writer};
use testkit::cluster::{Cluster, NO_WAIT};
use testkit::origin::restore;
use testkit::process::{quorate, succeed};

use super::{MET, stop_all_and_lose_disk, until_only};
use crate::bad_input::QUICK;

/// A member logs this once it has a log, also without a quorum.
const STARTED: &str = "client threads";
/// Member 0 has lost its disk. It starts first, second, last, or twice before the others.
const ORDERS: [&[usize]; 4] = [&[0, 1, 2], &[1, 0, 2], &[1, 2, 0], &[0, 0, 1, 2]];

/// The cluster has the key `first`.
async fn lose_disks(cluster: &mut Cluster, start: impl Fn(&mut Cluster, usize)) {
    for index in 0..3 {
        cluster.server(index).until_logged("recorded=3").await;
    }
    for order in ORDERS {
        stop_all_and_lose_disk(cluster, 0);
        for &index in order {
            start(cluster, index);
            cluster.server(index).until_logged(STARTED).await;
        }
        for index in 0..3 {
            until_only(cluster, index, "first").await;
            assert!(!cluster.log(index).contains(MET), "{order:?}");
        }
        cluster.server(0).until_logged("votes again").await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn founders_that_are_listed_in_flags_outlast_a_lost_disk() {
    let mut cluster = Cluster::start_with(3, QUICK).await;
    cluster.put(0, "first", "1").await;
    lose_disks(&mut cluster, Cluster::start_member).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn founders_that_discover_each_other_outlast_a_lost_disk() {
    let registry = Cluster::start_with(1, QUICK).await;
    registry.put(0, "/_etcd/registry/new/_config/size", "3").await;
    let start = |cluster: &mut Cluster, index| {
        let usual = cluster.command(index);
        let mut arguments = Vec::from_iter(usual.get_args());
        let listed = arguments.iter().position(|flag| *flag == "--initial-cluster").expect("usual");
        arguments.drain(listed..listed + 2);
        let mut command = quorate();
        command.args(arguments).args(["--discovery-token=new", NO_WAIT]);
        command.args(["--discovery-endpoints", &registry.client_url(0)]);
        cluster.server(index).spawn(&mut command);
    };
    let mut cluster = Cluster::prepare(3, QUICK);
    (0..3).for_each(|index| start(&mut cluster, index));
    cluster.wait_until_it_serves(0).await;
    cluster.put(0, "first", "1").await;
    lose_disks(&mut cluster, start).await;
}

/// Writes a database of etcd with the key `first`.
fn fill(writer: &mut Writer<'_>) -> Result<(), Error> {
    let metadata = Metadata { consistent_index: 7, term: 2, ..Metadata::default() };
    let kv = KeyValue {
        key: "first".into(),
        create_revision: 2,
        mod_revision: 2,
        version: 1,
        value: "1".into(),
        lease: 0,
    };
    let record = KeyRecord { revision: Revision { main: 2, sub: 0 }, is_tombstone: false, kv };
    writer.write_etcd(&metadata, [Ok(record)], [])
}

/// The import has another token than the members' flags, so an empty member derives other IDs.
#[tokio::test]
#[ignore = "slow"]
async fn founders_that_are_imported_from_etcd_outlast_a_lost_disk() {
    let mut cluster = Cluster::prepare(3, QUICK);
    let snapshot = cluster.directory().join("etcd.db");
    let mut file = File::create(&snapshot).expect("there is room");
    Layout::measure(fill).and_then(|it| it.write_snapshot(&mut file, fill)).expect("it is valid");
    for index in 0..3 {
        let mut import = quorate();
        import.arg("import").args(restore(&cluster, index, &snapshot).get_args().skip(2));
        import.arg("--initial-cluster-token=imported");
        succeed(import).await;
        cluster.start_member(index);
    }
    lose_disks(&mut cluster, Cluster::start_member).await;
}
