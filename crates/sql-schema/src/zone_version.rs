//! Names the rules of time zones with which a cluster computes.

/// Release 0.5.0 and its predecessors have these rules, and record no version.
const UNRECORDED_RELEASE: &str = "2026f";

/// The default stands for a cluster that has recorded no version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneVersion {
    /// IANA's name, such as `2026f`. Later names sort later.
    pub release: String,
    /// Of the rules, since two programs can compile one release differently. `None` if the cluster has
    /// not stored them.
    pub checksum: Option<u32>,
    /// Those of the rules that the cluster has left. It never returns to them.
    pub former_checksums: Vec<u32>,
}

impl Default for ZoneVersion {
    fn default() -> Self {
        Self { release: UNRECORDED_RELEASE.into(), checksum: None, former_checksums: Vec::new() }
    }
}

impl ZoneVersion {
    /// Whether both name the same rules.
    pub fn agrees_with(&self, other: &Self) -> bool {
        let checksums = self.checksum.zip(other.checksum);
        self.release == other.release && checksums.is_none_or(|(own, other)| own == other)
    }
}
