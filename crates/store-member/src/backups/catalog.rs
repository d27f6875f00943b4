//! Names backups, and decides which are due and which have expired.
//!
//! ```text
//!   quorate-CLUSTER-SERIES-20270102T030000Z.db          the backup
//!   quorate-CLUSTER-SERIES-20270102T030000Z.db.sha256   written after the backup was verified
//! ```
//!
//! An encrypted backup has `.db.age` in place of `.db`.
//! A backup counts only with its checksum. [`Notes`] can keep it beyond the retention; their
//! positions are seconds since 1970. Files of other series, and all others, are left alone.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use quorate_archive::{Ageing, Entry, Lifetime, Notes, Pledge};

use crate::config::Retention;

/// How late in its interval a backup usually begins.
const LATENESS_MAX: Duration = Duration::from_mins(5);
/// A name from further in the future comes from a wrong clock, and must not delay a new pledge.
const CLOCK_LEAD_MAX: Duration = Duration::from_hours(24);

const BACKUP: &str = ".db";
pub(super) const ENCRYPTED: &str = ".age";
pub(super) const CHECKSUM: &str = ".sha256";
/// The length of a time in a name.
const TIME_BYTES: usize = "20270102T030000Z".len();

/// A verified backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Backup {
    /// When it began, in seconds since 1970.
    pub(super) made: u64,
    pub(super) bytes: u64,
}

/// The files of one series in an archive, as of `now`. All times are seconds since 1970.
pub(super) struct Catalog {
    /// The names of all files, each with the time in it.
    files: Vec<(u64, String)>,
    /// The newest first.
    backups: Vec<Backup>,
    notes: Notes,
    /// The latest time in any name, also from the future.
    latest: Option<u64>,
    now: u64,
}

/// What a retention does to the files of a series.
#[derive(Default)]
pub(super) struct Expiry<'a> {
    /// The files to delete, in that order.
    pub(super) names: Vec<&'a str>,
    /// The notes that keep further backups.
    pub(super) notes: BTreeSet<&'a str>,
}

/// The name of the backup that begins at this time.
pub(super) fn name(series: &str, made: u64) -> String {
    let time = i64::try_from(made).ok().and_then(|it| Timestamp::from_second(it).ok());
    let time = time.unwrap_or(Timestamp::UNIX_EPOCH).strftime("%Y%m%dT%H%M%SZ");
    format!("{series}-{time}{BACKUP}")
}

/// The note that a cluster must write before it leaves this series. Names do not tell which backups
/// are from before the split, so it covers all that the series has now.
pub(super) fn missing_split(series: &str, entries: &[Entry]) -> Option<String> {
    let names = || entries.iter().map(|entry| &*entry.name);
    let until = names().filter_map(|name| time_of(series, name)).max()?;
    Notes::of(series, names()).missing_split(until)
}

/// How long a schedule without a pause keeps each backup. `None` is for ever.
fn lifetime(retention: Retention, interval: Duration) -> Option<Duration> {
    match retention {
        Retention::All => None,
        Retention::Newest(count) => interval.checked_mul(count.try_into().ok()?),
        Retention::YoungerThan(limit) => Some(limit),
    }
}

/// The time in the name of a backup, its checksum, or an unfinished file of either.
fn time_of(series: &str, name: &str) -> Option<u64> {
    let (time, ending) =
        name.strip_prefix(series)?.strip_prefix('-')?.split_at_checked(TIME_BYTES)?;
    let ending = ending.strip_suffix(".part").unwrap_or(ending).strip_prefix(BACKUP)?;
    let ending = ending.strip_prefix(ENCRYPTED).unwrap_or(ending);
    let time: Timestamp = time.parse().ok()?;
    u64::try_from(time.as_second()).ok().filter(|_| ["", CHECKSUM].contains(&ending))
}

impl Catalog {
    /// Leaves out files from more than `skew` in the future. A wrong clock has named them, and they
    /// must neither hold up new backups nor displace them.
    pub(super) fn of(series: &str, entries: &[Entry], now: u64, skew: Duration) -> Self {
        let names = BTreeSet::from_iter(entries.iter().map(|entry| &*entry.name));
        let (mut files, mut backups) = (Vec::new(), Vec::new());
        for Entry { name, bytes } in entries {
            let Some(made) = time_of(series, name).filter(|made| *made <= now + skew.as_secs())
            else {
                continue;
            };
            files.push((made, name.clone()));
            let is_backup = name.ends_with(BACKUP) || name.ends_with(ENCRYPTED);
            if is_backup && names.contains(&*[name, CHECKSUM].concat()) {
                backups.push(Backup { made, bytes: *bytes });
            }
        }
        backups.sort_by_key(|backup| std::cmp::Reverse(backup.made));
        let times = names.iter().filter_map(|name| time_of(series, name));
        let latest = times.filter(|made| *made <= now + CLOCK_LEAD_MAX.as_secs()).max();
        Self { files, backups, notes: Notes::of(series, names), latest, now }
    }

    pub(super) fn newest(&self) -> Option<Backup> {
        self.backups.first().copied()
    }

    pub(super) fn is_newest_encrypted(&self) -> bool {
        let newest = self.newest().map(|backup| backup.made);
        self.files.iter().any(|(made, name)| Some(*made) == newest && name.ends_with(ENCRYPTED))
    }

    /// Intervals begin at multiples of their length, so all members agree on them.
    pub(super) fn is_due(&self, interval: Duration) -> bool {
        let begun = self.now - self.now % interval.as_secs();
        self.newest().is_none_or(|newest| newest.made < begun)
    }

    /// Whether the interval of this time has a backup from another time.
    pub(super) fn has_another_beside(&self, made: u64, interval: Duration) -> bool {
        let number = |time| time / interval.as_secs();
        self.backups.iter().any(|other| other.made != made && number(other.made) == number(made))
    }

    /// The note that must precede the backup of this time. The retention changes only with a start, so
    /// a pledge binds its writer too.
    pub(super) fn missing_pledge(
        &self,
        made: u64,
        retention: Retention,
        interval: Duration,
    ) -> Option<String> {
        // A clone whose clock is behind must not replace the pledge of existing backups.
        let from = self.latest.map_or(made, |latest| made.max(latest + 1));
        let lifetime = lifetime(retention, interval)
            .map_or(Lifetime::Unlimited, |it| Lifetime::Seconds(it.as_secs()));
        self.notes.missing_pledge(Pledge { from, writer: 0, lifetime })
    }

    /// The files to delete: expired backups, and what failed attempts have left before the newest one.
    /// A checksum comes before its backup, so that no backup counts that is gone.
    pub(super) fn expired(&self, retention: Retention, interval: Duration) -> Expiry<'_> {
        let Some(newest) = self.newest() else { return Expiry::default() };
        let ageing = Ageing::new(interval);
        let times = Vec::from_iter(self.backups.iter().map(|it| Duration::from_secs(it.made)));
        let since_newest = Duration::from_secs(self.now.saturating_sub(newest.made)).min(interval);
        let ages = Vec::from_iter(ageing.ages(&times).into_iter().map(|age| since_newest + age));
        let count = match retention {
            Retention::All => self.backups.len(),
            // After a jump of the clock, the newest may be from the future, and then counts no longer.
            Retention::Newest(count) => {
                let follows_gap =
                    times.get(1).is_some_and(|&before| ageing.is_gap(before, times[0]));
                count.saturating_add(follows_gap.into())
            }
            Retention::YoungerThan(limit) => ages.partition_point(|&age| age < limit),
        };
        let (mut kept, mut notes) = (BTreeSet::new(), BTreeSet::new());
        // Backups begin a little late, so an unchanged pledge would often keep one more.
        let age_min = lifetime(retention, interval).unwrap_or_default();
        for (rank, &Backup { made, .. }) in self.backups.iter().enumerate() {
            if rank >= count.max(1) {
                let age = Duration::from_secs(newest.made - made);
                let is_almost_due = age + LATENESS_MAX.min(interval / 2) >= age_min;
                let age = if is_almost_due { age.max(age_min) } else { age };
                let Some(note) = self.notes.keeping(made, age, &[]) else { continue };
                notes.insert(note);
            }
            kept.insert(made);
        }
        let is_expired = |made: u64| made < newest.made && !kept.contains(&made);
        let expired = self.files.iter().filter(|(made, _)| is_expired(*made));
        let mut names = Vec::from_iter(expired.map(|(_, name)| name.as_str()));
        names.sort_unstable_by(|a, b| b.cmp(a));
        names.extend(self.notes.outdated(&Vec::from_iter(times.iter().map(Duration::as_secs))));
        Expiry { names, notes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SERIES: &str = "quorate-ab-1";
    const HOUR: Duration = Duration::from_secs(3600);

    /// Verified backups at these hours, and other files.
    fn catalog(hours: &[u64], others: &[String], now: u64) -> Catalog {
        let backups = hours.iter().map(|hour| name(SERIES, hour * 3600));
        let names = backups.flat_map(|name| [name.clone() + CHECKSUM, name]).chain(others.to_vec());
        Catalog::of(SERIES, &Vec::from_iter(names.map(|name| Entry { name, bytes: 1 })), now, HOUR)
    }

    #[test]
    fn a_longer_interval_does_not_shorten_a_pledge() {
        let (hours, now) = (Vec::from_iter(1..=24), 24 * 3600);
        let pledge = catalog(&[], &[], 0).missing_pledge(0, Retention::Newest(24), HOUR).unwrap();
        let pledged = catalog(&hours, &[pledge], now);
        assert_eq!(pledged.expired(Retention::Newest(1), 24 * HOUR).names, [""; 0]);
    }

    #[test]
    fn a_name_from_a_wrong_clock_does_not_delay_a_pledge() {
        let pledge = |hours: &[u64]| {
            catalog(hours, &[], 7200).missing_pledge(7200, Retention::Newest(2), HOUR)
        };
        assert_eq!(pledge(&[1, 9000]), pledge(&[1]));
    }

    #[test]
    fn one_backup_is_due_in_each_interval() {
        assert_eq!(name(SERIES, 1_798_858_800), "quorate-ab-1-20270102T030000Z.db");
        assert!(catalog(&[], &[], 0).is_due(HOUR));
        assert!(!catalog(&[1, 2], &[], 3 * 3600 - 1).is_due(HOUR));
        assert!(catalog(&[1, 2], &[], 3 * 3600).is_due(HOUR));
        let has_another = |made| catalog(&[2], &[], 3 * 3600).has_another_beside(made, HOUR);
        assert_eq!([7199, 7200, 7201].map(has_another), [false, false, true]);
        // Neither an unverified backup counts, nor one from a wrong clock.
        assert!(catalog(&[2, 900], &[name(SERIES, 3 * 3600)], 3 * 3600).is_due(HOUR));
    }

    #[test]
    fn only_old_backups_and_leftovers_of_this_series_expire() {
        let (leftover, under_way) = (name(SERIES, 9000) + ".part", name(SERIES, 12_000) + ".part");
        let foreign = [name("quorate-ab-10", 0), name(SERIES, 0) + ".gz", "notes".to_owned()];
        let catalog =
            catalog(&[1, 2, 3], &[&foreign[..], &[leftover.clone(), under_way]].concat(), 12_000);
        let (first, second) = (name(SERIES, 3600), name(SERIES, 7200));
        assert_eq!(catalog.expired(Retention::All, HOUR).names, [&leftover]);
        let oldest = [leftover, first.clone() + CHECKSUM, first];
        assert_eq!(catalog.expired(Retention::Newest(2), HOUR).names, oldest);
        assert_eq!(catalog.expired(Retention::YoungerThan(2 * HOUR), HOUR).names, oldest);
        // The newest stays, however old it is.
        let expired = catalog.expired(Retention::YoungerThan(Duration::from_secs(1)), HOUR).names;
        assert_eq!((expired.len(), expired[2]), (5, &*second));
    }

    /// The clone is made after hour 6, takes the series, and runs in any of the next eight hours.
    #[test]
    fn a_clone_expires_no_shared_backup_that_a_running_original_would_keep() {
        let expired_shared = |hours: &[u64], retention| {
            let catalog = catalog(hours, &[], hours[hours.len() - 1] * 3600);
            let expired = catalog.expired(retention, HOUR).names;
            Vec::from_iter((1..=6).filter(|hour| expired.contains(&&*name(SERIES, hour * 3600))))
        };
        let retentions =
            [1, 3, 8].map(|n| [Retention::Newest(n as usize), Retention::YoungerThan(n * HOUR)]);
        for retention in retentions.concat() {
            for runs in 1..=u8::MAX {
                let later = (7..15).filter(|hour| runs >> (hour - 7) & 1 == 1);
                let clone = Vec::from_iter((1..=6).chain(later));
                let original = Vec::from_iter(1..=clone[clone.len() - 1]);
                let [by_clone, by_original] =
                    [&clone, &original].map(|hours| expired_shared(hours, retention));
                assert!(by_original.starts_with(&by_clone), "{clone:?} with {retention:?}");
            }
            assert!(!expired_shared(&Vec::from_iter(1..15), retention).is_empty());
        }
    }

    #[test]
    fn a_pledge_outlasts_a_shorter_retention_or_interval_and_changes_nothing_else() {
        let (hours, second) = ([1, 2, 3, 4, 5], Duration::from_secs(1));
        for pledged in [Retention::Newest(3), Retention::YoungerThan(3 * HOUR), Retention::All] {
            let plain = catalog(&hours, &[], 5 * 3600);
            let note = plain.missing_pledge(3600, pledged, HOUR).unwrap();
            let noted = catalog(&hours, std::slice::from_ref(&note), 5 * 3600);
            assert_eq!(noted.missing_pledge(6 * 3600, pledged, HOUR), None);
            let (unchanged, shorter) =
                (noted.expired(pledged, HOUR), noted.expired(Retention::Newest(1), second));
            assert_eq!(unchanged.names, plain.expired(pledged, HOUR).names);
            assert_eq!(shorter.names, unchanged.names);
            assert_eq!((unchanged.notes, shorter.notes), ([].into(), [&*note].into()));
        }
    }

    #[test]
    fn after_a_shorter_retention_the_earlier_backups_and_their_note_expire() {
        let mut names = BTreeSet::new();
        for hour in 1..=100 {
            let (now, retention) =
                (hour * 3600, Retention::Newest(if hour <= 50 { 48 } else { 2 }));
            let look = |names: &BTreeSet<String>| catalog(&[], &Vec::from_iter(names.clone()), now);
            names.extend(look(&names).missing_pledge(now, retention, HOUR));
            names.extend([name(SERIES, now), name(SERIES, now) + CHECKSUM]);
            for expired in look(&names).expired(retention, HOUR).names {
                names.remove(expired);
            }
            assert_eq!(names.contains(&name(SERIES, 50 * 3600)), (50..98).contains(&hour));
        }
        assert_eq!(names.len(), 5, "two backups and one note: {names:?}");
    }

    #[test]
    fn a_pledge_from_a_slow_clock_begins_after_all_backups() {
        let note = catalog(&[1, 2, 9], &[], 0).missing_pledge(0, Retention::Newest(1), HOUR);
        assert_eq!(note.as_deref(), Some("quorate-ab-1-keep-v1-32401-0-3600s.note"));
    }

    #[test]
    fn a_jump_of_the_clock_expires_no_backup() {
        for retention in [Retention::Newest(3), Retention::YoungerThan(3 * HOUR)] {
            let expired = |hours: &[u64]| {
                catalog(hours, &[], hours[hours.len() - 1] * 3600)
                    .expired(retention, HOUR)
                    .names
                    .len()
                    / 2
            };
            assert_eq!([expired(&[1, 2, 3]), expired(&[1, 2, 3, 900])], [0, 0]);
            assert_eq!(expired(&[1, 2, 3, 900, 901, 902]), 3);
        }
    }
}
