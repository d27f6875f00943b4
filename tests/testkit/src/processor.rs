//! The processor time of servers and of their threads. Works only on Linux.
//!
//! A small machine cannot show how a server scales. But it shows how much work falls to threads
//! that exist only once, and the busiest of them limits the server on any machine.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fmt, fs};

/// Under reads, the largest acceptable [`Usage::single_thread_percent`].
pub const SINGLE_THREAD_PERCENT_MAX: f64 = 15.0;
/// The cores of each server in the estimate.
const CORES: u32 = 8;
/// The names of threads whose number grows with the cores or the load, without a final `-N`. Tokio's
/// default name is that of its pool for blocking work.
const MULTIPLIED: [&str; 4] = ["client", "tasks", "pool", "tokio-rt-worker"];
/// The unit of the times in `/proc/PID/stat`.
const TICK: Duration = Duration::from_millis(10);

/// The processor time of all threads of a process, running or ended; `None` if the process has ended.
pub fn time(process: u32) -> Option<Duration> {
    let id = libc::pid_t::try_from(process).ok()?;
    let (mut clock, mut time) = (0, libc::timespec { tv_sec: 0, tv_nsec: 0 });
    // SAFETY: each call writes only to the variable that it is given.
    let is_known = unsafe {
        libc::clock_getcpuclockid(id, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    is_known.then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

/// What the servers of a cluster have used in a period. It displays as the threads of the server
/// that has the busiest single thread.
pub struct Usage(Vec<Server>);

struct Server {
    process: u32,
    /// Includes ended threads and child processes.
    time: Duration,
    threads: BTreeMap<u32, Thread>,
}

struct Thread {
    name: String,
    time: Duration,
}

impl Usage {
    /// The usage since the start of these processes; `None` if a process has ended.
    pub fn of(processes: &[u32]) -> Option<Self> {
        processes.iter().map(|&process| Server::read(process)).collect::<Option<_>>().map(Self)
    }

    /// The usage since [`Usage::of`] returned this value; `None` if a process has ended.
    pub fn since(&self) -> Option<Self> {
        let servers = self.0.iter().map(|then| Some(Server::read(then.process)?.minus(then)));
        servers.collect::<Option<_>>().map(Self)
    }

    /// The time of all servers.
    pub fn total(&self) -> Duration {
        self.0.iter().map(|server| server.time).sum()
    }

    /// The time of the busiest thread that cannot be multiplied, in percent of its server's time.
    /// NaN for a program that does not name its threads.
    pub fn single_thread_percent(&self) -> f64 {
        self.busiest_single().map_or(f64::NAN, |(server, thread)| server.percent(thread.time))
    }

    /// Estimates the most operations a second if each server had eight cores, given the operations
    /// of this period.
    pub fn rate_on_eight_cores(&self, operations: f64) -> f64 {
        let single = self.busiest_single().map(|(_, thread)| thread.time);
        let least = self.0.iter().map(|server| server.time / CORES).chain(single).max();
        operations / least.unwrap_or_default().as_secs_f64()
    }

    fn busiest_single(&self) -> Option<(&Server, &Thread)> {
        let servers = self.0.iter().filter(|server| server.names_its_threads());
        servers
            .flat_map(|server| server.threads.values().map(move |thread| (server, thread)))
            .filter(|(_, thread)| !MULTIPLIED.contains(&thread.kind()))
            .max_by_key(|(_, thread)| thread.time)
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some((server, _)) = self.busiest_single() else { return f.write_str("unnamed") };
        let mut kinds = BTreeMap::<_, f64>::new();
        for (&id, thread) in &server.threads {
            let kind = if id == server.process { "main" } else { thread.kind() };
            *kinds.entry(kind).or_default() += server.percent(thread.time);
        }
        let mut kinds = Vec::from_iter(kinds.into_iter().filter(|(_, percent)| *percent >= 1.0));
        kinds.sort_by(|a, b| b.1.total_cmp(&a.1));
        let cells = kinds.iter().map(|(kind, percent)| format!("{kind} {percent:.0} %"));
        f.write_str(&Vec::from_iter(cells).join(", "))
    }
}

impl Server {
    fn read(process: u32) -> Option<Self> {
        let threads = numbered(&format!("/proc/{process}/task"))
            .filter_map(|id| Some((id, Thread::read(process, id)?)))
            .collect();
        Some(Self { process, time: time(process)? + time_of_children(process), threads })
    }

    fn minus(mut self, earlier: &Self) -> Self {
        self.time = self.time.saturating_sub(earlier.time);
        for (id, thread) in &mut self.threads {
            let before = earlier.threads.get(id).map_or(Duration::ZERO, |thread| thread.time);
            thread.time = thread.time.saturating_sub(before);
        }
        self
    }

    /// Go moves its work between equal threads, and PostgreSQL has processes instead. So their
    /// threads say nothing about what can be multiplied.
    fn names_its_threads(&self) -> bool {
        let mut names = self.threads.values().map(|thread| &thread.name);
        names.next().is_some_and(|first| names.any(|name| name != first))
    }

    fn percent(&self, time: Duration) -> f64 {
        100.0 * time.div_duration_f64(self.time)
    }
}

impl Thread {
    fn read(process: u32, id: u32) -> Option<Self> {
        let file = |name| fs::read_to_string(format!("/proc/{process}/task/{id}/{name}")).ok();
        // The ticks in `stat` are too coarse for a short period.
        let nanoseconds = file("schedstat")?.split(' ').next()?.parse().ok()?;
        let name = file("comm")?.trim_end().to_owned();
        Some(Self { name, time: Duration::from_nanos(nanoseconds) })
    }

    fn kind(&self) -> &str {
        self.name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '-')
    }
}

/// The time of the running and the ended children of a process.
fn time_of_children(process: u32) -> Duration {
    let ticks = numbered("/proc").filter_map(|id| {
        let stat = fs::read_to_string(format!("/proc/{id}/stat")).ok()?;
        // proc_pid_stat(5): after the name come state and parent, and later two times of the
        // process and two of its ended children.
        let fields = Vec::from_iter(stat.rsplit_once(") ")?.1.split(' '));
        let is_child = fields[1].parse() == Ok(process);
        let times = if is_child { 11..15 } else { (id == process).then_some(13..15)? };
        Some(fields[times].iter().flat_map(|ticks| ticks.parse::<u32>()).sum::<u32>())
    });
    TICK * ticks.sum()
}

/// The entries of a directory whose names are numbers.
fn numbered(directory: &str) -> impl Iterator<Item = u32> + use<> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(seconds: &[(&str, u64)]) -> Server {
        let threads = seconds.iter().map(|&(name, seconds)| Thread {
            name: name.to_owned(),
            time: Duration::from_secs(seconds),
        });
        let time = threads.clone().map(|thread| thread.time).sum();
        Server { process: 0, time, threads: (0..).zip(threads).collect() }
    }

    #[test]
    fn the_busiest_single_thread_of_any_server_limits_the_estimate() {
        let idle = server(&[("quorate", 0), ("log", 1)]);
        let busy = server(&[("quorate", 1), ("apply", 4), ("client-0", 9), ("client-11", 6)]);
        let usage = Usage(vec![idle, busy]);
        assert_eq!(usage.single_thread_percent(), 20.0);
        assert_eq!(usage.rate_on_eight_cores(100.0), 25.0);
        assert_eq!(usage.to_string(), "client 75 %, apply 20 %, main 5 %");
    }

    #[test]
    fn the_cores_limit_work_that_spreads() {
        let named = Usage(vec![server(&[("quorate", 1), ("tasks", 15)])]);
        assert_eq!(named.rate_on_eight_cores(100.0), 50.0);
        let unnamed = Usage(vec![server(&[("etcd", 7), ("etcd", 9)]), server(&[("etcd", 8)])]);
        assert_eq!(unnamed.rate_on_eight_cores(100.0), 50.0);
        assert!(unnamed.single_thread_percent().is_nan());
    }

    #[test]
    fn a_period_has_new_threads_but_no_earlier_work() {
        let period = server(&[("quorate", 51), ("log", 3)]).minus(&server(&[("quorate", 50)]));
        assert_eq!(Usage(vec![period]).to_string(), "log 75 %, main 25 %");
    }
}
