//! Lets `--full` continue where it stopped. A step is *outdated* unless it has passed on the
//! present sources.

use anyhow::{Result, ensure};

use super::Outcome;
use super::record::{Pass, Record};
use super::sources::Sources;
use super::steps::{STEPS, Step};

/// Which results a run records. The gate alone has no slow step, and so changes no file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    OfSlowSteps,
    OfAllSteps,
}

impl Progress {
    /// Runs a step, and records its result at once, so that an interrupted run keeps it.
    pub(super) fn track(self, step: &Step, run: impl FnOnce() -> Outcome) -> Outcome {
        if self == Self::OfSlowSteps && step.scope.is_in_gate() {
            return run();
        }
        let hash_before = Sources::read().map(|sources| sources.hash(step));
        let mut outcome = run();
        if let Err(error) = hash_before.and_then(|hash| record(&outcome, hash)) {
            outcome.transcript.warnings.push(format!("not recorded: {error:#}"));
        }
        outcome
    }
}

fn record(outcome: &Outcome, hash: String) -> Result<()> {
    let Outcome { step, duration, result, transcript } = outcome;
    if result.is_err() {
        // A rare failure outweighs an earlier pass on the same sources.
        return Record::of_repository().set(step.name, None);
    }
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy();
        ensure!(!changes_tests(&name), "{name} may have changed what the step tests");
    }
    ensure!(transcript.warnings.is_empty(), "a part of the step did not run");
    ensure!(Sources::read()?.hash(step) == hash, "the sources changed while the step ran");
    Record::of_repository().set(step.name, Some(Pass { hash, seconds: duration.as_secs() }))
}

/// Whether a variable can choose another program or fewer cases, or makes tests accept any answer.
fn changes_tests(variable: &str) -> bool {
    match variable {
        "QUORATE_CACHE" | "QUORATE_TEST_CONSUL" => false,
        "CASE" | "RECORD" | "SEEDS" | "UPDATE_GOLDENFILES" => true,
        _ => variable.starts_with("QUORATE_"),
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
    let outdated = skip_passed(STEPS.iter().collect())?;
    for Step { name, .. } in &outdated {
        match passes.get(*name) {
            Some(pass) => println!("{name:<18} took {} s on other sources", pass.seconds),
            None => println!("{name:<18} has no recorded pass"),
        }
    }
    ensure!(outdated.is_empty(), "some steps are outdated: run `.ci/run --full`");
    Ok(())
}
