//! Reads and writes files, with their paths in the errors.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::run::{output, root};

/// Reads a text file of the repository.
pub(crate) fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref();
    fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {}", path.display()))
}

/// Writes a file, and creates its directory.
pub(crate) fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    let created = path.parent().map_or(Ok(()), fs::create_dir_all);
    let written = created.and_then(|()| fs::write(path, content));
    written.with_context(|| format!("cannot write {}", path.display()))
}

/// The files in a folder of the repository that git tracks or would track, by their paths from the root.
pub(crate) fn tracked(folder: &str) -> Result<Vec<String>> {
    listed_by_git(&["ls-files", "--cached", "--others", "--exclude-standard", folder])
}

/// Like [`tracked`], but only the files that were added to git. A stray file may hold a secret.
pub(crate) fn added(folder: &str) -> Result<Vec<String>> {
    listed_by_git(&["ls-files", "--cached", folder])
}

fn listed_by_git(arguments: &[&str]) -> Result<Vec<String>> {
    let listed = output("git", arguments)?;
    // Git still lists a file whose deletion is not committed.
    Ok(listed.lines().filter(|path| root().join(path).is_file()).map(str::to_owned).collect())
}

/// All files below a directory, by their paths from it.
pub(crate) fn below(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let mut unvisited = vec![PathBuf::new()];
    while let Some(folder) = unvisited.pop() {
        for entry in fs::read_dir(directory.join(&folder))? {
            let entry = entry?;
            let list = if entry.file_type()?.is_dir() { &mut unvisited } else { &mut files };
            list.push(folder.join(entry.file_name()));
        }
    }
    files.sort();
    Ok(files)
}

/// Omits the lines of Rust that are comments, so that rewording one does not discard hours of runs.
pub(crate) fn code_lines(source: &str) -> impl Iterator<Item = &str> {
    source.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//"))
}

#[test]
fn only_comments_are_no_code() {
    let source = "//! a\nfn b() {\n    // c\n    d(\"//\"); // e\n}\n";
    assert_eq!(String::from_iter(code_lines(source)), "fn b() {\n    d(\"//\"); // e\n}\n");
}
