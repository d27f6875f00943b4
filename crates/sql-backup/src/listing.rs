//! Decides from the names of files which backup a restore needs. Does no IO.

use std::collections::BTreeMap;

use quorate_archive::Notes;
use quorate_range_placement::Timestamp;
use quorate_sql_types::SqlState;

use crate::error::{BackupError, Result, refusal};
use crate::format::{Flaw, Name, Role, Series};
use crate::words::time;

/// The top of a location. From format 2 on, a backup has only two names there.
#[derive(Default)]
pub(crate) struct StoredBackups {
    pub(crate) by_name: BTreeMap<Name, Listed>,
    /// The names of the [`Notes`] of all series.
    notes: Vec<String>,
}

#[derive(Default)]
pub(crate) struct Listed {
    /// Their lengths, by attempt.
    pub(crate) manifests: BTreeMap<u32, u64>,
    /// The lengths of the data files in format 1, by number.
    pub(crate) data: BTreeMap<u32, u64>,
    pub(crate) leftovers: Vec<String>,
    pub(crate) has_folder: bool,
}

impl StoredBackups {
    pub(crate) fn add(&mut self, file: quorate_archive::Entry) {
        if Notes::is_note(&file.name) {
            return self.notes.push(file.name);
        }
        let Some((backup, role)) = Name::of_file(&file.name) else { return };
        let listed = self.by_name.entry(backup).or_default();
        match role {
            Role::Manifest(attempt) => listed.manifests.extend([(attempt, file.bytes)]),
            Role::Data(number) => listed.data.extend([(number, file.bytes)]),
            Role::Folder => listed.has_folder = true,
            Role::Leftover => listed.leftovers.push(file.name),
        }
    }

    #[cfg(test)]
    pub(crate) fn of(names: impl IntoIterator<Item = String>) -> Self {
        let mut listing = Self::default();
        for name in names {
            listing.add(quorate_archive::Entry { name, bytes: 1 });
        }
        listing
    }

    pub(crate) fn notes(&self, series: Series) -> Notes {
        Notes::of(&series.prefix(), self.notes.iter().map(String::as_str))
    }

    pub(crate) fn data_bytes(&self, backup: Name, number: u32) -> Option<u64> {
        self.by_name.get(&backup)?.data.get(&number).copied()
    }

    /// All attempts describe the same data, but a deposed coordinator may delete its own.
    pub(crate) fn manifest(&self, backup: Name) -> Option<String> {
        Some(backup.manifest_of(*self.by_name.get(&backup)?.manifests.last_key_value()?.0))
    }

    pub(crate) fn is_finished(&self, backup: Name) -> bool {
        self.by_name.get(&backup).is_some_and(|listed| !listed.manifests.is_empty())
    }

    /// Oldest first.
    pub(crate) fn backups(&self, series: Series) -> impl DoubleEndedIterator<Item = Name> {
        self.by_name.keys().copied().filter(move |name| name.series == series)
    }

    pub(crate) fn finished(&self, series: Series) -> impl DoubleEndedIterator<Item = Name> {
        self.backups(series).filter(|name| self.is_finished(*name))
    }

    /// The named series, or else the preferred one, or else the only one. It never guesses.
    pub(crate) fn series(&self, named: Option<&str>, preferred: Option<Series>) -> Result<Series> {
        let mut newest = BTreeMap::new();
        newest.extend(self.by_name.keys().map(|name| (name.series, name.at)));
        // An interim series may be this cluster's or a clone's, and only the operator knows which.
        let preferred = preferred
            .filter(|own| !own.is_interim() && newest.get(&own.interim()) < newest.get(own));
        let found = newest.keys().copied().find(|series| match named {
            Some(named) => series.to_string() == named,
            None => newest.len() == 1 || preferred == Some(*series),
        });
        found.ok_or_else(|| {
            let all = newest.iter().map(|(series, at)| format!("{series} (until {})", time(*at)));
            let message = match named {
                Some(named) => format!("the location has no series \"{named}\""),
                None => "the location has several series of backups".into(),
            };
            let hint = format!("Choose with --series: {}.", Vec::from_iter(all).join(", "));
            refusal(SqlState::INVALID_PARAMETER_VALUE, message, &hint)
        })
    }

    /// The backup that has this moment, or else the newest. The series must be listed.
    pub(crate) fn covering(&self, series: Series, moment: Option<Timestamp>) -> Result<Name> {
        let Some(newest) = self.finished(series).next_back() else {
            let name = self.backups(series).next_back().expect("the series has a file").manifest();
            return Err(BackupError::File { name, flaw: Flaw::Missing });
        };
        let moment = moment.unwrap_or(newest.at);
        // Lists show times in milliseconds, so such a time also names its backup.
        let is_named = |name: &Name| name.at.unix_ms() == moment.unix_ms();
        let found = (self.finished(series).rfind(|name| name.at == moment))
            .or_else(|| self.finished(series).find(|name| (name.chain..name.at).contains(&moment)))
            .or_else(|| self.finished(series).rfind(is_named));
        found.ok_or_else(|| {
            let before = self.finished(series).rfind(|name| name.at < moment);
            let after = self.finished(series).find(|name| name.at > moment);
            let mut hint = match [before, after].map(|name| name.map(|it| time(it.at))) {
                [Some(before), Some(after)] => {
                    format!("The nearest moments are {before} and {after}.")
                }
                [None, Some(first)] => format!("The backups begin at {first}."),
                [_, None] => format!(
                    "The backups end at {}. If their cluster runs, make another backup first.",
                    time(newest.at)
                ),
            };
            if self.by_name.keys().any(|name| name.series != series) {
                hint += " The location has other series too: choose one with --series.";
            }
            refusal(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("no backup covers {}", time(moment)),
                &hint,
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use quorate_sql_store::Retention;

    use super::*;

    const OWN: Series = Series { cluster: 1, number: 2 };
    const OTHER: Series = Series { cluster: 1, number: 1 };

    fn second(number: u64) -> Timestamp {
        Timestamp::of_unix_ms(number * 1000)
    }

    fn name(chain: u64, at: u64) -> Name {
        Name { series: OWN, at: second(at), chain: second(chain) }
    }

    fn files(names: &[Name]) -> Vec<String> {
        names.iter().flat_map(|name| [name.manifest(), name.data_file(1)]).collect()
    }

    /// Three chains, with a gap before the third, and an unfinished backup after it.
    fn listing() -> StoredBackups {
        let other = |at| Name { series: OTHER, ..name(at, at) };
        let mut files = files(&[
            name(10, 10),
            name(10, 20),
            name(20, 20),
            name(20, 30),
            name(50, 50),
            other(5),
        ]);
        files.extend([name(50, 60).folder(), other(6).data_file(1), "notes.txt".into()]);
        StoredBackups::of(files)
    }

    #[test]
    fn a_moment_needs_the_first_backup_after_it() {
        let covering = |at: Option<u64>| listing().covering(OWN, at.map(second)).ok();
        assert_eq!(covering(None), Some(name(50, 50)));
        let found = [name(10, 10), name(10, 20), name(20, 20), name(20, 30)];
        assert_eq!([10, 19, 20, 21].map(Some).map(covering), found.map(Some));
        assert_eq!([9, 31, 49, 51].map(Some).map(covering), [None; 4]);
    }

    #[test]
    fn only_whole_chains_of_the_own_series_expire() {
        let expired = |retention| listing().expired(name(50, 50), retention, 10);
        let all = [name(10, 20), name(10, 10), name(20, 30), name(20, 20)];
        for (count, seconds, gone) in [(1, 19, &all[..]), (2, 20, &all[..2]), (3, 30, &[])] {
            assert_eq!(expired(Retention::Newest(count)), gone);
            assert_eq!(expired(Retention::Seconds(seconds)), gone);
        }
        assert!(expired(Retention::All).is_empty());
        assert!(!listing().is_finished(name(50, 60)));
    }

    #[test]
    fn an_interim_series_needs_a_choice_until_the_own_has_a_later_backup() {
        let interim = Name { series: OWN.interim(), ..name(20, 20) };
        let chosen = |at, own| {
            StoredBackups::of(files(&[name(at, at), interim])).series(None, Some(own)).ok()
        };
        assert_eq!(
            [chosen(10, OWN), chosen(10, OWN.interim()), chosen(30, OWN)],
            [None, None, Some(OWN)]
        );
    }

    #[test]
    fn several_series_need_a_choice() {
        assert!(listing().series(None, None).is_err());
        assert!(listing().series(Some("1"), Some(OWN)).is_err());
        assert_eq!(listing().series(None, Some(OWN)).unwrap(), OWN);
        assert_eq!(listing().series(Some("0000000000000001-1"), Some(OWN)).unwrap(), OTHER);
    }
}
