//! Builds the names of rows: a letter for the table, and parts that each end with NUL. A name with
//! fewer parts is the prefix of a group of rows.

/// The longest key, ID or name in bytes.
pub const NAME_BYTES_MAX: usize = 4096;

/// The tables, with the parts of their names. The letters are part of the data format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Table {
    /// Key.
    Entries = b'k',
    /// Key: the index of its deletion.
    Tombstones = b'g',
    /// Session.
    Sessions = b'e',
    /// Session, key: links to entries.
    Locks = b'l',
    /// Node, check or nothing, session: links to sessions.
    Dependents = b'p',
    /// Node.
    Nodes = b'n',
    /// Node ID: links to nodes.
    NodeIds = b'u',
    /// Node, service ID.
    Services = b's',
    /// Service name, node, service ID: links to services.
    Instances = b'v',
    /// Service name: the index of the last change of an instance, its node or their checks.
    ServiceMarks = b'w',
    /// Node, check.
    Checks = b'c',
    /// Node, service ID or nothing, check: links to checks.
    ServiceChecks = b'b',
    /// Collection, ID.
    Documents = b'd',
    /// One of the constants below: an index.
    Marks = b'i',
    /// No parts: the prefix of the mirror.
    Mirror = b'm',
    /// Followed by the name of a session, of an entry with a lock delay, or of a restore.
    Timers = b't',
    /// Restore, followed by the name of the staged row.
    Staged = b'z',
}

/// The last command with a change.
pub(crate) const LAST: &[&str] = &["last"];
pub(crate) const KEYS: &[&str] = &["keys"];
pub(crate) const SESSIONS: &[&str] = &["sessions"];
pub(crate) const CATALOG: &[&str] = &["catalog"];
pub(crate) const NODES: &[&str] = &["catalog", "nodes"];
pub(crate) const SERVICES: &[&str] = &["catalog", "services"];
pub(crate) const CHECKS: &[&str] = &["catalog", "checks"];
/// The last removal of the last instance of a service.
pub(crate) const EXTINCTION: &[&str] = &["extinction"];
/// The last removal of tombstones.
pub(crate) const REAPED: &[&str] = &["reaped"];
pub(crate) const RESTORED: &[&str] = &["restored"];
/// Followed by the name of a collection.
pub(crate) const COLLECTION: &str = "collection";

impl Table {
    /// The name of a row, or the prefix of several. Only keys and documents keep their letter case.
    pub(crate) fn name(self, parts: &[&str]) -> String {
        let mut name = self.with_room(parts.iter().map(|part| part.len() + 1).sum());
        for part in parts {
            name.push_str(part);
            name.push('\0');
        }
        if !matches!(self, Self::Entries | Self::Tombstones | Self::Locks | Self::Documents) {
            // Unicode's rules change between versions of the compiler, so members could disagree.
            name.make_ascii_lowercase();
        }
        name
    }

    pub(crate) fn followed_by(self, rest: &str) -> String {
        self.with_room(rest.len()) + rest
    }

    /// The letter, with room for this many further bytes.
    fn with_room(self, bytes: usize) -> String {
        let mut name = String::with_capacity(1 + bytes);
        name.push(char::from(self as u8));
        name
    }

    /// What follows the letter, if the row is in this table.
    pub(crate) fn rest_of(self, name: &str) -> Option<&str> {
        name.strip_prefix(char::from(self as u8))
    }

    pub(crate) fn contains(self, name: &str) -> bool {
        self.rest_of(name).is_some()
    }
}
