//! `cargo xtask costs`: a ratchet on what one operation costs. See `docs/internals/costs.md`.
//!
//! This program is the *driver*. [`rig`] runs real servers on a clock that only the driver advances,
//! [`loads`] are their clients, and [`measure`] takes the samples. [`ratchet`] compares the counts
//! with the [`record`].

#[path = "../inside/board.rs"]
mod board;
mod case;
mod counts;
mod loads;
mod measure;
mod options;
mod profile;
mod ratchet;
mod record;
mod rig;

use std::fs;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use clap::Parser;

use measure::Results;
use options::Options;
use ratchet::{Measured, Verdict};
use record::Record;

/// The runs from which an update takes a count and its spread.
const UPDATE_RUNS: u16 = 3;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    match run(&Options::parse()).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("costs: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn run(options: &Options) -> Result<()> {
    let cases = options.cases()?;
    let programs = options.programs()?;
    let mut record = read_record(options)?;
    let platform = platform()?;
    if !record.lines.is_empty() && record.platform != platform {
        println!("The counts are from {}. They may differ with {platform}.", record.platform);
    }

    let runs = options.runs.unwrap_or(if options.update { UPDATE_RUNS } else { 1 });
    let mut results = Results::new(programs.build, &cases);
    for _ in 0..runs {
        measure::run(&programs, &cases, &mut results).await?;
    }

    let counts = Vec::from_iter(results.counts());
    for finding in counts.iter().filter_map(|count| count.finding(&record)) {
        println!("{finding}");
    }
    if options.update {
        let reason = options.reason.as_deref();
        let changed =
            counts.iter().filter(|count| count.update(&mut record, programs.build, reason)).count();
        if changed > 0 {
            record.platform = platform;
            fs::write(options.file(), record.to_string()).context("cannot write the counts")?;
        }
        println!("Counts changed in {}: {changed}.", options.file().display());
    }
    conclude(&counts, &record, options)
}

fn read_record(options: &Options) -> Result<Record> {
    let path = options.file();
    if options.update && !path.exists() {
        return Ok(Record::default());
    }
    let read = || Record::parse(&fs::read_to_string(path)?);
    read().with_context(|| format!("cannot read {}", path.display()))
}

/// The parts of a machine that the rig cannot make equal.
fn platform() -> Result<String> {
    let output = Command::new("rustc").arg("--version").output().context("cannot run rustc")?;
    let text = String::from_utf8(output.stdout)?;
    let version = text.split_whitespace().nth(1).context("rustc prints no version")?;
    Ok(format!("Rust {version} on {}", std::env::consts::ARCH))
}

fn conclude(counts: &[Measured], record: &Record, options: &Options) -> Result<()> {
    let verdicts = Vec::from_iter(counts.iter().map(|count| count.verdict(record)));
    let update = format!("cargo xtask costs {}--update", if options.dev { "--dev " } else { "" });
    if verdicts.contains(&Verdict::Fell) {
        // The gate's summary repeats lines with this mark.
        println!("==> NOTE: a fallen count can rise again unnoticed; run `{update}`");
    }
    if verdicts.contains(&Verdict::Unrecorded) {
        println!("To record the new counts, run `{update}`.");
    }
    if verdicts.contains(&Verdict::Rose) {
        println!("If the rise is worth its price, run `{update} --reason TEXT`.");
    }
    let failed = verdicts.iter().filter(|verdict| !verdict.passes()).count();
    ensure!(failed == 0, "{failed} of {} counts failed", counts.len());
    println!("All {} counts passed.", counts.len());
    Ok(())
}
