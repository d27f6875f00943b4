//! Parses and runs `quorate-simulate explore`.

use std::time::Instant;

use lexopt::{Arg, Parser, ValueExt};
use quorate_raft::unstarted::Unstarted;
use quorate_simulator::{Bounds, BoundsError, Checker, Exploration, explore};
use thiserror::Error;

use crate::say;

pub(crate) const HELP: &str = "\
Tries everything that can happen to a small group of real members, in every order, within bounds,
breadth first, and checks every state. The network loses, repeats, delays and reorders messages
without limit. See crates/simulator/design/exploration.md.

Usage: quorate-simulate explore [OPTIONS]

  --voters N           voters at the start, n1 to nN (3)
  --learners N         learners at the start, after the voters (0)
  --skip-unstarted     leaders promote no learner without a recorded incarnation, and copies skip it
  --terms N            highest term in which members may campaign (2)
  --commands N         commands from clients, in total (3)
  --forwards           followers also get commands and changes, and forward them; checks the
                       outcomes of all proposals
  --overload           a leader refuses commands while it has uncommitted entries of its own
  --reads N            linearizable reads on leaders and followers, in total (0)
  --compactions N      compactions of logs, in total, after which followers may need snapshots (0)
  --crashes N          crashes of each member (1)
  --crash-only N       let only this member crash
  --change CHANGE      request a change of the members once: +4, -1 or -1,+4. With several --change,
                       they are requested in any order. L4 adds a learner, R4 records its
                       incarnation, and P4 promotes it
  --copies N           copies of disks, in total; a member may later start from its copy (0)
  --transfers N        leadership transfers, in total (0)
  --fast-disks         write, and install snapshots, at once; otherwise, other events may come first
  --single-entries     send at most one entry in an append; otherwise, all that the receiver lacks
  --safeguards         turn on pre-vote, check-quorum and sticky leaders
  --start STATE        empty, or led: n1 leads in term 1, and all members know it (empty)
  --states-max N       stop after this many distinct states
  --depth-max N        stop at this many steps from the first state
  --expect CHECKER     succeed only if this checker fires, and ignore the others
  --progress           print the progress at each greater distance from the first state
  --help               print this help

Exit status: 0 no violation, or the expected one; 1 otherwise; 2 invalid command line.
";

#[derive(Debug, Default)]
pub(crate) struct Arguments {
    bounds: Bounds,
    progress: bool,
}

/// Why a command line is invalid.
#[derive(Debug, Error)]
pub(crate) enum ArgumentError {
    #[error(transparent)]
    Syntax(#[from] lexopt::Error),
    #[error(transparent)]
    Bounds(#[from] BoundsError),
    #[error("unknown checker `{0}`")]
    Checker(String),
}

/// Parses the rest of the command line. Returns `None` for a request for help.
pub(crate) fn parse(mut parser: Parser) -> Result<Option<Arguments>, ArgumentError> {
    let (mut arguments, mut help) = (Arguments::default(), false);
    let bounds = &mut arguments.bounds;
    while let Some(argument) = parser.next()? {
        match argument {
            Arg::Long("voters") => bounds.voters = parser.value()?.parse()?,
            Arg::Long("learners") => bounds.learners = parser.value()?.parse()?,
            Arg::Long("skip-unstarted") => bounds.unstarted = Unstarted::Skipped,
            Arg::Long("terms") => bounds.terms = parser.value()?.parse()?,
            Arg::Long("commands") => bounds.commands = parser.value()?.parse()?,
            Arg::Long("forwards") => bounds.forwards = true,
            Arg::Long("overload") => bounds.overload = true,
            Arg::Long("reads") => bounds.reads = parser.value()?.parse()?,
            Arg::Long("compactions") => bounds.compactions = parser.value()?.parse()?,
            Arg::Long("crashes") => bounds.crashes = parser.value()?.parse()?,
            Arg::Long("crash-only") => bounds.crash_only = Some(parser.value()?.parse()?),
            Arg::Long("change") => bounds.changes.push(parser.value()?.string()?.parse()?),
            Arg::Long("copies") => bounds.copies = parser.value()?.parse()?,
            Arg::Long("transfers") => bounds.transfers = parser.value()?.parse()?,
            Arg::Long("fast-disks") => bounds.slow_disks = false,
            Arg::Long("single-entries") => bounds.single_entries = true,
            Arg::Long("safeguards") => bounds.safeguards = true,
            Arg::Long("start") => bounds.start = parser.value()?.string()?.parse()?,
            Arg::Long("states-max") => bounds.states_max = parser.value()?.parse()?,
            Arg::Long("depth-max") => bounds.depth_max = parser.value()?.parse()?,
            Arg::Long("expect") => {
                let name = parser.value()?.string()?;
                let checker = Checker::from_name(&name);
                bounds.sought = Some(checker.ok_or(ArgumentError::Checker(name))?);
            }
            Arg::Long("progress") => arguments.progress = true,
            Arg::Long("help") | Arg::Short('h') => help = true,
            other => return Err(other.unexpected().into()),
        }
    }
    bounds.check()?;
    Ok((!help).then_some(arguments))
}

/// Explores the states, and returns whether the result is as expected.
pub(crate) fn run(Arguments { bounds, progress }: Arguments) -> bool {
    let expect = bounds.sought;
    // Failed assertions are reported as violations, with the steps that led to them.
    std::panic::set_hook(Box::new(|_| {}));
    #[expect(clippy::disallowed_methods, reason = "measures real time")]
    let started = Instant::now();
    let seconds = || started.elapsed().as_secs_f64();
    let exploration = explore(bounds, &mut |so_far| {
        if progress {
            say(format_args!(
                "{} steps away: {} states, {} of them expanded, {} members, {:.0} s\n",
                so_far.depth,
                so_far.states,
                so_far.expanded,
                so_far.members,
                seconds()
            ));
        }
    });
    conclude(&exploration, expect, seconds())
}

fn conclude(exploration: &Exploration, expect: Option<Checker>, seconds: f64) -> bool {
    let Exploration { states, expanded, steps, depth, members, messages, .. } = exploration;
    if let Some((violation, lines)) = &exploration.violation {
        for (number, line) in (1..).zip(lines) {
            say(format_args!("{number:>3}  {line}\n"));
        }
        say(format_args!("VIOLATION of {violation}\n"));
    }
    let how = if exploration.complete { "all there are" } else { "not all there are" };
    let speed = *states as f64 / seconds.max(0.001);
    say(format_args!(
        "{states} distinct states, {how}, {expanded} of them expanded; {steps} steps between them; \
         up to {depth} steps away\n{members} states of single members, {messages} messages, {} steps \
         of the core\n{seconds:.1} s; {speed:.0} states a second\n",
        exploration.member_steps
    ));
    let found = exploration.violation.as_ref().map(|(violation, _)| violation.checker);
    if let (None, Some(expected)) = (found, expect) {
        say(format_args!("{expected} did not fire\n"));
    }
    found == expect
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(line: &str) -> Result<Arguments, ArgumentError> {
        Ok(parse(Parser::from_args(line.split_whitespace()))?.unwrap_or_default())
    }

    #[test]
    fn bounds_are_read() {
        let arguments = parsed("--voters 4 --change +5 --change -1 --expect fault").unwrap();
        assert_eq!(arguments.bounds.voters, 4);
        assert_eq!(arguments.bounds.changes.len(), 2);
        assert_eq!(arguments.bounds.sought, Some(Checker::Fault));
        let bounds = parsed("--reads 2 --compactions 1 --forwards --overload").unwrap().bounds;
        assert_eq!((bounds.reads, bounds.compactions), (2, 1));
        assert!(bounds.forwards && bounds.overload);
    }

    #[test]
    fn invalid_bounds_are_rejected() {
        let lines =
            ["--voters", "--voters 6", "--voters 0", "--change 4", "--start x", "--expect x", "x"];
        for line in lines {
            assert!(parsed(line).is_err(), "{line}");
        }
    }
}
