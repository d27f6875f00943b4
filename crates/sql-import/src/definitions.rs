//! Notices DDL in the source. A slot does not report it, and an event trigger needs a superuser.
//!
//! So the import compares hashes of the catalog: every 2 s, or less often for a large schema, and
//! within the pause of the switch. Indexes, rights and the bounds of partitions have hashes of
//! their own. If only those change, or objects come or go, `amend` follows. Any other change ends
//! the import, which then removes its objects from the source.
//!
//! If DDL drops a table's key, PostgreSQL refuses that table's updates until the next check removes
//! it from the publication.

use std::collections::{BTreeMap, BTreeSet};

use md5::{Digest as _, Md5};

use crate::quote::list;
use crate::side::Session;
use crate::table::Table;
use crate::{ImportError, Result};

/// The name of the hash that the fence changes.
pub(crate) const DATABASE_ACCESS: &str = "the rights on the database";
/// Only the copy has this name, so the source differs from it until the next amendment.
pub(crate) const POSTPONED_STEPS: &str = "the postponed steps";
/// Precedes the name of each table that has rows. The hash is that of its OID.
const TABLE: &str = "the table ";
const PARTITION: &str = "the partition ";
/// The starts of the names that go with a table, if the table's own name follows.
const PARTS: [&str; 3] = ["", PARTITION, "the publishing of "];
/// The starts of the names whose hashes may change. The copy has no event triggers to drop.
const AMENDABLE: [&str; 7] = [
    "the indexes of ",
    "the rights on ",
    "the comments on ",
    "the event triggers",
    // Only in the stored definitions of an import that an earlier program has begun.
    "a large object",
    TABLE,
    POSTPONED_STEPS,
];
const CHANGES_SHOWN_MAX: usize = 5;

/// How the source's schema has moved away from the copy's, as far as the import can follow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Drift {
    None,
    Amendable,
}

/// The hash of each object's definition, by its name.
#[derive(PartialEq, Eq)]
pub(crate) struct Definitions(pub(crate) BTreeMap<String, String>);

impl Definitions {
    pub(crate) async fn current(source: &mut Session) -> Result<Self> {
        Self::read(source, include_str!("definitions.sql")).await
    }

    /// As they were during the dump.
    pub(crate) async fn stored(target: &mut Session) -> Result<Self> {
        Self::read(target, "SELECT name, hash FROM quorate_import.definitions").await
    }

    async fn read(session: &mut Session, sql: &str) -> Result<Self> {
        Ok(Self(session.rows::<2>(sql).await?.into_iter().map(Into::into).collect()))
    }

    /// Fails if the source has changed in a way that the import cannot follow.
    pub(crate) async fn check(&self, source: &mut Session) -> Result<Drift> {
        self.drift(&Self::current(source).await?)
    }

    /// The same behind the fence, whose own changes do not count.
    pub(crate) async fn check_fenced(&self, source: &mut Session) -> Result<Drift> {
        let mut current = Self::current(source).await?;
        current
            .0
            .extend(self.0.get(DATABASE_ACCESS).map(|hash| (DATABASE_ACCESS.into(), hash.clone())));
        self.drift(&current)
    }

    /// The quoted name of each table, with the hash of its OID.
    fn tables(&self) -> impl Iterator<Item = (&str, &String)> {
        self.0.iter().filter_map(|(name, oid)| Some((name.strip_prefix(TABLE)?, oid)))
    }

    /// Whether they have this very table, and not an earlier one of its name.
    pub(crate) fn has_table(&self, Table { name, oid, .. }: &Table) -> bool {
        self.0.get(&format!("{TABLE}{name}")) == Some(&hex::encode(Md5::digest(oid.to_string())))
    }

    /// Whether a table, a view or a sequence has this quoted name.
    pub(crate) fn has_relation(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// The tables that are gone, and not merely renamed. A new one may have the same name.
    pub(crate) fn dropped(&self, current: &Self) -> BTreeSet<String> {
        let remaining = BTreeSet::from_iter(current.tables().map(|(_, oid)| oid));
        let gone = self.tables().filter(|(_, oid)| !remaining.contains(oid));
        gone.map(|(name, _)| name.into()).collect()
    }

    /// The dropped tables, and the partitions that have left their place.
    pub(crate) fn departed(&self, current: &Self) -> BTreeSet<String> {
        let detached = self.tables().filter(|&(name, oid)| {
            let place = format!("{PARTITION}{name}");
            current.0.get(&format!("{TABLE}{name}")) == Some(oid)
                && self.0.get(&place).is_some_and(|hash| current.0.get(&place) != Some(hash))
        });
        detached.map(|(name, _)| name.into()).chain(self.dropped(current)).collect()
    }

    pub(crate) fn drift(&self, current: &Self) -> Result<Drift> {
        let departed = self.departed(current);
        let mut names = BTreeSet::from_iter(self.0.keys().chain(current.0.keys()));
        names.retain(|name| {
            !AMENDABLE.iter().any(|start| name.starts_with(start))
                && !PARTS
                    .iter()
                    .filter_map(|start| name.strip_prefix(start))
                    .any(|table| departed.contains(table))
        });
        let changes =
            names.into_iter().filter_map(|name| match (self.0.get(name), current.0.get(name)) {
                (None, _) => None,
                (_, None) => Some(format!("{name} was dropped")),
                (before, now) => (before != now).then(|| format!("{name} was altered")),
            });
        match list(changes.take(CHANGES_SHOWN_MAX)) {
            changes if !changes.is_empty() => Err(ImportError::SchemaChanged(changes)),
            _ if current == self => Ok(Drift::None),
            _ => Ok(Drift::Amendable),
        }
    }
}
