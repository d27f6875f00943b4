//! Times are printed as Consul prints them.

use quorate_consul_cli::frame::times::{NO_TIME, go_time, rfc_850};

#[test]
fn times_are_printed_in_utc() {
    assert_eq!(rfc_850("2030-02-01T00:04:05.6+01:00").unwrap(), "Thursday, 31-Jan-30 23:04:05 UTC");
    assert_eq!(rfc_850("0001-01-01T00:00:00Z").unwrap(), NO_TIME);
}

#[test]
fn times_are_printed_as_in_go() {
    assert_eq!(go_time("2030-01-31T12:00:00.5Z"), "2030-01-31 12:00:00.5 +0000 UTC");
    assert_eq!(go_time("2030-01-31T12:00:00-03:30"), "2030-01-31 12:00:00 -0330 -0330");
}
