//! Prints times as Consul does.

use time::UtcDateTime;
use time::format_description::well_known::Rfc3339;

/// Go's zero time, which Consul prints for an intention from a configuration entry.
pub const NO_TIME: &str = "Monday, 01-Jan-01 00:00:00 UTC";

/// Rewrites RFC 3339 as RFC 850, in UTC.
pub fn rfc_850(rfc_3339: &str) -> Option<String> {
    let time = UtcDateTime::parse(rfc_3339, &Rfc3339).ok()?;
    let date =
        format!("{:02}-{:.3}-{:02}", time.day(), time.month().to_string(), time.year() % 100);
    let (hour, minute, second) = time.as_hms();
    Some(format!("{}, {date} {hour:02}:{minute:02}:{second:02} UTC", time.weekday()))
}

/// Rewrites RFC 3339 as Go prints a time.
pub fn go_time(time: &str) -> String {
    let Some((date, time)) = time.split_once('T') else { return time.to_owned() };
    match time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len())) {
        (clock, "Z") => format!("{date} {clock} +0000 UTC"),
        (clock, offset) => format!("{date} {clock} {0} {0}", offset.replace(':', "")),
    }
}
