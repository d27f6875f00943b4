//! Time zones. No rules come from the machine, so that [all nodes agree](super::zone_rules).

use std::fmt;
use std::sync::Arc;

use jiff::tz;

use super::{CYCLE_DAYS, DAY, SECOND, parse_interval, print, zone_rules};
use crate::settings::invalid_setting;
use crate::text::{is_digits, split_sign};
use crate::{IntervalStyle, Result, SqlError, Timestamp, Typmod};

/// POSIX permits offsets of less than a week.
const POSIX_HOURS_MAX: i32 = 167;
/// Rules repeat for ever, but bring no new abbreviations.
const TRANSITIONS_MAX: usize = 400;
/// Each line has an abbreviation, and its usual offset or zone.
pub(super) const ABBREVIATIONS: &str = include_str!("abbreviations.txt");

/// A time zone. All offsets are seconds east of Greenwich.
#[derive(Clone, Debug)]
pub struct TimeZone(Rules);

#[derive(Clone, Debug)]
enum Rules {
    Utc,
    /// The name is in POSIX's form, or empty if no setting shows it.
    Fixed {
        name: Arc<str>,
        offset: i32,
    },
    Changing {
        name: Arc<str>,
        zone: tz::TimeZone,
    },
    /// An abbreviation, with the offset that it last had in a zone.
    Abbreviation {
        name: Arc<str>,
        zone: tz::TimeZone,
    },
}

impl TimeZone {
    /// The default.
    pub const UTC: Self = Self(Rules::Utc);

    /// A zone without a name.
    pub fn fixed(offset: i32) -> Self {
        Self(Rules::Fixed { name: Arc::default(), offset })
    }

    /// Reads the value of SET: a name, a POSIX rule, hours to the east, or `INTERVAL '…'`.
    ///
    /// # Errors
    /// 22023 for anything else.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = || invalid_setting("TimeZone", text);
        let seconds = if let Some(quoted) = text.to_ascii_lowercase().strip_prefix("interval") {
            let span = parse_interval::input(quoted, Typmod::NONE, IntervalStyle::Postgres)?;
            (span.months == 0 && span.days == 0)
                .then_some(span.micros / SECOND)
                .ok_or_else(invalid)?
        } else if let Some(hours) = text.parse::<f64>().ok().filter(|hours| hours.is_finite()) {
            (hours * 3600.0) as i64
        } else {
            return Self::named(text).ok_or_else(invalid);
        };
        let mut east = Vec::new();
        print::offset(seconds.try_into().map_err(|_| invalid())?, &mut east);
        let east = String::from_utf8_lossy(&east);
        let west = if seconds < 0 { '+' } else { '-' };
        Self::named(&format!("<{east}>{west}{}", &east[1..])).ok_or_else(invalid)
    }

    /// Reads the zone of AT TIME ZONE or of a literal, in a session that has the zone `self`.
    ///
    /// # Errors
    /// 22023 if it is neither an abbreviation nor a name.
    pub fn lookup(&self, text: &str) -> Result<Self> {
        let unknown =
            || SqlError::invalid_parameter(format!("time zone \"{text}\" not recognized"));
        self.abbreviated(text).or_else(|| Self::named(text)).ok_or_else(unknown)
    }

    /// Finds an abbreviation. Its meaning in the zone `self` comes before its usual meaning.
    pub fn abbreviated(&self, text: &str) -> Option<Self> {
        let name = text.to_ascii_uppercase();
        if matches!(&self.0, Rules::Fixed { name: own, .. } if !name.is_empty() && split_posix(own).0 == name)
        {
            return Some(self.clone());
        }
        if matches!(&*name, "Z" | "UTC") {
            return Some(Self::UTC);
        }
        if let Rules::Changing { zone, .. } = &self.0
            && !name.contains('/')
            && let Some(offset) = meaning(zone, &name, Timestamp(0))
        {
            let mut changes = zone.following(jiff::Timestamp::MIN).take(TRANSITIONS_MAX);
            if changes.all(|change| change.abbreviation() != name || change.offset() == offset) {
                return Some(Self::fixed(offset.seconds()));
            }
            return Some(Self(Rules::Abbreviation { name: name.into(), zone: zone.clone() }));
        }
        let mut usual = ABBREVIATIONS.lines();
        let target = usual.find_map(|line| line.strip_prefix(&name)?.strip_prefix(' '))?;
        if let Ok(offset) = target.parse() {
            return Some(Self::fixed(offset));
        }
        let zone = zone_rules::find(target)?;
        Some(Self(Rules::Abbreviation { name: name.into(), zone }))
    }

    pub(super) fn named(text: &str) -> Option<Self> {
        if text.eq_ignore_ascii_case("utc") {
            return Some(Self::UTC);
        }
        if let Some(zone) = zone_rules::find(text) {
            return Some(Self(Rules::Changing { name: zone.iana_name()?.into(), zone }));
        }
        let name: Arc<str> = text.to_ascii_uppercase().into();
        if let Some(west) = posix_offset(split_posix(&name).1) {
            return Some(Self(Rules::Fixed { name, offset: -west }));
        }
        // Summer time without a rule follows the United States.
        let rule = if name.contains(',') { "" } else { ",M3.2.0,M11.1.0" };
        let zone = tz::TimeZone::posix(&format!("{name}{rule}")).ok()?;
        Some(Self(Rules::Changing { name, zone }))
    }

    /// Turns an abbreviation whose meaning has changed, such as MSK, into the zone that defines it.
    #[must_use]
    pub fn into_region(self) -> Self {
        match self.0 {
            Rules::Abbreviation { name, zone } => Self(Rules::Changing { name, zone }),
            _ => self,
        }
    }

    /// What SHOW prints.
    pub fn name(&self) -> &str {
        match &self.0 {
            Rules::Utc => "UTC",
            Rules::Fixed { name, .. }
            | Rules::Changing { name, .. }
            | Rules::Abbreviation { name, .. } => name,
        }
    }

    /// Whether a time of day needs a date to have an offset.
    pub(super) fn needs_date(&self) -> bool {
        matches!(&self.0, Rules::Changing { zone, .. } if zone.following(jiff::Timestamp::MIN).next().is_some())
    }

    /// The abbreviation at an instant, such as `CEST`.
    pub fn abbreviation(&self, utc: Timestamp) -> String {
        match &self.0 {
            Rules::Changing { zone, .. } => zone.to_offset_info(instant(utc)).abbreviation().into(),
            _ => split_posix(self.name()).0.into(),
        }
    }

    /// The zones that have a name in IANA's database.
    pub fn all() -> Vec<Self> {
        zone_rules::names().iter().filter_map(|name| Self::named(name)).collect()
    }

    /// Whether daylight saving time applies at an instant.
    pub fn is_daylight_saving(&self, utc: Timestamp) -> bool {
        let Rules::Changing { zone, .. } = &self.0 else { return false };
        zone.to_offset_info(instant(utc)).dst().is_dst()
    }

    /// The offset at an instant.
    pub fn offset_at(&self, utc: Timestamp) -> i32 {
        match &self.0 {
            Rules::Utc => 0,
            Rules::Fixed { offset, .. } => *offset,
            Rules::Changing { zone, .. } => zone.to_offset(instant(utc)).seconds(),
            Rules::Abbreviation { name, zone } => {
                meaning(zone, name, utc).unwrap_or_else(|| zone.to_offset(instant(utc))).seconds()
            }
        }
    }

    /// The offset of a local time. A skipped time gets the offset from before the change, and a
    /// repeated time the offset from after it.
    pub fn offset_of_local(&self, local: Timestamp) -> i32 {
        let (Rules::Changing { zone, .. } | Rules::Abbreviation { zone, .. }) = &self.0 else {
            return self.offset_at(local);
        };
        let civil = tz::TimeZone::UTC.to_datetime(instant(local));
        let (tz::AmbiguousOffset::Unambiguous { offset }
        | tz::AmbiguousOffset::Gap { before: offset, .. }
        | tz::AmbiguousOffset::Fold { after: offset, .. }) =
            zone.to_ambiguous_timestamp(civil).offset();
        let Rules::Abbreviation { name, .. } = &self.0 else { return offset.seconds() };
        let utc = Timestamp(local.0.saturating_sub(i64::from(offset.seconds()) * SECOND));
        meaning(zone, name, utc).unwrap_or(offset).seconds()
    }

    /// The local time at an instant. It may lie some hours outside the range of timestamps.
    pub fn to_local(&self, utc: Timestamp) -> Timestamp {
        let offset = if utc.is_finite() { self.offset_at(utc) } else { 0 };
        Timestamp(utc.0.saturating_add(i64::from(offset) * SECOND))
    }

    /// The instant of a local time.
    pub fn to_utc(&self, local: Timestamp) -> Result<Timestamp> {
        local.shift(-i64::from(self.offset_of_local(local)) * SECOND)
    }

    /// The instant of a local day since 2000 and a time of day.
    pub fn instant_of(&self, days: i64, micros: i64) -> Result<Timestamp> {
        let local = Timestamp(days.saturating_mul(DAY).saturating_add(micros));
        Timestamp::from_parts(days, micros - i64::from(self.offset_of_local(local)) * SECOND)
    }
}

impl fmt::Display for TimeZone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An instant with the same offset, within the years that the library supports.
fn instant(time: Timestamp) -> jiff::Timestamp {
    const CYCLE: i64 = CYCLE_DAYS * DAY;
    let micros = if time.0 > CYCLE { CYCLE + time.0 % CYCLE } else { time.0.max(-CYCLE) };
    jiff::Timestamp::from_second((micros - Timestamp::UNIX_EPOCH.0).div_euclid(SECOND))
        .expect("the years 1600 to 2800 are supported")
}

/// The offset that an abbreviation last had in a zone, or else first has later.
fn meaning(zone: &tz::TimeZone, name: &str, utc: Timestamp) -> Option<tz::Offset> {
    let at = |time| {
        Some(zone.to_offset_info(time))
            .filter(|info| info.abbreviation() == name)
            .map(|info| info.offset())
    };
    let now = instant(utc);
    at(now).or_else(|| at(jiff::Timestamp::MIN).filter(|_| name == "LMT")).or_else(|| {
        let mut changes = zone.preceding(now).chain(zone.following(now).take(TRANSITIONS_MAX));
        changes.find(|change| change.abbreviation() == name).map(|change| change.offset())
    })
}

/// Splits `GMT+2` or `<+02>-02` after its abbreviation.
fn split_posix(name: &str) -> (&str, &str) {
    let quoted = name.strip_prefix('<').and_then(|rest| rest.split_once('>'));
    let end = name.find(|c| matches!(c, '0'..='9' | '+' | '-' | ',')).unwrap_or(name.len());
    quoted.unwrap_or(name.split_at(end))
}

fn posix_offset(text: &str) -> Option<i32> {
    let (sign, text) = split_sign(text);
    let (mut parts, mut seconds) = (text.splitn(3, ':'), 0);
    for limit in [POSIX_HOURS_MAX, 59, 60] {
        let part = parts.next().unwrap_or("0");
        seconds =
            seconds * 60 + part.parse::<i32>().ok().filter(|n| is_digits(part) && *n <= limit)?;
    }
    Some(sign * seconds)
}
