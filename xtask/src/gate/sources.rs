//! Hashes the files that a step reads.
//!
//! Every file counts, unless a rule here says that the step does not read it.

use std::collections::BTreeSet;
use std::{fs, io};

use anyhow::Result;
use sha2::{Digest, Sha256};

use super::parts::{Parts, part_of};
use super::steps::{Reads, Step};
use crate::files::code_lines;
use crate::run::{output, root};
use crate::workspace::{self, Package};

/// Passing a step changes these files.
const RECORDS: &str = "xtask/passed/";
/// Folders that a step runs only through one part of xtask.
const OWNED: [Owned; 5] = [
    Owned { folder: ".github/", part: "tidy" },
    Owned { folder: "crates/console/web/", part: "web" },
    Owned { folder: "tests/benchmarks/", part: "measure" },
    Owned { folder: "tests/costs/", part: "costs" },
    Owned { folder: "tools/openraft/", part: "versus_library" },
];
const HASH_BYTES: usize = 8;

struct Owned {
    folder: &'static str,
    part: &'static str,
}

/// The working tree at one moment, with uncommitted changes.
pub(super) struct Sources {
    compiler: String,
    packages: Vec<Package>,
    parts: Parts,
    files: Vec<File>,
}

struct File {
    path: String,
    whole: Vec<u8>,
    /// The same hash without the lines of Rust that are comments.
    code: Vec<u8>,
    /// Whether clap may turn its comments into the program's help, which the manual repeats.
    has_help: bool,
}

impl File {
    fn new(path: &str, content: &[u8]) -> Self {
        let whole = Sha256::digest(content).to_vec();
        if !path.ends_with(".rs") {
            return Self { path: path.to_owned(), code: whole.clone(), whole, has_help: false };
        }
        let code = String::from_iter(code_lines(&String::from_utf8_lossy(content)));
        let has_help = path.starts_with("crates/") && code.contains("clap::");
        Self { path: path.to_owned(), whole, code: Sha256::digest(code).to_vec(), has_help }
    }

    fn is_prose(&self) -> bool {
        self.path.starts_with("docs/") || self.path.ends_with(".md")
    }

    /// A page of the manual, or a document at the root.
    fn is_manual(&self) -> bool {
        self.path.starts_with("docs/") || (self.is_prose() && !self.path.contains('/'))
    }
}

/// A link counts by the path of its target, which has its own rules. The console embeds pages of the
/// manual through links, and those must not pass for its code.
fn content_of(path: &str) -> io::Result<Vec<u8>> {
    let path = root().join(path);
    match fs::read_link(&path) {
        Ok(target) => Ok(target.into_os_string().into_encoded_bytes()),
        Err(_) => fs::read(path),
    }
}

/// What one step runs.
struct Reach<'a> {
    step: &'a Step,
    packages: &'a [Package],
    /// The names of the packages of its families, and of their dependencies.
    used: BTreeSet<&'a str>,
    parts: BTreeSet<&'a str>,
}

impl Reach<'_> {
    /// The hash of as much of the file as the step reads.
    fn content<'f>(&self, file: &'f File) -> Option<&'f [u8]> {
        let is_readme = |package: &Package| file.path == format!("{}README.md", package.folder);
        match self.step.reads {
            _ if file.path.starts_with(RECORDS) => None,
            Reads::Everything | Reads::Internet => Some(&file.whole),
            Reads::Workspace if file.is_prose() && !self.packages.iter().any(is_readme) => None,
            Reads::Workspace => Some(&file.whole),
            Reads::CodeAndManual if file.is_manual() || file.has_help => Some(&file.whole),
            Reads::Code | Reads::CodeAndManual => {
                (!file.is_prose() && self.runs(&file.path)).then_some(&file.code)
            }
        }
    }

    fn runs(&self, path: &str) -> bool {
        let owner = OWNED.iter().find(|owned| path.starts_with(owned.folder));
        if let Some(part) = owner.map(|owned| owned.part).or(part_of(path)) {
            return self.parts.contains(part);
        }
        // Steps use packages without a family, such as `features`, without depending on them.
        let mut packages = self.packages.iter().filter(|package| !package.families.is_empty());
        let Some(package) = packages.find(|package| path.starts_with(&package.folder)) else {
            return true;
        };
        let is_own = package.families.iter().any(|family| self.step.families.contains(family));
        let is_test = path[package.folder.len()..].starts_with("tests/");
        is_own || (self.used.contains(package.name.as_str()) && !is_test)
    }
}

impl Sources {
    pub(super) fn read() -> Result<Self> {
        let listed =
            output("git", &["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
        let mut sources = Self {
            compiler: output("rustc", &["--version", "--verbose"])?,
            packages: workspace::packages()?,
            parts: Parts::default(),
            files: Vec::new(),
        };
        // Sorted, because git lists new files apart, and a commit must not change the hash.
        for path in BTreeSet::from_iter(listed.split_terminator('\0')) {
            // Git still lists a file whose deletion is not committed.
            if let Ok(content) = content_of(path) {
                sources.add(path, &content);
            }
        }
        Ok(sources)
    }

    fn add(&mut self, path: &str, content: &[u8]) {
        if let Some(part) = part_of(path).filter(|_| path.ends_with(".rs")) {
            self.parts.add(part, &String::from_utf8_lossy(content));
        }
        self.files.push(File::new(path, content));
    }

    pub(super) fn hash(&self, step: &Step) -> String {
        let reach = self.reach(step);
        let mut hash = Sha256::new_with_prefix(&self.compiler);
        hash.update(step.definition);
        for file in &self.files {
            if let Some(content) = reach.content(file) {
                hash.update(&file.path);
                hash.update(content);
            }
        }
        hash.finalize()[..HASH_BYTES].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    fn reach<'a>(&'a self, step: &'a Step) -> Reach<'a> {
        Reach {
            step,
            packages: &self.packages,
            used: workspace::used_by(&self.packages, step.families),
            parts: self.parts.used_by(step.definition),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::LazyLock;

    use super::*;
    use crate::files;
    use crate::gate::steps::STEPS;

    /// Of the real xtask, and the real graph of packages.
    static SOURCES: LazyLock<Sources> = LazyLock::new(|| {
        let packages = workspace::packages().unwrap();
        let mut sources =
            Sources { compiler: String::new(), packages, parts: Parts::default(), files: vec![] };
        for path in files::tracked("xtask/src").unwrap() {
            sources.add(&path, files::read(&path).unwrap().as_bytes());
        }
        sources
    });

    /// The steps that a line at the end of this file outdates, apart from those that read everything.
    fn outdated_by(path: &str, line: &str) -> Vec<&'static str> {
        let (old, new) =
            (File::new(path, b"a\n"), File::new(path, format!("a\n{line}\n").as_bytes()));
        let is_outdated = |step: &&Step| {
            let reach = SOURCES.reach(step);
            !matches!(step.reads, Reads::Everything | Reads::Internet)
                && reach.content(&old) != reach.content(&new)
        };
        STEPS.iter().filter(is_outdated).map(|step| step.name).collect()
    }

    fn among<const N: usize>(steps: [&'static str; N], path: &str) -> Vec<&'static str> {
        let outdated = outdated_by(path, "b");
        steps.into_iter().filter(|step| outdated.contains(step)).collect()
    }

    #[test]
    fn code_outdates_the_families_that_use_it() {
        let steps = ["etcdctl", "sql-dumps", "rustdoc"];
        assert_eq!(among(steps, "crates/sql-bind/src/lib.rs"), ["sql-dumps", "rustdoc"]);
        assert_eq!(among(steps, "crates/consul/src/lib.rs"), ["etcdctl", "rustdoc"]);
        assert_eq!(among(steps, "crates/raft/tests/raft/main.rs"), ["rustdoc"]);
        for shared in [
            "crates/raft/src/lib.rs",
            "crates/archive/src/lib.rs",
            "tests/features/Cargo.toml",
            "Cargo.lock",
            "xtask/Cargo.toml",
            "xtask/src/run.rs",
        ] {
            assert_eq!(among(steps, shared), steps, "{shared}");
        }
    }

    #[test]
    fn a_part_of_xtask_outdates_its_own_steps() {
        let steps = ["etcdctl", "sql-dumps", "more-costs", "release", "web"];
        assert_eq!(among(steps, "xtask/src/sql.rs"), ["sql-dumps"]);
        assert_eq!(among(steps, "xtask/src/suites.rs"), ["etcdctl"]);
        assert_eq!(among(steps, "xtask/src/dist/oci.rs"), ["release"]);
        assert_eq!(among(steps, "xtask/release/demo.sh"), ["release"]);
        assert_eq!(among(steps, "tests/costs/release.txt"), ["more-costs"]);
        assert_eq!(among(steps, "crates/console/web/tests/a.test.ts"), ["web"]);
        assert_eq!(among(steps, "xtask/src/gate/steps.rs"), [""; 0]);
    }

    #[test]
    fn each_step_names_its_part_and_each_owned_folder_exists() {
        for step in STEPS {
            assert!(!SOURCES.reach(step).parts.is_empty(), "{}", step.definition);
        }
        for Owned { folder, part } in OWNED {
            assert!(root().join(folder).is_dir(), "{folder}");
            assert!(SOURCES.parts.used_by(&format!("{part}::run")).contains(part), "{part}");
        }
    }

    #[test]
    fn prose_outdates_only_the_steps_that_read_it() {
        for page in ["README.md", "docs/sql-operations/restore.md"] {
            assert_eq!(outdated_by(page, "b"), ["reference", "tutorials", "manual", "release"]);
        }
        assert_eq!(outdated_by("crates/raft-founding/design/copies.md", "b"), [""; 0]);
        let cargo = ["build", "tests", "examples", "clippy", "rustdoc", "packages", "deny"];
        assert_eq!(outdated_by("crates/raft/src/lib.rs", "/// b"), cargo);
        assert_eq!(outdated_by("crates/raft/README.md", "b"), cargo);
    }

    #[test]
    fn the_help_of_a_flag_outdates_the_page_of_flags() {
        let path = "crates/range-node/src/flags.rs";
        let source = files::read(path).unwrap();
        let [old, new] = [source.clone(), source.replace("/// ", "/// b")]
            .map(|source| File::new(path, source.as_bytes()));
        let is_outdated = |name| {
            let reach = SOURCES.reach(crate::gate::find(name).unwrap());
            reach.content(&old) != reach.content(&new)
        };
        assert!(is_outdated("reference") && !is_outdated("sql-dumps"));
    }

    #[test]
    fn a_page_that_the_console_embeds_is_not_its_code() {
        let link = content_of("crates/console/manual/backup.txt").unwrap();
        assert_eq!(link, b"../../../docs/store/backup.md");
    }

    #[test]
    fn a_step_is_outdated_by_its_own_definition() {
        let changed = Step { definition: "other options", ..STEPS[0] };
        assert_ne!(SOURCES.hash(&changed), SOURCES.hash(&STEPS[0]));
    }

    #[test]
    fn a_record_outdates_nothing() {
        let record = File::new("xtask/passed/steps.txt", b"a");
        assert!(STEPS.iter().all(|step| SOURCES.reach(step).content(&record).is_none()));
    }
}
