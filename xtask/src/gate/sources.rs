//! Hashes the files that a step depends on.
//!
//! Every file counts, except the packages of other families, and prose that the step does not read.

use std::collections::BTreeSet;
use std::fs;

use anyhow::Result;
use sha2::{Digest, Sha256};

use super::steps::{Reads, Scope, Step};
use crate::family::Family;
use crate::long::code_lines;
use crate::run::{output, root};
use crate::workspace::{self, Package};

/// Passing a step changes these files.
const RECORDS: &str = "xtask/passed/";
const HASH_BYTES: usize = 8;

/// The working tree at one moment, with uncommitted changes.
pub(super) struct Sources {
    compiler: String,
    packages: Vec<Package>,
    files: Vec<File>,
}

struct File {
    path: String,
    whole: Vec<u8>,
    /// The same hash without the lines of Rust that are comments.
    code: Vec<u8>,
    /// The pages that its code opens by a relative path, as a test of the manual's commands does.
    pages_read: Vec<String>,
}

impl File {
    fn new(path: &str, content: &[u8]) -> Self {
        let whole = Sha256::digest(content).to_vec();
        let mut file =
            Self { path: path.to_owned(), code: whole.clone(), whole, pages_read: Vec::new() };
        if path.ends_with(".rs") {
            let code = String::from_iter(code_lines(&String::from_utf8_lossy(content)));
            file.code = Sha256::digest(&code).to_vec();
            let pages = code.split("../docs/").skip(1).filter_map(|rest| rest.split('"').next());
            // The line above matches itself with an empty name, which would stand for every page.
            let pages = pages.filter(|page| !page.is_empty());
            file.pages_read = pages.map(|page| format!("docs/{page}")).collect();
        }
        file
    }

    fn is_prose(&self) -> bool {
        self.path.starts_with("docs/") || self.path.ends_with(".md")
    }
}

impl Sources {
    pub(super) fn read() -> Result<Self> {
        let listed =
            output("git", &["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
        // Sorted, because git lists new files apart, and a commit must not change the hash.
        let paths = BTreeSet::from_iter(listed.split_terminator('\0'));
        // Git still lists a file whose deletion is not committed.
        let read = |path| Some(File::new(path, &fs::read(root().join(path)).ok()?));
        Ok(Self {
            compiler: output("rustc", &["--version", "--verbose"])?,
            packages: workspace::packages()?,
            files: paths.into_iter().filter_map(read).collect(),
        })
    }

    pub(super) fn hash(&self, step: &Step) -> String {
        let ignored = self.ignored_folders(step);
        let is_ignored = |file: &File| ignored.iter().any(|folder| file.path.starts_with(folder));
        let files = Vec::from_iter(self.files.iter().filter(|file| !is_ignored(file)));
        let pages_read = Vec::from_iter(files.iter().flat_map(|file| &file.pages_read));
        let is_read = |file: &File| pages_read.iter().any(|page| file.path.starts_with(*page));

        let mut hash = Sha256::new_with_prefix(&self.compiler);
        for file in files {
            let content = match step.reads {
                Reads::CodeAndProse | Reads::Internet => &file.whole,
                Reads::Code if file.is_prose() && !is_read(file) => continue,
                Reads::Code => &file.code,
            };
            hash.update(&file.path);
            hash.update(content);
        }
        hash.finalize()[..HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// The records, and the packages that none of the step's families uses.
    fn ignored_folders(&self, step: &Step) -> Vec<&str> {
        let mut folders = vec![RECORDS];
        if let Scope::Full(families) = step.scope
            && families != Family::ALL
        {
            let used = workspace::used_by(&self.packages, families);
            let unused =
                self.packages.iter().filter(|package| !used.contains(package.name.as_str()));
            // Steps use `xtask` and `released` without depending on them.
            let is_below_a_family =
                |folder: &&str| folder.starts_with("crates/") || folder.starts_with("tests/");
            folders.extend(unused.map(|package| package.folder.as_str()).filter(is_below_a_family));
        }
        folders
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gate::find;

    const STEPS: [&str; 3] = ["etcdctl", "sql-dumps", "rustdoc"];

    /// The steps that a line at the end of this file outdates, with the real graph of packages.
    fn outdated_by(path: &str, line: &str) -> Vec<&'static str> {
        let test = File::new(
            "tests/sql/suite/a.rs",
            br#"include_str!("../../../docs/sql-operations/restore.md")"#,
        );
        let files = vec![File::new(path, b"a\n"), test];
        let packages = workspace::packages().unwrap();
        let mut sources = Sources { compiler: String::new(), packages, files };
        let before = STEPS.map(|name| sources.hash(find(name).unwrap()));
        sources.files[0] = File::new(path, format!("a\n{line}\n").as_bytes());
        let changed = STEPS
            .into_iter()
            .zip(before)
            .filter(|(name, hash)| sources.hash(find(name).unwrap()) != *hash);
        changed.map(|(name, _)| name).collect()
    }

    #[test]
    fn code_outdates_the_families_that_use_it() {
        assert_eq!(outdated_by("crates/sql-bind/src/lib.rs", "b"), ["sql-dumps", "rustdoc"]);
        assert_eq!(outdated_by("crates/consul/src/lib.rs", "b"), ["etcdctl", "rustdoc"]);
        for shared in [
            "crates/raft/src/lib.rs",
            "crates/archive/src/lib.rs",
            "Cargo.lock",
            "xtask/src/sql.rs",
        ] {
            assert_eq!(outdated_by(shared, "b"), STEPS, "{shared}");
        }
    }

    #[test]
    fn prose_outdates_only_the_steps_that_read_it() {
        assert_eq!(outdated_by("crates/raft/src/lib.rs", "/// b"), ["rustdoc"]);
        assert_eq!(outdated_by("README.md", "b"), ["rustdoc"]);
        assert_eq!(outdated_by("docs/sql-operations/restore.md", "b"), ["sql-dumps", "rustdoc"]);
    }

    #[test]
    fn this_file_does_not_read_the_whole_manual() {
        let file = File::new("xtask/src/gate/sources.rs", include_bytes!("sources.rs"));
        let is_read = |page: &str| file.pages_read.iter().any(|read| page.starts_with(read));
        assert!(!is_read("docs/reference/performance.md"), "{:?}", file.pages_read);
    }

    #[test]
    fn a_record_outdates_nothing() {
        assert_eq!(outdated_by("xtask/passed/steps.txt", "b"), [""; 0]);
    }
}
