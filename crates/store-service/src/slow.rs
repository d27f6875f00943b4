//! Reports slow requests, with the time of each stage. An operator sees whether the disks and the
//! network, the queue or the request itself is the cause.

use std::fmt::{self, Display, Formatter};
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use quorate_kv::{Command as StoreCommand, KeyRange};
use quorate_net::rate_limit::RateLimit;
use quorate_raft_runtime::CommandTimes;
use quorate_replica::{Query, SharedQuery, Step};
use quorate_store_machine::MachineError;

use crate::activity::Activity;
use crate::machine::{Command, KvMachine};
use crate::recent_requests::{Recorder, RequestKind, SlowRequest};
use crate::stages::{Stage, add_stages};

/// Characters of a key that are shown.
const KEY_CHARS_MAX: usize = 100;

static REPORTS: LazyLock<RateLimit> = LazyLock::new(RateLimit::default);

/// Requests that take longer than this are reported as slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowLimits {
    /// For the whole request: `--warning-unary-request-duration`.
    pub request: Duration,
    /// For the last stage alone, which applies the command or reads the keys:
    /// `--warning-apply-duration`.
    pub apply: Duration,
}

impl Default for SlowLimits {
    /// etcd's defaults.
    fn default() -> Self {
        Self { request: Duration::from_millis(300), apply: Duration::from_millis(100) }
    }
}

impl SlowLimits {
    fn are_exceeded(self, began: Instant, stages: &[Stage]) -> bool {
        let is_slow = |&(_, ended): &Stage| ended.saturating_duration_since(began) > self.request;
        stages.last().is_some_and(is_slow) || self.is_apply_exceeded(began, stages)
    }

    fn is_apply_exceeded(self, began: Instant, stages: &[Stage]) -> bool {
        let [before @ .., (last, ended)] = stages else { return false };
        let last_began = before.last().map_or(began, |&(_, end)| end);
        ended.saturating_duration_since(last_began) > self.apply
            && [APPLYING, READING].contains(last)
    }
}

/// The first stage of a command: until a majority of the disks has it. Without a leader, it waits.
pub(crate) const REPLICATING: &str = "replicating";
/// The last stage of a command.
const APPLYING: &str = "applying";
/// The last stage of a read.
pub(crate) const READING: &str = "reading";

pub(crate) fn stages_of(times: &CommandTimes) -> [Stage; 3] {
    [
        (REPLICATING, times.committed),
        ("waiting for earlier commands", times.began),
        (APPLYING, times.applied),
    ]
}

/// What a member does with the times of its requests.
#[derive(Clone, Copy)]
pub(crate) struct Observers<'a> {
    pub(crate) limits: SlowLimits,
    /// `None` until the state machine has handed it out.
    pub(crate) recorder: Option<&'a Recorder>,
    pub(crate) activity: Option<&'a Activity>,
}

/// Adds the stages of a request to its trace. Reports the request if it was slow, and why it failed,
/// if it did.
pub(crate) fn report(
    Observers { limits, recorder, activity }: Observers<'_>,
    request: impl Fn() -> String,
    began: Instant,
    stages: &[Stage],
    error: Option<&dyn Display>,
) {
    add_stages(began, stages);
    if let Some(recorder) = recorder
        && let (Some(&(first, _)), Some(&(_, ended))) = (stages.first(), stages.last())
    {
        let kind = if first == REPLICATING { RequestKind::Write } else { RequestKind::Read };
        let describe = || {
            let Took { total: took, stages } = Took::of(began, stages).expect("there is a stage");
            SlowRequest {
                request: request(),
                ended,
                took,
                stages,
                error: error.map(ToString::to_string),
            }
        };
        recorder.note(kind, began..ended, describe);
    }
    if !limits.are_exceeded(began, stages) {
        return;
    }
    if let Some(activity) = activity.filter(|_| limits.is_apply_exceeded(began, stages)) {
        activity.slow_applies.add(1);
    }
    if let Some(took) = Took::of(began, stages)
        && let Some(unreported) = REPORTS.report()
    {
        let (request, total, error) = (request(), took.total, error.map(tracing::field::display));
        tracing::warn!(
            request,
            took = ?total,
            stages = %took,
            error,
            unreported,
            // The first words are those of etcd's message, which log-based monitors count.
            "request stats: request took too long"
        );
    }
}

/// The durations of a request's stages.
#[derive(Debug)]
struct Took {
    total: Duration,
    stages: Vec<(&'static str, Duration)>,
}

impl Took {
    /// `None` without any stage.
    fn of(began: Instant, stages: &[Stage]) -> Option<Self> {
        let &(_, ended) = stages.last()?;
        let total = ended.saturating_duration_since(began);
        let begins = std::iter::once(began).chain(stages.iter().map(|&(_, end)| end));
        let stages = stages.iter().zip(begins);
        let stages =
            stages.map(|(&(name, end), begin)| (name, end.saturating_duration_since(begin)));
        Some(Self { total, stages: stages.collect() })
    }
}

impl Display for Took {
    /// The longest stage comes first.
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        let mut stages = self.stages.clone();
        stages.sort_by_key(|&(_, took)| std::cmp::Reverse(took));
        for (place, (name, took)) in stages.into_iter().enumerate() {
            let separator = if place == 0 { "" } else { ", " };
            write!(formatter, "{separator}{name}: {} ms", took.as_millis())?;
        }
        Ok(())
    }
}

/// A command without its values, which may be secret.
pub(crate) fn describe(command: &Command) -> String {
    let command = match command {
        Command::Kv(command) | Command::KvAs { command, .. } => command,
        Command::PublishMember(_) => return "publish member".to_owned(),
        Command::Auth { .. } => return "change of users or roles".to_owned(),
        Command::Alarm { .. } => return "alarm".to_owned(),
        Command::Registry(_) => return "change of the service registry".to_owned(),
        Command::Token(_) => return "authentication".to_owned(),
        Command::Follow { .. } => return "follow etcd".to_owned(),
        Command::RequireLevel(level) => return format!("require format level {level}"),
        Command::Batch(writes) => return format!("{} writes", writes.len()),
        Command::SkipRevisions(count) => return format!("skip {count} revisions"),
    };
    match command {
        StoreCommand::Put(put) => {
            format!("put {} ({} bytes)", shown(&put.key), put.value.len())
        }
        StoreCommand::DeleteRange(delete) => format!("delete {}", describe_range(&delete.range)),
        StoreCommand::Txn(txn) => format!(
            "txn ({} comparisons, {} or {} operations)",
            txn.compare.len(),
            txn.success.len(),
            txn.failure.len()
        ),
        StoreCommand::Compact(compact) => format!("compact {}", compact.revision.0),
        StoreCommand::LeaseGrant(grant) => format!("lease grant {:x}", grant.lease.0),
        StoreCommand::LeaseRevoke(lease) => format!("lease revoke {:x}", lease.0),
        StoreCommand::LeaseExpire(expire) => format!("expiry of {} leases", expire.leases.len()),
    }
}

pub(crate) fn describe_range(range: &KeyRange) -> String {
    match &range.range_end[..] {
        [] => shown(&range.key),
        end => format!("{} to {}", shown(&range.key), shown(end)),
    }
}

fn shown(key: &[u8]) -> String {
    let text = String::from_utf8_lossy(key);
    format!("{:?}", text.chars().take(KEY_CHARS_MAX).collect::<String>())
}

/// A read that also returns when it began.
pub(crate) struct Timed<Q> {
    query: Q,
    began: Option<Instant>,
}

impl<Q> Timed<Q> {
    pub(crate) fn new(query: Q) -> Self {
        Self { query, began: None }
    }
}

impl<Q: Query<KvMachine>> Query<KvMachine> for Timed<Q> {
    type Answer = (Q::Answer, Instant);

    fn step(&mut self, machine: &mut KvMachine) -> Result<Step<Self::Answer>, MachineError> {
        let began = *self.began.get_or_insert_with(Instant::now);
        Ok(with_time(self.query.step(machine)?, began))
    }

    fn restart(&mut self) {
        self.query.restart();
    }

    fn finish(self) -> Result<Self::Answer, MachineError> {
        let began = self.began.unwrap_or_else(Instant::now);
        Ok((self.query.finish()?, began))
    }
}

impl<Q: SharedQuery<KvMachine>> SharedQuery<KvMachine> for Timed<Q> {
    fn step_shared(&mut self, machine: &KvMachine) -> Step<Self::Answer> {
        let began = *self.began.get_or_insert_with(Instant::now);
        with_time(self.query.step_shared(machine), began)
    }

    fn needs_disk(&self) -> bool {
        self.query.needs_disk()
    }

    fn is_awaited(machine: &KvMachine) -> bool {
        Q::is_awaited(machine)
    }
}

fn with_time<A>(step: Step<A>, began: Instant) -> Step<(A, Instant)> {
    match step {
        Step::More => Step::More,
        Step::Answer(answer) => Step::Answer((answer, began)),
        Step::Finish => Step::Finish,
    }
}

#[cfg(test)]
mod tests {
    use quorate_kv::PutRequest;

    use super::*;

    #[test]
    fn the_longest_stage_comes_first() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let stages = |committed, began, applied| {
            stages_of(&CommandTimes {
                committed: at(committed),
                began: at(began),
                applied: at(applied),
            })
        };
        let took = Took::of(began, &stages(10, 390, 400)).expect("it has stages");
        assert_eq!(took.total, Duration::from_millis(400));
        let text = "waiting for earlier commands: 380 ms, replicating: 10 ms, applying: 10 ms";
        assert_eq!(took.to_string(), text);
    }

    /// The limits were fixed, so the flags had no effect.
    #[test]
    fn each_limit_applies_to_its_own_duration() {
        let began = Instant::now();
        let limits = |request, apply| SlowLimits {
            request: Duration::from_millis(request),
            apply: Duration::from_millis(apply),
        };
        let exceeds = |stages: &[(&'static str, u64)], limits: SlowLimits| {
            let at = |&(name, ms)| (name, began + Duration::from_millis(ms));
            let stages: Vec<Stage> = stages.iter().map(at).collect();
            limits.are_exceeded(began, &stages)
        };
        let command = [(REPLICATING, 200), (APPLYING, 250)];
        assert!(!exceeds(&command, SlowLimits::default()));
        assert!(!exceeds(&command, limits(250, 50)));
        assert!(exceeds(&command, limits(249, 50)));
        assert!(exceeds(&command, limits(250, 49)));
        // The wait for a leader is no fault of the request.
        assert!(!exceeds(&[(REPLICATING, 200)], limits(250, 0)));
        assert!(exceeds(&[(READING, 1)], limits(250, 0)));
    }

    #[test]
    fn values_are_not_shown() {
        let (key, value) = (b"key".to_vec(), b"secret".to_vec());
        let put = PutRequest { key, value, ..PutRequest::default() };
        assert_eq!(describe(&Command::Kv(StoreCommand::Put(put))), "put \"key\" (6 bytes)");
        let range = KeyRange { key: b"a".to_vec(), range_end: vec![0] };
        assert_eq!(describe_range(&range), r#""a" to "\0""#);
    }
}
