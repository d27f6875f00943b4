//! Checks the data directory of a member on this machine, and its flags. Nothing is changed.

use std::time::SystemTime;

use quorate_api::metrics::Host as _;
use quorate_wal::WalError;

use super::facts::seconds;
use super::{Finding, Settings, flags, limits};
use crate::cli::counted;
use crate::config::ServerConfig;
use crate::member::{DataDirectory, Inspection, RecoveryError};

/// Checks the data, flags, disks and certificates of a member. Returns a summary and the findings,
/// failures first.
pub(crate) fn examine_directory(settings: &Settings) -> (String, Vec<Finding>) {
    let (given, config, mut findings) = match settings.read() {
        Ok(read) => read,
        Err(finding) => return ("the member's flags cannot be used".to_owned(), vec![finding]),
    };
    let (member, now) = ("this member", seconds(SystemTime::now()));
    findings.extend(limits::disks(&member, config.disks()));
    for (flag, expires) in config.certificates() {
        findings.extend(limits::certificate(&member, flag, expires - now));
    }
    let data = inspect(&config);
    findings.extend(flags::forced(&config, data.as_ref().ok().and_then(Option::as_ref)));
    let summary = match data {
        Ok(Some(data)) => {
            findings.extend(flags::examine(&given, &config, &data));
            let (id, keys) = (data.member.0, counted(data.keys, "key"));
            format!("member {id:x} has usable data, {keys} at revision {}", data.revision)
        }
        Ok(None) => "a running member uses this directory, so its data was neither read nor \
                     compared with the flags"
            .to_owned(),
        Err(problem) => {
            let remedy = "see docs/troubleshooting.md, and docs/recovery.md for a lost disk";
            findings.push(Finding::failure(problem, remedy));
            "no usable data was found".to_owned()
        }
    };
    findings.sort_by_key(|finding| !finding.is_failure);
    (summary, findings)
}

/// The member's data, `None` if the member runs, or why the data cannot be used.
fn inspect(config: &ServerConfig) -> Result<Option<Inspection>, String> {
    match Inspection::of(config.directories()) {
        Ok(data) => Ok(Some(data)),
        Err(RecoveryError::Log(WalError::InUse { .. })) => Ok(None),
        // A start knows the usual causes: a wrong --wal-dir, or a directory of etcd.
        Err(error @ RecoveryError::NoLog { .. }) => match DataDirectory::has_log(config) {
            Ok(_) => Err(error.to_string()),
            Err(cause) => Err(cause.to_string()),
        },
        Err(RecoveryError::Unusable { error }) => Err(format!("the store is unusable: {error}")),
        Err(error) => Err(error.to_string()),
    }
}
