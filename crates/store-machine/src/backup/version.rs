//! The releases of etcd, and how their checks of logged requests differ.
//!
//! The files name only the series, such as 3.5. Without `--source-version`, an import assumes
//! 3.5.21, 3.6.4 or 3.7.4, and warns if another release would give another result.

use std::fmt;
use std::str::FromStr;

use quorate_etcd_file::Metadata;
use quorate_etcd_file::log::{Change, Entry, Request};
use thiserror::Error;

/// A release of etcd from 3.5.0 on. It parses from and prints as text such as `3.5.21`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EtcdVersion {
    minor: u32,
    patch: u32,
}

/// A text is not a release of etcd from 3.5.0 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("expected a release from 3.5.0 on with three numbers, as `etcd --version` prints it")]
#[non_exhaustive]
pub struct VersionError;

const fn release(minor: u32, patch: u32) -> EtcdVersion {
    EtcdVersion { minor, patch }
}

const OLDEST: EtcdVersion = release(5, 0);

impl FromStr for EtcdVersion {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        let parse = || {
            let numbers = text.strip_prefix('v').unwrap_or(text).strip_prefix("3.")?;
            let (minor, patch) = numbers.split_once('.')?;
            Some(release(minor.parse().ok()?, patch.parse().ok()?))
        };
        parse().filter(|version| *version >= OLDEST).ok_or(VersionError)
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "3.{}.{}", self.minor, self.patch)
    }
}

impl EtcdVersion {
    /// The release to assume for these files, which name only its series. For 3.5 and 3.6 it is one
    /// before the stricter checks, so that no acknowledged write is lost.
    pub(super) fn assumed(metadata: &Metadata, later: &[Entry]) -> Self {
        let logged = later.iter().rev().find_map(|entry| match &entry.change {
            Change::Request(logged) => match &logged.request {
                Some(Request::ClusterVersionSet(request)) => Some(&request.ver),
                _ => None,
            },
            _ => None,
        });
        let named = [logged, metadata.cluster_version.as_ref(), metadata.storage_version.as_ref()];
        let series = named.into_iter().flatten().find_map(|text| text.parse().ok());
        match series.unwrap_or(OLDEST).minor {
            5 => release(5, 21),
            minor => release(minor, 4),
        }
    }

    /// The first and the last release of the same series.
    pub(super) fn ends_of_series(self) -> [Self; 2] {
        [0, u32::MAX].map(|patch| release(self.minor, patch))
    }

    /// Whether the release has a change that came with these releases, each in its own series.
    fn has(self, first_releases: &[EtcdVersion]) -> bool {
        let own = first_releases.iter().find(|first| first.minor >= self.minor);
        own.is_none_or(|first| self >= *first)
    }

    /// Whether a permission needs a key, and a range that is not empty.
    pub(super) fn refuses_empty_ranges(self) -> bool {
        self.has(&[release(5, 8)])
    }

    /// Whether an outdated token of an administrator still passes the check of a lease's keys.
    pub(super) fn exempts_root_from_lease_checks(self) -> bool {
        self.has(&[release(5, 10)])
    }

    /// Whether the operations of nested transactions need permissions.
    pub(super) fn checks_nested_permissions(self) -> bool {
        self.has(&[release(5, 28), release(6, 9)])
    }

    /// Whether a put in a transaction needs permissions for its lease and its previous value.
    pub(super) fn checks_options_in_transactions(self) -> bool {
        self.has(&[release(5, 30), release(6, 11)])
    }

    /// Whether `NOSPACE` refuses a put in a nested transaction.
    pub(super) fn counts_nested_puts(self) -> bool {
        self.has(&[release(5, 33), release(6, 14), release(7, 1)])
    }

    /// Whether permissions are still checked after an alarm was raised.
    pub(super) fn checks_permissions_during_alarms(self) -> bool {
        self.has(&[release(5, 36)])
    }

    /// Whether both kinds of alarms count together. Before, only the latest change counted.
    pub(super) fn combines_alarms(self) -> bool {
        self.has(&[release(6, 0)])
    }

    /// Whether a restart checks the reads of a transaction. Before, it removed them first.
    pub(super) fn replays_reads(self) -> bool {
        self.has(&[release(7, 0)])
    }
}
