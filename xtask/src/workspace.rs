//! The packages of the workspace, and how to select some without building their dependencies again.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::family::Family;
use crate::run::{self, root};

pub(crate) struct Package {
    pub(crate) name: String,
    /// Its path in the repository, with a final slash.
    pub(crate) folder: String,
    /// Empty for the repository's tools.
    pub(crate) families: Vec<Family>,
    /// The names of its dependencies, also those of its tests, but not the optional ones.
    pub(crate) dependencies: Vec<String>,
    pub(crate) tests: Vec<IntegrationTest>,
}

pub(crate) struct IntegrationTest {
    pub(crate) name: String,
    /// The folder of its root module, with a final slash.
    pub(crate) folder: String,
}

/// The folder of this file in the repository, with a final slash.
fn folder_of(file: &Value) -> Option<String> {
    let folder = Path::new(file.as_str()?).parent()?.strip_prefix(root()).ok()?;
    Some(format!("{}/", folder.display()))
}

impl Package {
    fn parse(package: &Value) -> Option<Self> {
        let name_of = |value: &Value| value["name"].as_str().map(str::to_owned);
        let tests = package["targets"].as_array()?.iter().filter(|it| it["kind"][0] == "test");
        let parse_test = |test: &Value| {
            Some(IntegrationTest { name: name_of(test)?, folder: folder_of(&test["src_path"])? })
        };
        let dependencies = package["dependencies"].as_array()?.iter();
        let required = dependencies.filter(|dependency| dependency["optional"] == false);
        let families = package["metadata"]["quorate"]["families"].as_array().into_iter().flatten();
        Some(Self {
            families: families.map(|name| Family::parse(name.as_str()?)).collect::<Option<_>>()?,
            name: name_of(package)?,
            folder: folder_of(&package["manifest_path"])?,
            tests: tests.map(parse_test).collect::<Option<_>>()?,
            dependencies: required.map(name_of).collect::<Option<_>>()?,
        })
    }
}

pub(crate) fn packages() -> Result<Vec<Package>> {
    let metadata = run::output("cargo", &["metadata", "--no-deps", "--format-version=1"])?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let packages = metadata["packages"].as_array().context("cargo lists no packages")?;
    let parsed: Option<_> = packages.iter().map(Package::parse).collect();
    parsed.context("cannot read the output of `cargo metadata`")
}

/// The families of the package that has this file.
pub(crate) fn families_of<'a>(packages: &'a [Package], path: &str) -> &'a [Family] {
    let package = packages.iter().find(|package| path.starts_with(&package.folder));
    package.map_or(&[], |package| &package.families)
}

/// The names of the packages of these families, and of all that they depend on.
///
/// Optional dependencies do not count. They are how the program and `testkit` join the two
/// families that otherwise do not know each other.
pub(crate) fn used_by<'a>(packages: &'a [Package], families: &[Family]) -> BTreeSet<&'a str> {
    let is_member = |package: &&Package| package.families.iter().any(|own| families.contains(own));
    let mut unvisited = Vec::from_iter(packages.iter().filter(is_member));
    let mut used = BTreeSet::new();
    while let Some(package) = unvisited.pop() {
        if used.insert(package.name.as_str()) {
            unvisited
                .extend(packages.iter().filter(|other| package.dependencies.contains(&other.name)));
        }
    }
    used
}

/// Cargo's options for these packages. With the package `features` among them, all dependencies get
/// the features that they have in a build of the whole workspace.
pub(crate) fn select<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names = ["features"].into_iter().chain(names);
    Vec::from_iter(names.map(|name| format!("-p {name}"))).join(" ")
}

#[test]
fn the_manifest_decides_the_families() {
    let packages = packages().unwrap();
    assert_eq!(families_of(&packages, "crates/wal/src/lib.rs"), [Family::Raft]);
    assert_eq!(families_of(&packages, "crates/archive/src/lib.rs"), [Family::Store, Family::Sql]);
    assert_eq!(families_of(&packages, "tests/ranges/suite/main.rs"), [Family::Sql]);
    assert_eq!(families_of(&packages, "xtask/src/sql.rs"), []);
}

#[test]
fn every_crate_has_a_family() {
    let mut crates = packages().unwrap();
    crates.retain(|package| package.folder.starts_with("crates/") && package.families.is_empty());
    let names = Vec::from_iter(crates.into_iter().map(|package| package.name));
    assert!(names.is_empty(), "set `families` in [package.metadata.quorate] of {names:?}");
}
