//! Tests of the program `quorate-simulate`.

use std::process::{Command, Stdio};

/// `quorate-simulate --seed 70 --trace | head`
#[test]
#[ignore = "slow"]
fn a_closed_pipe_is_not_an_error() {
    let mut command = simulator();
    command.args(["--seed", "70", "--trace"]).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("it was built with this test");
    drop(child.stdout.take());
    let ended = child.wait_with_output().expect("it is our child");
    let said = String::from_utf8_lossy(&ended.stderr);
    assert_eq!((ended.status.code(), said.as_ref()), (Some(0), ""));
}

/// `quorate-simulate --seed 70 --trace FILE`, which the playground opens.
#[test]
fn a_saved_trace_has_the_printed_events_and_the_logs() {
    let simulate = |file: &[&str]| {
        let mut command = simulator();
        command.args(["--seed=70", "--seconds-min=2", "--operations-min=10", "--trace"]);
        command.args(file).output().expect("it was built with this test")
    };
    let file = format!("{}/{}.trace", env!("CARGO_TARGET_TMPDIR"), std::process::id());
    assert!(simulate(&[&file]).status.success());
    let saved = std::fs::read_to_string(&file).expect("it was written");
    let (logs, events): (Vec<_>, Vec<_>) = saved.lines().partition(|it| it.contains(" has terms "));
    let printed = String::from_utf8(simulate(&[]).stdout).expect("text");
    assert_eq!(events, Vec::from_iter(printed.lines().filter(|line| line.starts_with("t="))));
    assert!(logs.iter().any(|line| line.ends_with("] up to 1, commit 0")), "{logs:?}");

    let refused = simulate(&[&format!("{file}/inside")]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("cannot write"));
    std::fs::remove_file(file).expect("it exists");
}

/// `quorate-simulate explore`, with narrow bounds.
#[test]
fn an_exploration_reports_whether_it_is_complete() {
    let explore = |bounds: &[&str]| {
        let mut command = simulator();
        let output = command.arg("explore").args(bounds).output().expect("it was built with this");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    let two = ["--voters", "2", "--terms", "1", "--commands", "1", "--crashes", "0"];
    let (status, said) = explore(&two);
    assert!(status == Some(0) && said.contains("distinct states, all there are"), "{said}");
    let (status, said) = explore(&[&two[..], &["--states-max", "5"]].concat());
    assert!(status == Some(0) && said.contains("not all there are"), "{said}");
    // An expected violation that does not occur.
    let (status, said) = explore(&[&two[..], &["--expect", "vote_once"]].concat());
    assert!(status == Some(1) && said.contains("vote_once did not fire"), "{said}");
    assert_eq!(explore(&["--voters", "0"]).0, Some(2));
}

#[test]
#[ignore = "slow"]
fn damage_at_every_sector_is_repaired_or_harmless() {
    let mut command = simulator();
    let ended =
        command.args(["--seed", "1", "--focus", "every-sector"]).output().expect("it was built");
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stdout));
}

fn simulator() -> Command {
    Command::new(testkit_core::built_program("quorate-simulate"))
}
