//! The settings of the cluster. Three of them are also options of tables.
//!
//! The catalog stores each value in a normal form: a number in its base unit, or zones with commas.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use quorate_range_cluster::RateKind;
use quorate_range_placement::{self as placement, REPLICAS_MAX, Rule};
use quorate_sql_schema::{Catalog, Locale};
use quorate_sql_types::{Result, SqlError};

use super::backups::KEEP_DEFAULT;
use super::{BackupSettings, Retention, cluster_rule};
use crate::Store;

/// The longest name that a node's zone can have.
const ZONE_BYTES_MAX: usize = 64;
/// The longest list of zones. Each ruled span repeats it, and a policy must fit into one entry.
const ZONES_BYTES_MAX: usize = 256;
const DAY_S: u64 = 86_400;

/// What only ALTER SYSTEM can set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterSetting {
    /// The number of replicas.
    Replicas,
    /// The permitted zones.
    Zones,
    LeaderZone,
    /// The time between two scheduled full backups.
    BackupFullInterval,
    /// The time after a backup for which old versions stay for the next one.
    BackupHold,
    /// The time between two scheduled backups.
    BackupInterval,
    /// The scheduled backups that stay: a time, a number of full ones, or all.
    BackupKeep,
    /// The bytes per second at which a backup reads.
    BackupRate,
    /// The public keys for which backups are encrypted.
    BackupRecipients,
    /// The time for which a failed request to S3 is repeated.
    BackupRetryTime,
    /// The directory or bucket of scheduled backups; none, if it is empty.
    BackupTo,
    /// The locale of new databases.
    DefaultLocale,
    /// The silence after which a node's replicas are replaced.
    DeadNodeTimeout,
    /// The bytes per second that each node receives.
    MoveRate,
    /// The calm after which small ranges merge.
    MergeDelay,
    /// The requests per second above which a range splits.
    HotRangeRequests,
    /// The time within which all replicas are compared.
    CheckInterval,
    /// The history that a replication slot may hold.
    SlotMaxLag,
    /// The size above which a range splits.
    RangeMaxBytes,
    /// The sessions of all nodes together; no limit, if it is 0.
    ConnectionLimit,
    /// Whether a role's CONNECTION LIMIT counts on each `node`, or in the `cluster`.
    RoleLimitScope,
}

/// The base unit of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// None.
    Count,
    /// Seconds.
    Seconds,
    /// Bytes.
    Bytes,
}

/// The values of a numeric setting.
pub struct Quantity {
    /// Its base unit.
    pub unit: Unit,
    /// Its bounds in that unit.
    pub range: RangeInclusive<u64>,
    /// The same, for a hint.
    wording: &'static str,
}

impl ClusterSetting {
    const OF_RULE: [Self; 3] = [Self::Replicas, Self::Zones, Self::LeaderZone];
    const OF_BACKUPS: [Self; 8] = [
        Self::BackupFullInterval,
        Self::BackupHold,
        Self::BackupInterval,
        Self::BackupKeep,
        Self::BackupRate,
        Self::BackupRecipients,
        Self::BackupRetryTime,
        Self::BackupTo,
    ];
    const OTHERS: [Self; 10] = [
        Self::ConnectionLimit,
        Self::RoleLimitScope,
        Self::DefaultLocale,
        Self::DeadNodeTimeout,
        Self::MoveRate,
        Self::MergeDelay,
        Self::HotRangeRequests,
        Self::CheckInterval,
        Self::SlotMaxLag,
        Self::RangeMaxBytes,
    ];

    /// Its name in SQL.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Replicas => "quorate.replicas",
            Self::Zones => "quorate.zones",
            Self::LeaderZone => "quorate.leader_zone",
            Self::BackupFullInterval => "quorate.backup_full_interval",
            Self::BackupHold => "quorate.backup_hold",
            Self::BackupInterval => "quorate.backup_interval",
            Self::BackupKeep => "quorate.backup_keep",
            Self::BackupRate => "quorate.backup_rate",
            Self::BackupRecipients => "quorate.backup_recipients",
            Self::BackupRetryTime => "quorate.backup_retry_time",
            Self::BackupTo => "quorate.backup_to",
            Self::DefaultLocale => Locale::SETTING,
            Self::DeadNodeTimeout => "quorate.dead_node_timeout",
            Self::MoveRate => "quorate.move_rate",
            Self::MergeDelay => "quorate.merge_delay",
            Self::HotRangeRequests => "quorate.hot_range_requests",
            Self::CheckInterval => "quorate.check_interval",
            Self::SlotMaxLag => "quorate.slot_max_lag",
            Self::RangeMaxBytes => "quorate.range_max_bytes",
            Self::ConnectionLimit => "quorate.connection_limit",
            Self::RoleLimitScope => "quorate.role_limit_scope",
        }
    }

    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        Self::OF_RULE.into_iter().chain(Self::OTHERS).chain(Self::OF_BACKUPS)
    }

    /// The setting that this option of a table overrides.
    pub fn of_option(name: &str) -> Option<Self> {
        Self::OF_RULE
            .into_iter()
            .find(|setting| setting.name().strip_prefix("quorate.") == Some(name))
    }

    /// Whether tables can override it.
    pub fn is_of_rule(self) -> bool {
        Self::OF_RULE.contains(&self)
    }

    /// `None` for a text.
    pub fn quantity(self) -> Option<Quantity> {
        let (unit, range, wording) = match self {
            Self::Zones | Self::LeaderZone | Self::BackupTo | Self::BackupKeep => return None,
            Self::DefaultLocale | Self::BackupRecipients | Self::RoleLimitScope => return None,
            Self::ConnectionLimit => {
                (Unit::Count, 0..=1_000_000, "a whole number up to 1000000, or 0 for no limit")
            }
            Self::BackupHold => {
                (Unit::Seconds, 0..=3650 * DAY_S, "a time up to 3650d, in the unit s, min, h or d")
            }
            Self::Replicas => (Unit::Count, 1..=REPLICAS_MAX as u64, "a whole number from 1 to 9"),
            Self::HotRangeRequests => {
                (Unit::Count, 10..=1_000_000_000, "a whole number from 10 to 1000000000")
            }
            Self::BackupInterval
            | Self::BackupFullInterval
            | Self::BackupRetryTime
            | Self::DeadNodeTimeout
            | Self::MergeDelay
            | Self::CheckInterval
            | Self::SlotMaxLag => (
                Unit::Seconds,
                1..=3650 * DAY_S,
                "a time from 1s to 3650d, in the unit s, min, h or d",
            ),
            Self::MoveRate | Self::BackupRate => (
                Unit::Bytes,
                1 << 16..=1 << 40,
                "a size per second from 64kB to 1TB, such as '32MB'",
            ),
            Self::RangeMaxBytes => (
                Unit::Bytes,
                1 << 10..=1 << 40,
                "a size from 1kB to 1TB, in the unit B, kB, MB, GB or TB",
            ),
        };
        Some(Quantity { unit, range, wording })
    }

    /// Checks a value, and returns its normal form.
    ///
    /// # Errors
    /// 22023, which calls the setting by `name`.
    pub fn normalize(self, name: &str, text: &str) -> Result<String> {
        let invalid = |wanted: &str| {
            SqlError::invalid_parameter(format!(
                "invalid value for parameter \"{name}\": \"{text}\""
            ))
            .with_hint(format!("Give {wanted}."))
        };
        if let Some(Quantity { unit, range, wording }) = self.quantity() {
            let text = text.trim().to_ascii_lowercase();
            let amount = text
                .strip_suffix("/s")
                .filter(|_| matches!(self, Self::MoveRate | Self::BackupRate))
                .unwrap_or(&text);
            let number = unit.parse(amount).filter(|number| range.contains(number));
            return number.map(|number| number.to_string()).ok_or_else(|| invalid(wording));
        }
        match self {
            Self::DefaultLocale => return Locale::named(text.trim()).map(|_| text.trim().into()),
            Self::RoleLimitScope => {
                let scope = ["node", "cluster"]
                    .into_iter()
                    .find(|word| word.eq_ignore_ascii_case(text.trim()));
                return scope.map(Into::into).ok_or_else(|| invalid("'node' or 'cluster'"));
            }
            // The session has checked it.
            Self::BackupTo => return Ok(text.trim().into()),
            Self::BackupRecipients => {
                let keys = BTreeSet::from_iter(text.split(',').flat_map(str::split_whitespace));
                return Ok(Vec::from_iter(keys).join(","));
            }
            Self::BackupKeep => {
                let valid = Some(text.trim().to_ascii_lowercase())
                    .filter(|retention| Retention::parse(retention).is_some());
                return valid.ok_or_else(|| {
                    invalid("a time such as '14d', a number of full backups, or 'all'")
                });
            }
            _ => {}
        }
        let zones = Vec::from_iter(BTreeSet::from_iter(zones_in(text)));
        match zones.join(",") {
            // An array would otherwise pass as zones with strange names.
            list if list.contains(['{', '[', '"', '\'']) => {
                Err(invalid("names without quotes or brackets, as in 'a,b'"))
            }
            _ if self == Self::LeaderZone && zones.len() > 1 => {
                Err(invalid("one zone, or '' for any"))
            }
            list if list.len() > ZONES_BYTES_MAX
                || zones.iter().any(|zone| zone.len() > ZONE_BYTES_MAX) =>
            {
                Err(invalid(&format!(
                    "at most {ZONE_BYTES_MAX} bytes for a zone, and {ZONES_BYTES_MAX} for all"
                )))
            }
            list => Ok(list),
        }
    }

    /// Its value in normal form, if ALTER SYSTEM has set one.
    pub fn stored(self, catalog: &Catalog) -> Option<&str> {
        catalog.settings().0.get(self.name()).map(String::as_str)
    }

    pub(crate) fn stored_number(self, catalog: &Catalog) -> Option<u64> {
        self.stored(catalog)?.parse().ok()
    }

    /// A rate that the operator has set is a limit.
    pub(super) fn rate_kind(self, catalog: &Catalog) -> RateKind {
        match self.stored(catalog) {
            None if catalog.is_loaded() => RateKind::Base,
            _ => RateKind::Limit,
        }
    }

    /// Takes a value in normal form. Other settings than those of a rule change nothing.
    pub(super) fn apply(self, value: &str, rule: &mut Rule) {
        match self {
            Self::Replicas => rule.replicas = value.parse().unwrap_or(rule.replicas),
            Self::Zones => rule.zones = zones_in(value).map(Into::into).collect(),
            Self::LeaderZone => rule.leader_zone = zones_in(value).next().map(Into::into),
            _ => {}
        }
    }
}

fn zones_in(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|zone| !zone.is_empty())
}

impl Unit {
    /// Takes PostgreSQL's units, and those of the node's flags, in lower case.
    pub(super) fn parse(self, text: &str) -> Option<u64> {
        let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
        let size = match (self, unit.trim()) {
            (Self::Count, _) => return text.parse().ok(),
            (Self::Seconds, "ms") => 1e-3,
            (Self::Seconds, "" | "s" | "sec" | "second" | "seconds") | (Self::Bytes, "" | "b") => {
                1.0
            }
            (Self::Seconds, "m" | "min" | "minute" | "minutes") => 60.0,
            (Self::Seconds, "h" | "hour" | "hours") => 3600.0,
            (Self::Seconds, "d" | "day" | "days") => DAY_S as f64,
            (Self::Bytes, "kb" | "kib") => 1024_f64,
            (Self::Bytes, "mb" | "mib") => 1024_f64.powi(2),
            (Self::Bytes, "gb" | "gib") => 1024_f64.powi(3),
            (Self::Bytes, "tb" | "tib") => 1024_f64.powi(4),
            _ => return None,
        };
        Some((number.trim().parse::<f64>().ok()? * size).round() as u64)
    }
}

/// The pace of the cluster's own work.
pub(super) fn pace(catalog: &Catalog) -> placement::Settings {
    let number = |setting: ClusterSetting| setting.stored_number(catalog);
    let ms = |setting| number(setting).map(|seconds| seconds * 1000);
    let default = placement::Settings::default();
    placement::Settings {
        dead_after_ms: ms(ClusterSetting::DeadNodeTimeout).unwrap_or(default.dead_after_ms),
        move_bytes_per_second: number(ClusterSetting::MoveRate)
            .unwrap_or(default.move_bytes_per_second),
        merge_after_ms: ms(ClusterSetting::MergeDelay).unwrap_or(default.merge_after_ms),
        hot_requests_per_second: number(ClusterSetting::HotRangeRequests)
            .unwrap_or(default.hot_requests_per_second),
        check_interval_ms: ms(ClusterSetting::CheckInterval).unwrap_or(default.check_interval_ms),
    }
}

impl Store {
    /// The value that applies under this catalog, in normal form.
    pub fn setting(&self, setting: ClusterSetting, catalog: &Catalog) -> String {
        let rule = cluster_rule(catalog);
        let pace = pace(catalog);
        let backups = BackupSettings::of(catalog);
        let number = match setting {
            ClusterSetting::BackupTo => return backups.location.unwrap_or_default(),
            ClusterSetting::BackupKeep => {
                return setting.stored(catalog).unwrap_or(KEEP_DEFAULT).into();
            }
            ClusterSetting::DefaultLocale => return setting.stored(catalog).unwrap_or("C").into(),
            ClusterSetting::RoleLimitScope => {
                return setting.stored(catalog).unwrap_or("node").into();
            }
            ClusterSetting::ConnectionLimit => setting.stored_number(catalog).unwrap_or(0),
            ClusterSetting::BackupInterval => backups.interval_s,
            ClusterSetting::BackupFullInterval => backups.full_interval_s,
            ClusterSetting::BackupHold => backups.hold_s,
            ClusterSetting::BackupRate => backups.bytes_per_second,
            ClusterSetting::BackupRecipients => return backups.recipients,
            ClusterSetting::BackupRetryTime => backups.retry_s,
            ClusterSetting::Zones => return rule.zones.join(","),
            ClusterSetting::LeaderZone => return rule.leader_zone.unwrap_or_default(),
            ClusterSetting::Replicas => rule.replicas as u64,
            ClusterSetting::DeadNodeTimeout => pace.dead_after_ms / 1000,
            ClusterSetting::MoveRate => pace.move_bytes_per_second,
            ClusterSetting::MergeDelay => pace.merge_after_ms / 1000,
            ClusterSetting::HotRangeRequests => pace.hot_requests_per_second,
            ClusterSetting::CheckInterval => pace.check_interval_ms / 1000,
            ClusterSetting::SlotMaxLag => crate::slots::lag_max_s(catalog),
            ClusterSetting::RangeMaxBytes => self.node().range_bytes_max(),
        };
        number.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::ClusterSetting::{
        self, LeaderZone, MergeDelay, MoveRate, RangeMaxBytes, Replicas, Zones,
    };

    #[test]
    fn values_are_read_as_people_write_them() {
        for (setting, normal, texts) in [
            (Replicas, Some("5"), &["5", " 5 ", "+5"][..]),
            (Replicas, None, &["", "0", "10", "-3", "2.5", "three", "3s"]),
            (MergeDelay, Some("90"), &["90", "90s", "1.5 MIN", "1.5m", "90000ms", "90 seconds"]),
            (MergeDelay, None, &["", "0", "-5s", "5MB", "nan", "inf", "9999d", "1h30m"]),
            (MoveRate, Some("8388608"), &["8MB", "8 mb", "8MiB/s", "8192kB /S"]),
            (MoveRate, None, &["8", "8Mbit", "/s"]),
            (RangeMaxBytes, None, &["8MB/s"]),
            (Zones, Some("B,a b"), &["a b,B", " B , a b,,B, "]),
            (Zones, Some(""), &["", " "]),
            (Zones, None, &["{a,b}", "\"a\"", &"z".repeat(65)]),
            (LeaderZone, None, &["a,b"]),
            (ClusterSetting::BackupKeep, Some("14 days"), &[" 14 Days"]),
            (ClusterSetting::BackupKeep, None, &["", "0", "0d", "-1d", "1.5", "ever"]),
        ] {
            for text in texts {
                assert_eq!(setting.normalize("", text).ok().as_deref(), normal, "{text}");
            }
        }
    }

    #[test]
    fn fuzz_values() {
        quorate_fuzz::fuzz(1, &["1.5 min", "8MiB/s", "a, b"].map(str::as_bytes), |bytes| {
            let text = String::from_utf8_lossy(bytes);
            let valid = ClusterSetting::all()
                .filter_map(|setting| Some((setting, setting.normalize("", &text).ok()?)));
            valid
                .inspect(|(setting, normal)| {
                    assert_eq!(&setting.normalize("", normal).unwrap(), normal);
                })
                .count()
                > 0
        });
    }
}
