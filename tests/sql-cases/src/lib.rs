//! The file formats for test cases of SQL. Simulated nodes, real nodes and PostgreSQL all run the
//! files through this crate. Its functions panic instead of returning errors.

mod exchange;
pub mod logic;
pub mod script;

use std::fs;
use std::path::{Path, PathBuf};

/// The files at or below a path, in order.
pub fn files(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    let mut found = Vec::from_iter(entries.flatten().flat_map(|entry| files(&entry.path())));
    found.sort();
    found
}

fn in_repository(path: &str) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2);
    root.expect("this crate is in tests/").join(path)
}
