//! Runs each file in `tests/sql/logic` on one and on three simulated nodes.
//!
//! With `--ignored`, it runs them on one node without each of the planner's shortcuts, and with a
//! failure of each statement's first attempt.

mod port;

use std::path::Path;
use std::process::ExitCode;
use std::thread;

use clap::Parser;
use libtest_mimic::{Arguments, Failed, Trial};
use quorate_range_placement::NodeNumber;
use quorate_range_simulator::{Cluster, Conditions, Detail, MS};
use quorate_sql_plan::Rule;
use quorate_sql_simulator::Services;
use sql_cases::logic::{self, Mode};

use crate::port::Port;

/// As on a real node, whose limits on nesting count on it.
const STACK_BYTES: usize = 256 << 20;
const LEADER: NodeNumber = NodeNumber(1);
const ONE_NODE: Setup =
    Setup { name: "one_node", conditions: Conditions::Alone, gateway: LEADER, mode: Mode::Check };
/// The sessions are on a follower, so their reads and writes cross the network.
const THREE_NODES: Setup = Setup {
    name: "three_nodes",
    conditions: Conditions::Steady(MS / 10),
    gateway: NodeNumber(2),
    mode: Mode::Check,
};
const REPEATED: Setup = Setup { name: "repeated", mode: Mode::CheckRepeated, ..ONE_NODE };

#[derive(Clone, Copy)]
struct Setup {
    name: &'static str,
    conditions: Conditions,
    /// The node that has the sessions.
    gateway: NodeNumber,
    mode: Mode,
}

// Cargo passes the same filters to all test programs, but `Arguments` accepts only one.
#[derive(Parser)]
struct Options {
    #[command(flatten)]
    arguments: Arguments,
    more_filters: Vec<String>,
    /// The same as --nocapture
    #[arg(long = "no-capture")]
    _no_capture: bool,
}

fn main() -> ExitCode {
    let Options { mut arguments, more_filters, .. } = Options::parse();
    let filters = Vec::from_iter(arguments.filter.take().into_iter().chain(more_filters));
    let is_selected = |trial: &Trial| {
        let name = trial.name();
        let matches = |filter| if arguments.exact { name == filter } else { name.contains(filter) };
        filters.is_empty() || filters.iter().any(matches)
    };
    let files = sql_cases::files(&logic::folder());
    assert!(!files.is_empty(), "there are no logic files");
    let without = |rule: Rule| Setup { mode: Mode::CheckWithout(rule.name()), ..ONE_NODE };
    let setups = [ONE_NODE, THREE_NODES, REPEATED].into_iter().chain(Rule::SHORTCUTS.map(without));
    let trials = setups.flat_map(|setup| files.iter().map(move |path| setup.trial(path)));
    libtest_mimic::run(&arguments, trials.filter(is_selected).collect()).exit_code()
}

impl Setup {
    fn trial(self, path: &Path) -> Trial {
        let stem = path.strip_prefix(logic::folder()).unwrap().with_extension("");
        let setup = match self.mode {
            Mode::CheckWithout(rule) => format!("without_{rule}"),
            _ => self.name.to_owned(),
        };
        let name = format!("{setup}::{}", stem.to_string_lossy().replace('/', "::"));
        let thread = thread::Builder::new().name(name.clone()).stack_size(STACK_BYTES);
        let path = path.to_owned();
        Trial::test(name, move || thread.spawn(move || self.check(&path))?.join().unwrap())
            .with_ignored_flag(self.mode != Mode::Check)
    }

    fn check(self, path: &Path) -> Result<(), Failed> {
        let mut failures = Vec::new();
        let story = |mut cluster: Cluster<'_>| {
            let service = Services::start(&mut cluster)?.on(self.gateway);
            // Few statements of a file have the same template.
            if self.gateway == LEADER {
                service.share_literals_at_once();
            }
            if self.mode == Mode::CheckRepeated {
                service.fail_first_attempts();
            }
            cluster.lead_all(LEADER)?;
            let port = Port::open(self.gateway, service);
            failures = port.serve(&mut cluster, logic::run(&port.target(), path, self.mode));
            assert_eq!(cluster.leads_any(self.gateway), self.gateway == LEADER, "a leader moved");
            Ok(())
        };
        let report = Cluster::run(self.conditions, Detail::Off, |_| {}, story);
        failures.extend(report.violation.map(|broken| format!("{}: {broken}", path.display())));
        if failures.is_empty() { Ok(()) } else { Err(failures.join("\n\n").into()) }
    }
}
