//! Long runs in numbered batches. A record says how many batches have passed on which code, so a run
//! continues where the last one stopped. When the code changes, the count begins again.

use std::collections::{BTreeSet, VecDeque};
use std::io::Read as _;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use sha2::{Digest, Sha256};

use crate::files::{self, code_lines};
use crate::program::Profile::Checked;
use crate::run::{self, cargo_command, root};
use crate::{seeds, workspace};

const SEEDS_PER_BATCH: u64 = 250;
/// A seed of SQL takes several times as long.
const SQL_SEEDS_PER_BATCH: u64 = 50;
/// A run goes round these first batches once, from any of them.
const ROUND: u64 = 400;
/// The options of the store's simulator, batch by batch in turn.
const MIXTURES: [&str; 4] = ["--watch --leases", "", "--watch --leases --focus repairs", "--watch"];
/// What decides the behaviour of a dependency. `postgres` has the tables that the SQL crates embed.
const LIBRARY_PARTS: [&str; 5] = ["Cargo.toml", "build.rs", "postgres/", "proto/", "src/"];

struct Run {
    name: &'static str,
    /// What its output counts.
    unit: &'static str,
    /// The count that a release needs.
    goal: u64,
    /// The crates that it runs. Their dependencies are tested too.
    crates: &'static [&'static str],
    /// Prepares the batch with this number.
    batch: fn(&Self, u64) -> Command,
    cores: Cores,
}

/// How many cores one batch keeps busy.
enum Cores {
    One,
    All,
}

const RUNS: [Run; 5] = [
    Run {
        name: "store-seeds",
        unit: "seeds,",
        goal: 100_000,
        crates: &["simulator"],
        batch: |_, number| {
            let mixture = MIXTURES[number as usize % MIXTURES.len()];
            simulate("quorate-simulate", number, mixture)
        },
        cores: Cores::One,
    },
    Run {
        name: "range-seeds",
        unit: "seeds,",
        goal: 30_000,
        crates: &["range-simulator"],
        batch: |_, number| simulate("quorate-simulate-ranges", number, ""),
        cores: Cores::One,
    },
    Run {
        name: "sql-seeds",
        unit: "seeds,",
        goal: 3_000,
        crates: &["sql-simulator"],
        batch: |_, number| {
            let mut cargo = seeds::sql_command(Checked, seeds_of(number, SQL_SEEDS_PER_BATCH));
            cargo.arg("--show-output");
            cargo
        },
        cores: Cores::All,
    },
    Run {
        name: "crash-images",
        unit: "images:",
        goal: 1_000_000,
        crates: &["wal", "store"],
        batch: |run, number| run.test("--test *", "--ignored crash_images_of", number),
        cores: Cores::All,
    },
    Run {
        name: "fuzz",
        unit: "inputs:",
        goal: 100_000_000,
        crates: FUZZED,
        batch: |run, number| {
            let targets = "--lib --test types --test functions --test plan --test exec \
                           --test scram --test fuzz --test mesh --test sql_crates --test store_crates";
            run.test(targets, "--include-ignored fuzz_", number)
        },
        cores: Cores::All,
    },
];

const FUZZED: &[&str] = &[
    "wal",
    "store",
    "range-engine",
    "range-host",
    "range-cluster",
    "range-mvcc",
    "range-node",
    "sql-types",
    "sql-parser",
    "sql-functions",
    "sql-search",
    "sql-bind",
    "sql-exec",
    "sql-store",
    "sql-session",
    "sql-scram",
    "sql-wire",
    "sql-client",
    "sql-import",
    "sql-node",
    "sql-backup",
    "sql-replication",
    "sql-crates",
    "store-crates",
    "archive",
    "process",
    "registry",
    "store-machine",
    "net",
    "store-group",
    "store-service",
    "api",
    "consul-catalog",
    "consul-login",
    "consul",
    "consul-mesh",
    "consul-xds",
    "consul-proxy",
    "consul-client",
    "consul-cli",
    "consul-agent",
    "etcd-client",
    "certificates",
    "consul-authority",
    "store-member",
    "server",
];

/// The files from which Cargo builds the library in this folder.
fn library_files(folder: &str) -> Result<Vec<String>> {
    let mut paths = files::tracked(folder)?;
    paths.retain(|path| LIBRARY_PARTS.iter().any(|part| path[folder.len()..].starts_with(part)));
    Ok(paths)
}

fn seeds_of(batch: u64, seeds_per_batch: u64) -> Range<u64> {
    let first = batch * seeds_per_batch + 1;
    first..first + seeds_per_batch
}

fn simulate(simulator: &str, batch: u64, options: &str) -> Command {
    let first = seeds_of(batch, SEEDS_PER_BATCH).start;
    cargo_command(&format!(
        "run --quiet --profile checked --bin {simulator} -- \
         --from {first} --count {SEEDS_PER_BATCH} --threads 1 {options}"
    ))
}

/// What has passed on one state of the code.
#[derive(Debug, Default, PartialEq, Eq)]
struct Progress {
    /// The batch with which this code began.
    first: u64,
    batches: u64,
    count: u64,
}

impl Progress {
    /// Changed code begins at the batch where the old code stopped. A fix thus meets its failure
    /// first, and then the inputs that have never run.
    fn parse(record: &str, code: &str) -> Option<Self> {
        let value = |name| record.lines().find_map(|line| line.strip_prefix(name));
        let (batches, count) = (value("batches ")?.parse().ok()?, value("passed ")?.parse().ok()?);
        let old = Self { first: value("first ")?.parse().ok()?, batches, count };
        let new = Self { first: old.next_batch() % ROUND, ..Self::default() };
        Some(if value("code ")? == code { old } else { new })
    }

    fn next_batch(&self) -> u64 {
        if self.batches < ROUND { (self.first + self.batches) % ROUND } else { self.batches }
    }

    fn record(&self, code: &str) -> String {
        let Self { first, batches, count } = self;
        format!("code {code}\nfirst {first}\nbatches {batches}\npassed {count}\n")
    }
}

impl Run {
    /// Cargo's options for its crates.
    fn packages(&self) -> String {
        String::from_iter(self.crates.iter().map(|name| format!(" --package=quorate-{name}")))
    }

    fn test(&self, targets: &str, filter: &str, batch: u64) -> Command {
        let packages = self.packages();
        let mut cargo = cargo_command(&format!(
            "test --quiet --profile checked {packages} {targets} -- --nocapture {filter}"
        ));
        cargo.env("QUORATE_SEED", batch.to_string()).env("QUORATE_INPUTS", "1000000");
        cargo
    }

    fn batches_at_once(&self, missing: u64) -> usize {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        match self.cores {
            // One seed can take longer than the rest of its batch, so other batches fill the cores.
            Cores::One => (2 * cores).min(missing.div_ceil(SEEDS_PER_BATCH) as usize),
            Cores::All => 1,
        }
    }

    /// A hash of the sources that it runs, of the profiles, and of the versions of other crates.
    fn code(&self) -> Result<String> {
        let tree = format!("tree --edges normal,dev --prefix none{}", self.packages());
        let tree = run::output("cargo", &Vec::from_iter(tree.split(' ')))?;
        // The rest of a line has the path of the repository.
        let versions =
            BTreeSet::from_iter(tree.lines().map(|line| Vec::from_iter(line.split(' ').take(2))));
        let manifest = files::read("Cargo.toml")?;
        let (_, profiles) = manifest.split_once("[profile.").context("there is no profile")?;
        let mut hash = Sha256::new_with_prefix(format!("{versions:?}"));
        profiles.lines().filter(|line| !line.starts_with('#')).for_each(|line| hash.update(line));

        let mut paths = BTreeSet::new();
        for package in workspace::packages()? {
            if self.crates.iter().any(|name| package.name == format!("quorate-{name}")) {
                paths.extend(files::tracked(&package.folder)?);
            } else if versions.iter().any(|words| words[0] == package.name) {
                paths.extend(library_files(&package.folder)?);
            }
        }
        for path in paths.iter().filter(|path| !path.ends_with(".md") && !path.ends_with(".patch"))
        {
            let source = std::fs::read(root().join(path)).with_context(|| path.clone())?;
            code_lines(&String::from_utf8_lossy(&source)).for_each(|line| hash.update(line));
        }
        Ok(String::from_iter(hash.finalize()[..8].iter().map(|byte| format!("{byte:02x}"))))
    }

    fn record(&self) -> PathBuf {
        root().join(format!("xtask/passed/{}.txt", self.name))
    }

    fn progress(&self, code: &str) -> Progress {
        let record = std::fs::read_to_string(self.record()).unwrap_or_default();
        Progress::parse(&record, code).unwrap_or_default()
    }
}

/// A batch in progress. Dropping it ends its process.
struct Batch {
    command: Command,
    process: Child,
    code: String,
}

impl Batch {
    fn start(mut command: Command, code: &str) -> Result<Self> {
        let process = command.stdout(Stdio::piped()).spawn().context("cannot run cargo")?;
        Ok(Self { command, process, code: code.to_owned() })
    }

    /// Waits for the end, and returns how many items have passed.
    fn finish(mut self, unit: &str) -> Result<u64> {
        let mut bytes = Vec::new();
        self.process.stdout.take().expect("it is piped").read_to_end(&mut bytes)?;
        let (status, text) = (self.process.wait()?, String::from_utf8_lossy(&bytes));
        let counted =
            |line: &str| line.split_once(unit)?.0.trim_matches([' ', '.']).parse::<u64>().ok();
        let passed: u64 = text.lines().filter_map(counted).sum();
        ensure!(status.success() && passed > 0, "{text}\nto repeat this batch: {:?}", self.command);
        text.lines().filter(|line| counted(line).is_some()).for_each(|line| println!("{line}"));
        Ok(passed)
    }
}

impl Drop for Batch {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Lists the runs that have not reached their goal on the present code, and fails if there is one.
pub(crate) fn report_outdated() -> Result<()> {
    run::all(RUNS.iter().map(|run @ Run { name, goal, .. }| {
        let Progress { count, .. } = run.progress(&run.code()?);
        ensure!(count >= *goal, "{count} of {goal} have passed: run `cargo xtask long {name}`");
        Ok(())
    }))
}

/// Runs batches until `goal` items have passed on the present code.
pub(crate) fn run(name: &str, goal: Option<&str>) -> Result<()> {
    let Some(run) = RUNS.iter().find(|run| run.name == name) else {
        bail!("there is no run `{name}`: choose {}", RUNS.map(|run| run.name).join(", "));
    };
    let goal = goal.map_or(Ok(run.goal), str::parse).context("--until needs a number")?;
    let mut running = VecDeque::<Batch>::new();
    loop {
        let code = run.code()?;
        let mut progress = run.progress(&code);
        println!("==> {name}: {} have passed on this code", progress.count);
        if progress.count >= goal {
            return Ok(());
        }
        running.retain(|batch| batch.code == code);
        while running.len() < run.batches_at_once(goal - progress.count) {
            let ahead = Progress { batches: progress.batches + running.len() as u64, ..progress };
            running.push_back(Batch::start((run.batch)(run, ahead.next_batch()), &code)?);
        }
        // In order, so that the record has no gaps.
        let passed = running.pop_front().expect("one was started").finish(run.unit)?;
        progress.batches += 1;
        progress.count += passed;
        std::fs::write(run.record(), progress.record(&code))?;
    }
}

#[test]
fn progress_counts_only_for_the_same_code() {
    let progress = Progress { first: 1, batches: 2, count: 500 };
    let anew = Progress { first: 3, batches: 0, count: 0 };
    assert_eq!(Progress::parse(&progress.record("ab"), "ac"), Some(anew));
    assert_eq!(Progress::parse(&progress.record("ab"), "ab"), Some(progress));
}

#[test]
fn no_batch_counts_twice() {
    let next = |batches| Progress { first: 63, batches, count: 0 }.next_batch();
    let mut batches: Vec<u64> = (0..ROUND + 9).map(next).collect();
    batches.sort_unstable();
    assert!(batches.into_iter().eq(0..ROUND + 9));
}

#[test]
fn the_tables_of_a_dependency_count_but_not_its_tests() {
    let paths = library_files("crates/sql-functions/").unwrap();
    assert!(paths.iter().any(|path| path.ends_with("postgres/signatures.txt")));
    assert!(!paths.iter().any(|path| path.starts_with("crates/sql-functions/tests/")));
}
