//! The steps of the gate, in their order.
//!
//! The gate has a budget of time (docs/internals/testing.md), so its own steps use only the build of
//! `cargo test`. Whatever needs an optimised build, an earlier release or Go belongs to `--full`.

use std::fmt;

use anyhow::Result;

use super::ignored::run_slow;
use crate::family::Family::{self, Raft, Sql, Store};
use crate::program::Program;
use crate::suites::Profile::{Debug, Release};
use crate::{
    book, check, costs, deny, deploy, linted_build, reference, release, run, seeds, sql, suites,
    tools, tutorials, web,
};

pub(super) const STEPS: &[Step] = &[
    gate("build", || linted_build::with_lints("--workspace").map(drop)).in_lane(Lane::Build),
    gate("style", check::style).in_lane(Lane::BesideBuild),
    gate("web-lints", web::lints).in_lane(Lane::BesideBuild),
    gate("tests", tests).in_lane(Lane::Tests),
    gate("sql-compare", || {
        sql::compare(Debug, &["--count=250", "--plans=20", "--effects=30", "--matrix=12"])
    }),
    gate("sql-tools", || sql::tools(Debug)),
    gate("sql-import", || sql::import("a_database_moves")),
    gate("kill-leader", || suites::kill_leader(Debug, "3")),
    gate("reference", || reference::run(reference::Options::parse(&["--check"]).expect("valid"))),
    gate("costs", costs::unoptimised),
    gate("sql-seeds", || seeds::sql(Debug, "5")).in_lane(Lane::Background),
    gate("range-seeds", || seeds::ranges(Debug, 8)).in_lane(Lane::Background),
    gate("store-seeds", || seeds::store(Debug, 1)).in_lane(Lane::Background),
    full(&[Raft], "raft-slow", || run_slow(Raft)),
    full(&[Raft], "large-state", suites::large_state),
    full(&[Raft], "explorer", seeds::explore),
    full(&[Raft, Store], "raft-node", raft_node),
    full(&[Raft, Store], "more-store-seeds", || seeds::store(Release, 50)),
    full(&[Raft, Store], "chaos", || suites::chaos(Debug, &["--faults", FAULTS])),
    full(&[Raft, Store], "upgrade", || suites::upgrade_once(Debug)),
    full(&[Raft, Store], "store-slow", || run_slow(Store)),
    full(&[Store], "etcdctl", || suites::etcdctl(Debug)),
    full(&[Store], "etcd-file", || suites::etcd_file(Debug)),
    full(&[Store], "imports", || suites::imports(Debug, &["--histories", "12", "--etcd", "3.7"])),
    full(&[Store], "migration", || suites::migration(Debug, "3.7")),
    full(&[Store], "differential", || suites::differential(Debug, "300", "1")),
    full(&[Store], "clients", || suites::clients(Debug)),
    full(&[Store], "mesh", || suites::mesh(Debug)),
    full(&[Store], "restored", || suites::restored(Debug)),
    full(Family::ALL, "tutorials", || tutorials::run(Program::Built)).with_prose(),
    full(Family::ALL, "web", web::test),
    full(&[Store, Sql], "s3-backups", suites::s3_backups),
    full(&[Store, Sql], "deploy", deploy::run),
    full(&[Sql], "sql-slow", || run_slow(Sql)),
    full(&[Sql], "sql-drivers", sql::drivers),
    full(&[Sql], "sql-upgrade", sql::upgrade),
    full(&[Sql], "sql-dumps", sql::dumps),
    full(&[Sql], "more-sql-import", || sql::import("")),
    full(&[Sql], "sql-replication", sql::replication),
    full(&[Sql], "sql-recordings", sql::recordings),
    full(&[Sql], "more-sql-compare", || {
        sql::compare(Debug, &["--seed=1", "--plans=600", "--effects=900", "--matrix=600"])
    }),
    full(&[Sql], "sql-shortcuts", || {
        let matrix = sql::compare(Debug, &["--count=0", "--matrix=600", "--no-shortcuts"]);
        run::all([run::cargo("test --workspace --test logic -- --ignored"), matrix])
    }),
    full(&[Sql], "more-sql-seeds", || seeds::sql(Release, "200")),
    full(&[Sql], "more-range-seeds", || seeds::ranges(Release, 1000)),
    full(&[Sql], "many-ranges", || {
        run::cargo("test --release -p quorate-range-simulator --lib -- --ignored storms::")
    }),
    full(&[Sql], "sql-checkpoints", suites::checkpoints),
    full(&[Sql], "ranges", || suites::ranges("20")),
    full(&[Sql], "sql-scale", sql::scale),
    full(Family::ALL, "more-costs", || costs::run(&[])),
    full(Family::ALL, "examples", || run::cargo("test --workspace --doc --no-fail-fast"))
        .with_prose(),
    full(Family::ALL, "clippy", check::all_features).with_prose(),
    full(Family::ALL, "rustdoc", rustdoc).with_prose(),
    full(Family::ALL, "book", book::check).with_prose(),
    full(Family::ALL, "packages", || release::install::package().map(drop)).with_prose(),
    full(Family::ALL, "release", release::run_if_root).with_prose(),
    full(Family::ALL, "deny", deny::rules),
    Step { reads: Reads::Internet, ..full(Family::ALL, "advisories", deny::advisories) },
];

const FAULTS: &str = "kill,partition,link-lose,data-wipe,data-old";

pub(super) struct Step {
    pub(super) name: &'static str,
    pub(super) scope: Scope,
    pub(super) lane: Lane,
    pub(super) reads: Reads,
    pub(super) run: fn() -> Result<()>,
}

impl Step {
    const fn in_lane(self, lane: Lane) -> Self {
        Self { lane, ..self }
    }

    const fn with_prose(self) -> Self {
        Self { reads: Reads::CodeAndProse, ..self }
    }
}

const fn gate(name: &'static str, run: fn() -> Result<()>) -> Step {
    Step { name, scope: Scope::Gate, lane: Lane::Suites, reads: Reads::CodeAndProse, run }
}

const fn full(families: &'static [Family], name: &'static str, run: fn() -> Result<()>) -> Step {
    Step { name, scope: Scope::Full(families), lane: Lane::Slow, reads: Reads::Code, run }
}

/// What a step depends on, within its families.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reads {
    Code,
    /// Also comments and the manual.
    CodeAndProse,
    /// Data that changes by itself. Such a step always runs, and has no record.
    Internet,
}

/// Which runs include a step.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    Gate,
    /// `--full` alone, or with one of these families. List each family whose programs the step runs:
    /// changes to the others do not outdate it.
    Full(&'static [Family]),
}

impl Scope {
    pub(super) fn is_in_gate(self) -> bool {
        matches!(self, Self::Gate)
    }

    pub(super) fn covers(self, family: Family) -> bool {
        match self {
            Self::Gate => true,
            Self::Full(families) => families.contains(&family),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Full(families) = self else { return formatter.write_str("always") };
        let names = Vec::from_iter(families.iter().map(|family| format!("{family:?}")));
        write!(formatter, "--full {}", names.join("|").to_lowercase())
    }
}

/// The steps of a lane run one after the other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    Build,
    /// Steps that need no build.
    BesideBuild,
    /// The test command. It runs one program at a time, and so leaves gaps for the next two lanes.
    Tests,
    /// Further tests with processes, which mostly wait.
    Suites,
    /// Steps that only compute. They get the processor time that the others leave.
    Background,
    /// The steps of `--full`. Some of them measure, so they have the machine to themselves.
    Slow,
}

/// The lanes of a stage run at the same time. The first one shows its output as it comes.
pub(super) const STAGES: [&[Lane]; 3] = [
    &[Lane::Build, Lane::BesideBuild],
    &[Lane::Tests, Lane::Suites, Lane::Background],
    &[Lane::Slow],
];

fn tests() -> Result<()> {
    // Two tests skip a part without these.
    let installed = tools::require(&["curl", "openssl"]);
    run::all([installed, run::cargo("test --workspace --no-fail-fast")])
}

fn rustdoc() -> Result<()> {
    let mut cargo = run::cargo_command(
        "doc --workspace --no-deps --quiet --lib --example simulate_your_machine --bin measure \
         --bin quorate-simulate --bin xtask",
    );
    run::run_command(cargo.env("RUSTDOCFLAGS", "-D warnings"))
}

/// This suite depends on tenths of a second, so a busy machine gets a second attempt.
fn raft_node() -> Result<()> {
    suites::raft_node(Debug, "1").or_else(|_| suites::raft_node(Debug, "1"))
}
