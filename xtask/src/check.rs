//! The quick checks for the time while one works: they start no server, and need only Rust.

use std::sync::Mutex;
use std::thread;

use anyhow::{Context, Result, ensure};

use crate::family::Family;
use crate::linted_build::{self, TestProgram};
use crate::mutants::{self, Finder};
use crate::workspace::{self, Package};
use crate::{reasons, run, tidy, tools};

/// The integration tests below `crates` that start servers.
const WITH_SERVERS: [&str; 2] = ["library", "own_host"];
/// The packages below `tests` that start none.
const WITHOUT_SERVERS: [&str; 2] = ["tests/sql-crates/", "tests/store-crates/"];
/// Each program has several threads. A second program fills the cores while the first waits for its
/// last test.
const PROGRAMS_AT_ONCE: usize = 2;

/// Runs the lints and then the tests, for one family or for all.
pub(crate) fn run(family: Option<Family>) -> Result<()> {
    let mut packages = workspace::packages()?;
    packages.retain(|package| {
        is_checked(package) && family.is_none_or(|family| package.families.contains(&family))
    });
    let selection = match family {
        Some(_) => workspace::select(packages.iter().map(|package| package.name.as_str())),
        None => "--workspace".to_owned(),
    };
    let mut programs = lints(&selection)?;
    programs.retain(|program| {
        packages.iter().any(|package| program.directory.ends_with(&package.folder))
            && !WITH_SERVERS.contains(&program.name.as_str())
    });
    ensure!(!programs.is_empty(), "cargo has reported no test program");
    run_tests(programs)
}

fn is_checked(package: &Package) -> bool {
    package.folder.starts_with("crates/") || WITHOUT_SERVERS.contains(&package.folder.as_str())
}

/// Checks the style of all files, and meanwhile builds and lints these packages.
pub(crate) fn lints(packages: &str) -> Result<Vec<TestProgram>> {
    thread::scope(|scope| {
        let style = scope.spawn(style);
        let mut programs = Vec::new();
        let built = linted_build::with_lints(packages).map(|built| programs = built);
        run::all([style.join().expect("the checks do not panic"), built])?;
        Ok(programs)
    })
}

/// Checks formatting and the repository's own rules.
pub(crate) fn style() -> Result<()> {
    tools::require(&["rustfmt"])?;
    thread::scope(|scope| {
        let formatting = scope.spawn(|| run::cargo("fmt --all --check"));
        let patches = run::all(Finder::ALL.map(mutants::check));
        let rules = run::all([patches, tidy::run(), reasons::check()]);
        run::all([rules, formatting.join().expect("running cargo does not panic")])
    })
}

fn run_tests(programs: Vec<TestProgram>) -> Result<()> {
    let waiting = Mutex::new(programs);
    let next = || waiting.lock().expect("taking a program does not panic").pop();
    let work = || run::all(std::iter::from_fn(next).map(|program| run_test(&program)));
    thread::scope(|scope| {
        let workers = [(); PROGRAMS_AT_ONCE].map(|()| scope.spawn(work));
        run::all(workers.map(|worker| worker.join().expect("running a program does not panic")))
    })
}

/// Prints one line for a program that passes, and all output of any other.
fn run_test(TestProgram { name, path, directory }: &TestProgram) -> Result<()> {
    let mut program = run::command(&path.to_string_lossy(), &["--quiet"]);
    program.current_dir(directory).env("CARGO_MANIFEST_DIR", directory);
    let ended = program.output().with_context(|| format!("cannot run {}", path.display()))?;
    let output = String::from_utf8_lossy(&ended.stdout);
    if ended.status.success() {
        println!("{name}: {}", output.trim_end().lines().last().unwrap_or_default());
    } else {
        println!("{name}:{output}{}", String::from_utf8_lossy(&ended.stderr));
    }
    ensure!(ended.status.success(), "the tests `{name}` in {} have failed", directory.display());
    Ok(())
}
