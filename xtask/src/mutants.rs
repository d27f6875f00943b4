//! Checks that the simulator, the explorer and the tests detect broken variants of the code
//! ("mutants"). Each is a small patch that names the checker or test that must detect it.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::run::{command, output, root, run_command};

/// The program that must detect a variant.
#[derive(Clone, Copy)]
pub(crate) enum Finder {
    /// The simulator, with one of its seeds.
    Simulator,
    /// The explorer, within the bounds that the patch names.
    Explorer,
    /// The test that the patch names, for code or effects outside of the simulator.
    Test,
    /// This many seeds of the ranges' simulator, and then the test that the patch names.
    Ranges { seeds: u32 },
}

/// The number of seeds in which the simulator must detect a variant, unless the patch sets another.
const SEEDS: &str = "2000";

struct Mutant {
    name: String,
    path: PathBuf,
    /// The name of the checker or test.
    checker: String,
    /// The command line of the finder.
    arguments: Vec<String>,
    /// The first file that the patch changes.
    file: String,
}

impl Finder {
    pub(crate) const ALL: [Self; 4] =
        [Self::Simulator, Self::Explorer, Self::Test, Self::Ranges { seeds: 0 }];

    fn folder(self) -> &'static str {
        match self {
            Self::Simulator => "crates/simulator/mutants",
            Self::Explorer => "crates/simulator/explorer-mutants",
            Self::Test => "crates/server/mutants",
            Self::Ranges { .. } => "crates/range-simulator/mutants",
        }
    }
}

/// Reads a patch. Lines before the difference set the checker and the arguments.
fn read(finder: Finder, path: PathBuf) -> Result<Mutant> {
    let text = std::fs::read_to_string(&path)?;
    let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let required =
        |name: &str| value(name).with_context(|| format!("{}: no line `{name}`", path.display()));
    let checker = required(match finder {
        Finder::Simulator | Finder::Explorer => "Checker:",
        Finder::Test | Finder::Ranges { .. } => "Test:",
    })?;
    let (checker, file) = (checker.to_owned(), required("+++ b/")?.to_owned());
    let arguments = match finder {
        Finder::Simulator => {
            let seeds = value("Seeds:").unwrap_or(SEEDS);
            format!("--count {seeds} {}", value("Arguments:").unwrap_or_default())
        }
        Finder::Explorer => format!("explore {}", required("Explore:")?),
        Finder::Test | Finder::Ranges { .. } => required("Target:")?.to_owned(),
    };
    let arguments = arguments.split_whitespace().map(str::to_owned).collect();
    let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Mutant { name, path, checker, arguments, file })
}

fn all(finder: Finder) -> Result<Vec<Mutant>> {
    let folder = finder.folder();
    let mut mutants = Vec::new();
    for entry in std::fs::read_dir(root().join(folder)).context(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "patch") {
            mutants.push(read(finder, path)?);
        }
    }
    // Consecutive patches of one crate need the least building.
    mutants.sort_by(|a, b| (&a.file, &a.name).cmp(&(&b.file, &b.name)));
    ensure!(!mutants.is_empty(), "{folder} has no patches");
    Ok(mutants)
}

/// Checks that each patch still applies, since it would test nothing otherwise.
pub(crate) fn check(finder: Finder) -> Result<()> {
    let mutants = all(finder)?;
    for mutant in &mutants {
        apply(&root(), mutant, &["--check"])
            .with_context(|| format!("mutant {} no longer applies", mutant.name))?;
    }
    println!("{}: {} patches apply", finder.folder(), mutants.len());
    Ok(())
}

fn apply(tree: &Path, mutant: &Mutant, options: &[&str]) -> Result<()> {
    let (tree, patch) = (tree.to_string_lossy(), mutant.path.to_string_lossy());
    output("git", &[&["-C", &tree, "apply"], options, &[&patch]].concat()).map(drop)
}

/// Building takes longer than running, because most variants are detected within a few seeds.
const QUICK_BUILD: [(&str, &str); 3] = [
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "256"),
    ("CARGO_PROFILE_RELEASE_INCREMENTAL", "true"),
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "1"),
];

/// Applies each patch to a copy of the repository, and checks that the finder detects it. With
/// `names`, does so only for the variants whose names contain one of them.
pub(crate) fn run(finder: Finder, names: &[&str]) -> Result<()> {
    check(finder)?;
    let mut mutants = all(finder)?;
    mutants
        .retain(|mutant| names.is_empty() || names.iter().any(|name| mutant.name.contains(name)));
    ensure!(!mutants.is_empty(), "no variant has a name that contains one of {names:?}");
    let (folder, mut missed) = (copy_directory(), Vec::new());
    for mutant in mutants {
        apply_to_copy(&mutant)?;
        println!("mutant {}: {} must fire", mutant.name, mutant.checker);
        let is_detected = match finder {
            Finder::Simulator | Finder::Explorer => simulate(&mutant, &folder),
            Finder::Ranges { seeds: seeds @ 1.. } if fails_a_seed(&mutant, seeds, &folder)? => true,
            Finder::Test | Finder::Ranges { .. } => fails_its_test(&mutant, &folder)?,
        };
        if !is_detected {
            missed.push(mutant.name);
        }
    }
    ensure!(missed.is_empty(), "not detected: {}", missed.join(", "));
    Ok(())
}

/// Checks that the variants compile whose files or patches differ between `commit` and `HEAD`. A
/// patch can still apply, and name something that no longer exists.
pub(crate) fn compile_changed(commit: &str) -> Result<()> {
    let changed = output("git", &["diff", "--name-only", commit, "HEAD", "--"])?;
    let mut broken = Vec::new();
    for finder in Finder::ALL {
        for mutant in all(finder)? {
            if !changed.lines().any(|it| it == mutant.file || mutant.path.ends_with(it)) {
                continue;
            }
            println!("mutant {}: must compile", mutant.name);
            apply_to_copy(&mutant)?;
            let name = mutant.file.split('/').nth(1).context("a file of a crate")?;
            let check = ["check", "--quiet", "--package", &format!("quorate-{name}")];
            let mut check = cargo(&copy_directory(), &check);
            if run_command(check.env("RUSTFLAGS", "--allow warnings")).is_err() {
                broken.push(mutant.name);
            }
        }
    }
    ensure!(broken.is_empty(), "these variants do not compile: {}", broken.join(", "));
    Ok(())
}

/// Holds the copy of the repository, and its builds.
fn copy_directory() -> PathBuf {
    root().join("target").join("mutants")
}

/// Makes the copy of the repository equal to `HEAD` with one patch.
fn apply_to_copy(mutant: &Mutant) -> Result<()> {
    let tree = copy_directory().join("tree");
    let name = tree.to_string_lossy();
    if !tree.exists() {
        // By force, since git may still know a worktree that was deleted with `target`.
        output("git", &["worktree", "add", "--force", "--detach", &name, "HEAD"])?;
    }
    let head = output("git", &["rev-parse", "HEAD"])?;
    // This writes only files that differ, so that cargo builds only those again.
    output("git", &["-C", &name, "reset", "--hard", "--quiet", head.trim()])?;
    apply(&tree, mutant, &[])
}

/// Cargo, in the copy of the repository.
fn cargo(folder: &Path, arguments: &[&str]) -> Command {
    let mut cargo = command("cargo", arguments);
    cargo.current_dir(folder.join("tree")).env("CARGO_TARGET_DIR", folder.join("target"));
    cargo
}

fn simulate(mutant: &Mutant, folder: &Path) -> bool {
    let mut simulate = cargo(folder, &["run", "--quiet", "--release"]);
    simulate.args(["--package", "quorate-simulator", "--"]).args(&mutant.arguments);
    run_command(simulate.args(["--expect", &mutant.checker]).envs(QUICK_BUILD)).is_ok()
}

/// Stops at the first violation. A debug build shares its work with the tests.
fn fails_a_seed(mutant: &Mutant, seeds: u32, folder: &Path) -> Result<bool> {
    let mut simulate = cargo(folder, &["run", "--quiet", "--package", "quorate-range-simulator"]);
    simulate.args(["--", "--fail-fast", "--threads", "1", "--count", &seeds.to_string()]);
    let ended = simulate.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    let text = String::from_utf8_lossy(&ended.stdout);
    let violation = text.lines().find(|line| line.starts_with("seed "));
    Ok(violation.inspect(|line| println!("mutant {}: caught by {line}", mutant.name)).is_some())
}

/// A variant that does not compile fails too, so this looks for the verdict of the test.
fn fails_its_test(mutant: &Mutant, folder: &Path) -> Result<bool> {
    let mut test = cargo(folder, &["test"]);
    test.args(&mutant.arguments).args(["--", "--include-ignored", "--exact", &mutant.checker]);
    let ended = test.stderr(Stdio::inherit()).output().context("cannot run cargo")?;
    let text = String::from_utf8_lossy(&ended.stdout);
    print!("{text}");
    let has_failed = text.contains(&format!("test {} ... FAILED", mutant.checker));
    if has_failed {
        println!("mutant {}: caught by the test {}", mutant.name, mutant.checker);
    }
    Ok(has_failed)
}
