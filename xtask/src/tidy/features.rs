//! Checks that the program, the tests and any selection of packages get the same features, so that
//! they share one build. `tests/features` explains how.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::Finding;
use crate::run::output;
use crate::workspace;

/// The crates of a build, each as `NAME VERSION|FEATURES`. A crate can occur twice, because build
/// scripts and macros get features of their own.
type Crates = BTreeSet<String>;

pub(crate) fn check(findings: &mut Vec<Finding>) -> Result<()> {
    // More packages can only add features. So if the smallest selection equals the largest, all do.
    let smallest = crates(&format!("{} --edges no-dev", workspace::select([])))?;
    let largest = crates("--workspace")?;
    findings.extend(
        differences(&smallest, &largest)
            .map(|what| Finding { place: "tests/features/Cargo.toml".to_owned(), what }),
    );
    Ok(())
}

fn crates(selection: &str) -> Result<Crates> {
    let tree = format!("tree --prefix none --format {{p}}|{{f}} {selection}");
    let tree = output("cargo", &Vec::from_iter(tree.split(' ')))?;
    let lines = tree.lines().filter(|line| line.contains('|'));
    let crates = Crates::from_iter(lines.map(|line| line.trim_end_matches(" (*)").to_owned()));
    ensure!(!crates.is_empty(), "`cargo tree {selection}` lists no crates");
    Ok(crates)
}

fn differences<'a>(smallest: &'a Crates, largest: &'a Crates) -> impl Iterator<Item = String> + 'a {
    smallest.difference(largest).filter_map(|line| line.rsplit_once('|')).map(|(name, features)| {
        let others = largest.iter().filter_map(|line| line.strip_prefix(name)?.strip_prefix('|'));
        format!(
            "{name} would be built twice: it has the features [{features}] here, but [{}] in \
             `cargo test --workspace`. Add the dependency that asks for them",
            Vec::from_iter(others).join("] or [")
        )
    })
}

#[test]
fn only_a_crate_with_other_features_is_reported() {
    let smallest = Crates::from(["a v1|std", "b v1|"].map(str::to_owned));
    let largest = Crates::from(["a v1|std", "b v1|mock", "c v1|"].map(str::to_owned));
    let found = Vec::from_iter(differences(&smallest, &largest));
    assert!(matches!(&found[..], [only] if only.starts_with("b v1") && only.contains("[mock]")));
}
