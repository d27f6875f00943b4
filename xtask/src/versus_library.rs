//! Measures the library `quorate` beside hashicorp/raft, openraft or dragonboat. Each has three processes on
//! loopback, and they take turns in short blocks, because the speed of a machine drifts.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use tempfile::TempDir;

use crate::program::{Program, target_directory};
use crate::run::{self, command, root, run_command};

const MEMBERS: usize = 3;
const BLOCK: Duration = Duration::from_millis(1500);
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(30);
const PAIRS_DEFAULT: usize = 10;
const HASHICORP_THROUGHPUT_RATIO_MIN: f64 = 3.0;
const HASHICORP_LATENCY_RATIO_MAX: f64 = 1.0;

#[derive(Clone, Copy, Debug, PartialEq)]
struct Options<'a> {
    pairs: usize,
    /// Quorate's member.
    program: Program<'a>,
}

impl<'a> Options<'a> {
    fn parse(options: &[&'a str]) -> Result<Self> {
        let mut parsed = Self { pairs: PAIRS_DEFAULT, program: Program::Built };
        for option in options.chunks(2) {
            match *option {
                ["--pairs", pairs] => {
                    let pairs = pairs.parse().ok().filter(|&it| it > 0);
                    parsed.pairs = pairs.context("--pairs needs a number above 0")?;
                }
                ["--program", path] => parsed.program = Program::Given(path),
                _ => bail!("the options are --pairs N and --program PATH"),
            }
        }
        Ok(parsed)
    }
}

/// What the clients of a member do.
#[derive(Clone, Copy)]
struct Load {
    clients: u32,
    /// `submit` or `follower`. Only Quorate's member gets it, because the others have no such calls.
    variant: Option<&'static str>,
}

const ONE: Load = Load { clients: 1, variant: None };
const MANY: Load = Load { clients: 256, variant: None };
const MOST: Load = Load { clients: 2000, variant: None };

impl Load {
    const fn with(self, variant: &'static str) -> Self {
        Self { variant: Some(variant), ..self }
    }
}

/// One table of `versus-openraft`.
struct Comparison {
    flags: &'static [&'static str],
    loads: &'static [Load],
}

const BESIDE_OPENRAFT: [Comparison; 7] = [
    Comparison {
        flags: &[],
        loads: &[ONE, MANY, MOST, ONE.with("follower"), MANY.with("follower")],
    },
    Comparison { flags: &["--pipeline"], loads: &[ONE, MANY, MOST] },
    Comparison {
        flags: &["--batch"],
        loads: &[MANY, MOST, MANY.with("submit"), MOST.with("submit")],
    },
    Comparison { flags: &["--batch", "--pipeline"], loads: &[MANY, MOST] },
    Comparison { flags: &["--floor"], loads: &[MANY, MOST] },
    Comparison { flags: &["--large"], loads: &[MANY] },
    Comparison { flags: &["--large", "--batch"], loads: &[MANY] },
];

/// Quorate's figures, divided by those of the other library.
struct Ratios {
    throughput: f64,
    latency: f64,
}

#[derive(Clone, Copy)]
struct Block {
    commits_per_second: f64,
    median_us: f64,
    /// Of all members together, for one command.
    processor_us: f64,
}

/// The processes of one library. They end with it.
struct Group {
    members: Vec<Child>,
    directory: TempDir,
}

impl Group {
    fn start(program: &Path, flags: &[&str]) -> Result<Self> {
        let addresses = [(); MEMBERS].map(|()| testkit_core::free_address());
        let mut group = Self { members: Vec::new(), directory: tempfile::tempdir()? };
        for (number, address) in addresses.iter().enumerate() {
            let mut member = Command::new(program);
            member.args(flags);
            member.arg(group.directory.path().join(number.to_string())).arg(address);
            member.args(&addresses).stdin(Stdio::piped()).stdout(Stdio::piped());
            group.members.push(member.spawn().with_context(|| program.display().to_string())?);
        }
        Ok(group)
    }

    /// Has the first member that fits the load run the clients for one block.
    fn measure(&mut self, Load { clients, variant }: Load) -> Result<Block> {
        let deadline = Instant::now() + ELECTION_WAIT_MAX;
        while Instant::now() < deadline {
            for position in 0..MEMBERS {
                let began = Instant::now();
                let (before, member) = (self.processor_time()?, &mut self.members[position]);
                let (input, output) =
                    member.stdin.as_mut().zip(member.stdout.as_mut()).expect("piped");
                let variant = variant.map(|word| format!(" {word}")).unwrap_or_default();
                writeln!(input, "{clients} {}{variant}", BLOCK.as_millis())?;
                let mut line = String::new();
                ensure!(BufReader::new(output).read_line(&mut line)? > 0, "a member has ended");
                if let Some((rate, median)) = line.trim().split_once(' ') {
                    let used = self.processor_time()?.saturating_sub(before);
                    let (commits_per_second, median_us) = (rate.parse()?, median.parse()?);
                    let processor_us =
                        1e6 * used.div_duration_f64(began.elapsed()) / commits_per_second;
                    return Ok(Block { commits_per_second, median_us, processor_us });
                }
            }
            std::thread::sleep(Duration::from_millis(100));
        }
        bail!("no member leads")
    }

    /// What all members have used so far, also in threads that have ended.
    fn processor_time(&self) -> Result<Duration> {
        /// Linux reports these times in hundredths of a second.
        const TICK: Duration = Duration::from_millis(10);
        let mut ticks = 0;
        for member in &self.members {
            let text = fs::read_to_string(format!("/proc/{}/stat", member.id()))?;
            let (_name, fields) = text.rsplit_once(") ").context("no name in /proc/PID/stat")?;
            // The fields `utime` and `stime`.
            for field in fields.split(' ').skip(11).take(2) {
                ticks += field.parse::<u32>()?;
            }
        }
        Ok(TICK * ticks)
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill().and_then(|()| member.wait());
        }
    }
}

/// Prints the figures beside hashicorp/raft, and checks their limits.
pub(crate) fn hashicorp(options: &[&str]) -> Result<()> {
    let Options { pairs, program } = Options::parse(options)?;
    let ours = quorate_member(program)?;
    let theirs = go_member("hashicorp-raft")?;
    let mut groups = [Group::start(&ours, &[])?, Group::start(&theirs, &[])?];
    print_heading("hashicorp/raft");
    let many = compare(&mut groups, MANY, pairs)?;
    compare(&mut groups, MOST, pairs)?;
    let one = compare(&mut groups, ONE, pairs)?;
    ensure!(
        many.throughput >= HASHICORP_THROUGHPUT_RATIO_MIN,
        "fewer than three times the commits"
    );
    ensure!(one.latency <= HASHICORP_LATENCY_RATIO_MAX, "a higher latency with one client");
    Ok(())
}

/// Prints the figures beside openraft, without and with batching in the application, and beside the
/// least work that any library needs.
pub(crate) fn openraft(options: &[&str]) -> Result<()> {
    let Options { pairs, program } = Options::parse(options)?;
    let ours = quorate_member(program)?;
    let directory = target_directory().join("openraft");
    let mut cargo = run::cargo_command(
        "build --quiet --locked --release --manifest-path tools/openraft/Cargo.toml --target-dir",
    );
    run_command(cargo.arg(&directory))?;
    let theirs = directory.join("release/openraft-member");
    for Comparison { flags, loads } in BESIDE_OPENRAFT {
        let shared = Vec::from_iter(flags.iter().copied().filter(|flag| *flag == "--large"));
        let mut groups = [Group::start(&ours, &shared)?, Group::start(&theirs, flags)?];
        print_heading(&[&["openraft"], flags].concat().join(" "));
        loads.iter().try_for_each(|load| compare(&mut groups, *load, pairs).map(drop))?;
    }
    Ok(())
}

/// Prints the figures of many groups beside dragonboat.
pub(crate) fn dragonboat(options: &[&str]) -> Result<()> {
    let Options { pairs, program } = Options::parse(options)?;
    let (ours, theirs) = (quorate_member(program)?, go_member("dragonboat")?);
    // These settings beat its defaults. Tan reserves 64 MiB for each replica, so it suits only few groups.
    for (count, variant) in [("1", "--tan"), ("100", "--narrow"), ("1000", "--narrow")] {
        let (shared, flags) = (["--groups", count], ["--groups", count, variant]);
        let mut groups = [Group::start(&ours, &shared)?, Group::start(&theirs, &flags)?];
        print_heading(&format!("dragonboat {}", flags.join(" ")));
        [MANY, MOST].into_iter().try_for_each(|it| compare(&mut groups, it, pairs).map(drop))?;
    }
    Ok(())
}

/// Builds the program in this directory of `tools`.
fn go_member(name: &str) -> Result<PathBuf> {
    let program = target_directory().join(format!("dist/{name}-member"));
    let mut go = command("go", &["build", "-o"]);
    run_command(go.arg(&program).current_dir(root().join("tools").join(name)))?;
    Ok(program)
}

fn quorate_member(program: Program<'_>) -> Result<PathBuf> {
    program.or_built(|| {
        run::cargo(
            "build --quiet --profile dist -p quorate -F benchmarks --example benchmark_member",
        )?;
        Ok(target_directory().join("dist/examples/benchmark_member"))
    })
}

fn print_heading(name: &str) {
    println!("\n| figure | Quorate | {name} | ratio (lowest to highest pair) |\n|---|--:|--:|--:|");
}

/// Prints the rows of one load. Quorate's group is the first.
fn compare(groups: &mut [Group; 2], load: Load, pairs: usize) -> Result<Ratios> {
    let blocks = alternate(groups, load, pairs)?;
    let variant = load.variant.map(|word| format!(", {word}")).unwrap_or_default();
    let row = |name, figure| {
        print_row(&format!("{name}, {} at once{variant}", load.clients), &blocks, figure)
    };
    let throughput = row("commits a second", |it| it.commits_per_second);
    let latency = row("median latency in µs", |it| it.median_us);
    row("processor µs for a command", |it| it.processor_us);
    Ok(Ratios { throughput, latency })
}

/// Measures in the order AB BA AB, after one pair that warms up.
fn alternate([ours, theirs]: &mut [Group; 2], load: Load, pairs: usize) -> Result<Vec<[Block; 2]>> {
    let plain = Load { variant: None, ..load };
    let mut measure = |pair: usize| {
        if pair.is_multiple_of(2) {
            return Ok([ours.measure(load)?, theirs.measure(plain)?]);
        }
        let first = theirs.measure(plain)?;
        Ok([ours.measure(load)?, first])
    };
    measure(0)?;
    (1..=pairs).map(measure).collect()
}

/// Prints geometric means, and returns their ratio.
fn print_row(name: &str, pairs: &[[Block; 2]], figure: fn(Block) -> f64) -> f64 {
    let mean = |side: usize| {
        let logarithms = pairs.iter().map(|pair| figure(pair[side]).ln());
        (logarithms.sum::<f64>() / pairs.len() as f64).exp()
    };
    let ratios = || pairs.iter().map(|&[ours, theirs]| figure(ours) / figure(theirs));
    let (lowest, highest) = (ratios().fold(f64::MAX, f64::min), ratios().fold(0.0, f64::max));
    let (ours, theirs) = (mean(0), mean(1));
    let decimals = [10.0, 100.0].into_iter().filter(|limit| ours.min(theirs) < *limit).count();
    println!(
        "| {name} | {ours:.decimals$} | {theirs:.decimals$} | {:.2} ({lowest:.2} to {highest:.2}) |",
        ours / theirs
    );
    ours / theirs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_accepted_in_any_order() {
        let expected = Options { pairs: 3, program: Program::Given("member") };
        assert_eq!(Options::parse(&["--pairs", "3", "--program", "member"]).unwrap(), expected);
        assert_eq!(Options::parse(&["--program", "member", "--pairs", "3"]).unwrap(), expected);
    }

    #[test]
    fn invalid_options_are_rejected() {
        for options in [&["--pairs", "0"][..], &["--pairs", "x"], &["--program"], &["--rows", "1"]]
        {
            assert!(Options::parse(options).is_err(), "{options:?}");
        }
    }
}
