//! The memory of a member: `--memory-budget`.

use std::path::Path;

use quorate_process::limits::{cgroup_memory, read_text};
use quorate_process::units::parse_size;

use super::super::flags::Flags;
use super::error::ConfigError;

/// The smallest budget. A smaller number most likely lacks its unit.
const BYTES_MIN: u64 = 8 << 20;
/// The default is the memory of the machine or cgroup divided by this.
const DEFAULT_DIVISOR: u64 = 8;
/// The largest default. The system's page cache holds the rest of the store, and gives way to
/// other programs.
const DEFAULT_BYTES_MAX: u64 = 256 << 20;

/// The memory for a member's index of keys, its connections and its caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryBudget {
    /// The total in bytes.
    pub bytes: usize,
}

impl MemoryBudget {
    pub(super) fn from_flags(flags: &Flags) -> Result<Self, ConfigError> {
        let bytes = match flags.value("memory-budget") {
            "" => default_bytes(read_text),
            text => parse_size(text)
                .filter(|&bytes| bytes >= BYTES_MIN)
                .ok_or_else(|| ConfigError::MemoryBudget(text.to_owned()))?,
        };
        Ok(Self { bytes: usize::try_from(bytes).unwrap_or(usize::MAX) })
    }

    /// Bytes for recent records, which serve watchers and reads of recent revisions.
    pub fn ring_bytes(self) -> usize {
        (self.bytes / 16).min(64 << 20)
    }

    /// Bytes for applied entries of the log, which serve slow followers. Slower ones get theirs
    /// from the log's files.
    pub fn log_bytes(self) -> usize {
        (self.bytes / 128).min(32 << 20)
    }

    /// Bytes for pages of the store's file. Few suffice, because the system caches that file too.
    pub fn page_bytes(self) -> usize {
        (self.bytes / 64).min(32 << 20)
    }

    /// Bytes for the latest values: all that is left while there are no keys and connections.
    pub fn value_bytes(self) -> usize {
        self.bytes - self.ring_bytes() - self.log_bytes() - self.page_bytes()
    }

    /// Bytes for the latest values if index and connections take `required_bytes`. A fifth of the
    /// budget always remains, so that frequently read values stay in memory.
    pub(crate) fn value_bytes_beside(self, required_bytes: usize) -> usize {
        self.value_bytes().saturating_sub(required_bytes).max(self.bytes / 5)
    }

    /// Whether index and connections of this size leave too little for the caches.
    pub(crate) fn is_exceeded_by(self, required_bytes: usize) -> bool {
        required_bytes + self.value_bytes_beside(required_bytes) > self.value_bytes()
    }
}

fn default_bytes(read: impl Fn(&Path) -> Option<String>) -> u64 {
    let machine = read(Path::new("/proc/meminfo")).and_then(|text| {
        let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
        total.trim().strip_suffix(" kB")?.parse::<u64>().ok()?.checked_mul(1024)
    });
    let available = cgroup_memory(&read).into_iter().chain(machine).min().unwrap_or(u64::MAX);
    (available / DEFAULT_DIVISOR).clamp(BYTES_MIN, DEFAULT_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_people_write_them() {
        let budget = |text: &str| {
            let flags = Flags::parse([format!("--memory-budget={text}")], []).unwrap();
            MemoryBudget::from_flags(&flags).map(|budget| budget.bytes)
        };
        for text in ["536870912", "512MiB", "512Mi", " 512 mib ", "0.5GiB", "524288Ki"] {
            assert_eq!(budget(text), Ok(512 << 20), "{text}");
        }
        assert_eq!(budget("1.5 GB"), Ok(1_500_000_000));
        assert_eq!(budget("2g"), Ok(2_000_000_000));
        for text in ["512", "0", "-1GiB", "GiB", "1,5G", "50%", "1 GiB RAM", "inf", "1e9"] {
            assert_eq!(budget(text), Err(ConfigError::MemoryBudget(text.to_owned())));
        }
    }

    #[test]
    fn the_default_follows_the_lowest_limit() {
        let default_mib = |files: &[(&str, &str)]| {
            let find = |path: &Path| files.iter().find(|(name, _)| Path::new(name) == path);
            default_bytes(|path| find(path).map(|(_, text)| (*text).to_owned())) >> 20
        };
        let machine = ("/proc/meminfo", "MemTotal:        1048576 kB\nMemFree: 1 kB\n");
        assert_eq!(default_mib(&[]), 256);
        assert_eq!(default_mib(&[machine]), 128);
        let in_slice = [
            machine,
            ("/proc/self/cgroup", "0::/a.slice/b.service\n"),
            ("/sys/fs/cgroup/a.slice/b.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/a.slice/memory.max", "536870912\n"),
        ];
        assert_eq!(default_mib(&in_slice), 64);
        let in_old_container = [
            machine,
            ("/proc/self/cgroup", "5:cpu:/docker/1\n4:memory:/docker/1\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "67108864\n"),
        ];
        assert_eq!(default_mib(&in_old_container), 8);
    }
}
