//! The IDs of members, clusters and data directories. Member and cluster IDs are derived exactly as
//! in etcd, because its tools print them and its tests compare them.

use std::fmt;

use quorate_raft::{Configuration, Member, NodeId};
use quorate_raft_founding::history::Disk;
use ring::digest::{Context, SHA1_FOR_LEGACY_USE_ONLY};

use crate::random::random_u64;

/// The ID of a cluster. Derived from its first members, and never changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub u64);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// The ID of a data directory. Drawn when the directory is created, stored in every file of its
/// log, and sent to every peer. A member that returns with another one has lost its data.
///
/// The number also says whether the member knows of its loss, so that this cannot be forgotten:
///
/// ```text
///   | "QRB" 24 bits | generation 20 bits | random 20 bits |   a member that knows it lost its data
///   |                   random 64 bits                    |   any other; never begins like that
/// ```
///
/// The generation starts at a random number, and rises with each further loss. The configuration
/// records "QRV" in place of "QRB" to give such a member its vote back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

impl Incarnation {
    /// "QRB".
    const REBORN: u64 = 0x51_52_42;
    /// "QRV".
    const REINSTATED: u64 = 0x51_52_56;
    const RANDOM_BITS: u32 = 40;
    const GENERATIONS: u64 = 1 << 20;
    /// Generations further apart are unrelated: commit a857804 draws them at random.
    const GENERATIONS_APART_MAX: u64 = 64;

    /// Draws the incarnation of a new member.
    pub fn fresh() -> Self {
        loop {
            let drawn = Self(random_u64());
            if drawn.generation().is_none() {
                return drawn;
            }
        }
    }

    /// Draws the incarnation of a member that returns under its old ID without its data.
    pub fn reborn() -> Self {
        Self(Self::REBORN << Self::RANDOM_BITS | random_u64() >> (u64::BITS - Self::RANDOM_BITS))
    }

    /// Draws the incarnation for the empty directory of a member that the cluster knows.
    pub fn after(known: &Member) -> Self {
        match known.incarnation {
            0 => Self::fresh(),
            // The member has run before, so its data was lost.
            lost => Self(lost).successor(),
        }
    }

    /// Draws the incarnation of a member that has lost the data of this one.
    #[must_use]
    pub fn successor(self) -> Self {
        let Some(generation) = self.generation() else { return Self::reborn() };
        let next = (generation + 1) % Self::GENERATIONS * Self::GENERATIONS;
        Self((Self::REBORN << Self::RANDOM_BITS) + next + random_u64() % Self::GENERATIONS)
    }

    /// Whether both have lost data before, and `other` is a later directory of the member.
    pub fn is_replaced_by(self, other: Self) -> bool {
        self.generation().zip(other.generation()).is_some_and(|(own, other)| {
            let distance = other.wrapping_sub(own) % Self::GENERATIONS;
            (1..=Self::GENERATIONS_APART_MAX).contains(&distance)
        })
    }

    /// What the configuration records when this reborn member regains its vote.
    #[must_use]
    pub fn reinstated(self) -> Self {
        Self((Self::REINSTATED << Self::RANDOM_BITS) + self.0 % (1 << Self::RANDOM_BITS))
    }

    /// Whether the member with this incarnation has lost its data, and not regained its vote.
    pub fn is_quarantined(self, member: NodeId, configuration: &Configuration) -> bool {
        let recorded = configuration.members.get(&member).map(|it| Self(it.incarnation));
        self.is_reborn() && recorded != Some(self.reinstated())
    }

    /// Whether this is the first directory of its member.
    pub(crate) fn is_first(self) -> bool {
        self.generation().is_none()
    }

    /// The same before and after its member has regained its vote.
    pub(crate) fn disk(self) -> Disk {
        if self.is_first() { Disk::First(self.0) } else { Disk::Later(self.reinstated().0) }
    }

    /// The incarnation in the log of a member for which the configuration records this one.
    #[must_use]
    pub fn in_log(self) -> Self {
        Self::of_disk(self.disk())
    }

    /// The incarnation in the log on this disk.
    pub(crate) fn of_disk(disk: Disk) -> Self {
        match disk {
            Disk::First(number) => Self(number),
            Disk::Later(number) => {
                Self((Self::REBORN << Self::RANDOM_BITS) + number % (1 << Self::RANDOM_BITS))
            }
        }
    }

    /// Whether both name one directory, before or after its member regained its vote.
    pub(crate) fn is_same_directory(self, other: Self) -> bool {
        self.disk() == other.disk()
    }

    fn generation(self) -> Option<u64> {
        let has_one = matches!(self.0 >> Self::RANDOM_BITS, Self::REBORN | Self::REINSTATED);
        has_one.then_some(self.0 / Self::GENERATIONS % Self::GENERATIONS)
    }

    /// Whether the member lost its data and knows it. It may have forgotten a vote, so it must not
    /// take part in elections until it is reinstated.
    pub fn is_reborn(self) -> bool {
        self.0 >> Self::RANDOM_BITS == Self::REBORN
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// Derives a member's ID from its peer URLs, in any order, and the cluster's token
/// (`--initial-cluster-token`). For a member that is added to a running cluster, the time also
/// counts (`added_unix_s`), and the version of the changed configuration replaces the token, which
/// is empty in etcd.
pub fn member_id(peer_urls: &[String], cluster_token: &str, added_unix_s: Option<u64>) -> NodeId {
    let mut sorted: Vec<&str> = peer_urls.iter().map(String::as_str).collect();
    sorted.sort_unstable();
    let mut hash = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for url in sorted {
        hash.update(url.as_bytes());
    }
    hash.update(cluster_token.as_bytes());
    if let Some(seconds) = added_unix_s {
        hash.update(seconds.to_string().as_bytes());
    }
    NodeId(first_eight_bytes(hash))
}

/// Derives a cluster's ID from its first members.
pub fn cluster_id(members: &[NodeId]) -> ClusterId {
    let mut sorted = members.to_vec();
    sorted.sort_unstable();
    let mut hash = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for member in sorted {
        hash.update(&member.0.to_be_bytes());
    }
    ClusterId(first_eight_bytes(hash))
}

fn first_eight_bytes(hash: Context) -> u64 {
    u64::from_be_bytes(*hash.finish().as_ref().first_chunk().expect("SHA-1 has 20 bytes"))
}

/// Formats a member ID as etcd does.
pub(crate) fn hex(member: NodeId) -> impl std::fmt::Display {
    std::fmt::from_fn(move |f| write!(f, "{:x}", member.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(urls: &[&str]) -> Vec<String> {
        urls.iter().map(ToString::to_string).collect()
    }

    /// What etcd prints of a member started without any flag.
    #[test]
    fn a_default_member_has_etcds_ids() {
        let member = member_id(&urls(&["http://localhost:2380"]), "etcd-cluster", None);
        assert_eq!(format!("{:x}", member.0), "8e9e05c52164694d");
        assert_eq!(cluster_id(&[member]).to_string(), "cdf818194e3a8c32");
    }

    /// What etcd prints of the three members of its own Procfile.
    #[test]
    fn three_members_have_etcds_ids_in_any_order() {
        let member =
            |port| member_id(&urls(&[&format!("http://127.0.0.1:{port}")]), "etcd-cluster-1", None);
        let members = [member(32380), member(12380), member(22380)];
        assert_eq!(
            members.map(|id| format!("{:x}", id.0)),
            ["fd422379fda50e48", "8211f1d0f64f3269", "91bc3c398fb3c146"]
        );
        assert_eq!(cluster_id(&members).to_string(), "ef37ad9dc622a7c4");
    }

    #[test]
    fn an_incarnation_says_whether_it_is_that_of_a_member_which_lost_its_data() {
        assert!(Incarnation::reborn().is_reborn());
        assert_ne!(Incarnation::reborn(), Incarnation::reborn());
        assert!(!Incarnation::fresh().is_reborn());
        assert!(Incarnation(0x5152_4200_0000_0001).is_reborn());
        assert!(!Incarnation(0x5152_4300_0000_0001).is_reborn());
    }

    #[test]
    fn later_directories_of_a_member_replace_earlier_ones() {
        let first = Incarnation(0x5152_42FF_FFF0_0007);
        assert_eq!(first.reinstated(), Incarnation(0x5152_56FF_FFF0_0007));
        let second = first.reinstated().successor();
        assert!(second.is_reborn() && !second.reinstated().is_reborn());
        for later in [second, second.reinstated(), second.successor()] {
            assert!(first.is_replaced_by(later) && !later.is_replaced_by(first));
        }
        assert!(!first.is_replaced_by(first.reinstated()));
    }

    #[test]
    fn the_order_of_urls_does_not_matter_and_the_moment_does() {
        let forward = urls(&["http://a:1", "http://b:2"]);
        let backward = urls(&["http://b:2", "http://a:1"]);
        assert_eq!(member_id(&forward, "t", None), member_id(&backward, "t", None));
        assert_ne!(member_id(&forward, "", None), member_id(&forward, "", Some(1)));
        assert_ne!(member_id(&forward, "", Some(1)), member_id(&forward, "", Some(2)));
    }
}
