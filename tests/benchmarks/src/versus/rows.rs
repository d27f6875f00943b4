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

pub(super) struct Row<W> {
    /// For `--rows`.
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) work: W,
    /// Then the share of the busiest single thread has a limit too.
    pub(super) only_reads: bool,
    /// The worst acceptable ratios.
    pub(super) bars: Ratios,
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
    /// So many of [`Raw::Put`] in a block, so that the size of the store does not depend on the machine.
    FixedCount(usize),
}

type Ratios = &'static [(Figure, f64)];

pub(super) const fn row<W>(
    name: &'static str,
    title: &'static str,
    work: W,
    bars: Ratios,
) -> Row<W> {
    Row { name, title, work, only_reads: false, bars }
}

pub(super) const fn read<W>(
    name: &'static str,
    title: &'static str,
    work: W,
    bars: Ratios,
) -> Row<W> {
    Row { name, title, work, only_reads: true, bars }
}

const fn tool(tool: Tool) -> Work {
    Work::Load(Load::Tool(tool))
}

const fn raw(raw: Raw) -> Work {
    Work::Load(Load::Raw(raw))
}

const fn rate(share: f64) -> Work {
    Work::Load(Load::FixedRate(share))
}

static ROWS: [Row<Work>; 18] = [
    row("put-1", "put, 1 client", tool(Tool::PutAlone), &[(P50, 0.5)]),
    row("put", "put, 1,000 clients", tool(Tool::Put), &[(Throughput, 2.0), (ServerCpu, 0.28)]),
    row("rate-25", "put at 25% of the rival's maximum", rate(0.25), &[]),
    row("rate-50", "put at 50% of the rival's maximum", rate(0.5), &[]),
    row("rate-75", "put at 75% of the rival's maximum", rate(0.75), &[(P99, 0.5)]),
    row("rate-90", "put at 90% of the rival's maximum", rate(0.9), &[]),
    read(
        "get",
        "linearizable get, 1,000 clients",
        tool(Tool::Get),
        &[(Throughput, 1.5), (ServerCpu, 0.35)],
    ),
    read(
        "serializable",
        "serializable get, 1,000 clients",
        tool(Tool::SerializableGet),
        &[(ServerCpu, 0.45)],
    ),
    read("range", "range of 1,000 keys", tool(Tool::Range), &[(Throughput, 6.0)]),
    row(
        "txn",
        "transactions of 8 puts",
        tool(Tool::Transaction),
        &[(Throughput, 2.5), (ServerCpu, 0.35)],
    ),
    row("watch", "events for 1,000 watchers", tool(Tool::Watch), &[(ServerCpu, 0.25)]),
    row("lease", "lease renewals", tool(Tool::Renewal), &[(Throughput, 1.5)]),
    row("raw-put", "put, light client", raw(Raw::Put), &[]),
    read("raw-get", "linearizable get, light client", raw(Raw::Get), &[]),
    read("raw-serializable", "serializable get, light client", raw(Raw::SerializableGet), &[]),
    row(
        "small-store",
        "small store under puts",
        Work::Load(Load::FixedCount(10_000)),
        &[(Memory, 0.7)],
    ),
    row(
        "footprint",
        "one member with many keys",
        Work::Footprint,
        &[(Memory, 0.8), (MemoryIdle, 0.5), (MemoryEmpty, 0.5), (Start, 0.2)],
    ),
    row("failover", "kill -9 of the leader", Work::Failover, &[(Silence, 0.1)]),
];

/// A name for several rows.
pub(super) struct Group {
    name: &'static str,
    rows: &'static [&'static str],
}

const GROUPS: [Group; 2] = [
    Group {
        name: "load",
        rows: &["put-1", "put", "rate-75", "get", "serializable", "range", "txn", "watch", "lease"],
    },
    Group { name: "raw", rows: &["raw-put", "raw-get", "raw-serializable"] },
];

/// The rows beside etcd that have these names.
pub(super) fn chosen(names: &str) -> Result<Vec<&'static Row<Work>>> {
    named(&ROWS, names, &GROUPS)
}

/// The rows for names of rows and groups, separated by commas.
pub(super) fn named<W>(
    rows: &'static [Row<W>],
    names: &str,
    groups: &[Group],
) -> Result<Vec<&'static Row<W>>> {
    let is_named = |row: &Row<W>, name: &str| {
        ["all", row.name].contains(&name)
            || groups.iter().any(|group| group.name == name && group.rows.contains(&row.name))
    };
    for name in names.split(',') {
        let known = groups.iter().map(|group| group.name).chain(rows.iter().map(|row| row.name));
        ensure!(
            rows.iter().any(|row| is_named(row, name)),
            "--rows: `{name}` is none of all, {}",
            Vec::from_iter(known).join(", ")
        );
    }
    Ok(rows.iter().filter(|row| names.split(',').any(|name| is_named(row, name))).collect())
}
