//! The three families of crates, as `ARCHITECTURE.md` draws them.

/// The store and the database do not import each other, so a change seldom needs the checks of both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    /// Consensus, the log and the library.
    Raft,
    /// The APIs of etcd and Consul, and the command line.
    Store,
    /// The database: ranges and SQL.
    Sql,
}

impl Family {
    pub(crate) const ALL: &[Self] = &[Self::Raft, Self::Store, Self::Sql];

    pub(crate) fn parse(name: &str) -> Option<Self> {
        match name {
            "raft" => Some(Self::Raft),
            "store" => Some(Self::Store),
            "sql" => Some(Self::Sql),
            _ => None,
        }
    }

    /// The family of a file, by its path in the repository. The repository's tools have none.
    pub(crate) fn of(path: &str) -> Option<Self> {
        let inner = path.strip_prefix("crates/").or_else(|| path.strip_prefix("tests/"))?;
        Some(match inner.split('/').next()? {
            "codec" | "disk" | "founding" | "net" | "process" | "quorate" | "raft"
            | "raft-node" | "replica" | "runtime" | "simulator" | "version" | "wal" => Self::Raft,
            "engine" | "format-samples" => Self::Sql,
            "benchmarks" | "costs" | "features" => return None,
            folder if folder.starts_with("sql") || folder.starts_with("range") => Self::Sql,
            _ => Self::Store,
        })
    }
}

#[test]
fn the_folder_decides_the_family() {
    assert_eq!(Family::of("crates/wal/src/lib.rs"), Some(Family::Raft));
    assert_eq!(Family::of("crates/kv/src/range.rs"), Some(Family::Store));
    assert_eq!(Family::of("crates/sql-bind/Cargo.toml"), Some(Family::Sql));
    assert_eq!(Family::of("tests/ranges/suite/main.rs"), Some(Family::Sql));
    assert_eq!(Family::of("xtask/src/sql.rs"), None);
}
