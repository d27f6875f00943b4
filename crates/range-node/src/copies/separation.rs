//! `quorate sql separate`: gives a copied directory the ID of a new cluster.
//!
//! The log and the system range keep the old ID, so the command rewrites no data. The file `separated`
//! has a version byte, a [`Separation`] in postcard's encoding, and the CRC-32C of both, little-endian.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use quorate_disk::RealDisk;
use quorate_net::mark::{Opening, OwnMark};
use quorate_raft_founding::mark::{Doubting, Mark};
use serde::{Deserialize, Serialize};

use super::UNKNOWN_TERM;
use crate::address::Address;
use crate::admin::client::say;
use crate::directory::Directory;
use crate::error::NodeError;
use crate::node_file::Stage;

const FILE: &str = "separated";
const VERSION: u8 = 1;

/// The flags of `quorate sql separate`.
#[derive(Debug, Args)]
pub struct SeparateFlags {
    /// Copied directory of a node that does not run.
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: PathBuf,
    /// Name from which the new cluster's ID follows: the same on all its nodes, and new for each copy.
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    name: String,
    /// Let the node call the addresses of the original, because they now lead to nodes of the copy.
    #[arg(long)]
    reuse_addresses: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Separation {
    name: String,
    cluster: u64,
    /// The ID in the files of the log.
    pub(crate) log_cluster: u64,
    /// The addresses of the original, which the node never calls.
    pub(crate) barred: Vec<Address>,
}

impl Separation {
    pub(crate) fn read(directory: &Directory) -> Result<Option<Self>, NodeError> {
        let bytes = directory.read_bytes(FILE)?;
        bytes.map(|bytes| Self::decode(&bytes).ok_or(NodeError::BadSeparation)).transpose()
    }

    /// Writes the new ID into the node's file. A start does that too, after an interrupted command.
    pub(crate) fn complete(&self, directory: &Directory) -> Result<(), NodeError> {
        directory.update(|file| {
            if let Stage::Serving(seat) = &mut file.stage {
                Arc::make_mut(&mut seat.roster).cluster = self.cluster;
            }
        })?;
        Ok(())
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = postcard::serialize_with_flavor(self, vec![VERSION]).expect("plain data");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk()?;
        let is_intact = crc32c::crc32c(content) == u32::from_le_bytes(*checksum);
        postcard::from_bytes(content.strip_prefix(&[VERSION]).filter(|_| is_intact)?).ok()
    }
}

pub(super) fn exists_in(directory: &Path) -> bool {
    directory.join(FILE).exists()
}

/// FNV-1a, starting from the original's ID. All nodes must get the same result, in every release.
fn cluster_named(original: u64, name: &str) -> u64 {
    const PRIME: u64 = 0x100_0000_01b3;
    name.bytes().fold(original, |id, byte| (id ^ u64::from(byte)).wrapping_mul(PRIME))
}

pub(crate) fn run(flags: &SeparateFlags) -> Result<(), NodeError> {
    let SeparateFlags { data_dir, name, reuse_addresses } = flags;
    let no_node = || NodeError::NoNode(data_dir.clone());
    if !data_dir.join(crate::directory::RANGES).is_dir() {
        return Err(no_node());
    }
    let directory = Directory::lock(Arc::new(RealDisk), data_dir)?;
    let file = directory.read()?.ok_or_else(no_node)?;
    let Stage::Serving(seat) = &file.stage else { return Err(no_node()) };
    let original = seat.roster.cluster;
    let mut separation = Separation::read(&directory)?.unwrap_or_else(|| Separation {
        name: String::new(),
        cluster: original,
        log_cluster: original,
        barred: Vec::new(),
    });
    let is_new = separation.name != *name;
    if is_new {
        (separation.name, separation.cluster) = (name.clone(), cluster_named(original, name));
        separation
            .barred
            .extend(seat.roster.nodes.iter().filter_map(|node| node.address.parse().ok()));
    }
    if *reuse_addresses {
        separation.barred.clear();
    }
    directory.write_bytes(FILE, &separation.encode())?;
    if separation.cluster != original {
        reset_mark(flags, file.incarnation)?;
    }
    separation.complete(&directory)?;
    say(format_args!(
        "This directory {} node {} of the separate cluster {:016x}. Start it with the addresses of \
         that cluster's nodes in --join.",
        if is_new { "is now" } else { "was already" },
        seat.number,
        separation.cluster
    ));
    Ok(())
}

/// The copies may be from different moments, so they start doubtful. They own their new backups.
fn reset_mark(flags: &SeparateFlags, owner: u64) -> Result<(), NodeError> {
    let (directory, doubting) = (&*flags.data_dir, Doubting::OnEvidence);
    let own =
        OwnMark::open(Opening { directory, owner, address: "", doubting, term: UNKNOWN_TERM })?;
    own.edit(|mark| *mark = Mark { is_doubtful: true, ..Mark::default() });
    own.store().map_err(|error| NodeError::in_directory(directory, error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_of_a_separation_keeps_its_bytes() {
        assert_eq!(cluster_named(0xcbf2_9ce4_8422_2325, "a"), 0xaf63_dc4c_8601_ec8c);
        let barred = vec!["n:1".parse().unwrap()];
        let separation = Separation { name: "a".into(), cluster: 2, log_cluster: 3, barred };
        let mut bytes = separation.encode();
        assert_eq!(bytes[..bytes.len() - 4], *b"\x01\x01a\x02\x03\x01\x03n:1");
        assert_eq!(Separation::decode(&bytes), Some(separation));
        bytes[3] ^= 1;
        assert_eq!(Separation::decode(&bytes), None);
    }
}
