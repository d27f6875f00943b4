//! Runs the three simulators, and the explorer.

use std::ops::Range;
use std::process::Command;

use anyhow::Result;

use crate::program::{self, Profile, test_command};
use crate::run::{self, run_command};

/// The workloads of the store's simulator, each with its number of seeds in one round.
const WORKLOADS: [(&str, u32); 10] = [
    ("--from 1", 12),
    ("--from 601 --watch --leases", 6),
    ("--from 901 --leases --users", 1),
    ("--from 951 --focus repairs --seconds-min 8 --operations-min 60", 2),
    ("--focus restores --seconds-min 2 --operations-min 20", 2),
    ("--focus queues --seconds-min 8 --operations-min 100", 2),
    ("--registry", 1),
    ("--pilot", 4),
    ("--founding --from 41", 20),
    ("--copies --from 11", 10),
];

/// Bounds that the explorer covers completely within seconds.
const EXPLORED: [&str; 30] = [
    "--terms 1 --commands 1 --crashes 0",
    "--terms 1 --commands 0 --crashes 1",
    "--terms 3 --commands 0 --crashes 0 --fast-disks --start led",
    "--terms 2 --commands 0 --crashes 0 --fast-disks --start led --change -3",
    "--terms 2 --commands 0 --crashes 0 --fast-disks --start led --safeguards",
    "--copies 1 --terms 1 --commands 1 --crashes 1 --voters 2",
    "--copies 2 --terms 1 --commands 0 --crashes 0 --fast-disks",
    "--copies 1 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --change -1",
    "--copies 1 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --change -3",
    "--copies 1 --terms 1 --commands 0 --crashes 0 --fast-disks --start led --voters 2 --change L3 --change P3",
    "--copies 1 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --skip-unstarted --change -3",
    "--copies 1 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --skip-unstarted --voters 2 --learners 1 --change P3",
    "--reads 1 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --transfers 1",
    "--reads 1 --terms 2 --commands 0 --crashes 1 --start led --voters 2",
    "--reads 1 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --voters 2 --change +3",
    "--reads 1 --terms 1 --commands 0 --crashes 0 --fast-disks --start led --voters 2 --change -1,+3",
    "--reads 2 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --voters 2",
    "--compactions 1 --terms 2 --commands 1 --crashes 0 --fast-disks --start led",
    "--compactions 2 --terms 1 --commands 2 --crashes 0 --fast-disks --start led",
    "--compactions 1 --terms 1 --commands 1 --crashes 1 --start led",
    "--compactions 1 --terms 2 --commands 0 --crashes 0 --fast-disks --start led --change -3",
    "--compactions 1 --terms 1 --commands 0 --crashes 1 --crash-only 3 --start led --voters 2 --change +3",
    "--compactions 1 --copies 1 --terms 1 --commands 0 --crashes 0 --fast-disks --start led --voters 2 --change L3",
    "--forwards --terms 2 --commands 1 --crashes 0 --fast-disks --start led",
    "--forwards --terms 2 --commands 1 --crashes 1 --start led --voters 2",
    "--forwards --terms 1 --commands 2 --crashes 0 --fast-disks --start led --overload",
    "--forwards --terms 2 --commands 1 --crashes 0 --fast-disks --start led --voters 2 --safeguards --transfers 1",
    "--forwards --terms 2 --commands 0 --crashes 0 --fast-disks --start led --change -1",
    "--forwards --compactions 1 --terms 1 --commands 0 --crashes 0 --fast-disks --start led --voters 2 --change -1,+3",
    "--forwards --compactions 1 --reads 1 --terms 1 --commands 1 --crashes 0 --fast-disks --start led",
];

pub(crate) fn store(profile: Profile, rounds: u32) -> Result<()> {
    let runs = WORKLOADS.map(|(options, seeds)| format!("{options} --count {}", seeds * rounds));
    let twice = ["--seed 1 --twice --watch --leases".to_owned()];
    simulate(profile, "quorate-simulate", &[&runs[..], &twice].concat())
}

pub(crate) fn explore() -> Result<()> {
    let runs = EXPLORED.map(|bounds| format!("explore {bounds}"));
    simulate(Profile::Checked, "quorate-simulate", &runs)
}

pub(crate) fn ranges(profile: Profile, count: u32) -> Result<()> {
    simulate(profile, "quorate-simulate-ranges", &[format!("--count {count}")])
}

/// Lets thousands of simulated ranges split, elect and move at once.
pub(crate) fn many_ranges() -> Result<()> {
    let mut cargo = test_command(Profile::Checked, "quorate-range-simulator");
    run_command(cargo.args(["--tests", "--", "--ignored", "storms::"]))
}

pub(crate) fn sql(profile: Profile, count: u64) -> Result<()> {
    run_command(&mut sql_command(profile, 0..count))
}

/// Further arguments go to the test program.
pub(crate) fn sql_command(profile: Profile, seeds: Range<u64>) -> Command {
    let mut cargo = test_command(profile, "quorate-sql-simulator");
    // `--lib` would also build the package `features`, and so the whole program.
    cargo.args(["--tests", "--", "--ignored", "::seeds::seeds_pass"]);
    cargo.env("SEEDS", format!("{seeds:?}"));
    cargo
}

fn simulate(profile: Profile, simulator: &str, runs: &[String]) -> Result<()> {
    let program = program::build(profile, simulator)?;
    let program = program.to_string_lossy();
    run::all(runs.iter().map(|options| run::run(&program, &Vec::from_iter(options.split(' ')))))
}
