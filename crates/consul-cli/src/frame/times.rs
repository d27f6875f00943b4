//! Prints times as Consul does.

use jiff::Timestamp;
use jiff::tz::Offset;

/// Go's zero time, which Consul prints for an intention from a configuration entry.
pub const NO_TIME: &str = "Monday, 01-Jan-01 00:00:00 UTC";

/// Rewrites RFC 3339 as RFC 850, in UTC.
pub fn rfc_850(rfc_3339: &str) -> Option<String> {
    let time = Offset::UTC.to_datetime(rfc_3339.parse::<Timestamp>().ok()?);
    // `%y` refuses the years that two digits cannot name, such as that of Go's zero time.
    let (day, clock) = (time.strftime("%A, %d-%b"), time.strftime("%T"));
    Some(format!("{day}-{:02} {clock} UTC", time.year() % 100))
}

/// Rewrites RFC 3339 as Go prints a time.
pub fn go_time(time: &str) -> String {
    let Some((date, time)) = time.split_once('T') else { return time.to_owned() };
    match time.split_at(time.find(['Z', '+', '-']).unwrap_or(time.len())) {
        (clock, "Z") => format!("{date} {clock} +0000 UTC"),
        (clock, offset) => format!("{date} {clock} {0} {0}", offset.replace(':', "")),
    }
}
