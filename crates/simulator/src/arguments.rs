//! Parses the command line of `quorate-simulate`.

use std::ops::Range;
use std::path::PathBuf;

use lexopt::{Arg, Parser, ValueExt};
use quorate_simulator::{Checker, Focus, Length};
use thiserror::Error;

pub(crate) const HELP: &str = "\
Runs a cluster of real replicas on a simulated network, clock and disk, seed by seed, and checks
every step. The same seed always gives the same run. See crates/simulator/design/simulator.md.

Usage: quorate-simulate [OPTIONS]
       quorate-simulate explore [OPTIONS]    check every state of a small group; see explore --help

  --seed N             run only this seed
  --trace [FILE]       print every event, or save them for the playground; needs --seed
  --watch              add clients that watch keys
  --leases             add leases
  --users              add users with permissions, alarms and quotas
  --registry           simulate sessions, locks and blocking queries instead of etcd's keys
  --pilot              simulate how Consul's servers form a cluster, replace dead servers and judge
                       agents; runs one seed at a time, without client operations
  --founding           simulate first starts in any order, with lost disks, late founders and new
                       addresses; runs one seed at a time
  --copies             simulate copied and rolled-back disks; runs one seed at a time
  --focus SITUATION    make a rare situation frequent: heartbeats, late-messages, lost-majorities,
                       repairs, every-sector, early-peers, restores, queues
  --twice              run each seed twice and compare the traces
  --seeds FROM..TO     run these seeds, without TO
  --count N            run this many seeds (20)
  --from N             first seed of --count (1)
  --seconds-min N      simulate at least this many seconds with faults (60)
  --operations-min N   run at least this many client operations (500)
  --threads N          run this many seeds at a time (2)
  --expect CHECKER     succeed only if this checker fires in one of the seeds
  --help               print this help

Exit status: 0 no violation, or the expected one; 1 otherwise; 2 invalid command line.
";

#[derive(Debug, Default)]
pub(crate) struct Arguments {
    pub(crate) seeds: Range<u64>,
    /// Whether one seed was selected with `--seed`.
    pub(crate) single: bool,
    pub(crate) trace: bool,
    pub(crate) trace_file: Option<PathBuf>,
    pub(crate) registry: bool,
    pub(crate) pilot: bool,
    pub(crate) founding: bool,
    pub(crate) copies: bool,
    pub(crate) twice: bool,
    pub(crate) watch: bool,
    pub(crate) leases: bool,
    pub(crate) users: bool,
    pub(crate) focus: Option<(&'static str, Focus)>,
    pub(crate) length: Length,
    pub(crate) threads: usize,
    pub(crate) expect: Option<Checker>,
}

impl Arguments {
    /// Returns the command that repeats one of these runs with a complete trace.
    pub(crate) fn trace_command(&self, seed: u64) -> String {
        let watch = if self.watch { " --watch" } else { "" };
        let leases = if self.leases { " --leases" } else { "" };
        let users = if self.users { " --users" } else { "" };
        let mut command = format!("quorate-simulate --seed {seed} --trace{watch}{leases}{users}");
        if self.registry {
            command.push_str(" --registry");
        }
        if self.founding {
            command.push_str(" --founding");
        }
        if self.copies {
            command.push_str(" --copies");
        }
        if self.pilot {
            command.push_str(" --pilot");
        }
        if let Some((name, _)) = self.focus {
            command.push_str(&format!(" --focus {name}"));
        }
        let Length { duration_ms_min, operations_min } = self.length;
        if duration_ms_min != Length::default().duration_ms_min {
            command.push_str(&format!(" --seconds-min {}", duration_ms_min / 1000));
        }
        if operations_min != Length::default().operations_min {
            command.push_str(&format!(" --operations-min {operations_min}"));
        }
        command
    }
}

/// Why a command line is invalid.
#[derive(Debug, Error)]
pub(crate) enum ArgumentError {
    #[error(transparent)]
    Syntax(#[from] lexopt::Error),
    #[error("write a range of seeds as 1..100")]
    Range,
    #[error("unknown checker: use one of {}", names())]
    Checker,
    #[error("unknown situation: use one of {}", Focus::ALL.map(|(name, _)| name).join(", "))]
    Focus,
    #[error("use only one of --seed, --seeds and --count")]
    SeveralSelections,
    #[error("--trace needs --seed, because it prints a single run")]
    TraceOfMany,
    #[error("--threads must be at least 1")]
    NoThreads,
    #[error("--registry cannot be combined with --watch, --leases, --users or --focus")]
    TwoWorkloads,
    #[error("--pilot cannot be combined with --registry, --watch, --leases, --users or --focus")]
    PilotWithWorkload,
    #[error("--founding cannot be combined with another workload, or with --focus")]
    FoundingWithWorkload,
    #[error("--copies cannot be combined with another workload, or with --focus")]
    CopiesWithWorkload,
}

fn names() -> String {
    let names: Vec<&str> = Checker::ALL.iter().map(|checker| checker.name()).collect();
    names.join(", ")
}

fn range(text: &str) -> Result<Range<u64>, ArgumentError> {
    let (from, to) = text.split_once("..").ok_or(ArgumentError::Range)?;
    let number = |text: &str| text.parse().map_err(|_| ArgumentError::Range);
    Ok(number(from)?..number(to)?)
}

/// Parses the command line. Returns `None` for a request for help.
pub(crate) fn parse(mut parser: Parser) -> Result<Option<Arguments>, ArgumentError> {
    let mut arguments = Arguments { threads: 2, ..Arguments::default() };
    let (mut seed, mut seeds, mut count, mut from) = (None, None, None, 1_u64);
    while let Some(argument) = parser.next()? {
        match argument {
            Arg::Long("seed") => seed = Some(parser.value()?.parse::<u64>()?),
            Arg::Long("seeds") => seeds = Some(range(&parser.value()?.string()?)?),
            Arg::Long("count") => count = Some(parser.value()?.parse::<u64>()?),
            Arg::Long("from") => from = parser.value()?.parse()?,
            Arg::Long("seconds-min") => {
                let seconds_min: u64 = parser.value()?.parse()?;
                arguments.length.duration_ms_min = seconds_min.saturating_mul(1000);
            }
            Arg::Long("operations-min") => {
                arguments.length.operations_min = parser.value()?.parse()?;
            }
            Arg::Long("threads") => arguments.threads = parser.value()?.parse()?,
            Arg::Long("trace") => {
                arguments.trace = true;
                arguments.trace_file =
                    parser.values().ok().and_then(|mut it| it.next()).map(PathBuf::from);
            }
            Arg::Long("registry") => arguments.registry = true,
            Arg::Long("founding") => arguments.founding = true,
            Arg::Long("pilot") => arguments.pilot = true,
            Arg::Long("copies") => arguments.copies = true,
            Arg::Long("twice") => arguments.twice = true,
            Arg::Long("watch") => arguments.watch = true,
            Arg::Long("leases") => arguments.leases = true,
            Arg::Long("users") => arguments.users = true,
            Arg::Long("focus") => {
                let name = parser.value()?.string()?;
                let found = Focus::ALL.into_iter().find(|(known, _)| *known == name);
                arguments.focus = Some(found.ok_or(ArgumentError::Focus)?);
            }
            Arg::Long("expect") => {
                let name = parser.value()?.string()?;
                arguments.expect = Some(Checker::from_name(&name).ok_or(ArgumentError::Checker)?);
            }
            Arg::Long("help") | Arg::Short('h') => return Ok(None),
            other => return Err(other.unexpected().into()),
        }
    }
    arguments.single = seed.is_some();
    arguments.seeds = match (seed, seeds, count) {
        (Some(seed), None, None) => seed..seed.saturating_add(1),
        (None, Some(range), None) => range,
        (None, None, count) => from..from.saturating_add(count.unwrap_or(20)),
        _ => return Err(ArgumentError::SeveralSelections),
    };
    check_combination(&arguments)?;
    Ok(Some(arguments))
}

fn check_combination(arguments: &Arguments) -> Result<(), ArgumentError> {
    if arguments.trace && !arguments.single {
        return Err(ArgumentError::TraceOfMany);
    }
    let Arguments { watch, leases, users, focus, .. } = *arguments;
    let has_keys = watch || leases || users || focus.is_some();
    if arguments.registry && has_keys {
        return Err(ArgumentError::TwoWorkloads);
    }
    if arguments.founding && (arguments.pilot || arguments.registry || has_keys) {
        return Err(ArgumentError::FoundingWithWorkload);
    }
    if arguments.pilot && (arguments.registry || has_keys) {
        return Err(ArgumentError::PilotWithWorkload);
    }
    if arguments.copies && (arguments.founding || arguments.pilot || arguments.registry || has_keys)
    {
        return Err(ArgumentError::CopiesWithWorkload);
    }
    if arguments.threads == 0 {
        return Err(ArgumentError::NoThreads);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Option<Arguments>, ArgumentError> {
        parse(Parser::from_iter(["quorate-simulate"].into_iter().chain(line.split_whitespace())))
    }

    #[test]
    fn seeds_are_selected_in_one_way() {
        let seeds = |line| match parsed(line) {
            Ok(Some(arguments)) => arguments.seeds,
            other => panic!("{line}: {other:?}"),
        };
        assert_eq!(seeds(""), 1..21);
        assert_eq!(seeds("--count 3 --from 7"), 7..10);
        assert_eq!(seeds("--seeds 5..9"), 5..9);
        assert_eq!(seeds("--seed=4 --trace"), 4..5);
        assert!(matches!(parsed("--help"), Ok(None)));
    }

    #[test]
    fn the_trace_command_has_the_same_options() {
        for (line, expected) in [
            ("--count 9", "--seed 4 --trace"),
            ("--pilot", "--seed 4 --trace --pilot"),
            ("--watch --leases --count 9", "--seed 4 --trace --watch --leases"),
            ("--users --leases --count 9", "--seed 4 --trace --leases --users"),
            (
                "--leases --seconds-min 90 --operations-min 5",
                "--seed 4 --trace --leases --seconds-min 90 --operations-min 5",
            ),
        ] {
            let Ok(Some(arguments)) = parsed(line) else { panic!("{line}") };
            assert_eq!(arguments.trace_command(4), format!("quorate-simulate {expected}"));
        }
    }

    #[test]
    fn invalid_command_lines_are_rejected() {
        for line in [
            "--seed x",
            "--seed 1 --count 2",
            "--trace",
            "--seeds 5",
            "--expect nothing",
            "--threads 0",
            "--pilot --registry",
            "--founding --pilot",
            "--copies --founding",
            "--unknown",
            "stray",
        ] {
            assert!(parsed(line).is_err(), "{line}");
        }
    }
}
