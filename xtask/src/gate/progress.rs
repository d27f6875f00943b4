//! Lets `--full` continue where it stopped. A step is *outdated* unless it has passed on the
//! present sources.

use anyhow::{Result, ensure};

use super::record::{Pass, Record};
use super::sources::Sources;
use super::steps::{Reads, STEPS, Step};
use super::{Outcome, Verdict};

/// Variables with these prefixes can choose other programs, lints or cases, or make tests accept any answer.
const OVERRIDES: [&str; 11] = [
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_PROFILE_",
    "CASE",
    "CLIPPY_",
    "PROPTEST_",
    "QUORATE_",
    "RECORD",
    "RUSTFLAGS",
    "SEEDS",
    "TRANSCRIPT_CLIENT",
    "UPDATE_GOLDENFILES",
];
const HARMLESS: [&str; 2] = ["QUORATE_CACHE", "QUORATE_TEST_CONSUL"];

/// Records the results of a run.
pub(super) struct Progress {
    /// The steps run the code of `xtask` from this moment, so later sources must not get their pass.
    at_start: Sources,
}

impl Progress {
    /// Returns `None` if the environment makes the results unfit for the record.
    pub(super) fn begin() -> Result<Option<Self>> {
        for (name, _) in std::env::vars_os() {
            let name = name.to_string_lossy();
            if OVERRIDES.iter().any(|prefix| name.starts_with(prefix))
                && !HARMLESS.contains(&&*name)
            {
                println!(
                    "this run records nothing, because {name} is set and may change the tests"
                );
                return Ok(None);
            }
        }
        Ok(Some(Self { at_start: Sources::read()? }))
    }

    /// Call it after each step, so that an interrupted run keeps its results.
    pub(super) fn record(&self, outcome: &Outcome) -> Result<()> {
        let Outcome { step, duration, .. } = outcome;
        if step.reads == Reads::Internet {
            return Ok(());
        }
        if outcome.verdict() == Verdict::Failed {
            // A rare failure outweighs an earlier pass on the same sources.
            return Record::of_repository().set(step.name, None);
        }
        let hash = self.at_start.hash(step);
        ensure!(outcome.verdict() == Verdict::Passed, "a part of the step did not run");
        ensure!(Sources::read()?.hash(step) == hash, "its sources have changed during this run");
        Record::of_repository().set(step.name, Some(Pass { hash, seconds: duration.as_secs() }))
    }
}

/// Returns the steps that are outdated.
pub(super) fn skip_passed(mut steps: Vec<&'static Step>) -> Result<Vec<&'static Step>> {
    let passes = Record::of_repository().read()?;
    let sources = Sources::read()?;
    let selected = steps.len();
    steps.retain(|step| passes.get(step.name).is_none_or(|pass| pass.hash != sources.hash(step)));
    println!("{} of {selected} steps have passed on these sources", selected - steps.len());
    Ok(steps)
}

/// Lists the outdated steps, and fails if there is one.
pub(super) fn report_outdated() -> Result<()> {
    let passes = Record::of_repository().read()?;
    let outdated =
        skip_passed(STEPS.iter().filter(|step| step.reads != Reads::Internet).collect())?;
    for Step { name, .. } in &outdated {
        match passes.get(*name) {
            Some(pass) => println!("{name:<18} took {} s on other sources", pass.seconds),
            None => println!("{name:<18} has no recorded pass"),
        }
    }
    ensure!(outdated.is_empty(), "some steps are outdated: run `.ci/run --full`");
    Ok(())
}
