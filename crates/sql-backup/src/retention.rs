//! Decides which chains of backups have expired. Does no IO.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_archive::{Ageing, Lifetime};
use quorate_range_placement::Timestamp;
use quorate_sql_session::BackupKind;
use quorate_sql_store::{BackupSettings, Retention};

use crate::format::Name;
use crate::listing::StoredBackups;

impl StoredBackups {
    /// Whole chains before that of `newest`, in the order of their deletion. Within a chain, later
    /// backups go first, so an interruption leaves only backups that can be restored.
    pub(crate) fn expired(&self, newest: Name, retention: Retention, interval_s: u64) -> Vec<Name> {
        let ageing = Ageing::new(Duration::from_secs(interval_s));
        let all =
            Vec::from_iter(self.finished(newest.series).rev().filter(|it| it.at <= newest.at));
        let older = || all.iter().copied().filter(|name| name.chain < newest.chain);
        let moments = BTreeSet::from_iter(all.iter().map(|name| name.at));
        let kept: BTreeSet<Timestamp> = match retention {
            Retention::All => return Vec::new(),
            Retention::Newest(count) => {
                let full = older().filter(|name| name.kind() == BackupKind::Full);
                let chains = full.map(|name| name.chain);
                // A jump of the clocks makes a full backup due, which must not push out another.
                let follows_gap = |chain: Timestamp| {
                    let before = moments.range(..chain).next_back();
                    before.is_some_and(|&before| ageing.is_gap(time_of(before), time_of(chain)))
                };
                let mut counted = [newest.chain].into_iter().chain(chains.clone()).take(count);
                chains.take(count - 1 + usize::from(counted.any(follows_gap))).collect()
            }
            Retention::Seconds(seconds) => {
                let ages = ageing.ages(&Vec::from_iter(moments.iter().rev().copied().map(time_of)));
                let young = moments.iter().rev().zip(ages);
                let oldest =
                    young.take_while(|(_, age)| *age <= Duration::from_secs(seconds)).last();
                let from = oldest.map_or(Timestamp::ZERO, |(&at, _)| at);
                older().filter(|name| name.at >= from).map(|name| name.chain).collect()
            }
        };
        let mut expired = Vec::from_iter(older().filter(|name| !kept.contains(&name.chain)));
        expired.sort_by_key(|name| name.chain);
        expired
    }

    /// The expired chains that must stay, each with the name of a note that says so. `running` has the
    /// boots of the cluster's processes.
    pub(crate) fn noted_chains(
        &self,
        newest: Name,
        expired: &[Name],
        running: &[u64],
    ) -> BTreeMap<Timestamp, String> {
        let notes = self.notes(newest.series);
        let noted = expired.iter().filter_map(|name| {
            let age = time_of(newest.at).saturating_sub(time_of(name.at));
            Some((name.chain, notes.keeping(name.at.0, age, running)?.to_owned()))
        });
        noted.collect()
    }
}

/// What a schedule with these settings pledges for its backups.
pub(crate) fn lifetime(settings: &BackupSettings) -> Lifetime {
    match settings.retention {
        Retention::All => Lifetime::Unlimited,
        Retention::Newest(count) => {
            Lifetime::Seconds(settings.full_interval_s.saturating_mul(count as u64))
        }
        Retention::Seconds(seconds) => Lifetime::Seconds(seconds),
    }
}

fn time_of(at: Timestamp) -> Duration {
    Duration::from_millis(at.unix_ms())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::Series;

    const HOUR_S: u64 = 3600;

    /// Makes a backup at each of these hours, and a full one with the first of each day. Returns the
    /// hours at which the chains begin that have then expired.
    fn expired_chains(hours: impl IntoIterator<Item = u64>, retention: Retention) -> Vec<u64> {
        let (series, mut names) = (Series { cluster: 1, number: 1 }, Vec::<Name>::new());
        let hour_of = |at: Timestamp| at.unix_ms() / 1000 / HOUR_S;
        for hour in hours {
            let (at, last) = (Timestamp::of_unix_ms(hour * HOUR_S * 1000), names.last().copied());
            names.extend(last.map(|last| Name { at, ..last }));
            if last.is_none_or(|last| hour_of(last.chain) / 24 < hour / 24) {
                names.push(Name { series, at, chain: at });
            }
        }
        let files = names.iter().map(|name| name.manifest());
        let expired = StoredBackups::of(files).expired(names[names.len() - 1], retention, HOUR_S);
        let chains = expired.iter().map(|name| hour_of(name.chain));
        BTreeSet::from_iter(chains).into_iter().collect()
    }

    #[test]
    fn a_jump_of_all_clocks_expires_no_backup() {
        for retention in [Retention::Seconds(48 * HOUR_S), Retention::Newest(3)] {
            assert_eq!(expired_chains(24..=120, retention).first(), Some(&24));
            let before = expired_chains(24..=120, retention);
            assert_eq!(expired_chains((24..=120).chain([9000]), retention), before);
        }
    }

    /// The clone is made at the split, takes the series, and runs from its start, with one pause.
    #[test]
    fn a_clone_expires_no_shared_chain_that_a_running_original_would_keep() {
        const SPLIT: u64 = 100;
        let retentions =
            [1, 3].map(|n| [Retention::Newest(n), Retention::Seconds(n as u64 * 86_400)]);
        for retention in retentions.concat() {
            for now in (SPLIT + 1..220).step_by(7) {
                let by_original = expired_chains(24..=now, retention);
                for (start, pause) in [(1, 0), (2, 1), (3, 30), (20, 0), (50, 3), (100, 0)] {
                    let start = now.min(SPLIT + start);
                    let later = (start..=now).filter(|hour| !(now - pause..now).contains(hour));
                    let by_clone = expired_chains((24..=SPLIT).chain(later), retention);
                    let mut shared = by_clone.iter().filter(|chain| **chain <= SPLIT);
                    assert!(
                        shared.all(|chain| by_original.contains(chain)),
                        "from {start} to {now} with {retention:?}"
                    );
                }
            }
            assert!(expired_chains(24..220, retention).contains(&96));
        }
    }

    #[test]
    fn backups_expire_again_after_a_gap() {
        for retention in [Retention::Seconds(48 * HOUR_S), Retention::Newest(3)] {
            let expired = expired_chains((24..=100).chain(9000..9100), retention);
            assert!(expired.contains(&96), "{expired:?}");
        }
        let once_a_day = (1..60).map(|day| day * 24);
        assert!(expired_chains(once_a_day, Retention::Seconds(48 * HOUR_S)).contains(&24));
    }
}
