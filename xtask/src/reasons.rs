//! Each test that `cargo test` leaves out must say who runs it.

use anyhow::{Result, ensure};

use crate::ignored::{self, Ignored, SLOW};
use crate::workspace::{self, families_of};
use crate::{commands, run};

/// Fails for a test whose reason does not say who runs it.
pub(crate) fn check() -> Result<()> {
    let tests = ignored::all()?;
    let packages = workspace::packages()?;
    run::all(tests.iter().map(|Ignored { path, function, reason }| {
        ensure!(
            names_a_runner(reason),
            "{path}: nothing runs {function}: ignore it as \"{SLOW}\", or end the reason with its \
             command, as in \"needs Go: cargo xtask etcdctl\""
        );
        if reason != SLOW {
            return Ok(());
        }
        ensure!(
            !families_of(&packages, path).is_empty(),
            "{path}: no family runs the slow test {function}"
        );
        let is_matched =
            |other: &Ignored| other.reason != SLOW && other.function.contains(function);
        ensure!(
            !tests.iter().any(is_matched),
            "{path}: rename {function}: as a filter, it also selects a test of a suite"
        );
        Ok(())
    }))
}

fn names_a_runner(reason: &str) -> bool {
    let Some((_, command)) = reason.split_once("cargo xtask ") else { return reason == SLOW };
    command.split(' ').next().and_then(commands::find).is_some()
}

#[test]
fn a_reason_must_name_who_runs_the_test() {
    assert!(names_a_runner("slow") && names_a_runner("needs Go: cargo xtask etcdctl"));
    assert!(!names_a_runner("takes minutes") && !names_a_runner("cargo xtask etcd"));
}
