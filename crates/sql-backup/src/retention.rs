//! Decides which chains of backups have expired. Does no IO.
//!
//! All clocks of a cluster can jump ahead together. The backups then show a *gap*, just as after an
//! outage. So a gap adds little to the age of earlier backups, and pushes out no chain by itself.

use std::collections::BTreeSet;

use quorate_range_placement::Timestamp;
use quorate_sql::BackupKind;
use quorate_sql_store::Retention;

use crate::format::Name;
use crate::listing::Listing;

/// Backups may be two intervals apart without a gap, or two hours if those are longer.
const GAP_INTERVALS: u64 = 2;
const INTERVAL_S_MIN: u64 = 3600;

impl Listing {
    /// The files of whole chains before that of `newest`, in the order of their deletion. Later backups
    /// go first, so an interruption leaves only backups that can be restored.
    pub(crate) fn expired(
        &self,
        newest: Name,
        retention: Retention,
        interval_s: u64,
    ) -> Vec<String> {
        let gap_ms = interval_s.max(INTERVAL_S_MIN).saturating_mul(GAP_INTERVALS * 1000);
        let all =
            Vec::from_iter(self.finished(newest.series).rev().filter(|it| it.at <= newest.at));
        let older = || all.iter().copied().filter(|name| name.chain < newest.chain);
        let moments = BTreeSet::from_iter(all.iter().map(|name| name.at));
        let kept: BTreeSet<Timestamp> = match retention {
            Retention::All => return Vec::new(),
            Retention::Newest(count) => {
                let full = older().filter(|name| name.kind() == BackupKind::Full);
                let chains = full.map(|name| name.chain);
                let mut counted = [newest.chain].into_iter().chain(chains.clone()).take(count);
                let has_early_chain = counted.any(|chain| pause_ms(&moments, chain) > gap_ms);
                chains.take(count - 1 + usize::from(has_early_chain)).collect()
            }
            Retention::Seconds(seconds) => {
                let from = oldest_within(&moments, seconds.saturating_mul(1000), gap_ms);
                older().filter(|name| name.at >= from).map(|name| name.chain).collect()
            }
        };
        self.files(older().filter(|name| !kept.contains(&name.chain)))
    }
}

/// The milliseconds since the backup before this moment, if there is one.
fn pause_ms(moments: &BTreeSet<Timestamp>, at: Timestamp) -> u64 {
    moments.range(..at).next_back().map_or(0, |before| at.unix_ms() - before.unix_ms())
}

/// The oldest moment whose age is within the limit.
fn oldest_within(moments: &BTreeSet<Timestamp>, age_ms_max: u64, gap_ms: u64) -> Timestamp {
    let mut age_ms = 0_u64;
    for (position, &at) in moments.iter().rev().enumerate() {
        // Older gaps count in part, or the backups of a cluster that runs only by day would stay for good.
        let pause_ms = pause_ms(moments, at);
        let is_latest_gap = position == 0 && pause_ms > gap_ms;
        age_ms += if is_latest_gap { 0 } else { pause_ms.min(gap_ms) };
        if age_ms > age_ms_max {
            return at;
        }
    }
    Timestamp::ZERO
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
        let files = names.iter().map(|it| quorate_archive::Entry { name: it.manifest(), bytes: 1 });
        let expired =
            Listing::of(files.collect()).expired(names[names.len() - 1], retention, HOUR_S);
        let chains = expired.iter().map(|file| hour_of(Name::of_file(file).unwrap().chain));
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

    #[test]
    fn backups_expire_again_after_a_gap() {
        for retention in [Retention::Seconds(48 * HOUR_S), Retention::Newest(3)] {
            let expired = expired_chains((24..=100).chain(9000..9100), retention);
            assert!(expired.contains(&96), "{expired:?}");
        }
        let once_a_day = (1..30).map(|day| day * 24);
        assert!(expired_chains(once_a_day, Retention::Seconds(48 * HOUR_S)).contains(&24));
    }
}
