//! Empty files that keep a cluster from expiring backups that its clone or its original needs.
//!
//! # Example: a clone that backs up first
//!
//! Production keeps its backups for 14 days. Its machine is cloned for staging, with a retention of one
//! day. The clone has the inputs of a restart, so if it backs up first, it continues the series. Its
//! retention would then delete 13 days of production's backups. Two kinds of *notes* prevent that:
//!
//! ```text
//!   SERIES-keep-v1-FROM-WRITER-LIFETIME.note
//!   SERIES-split-v1-UNTIL.note
//! ```
//!
//! 1. With its first backup, production has stored a *pledge*: the lifetime of the backups from that
//!    position on. So the clone expires them no sooner than production would have.
//! 2. Production finds the clone's backup, and leaves the series. It first stores the *split*. No backup
//!    up to that position expires any more, because two clusters may need it.
//!
//! An operator releases the backups by deleting the note. A note of an unknown kind or version keeps all
//! backups of its series. A *position* is any number that ascends with the backups.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

const ENDING: &str = ".note";

/// The notes of one series.
#[derive(Debug)]
pub struct Notes {
    /// The beginning of their names.
    prefix: String,
    /// Ascending by their first positions.
    pledges: Vec<Stored<Pledge>>,
    /// Each has the last position that it keeps.
    splits: Vec<Stored<u64>>,
}

/// The retention of the backups from one position up to the next pledge. The first pledge also covers
/// all earlier backups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pledge {
    /// The first position.
    pub from: u64,
    /// Names the process that has made it, or is 0. While that process runs in a cluster, no clone can
    /// have taken the cluster's place.
    pub writer: u64,
    /// How long those backups stay at least.
    pub lifetime: Lifetime,
}

/// A retention that does not depend on any other setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    /// The backup never expires.
    Unlimited,
    /// It expires once the newest backup is this much later.
    Seconds(u64),
}

#[derive(Debug)]
struct Stored<T> {
    name: String,
    note: T,
}

impl Notes {
    /// Picks the notes of a series from the names at a location.
    pub fn of<'a>(series: &str, names: impl IntoIterator<Item = &'a str>) -> Self {
        let (prefix, mut pledges, mut splits) = (format!("{series}-"), Vec::new(), Vec::new());
        for name in names {
            let text = name.strip_prefix(&prefix).and_then(|rest| rest.strip_suffix(ENDING));
            let Some(text) = text else { continue };
            if let Some(note) = Pledge::parse(text) {
                pledges.push(Stored { name: name.into(), note });
            } else {
                let until = text.strip_prefix("split-v1-").and_then(|it| it.parse().ok());
                splits.push(Stored { name: name.into(), note: until.unwrap_or(u64::MAX) });
            }
        }
        pledges.sort_by_key(|stored| stored.note.from);
        Self { prefix, pledges, splits }
    }

    /// Whether a name may be a note of any series.
    pub fn is_note(name: &str) -> bool {
        name.ends_with(ENDING)
    }

    /// Whether a note is a split, which only an operator ends.
    pub fn is_split(name: &str) -> bool {
        name.contains("-split-")
    }

    /// The file that a cluster must write before it leaves the series.
    pub fn missing_split(&self, until: u64) -> Option<String> {
        let is_stored = self.splits.iter().any(|stored| stored.note >= until);
        (!is_stored).then(|| format!("{}split-v1-{until}{ENDING}", self.prefix))
    }

    /// The file that a cluster must write before the backup at `pledge.from`.
    pub fn missing_pledge(&self, pledge: Pledge) -> Option<String> {
        let Pledge { from, writer, lifetime } = pledge;
        let is_stored = self.covering(from).any(|it| Pledge { from, ..it.note } == pledge);
        (!is_stored).then(|| format!("{}keep-v1-{from}-{writer:x}-{lifetime}{ENDING}", self.prefix))
    }

    /// The name of a note that keeps this backup. The pledges of `running` writers do not count, so
    /// their cluster can shorten its retention.
    ///
    /// `age` is the plain time up to the newest backup. A count of the backups in between would never
    /// grow, because a shorter retention deletes them.
    pub fn keeping(&self, position: u64, age: Duration, running: &[u64]) -> Option<&str> {
        let split = self.splits.iter().find(|stored| position <= stored.note);
        let pledge = self.covering(position).find(|Stored { note, .. }| {
            !running.contains(&note.writer) && note.lifetime.keeps(age)
        });
        split.map(|stored| &*stored.name).or(pledge.map(|stored| &*stored.name))
    }

    /// The pledges that have outlived their backups. `positions` are those of all backups.
    pub fn outdated(&self, positions: &[u64]) -> Vec<&str> {
        let covering = positions.iter().flat_map(|position| self.covering(*position));
        let needed = BTreeSet::from_iter(covering.map(|stored| stored.note.from));
        // A pledge after the last backup waits for its first one.
        let is_outdated = |from: u64| !needed.contains(&from) && needed.last() > Some(&from);
        self.pledges.iter().filter(|it| is_outdated(it.note.from)).map(|it| &*it.name).collect()
    }

    /// Two writers may have chosen the same first position.
    fn covering(&self, position: u64) -> impl Iterator<Item = &Stored<Pledge>> {
        let earlier = self.pledges.partition_point(|stored| stored.note.from <= position);
        let from = self.pledges.get(earlier.saturating_sub(1)).map(|stored| stored.note.from);
        self.pledges.iter().filter(move |stored| Some(stored.note.from) == from)
    }
}

impl Pledge {
    fn parse(text: &str) -> Option<Self> {
        let fields = Vec::from_iter(text.strip_prefix("keep-v1-")?.split('-'));
        let [from, writer, lifetime] = fields[..] else { return None };
        Some(Self {
            from: from.parse().ok()?,
            writer: u64::from_str_radix(writer, 16).ok()?,
            lifetime: Lifetime::parse(lifetime)?,
        })
    }
}

impl Lifetime {
    fn parse(text: &str) -> Option<Self> {
        if text == "all" {
            return Some(Self::Unlimited);
        }
        text.strip_suffix('s')?.parse().ok().map(Self::Seconds)
    }

    fn keeps(self, age: Duration) -> bool {
        match self {
            Self::Unlimited => true,
            Self::Seconds(seconds) => age < Duration::from_secs(seconds),
        }
    }
}

impl fmt::Display for Lifetime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unlimited => write!(f, "all"),
            Self::Seconds(seconds) => write!(f, "{seconds}s"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERIES: &str = "quorate-ab-1";
    const WEEK: &str = "quorate-ab-1-keep-v1-10-2a-604800s.note";
    const TWO_HOURS: &str = "quorate-ab-1-keep-v1-20-0-7200s.note";
    const ALL: &str = "quorate-ab-1-keep-v1-30-0-all.note";
    const SPLIT: &str = "quorate-ab-1-split-v1-15.note";

    fn days(count: u64) -> Duration {
        Duration::from_hours(24 * count)
    }

    #[test]
    fn version_1_stays() {
        let (empty, stored) = (Notes::of(SERIES, []), Notes::of(SERIES, [WEEK, TWO_HOURS, ALL]));
        let two_hours = Lifetime::Seconds(7200);
        for (name, pledge) in [
            (WEEK, Pledge { from: 10, writer: 42, lifetime: Lifetime::Seconds(604_800) }),
            (TWO_HOURS, Pledge { from: 20, writer: 0, lifetime: two_hours }),
            (ALL, Pledge { from: 30, writer: 0, lifetime: Lifetime::Unlimited }),
        ] {
            assert_eq!(empty.missing_pledge(pledge).as_deref(), Some(name));
            assert_eq!(stored.missing_pledge(Pledge { from: pledge.from + 1, ..pledge }), None);
            assert!(stored.missing_pledge(Pledge { writer: 7, ..pledge }).is_some());
        }
        assert_eq!(empty.missing_split(15).as_deref(), Some(SPLIT));
        assert_eq!(Notes::of(SERIES, [SPLIT]).missing_split(15), None);
    }

    #[test]
    fn a_split_keeps_the_backups_up_to_it_at_any_age() {
        let notes = Notes::of(SERIES, [SPLIT, "quorate-ab-10-split-v1-99.note"]);
        assert_eq!([15, 16].map(|at| notes.keeping(at, days(900), &[])), [Some(SPLIT), None]);
    }

    #[test]
    fn a_note_that_cannot_be_read_keeps_all_backups() {
        for name in ["quorate-ab-1-split-v2-1.note", "quorate-ab-1-keep-v1-1-0-1x0s.note"] {
            let notes = Notes::of(SERIES, [name]);
            assert_eq!(notes.keeping(99, days(900), &[]), Some(name));
            assert!(notes.outdated(&[99]).is_empty());
        }
    }

    #[test]
    fn a_pledge_binds_all_but_the_cluster_in_which_its_writer_runs() {
        let notes = Notes::of(SERIES, [ALL, WEEK]);
        let keeping = |position, age_days| notes.keeping(position, days(age_days), &[]);
        assert_eq!([keeping(5, 6), keeping(29, 6), keeping(29, 7)], [Some(WEEK), Some(WEEK), None]);
        assert_eq!(keeping(30, 900), Some(ALL));
        assert_eq!(notes.keeping(29, days(6), &[42]), None);
    }

    #[test]
    fn a_pledge_ends_with_its_last_backup() {
        let notes = Notes::of(SERIES, [WEEK, TWO_HOURS, ALL, SPLIT]);
        assert_eq!(notes.outdated(&[5, 30]), [TWO_HOURS]);
        assert_eq!(notes.outdated(&[25]), [WEEK]);
        assert!(notes.outdated(&[]).is_empty());
    }
}
