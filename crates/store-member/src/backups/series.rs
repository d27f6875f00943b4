//! Tells a cluster's backups from those of another cluster with the same ID.
//!
//! The ID comes from flags. A cluster that has lost all disks starts empty with the same ID, and must
//! not delete the backups that its operator needs now. So backups form numbered series, and an empty
//! file marks each disk that belongs to a series:
//!
//! ```text
//!   quorate-CLUSTER-SERIES.disk-INCARNATION
//! ```
//!
//! A cluster continues the series that has a mark of one of its disks, or else begins the next. The
//! leader keeps the marks current, so a series outlasts the replacement of all members in turn.
//!
//! A clone has the disks of its original. So a cluster also leaves a series that has a
//! [stamp](super::history) of another history.

use std::collections::{BTreeMap, BTreeSet};

use quorate_archive::Entry;
use quorate_net::identity::ClusterId;

use super::catalog::{CHECKSUM, missing_split};
use super::history::{Author, History, Stamp};

const MARK: &str = ".disk-";
const STAMP: &str = ".entry-";
/// Two clones may leave a series at the same time. So each skips up to this many numbers at random.
const SKIPPED_MAX: u64 = 99;

/// The series of a cluster in an archive.
pub(super) struct Series {
    /// The beginning of the names of its files.
    pub(super) name: String,
    pub(super) beginning: Beginning,
    /// The files to write, in that order: the splits of the series that it leaves, and its marks.
    pub(super) missing_marks: Vec<String>,
    /// The marks of disks that have left the cluster, and the stamps of deleted backups.
    pub(super) outdated_marks: Vec<String>,
    /// A cluster without writes has the same stamp again, and a locked bucket may refuse to replace it.
    pub(super) last_stamp: Option<Stamp>,
}

/// Why a series without marks follows other series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Beginning {
    /// It has marks, or is the first.
    None,
    AfterOtherDisks,
    AfterOtherHistory,
}

impl Series {
    /// `disks` are the incarnations of the cluster's members.
    pub(super) fn of(
        cluster: ClusterId,
        disks: &BTreeSet<u64>,
        history: &History,
        entries: &[Entry],
    ) -> Self {
        let prefix = format!("quorate-{:x}-", cluster.0);
        let names = BTreeSet::from_iter(entries.iter().map(|entry| entry.name.as_str()));
        let numbers = BTreeSet::from_iter(names.iter().filter_map(|name| {
            let (number, _) = name.strip_prefix(&prefix)?.split_once(['-', '.'])?;
            number.parse::<u64>().ok()
        }));
        let marks_of = |number: u64| {
            Vec::from_iter(disks.iter().map(|disk| format!("{prefix}{number}{MARK}{disk:016x}")))
        };
        let exists = |mark: &String| names.contains(mark.as_str());
        let has_own_disk = |number: &u64| marks_of(*number).iter().any(exists);
        let with_author =
            |number: u64| (number, author(&format!("{prefix}{number}"), history, entries));
        let candidates =
            BTreeMap::from_iter(numbers.iter().copied().filter(has_own_disk).map(with_author));
        let next = numbers.last().map_or(1, |last| last.saturating_add(1));
        let (number, beginning) = match choose(&candidates) {
            Some(own) => (own, Beginning::None),
            None if numbers.is_empty() => (next, Beginning::None),
            None if candidates.is_empty() => (next, Beginning::AfterOtherDisks),
            None => {
                let skipped = history.stamp().map_or(0, |own| own.election % (SKIPPED_MAX + 1));
                (next.saturating_add(skipped), Beginning::AfterOtherHistory)
            }
        };
        let left = match beginning {
            Beginning::AfterOtherHistory => last_written(&prefix, &candidates, history, entries),
            Beginning::None | Beginning::AfterOtherDisks => Vec::new(),
        };
        let splits =
            left.iter().filter_map(|left| missing_split(&format!("{prefix}{left}"), entries));
        let (name, marks) = (format!("{prefix}{number}"), marks_of(number));
        let any_mark = format!("{name}{MARK}");
        let written =
            names.iter().filter(|name| name.starts_with(&any_mark)).map(ToString::to_string);
        let mut earlier_stamps = Vec::from_iter(stamps(&name, entries));
        earlier_stamps.sort_by_key(|stamp| stamp.entry.index);
        let last_stamp = earlier_stamps.last().copied();
        // Only the last stamp matters. But a bucket may lock each one for as long as its backup.
        let of_series = format!("{name}-");
        let backups =
            names.iter().filter(|it| it.starts_with(&of_series) && it.ends_with(CHECKSUM));
        earlier_stamps.truncate(earlier_stamps.len().saturating_sub(backups.count() + 1));
        let earlier_stamps = earlier_stamps.into_iter().map(|stamp| stamp_name(&name, stamp));
        Self {
            beginning,
            last_stamp,
            outdated_marks: written
                .filter(|it| !marks.contains(it))
                .chain(earlier_stamps)
                .collect(),
            missing_marks: splits.chain(marks.into_iter().filter(|mark| !exists(mark))).collect(),
            name,
        }
    }
}

/// The candidates are the series with a mark of one of the cluster's disks. A series has no author
/// before its first backup, or if 0.5.0 has written it.
fn choose(candidates: &BTreeMap<u64, Option<Author>>) -> Option<u64> {
    let with = |wanted: Option<Author>| candidates.iter().filter(move |(_, it)| **it == wanted);
    let chosen = (with(Some(Author::ThisCluster)).next_back())
        .or_else(|| with(None).next())
        // Several candidates mean that a clone has used the archive, and may be the unknown author.
        .or_else(|| with(Some(Author::Unknown)).next().filter(|_| candidates.len() == 1));
    chosen.map(|(number, _)| *number)
}

/// The series with the cluster's latest stamp. It has left the others long ago, and an operator may have
/// released their backups. Without such a stamp, any candidate may be the last.
fn last_written(
    prefix: &str,
    candidates: &BTreeMap<u64, Option<Author>>,
    history: &History,
    entries: &[Entry],
) -> Vec<u64> {
    let with_own_stamp = candidates.keys().filter_map(|number| {
        let name = format!("{prefix}{number}");
        let own = stamps(&name, entries).filter(|it| history.author(*it) == Author::ThisCluster);
        Some((own.map(|stamp| stamp.entry.index).max()?, *number))
    });
    with_own_stamp
        .max()
        .map_or_else(|| candidates.keys().copied().collect(), |(_, last)| vec![last])
}

/// Which cluster writes the series with this name. `None` if it has no stamp.
pub(super) fn author(series: &str, history: &History, entries: &[Entry]) -> Option<Author> {
    stamps(series, entries).map(|stamp| history.author(stamp)).max()
}

pub(super) fn stamp_name(series: &str, stamp: Stamp) -> String {
    format!("{series}{STAMP}{stamp}")
}

fn stamps(series: &str, entries: &[Entry]) -> impl Iterator<Item = Stamp> {
    let stamp = move |name: &str| Stamp::parse(name.strip_prefix(series)?.strip_prefix(STAMP)?);
    entries.iter().filter_map(move |entry| stamp(&entry.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(disks: [u64; 2], history: &History, entries: &[Entry]) -> Series {
        Series::of(ClusterId(0xab), &disks.into(), history, entries)
    }

    #[test]
    fn a_series_continues_while_any_of_its_disks_remains() {
        let names = [
            "quorate-ab-1.disk-0000000000000001",
            "quorate-ab-1.disk-0000000000000002",
            // The marks of this series are gone.
            "quorate-ab-10-20270102T030000Z.db",
            "quorate-abc-50.disk-0000000000000003",
        ];
        let entries = names.map(|name| Entry { name: name.to_owned(), bytes: 0 });
        let of = |disks, entries| series(disks, &History::default(), entries);

        let replaced = of([2, 3], &entries[..]);
        assert_eq!((&*replaced.name, replaced.beginning), ("quorate-ab-1", Beginning::None));
        assert_eq!(replaced.missing_marks, ["quorate-ab-1.disk-0000000000000003"]);
        assert_eq!(replaced.outdated_marks, [names[0]]);

        let emptied = of([3, 4], &entries);
        assert_eq!(emptied.name, "quorate-ab-11");
        assert_eq!(emptied.beginning, Beginning::AfterOtherDisks);
        assert_eq!((emptied.missing_marks.len(), emptied.outdated_marks.len()), (2, 0));
        assert_eq!(of([3, 4], &[]).beginning, Beginning::None);
    }

    /// Does to the archive what a leader does before a backup. Returns the name of the series.
    fn back_up(entries: &mut Vec<Entry>, history: &History) -> String {
        let (stamp, series) = (history.stamp(), series([1, 2], history, entries));
        entries.retain(|entry| !series.outdated_marks.contains(&entry.name));
        let stamp = stamp.map(|stamp| stamp_name(&series.name, stamp));
        let written = series.missing_marks.into_iter().chain(stamp);
        entries.extend(written.map(|name| Entry { name, bytes: 0 }));
        series.name
    }

    fn production(index: u64) -> History {
        History::default().then(4, 44, index)
    }

    fn without_elections(mut history: History) -> History {
        history.elections = Default::default();
        history
    }

    #[test]
    fn a_clone_with_the_same_disks_keeps_to_a_series_of_its_own() {
        let (entries, clone) = (&mut Vec::new(), |index| production(90).then(5, 105, index));
        assert_eq!(back_up(entries, &production(120)), "quorate-ab-1");
        for index in [200, 300, 400] {
            assert_eq!(back_up(entries, &clone(index)), "quorate-ab-7");
            assert_eq!(back_up(entries, &production(index)), "quorate-ab-1");
        }
        assert_eq!(stamps("quorate-ab-1", entries).count(), 2);
        // It must not guess which of the two is its own.
        assert_eq!(back_up(entries, &without_elections(clone(500))), "quorate-ab-8");
    }

    #[test]
    fn a_cluster_notes_the_split_once_and_before_it_marks_its_next_series() {
        let (entries, clone) = (&mut Vec::new(), production(90).then(5, 105, 200));
        back_up(entries, &clone);
        entries.push(Entry { name: "quorate-ab-1-20270102T030000Z.db".into(), bytes: 1 });
        let split = "quorate-ab-1-split-v1-1798858800.note";
        assert_eq!(series([1, 2], &production(120), entries).missing_marks[0], split);
        back_up(entries, &production(120));
        // An operator releases the backups.
        entries.retain(|entry| entry.name != split);
        assert!(series([1, 2], &production(130), entries).missing_marks.is_empty());
    }

    #[test]
    fn a_second_split_spares_the_series_that_the_cluster_has_left_before() {
        let (entries, clone) = (&mut Vec::new(), production(90).then(5, 105, 200));
        let first = back_up(entries, &clone);
        let second = back_up(entries, &production(120));
        let backups = [&first, &second].map(|series| format!("{series}-20270102T030000Z.db"));
        let taken = stamp_name(&second, clone.stamp().unwrap());
        entries.extend(backups.into_iter().chain([taken]).map(|name| Entry { name, bytes: 1 }));
        let mut splits = series([1, 2], &production(130), entries).missing_marks;
        splits.retain(|name| name.contains("-split-"));
        assert_eq!(splits, [format!("{second}-split-v1-1798858800.note")]);
    }

    #[test]
    fn a_stamp_is_deleted_only_after_its_backup() {
        let mut entries = Vec::new();
        for hour in 1..=4 {
            let name = back_up(&mut entries, &production(hour));
            let name = format!("{name}-20270102T0{hour}0000Z.db{CHECKSUM}");
            entries.push(Entry { name, bytes: 0 });
        }
        let found = series([1, 2], &production(4), &entries);
        assert_eq!((found.outdated_marks.len(), found.last_stamp), (0, production(4).stamp()));
        entries.retain(|entry| !entry.name.contains("T01") && !entry.name.contains("T02"));
        let found = series([1, 2], &production(4), &entries);
        assert_eq!(found.outdated_marks, ["quorate-ab-1.entry-4-1-000000000000002c"]);
    }

    #[test]
    fn a_series_outlasts_an_upgrade_a_failover_and_a_recovery() {
        let (entries, next_leader) = (&mut Vec::new(), || production(130).then(6, 66, 140));
        let [unstamped, recovered] = [production(100), next_leader()].map(without_elections);
        for history in [unstamped, production(120), next_leader(), recovered] {
            assert_eq!(back_up(entries, &history), "quorate-ab-1");
        }
    }
}
