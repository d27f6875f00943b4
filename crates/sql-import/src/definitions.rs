//! Notices DDL in the source. A slot does not report it, and an event trigger needs a superuser.

use std::collections::{BTreeMap, BTreeSet};

use crate::quote::list;
use crate::side::Session;
use crate::{ImportError, Result};

const CHANGES_SHOWN_MAX: usize = 5;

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

    /// Fails if the source has other definitions now.
    pub(crate) async fn check(&self, source: &mut Session) -> Result<()> {
        let current = Self::current(source).await?;
        if current == *self {
            return Ok(());
        }
        let names = BTreeSet::from_iter(self.0.keys().chain(current.0.keys()));
        let changes =
            names.into_iter().filter_map(|name| match (self.0.get(name), current.0.get(name)) {
                (None, _) => Some(format!("{name} was created")),
                (_, None) => Some(format!("{name} was dropped")),
                (before, now) => (before != now).then(|| format!("{name} was altered")),
            });
        Err(ImportError::SchemaChanged(list(changes.take(CHANGES_SHOWN_MAX))))
    }
}
