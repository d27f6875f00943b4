//! The data directory: its lock, and the file `node`, which says whose data it holds.
//!
//! That file has the bytes `QSQLNODE`, a version byte, a [`NodeFile`] in postcard's encoding, and
//! the CRC-32C of all that, little-endian.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_disk::{Disk, DiskError, Lock, OpenOptions};
use quorate_range_cluster::{HostError, Setup};
use quorate_range_placement::Roster;
use serde::{Deserialize, Serialize};

use crate::address::Address;

const MAGIC: &[u8] = b"QSQLNODE";
const VERSION: u8 = 1;
const FILE_BYTES_MAX: usize = 64 << 10;
const NODE: &str = "node";
const NODE_NEW: &str = "node.new";
const LOCK: &str = "node.lock";
/// The directory of the replicas. A member has its own `log` one level higher.
pub(crate) const RANGES: &str = "ranges";
/// Names in the directory of a member, or of etcd.
const OF_MEMBER: [&str; 4] = ["log", "store", "member", "consul-node"];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeFile {
    pub(crate) incarnation: u64,
    pub(crate) stage: Stage,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    /// Other nodes may have seen the incarnation.
    Waiting,
    /// The node belongs to this cluster. Its first replicas may be incomplete, and have not served.
    Entered(Roster),
    /// The replicas may hold votes and data.
    Serving(Roster),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum DirectoryError {
    #[error("--data-dir: {0}")]
    Disk(#[from] DiskError),
    #[error("another process uses {0}: stop it, or choose another --data-dir")]
    InUse(PathBuf),
    #[error("{0} holds the data of a member for etcd or Consul: choose another --data-dir")]
    OfMember(PathBuf),
    #[error("{0} is missing or outdated, but the directory holds data: restore that file")]
    Lost(PathBuf),
    #[error("{0} was emptied while the node ran: check that its disk is mounted")]
    Vanished(PathBuf),
    #[error("{0} is damaged: restore that file, and check the disk")]
    Damaged(PathBuf),
    #[error("{path} has format {found}, but this program knows only {VERSION}: upgrade it")]
    Newer { path: PathBuf, found: u8 },
}

/// A locked data directory.
pub(crate) struct Directory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    _lock: Box<dyn Lock>,
}

impl Stage {
    pub(crate) fn roster(&self) -> Option<&Roster> {
        match self {
            Self::Waiting => None,
            Self::Entered(roster) | Self::Serving(roster) => Some(roster),
        }
    }
}

impl NodeFile {
    /// The addresses of its cluster, if it has one.
    pub(crate) fn addresses(&self) -> Vec<Address> {
        let nodes = self.stage.roster().into_iter().flat_map(|roster| &roster.nodes);
        nodes.filter_map(|node| node.address.parse().ok()).collect()
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes =
            postcard::to_extend(self, [MAGIC, &[VERSION]].concat()).expect("plain data");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8], path: &Path) -> Result<Self, DirectoryError> {
        let damaged = || DirectoryError::Damaged(path.to_owned());
        let (content, checksum) = bytes.split_last_chunk().ok_or_else(damaged)?;
        let is_intact = crc32c::crc32c(content) == u32::from_le_bytes(*checksum);
        match content.strip_prefix(MAGIC).filter(|_| is_intact) {
            Some([VERSION, body @ ..]) => postcard::from_bytes(body).map_err(|_| damaged()),
            Some(&[found, ..]) => Err(DirectoryError::Newer { path: path.to_owned(), found }),
            _ => Err(damaged()),
        }
    }
}

impl Directory {
    /// Creates the directory if it is missing.
    pub(crate) fn lock(disk: Arc<dyn Disk>, path: &Path) -> Result<Self, DirectoryError> {
        let path = path.to_owned();
        disk.create_directory(&path)?;
        let names = disk.list(&path)?;
        let has = |name| names.iter().any(|found| found == name);
        if !has(NODE) && OF_MEMBER.into_iter().any(has) {
            return Err(DirectoryError::OfMember(path));
        }
        match disk.lock(&path.join(LOCK)) {
            Err(DiskError::Locked { .. }) => Err(DirectoryError::InUse(path)),
            lock => Ok(Self { disk, path, _lock: lock? }),
        }
    }

    /// Returns `None` for a new node.
    pub(crate) fn read(&self) -> Result<Option<NodeFile>, DirectoryError> {
        // A killed process may have left a rename that is visible, but not durable.
        self.disk.sync_directory(&self.path)?;
        let path = self.path.join(NODE);
        let file = match self.disk.open(&path, OpenOptions::ReadOnly) {
            Err(DiskError::NotFound { .. }) => None,
            file => {
                let mut bytes = vec![0; FILE_BYTES_MAX];
                let length = file?.read_at(0, &mut bytes)?;
                Some(NodeFile::decode(&bytes[..length], &path)?)
            }
        };
        let has_cluster = file.as_ref().is_some_and(|file| file.stage != Stage::Waiting);
        if !has_cluster && self.disk.exists(&self.path.join(RANGES))? {
            return Err(DirectoryError::Lost(path));
        }
        Ok(file)
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn write(&self, content: &NodeFile) -> Result<(), DiskError> {
        let new = self.path.join(NODE_NEW);
        let file = self.disk.open(&new, OpenOptions::Create)?;
        file.set_length(0)?;
        file.write_at(0, &content.encode())?;
        file.sync()?;
        self.disk.rename(&new, &self.path.join(NODE))?;
        self.disk.sync_directory(&self.path)
    }

    /// Writes the first replicas, unless `file` says that they may have served.
    pub(crate) fn furnish(&self, file: NodeFile, setup: &Setup) -> Result<(), HostError> {
        if let Stage::Entered(roster) = file.stage {
            quorate_range_cluster::found(setup)?;
            self.write(&NodeFile { stage: Stage::Serving(roster), ..file })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use quorate_disk::MemoryDisk;
    use quorate_range_placement::{NodeNumber, Process};

    use super::*;
    use crate::founding::tests::cluster;

    fn file(stage: Stage) -> NodeFile {
        NodeFile { incarnation: 1, stage }
    }

    fn lock(disk: &MemoryDisk) -> Directory {
        Directory::lock(Arc::new(disk.clone()), Path::new("d")).unwrap()
    }

    fn setup(disk: &MemoryDisk) -> Setup {
        Setup {
            disk: Arc::new(disk.clone()),
            directory: Path::new("d").join(RANGES),
            roster: cluster(),
            process: Process { node: NodeNumber(1), boot: 1 },
            config: quorate_range_host::Config::tiny(),
        }
    }

    fn with_checksum(content: &[u8]) -> Result<NodeFile, DirectoryError> {
        let bytes = [content, &crc32c::crc32c(content).to_le_bytes()].concat();
        NodeFile::decode(&bytes, Path::new(NODE))
    }

    const SAMPLE: &[u8] = b"QSQLNODE\x01\x01\x02\x07\x01\x01\x01\x03n:1\x01z";

    #[test]
    fn the_file_keeps_its_bytes_and_reveals_damage() {
        let content = file(Stage::Serving(cluster()));
        assert_eq!(with_checksum(SAMPLE).unwrap(), content);
        assert!(matches!(
            with_checksum(b"QSQLNODE\x02"),
            Err(DirectoryError::Newer { found: 2, .. })
        ));
        for position in 0..content.encode().len() {
            let mut bytes = content.encode();
            bytes[position] ^= 3;
            assert!(matches!(
                NodeFile::decode(&bytes, Path::new(NODE)),
                Err(DirectoryError::Damaged(_))
            ));
        }
    }

    #[test]
    fn fuzz_node_files() {
        quorate_fuzz::fuzz(1, &[SAMPLE], |content| with_checksum(content).is_ok());
    }

    #[test]
    fn a_founding_survives_a_power_cut_at_every_step() {
        let finish = |directory: &Directory, disk: &MemoryDisk| {
            if directory.read().ok()??.stage == Stage::Waiting {
                directory.write(&file(Stage::Entered(cluster()))).ok()?;
            }
            directory.furnish(directory.read().ok()??, &setup(disk)).ok()
        };
        let mut completed = 0;
        // Each seed keeps other unsynced writes.
        for seed in 0.. {
            let disk = MemoryDisk::new(seed);
            let directory = lock(&disk);
            directory.write(&file(Stage::Waiting)).unwrap();
            disk.cut_power_after(seed / 4);
            let may_have_served = finish(&directory, &disk).is_some();
            drop(directory);
            disk.crash();
            let directory = lock(&disk);
            if may_have_served {
                assert_eq!(directory.read().unwrap(), Some(file(Stage::Serving(cluster()))));
                completed += 1;
            }
            finish(&directory, &disk).expect("the next start completes it");
            quorate_range_host::start(&setup(&disk), || 0).expect("the data opens");
            if completed == 8 {
                return assert!(seed > 80, "the power cuts had no effect");
            }
        }
    }

    #[test]
    fn data_beside_an_outdated_file_is_refused() {
        let disk = MemoryDisk::new(0);
        let directory = lock(&disk);
        directory.furnish(file(Stage::Entered(cluster())), &setup(&disk)).unwrap();
        directory.write(&file(Stage::Waiting)).unwrap();
        assert!(matches!(directory.read(), Err(DirectoryError::Lost(_))));
    }
}
