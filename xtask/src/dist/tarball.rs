//! Packs files so that the same files give the same bytes on every system.

use std::fs;
use std::io::Write as _;

use anyhow::{Context, Result};
use flate2::Compression;
use flate2::write::GzEncoder;
use sha2::{Digest, Sha256};

use crate::run::root;

const READABLE: u32 = 0o644;
const EXECUTABLE: u32 = 0o755;

/// A file in an archive.
pub(super) struct Entry {
    pub(super) path: String,
    mode: u32,
    pub(super) content: Vec<u8>,
}

impl Entry {
    pub(super) fn new(path: &str, content: impl Into<Vec<u8>>) -> Self {
        Self { path: path.to_owned(), mode: READABLE, content: content.into() }
    }

    pub(super) fn executable(path: &str, content: Vec<u8>) -> Self {
        Self { mode: EXECUTABLE, ..Self::new(path, content) }
    }

    /// A file of the repository, under its own path.
    pub(super) fn copied(path: &str) -> Result<Self> {
        let content = fs::read(root().join(path)).with_context(|| format!("cannot read {path}"))?;
        Ok(Self::new(path, content))
    }

    pub(super) fn below(self, folder: &str) -> Self {
        Self { path: format!("{folder}/{}", self.path), ..self }
    }
}

/// `modified` is the time of the entries, in seconds since 1970.
pub(super) fn pack(entries: impl IntoIterator<Item = Entry>, modified: u64) -> Result<Vec<u8>> {
    let mut entries = Vec::from_iter(entries);
    entries.sort_by(|one, other| one.path.cmp(&other.path));
    let mut archive = tar::Builder::new(Vec::new());
    for Entry { path, mode, content } in entries {
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(content.len() as u64);
        header.set_mode(mode);
        header.set_mtime(modified);
        header.set_uid(0);
        header.set_gid(0);
        archive.append_data(&mut header, path, content.as_slice())?;
    }
    Ok(archive.into_inner()?)
}

pub(super) fn gzip(bytes: &[u8]) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}

pub(super) fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).into_iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn an_archive_is_sorted_and_keeps_modes() {
    let program = || Entry::executable("quorate", b"program".into()).below("q");
    let licence = || Entry::new("LICENSE", "text").below("q");
    let packed = gzip(&pack([program(), licence()], 7).unwrap()).unwrap();
    assert_eq!(packed, gzip(&pack([licence(), program()], 7).unwrap()).unwrap());

    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(packed.as_slice()));
    let listed = archive.entries().unwrap().map(|entry| {
        let header = entry.unwrap().header().clone();
        let (mode, modified) = (header.mode().unwrap(), header.mtime().unwrap());
        format!("{} {mode:o} {modified}", header.path().unwrap().display())
    });
    assert_eq!(listed.collect::<Vec<_>>(), ["q/LICENSE 644 7", "q/quorate 755 7"]);
}
