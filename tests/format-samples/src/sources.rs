//! Finds the types that no test has named as a root, and that no root reaches.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::{recorded, type_of};

/// The enums, and structs with named fields, that derive `Serialize` in a crate of the database and
/// have no recorded sample.
///
/// # Panics
/// If the sources cannot be read.
pub fn types_without_samples() -> Vec<String> {
    let recorded = recorded();
    let sampled = recorded.lines().filter_map(|line| type_of(line).split('<').next());
    let sampled = BTreeSet::from_iter(sampled);
    let mut missing = Vec::new();
    for directory in entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../crates")) {
        let name = directory.file_name().unwrap().to_string_lossy().replace('-', "_");
        if name.starts_with("sql") || name.starts_with("range") {
            let types = serialized_types(&directory.join("src"));
            missing.extend(types.iter().map(|short| format!("{name}::{short}")));
        }
    }
    missing.retain(|name| !sampled.contains(name.as_str()));
    missing.sort();
    missing
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    directory.read_dir().unwrap().map(|entry| entry.unwrap().path())
}

fn serialized_types(path: &Path) -> Vec<String> {
    if path.is_dir() {
        return entries(path).flat_map(|entry| serialized_types(&entry)).collect();
    }
    if path.extension().is_none_or(|extension| extension != "rs") {
        return Vec::new();
    }
    let source = std::fs::read_to_string(path).unwrap();
    source.split("\n#[derive(").skip(1).filter_map(serialized_type).map(String::from).collect()
}

/// `item` begins with a list of derived traits.
fn serialized_type(item: &str) -> Option<&str> {
    let (_, rest) = item.split_once(")]").filter(|(traits, _)| traits.contains("Serialize"))?;
    let (_, declaration) =
        rest.lines().find_map(|line| line.split_once("struct ").or(line.split_once("enum ")))?;
    declaration.strip_suffix('{')?.split(['<', ' ']).next()
}
