//! Measures how much processor time the node uses, and how much more it could get. See proc(5).
//!
//! The tightest limit counts: the allowed processors, the quota of the cgroup, the threads for
//! clients, or the main thread.

use std::fs::read_to_string;
use std::time::{Duration, Instant};

use quorate_range_placement::Processors;
use tokio::runtime::RuntimeMetrics;

use crate::tasks::cores;

/// The counters at one moment.
pub(crate) struct Sample {
    at: Instant,
    /// The time that the threads for tasks have worked, on average.
    workers_busy: Duration,
    ticks: Ticks,
}

/// In the kernel's unit of time.
#[derive(Debug, PartialEq, Eq)]
struct Ticks {
    /// The processors on which the node may run.
    allowed: u64,
    /// The time of all those together.
    total: u64,
    idle: u64,
    process: u64,
    /// This thread reads all frames, so it can be the limit while many cores are idle.
    main_thread: u64,
    /// A checksum of the kernel's boot and the allowed processors.
    pool: Option<u32>,
}

impl Sample {
    /// Returns `None` on a system without `/proc`.
    pub(crate) fn take(workers: &RuntimeMetrics) -> Option<Self> {
        let ticks = Ticks::read(|path| read_to_string(path).ok(), std::process::id())?;
        let count = workers.num_workers();
        let busy: Duration = (0..count).map(|at| workers.worker_total_busy_duration(at)).sum();
        Some(Self { at: Instant::now(), workers_busy: busy.checked_div(count as u32)?, ticks })
    }

    pub(crate) fn since(&self, earlier: &Self) -> Option<Processors> {
        let busy = self.workers_busy.saturating_sub(earlier.workers_busy);
        let workers = busy.div_duration_f64(self.at.duration_since(earlier.at));
        self.ticks.since(&earlier.ticks, cores(), workers)
    }
}

impl Ticks {
    fn read(read: impl Fn(&str) -> Option<String>, process_id: u32) -> Option<Self> {
        let status = read("/proc/self/status")?;
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
        let mut ticks = Self {
            allowed: 0,
            total: 0,
            idle: 0,
            process: used_ticks(&read("/proc/self/stat")?)?,
            main_thread: used_ticks(&read(&format!("/proc/self/task/{process_id}/stat"))?)?,
            pool: read("/proc/sys/kernel/random/boot_id")
                .map(|boot| crc32c::crc32c((boot + allowed).as_bytes())),
        };
        for line in read("/proc/stat")?.lines() {
            let mut words = line.split_whitespace();
            let number = words.next().and_then(|name| name.strip_prefix("cpu")?.parse().ok());
            if number.is_some_and(|number| is_listed(allowed, number)) {
                // User, nice, system, idle, waiting for a disk, two kinds of interrupts, and stolen.
                let times =
                    Vec::from_iter(words.take(8).map_while(|word| word.parse::<u64>().ok()));
                ticks.allowed += 1;
                ticks.total = times.iter().fold(ticks.total, |sum, &time| sum.wrapping_add(time));
                ticks.idle = ticks.idle.wrapping_add(*times.get(3)?).wrapping_add(*times.get(4)?);
            }
        }
        Some(ticks)
    }

    /// A quota can make `cores` lower than the allowed processors. `workers` is their busy fraction.
    fn since(&self, earlier: &Self, cores: usize, workers: f64) -> Option<Processors> {
        // Some sandboxes show only zeros.
        if self.allowed != earlier.allowed || self.total <= earlier.total {
            return None;
        }
        let elapsed = (self.total - earlier.total) as f64 / self.allowed as f64;
        let in_cores = |now: u64, before: u64| now.saturating_sub(before) as f64 / elapsed;
        let capacity = cores.min(self.allowed as usize) as f64;
        let own = (in_cores(self.process, earlier.process) / capacity)
            .max(in_cores(self.main_thread, earlier.main_thread))
            .max(workers);
        let machine_idle = in_cores(self.idle, earlier.idle) / capacity;
        let percent = |fraction: f64| (100.0 * fraction.clamp(0.0, 1.0)).round() as u8;
        let whole_machine = Processors {
            own_percent: percent(own),
            idle_percent: percent(machine_idle),
            pool: None,
        };
        // Behind a limit of its own, a node gains time by giving work to its neighbour.
        let is_machine_the_limit = cores >= self.allowed as usize && !whole_machine.has_spare();
        Some(Processors {
            idle_percent: percent(machine_idle.min(1.0 - own)),
            pool: self.pool.filter(|_| is_machine_the_limit),
            ..whole_machine
        })
    }
}

/// The time in user and kernel mode. The program's name before it may contain any character.
fn used_ticks(stat: &str) -> Option<u64> {
    let mut times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<u64>);
    times.next()?.ok()?.checked_add(times.next()?.ok()?)
}

/// Whether a list such as `0-3,8` has the number.
fn is_listed(list: &str, number: u32) -> bool {
    list.trim().split(',').any(|part| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        matches!((first.parse(), last.parse()), (Ok(first), Ok(last)) if (first..=last).contains(&number))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stat(user: u64) -> String {
        format!("7 (a) b) S 1 7 7 0 -1 4194560 9 0 0 0 {user} 5 0 0 20 0 9")
    }

    #[test]
    fn only_the_allowed_processors_count() {
        let read = |path: &str| {
            Some(match path {
                "/proc/self/status" => "Cpus_allowed:\td\nCpus_allowed_list:\t0,2-3\n".into(),
                "/proc/sys/kernel/random/boot_id" => return None,
                "/proc/self/stat" => stat(60),
                "/proc/self/task/7/stat" => stat(10),
                _ => (0..4).fold("cpu  9 9 9 9 9 9 9 9 9 9\n".to_owned(), |text, number| {
                    text + &format!("cpu{number} 50 0 10 30 {number} 0 0 5 40 0\n")
                }),
            })
        };
        let expected =
            Ticks { allowed: 3, total: 290, idle: 95, process: 65, main_thread: 15, pool: None };
        assert_eq!(Ticks::read(read, 7), Some(expected));
    }

    #[test]
    fn the_tightest_limit_decides() {
        let start =
            Ticks { allowed: 8, total: 0, idle: 0, process: 0, main_thread: 0, pool: Some(7) };
        let measure = |idle, process, main_thread, cores, workers| {
            let now = Ticks { allowed: 8, total: 800, idle, process, main_thread, pool: Some(7) };
            now.since(&start, cores, workers).map(|it| (it.own_percent, it.idle_percent))
        };
        assert_eq!(measure(600, 200, 10, 8, 0.2), Some((25, 75)));
        assert_eq!(measure(40, 200, 10, 8, 0.2), Some((25, 5)), "other processes");
        assert_eq!(measure(600, 190, 10, 2, 0.2), Some((95, 5)), "a quota");
        assert_eq!(measure(600, 200, 90, 8, 0.2), Some((90, 10)), "the main thread");
        assert_eq!(measure(600, 200, 10, 8, 1.0), Some((100, 0)), "few threads for tasks");
        assert_eq!(start.since(&start, 8, 0.0), None);
        let pool =
            |cores, idle| Ticks { total: 800, idle, ..start }.since(&start, cores, 0.9)?.pool;
        assert_eq!([pool(8, 0), pool(2, 0), pool(8, 600)], [Some(7), None, None]);
    }

    #[test]
    fn fuzz_files() {
        let samples = [stat(1) + "\nCpus_allowed_list: 0-1\ncpu0 1 2 3 4 5 6 7 8\n"];
        quorate_fuzz::fuzz(1, &samples, |bytes| {
            Ticks::read(|_| Some(String::from_utf8_lossy(bytes).into()), 7).is_some()
        });
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn this_system_reports_its_processors() {
        let sample = Sample::take(&tokio::runtime::Handle::current().metrics()).unwrap();
        assert!(sample.ticks.allowed as usize >= cores());
    }
}
