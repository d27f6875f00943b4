//! The types of revisions, and of the IDs of records and leases. `apply` assigns revisions.

use std::fmt;

/// A revision of the store. Each command that changes a key creates one. An empty store is at
/// revision 1. Signed, because etcd's revisions are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision(pub i64);

impl Revision {
    /// The next revision.
    pub fn next(self) -> Revision {
        Revision(self.0 + 1)
    }
}

/// The ID of a lease; 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeaseId(pub i64);

impl fmt::Display for Revision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// The position of a record in the history. etcd has the same two parts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RecordId {
    /// The revision.
    pub main: Revision,
    /// The position among the changes of that revision, from 0.
    pub sub: u32,
}

impl RecordId {
    /// The position of the first record of a revision.
    pub fn first_of(main: Revision) -> RecordId {
        RecordId { main, sub: 0 }
    }

    /// The next position in the same revision.
    #[must_use]
    pub fn next(self) -> RecordId {
        RecordId { main: self.main, sub: self.sub + 1 }
    }
}

impl fmt::Display for RecordId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.main, self.sub)
    }
}
