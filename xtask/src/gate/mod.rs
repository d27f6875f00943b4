//! The gate, which `.ci/run` starts. It changes no source file, but `--full` records what has passed.
//!
//! Each step runs in a process of its own, with a time limit. A failure does not stop later steps:
//! the summary lists all failures, each with the command that repeats it.

mod parts;
mod progress;
mod record;
mod sources;
mod steps;
mod transcript;

use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::family::Family;
use crate::processes;
use crate::program::target_directory;
use crate::run::command;
use progress::Progress;
use steps::{Lane, STAGES, STEPS, Step};
use transcript::Transcript;

/// Several times what the slowest step takes, with its build.
const STEP_LIMIT: Duration = Duration::from_secs(60 * 60);
/// How often a silent step is checked for its end.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const USAGE: &str =
    "usage: .ci/run [--full [raft|store|sql] | --all | --only STEP... | --outdated | --list]";

/// What a step has done.
struct Outcome {
    step: &'static Step,
    duration: Duration,
    result: Result<()>,
    transcript: Transcript,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    /// Nothing has failed, but this machine could not run the step, or a part of it.
    Skipped,
    Failed,
}

impl Outcome {
    fn verdict(&self) -> Verdict {
        match self.result {
            Err(_) => Verdict::Failed,
            Ok(()) if self.transcript.skipped.is_empty() => Verdict::Passed,
            Ok(()) => Verdict::Skipped,
        }
    }
}

pub(crate) fn run(options: &[&str]) -> Result<()> {
    match options {
        ["--list"] => {
            STEPS.iter().for_each(|step| println!("{step}"));
            Ok(())
        }
        // This is how the gate starts the process of a step.
        ["--step", name] => (find(name)?.run)(),
        ["--outdated"] => progress::report_outdated(),
        _ => {
            let began = Instant::now();
            let mut steps = select(options)?;
            // The gate's steps alone change no file.
            let has_slow_step = steps.iter().any(|step| !step.is_in_gate());
            let progress = if has_slow_step { Progress::begin()? } else { None };
            if let ["--full", ..] = options {
                steps = progress::skip_passed(steps)?;
            }
            summarize(&run_steps(&steps, progress.as_ref())?, began.elapsed())
        }
    }
}

fn select(options: &[&str]) -> Result<Vec<&'static Step>> {
    Ok(match options {
        [] => STEPS.iter().filter(|step| step.is_in_gate()).collect(),
        ["--full" | "--all"] => STEPS.iter().collect(),
        ["--full", family] => {
            let family = Family::parse(family).context(USAGE)?;
            STEPS
                .iter()
                .filter(|step| step.is_in_gate() || step.families.contains(&family))
                .collect()
        }
        ["--only", names @ ..] if !names.is_empty() => {
            names.iter().copied().map(find).collect::<Result<_>>()?
        }
        _ => bail!(USAGE),
    })
}

fn find(name: &str) -> Result<&'static Step> {
    let found = STEPS.iter().find(|step| step.name == name);
    found.with_context(|| format!("there is no step `{name}`: see `.ci/run --list`"))
}

fn run_steps(steps: &[&'static Step], progress: Option<&Progress>) -> Result<Vec<Outcome>> {
    // The steps run from a copy of this program, because the build deletes or replaces it.
    std::fs::create_dir_all(target_directory())?;
    let folder = tempfile::tempdir_in(target_directory())?;
    let program = folder.path().join("xtask");
    std::fs::copy(std::env::current_exe()?, &program).context("cannot copy this program")?;

    let run_and_record = |&step| {
        let mut outcome = run_step(&program.to_string_lossy(), step);
        if let Some(Err(error)) = progress.map(|progress| progress.record(&outcome)) {
            outcome.transcript.notes.push(format!("not recorded: {error:#}"));
        }
        outcome
    };
    let run_lane = &|lane: Lane| -> Vec<Outcome> {
        steps.iter().filter(|step| step.lane == lane).map(run_and_record).collect()
    };
    let is_failed_build =
        |outcome: &Outcome| outcome.step.lane == Lane::Build && outcome.result.is_err();
    let mut outcomes = Vec::new();
    for lanes in STAGES {
        // The slow steps could all fail for that one reason, and lose their records.
        let is_slow = |step: &&Step| step.lane == Lane::Slow && lanes.contains(&step.lane);
        if steps.iter().any(is_slow) && outcomes.iter().any(is_failed_build) {
            println!("no slow step runs, because the build has failed");
            break;
        }
        thread::scope(|scope| {
            let running =
                Vec::from_iter(lanes.iter().map(|&lane| scope.spawn(move || run_lane(lane))));
            for lane in running {
                outcomes.extend(lane.join().expect("running a step does not panic"));
            }
        });
    }
    Ok(outcomes)
}

fn run_step(program: &str, step: &'static Step) -> Outcome {
    let began = Instant::now();
    let mut transcript = Transcript::default();
    let niceness = if step.lane == Lane::Background { "19" } else { "0" };
    // The other lanes print each step in one piece, so that their lines do not mix.
    let is_held_back = STAGES.iter().all(|lanes| lanes[0] != step.lane);
    let mut held_back = String::new();
    let mut show = |line: &str| {
        transcript.read(line);
        if is_held_back {
            held_back.extend([line, "\n"]);
        } else {
            println!("{line}");
        }
    };
    show(&format!("\n### {}", step.name));
    let arguments = ["-n", niceness, program, "ci", "--step", step.name];
    let result = follow("nice", &arguments, STEP_LIMIT, show).and_then(|()| {
        ensure!(transcript.passed != Some(0), "its filter matches no test");
        Ok(())
    });
    print!("{held_back}");
    Outcome { step, duration: began.elapsed(), result, transcript }
}

/// Runs a program, and passes on each line that it prints. Kills it after `limit`.
fn follow(
    program: &str,
    arguments: &[&str],
    limit: Duration,
    mut show: impl FnMut(&str),
) -> Result<()> {
    let (reader, writer) = std::io::pipe()?;
    let mut child = command(program, arguments)
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    let (sender, lines) = mpsc::sync_channel(0);
    thread::spawn(move || {
        let mut lines = BufReader::new(reader).split(b'\n').map_while(Result::ok);
        lines.try_for_each(|line| sender.send(line))
    });

    let deadline = Instant::now() + limit;
    while Instant::now() < deadline {
        let status = match lines.recv_timeout(POLL_INTERVAL) {
            Ok(line) => {
                show(&String::from_utf8_lossy(&line));
                None
            }
            // A process that the step has left behind can keep the pipe open.
            Err(RecvTimeoutError::Timeout) => child.try_wait()?,
            Err(RecvTimeoutError::Disconnected) => Some(child.wait()?),
        };
        if let Some(status) = status {
            ensure!(status.success(), "{status}");
            return Ok(());
        }
    }
    processes::kill_all(child.id());
    child.wait()?;
    bail!("not done within {} minutes", limit.as_secs() / 60)
}

fn summarize(outcomes: &[Outcome], duration: Duration) -> Result<()> {
    println!("\n### Summary");
    for outcome @ Outcome { step, duration, transcript, .. } in outcomes {
        let verdict = match outcome.verdict() {
            Verdict::Passed => "ok",
            Verdict::Skipped => "skipped, wholly or in part",
            Verdict::Failed => "FAILED",
        };
        println!("{:<18} {:>5} s  {verdict}", step.name, duration.as_secs());
        transcript.skipped.iter().chain(&transcript.notes).for_each(|line| println!("    {line}"));
    }
    for Outcome { step, result, transcript, .. } in outcomes {
        let Err(error) = result else { continue };
        println!("\n{0} failed ({error:#}). To repeat it: .ci/run --only {0}", step.name);
        transcript.failures().for_each(|failure| println!("    {failure}"));
    }
    println!("\n{} s in all", duration.as_secs());
    let [passed, failed, skipped] = [Verdict::Passed, Verdict::Failed, Verdict::Skipped]
        .map(|verdict| outcomes.iter().filter(|outcome| outcome.verdict() == verdict).count());
    println!("steps: {passed} passed, {failed} failed, {skipped} skipped");
    ensure!(failed == 0, "the gate has failed");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(options: &[&str]) -> Vec<&'static str> {
        select(options).unwrap().iter().map(|step| step.name).collect()
    }

    #[test]
    fn a_family_adds_its_own_steps_to_the_gate() {
        let sql = names(&["--full", "sql"]);
        assert!(names(&[]).iter().all(|name| sql.contains(name)));
        assert!(["clippy", "tests", "sql-drivers"].iter().all(|name| sql.contains(name)));
        assert!(!sql.contains(&"etcdctl") && !names(&[]).contains(&"sql-drivers"));
    }

    #[test]
    fn the_ratchet_runs_alone() {
        let lane = find("costs").unwrap().lane;
        assert!(STAGES.contains(&[lane].as_slice()));
    }

    #[test]
    fn a_step_with_a_skipped_part_has_not_passed() {
        let verdict = |line: &str| {
            let mut transcript = Transcript::default();
            transcript.read(line);
            let step = find("release").unwrap();
            Outcome { step, duration: Duration::ZERO, result: Ok(()), transcript }.verdict()
        };
        assert_eq!(verdict("SKIPPED: only root can"), Verdict::Skipped);
        assert_eq!(verdict("..SKIPPED disk::full: only root can"), Verdict::Skipped);
        assert_eq!(verdict("==> NOTE: a count has fallen"), Verdict::Passed);
    }

    #[test]
    fn a_misspelt_option_is_refused() {
        for options in [&["--ful"][..], &["--full", "SQL"], &["--only"], &["--only", "tests", "x"]]
        {
            assert!(select(options).is_err(), "{options:?}");
        }
    }

    #[test]
    fn a_step_reports_both_streams_and_its_status() {
        let mut lines = Vec::new();
        let script = ["-c", "echo out; echo error >&2; exit 3"];
        let result = follow("sh", &script, STEP_LIMIT, |line| lines.push(line.to_owned()));
        assert_eq!(result.unwrap_err().to_string(), "exit status: 3");
        assert_eq!(lines, ["out", "error"]);
    }

    #[test]
    fn a_step_that_takes_too_long_is_killed() {
        let error = follow("sleep", &["100000"], Duration::ZERO, |_| {}).unwrap_err();
        assert!(error.to_string().contains("not done within"), "{error}");
    }
}
