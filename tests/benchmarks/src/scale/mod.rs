//! The cost of a key, a watcher, a lease, a connection and a byte of a value: at a usual size, and at
//! ten times that. Each measurement has a new member.

/// Watchers, leases and connections.
mod clients;
/// Keys, ranges and large values.
mod keys;

use anyhow::{Result, bail};
use testkit::bars::Bars;
use testkit::cluster::Cluster;

use crate::arguments::Arguments;
use crate::load::{Client, Width};
use crate::machine;
use crate::table::Table;

/// The most by which the cost of one item may grow. Trees get deeper and caches miss more often,
/// but work that is quadratic would make it 10.
const GROWTH_MAX: f64 = 2.5;

/// A member, and what was measured on it.
struct Member {
    cluster: Cluster,
    process: u32,
    clients: Vec<Client>,
    width: Width,
    costs: Costs,
}

/// The cost of one item, under a name with its unit.
type Costs = std::cell::RefCell<Vec<(String, f64)>>;

impl Member {
    async fn start(flags: &[String], width: Width) -> Result<Self> {
        let mut cluster = Cluster::prepare(1, &[]);
        cluster.start_member_with(0, flags);
        cluster.leader().await;
        let (process, clients) = (cluster.process(0).id(), width.connect(&cluster, &[0]).await?);
        Ok(Self { cluster, process, clients, width, costs: Costs::default() })
    }

    /// Notes the processor time that `work` takes for each of its items, until the member is quiet.
    async fn time<T>(
        &self,
        name: &str,
        items: u64,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let before = machine::processor_microseconds(self.process)?;
        let result = work.await?;
        machine::until_quiet(&[self.process], &self.cluster.data_directory(0)).await?;
        let used = machine::processor_microseconds(self.process)? - before;
        self.costs.borrow_mut().push((format!("{name}, us"), used as f64 / items as f64));
        Ok(result)
    }

    /// As `time`, and notes the anonymous memory of each item.
    async fn create<T>(&self, items: u64, work: impl Future<Output = Result<T>>) -> Result<T> {
        // Memory that the start has freed, but not yet returned, would hide some of the growth.
        machine::until_quiet(&[self.process], &self.cluster.data_directory(0)).await?;
        let before = machine::memory(self.process)?.anonymous_bytes;
        let result = self.time("creating one", items, work).await?;
        let bytes = machine::memory(self.process)?.anonymous_bytes.saturating_sub(before);
        self.costs.borrow_mut().push(("memory of one, bytes".into(), bytes as f64 / items as f64));
        Ok(result)
    }

    async fn measure(self, part: &str, size: u64) -> Result<Vec<(String, f64)>> {
        match part {
            "keys" => keys::many(&self, size).await?,
            "value-bytes" => keys::large_values(&self, size).await?,
            "watchers" => clients::watchers(&self, size).await?,
            "leases" => clients::leases(&self, size).await?,
            "clients" => clients::connections(&self, size).await?,
            _ => bail!("no measurement of {part}"),
        }
        Ok(self.costs.take())
    }
}

pub(crate) async fn run(arguments: &mut Arguments) -> Result<Bars> {
    let mut parts = [
        ("keys", 10_000_000),
        ("value-bytes", 1 << 20),
        ("watchers", 100_000),
        ("leases", 100_000),
        ("clients", 10_000),
    ];
    for (part, size) in &mut parts {
        *size = arguments.number(part, *size)?;
        anyhow::ensure!(*size >= 100, "--{part} must be at least 100");
    }
    let width = Width::from_arguments(arguments)?;
    // A scrub begins after ten minutes, and the member would then not become quiet.
    let flags = arguments.words("server-flags", "--scrub-interval=0");
    arguments.finish()?;
    machine::print_surroundings(&std::env::temp_dir())?;
    let mut bars = Bars::default();
    for (part, size) in parts {
        let usual = Member::start(&flags, width).await?.measure(part, size / 10).await?;
        let large = Member::start(&flags, width).await?.measure(part, size).await?;
        let mut table = Table::new(&[part, &(size / 10).to_string(), &size.to_string(), "growth"]);
        for ((name, usual), (_, large)) in usual.into_iter().zip(large) {
            bars.at_most(format!("{part}: growth of {name}"), large / usual, GROWTH_MAX);
            let figures = [usual, large, large / usual].map(|figure| format!("{figure:.2}"));
            table.row(std::iter::once(name).chain(figures).collect());
        }
        table.print();
    }
    Ok(bars)
}
