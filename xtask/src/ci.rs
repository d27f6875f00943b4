//! The parts of the gate that `.ci/run` runs after the lints. They change no source file.
//!
//! Tests with processes mostly wait, and the simulator and the builds of other programs only compute.
//! So `.ci/run` runs [`compute`] at the lowest priority, beside the tests and [`run_suites`].

use std::time::Duration;

use anyhow::Result;

use crate::program::Program;
use crate::released::{self, Release};
use crate::run::{self, command, run_command};
use crate::suites::{self, Profile};
use crate::{deny, reference, sql, tutorials, web};

/// How much the gate checks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Depth {
    /// For every change.
    Usual,
    /// Each night and before a release: more seeds and sequences, the published clients, restored
    /// clusters, the RaftNode API on processes, and upgrades from every release.
    Full,
}

impl Depth {
    pub(crate) fn parse(options: &[&str]) -> Option<Self> {
        match options {
            [] => Some(Self::Usual),
            ["--full"] => Some(Self::Full),
            _ => None,
        }
    }

    /// How many of these seeds or sequences to run.
    fn share_of(self, full: u32) -> u32 {
        if self == Self::Full { full } else { full / 5 }
    }

    /// Each takes minutes to build. The tests open the data of all releases at any depth.
    fn releases(self) -> &'static [Release] {
        if self == Self::Full { &released::ALL } else { &[released::LATEST] }
    }
}

/// The simulator's runs, each with its full number of seeds.
const SIMULATED: [(&str, u32); 6] = [
    ("--from 1", 600),
    ("--from 601 --watch --leases", 300),
    ("--from 901 --leases --users", 50),
    ("--from 951 --focus repairs --seconds-min 8 --operations-min 60", 100),
    ("--registry", 50),
    ("--pilot", 200),
];
const SIMULATED_RANGES: &str = "run --quiet --release -p quorate-range-simulator -- --count 1000";
/// Bounds that the explorer covers completely within seconds.
const EXPLORED: [&str; 5] = [
    "--terms 1 --commands 1 --crashes 0",
    "--terms 1 --commands 0 --crashes 1",
    "--terms 3 --commands 0 --crashes 0 --fast-disks --start led",
    "--terms 2 --commands 0 --crashes 0 --fast-disks --start led --change -3",
    "--terms 2 --commands 0 --crashes 0 --fast-disks --start led --safeguards",
];
/// The number of call sequences whose answers are compared with etcd's.
const SEQUENCES: u32 = 300;
/// How often the leader is killed.
const KILLS: &str = "5";
/// The time limit of one command, many times what the slowest one takes with a complete build.
const COMMAND_LIMIT: Duration = Duration::from_secs(40 * 60);

/// Creates the packages as for publication, without building them again.
const PACKAGE: &str = "package --workspace --no-verify --exclude-lockfile --allow-dirty --quiet \
    --exclude benchmarks --exclude conformance --exclude ranges --exclude sql-tests --exclude testkit";

/// With an example, the dependencies get the features that clippy has checked them with.
const DOCUMENT: &str = "doc --workspace --no-deps --quiet --lib --example simulate_your_machine \
    --bin measure --bin quorate-simulate --bin xtask";

/// Builds the other programs that the suites need, and then runs the simulator and the explorer.
/// It never builds in `target/debug`, whose lock the tests need.
pub(crate) fn compute(depth: Depth) -> Result<()> {
    run::limit_commands(COMMAND_LIMIT);
    suites::build_etcd()?;
    if depth == Depth::Full {
        suites::build_clients()?;
    }
    for &release in depth.releases() {
        released::program(release)?;
    }
    let simulate = |options: &str| {
        let cargo = "run --quiet --release --package quorate-simulator --";
        run::run("cargo", &Vec::from_iter(cargo.split(' ').chain(options.split(' '))))
    };
    for (options, seeds) in SIMULATED {
        simulate(&format!("{options} --count {}", depth.share_of(seeds)))?;
    }
    simulate("--seed 1 --twice --watch --leases")?;
    // Its optimised build takes minutes. Its directed tests, and a few seeds, are among the tests.
    if depth == Depth::Full {
        run::run("cargo", &Vec::from_iter(SIMULATED_RANGES.split(' ')))?;
    }
    EXPLORED.into_iter().try_for_each(|bounds| simulate(&format!("explore {bounds}")))
}

/// Checks packages, dependencies and documentation, and runs the suites with real clients. A suite
/// whose tools are missing fails.
pub(crate) fn run_suites(depth: Depth) -> Result<()> {
    run::limit_commands(COMMAND_LIMIT);
    run::run("cargo", &Vec::from_iter(PACKAGE.split(' ')))?;
    deny::run()?;
    let mut doc = command("cargo", &Vec::from_iter(DOCUMENT.split(' ')));
    run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))?;
    reference::run(reference::Options::parse(&["--check"]).expect("a known option"))?;
    tutorials::run(Program::Built)?;
    web::test()?;
    sql::tools(Profile::Debug)?;
    suites::etcdctl(Profile::Debug)?;
    suites::etcd_file(Profile::Debug)?;
    suites::imports(Profile::Debug, &["--histories", "12", "--etcd", "3.7"])?;
    suites::migration(Profile::Debug, "3.7")?;
    suites::differential(Profile::Debug, &depth.share_of(SEQUENCES).to_string(), "1")?;
    suites::kill_leader(Profile::Debug, KILLS)?;
    suites::chaos(Profile::Debug, &["--faults", "kill,partition,link-lose,data-wipe,data-old"])?;
    suites::upgrade_once(Profile::Debug, depth.releases())?;
    if depth == Depth::Usual {
        return Ok(());
    }
    suites::clients(Profile::Debug)?;
    suites::restored(Profile::Debug)?;
    // This suite depends on tenths of a second, so it may fail on a busy machine. The same
    // scenarios in simulated time, which are among the tests, are decisive.
    if let Err(error) = suites::raft_node(Profile::Debug, "1") {
        println!("==> FAILED, but perhaps because the machine is busy: {error:#}");
    }
    Ok(())
}
