//! Notices that a part of this node has stopped making progress.
//!
//! Heartbeats come from the core, which never waits for the disk. So without a watchdog, peers would
//! rely on a node whose disk or threads hang. Such a node is *sick*, and steps back in two stages:
//!
//! 1. It hands its ranges to healthy nodes, and fails the calls that wait for it. It says that it is
//!    draining, so that it gets no range back. Its own transactions continue.
//! 2. It *withdraws*: it fails all calls in both directions, as in a partition. Its transactions end,
//!    and its locks pass on as those of a dead node do. The [`Severity`] of the stall decides when.
//!
//! It votes and acknowledges entries in both stages, and withdraws only while no range needs it.

use std::fmt;

use quorate_range_host::{Done, Job, Lane};

/// Milliseconds without progress after which a part counts as stalled.
const STALL_MS: u64 = 3000;
/// The same for the lanes whose steps are long. A stall of their disk shows earlier.
const LONG_STALL_MS: u64 = 60_000;
/// Milliseconds between the two stages. Peers that suffer from the same load report it meanwhile.
const GRACE_MS: u64 = 500;
/// Milliseconds after which any stall makes the node withdraw, so that the cluster replaces it in time.
const WITHDRAWAL_MS: u64 = 30_000;
/// Milliseconds from which a sync or a read is slow. Slow steps in a row add up to a stall.
const SLOW_STEP_MS: u64 = 250;
/// Steps of this length add up to a withdrawal too.
const VERY_SLOW_STEP_MS: u64 = 1000;
/// Quick steps in a row that end a series of slow steps. A single one may not have used the disk.
const QUICK_STEPS_MIN: u32 = 3;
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

/// Whether a part completes its operations.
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
    /// The speed of reads that do end.
    ReadSpeed,
    /// The room in the write buffer, without which no entry is applied.
    WriteBuffer,
}

impl Part {
    /// Causes come before their effects, and the first that stalls is reported.
    const ALL: [Self; 9] = [
        Self::Disk(Access::Read),
        Self::ReadSpeed,
        Self::Tasks,
        Self::Disk(Access::Write),
        Self::Lane(Lane::Log),
        Self::Lane(Lane::Apply),
        Self::Lane(Lane::Flush),
        Self::Lane(Lane::Files),
        Self::WriteBuffer,
    ];

    fn position(self) -> usize {
        match self {
            Self::Disk(Access::Read) => 0,
            Self::ReadSpeed => 1,
            Self::Tasks => 2,
            Self::Disk(Access::Write) => 3,
            Self::Lane(lane) => 4 + lane as usize,
            Self::WriteBuffer => 8,
        }
    }

    fn stall_ms(self) -> u64 {
        match self {
            Self::Lane(Lane::Flush | Lane::Files) => LONG_STALL_MS,
            _ => STALL_MS,
        }
    }

    /// Whether its steps are short on a sound disk, whatever the load.
    fn has_short_steps(self) -> bool {
        matches!(self, Self::ReadSpeed | Self::Lane(Lane::Log))
    }

    fn severity_of_hang(self) -> Severity {
        match self {
            Self::Disk(Access::Read) => Severity::Total,
            Self::Tasks | Self::Lane(Lane::Log | Lane::Apply) => Severity::Hung,
            // A bulk load can delay the flushes of a sound node, and must not abort itself by that.
            // A disk that completes no write stalls the log too.
            Self::Disk(Access::Write)
            | Self::Lane(Lane::Flush | Lane::Files)
            | Self::ReadSpeed
            | Self::WriteBuffer => Severity::Mild,
        }
    }

    /// Whether load alone can hold it up on a sound node, which must then not end its transactions. If
    /// something hangs, another part shows that.
    fn only_shows_load(self) -> bool {
        matches!(self, Self::ReadSpeed | Self::WriteBuffer)
    }

    /// Describes its stall.
    pub(crate) fn symptom(self) -> &'static str {
        match self {
            Self::Disk(Access::Read) => "a read from the disk hangs",
            Self::Disk(Access::Write) => "a write to the disk hangs",
            Self::ReadSpeed => "reads from the disk are too slow",
            Self::Tasks => "all threads for tasks are blocked",
            Self::Lane(Lane::Log) => "writes to the log are too slow",
            Self::Lane(Lane::Apply) => "the thread that applies entries is too slow",
            Self::Lane(Lane::Flush) | Self::WriteBuffer => {
                "the thread that flushes data is too slow"
            }
            Self::Lane(Lane::Files) => "the thread for snapshots is too slow",
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.symptom())
    }
}

/// Decides whether a stalled node withdraws.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Severity {
    /// It does not. Its sessions work through other leaders, and free their locks themselves.
    Mild,
    /// It does if its peers are healthy. Otherwise the cluster is overloaded, and needs every node.
    Grave,
    /// It does also if they are slow, since they get further than a node that stands still.
    Hung,
    /// It does if its peers answer.
    Total,
}

/// The result of an examination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Stalled(Part, Severity),
    Recovering(Part),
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

impl Sickness {
    /// Whether the node still answers its clients, if perhaps slowly.
    pub fn makes_progress(self) -> bool {
        match self {
            Self::Stalled(part) => part.has_short_steps() || part.only_shows_load(),
            Self::Withdrawn(_) => false,
            Self::Recovering(_) => true,
        }
    }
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
    slow_steps: SlowSteps,
    jobs: usize,
}

/// The latest series of slow steps.
#[derive(Clone, Copy, Default)]
struct SlowSteps {
    count: u32,
    total_ms: u64,
    very_slow_count: u32,
    very_slow_ms: u64,
    last_ended_at: u64,
    /// The quick steps since then.
    quick_count: u32,
}

impl SlowSteps {
    fn after_step(self, took_ms: u64, now: u64) -> Self {
        if took_ms >= SLOW_STEP_MS {
            let very_slow_ms = if took_ms >= VERY_SLOW_STEP_MS { took_ms } else { 0 };
            Self {
                count: self.count.saturating_add(1),
                total_ms: self.total_ms + took_ms,
                very_slow_count: self.very_slow_count.saturating_add((very_slow_ms > 0).into()),
                very_slow_ms: self.very_slow_ms + very_slow_ms,
                last_ended_at: now,
                quick_count: 0,
            }
        } else if self.quick_count + 1 < QUICK_STEPS_MIN {
            Self { quick_count: self.quick_count + 1, ..self }
        } else {
            Self::default()
        }
    }

    /// A single long step is a hang, which is over when the step ends.
    fn severity(self) -> Option<Severity> {
        let is_very_slow = self.very_slow_count > 1 && self.very_slow_ms >= STALL_MS;
        let severity = if is_very_slow { Severity::Grave } else { Severity::Mild };
        (self.count > 1 && self.total_ms >= STALL_MS).then_some(severity)
    }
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
    /// Since when some part has been stalled without a break.
    stalled_since: Option<u64>,
    /// When a stall was last worse than mild.
    grave_at: Option<u64>,
}

impl Watchdog {
    /// Notes that a part has work, unless it has older work.
    pub(crate) fn waits(&mut self, part: Part, now: u64) {
        self.watches[part.position()].waiting_since.get_or_insert(now);
    }

    pub(crate) fn advanced(&mut self, part: Part, now: u64) {
        let watch = &mut self.watches[part.position()];
        let took_ms = watch.waiting_since.take().map_or(0, |since| now.saturating_sub(since));
        if part.has_short_steps() {
            watch.slow_steps = watch.slow_steps.after_step(took_ms, now);
        }
    }

    /// Takes a look at a part that reports no steps of its own.
    pub(crate) fn observe(&mut self, part: Part, pulse: Pulse, now: u64) {
        match pulse {
            Pulse::Moving => self.advanced(part, now),
            Pulse::Stuck => self.waits(part, now),
        }
        if part == Part::Disk(Access::Read) {
            self.observe(Part::ReadSpeed, pulse, now);
        }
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

    /// Returns `None` while the node is well.
    pub(crate) fn examine(&mut self, now: u64) -> Option<Finding> {
        // An idle disk has no quick steps that could end a series.
        for watch in self.watches.iter_mut().filter(|watch| watch.waiting_since.is_none()) {
            if now >= watch.slow_steps.last_ended_at + STALL_MS {
                watch.slow_steps = SlowSteps::default();
            }
        }
        let severities = Part::ALL.map(|part| self.severity(part, now));
        let cause = severities.iter().position(Option::is_some).map(|at| Part::ALL[at]);
        let Some((part, severity)) = cause.zip(severities.into_iter().flatten().max()) else {
            self.stalled_since = None;
            let latest = self.latest.as_ref()?;
            let is_recent = now < latest.last_stalled_at + latest.probation_ms;
            return is_recent.then_some(Finding::Recovering(latest.part));
        };
        let probation_ms =
            match self.latest.as_ref().map(|it| (now - it.last_stalled_at, it.probation_ms)) {
                Some((well_ms, probation_ms)) if well_ms < probation_ms => probation_ms,
                Some((..FORGIVEN_MS, probation_ms)) => (2 * probation_ms).min(PROBATION_MS_MAX),
                _ => PROBATION_MS_MIN,
            };
        self.latest = Some(Episode { part, last_stalled_at: now, probation_ms });
        let is_early = now < *self.stalled_since.get_or_insert(now) + GRACE_MS;
        if severity > Severity::Mild {
            self.grave_at = Some(now);
        }
        let waits_for_peers = severity < Severity::Total && is_early;
        Some(Finding::Stalled(part, if waits_for_peers { Severity::Mild } else { severity }))
    }

    /// Whether peers can count on this node for a quorum, although it may be sick. Nodes that have hung
    /// together recover at slightly different times, and must not make the last one withdraw.
    pub(crate) fn is_dependable(&self, now: u64) -> bool {
        self.grave_at.is_none_or(|at| now >= at + STALL_MS)
    }

    pub(crate) fn is_stalled(&self, part: Part, now: u64) -> bool {
        self.severity(part, now).is_some()
    }

    /// `None` unless the part is stalled.
    fn severity(&self, part: Part, now: u64) -> Option<Severity> {
        let Watch { waiting_since, mut slow_steps, .. } = self.watches[part.position()];
        let waited_ms = waiting_since.map_or(0, |since| now.saturating_sub(since));
        match waited_ms.checked_sub(part.stall_ms()) {
            Some(WITHDRAWAL_MS..) if !part.only_shows_load() => return Some(Severity::Total),
            Some(_) => return Some(part.severity_of_hang()),
            None => {}
        }
        if waited_ms >= SLOW_STEP_MS {
            slow_steps = slow_steps.after_step(waited_ms, now);
        }
        slow_steps
            .severity()
            .map(|found| if part.only_shows_load() { Severity::Mild } else { found })
    }
}

#[cfg(test)]
mod tests {
    use super::Finding::{Recovering, Stalled};
    use super::Severity::{Grave, Hung, Mild, Total};
    use super::*;

    const WRITE: Part = Part::Disk(Access::Write);
    const LOG: Part = Part::Lane(Lane::Log);

    /// Stalls a write from `now` on, and returns when the node is well again.
    fn stall_and_recover(watchdog: &mut Watchdog, now: u64) -> u64 {
        watchdog.waits(WRITE, now);
        assert_eq!(watchdog.examine(now + STALL_MS - 1), None);
        let ended = now + STALL_MS;
        assert_eq!(watchdog.examine(ended), Some(Stalled(WRITE, Mild)));
        watchdog.advanced(WRITE, ended);
        assert_eq!(watchdog.examine(ended), Some(Recovering(WRITE)));
        (ended..).step_by(1000).find(|&now| watchdog.examine(now).is_none()).unwrap()
    }

    /// The findings during these steps of the log and `idle_ms` after them, each with its first time.
    fn findings(steps_ms: &[u64], idle_ms: u64) -> Vec<(u64, Finding)> {
        let (mut watchdog, mut now, mut found) = (Watchdog::default(), 0, Vec::new());
        for (step, &took_ms) in steps_ms.iter().chain([&idle_ms]).enumerate() {
            if step < steps_ms.len() {
                watchdog.waits(LOG, now);
            }
            for at in (now..now + took_ms).step_by(50) {
                found.extend(watchdog.examine(at).map(|finding| (at, finding)));
            }
            now += took_ms;
            watchdog.advanced(LOG, now);
        }
        found.dedup_by_key(|(_, finding)| *finding);
        found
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
    fn the_severity_of_a_hang_grows_with_its_length() {
        for part in Part::ALL {
            assert_eq!(Part::ALL[part.position()], part);
            let mut watchdog = Watchdog::default();
            watchdog.waits(part, 0);
            let expected = match part {
                Part::Disk(Access::Read) => [Total; 3],
                Part::ReadSpeed | Part::WriteBuffer => [Mild; 3],
                Part::Tasks | Part::Lane(Lane::Log | Lane::Apply) => [Mild, Hung, Total],
                _ => [Mild, Mild, Total],
            };
            let found =
                [0, GRACE_MS, WITHDRAWAL_MS].map(|ms| watchdog.examine(part.stall_ms() + ms));
            assert_eq!(found, expected.map(|severity| Some(Stalled(part, severity))));
        }
    }

    #[test]
    fn a_steadily_slow_log_is_sick_without_a_break() {
        let expected = [(3050, Stalled(LOG, Mild)), (11_000, Recovering(LOG))];
        assert_eq!(findings(&[400; 20], 4000), expected);
        let expected = [(3000, Stalled(LOG, Mild)), (3500, Stalled(LOG, Grave))];
        assert_eq!(findings(&[1500, 1500, 50, 1500, 1500], 0), expected);
    }

    #[test]
    fn quick_steps_end_a_series_of_slow_steps() {
        assert_eq!(findings(&[1200, 1200, 50, 50, 50, 1200, 1200], 4000), []);
    }

    #[test]
    fn a_single_hang_ends_with_its_step() {
        assert_eq!(findings(&[3200], 4000), [(3000, Stalled(LOG, Mild)), (3200, Recovering(LOG))]);
    }

    #[test]
    fn a_slow_step_after_a_hang_ends_no_transaction() {
        assert!(!findings(&[3200, 900], 0).iter().any(|(_, found)| *found == Stalled(LOG, Grave)));
    }

    #[test]
    fn slow_reads_add_up() {
        let mut watchdog = Watchdog::default();
        for tick in 0..50 {
            let pulse = if tick % 15 < 2 { Pulse::Moving } else { Pulse::Stuck };
            watchdog.observe(Part::Disk(Access::Read), pulse, tick * 100);
        }
        assert_eq!(watchdog.examine(5000), Some(Stalled(Part::ReadSpeed, Mild)));
    }

    #[test]
    fn a_pause_of_the_process_is_no_stall() {
        let mut watchdog = Watchdog::default();
        watchdog.waits(Part::Tasks, 0);
        watchdog.skip(60_000);
        assert_eq!(watchdog.examine(60_100), None);
    }
}
