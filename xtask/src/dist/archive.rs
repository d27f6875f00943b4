//! Packs the program with its manual, licences, and the files that the manual names.

use std::fs;

use anyhow::Result;

use super::tarball::{self, Entry};
use super::{NOTICES, Release, chart, containerfile};
use crate::{book, files, program};

/// Files and folders of the repository. They keep their paths, which the manual's commands, the
/// program's messages and the alerts name.
const COPIED: [&str; 9] = [
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "LICENSE",
    "NOTICE",
    "README.md",
    "SECURITY.md",
    "deploy",
    "docs",
];
const COMPLETIONS: [Completion; 3] = [
    Completion { shell: "bash", path: "completions/quorate.bash" },
    Completion { shell: "fish", path: "completions/quorate.fish" },
    Completion { shell: "zsh", path: "completions/_quorate" },
];

struct Completion {
    shell: &'static str,
    path: &'static str,
}

pub(super) fn pack(release: &Release) -> Result<Vec<u8>> {
    let mut entries = vec![
        Entry::executable("quorate", fs::read(&release.program)?),
        Entry::new(NOTICES, release.notices.as_str()),
    ];
    for Completion { shell, path } in COMPLETIONS {
        entries.push(Entry::new(path, program::output(&release.program, &["completion", shell])?));
    }
    for copied in COPIED {
        for path in files::added(copied)? {
            // The Containerfile needs the sources, and the chart is added with its version.
            if path != containerfile::PATH && !path.starts_with(chart::FOLDER) {
                entries.push(Entry::copied(&path)?);
            }
        }
    }
    entries.extend(chart::entries(release)?.into_iter().map(|entry| entry.below(chart::FOLDER)));

    let book = tempfile::tempdir()?;
    book::build(book.path(), &format!("The Quorate {} manual", release.version))?;
    for path in files::below(book.path())? {
        let content = fs::read(book.path().join(&path))?;
        entries.push(Entry::new(&path.to_string_lossy(), content).below("book"));
    }
    let entries = entries.into_iter().map(|entry| entry.below(&release.name()));
    tarball::gzip(&tarball::pack(entries, release.committed)?)
}
