//! Reads the metrics page of a member, and what its connection reveals: the member's clock and
//! certificate.

use std::collections::BTreeMap;

use quorate_raft::{EntryId, LogIndex};

use super::{LogRange, OrderedSeconds};
use crate::metrics::DiskSpace;

/// The metric with the time of log writes.
const LOG_WRITES: &str = "etcd_disk_wal_fsync_duration_seconds";

/// The metrics of a member, and facts about the connection.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Page {
    /// Seconds by which the member's clock is ahead of this machine's.
    pub clock_offset_seconds: Option<i64>,
    /// When the member's certificate expires, in seconds since 1970.
    pub certificate_expires: Option<i64>,
    /// The metrics without labels, and Quorate's own with theirs.
    pub values: BTreeMap<String, f64>,
    /// The time of log writes.
    pub log_writes: Histogram,
}

/// How many values were how large.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    pub count: f64,
    /// The number of values up to each bound.
    pub up_to: BTreeMap<OrderedSeconds, f64>,
}

impl Page {
    /// The lines of a metrics page that [`Page::parse`] reads.
    pub fn relevant_lines(text: &str) -> String {
        let is_relevant = |line: &&str| {
            let is_read = line.starts_with("quorate_") || line.starts_with(LOG_WRITES);
            !line.starts_with('#') && (is_read || !line.contains('{'))
        };
        text.split_inclusive('\n').filter(is_relevant).collect()
    }

    /// Reads metrics in Prometheus's text format. Unknown lines are ignored.
    pub fn parse(text: &str) -> Self {
        let mut page = Self::default();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let Some((name, value)) = line.rsplit_once(' ') else { continue };
            let Ok(value) = value.parse::<f64>() else { continue };
            let bound =
                name.strip_prefix(LOG_WRITES).and_then(|rest| rest.strip_prefix("_bucket{le=\""));
            match bound.and_then(|bound| bound.strip_suffix("\"}")) {
                Some("+Inf") => page.log_writes.count = value,
                Some(bound) => {
                    if let Ok(seconds) = bound.parse() {
                        page.log_writes.up_to.insert(OrderedSeconds::new(seconds), value);
                    }
                }
                None if name.contains('{') && !name.starts_with("quorate_") => {}
                None => _ = page.values.insert(name.to_owned(), value),
            }
        }
        page
    }

    /// The version of the member's program and its commit. The first release does not report them.
    pub(super) fn build(&self) -> Option<(&str, &str)> {
        self.labelled("quorate_build_info{version=").next()?.0.split_once("\",commit=\"")
    }

    pub(super) fn disks(&self) -> Vec<DiskSpace> {
        let disk = |directory| {
            let bytes = |what| {
                self.number(&format!("quorate_disk_{what}_bytes{{directory=\"{directory}\"}}"))
            };
            Some(DiskSpace { directory, free_bytes: bytes("free")?, total_bytes: bytes("total")? })
        };
        ["data", "log"].into_iter().filter_map(disk).collect()
    }

    /// The directory of a flag.
    pub(super) fn directory(&self, flag: &str) -> Option<&str> {
        let mut labels = self.labelled("quorate_directory_info{flag=");
        labels.find_map(|(labels, _)| labels.strip_prefix(flag)?.strip_prefix("\",path=\""))
    }

    pub(super) fn is_damaged(&self) -> bool {
        self.number("quorate_damaged") == Some(1)
    }

    pub(super) fn log_range(&self) -> Option<LogRange> {
        let number = |what| self.number(&format!("quorate_log_{what}"));
        let last = EntryId::new(number("last_term")?, number("last_index")?);
        Some(LogRange { first: LogIndex(number("first_index")?), last })
    }

    /// The used bytes and the quota, if the member enforces one and warns of it.
    pub(super) fn tight_quota(&self) -> Option<(u64, u64)> {
        self.number("quorate_quota_nearly_full").filter(|warns| *warns == 1)?;
        self.number("quorate_quota_used_bytes").zip(self.number("etcd_server_quota_backend_bytes"))
    }

    /// When the certificate of each flag expires. The served certificate outranks its file.
    pub(super) fn certificates(&self) -> BTreeMap<&str, i64> {
        let files = self.labelled("quorate_certificate_expiry_seconds{flag=");
        let served = self.certificate_expires.map(|expires| ("cert-file", expires));
        files.map(|(flag, expires)| (flag, expires as i64)).chain(served).collect()
    }

    /// The value of a metric. The name includes its labels, as on the page.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.values.get(name).map(|value| *value as u64)
    }

    /// The samples that begin with `start`, each with the text between its outer quotes.
    pub(super) fn labelled(&self, start: &'static str) -> impl Iterator<Item = (&str, f64)> {
        self.values.iter().filter_map(move |(name, value)| {
            Some((name.strip_prefix(start)?.strip_prefix('"')?.strip_suffix("\"}")?, *value))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_metrics_and_the_time_of_log_writes_are_read() {
        let text = "# HELP process_open_fds Open.\nprocess_open_fds 20\n\
                    grpc_server_started_total{grpc_method=\"Put\"} 7\n\
                    etcd_disk_wal_fsync_duration_seconds_bucket{le=\"0.016\"} 2\n\
                    etcd_disk_wal_fsync_duration_seconds_bucket{le=\"+Inf\"} 3\nbad line x\n";
        let page = Page::parse(text);
        assert_eq!(page.values, BTreeMap::from([("process_open_fds".to_owned(), 20.0)]));
        let up_to = BTreeMap::from([(OrderedSeconds::new(0.016), 2.0)]);
        assert_eq!(page.log_writes, Histogram { count: 3.0, up_to });
        let relevant = Page::relevant_lines(text);
        assert_eq!(Page::parse(&relevant), page);
        assert!(!relevant.contains("grpc"), "{relevant}");
    }
}
