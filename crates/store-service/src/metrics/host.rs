//! Metrics that only the program around the API knows: its build, disks and certificates.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::registering::{Labels, number, register};
use super::sampled::Sample;
use crate::machine::Quota;

/// The program that runs a member. Disks and certificates are read at each scrape.
pub trait Host: fmt::Debug + Send + Sync {
    /// Its version, and the commit that it was built from.
    fn build(&self) -> (&str, &str);
    /// The quota in bytes, if one is enforced.
    fn quota_bytes(&self) -> Option<u64>;
    fn disks(&self) -> Vec<DiskSpace>;
    /// The flag of each certificate, and when that expires, in seconds since 1970.
    fn certificates(&self) -> Vec<(&'static str, i64)>;
    /// Its directories, so that `quorate doctor` can name them in a command.
    fn paths(&self) -> Vec<FlagPath>;
}

/// A directory of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlagPath {
    /// The flag that sets it, without dashes.
    pub flag: &'static str,
    /// Its absolute path.
    pub path: PathBuf,
}

/// The space on the disk of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    /// What the directory is for: `data` or `log`.
    pub directory: &'static str,
    /// What the member can still write.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
}

#[derive(Debug)]
pub(super) struct HostMetrics {
    host: Arc<dyn Host>,
    quota_nearly_full: Gauge,
    free: Family<Labels, Gauge>,
    total: Family<Labels, Gauge>,
    expires: Family<Labels, Gauge>,
}

impl HostMetrics {
    pub(super) fn register(registry: &mut Registry, host: Arc<dyn Host>) -> Self {
        let help = "Whether 80 % of --quota-backend-bytes are used; 0 without that flag";
        let quota_nearly_full = register(registry, "quorate_quota_nearly_full", help);
        let mut family = |name, help| register::<Family<Labels, Gauge>>(registry, name, help);
        let (version, commit) = host.build();
        let build = vec![("version", version.to_owned()), ("commit", commit.to_owned())];
        family("quorate_build_info", "Version of the program").get_or_create(&build).set(1);
        let paths = family("quorate_directory_info", "Path of the directory of a flag");
        for FlagPath { flag, path } in host.paths() {
            // The encoder escapes nothing, so a path with such characters would break the page.
            let is_plain = |path: &&str| !path.contains(['"', '\\', '\n']);
            if let Some(path) = path.to_str().filter(is_plain) {
                let labels = vec![("flag", flag.to_owned()), ("path", path.to_owned())];
                paths.get_or_create(&labels).set(1);
            }
        }
        Self {
            host,
            quota_nearly_full,
            free: family("quorate_disk_free_bytes", "Free bytes on the disk of a directory"),
            total: family("quorate_disk_total_bytes", "Size of the disk of a directory"),
            expires: family(
                "quorate_certificate_expiry_seconds",
                "When the certificate of a flag expires, in seconds since 1970",
            ),
        }
    }

    pub(super) fn look_up(&self, sample: &Sample, quota: &Gauge) {
        let is_nearly_full = |bytes_max| Quota::is_nearly_full(sample.used_bytes, bytes_max);
        self.quota_nearly_full.set(self.host.quota_bytes().is_some_and(is_nearly_full).into());
        for disk in self.host.disks() {
            // etcd's alerts divide by the quota, so it must be a limit that the store can meet.
            if disk.directory == "data" && self.host.quota_bytes().is_none() {
                quota.set(number(disk.free_bytes.saturating_add(sample.file_bytes)));
            }
            let labels = vec![("directory", disk.directory.to_owned())];
            self.free.get_or_create(&labels).set(number(disk.free_bytes));
            self.total.get_or_create(&labels).set(number(disk.total_bytes));
        }
        for (flag, expires) in self.host.certificates() {
            self.expires.get_or_create(&vec![("flag", flag.to_owned())]).set(expires);
        }
    }
}
