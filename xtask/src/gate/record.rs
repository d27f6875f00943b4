//! Remembers which steps have passed on which sources. The file is committed, so that `--full` can
//! continue in another clone.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::run::root;

const HEADER: &str =
    "# Written by .ci/run: each step that has passed, the hash of its sources, and its seconds.\n";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pass {
    pub(super) hash: String,
    pub(super) seconds: u64,
}

pub(super) struct Record {
    path: PathBuf,
}

impl Record {
    pub(super) fn of_repository() -> Self {
        Self { path: root().join("xtask/passed/steps.txt") }
    }

    /// The latest pass of each step. An unreadable line is left out, so its step runs again.
    pub(super) fn read(&self) -> Result<BTreeMap<String, Pass>> {
        let text = match fs::read_to_string(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            text => text.with_context(|| format!("cannot read {}", self.path.display()))?,
        };
        let parse = |line: &str| {
            let [step, hash, seconds] = Vec::from_iter(line.split_whitespace())[..] else {
                return None;
            };
            Some((step.to_owned(), Pass { hash: hash.to_owned(), seconds: seconds.parse().ok()? }))
        };
        Ok(text.lines().filter_map(parse).collect())
    }

    /// Replaces the pass of a step, or removes it.
    pub(super) fn set(&self, step: &str, pass: Option<Pass>) -> Result<()> {
        // Another lane or another run may end a step at the same time.
        let folder = File::open(self.path.with_file_name(""))?;
        folder.lock()?;
        let mut passes = self.read()?;
        passes.remove(step);
        passes.extend(pass.map(|pass| (step.to_owned(), pass)));
        let mut text = HEADER.to_owned();
        for (step, Pass { hash, seconds }) in passes {
            text += &format!("{step:<18} {hash} {seconds:>5}\n");
        }
        fs::write(&self.path, text).with_context(|| format!("cannot write {}", self.path.display()))
    }
}

#[test]
fn a_pass_stays_until_its_step_fails() {
    let folder = tempfile::tempdir().unwrap();
    let record = Record { path: folder.path().join("steps.txt") };
    assert!(record.read().unwrap().is_empty());
    fs::write(&record.path, "<<<<<<< HEAD\nweb ab soon\n").unwrap();
    let pass = Pass { hash: "ab".to_owned(), seconds: 7 };
    record.set("chaos", Some(pass.clone())).unwrap();
    record.set("mesh", Some(pass.clone())).unwrap();
    record.set("chaos", None).unwrap();
    assert_eq!(record.read().unwrap(), BTreeMap::from([("mesh".to_owned(), pass)]));
}
