//! Checks that the simulator and the explorer detect broken variants of the code ("mutants"). Each
//! is a small patch that names the checker that must detect it.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use crate::run::{command, output, root, run_command};

/// The program that must detect a variant.
#[derive(Clone, Copy)]
pub(crate) enum Finder {
    /// The simulator, with one of its seeds.
    Simulator,
    /// The explorer, within the bounds that the patch names.
    Explorer,
}

/// The number of seeds in which the simulator must detect a variant, unless the patch sets another.
const SEEDS: &str = "2000";

struct Mutant {
    name: String,
    path: PathBuf,
    checker: String,
    /// The command line of the finder.
    arguments: Vec<String>,
}

impl Finder {
    fn folder(self) -> &'static str {
        match self {
            Self::Simulator => "crates/simulator/mutants",
            Self::Explorer => "crates/simulator/explorer-mutants",
        }
    }

    /// The page of the manual with a table of all variants.
    fn page(self) -> &'static str {
        match self {
            Self::Simulator => "docs/simulator.md",
            Self::Explorer => "docs/exploration.md",
        }
    }
}

/// Reads a patch. Lines before the difference set the checker and the arguments.
fn read(finder: Finder, path: PathBuf) -> Result<Mutant> {
    let text = std::fs::read_to_string(&path)?;
    let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)).map(str::trim);
    let required =
        |name: &str| value(name).with_context(|| format!("{}: no line `{name}`", path.display()));
    let checker = required("Checker:")?.to_owned();
    let arguments = match finder {
        Finder::Simulator => {
            let seeds = value("Seeds:").unwrap_or(SEEDS);
            format!("--count {seeds} {}", value("Arguments:").unwrap_or_default())
        }
        Finder::Explorer => format!("explore {}", required("Explore:")?),
    };
    let arguments = arguments.split_whitespace().map(str::to_owned).collect();
    let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
    Ok(Mutant { name, path, checker, arguments })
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
    mutants.sort_by(|a, b| a.name.cmp(&b.name));
    ensure!(!mutants.is_empty(), "{folder} has no patches");
    Ok(mutants)
}

/// Checks that each patch still applies, since it would test nothing otherwise, and that the manual
/// lists exactly these variants.
pub(crate) fn check(finder: Finder) -> Result<()> {
    let mutants = all(finder)?;
    for mutant in &mutants {
        apply(&root(), mutant, &["--check"])
            .with_context(|| format!("mutant {} no longer applies", mutant.name))?;
        println!("mutant {}: applies ({})", mutant.name, mutant.checker);
    }
    let page = finder.page();
    let manual = std::fs::read_to_string(root().join(page)).context(page)?;
    compare_with_manual(&mutants, &manual).context(page)
}

/// Compares the variants with the table whose header begins with `| variant`.
fn compare_with_manual(mutants: &[Mutant], manual: &str) -> Result<()> {
    let table = manual.lines().skip_while(|line| !line.starts_with("| variant")).skip(2);
    let rows: Vec<&str> = table.take_while(|line| line.starts_with('|')).collect();
    for Mutant { name, checker, .. } in mutants {
        let (name, checker) = (format!("| `{name}` |"), format!("| `{checker}` |"));
        let is_listed = rows.iter().any(|row| row.starts_with(&name) && row.contains(&checker));
        ensure!(is_listed, "the table of variants has no row with {name} and {checker}");
    }
    ensure!(
        rows.len() == mutants.len(),
        "the table of variants has {} rows, but there are {} patches",
        rows.len(),
        mutants.len()
    );
    Ok(())
}

fn apply(tree: &Path, mutant: &Mutant, options: &[&str]) -> Result<()> {
    let (tree, patch) = (tree.to_string_lossy(), mutant.path.to_string_lossy());
    output("git", &[&["-C", &tree, "apply"], options, &[&patch]].concat()).map(drop)
}

/// Building takes longer than running, because most variants are detected within a few seeds.
const QUICK_BUILD: [(&str, &str); 5] = [
    ("CARGO_PROFILE_RELEASE_LTO", "false"),
    ("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "256"),
    ("CARGO_PROFILE_RELEASE_INCREMENTAL", "true"),
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "1"),
    ("CARGO_PROFILE_RELEASE_DEBUG", "0"),
];

/// Applies each patch to a copy of the repository, and checks that the finder detects it. With
/// `names`, does so only for the variants whose names contain one of them.
pub(crate) fn run(finder: Finder, names: &[&str]) -> Result<()> {
    check(finder)?;
    let mut mutants = all(finder)?;
    mutants
        .retain(|mutant| names.is_empty() || names.iter().any(|name| mutant.name.contains(name)));
    ensure!(!mutants.is_empty(), "no variant has a name that contains one of {names:?}");
    let folder = root().join("target").join("mutants");
    let tree = folder.join("tree");
    let tree_name = tree.to_string_lossy().into_owned();
    if !tree.exists() {
        // By force, since git may still know a worktree that was deleted with `target`.
        output("git", &["worktree", "add", "--force", "--detach", &tree_name, "HEAD"])?;
    }
    let head = output("git", &["rev-parse", "HEAD"])?;
    let mut missed = Vec::new();
    for mutant in mutants {
        // This writes only files that differ, so that cargo builds only those again.
        output("git", &["-C", &tree_name, "reset", "--hard", "--quiet", head.trim()])?;
        apply(&tree, &mutant, &[])?;
        println!("mutant {}: {} must fire", mutant.name, mutant.checker);
        let mut simulate = command("cargo", &["run", "--quiet", "--release"]);
        simulate.args(["--package", "quorate-simulator", "--"]).args(&mutant.arguments);
        simulate.args(["--expect", &mutant.checker]);
        simulate.current_dir(&tree).envs(QUICK_BUILD);
        if run_command(simulate.env("CARGO_TARGET_DIR", folder.join("target"))).is_err() {
            missed.push(mutant.name);
        }
    }
    ensure!(missed.is_empty(), "not detected: {}", missed.join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_lists_each_variant_with_its_checker() {
        let mutant = |name: &str| Mutant {
            name: name.to_owned(),
            path: PathBuf::new(),
            checker: "recovery".to_owned(),
            arguments: Vec::new(),
        };
        let table = |rows: &str| format!("# A\n\n| variant | checker |\n|---|---|\n{rows}\n");
        let (a, b) = ("| `a` | `recovery` |\n", "| `b` | `recovery` |\n");
        let both = [mutant("a"), mutant("b")];
        let matches = |rows: &[&str]| compare_with_manual(&both, &table(&rows.concat())).is_ok();
        assert!(matches(&[a, b]));
        assert!(!matches(&[a]), "a row is missing");
        assert!(!matches(&[a, b, "| `c` | `recovery` |\n"]), "a patch is missing");
        assert!(!matches(&[a, "| `b` | `liveness` |\n"]), "another checker");
    }
}
