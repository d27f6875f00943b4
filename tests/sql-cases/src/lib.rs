//! The file formats for test cases of SQL. Simulated nodes, real nodes and PostgreSQL all run the
//! files through this crate. Its functions panic instead of returning errors.

mod budget;
mod exchange;
pub mod logic;
pub mod script;

use std::fs;
use std::path::{Path, PathBuf};

/// The files at or below a path, in order, without the copies that editors and patches leave.
pub fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    let paths = entries.flatten().map(|entry| entry.path()).filter(|path| !is_leftover(path));
    let mut found = Vec::from_iter(paths.flat_map(|path| files(&path)));
    found.sort();
    found
}

fn is_leftover(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.starts_with(['.', '#']) || ["~", ".orig", ".rej"].iter().any(|end| name.ends_with(end))
}

fn in_repository(path: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    root.expect("this crate is in tests/").join(path)
}
