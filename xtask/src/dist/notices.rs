//! Collects the licences of the crates in the program. Most must accompany every copy. PostgreSQL's licence
//! is in `NOTICE`, which the archive also has.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::run::output;

/// The beginnings of the names of files with a licence.
const NAMES: [&str; 5] = ["copying", "copyright", "licence", "license", "notice"];
/// Prints the name and version of each crate in the program.
const TREE: &str = "tree --locked --package quorate-server --edges normal --prefix none";

/// Returns each different text once, after the crates that have it.
pub(crate) fn collect() -> Result<String> {
    let tree = output("cargo", &Vec::from_iter(TREE.split(' ')))?;
    let linked: BTreeSet<_> = tree.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    let metadata = ["metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"];
    let metadata: Value = serde_json::from_str(&output("cargo", &metadata)?)?;
    let mut crates_by_text = BTreeMap::<String, Vec<String>>::new();
    for package in metadata["packages"].as_array().context("cargo lists no packages")? {
        let field = |name: &str| package[name].as_str().unwrap_or_default();
        // Our own crates have a path after their version, and procedural macros a remark.
        let name = format!("{} v{}", field("name"), field("version"));
        if !linked.contains(name.as_str()) {
            continue;
        }
        let mut texts = texts_in(&Path::new(field("manifest_path")).with_file_name(""))?;
        // This crate has Snowball's licence only in a comment.
        if field("name") == "pagefind_stem" {
            let path = Path::new(field("manifest_path")).with_file_name("src/lib.rs");
            let source = fs::read_to_string(path)?;
            let comment = source.split_inclusive('\n').filter_map(|line| line.strip_prefix(" * "));
            texts.push(comment.collect());
        }
        if texts.is_empty() {
            texts.push(format!("{}: see {}\n", field("license"), field("repository")));
        }
        for text in texts {
            crates_by_text.entry(text).or_default().push(name.clone());
        }
    }
    let mut notices = "The program contains these crates, under these licences.\n".to_owned();
    for (text, crates) in crates_by_text {
        write!(notices, "\n======== {}\n\n{text}", crates.join(", "))?;
    }
    Ok(notices)
}

fn texts_in(folder: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_lowercase();
        if NAMES.iter().any(|start| name.starts_with(start)) && entry.path().is_file() {
            texts.push(String::from_utf8_lossy(&fs::read(entry.path())?).into_owned());
        }
    }
    Ok(texts)
}

#[test]
fn notices_cover_linked_crates_only() {
    let notices = collect().unwrap();
    assert!(notices.contains("tokio v1.") && notices.contains("Tokio Contributors"));
    assert!(notices.contains("Dr Martin Porter"));
    assert!(!notices.contains("proptest v") && !notices.contains("quorate-raft v"));
}
