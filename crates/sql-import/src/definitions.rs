//! Notices DDL in the source. A slot does not report it, and an event trigger needs a superuser.

use std::collections::{BTreeMap, BTreeSet};

use crate::quote::list;
use crate::side::Session;
use crate::{ImportError, Result};

/// The name of the hash that the fence changes.
pub(crate) const DATABASE_ACCESS: &str = "the rights on the database";
/// The starts of the names whose hashes may change.
const AMENDABLE: [&str; 2] = ["the indexes of ", "the rights on "];
/// The only new object that the copy cannot get.
const LARGE_OBJECT: &str = "a large object";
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

    pub(crate) fn drift(&self, current: &Self) -> Result<Drift> {
        let mut names = BTreeSet::from_iter(self.0.keys().chain(current.0.keys()));
        names.retain(|name| !AMENDABLE.iter().any(|start| name.starts_with(start)));
        let changes =
            names.into_iter().filter_map(|name| match (self.0.get(name), current.0.get(name)) {
                (None, _) => (name == LARGE_OBJECT).then(|| format!("{name} was created")),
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
