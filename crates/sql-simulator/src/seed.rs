//! One seeded run: clients and faults, then the recovery, then the last checks.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use quorate_range_cluster::Config;
use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{Cluster, Conditions, Detail, MS, Micros, Pending, Report, Rng};

use crate::client::{Client, Job, Mix};
use crate::ledger::Ledger;
use crate::services::{Checked, Services};

const CLIENTS: usize = 6;
const SHORT_HISTORY_MS: u64 = 1500;
/// Long enough for DDL to expel the node, and to commit.
const ISOLATION: Micros = 2500 * MS;
/// Longer than any jump of a clock, which shortens the history by its length.
const LONG_HISTORY_MS: u64 = 48 * 3_600_000;

/// Runs a seed, with clients and faults for this time. The same arguments give the same run.
pub fn run_seed(seed: u64, length: Micros, detail: Detail) -> Report {
    let (mut rng, conditions) = (Rng::new(!seed), Conditions::Seeded(seed));
    let mut for_config = rng.split();
    let history_ms = rng.pick(&[SHORT_HISTORY_MS, LONG_HISTORY_MS]);
    let ledger = Rc::<RefCell<Ledger>>::default();
    ledger.borrow_mut().mirror.may_expire = history_ms == SHORT_HISTORY_MS;
    Cluster::run(
        conditions,
        detail,
        |config| configure(config, history_ms, &mut for_config),
        |mut cluster| {
            let services = Services::start(&mut cluster)?;
            let mix = match seed % 6 {
                0 | 2 => Job::LEAGUE,
                1 | 3 => Job::BANK,
                _ => Job::SHOP,
            };
            Run { cluster, services, ledger, rng, mix, last_client: 0 }.run(length)
        },
    )
}

fn configure(config: &mut Config, history_ms: u64, rng: &mut Rng) {
    config.range_bytes_max = rng.pick(&[8 << 10, 1 << 20]);
    config.history_ms = history_ms;
    if rng.chance(600) {
        config.transactions = quorate_range_txn::Config::default();
    }
    // The tables have few rows.
    config.transactions.load_keys_min = 2;
}

struct Run<'a> {
    cluster: Cluster<'a>,
    services: Services,
    ledger: Rc<RefCell<Ledger>>,
    rng: Rng,
    mix: Mix,
    last_client: u64,
}

impl Run<'_> {
    fn run(mut self, length: Micros) -> Checked {
        self.insist(NodeNumber(1), &[Job::SetUp])?;
        if self.mix == Job::SHOP {
            self.insist(NodeNumber(1), &[Job::OpenShop])?;
        }
        let clients = self.disturb(length)?;
        self.ledger.borrow_mut().is_closing = true;
        self.cluster.heal()?;
        clients.iter().try_for_each(|client| self.cluster.join(client).map(drop))?;
        self.insist(NodeNumber(1), &[Job::CheckMirror])?;
        for node in self.cluster.nodes() {
            self.insist(node, &[Job::Sum, Job::ReadGeneration, Job::Draw])?;
            if self.mix == Job::SHOP {
                self.insist(node, &[Job::CheckShop, Job::CheckParcels, Job::ReadEdition])?;
            }
        }
        self.insist(NodeNumber(1), &[Job::AwaitCleanup, Job::CheckLeague])?;
        self.insist(NodeNumber(1), &[Job::CheckIndexes, Job::CheckEvents, Job::RaiseGeneration])?;
        for node in self.cluster.nodes() {
            let stats = self.services.on(node).store().node().transactions().stats();
            self.cluster.count("sql: loaded rows", stats.loaded_rows);
        }
        self.ledger
            .borrow()
            .counts
            .iter()
            .for_each(|(name, count)| self.cluster.count(name, *count));
        Ok(())
    }

    fn disturb(&mut self, length: Micros) -> Checked<Vec<Pending<()>>> {
        let (end, nodes, mut clients) =
            (self.cluster.now() + length, self.cluster.nodes(), Vec::new());
        let mut gap = self.rng.below(1000 * MS);
        let (mut reader, mut witnesses) = (None, BTreeMap::new());
        loop {
            if !reader.as_ref().is_some_and(Pending::is_running) {
                let node = self.rng.pick(&nodes);
                let client = self.client(node);
                reader = Some(self.cluster.spawn(node, client.follow()));
            }
            clients.retain(Pending::is_running);
            for _ in clients.len()..CLIENTS {
                let node = self.rng.pick(&nodes);
                let client = self.client(node);
                clients.push(self.cluster.spawn(node, client.work(self.mix)));
            }
            if self.mix == Job::BANK {
                self.keep_witnesses(&mut witnesses);
            }
            // A planned stop takes time, and so can pass the end.
            self.cluster.run_for(gap.min(end.saturating_sub(self.cluster.now())))?;
            if self.cluster.now() >= end {
                clients.extend(reader.into_iter().chain(witnesses.into_values()));
                return Ok(clients);
            }
            gap = if self.rng.chance(120) {
                let node = self.rng.pick(&nodes);
                self.cluster.isolate(node, ISOLATION);
                if self.rng.chance(500) {
                    self.cluster.pause(node, ISOLATION - 200 * MS);
                }
                ISOLATION + 500 * MS
            } else if self.rng.chance(80) {
                let node = self.rng.pick(&nodes);
                self.stop_as_planned(node)?;
                500 * MS
            } else {
                self.cluster.strike()
            };
        }
    }

    /// The node's clients go on meanwhile, and its resignation may not end in time.
    fn stop_as_planned(&mut self, node: NodeNumber) -> Checked {
        let service = self.services.on(node);
        self.cluster.spawn(node, async move { service.withdraw().await });
        self.cluster.run_for(self.rng.pick(&[5, 50, 500]) * MS)?;
        self.cluster.kill(node, 0);
        Ok(())
    }

    /// Replaces the witnesses that have ended with their nodes.
    fn keep_witnesses(&mut self, witnesses: &mut BTreeMap<(NodeNumber, usize), Pending<()>>) {
        for node in self.cluster.nodes() {
            for (place, mix) in [Job::TICKS, Job::SHIFTS].into_iter().enumerate() {
                if !witnesses.get(&(node, place)).is_some_and(Pending::is_running) {
                    let client = Client { pauses_ms: &[20, 100, 200], ..self.client(node) };
                    witnesses.insert((node, place), self.cluster.spawn(node, client.work(mix)));
                }
            }
        }
    }

    fn insist(&mut self, node: NodeNumber, jobs: &'static [Job]) -> Checked {
        loop {
            let client = self.client(node);
            let pending = self.cluster.spawn(node, client.insist(jobs));
            if self.cluster.join(&pending)?.is_some() {
                return Ok(());
            }
            // An earlier fault of its disk has stopped the node only now.
            self.cluster.heal()?;
        }
    }

    fn client(&mut self, node: NodeNumber) -> Client {
        self.last_client += 1;
        let (trace, number) = (self.cluster.tracer(), self.last_client);
        Client {
            service: self.services.on(node),
            session: None,
            ledger: Rc::clone(&self.ledger),
            pauses_ms: if self.mix == Job::LEAGUE { &[1, 5, 20, 60] } else { &[1, 20, 100, 400] },
            rng: self.rng.split(),
            trace: Box::new(move |event| trace(&format_args!("n{node} c{number} {event}"))),
        }
    }
}
