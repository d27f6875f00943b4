//! Runs the tests that open a page of the manual, such as those that run its commands.
//!
//! Other steps run these tests too. Because this step repeats them, an edit of a page need not outdate
//! those steps.

use anyhow::{Context, Result, ensure};

use crate::workspace::{self, Package};
use crate::{files, run, tools};

/// Tests reach the manual by a relative path.
const PATH_OF_A_PAGE: &str = "../docs/";

/// The tests of one file.
#[derive(Debug, PartialEq)]
struct Module {
    program: String,
    /// Selects the tests by name.
    filter: String,
}

pub(crate) fn run_tests() -> Result<()> {
    tools::require(&["postgresql"])?;
    run::all(modules()?.iter().map(|Module { program, filter }| {
        let test =
            format!("test --quiet --workspace --test {program} -- --include-ignored {filter}");
        let listed = run::output("cargo", &Vec::from_iter(test.split(' ').chain(["--list"])))?;
        ensure!(listed.contains(filter), "{program} has no test in {filter}");
        run::cargo(&test)
    }))
}

fn modules() -> Result<Vec<Module>> {
    let packages = workspace::packages()?;
    let search = ["grep", "--untracked", "-lF", PATH_OF_A_PAGE, "--", "*.rs", ":!xtask"];
    let mut modules = Vec::new();
    for path in run::output("git", &search)?.lines() {
        if files::code_lines(&files::read(path)?).any(|line| line.contains(PATH_OF_A_PAGE)) {
            let module = module_of(&packages, path);
            modules.push(module.with_context(|| {
                format!("{path} opens the manual: do that in a module of an integration test")
            })?);
        }
    }
    Ok(modules)
}

fn module_of(packages: &[Package], path: &str) -> Option<Module> {
    let mut tests = packages.iter().flat_map(|package| &package.tests);
    tests.find_map(|test| {
        let module = path.strip_prefix(&test.folder)?.strip_suffix(".rs")?;
        let filter = format!("{}::", module.trim_end_matches("/mod").replace('/', "::"));
        Some(Module { program: test.name.clone(), filter })
    })
}

#[test]
fn the_tests_that_open_a_page_are_found() {
    let way_back = Module { program: "sql".to_owned(), filter: "import::way_back::".to_owned() };
    assert!(modules().unwrap().contains(&way_back));
    assert_eq!(module_of(&workspace::packages().unwrap(), "crates/raft/src/lib.rs"), None);
}

/// The step also runs the ignored tests of these modules, and provides only PostgreSQL.
#[test]
fn no_test_beside_them_needs_another_program() {
    let (packages, modules) = (workspace::packages().unwrap(), modules().unwrap());
    for test in crate::ignored::all().unwrap() {
        let is_run = module_of(&packages, &test.path).is_some_and(|own| modules.contains(&own));
        let can_run = test.reason == crate::ignored::SLOW || test.reason.contains("PostgreSQL");
        assert!(!is_run || can_run, "move {} out of {}", test.function, test.path);
    }
}
