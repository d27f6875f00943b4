//! The steps of the gate, in their order.
//!
//! The gate has a budget of time (docs/internals/testing.md), so its own steps use only the build of
//! `cargo test`. Whatever needs an optimised build, an earlier release or Go belongs to `--full`.

use std::fmt;

use anyhow::Result;

use crate::family::Family::{self, Raft, Sql, Store};
use crate::program::Profile::{Checked, Debug};
use crate::program::Program;
use crate::{
    book, check, costs, deny, deploy, ignored, linted_build, manual, reference, release, run,
    seeds, sql, suites, tutorials, web, whole,
};

/// Lists steps, and gives each the text of its definition.
macro_rules! steps {
    ($($step:expr,)*) => { &[$(Step { definition: stringify!($step), ..$step }),*] };
}

/// A step must call its code as `module::function`, and use no function or constant of this file:
/// `sources.rs` finds the step's parts of xtask by the modules that its definition names.
pub(super) const STEPS: &[Step] = steps![
    gate(Family::ALL, "build", || linted_build::with_lints("--workspace").map(drop))
        .in_lane(Lane::Build)
        .reading(Reads::Workspace),
    gate(Family::ALL, "style", check::style).in_lane(Lane::BesideBuild).reading(Reads::Everything),
    gate(Family::ALL, "web-lints", web::lints).in_lane(Lane::BesideBuild),
    gate(Family::ALL, "tests", whole::tests).in_lane(Lane::Tests).reading(Reads::Workspace),
    gate(&[Sql], "sql-compare", || {
        sql::compare(Debug, &["--count=250", "--plans=20", "--effects=30", "--matrix=12"])
    }),
    gate(&[Sql], "sql-tools", || sql::tools(Debug)),
    gate(&[Sql], "sql-import", || sql::import("a_database_moves")),
    gate(&[Raft, Store], "kill-leader", || suites::kill_leader(Debug, "3")),
    gate(Family::ALL, "reference", || {
        reference::run(reference::Options::parse(&["--check"]).expect("valid"))
    })
    .reading(Reads::CodeAndManual),
    gate(&[Sql], "sql-seeds", || seeds::sql(Debug, 5)).in_lane(Lane::Background),
    gate(&[Sql], "range-seeds", || seeds::ranges(Debug, 8)).in_lane(Lane::Background),
    gate(&[Raft, Store], "store-seeds", || seeds::store(Debug, 1)).in_lane(Lane::Background),
    gate(Family::ALL, "costs", costs::unoptimised).in_lane(Lane::Alone),
    full(&[Raft], "raft-slow", || ignored::run_slow(Raft)),
    full(&[Raft], "large-state", suites::large_state),
    full(&[Raft], "explorer", seeds::explore),
    full(&[Raft, Store], "raft-node", || suites::raft_node(Debug, "1")),
    full(&[Raft, Store], "more-store-seeds", || seeds::store(Checked, 50)),
    full(&[Raft, Store], "chaos", || {
        suites::chaos(Debug, &["--faults", "kill,partition,link-lose,data-wipe,data-old"])
    }),
    full(&[Raft, Store], "upgrade", || suites::upgrade_once(Debug)),
    full(&[Raft, Store], "store-slow", || ignored::run_slow(Store)),
    full(&[Store], "etcdctl", || suites::etcdctl(Debug)),
    full(&[Store], "etcd-file", || suites::etcd_file(Debug)),
    full(&[Store], "imports", || suites::imports(Debug, &["--histories", "12", "--etcd", "3.7"])),
    full(&[Store], "migration", || suites::migration(Debug, "3.7")),
    full(&[Store], "differential", || suites::differential(Debug, "300", "1")),
    full(&[Store], "clients", || suites::clients(Debug)),
    full(&[Store], "mesh", || suites::mesh(Debug)),
    full(&[Store], "restored", || suites::restored(Debug)),
    full(Family::ALL, "copy-tools", || suites::copy_tools(Debug)),
    full(Family::ALL, "tutorials", || tutorials::run(Program::Built)).reading(Reads::CodeAndManual),
    full(Family::ALL, "manual", manual::run_tests).reading(Reads::CodeAndManual),
    full(Family::ALL, "web", web::test),
    full(&[Store, Sql], "s3-backups", || run::all([sql::outage_of_s3(), suites::s3_backups()])),
    full(&[Store, Sql], "deploy", deploy::run),
    full(&[Sql], "sql-slow", || ignored::run_slow(Sql)),
    full(&[Sql], "sql-drivers", sql::drivers),
    full(&[Sql], "sql-upgrade", sql::upgrade),
    full(&[Sql], "sql-dumps", sql::dumps),
    full(&[Sql], "more-sql-import", || sql::import("")),
    full(&[Sql], "sql-import-older", sql::import_from_older),
    full(&[Sql], "sql-replication", sql::replication),
    full(&[Sql], "sql-recordings", sql::recordings),
    full(&[Sql], "more-sql-compare", || {
        sql::compare(Debug, &["--seed=1", "--plans=600", "--effects=900", "--matrix=600"])
    }),
    full(&[Sql], "sql-shortcuts", || {
        let matrix = sql::compare(Debug, &["--count=0", "--matrix=600", "--no-shortcuts"]);
        run::all([run::cargo("test --workspace --test logic -- --ignored"), matrix])
    }),
    full(&[Sql], "more-sql-seeds", || seeds::sql(Checked, 200)),
    full(&[Sql], "more-range-seeds", || seeds::ranges(Checked, 1000)),
    full(&[Sql], "many-ranges", seeds::many_ranges),
    full(&[Sql], "sql-checkpoints", suites::checkpoints),
    full(&[Sql], "ranges", || suites::ranges("20")),
    full(&[Sql], "sql-scale", sql::scale),
    full(Family::ALL, "more-costs", || costs::run(&[])),
    full(Family::ALL, "examples", whole::examples).reading(Reads::Workspace),
    full(Family::ALL, "clippy", whole::clippy).reading(Reads::Workspace),
    full(Family::ALL, "rustdoc", whole::rustdoc).reading(Reads::Workspace),
    full(Family::ALL, "book", book::check).reading(Reads::Everything),
    full(Family::ALL, "packages", || release::install::package().map(drop))
        .reading(Reads::Workspace),
    full(Family::ALL, "release", release::run_if_root).reading(Reads::CodeAndManual),
    full(Family::ALL, "deny", deny::rules).reading(Reads::Workspace),
    full(Family::ALL, "advisories", deny::advisories).reading(Reads::Internet),
];

pub(super) struct Step {
    pub(super) name: &'static str,
    /// Each family whose programs the step runs. Changes to the others do not outdate it.
    pub(super) families: &'static [Family],
    pub(super) lane: Lane,
    pub(super) reads: Reads,
    pub(super) run: fn() -> Result<()>,
    /// Its text in [`STEPS`].
    pub(super) definition: &'static str,
}

impl Step {
    const fn in_lane(self, lane: Lane) -> Self {
        Self { lane, ..self }
    }

    const fn reading(self, reads: Reads) -> Self {
        Self { reads, ..self }
    }

    pub(super) fn is_in_gate(&self) -> bool {
        self.lane != Lane::Slow
    }
}

/// A step of every run.
const fn gate(families: &'static [Family], name: &'static str, run: fn() -> Result<()>) -> Step {
    Step { name, families, lane: Lane::Suites, reads: Reads::Code, run, definition: "" }
}

/// A step of `--full` alone, or with one of these families.
const fn full(families: &'static [Family], name: &'static str, run: fn() -> Result<()>) -> Step {
    gate(families, name, run).in_lane(Lane::Slow)
}

/// The files whose change outdates a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reads {
    /// The code of its families, and its own parts of xtask, without comments.
    Code,
    /// Also the manual, the documents at the root, and the comments that become help.
    CodeAndManual,
    /// All that Cargo reads: the code of every package, with its comments and its README.
    Workspace,
    Everything,
    /// Data that changes by itself. Such a step always runs, and has no record.
    Internet,
}

/// Its line in `.ci/run --list`.
impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_in_gate() {
            return write!(formatter, "{:<18} always", self.name);
        }
        let names = Vec::from_iter(self.families.iter().map(|family| format!("{family:?}")));
        write!(formatter, "{:<18} --full {}", self.name, names.join("|").to_lowercase())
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
    /// The ratchet on costs. Other load on the machine would change its counts.
    Alone,
    /// The steps of `--full`. Some of them measure, so they have the machine to themselves.
    Slow,
}

/// The lanes of a stage run at the same time. The first one shows its output as it comes.
pub(super) const STAGES: [&[Lane]; 4] = [
    &[Lane::Build, Lane::BesideBuild],
    &[Lane::Tests, Lane::Suites, Lane::Background],
    &[Lane::Alone],
    &[Lane::Slow],
];
