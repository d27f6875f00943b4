//! The kinds of work, with the ratios to etcd that quorate is meant to reach.

use anyhow::{Result, ensure};

use super::figures::Figure::{
    self, Memory, MemoryEmpty, MemoryIdle, P50, P99, ServerCpu, Silence, Start, Throughput,
};
use super::raw::Raw;
use super::tool::Tool;

/// Size of every value.
pub(super) const VALUE_BYTES: usize = 256;
/// Puts go to this many keys.
pub(super) const KEY_SPACE: u64 = 100_000;
/// Reads find this many keys, which begin with [`READ_PREFIX`] and end with a number from 0.
pub(super) const READ_KEYS: u64 = 1000;
pub(super) const READ_PREFIX: &str = "read/";
/// The width of a heavy load.
pub(super) const CONNECTIONS: usize = 100;
pub(super) const CLIENTS: usize = 1000;

pub(super) struct Row {
    /// For `--rows`.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) work: Work,
    /// The worst acceptable ratios.
    pub(super) bars: &'static [(Figure, f64)],
}

#[derive(Clone, Copy)]
pub(super) enum Work {
    Load(Load),
    Footprint,
    Failover,
}

#[derive(Clone, Copy)]
pub(super) enum Load {
    /// Each client of etcd's tool sends its next request when it has an answer.
    Tool(Tool),
    /// The same with a client that needs much less of the processors.
    Raw(Raw),
    /// Puts at this share of the rate that the rival reaches with [`Tool::Put`].
    FixedRate(f64),
}

pub(super) const fn load(
    name: &'static str,
    title: &'static str,
    load: Load,
    bars: &'static [(Figure, f64)],
) -> Row {
    Row { name, title, work: Work::Load(load), bars }
}

static ROWS: [Row; 17] = [
    load("put-1", "put, 1 client", Load::Tool(Tool::PutAlone), &[(P50, 0.6)]),
    load(
        "put",
        "put, 1,000 clients",
        Load::Tool(Tool::Put),
        &[(Throughput, 2.0), (ServerCpu, 0.4)],
    ),
    load("rate-25", "put at 25% of the rival's maximum", Load::FixedRate(0.25), &[]),
    load("rate-50", "put at 50% of the rival's maximum", Load::FixedRate(0.5), &[]),
    load("rate-75", "put at 75% of the rival's maximum", Load::FixedRate(0.75), &[(P99, 0.5)]),
    load("rate-90", "put at 90% of the rival's maximum", Load::FixedRate(0.9), &[]),
    load(
        "get",
        "linearizable get, 1,000 clients",
        Load::Tool(Tool::Get),
        &[(Throughput, 1.5), (ServerCpu, 0.45)],
    ),
    load(
        "serializable",
        "serializable get, 1,000 clients",
        Load::Tool(Tool::SerializableGet),
        &[(ServerCpu, 0.45)],
    ),
    load("range", "range of 1,000 keys", Load::Tool(Tool::Range), &[(Throughput, 6.0)]),
    load(
        "txn",
        "transactions of 8 puts",
        Load::Tool(Tool::Transaction),
        &[(Throughput, 2.5), (ServerCpu, 0.35)],
    ),
    load("watch", "events for 1,000 watchers", Load::Tool(Tool::Watch), &[(ServerCpu, 0.3)]),
    load("lease", "lease renewals", Load::Tool(Tool::Renewal), &[(Throughput, 1.5)]),
    load("raw-put", "put, light client", Load::Raw(Raw::Put), &[]),
    load("raw-get", "linearizable get, light client", Load::Raw(Raw::Get), &[]),
    load(
        "raw-serializable",
        "serializable get, light client",
        Load::Raw(Raw::SerializableGet),
        &[],
    ),
    Row {
        name: "footprint",
        title: "one member with many keys",
        work: Work::Footprint,
        bars: &[(Memory, 0.8), (MemoryIdle, 0.5), (MemoryEmpty, 0.5), (Start, 0.2)],
    },
    Row {
        name: "failover",
        title: "kill -9 of the leader",
        work: Work::Failover,
        bars: &[(Silence, 0.1)],
    },
];

impl Row {
    fn is_named(&self, name: &str) -> bool {
        match name {
            "all" => true,
            "load" => matches!(self.work, Work::Load(_)) && !self.bars.is_empty(),
            "raw" => matches!(self.work, Work::Load(Load::Raw(_))),
            _ => self.name == name,
        }
    }
}

/// The rows for names of rows and groups, separated by commas.
pub(super) fn chosen(names: &str) -> Result<Vec<&'static Row>> {
    for name in names.split(',') {
        ensure!(
            ROWS.iter().any(|row| row.is_named(name)),
            "--rows: `{name}` is none of all, load, raw, {}",
            ROWS.each_ref().map(|row| row.name).join(", ")
        );
    }
    Ok(ROWS.iter().filter(|row| names.split(',').any(|name| row.is_named(name))).collect())
}
