//! Backups and restores on simulated nodes, with a simulated location.

mod bucket;
mod clones;
mod faults;
mod files;
mod growth;
mod large_objects;
mod restores;
mod seeds;

use quorate_range_cluster::Config;
use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{Cluster, Conditions, Detail, MS, Micros, Pending};
use quorate_sql_backup::Agent;
use quorate_sql_session::{Login, Session};
use quorate_sql_types::Result;

use self::bucket::{Bucket, Fault, Mount};
use crate::Services;

const STEADY: Conditions = Conditions::Steady(MS);
const BACKUP: &str = "SELECT quorate.backup('/b')";
const FULL_BACKUP: &str = "SELECT quorate.backup('/b', false)";
const AWAIT: &str = "SELECT quorate.await_backup()";
/// About ten ranges.
const TABLE: &str = "CREATE TABLE IF NOT EXISTS t AS \
    SELECT id, repeat(md5(id::text), 60) body FROM generate_series(1, 60) id";
const DIGEST: &str = "SELECT count(*), md5(string_agg(id || body, '' ORDER BY id, body)) FROM t";
const RANGE_BYTES: u64 = 16 << 10;
const SECOND: Micros = 1000 * MS;
/// The length of a fault that the test ends.
const LONG: Micros = 100_000 * SECOND;

struct Trial<'a> {
    cluster: Cluster<'a>,
    services: Services,
    bucket: Bucket,
    copies: u32,
}

fn run(
    conditions: Conditions,
    configure: impl FnOnce(&mut Config),
    story: impl FnOnce(&mut Trial<'_>),
) {
    let configure = |config: &mut Config| {
        config.range_bytes_max = RANGE_BYTES;
        config.transactions.load_keys_min = 4;
        configure(config);
    };
    let report = Cluster::run(conditions, Detail::Off, configure, |mut cluster| {
        let bucket = Bucket::default();
        let shared = bucket.clone();
        let services = Services::start_with(&mut cluster, move |service| {
            let (store, bucket) = (service.store(), shared.clone());
            let (node, runtime) = (store.node().process().node.0, store.node().runtime().clone());
            let mount = Box::new(Mount { bucket, node, runtime });
            service.enable_backups(Agent::start_on(store.clone(), mount));
        })?;
        story(&mut Trial { cluster, services, bucket, copies: 0 });
        Ok(())
    });
    assert_eq!(report.violation, None);
}

fn short_history(config: &mut Config) {
    (config.history_ms, config.collection_interval_ms) = (2000, 1000);
}

impl Trial<'_> {
    fn fault(&self, node: u32, fault: Fault) {
        self.bucket.content().faults.insert(node, fault);
    }

    /// Runs statements in a new session. The result has the values of the last one.
    fn send_to(&mut self, node: u32, database: &str, text: &str) -> Pending<Result<String>> {
        let (service, text) = (self.services.on(NodeNumber(node)), text.to_owned());
        let login = Login { database: database.into(), ..Login::new("postgres") };
        self.cluster.spawn(NodeNumber(node), async move {
            let mut session = Session::open(&service, login).await?;
            let rows = Box::pin(session.query(&text)).await?.rows;
            Ok(Vec::from_iter(rows.into_iter().flatten().flatten()).join("|"))
        })
    }

    fn send(&mut self, node: u32, text: &str) -> Pending<Result<String>> {
        self.send_to(node, "postgres", text)
    }

    fn answer(&mut self, pending: &Pending<Result<String>>) -> Result<String> {
        self.until(|_| !pending.is_running());
        self.cluster.join(pending).unwrap().expect("the node runs")
    }

    fn attempt(&mut self, node: u32, text: &str) -> Result<String> {
        let pending = self.send(node, text);
        self.answer(&pending)
    }

    /// Repeats the statement while the cluster recovers.
    fn query_in(&mut self, node: u32, database: &str, text: &str) -> String {
        for _ in 0..20 {
            let pending = self.send_to(node, database, text);
            match self.answer(&pending) {
                Err(error)
                    if ["57P03", "58000", "40001", "40003"].contains(&error.code.as_str()) =>
                {
                    self.cluster.run_for(SECOND).unwrap();
                }
                answer => return answer.expect(text),
            }
        }
        panic!("{text} keeps failing");
    }

    fn query(&mut self, node: u32, text: &str) -> String {
        self.query_in(node, "postgres", text)
    }

    fn set(&mut self, name: &str, value: &str) {
        self.query(1, &format!("ALTER SYSTEM SET quorate.backup_{name} = '{value}'"));
    }

    #[track_caller]
    fn until(&mut self, mut condition: impl FnMut(&mut Self) -> bool) {
        let deadline = self.cluster.now() + 400 * SECOND;
        while !condition(self) {
            assert!(self.cluster.now() < deadline, "the condition never holds");
            self.cluster.run_for(10 * MS).unwrap();
        }
    }

    /// Returns the digest of the table.
    fn fill(&mut self) -> String {
        self.query(1, TABLE);
        let is_split = format!("SELECT max(bytes) <= {RANGE_BYTES} FROM quorate.ranges");
        self.until(|trial| {
            trial.cluster.run_for(SECOND).unwrap();
            trial.query(1, &is_split) == "t"
        });
        self.query(1, DIGEST)
    }

    /// The digest of the table in a restored copy.
    fn restored(&mut self, node: u32, position: &str) -> String {
        self.copies += 1;
        let copy = format!("copy{}", self.copies);
        self.query(
            node,
            &format!("SELECT quorate.restore('/b', 'postgres', '{copy}', '{position}')"),
        );
        self.query_in(node, &copy, DIGEST)
    }
}
