//! The stored form of the rules of time zones, and their differences from the program's rules.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use bytes::Bytes;
use quorate_sql_types::datetime::zone_rules::{self, ZoneFile};
use serde::{Deserialize, Serialize};

use crate::format::record;

pub(super) static BUNDLED_CHECKSUM: LazyLock<u32> =
    LazyLock::new(|| crc32c::crc32c(&record::encode(&StoredZones::bundled())));

/// About 220 KiB.
#[derive(Serialize, Deserialize)]
pub(crate) struct StoredZones {
    zones: Vec<StoredZone>,
}

/// Many names share their rules.
#[derive(Serialize, Deserialize)]
struct StoredZone {
    names: Vec<String>,
    tzif: Bytes,
}

pub(super) enum ChangedZones {
    /// The former rules are unknown.
    All,
    /// Names and abbreviations, in lower case.
    Named(BTreeSet<String>),
}

impl StoredZones {
    pub(super) fn bundled() -> Self {
        let mut names = BTreeMap::<_, Vec<String>>::new();
        for file in zone_rules::bundled_files() {
            names.entry(file.tzif).or_default().push(file.name.into());
        }
        let zone = |(tzif, names)| StoredZone { names, tzif: Bytes::from_static(tzif) };
        Self { zones: names.into_iter().map(zone).collect() }
    }

    pub(super) fn files(&self) -> impl Iterator<Item = ZoneFile<'_>> {
        self.zones
            .iter()
            .flat_map(|StoredZone { names, tzif }| names.iter().map(|name| ZoneFile { name, tzif }))
    }

    /// The zones that the program's rules add, remove or change.
    pub(super) fn changed_by_bundled(&self) -> ChangedZones {
        let own = BTreeSet::from_iter(self.files().map(|file| (file.name, file.tzif)));
        let bundled =
            BTreeSet::from_iter(zone_rules::bundled_files().map(|file| (file.name, file.tzif)));
        let mut names = BTreeSet::new();
        for (zone, _) in own.symmetric_difference(&bundled) {
            names.insert(zone.to_ascii_lowercase());
            names.extend(zone_rules::abbreviations_of(zone).map(str::to_ascii_lowercase));
        }
        ChangedZones::Named(names)
    }
}

impl ChangedZones {
    pub(super) fn may_include(&self, name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Named(names) => names.contains(&name.to_ascii_lowercase()),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_sql_schema::ZoneVersion;
    use quorate_sql_types::BASE_LEVEL;

    use super::*;

    /// A cluster at level 3 cannot store its rules, so its nodes compute with those of their programs.
    #[test]
    fn the_rules_stay_those_of_0_5_while_sql_runs_at_level_3() {
        assert_eq!(BASE_LEVEL, 3, "delete this test");
        assert_eq!(zone_rules::bundled_release(), ZoneVersion::default().release);
        assert_eq!(*BUNDLED_CHECKSUM, 3_649_351_249);
    }

    #[test]
    fn a_changed_zone_changes_its_other_names_and_abbreviations() {
        let mut stored = StoredZones::bundled();
        let is_moscow = |zone: &&mut StoredZone| zone.names.iter().any(|it| it == "Europe/Moscow");
        stored.zones.iter_mut().find(is_moscow).unwrap().tzif = Bytes::new();
        let changed = stored.changed_by_bundled();
        assert!(["europe/MOSCOW", "W-SU", "MSK"].iter().all(|name| changed.may_include(name)));
        assert!(!["UTC", "Europe/Kirov", "day"].iter().any(|name| changed.may_include(name)));
        assert!(zone_rules::install(stored.files()).is_err());
    }
}
