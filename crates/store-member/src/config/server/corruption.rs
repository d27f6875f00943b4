//! The flags that schedule comparisons of the members' data. They are etcd's, but the cheap checks
//! are on by default.

use std::time::Duration;

use quorate_api::etcd::CorruptionChecks;
use quorate_process::go_flags::parse_bool;

use super::super::flags::Flags;
use super::error::ConfigError;

pub(super) fn corruption_checks(flags: &Flags) -> Result<CorruptionChecks, ConfigError> {
    let digests_every = Duration::from_millis(flags.interval_ms("compact-hash-check-time")?);
    let compares_digests = is_enabled(flags, "CompactHashCheck", "compact-hash-check-enabled");
    Ok(CorruptionChecks {
        at_start: is_enabled(flags, "InitialCorruptCheck", "initial-corrupt-check"),
        digests_every: compares_digests.then_some(digests_every),
        contents_every: Some(flags.duration("corrupt-check-time")?).filter(|time| !time.is_zero()),
    })
}

/// The value of a feature gate, or else of the switch that etcd 3.5 has instead.
fn is_enabled(flags: &Flags, gate: &str, switch: &str) -> bool {
    let gates = flags.list("feature-gates", &[',']);
    let mut settings = gates.iter().filter_map(|setting| setting.split_once('='));
    let setting = settings.rfind(|(name, _)| name.trim() == gate);
    setting.and_then(|(_, value)| parse_bool(value.trim())).unwrap_or(flags.is_on(switch))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checks(arguments: &[&str]) -> Result<(bool, Option<u64>, Option<u64>), ConfigError> {
        let flags = Flags::parse(arguments.iter().map(|&text| text.to_owned()), [])?;
        let checks = corruption_checks(&flags)?;
        let seconds = |time: Option<Duration>| time.map(|time| time.as_secs());
        Ok((checks.at_start, seconds(checks.digests_every), seconds(checks.contents_every)))
    }

    #[test]
    fn cheap_checks_run_unless_a_gate_or_switch_turns_them_off() {
        assert_eq!(checks(&[]), Ok((true, Some(60), None)));
        let times = ["--experimental-corrupt-check-time=4h", "--compact-hash-check-time=5s"];
        assert_eq!(checks(&times), Ok((true, Some(5), Some(14_400))));
        let gates = ["--feature-gates=PriorityRequest=true, CompactHashCheck = False"];
        assert_eq!(checks(&gates), Ok((true, None, None)));
        let switch = ["--experimental-initial-corrupt-check=false"];
        assert_eq!(checks(&switch), Ok((false, Some(60), None)));
    }

    #[test]
    fn an_invalid_duration_is_refused() {
        for flag in ["corrupt-check-time", "compact-hash-check-time"] {
            let refused = checks(&[&format!("--{flag}=daily")]);
            assert_eq!(refused, Err(ConfigError::Duration { flag, value: "daily".to_owned() }));
        }
    }
}
