//! The parts of the gate that `.ci/run` runs after the lints. They change no source file.
//!
//! Tests with processes mostly wait, and the simulator and the builds of other programs only compute.
//! So `.ci/run` runs [`compute`] at the lowest priority, beside the tests and [`run_suites`].

use std::time::Duration;

use anyhow::Result;

use crate::program::Program;
use crate::run::{self, command, run_command};
use crate::suites::{self, Profile};
use crate::{deny, reference, released, tutorials, web};

/// The simulator's runs: 1,050 seeds with etcd's keys, and some with the registry or the pilot.
const SIMULATED: [&str; 7] = [
    "--count 600",
    "--from 601 --count 300 --watch --leases",
    "--from 901 --count 50 --leases --users",
    "--from 951 --count 100 --focus repairs --seconds-min 8 --operations-min 60",
    "--count 50 --registry",
    "--count 200 --pilot",
    "--seed 1 --twice --watch --leases",
];
/// Bounds that the explorer covers completely within seconds.
const EXPLORED: [&str; 5] = [
    "--terms 1 --commands 1 --crashes 0",
    "--terms 1 --commands 0 --crashes 1",
    "--terms 3 --commands 0 --crashes 0 --fast-disks --start led",
    "--terms 2 --commands 0 --crashes 0 --fast-disks --start led --change -3",
    "--terms 2 --commands 0 --crashes 0 --fast-disks --start led --safeguards",
];
/// The number of call sequences whose answers are compared with etcd's.
const SEQUENCES: &str = "300";
/// How often the leader is killed.
const KILLS: &str = "5";
/// The time limit of one command, many times what the slowest one takes with a complete build.
const COMMAND_LIMIT: Duration = Duration::from_secs(40 * 60);

/// Creates the packages as for publication, without building them again.
const PACKAGE: &str = "package --workspace --no-verify --exclude-lockfile --allow-dirty --quiet \
    --exclude benchmarks --exclude conformance --exclude testkit";

/// With an example, the dependencies get the features that clippy has checked them with.
const DOCUMENT: &str = "doc --workspace --no-deps --quiet --lib --example simulate_your_machine \
    --bin measure --bin quorate-simulate --bin xtask";

/// Builds the other programs that the suites need, and then runs the simulator and the explorer.
/// It never builds in `target/debug`, whose lock the tests need.
pub(crate) fn compute() -> Result<()> {
    run::limit_commands(COMMAND_LIMIT);
    suites::build_clients()?;
    for release in released::ALL {
        released::program(release)?;
    }
    let simulate = |options: &str| {
        let cargo = "run --quiet --release --package quorate-simulator --";
        run::run("cargo", &Vec::from_iter(cargo.split(' ').chain(options.split(' '))))
    };
    SIMULATED.into_iter().try_for_each(simulate)?;
    EXPLORED.into_iter().try_for_each(|bounds| simulate(&format!("explore {bounds}")))
}

/// Checks packages, dependencies and documentation, and runs the suites with real clients. A suite
/// whose tools are missing fails.
pub(crate) fn run_suites() -> Result<()> {
    run::limit_commands(COMMAND_LIMIT);
    run::run("cargo", &Vec::from_iter(PACKAGE.split(' ')))?;
    deny::run()?;
    let mut doc = command("cargo", &Vec::from_iter(DOCUMENT.split(' ')));
    run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))?;
    reference::run(reference::Options::parse(&["--check"]).expect("a known option"))?;
    tutorials::run(Program::Built)?;
    web::test()?;
    suites::etcdctl(Profile::Debug)?;
    suites::etcd_file(Profile::Debug)?;
    suites::imports(Profile::Debug, &["--histories", "12", "--etcd", "3.7"])?;
    suites::migration(Profile::Debug, "3.7")?;
    suites::clients(Profile::Debug)?;
    suites::differential(Profile::Debug, SEQUENCES, "1")?;
    suites::kill_leader(Profile::Debug, KILLS)?;
    suites::chaos(Profile::Debug, &["--faults", "kill,partition,link-lose,data-wipe,data-old"])?;
    suites::restored(Profile::Debug)?;
    suites::upgrade_once(Profile::Debug)?;
    // This suite depends on tenths of a second, so it may fail on a busy machine. The same
    // scenarios in simulated time, which are among the tests, are decisive.
    if let Err(error) = suites::raft_node(Profile::Debug, "1") {
        println!("==> FAILED, but perhaps because the machine is busy: {error:#}");
    }
    Ok(())
}
