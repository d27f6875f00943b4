//! Notices that a part of this node has stopped making progress.
//!
//! Heartbeats come from the core, which never waits for the disk. So without a watchdog, peers would
//! rely on a node whose disk or threads hang. Such a node is *sick*, and steps back in two stages:
//!
//! 1. It hands its ranges to healthy nodes, and fails the calls that wait for it. It says that it is
//!    draining, so that it gets no range back. Its own transactions continue.
//! 2. If the stall lasts, it *withdraws*: it fails all calls in both directions, as in a partition.
//!    Its transactions end, and its locks pass on as those of a dead node do.
//!
//! It votes and acknowledges entries in both stages, and withdraws only while no range needs it.

use std::fmt;

use quorate_range_host::{Done, Job, Lane};

/// Milliseconds without progress after which a part counts as stalled.
const STALL_MS: u64 = 3000;
/// The same for the lanes whose steps are long. A stall of their disk shows earlier.
const LONG_STALL_MS: u64 = 60_000;
/// Milliseconds after which any stall makes the node withdraw, so that the cluster replaces it in time.
const WITHDRAWAL_MS: u64 = 30_000;
/// Milliseconds from which a step of the log is slow. Slow steps in a row add up to a stall.
const SLOW_STEP_MS: u64 = 500;
/// The log gets more time for a large backlog, and the applier for many jobs.
const LOG_BYTES_PER_MS_MIN: usize = 8 << 10;
const APPLY_MS_PER_JOB_MAX: u64 = 20;
/// Milliseconds for which a node must be well again. They double with each relapse, because each
/// stall delays clients.
const PROBATION_MS_MIN: u64 = 10_000;
const PROBATION_MS_MAX: u64 = 320_000;
/// Milliseconds of health after which a stall is no relapse.
const FORGIVEN_MS: u64 = 2 * PROBATION_MS_MAX;

/// A kind of disk operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Any thread reads, also for a call of another node.
    Read,
    /// Only lanes write and sync.
    Write,
}

/// Whether the disk completes one kind of operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pulse {
    /// All that were under way at the driver's last look have ended.
    Moving,
    /// One of them has not.
    Stuck,
}

/// What the watchdog watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The operations of the disk.
    Disk(Access),
    /// The threads that run tasks.
    Tasks,
    /// The thread of a worker.
    Lane(Lane),
}

impl Part {
    /// Causes come before their effects, and the first that stalls is reported.
    const ALL: [Self; 7] = [
        Self::Disk(Access::Read),
        Self::Tasks,
        Self::Disk(Access::Write),
        Self::Lane(Lane::Log),
        Self::Lane(Lane::Apply),
        Self::Lane(Lane::Flush),
        Self::Lane(Lane::Files),
    ];

    fn position(self) -> usize {
        match self {
            Self::Disk(Access::Read) => 0,
            Self::Tasks => 1,
            Self::Disk(Access::Write) => 2,
            Self::Lane(lane) => 3 + lane as usize,
        }
    }

    fn stall_ms(self) -> u64 {
        match self {
            Self::Lane(Lane::Flush | Lane::Files) => LONG_STALL_MS,
            _ => STALL_MS,
        }
    }

    /// Milliseconds of a stall after which the node withdraws. A heavy load can stall the other parts
    /// of a sound node, and must not abort its transactions.
    fn withdrawal_ms(self) -> u64 {
        if self == Self::Disk(Access::Read) { 0 } else { WITHDRAWAL_MS }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Disk(Access::Read) => "a read from the disk hangs",
            Self::Disk(Access::Write) => "a write to the disk hangs",
            Self::Tasks => "all threads for statements are blocked",
            Self::Lane(Lane::Log) => "writes to the log are too slow",
            Self::Lane(Lane::Apply) => "the thread that applies entries is too slow",
            Self::Lane(Lane::Flush) => "the thread that flushes data is too slow",
            Self::Lane(Lane::Files) => "the thread for snapshots is too slow",
        })
    }
}

/// Why a node leads no range that a healthy node can lead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sickness {
    /// This part makes no progress.
    Stalled(Part),
    /// For that reason, the node also counts as down.
    Withdrawn(Part),
    /// The part works again, but has not done so for long.
    Recovering(Part),
}

/// Continues a sentence that begins with the node.
impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Stalled(part) => write!(f, "is sick, and gives up its leaderships: {part}"),
            Self::Withdrawn(part) => write!(f, "is sick, and counts as down: {part}"),
            Self::Recovering(part) => write!(f, "is recovering from a stall ({part})"),
        }
    }
}

#[derive(Clone, Copy, Default)]
struct Watch {
    /// When its present step began, plus the extra time for a large one.
    waiting_since: Option<u64>,
    /// The time of the slow steps that came just before.
    slow_ms: u64,
    jobs: usize,
}

struct Episode {
    part: Part,
    last_stalled_at: u64,
    probation_ms: u64,
}

#[derive(Default)]
pub(crate) struct Watchdog {
    /// In the order of [`Part::ALL`].
    watches: [Watch; Part::ALL.len()],
    latest: Option<Episode>,
}

impl Watchdog {
    /// Notes that a part has work, unless it has older work.
    pub(crate) fn waits(&mut self, part: Part, now: u64) {
        self.watches[part.position()].waiting_since.get_or_insert(now);
    }

    pub(crate) fn advanced(&mut self, part: Part, now: u64) {
        let watch = &mut self.watches[part.position()];
        let took_ms = watch.waiting_since.take().map_or(0, |since| now.saturating_sub(since));
        let adds_up = part == Part::Lane(Lane::Log) && took_ms >= SLOW_STEP_MS;
        watch.slow_ms = if adds_up { watch.slow_ms + took_ms } else { 0 };
    }

    /// Takes the new jobs of a step.
    pub(crate) fn submitted(&mut self, jobs: &[Job], backlog_bytes: usize, now: u64) {
        jobs.iter().for_each(|job| self.watches[Part::Lane(job.lane()).position()].jobs += 1);
        for lane in Lane::ALL {
            let extra_ms = match (lane, self.watches[Part::Lane(lane).position()].jobs) {
                (_, 0) => continue,
                (Lane::Log, _) => (backlog_bytes / LOG_BYTES_PER_MS_MIN) as u64,
                (Lane::Apply, jobs) => jobs as u64 * APPLY_MS_PER_JOB_MAX,
                (Lane::Flush | Lane::Files, _) => 0,
            };
            self.waits(Part::Lane(lane), now + extra_ms);
        }
    }

    pub(crate) fn finished(&mut self, done: &Done, now: u64) {
        let part = Part::Lane(done.lane());
        self.watches[part.position()].jobs -= done.jobs();
        self.advanced(part, now);
    }

    /// Leaves out a time in which the whole process stood still. Its peers have noticed that.
    pub(crate) fn skip(&mut self, ms: u64) {
        let waits = self.watches.iter_mut().filter_map(|watch| watch.waiting_since.as_mut());
        waits.for_each(|since| *since += ms);
    }

    /// Returns [`Sickness::Withdrawn`] if the node should withdraw, provided that no range needs it.
    pub(crate) fn examine(&mut self, now: u64) -> Option<Sickness> {
        let stalled =
            Part::ALL.into_iter().find_map(|part| Some((part, self.overdue_ms(part, now)?)));
        let Some((part, overdue_ms)) = stalled else {
            let latest = self.latest.as_ref()?;
            let is_recent = now < latest.last_stalled_at + latest.probation_ms;
            return is_recent.then_some(Sickness::Recovering(latest.part));
        };
        let probation_ms =
            match self.latest.as_ref().map(|it| (now - it.last_stalled_at, it.probation_ms)) {
                Some((well_ms, probation_ms)) if well_ms < probation_ms => probation_ms,
                Some((..FORGIVEN_MS, probation_ms)) => (2 * probation_ms).min(PROBATION_MS_MAX),
                _ => PROBATION_MS_MIN,
            };
        self.latest = Some(Episode { part, last_stalled_at: now, probation_ms });
        let withdraws = overdue_ms >= part.withdrawal_ms();
        Some(if withdraws { Sickness::Withdrawn(part) } else { Sickness::Stalled(part) })
    }

    pub(crate) fn is_stalled(&self, part: Part, now: u64) -> bool {
        self.overdue_ms(part, now).is_some()
    }

    /// For how long the part has counted as stalled.
    fn overdue_ms(&self, part: Part, now: u64) -> Option<u64> {
        let watch = self.watches[part.position()];
        let waited_ms = now.checked_sub(watch.waiting_since?).filter(|&ms| ms >= SLOW_STEP_MS)?;
        // Slow steps still end, so they never make the node withdraw.
        (watch.slow_ms + waited_ms >= part.stall_ms())
            .then(|| waited_ms.saturating_sub(part.stall_ms()))
    }
}

#[cfg(test)]
mod tests {
    use super::Sickness::{Recovering, Stalled, Withdrawn};
    use super::*;

    const WRITE: Part = Part::Disk(Access::Write);
    const LOG: Part = Part::Lane(Lane::Log);

    /// Stalls a write from `now` on, and returns when the node is well again.
    fn stall_and_recover(watchdog: &mut Watchdog, now: u64) -> u64 {
        watchdog.waits(WRITE, now);
        assert_eq!(watchdog.examine(now + STALL_MS - 1), None);
        let ended = now + STALL_MS;
        assert_eq!(watchdog.examine(ended), Some(Stalled(WRITE)));
        watchdog.advanced(WRITE, ended);
        assert_eq!(watchdog.examine(ended), Some(Recovering(WRITE)));
        (ended..).step_by(1000).find(|&now| watchdog.examine(now).is_none()).unwrap()
    }

    #[test]
    fn each_relapse_doubles_the_probation() {
        let (mut watchdog, mut now) = (Watchdog::default(), 0);
        for seconds in [10, 20, 40, 80, 160, 320, 320] {
            let well = stall_and_recover(&mut watchdog, now);
            assert_eq!(well - now - STALL_MS, seconds * 1000);
            now = well;
        }
        now += FORGIVEN_MS;
        assert_eq!(stall_and_recover(&mut watchdog, now) - now - STALL_MS, PROBATION_MS_MIN);
    }

    #[test]
    fn a_node_withdraws_if_a_read_hangs_or_a_stall_lasts() {
        for part in Part::ALL {
            assert_eq!(Part::ALL[part.position()], part);
            let mut watchdog = Watchdog::default();
            watchdog.waits(part, 0);
            let first =
                if part == Part::Disk(Access::Read) { Withdrawn(part) } else { Stalled(part) };
            assert_eq!(watchdog.examine(part.stall_ms()), Some(first));
            assert_eq!(watchdog.examine(part.stall_ms() + WITHDRAWAL_MS), Some(Withdrawn(part)));
        }
    }

    #[test]
    fn slow_writes_to_the_log_add_up_until_one_is_quick() {
        let (mut watchdog, mut now) = (Watchdog::default(), 0);
        let found = [1200, 1200, 5, 1200, 1200, 1200, 5].map(|took_ms| {
            watchdog.waits(LOG, now);
            now += took_ms;
            let found = watchdog.examine(now);
            watchdog.advanced(LOG, now);
            found
        });
        assert_eq!(
            found,
            [None, None, None, None, None, Some(Stalled(LOG)), Some(Recovering(LOG))]
        );
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let mut watchdog = Watchdog::default();
        watchdog.waits(Part::Tasks, 0);
        watchdog.skip(60_000);
        assert_eq!(watchdog.examine(60_100), None);
    }
}
