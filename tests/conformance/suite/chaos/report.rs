//! What each fault cost the clients, and what a member used over time.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::Duration;

use testkit::cluster::Cluster;

use super::Plan;
use super::faults::Fault;

const RESOURCES: [&str; 4] = ["KiB of memory", "file descriptors", "threads", "KiB of disk"];
/// The most by which a resource may grow between the second and the last quarter of a run. A steady
/// leak from zero would make it 2.3.
const GROWTH_MAX: f64 = 1.25;
/// Fewer samples show only how the caches fill.
const SAMPLES_MIN: usize = 20;

pub(super) struct Round {
    pub(super) fault: Fault,
    /// The longest time without an acknowledged put.
    pub(super) pause: Duration,
    /// From the end of the fault until all members serve.
    pub(super) recovery: Duration,
    /// The errors of puts.
    pub(super) failed: Vec<String>,
    /// Streams that ended, or did not open.
    pub(super) failed_watches: usize,
}

#[derive(Default)]
pub(super) struct Report {
    pub(super) rounds: Vec<Round>,
    samples: Vec<[u64; RESOURCES.len()]>,
}

impl Report {
    /// Notes the resources of the first member. Needs Linux.
    pub(super) fn sample(&mut self, cluster: &mut Cluster) {
        let process = Path::new("/proc").join(cluster.process(0).id().to_string());
        let Ok(status) = fs::read_to_string(process.join("status")) else { return };
        let memory = status.split_whitespace().skip_while(|&word| word != "RssAnon:").nth(1);
        let memory = memory.and_then(|text| text.parse().ok()).expect("a number");
        let count = |name| fs::read_dir(process.join(name)).expect("it runs").count() as u64;
        let sample = [memory, count("fd"), count("task"), bytes(&cluster.data_directory(0)) / 1024];
        let shown: Vec<_> =
            sample.iter().zip(RESOURCES).map(|(it, name)| format!("{it} {name}")).collect();
        println!("{} rounds; m0 has {}", self.rounds.len(), shown.join(", "));
        self.samples.push(sample);
    }

    /// Prints the times, which depend on the machine's load. Fails if a resource leaks.
    pub(super) fn judge(&self, plan: &Plan) {
        println!(
            "fault               rounds  pause p50, max (ms)  over 2 timeouts  recovery p50, max (ms)  failed puts  watches"
        );
        for fault in &plan.faults {
            let rounds = || self.rounds.iter().filter(|round| round.fault == *fault);
            let times = |of: fn(&Round) -> Duration| {
                let times: Vec<u64> = rounds().map(|round| of(round).as_millis() as u64).collect();
                format!("{}, {}", median(times.clone()), times.iter().max().unwrap_or(&0))
            };
            println!(
                "{fault:<20}{:>6}{:>21}{:>17}{:>24}{:>13}{:>9}",
                rounds().count(),
                times(|round| round.pause),
                rounds().filter(|round| round.pause > plan.election_timeout * 2).count(),
                times(|round| round.recovery),
                rounds().map(|round| round.failed.len()).sum::<usize>(),
                rounds().map(|round| round.failed_watches).sum::<usize>(),
            );
            let errors: BTreeSet<_> = rounds().flat_map(|round| &round.failed).collect();
            errors.iter().for_each(|error| println!("    {error}"));
        }
        if plan.duration.is_none() || self.samples.len() < SAMPLES_MIN {
            return;
        }
        let quarters: Vec<_> = self.samples.rchunks(self.samples.len() / 4).collect();
        for (resource, name) in RESOURCES.iter().enumerate() {
            let [early, late] = [2, 0]
                .map(|it| median(quarters[it].iter().map(|sample| sample[resource]).collect()));
            println!("{name}: {early} in the second quarter, {late} in the last");
            assert!(late as f64 <= early as f64 * GROWTH_MAX, "it grows");
        }
    }
}

fn median(mut numbers: Vec<u64>) -> u64 {
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied().unwrap_or_default()
}

fn bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| bytes(&entry.path())).sum(),
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}
