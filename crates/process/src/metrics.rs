//! Metrics of the process from `/proc`; zero on systems without it.

use std::fs;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

/// Memory, processor time and open files, under Prometheus's usual names.
#[derive(Debug)]
pub struct ProcessMetrics {
    resident_bytes: Gauge,
    virtual_bytes: Gauge,
    cpu_seconds: Counter<f64, AtomicU64>,
    open_files: Gauge,
    open_files_max: Gauge,
}

impl ProcessMetrics {
    /// Takes the present time for the start of the process.
    pub fn register(registry: &mut Registry) -> Self {
        let started = Gauge::<f64, AtomicU64>::default();
        started.set(SystemTime::now().duration_since(UNIX_EPOCH).map_or(0.0, |t| t.as_secs_f64()));
        let help = "Start time in seconds since the Unix epoch";
        registry.register("process_start_time_seconds", help, started);
        let cpu_seconds = Counter::<f64, AtomicU64>::default();
        registry.register("process_cpu_seconds", "CPU time used, in seconds", cpu_seconds.clone());
        let mut gauge = |name: &str, help: &str| {
            let gauge: Gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        };
        let resident_bytes = gauge("process_resident_memory_bytes", "Resident memory in bytes");
        let virtual_bytes = gauge("process_virtual_memory_bytes", "Virtual memory in bytes");
        let help = "Open file descriptors";
        let help_max = "Maximum number of open file descriptors";
        let open_files = gauge("process_open_fds", help);
        let open_files_max = gauge("process_max_fds", help_max);
        // etcd exports these under its own names too.
        registry.register("os_fd_used", help, open_files.clone());
        registry.register("os_fd_limit", help_max, open_files_max.clone());
        Self { resident_bytes, virtual_bytes, cpu_seconds, open_files, open_files_max }
    }

    /// Reads the metrics from `/proc/self`; see `proc(5)`. The fields of `stat` are numbered from
    /// after the program's name, which is in parentheses and may contain any character.
    pub fn look_up(&self) -> Option<()> {
        const UTIME: usize = 11;
        const VSIZE: usize = 20;
        let stat = fs::read_to_string("/proc/self/stat").ok()?;
        let fields: Vec<&str> = stat.rsplit_once(')')?.1.split_whitespace().collect();
        let number = |place: usize| fields.get(place).and_then(|field| field.parse::<i64>().ok());
        // SAFETY: `sysconf` takes and returns a number.
        let (ticks, page) =
            unsafe { (libc::sysconf(libc::_SC_CLK_TCK), libc::sysconf(libc::_SC_PAGESIZE)) };
        let cpu_seconds = (number(UTIME)? + number(UTIME + 1)?) as f64 / ticks.max(1) as f64;
        // The system counts the total.
        self.cpu_seconds.inner().store(cpu_seconds.to_bits(), Ordering::Relaxed);
        self.virtual_bytes.set(number(VSIZE)?);
        self.resident_bytes.set(number(VSIZE + 1)? * page);
        let open_files = fs::read_dir("/proc/self/fd").map_or(0, Iterator::count);
        self.open_files.set(i64::try_from(open_files).unwrap_or(i64::MAX));
        let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
        let limit = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
        let limit = limit.and_then(|limit| limit.split_whitespace().next()?.parse().ok());
        self.open_files_max.set(limit.unwrap_or(0));
        Some(())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_system_reports_this_process() {
        let metrics = ProcessMetrics::register(&mut Registry::default());
        metrics.look_up().expect("a system with /proc");
        let resident_bytes = metrics.resident_bytes.get();
        assert!(resident_bytes > 1 << 20 && metrics.virtual_bytes.get() >= resident_bytes);
        let open_files = metrics.open_files.get();
        assert!(open_files > 2 && metrics.open_files_max.get() >= open_files);
    }
}
