//! Compares quorate with etcd, or with another program that takes etcd's flags.
//!
//! The speed of a machine drifts, so both do the same work in short blocks, in the order AB BA AB.
//! Each pair of blocks gives one ratio for each figure, and the result is their geometric mean.

/// Loads both sides in alternating blocks.
mod blocks;
/// The loads of `etcdctl check perf`.
mod check_perf;
/// The time without writes after the leader is killed.
mod failover;
/// What is measured.
mod figures;
/// Memory and start time with many keys.
mod footprint;
/// Puts over many ranges, beside puts in one group.
pub(crate) mod many_groups;
/// Running members of either program.
mod members;
/// The ratios as a picture.
mod plot;
/// A load generator that writes HTTP/2 frames itself.
mod raw;
/// Tables, bars and CSV.
mod report;
/// The kinds of work, with their bars.
mod rows;
/// Checks that a program syncs its writes.
mod syncs;
/// etcd's `benchmark` tool.
mod tool;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use testkit::bars::Bars;
use testkit::etcd_programs;

use crate::arguments::Arguments;
use crate::load::Width;
use crate::machine;
use members::Program;
use report::Measured;
use rows::Work;

/// Indexes of the two sides, in every array of two.
const OURS: usize = 0;
const RIVAL: usize = 1;

struct Options {
    programs: [Program; 2],
    pairs: usize,
    /// Average duration of a block.
    block: Duration,
    /// Keys for memory and start time, and how they are loaded.
    keys: u64,
    width: Width,
}

/// The order of the sides in a pair of blocks.
fn order(pair: usize) -> [usize; 2] {
    if pair.is_multiple_of(2) { [OURS, RIVAL] } else { [RIVAL, OURS] }
}

/// Relative paths begin at the repository, although Cargo runs this program in its package.
fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

impl Options {
    /// Reads the remaining options, then builds etcd if it is the rival.
    fn from_arguments(arguments: &mut Arguments) -> Result<Self> {
        let ours = arguments.text("program", &testkit::program_path().to_string_lossy());
        let against = arguments.text("against", "");
        let our_flags = arguments.words("server-flags", "");
        let rival_flags = arguments.words("against-flags", "");
        let pairs = arguments.count("pairs", 20)?;
        let block = Duration::from_millis(arguments.number("block-ms", 5000)?);
        let keys = arguments.number("keys", 1_000_000)?;
        let width = Width::from_arguments(arguments)?;
        arguments.finish()?;
        let go = Command::new("go").arg("version").output();
        go.context("Go, which builds etcd and its benchmark tool, is not installed")?;
        let ours = Program::new("quorate", &in_repository(&ours), our_flags)?;
        let rival = match against.as_str() {
            "" => Program::new("etcd", &etcd_programs::etcd(), rival_flags)?,
            path => Program::new("rival", &in_repository(path), rival_flags)?,
        };
        Ok(Self { programs: [ours, rival], pairs, block, keys, width })
    }
}

pub(crate) async fn run_check_perf(arguments: &mut Arguments) -> Result<Bars> {
    let options = Options::from_arguments(arguments)?;
    machine::print_surroundings(&std::env::temp_dir())?;
    check_perf::compare(&options).await
}

pub(crate) async fn run(arguments: &mut Arguments) -> Result<Bars> {
    let rows = rows::chosen(&arguments.text("rows", "load"))?;
    let output = in_repository(&arguments.text("output", "target/versus-etcd"));
    let options = Options::from_arguments(arguments)?;
    std::fs::create_dir_all(&output).with_context(|| output.display().to_string())?;
    let output = output.canonicalize()?;
    machine::print_surroundings(&std::env::temp_dir())?;
    for program in &options.programs {
        syncs::prove(program).await?;
    }
    let names = options.programs.each_ref().map(|program| program.name);
    let (mut all, mut failed) = (Vec::new(), 0);
    for row in rows {
        println!("\n{}: {}", row.name, row.title);
        let pairs = match row.work {
            Work::Load(load) => blocks::measure(&options, load).await,
            Work::Footprint => footprint::measure(&options).await,
            Work::Failover => failover::measure(&options).await,
        };
        // A run is long, so a failed row or an interruption must not cost the other rows.
        match pairs {
            Ok(pairs) => {
                let measured = Measured { row, pairs };
                measured.print(names);
                all.push(measured);
                std::fs::write(output.join("blocks.csv"), report::csv(&all, names))?;
                std::fs::write(output.join("ratios.svg"), plot::svg(&all, names))?;
            }
            Err(error) => {
                println!("  FAILED: {error:#}");
                failed += 1;
            }
        }
    }
    let mut bars = report::summary(&all, names);
    bars.at_most("rows that could not be measured", f64::from(failed), 0.0);
    println!("blocks.csv and ratios.svg are in {}", output.display());
    Ok(bars)
}
