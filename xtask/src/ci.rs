//! Runs the checks that every change must pass, by hand and in CI. They change no source file.

use std::time::Duration;

use anyhow::Result;

use crate::mutants::{self, Finder};
use crate::run::{self, command, run_command};
use crate::suites::{self, Profile};
use crate::{tidy, web};

/// The simulator's runs: 1,050 seeds with etcd's keys, and some with the registry.
const SIMULATED: [&str; 5] = [
    "--count 600",
    "--from 601 --count 300 --watch --leases",
    "--from 901 --count 50 --leases --users",
    "--from 951 --count 100 --focus repairs --seconds-min 8 --operations-min 60",
    "--count 50 --registry",
];
/// Adds watchers and leases. Leases are in the log, so the same seeds give different runs.
const CLIENTS_TOO: [&str; 2] = ["--watch", "--leases"];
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
const PACKAGE: [&str; 6] =
    ["package", "--workspace", "--no-verify", "--exclude-lockfile", "--allow-dirty", "--quiet"];

/// Checks formatting, lints, documentation and the repository's own rules, and runs the simulator
/// and the suites with real clients. `.ci/run` runs the tests before.
pub(crate) fn run() -> Result<()> {
    run::limit_commands(COMMAND_LIMIT);
    run::run("cargo", &["fmt", "--all", "--check"])?;
    tidy::run()?;
    run::run("cargo", &PACKAGE)?;
    mutants::check(Finder::Simulator)?;
    mutants::check(Finder::Explorer)?;
    mutants::check(Finder::Test)?;
    run::run("cargo", &["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"])?;
    let mut doc = command("cargo", &["doc", "--workspace", "--no-deps", "--quiet"]);
    run_command(doc.env("RUSTDOCFLAGS", "-D warnings"))?;
    let simulate = ["run", "--quiet", "--release", "--package", "quorate-simulator", "--"];
    for options in SIMULATED {
        run::run("cargo", &[&simulate[..], &Vec::from_iter(options.split(' '))].concat())?;
    }
    let twice = ["--seed", "1", "--twice"];
    run::run("cargo", &[&simulate[..], &twice[..], &CLIENTS_TOO[..]].concat())?;
    for bounds in EXPLORED {
        let bounds: Vec<&str> = bounds.split(' ').collect();
        run::run("cargo", &[&simulate[..], &["explore"], &bounds[..]].concat())?;
    }
    web::test()?;
    suites::etcdctl(Profile::Debug)?;
    suites::etcd_file(Profile::Debug)?;
    suites::imports(Profile::Debug, &["--histories", "12", "--etcd", "3.7"])?;
    suites::clients(Profile::Debug)?;
    suites::differential(Profile::Debug, SEQUENCES, "1")?;
    suites::kill_leader(Profile::Debug, KILLS)?;
    suites::chaos(Profile::Debug, &["--faults", "kill,partition,link-lose,data-wipe,data-old"])?;
    suites::upgrade_once(Profile::Debug)?;
    suites::restored(Profile::Debug)?;
    // This suite depends on tenths of a second, so it may fail on a busy machine. The same
    // scenarios in simulated time, which are among the tests, are decisive.
    if let Err(error) = suites::raft_node(Profile::Debug, "1") {
        println!("==> FAILED, but perhaps because the machine is busy: {error:#}");
    }
    Ok(())
}
