//! Compares the members' data, and raises the alarm CORRUPT for a member whose data differs. Each
//! member compares after its start, and the leader at intervals.
//!
//! The registry, users and leases have a checksum of their content, which is compared each time.
//! For keys, members first compare the running checksums of their changes, which costs no read. If
//! those differ, they read and compare all keys and values. Only this second step raises the alarm,
//! because the alarm stops all writes, and different changes can lead to the same data.

mod survey;

use std::sync::Arc;
use std::time::Duration;

use quorate_kv::Revision;
use quorate_raft::{NodeId, Role};
use quorate_store_group::runtime::Handle;
use quorate_store_service::{ClusterInfo, Consistency, Gate, ServiceError};
use tokio::time::{Instant, sleep};

use self::survey::{Survey, answer_peers};
use super::error::to_status;
use super::gate::use_users_format;
use crate::machine::{Alarm, AlarmAction, AlarmKind, Author, Command, KvMachine};

/// How often a started member asks until all members answer. They may be starting, too.
const START_ATTEMPTS_MAX: usize = 20;
const START_PAUSE: Duration = Duration::from_millis(250);
/// Interval at which a member looks for its own alarm.
const ALARM_POLL: Duration = Duration::from_secs(1);
/// Running checksums that differ once differ for ever. If the contents were equal, they are read
/// again only after this time.
const EQUAL_CONTENTS_TRUSTED: Duration = Duration::from_secs(60 * 60);

/// When a member compares its data with that of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CorruptionChecks {
    /// Compare after the start: the feature gate `InitialCorruptCheck`.
    pub at_start: bool,
    /// Interval at which a leader compares running checksums: `--compact-hash-check-time`.
    pub digests_every: Option<Duration>,
    /// Interval at which a leader compares all keys and values, even if the running checksums are
    /// equal: `--corrupt-check-time`.
    pub contents_every: Option<Duration>,
}

/// Runs the checks, and answers those of other members, until the future is dropped.
pub async fn check_for_corruption(
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
    checks: CorruptionChecks,
) {
    let gate = Arc::new(Gate::new(handle, info));
    let digests = async {
        let mut checker = Checker::new(&gate);
        if checks.at_start {
            checker.check_after_start().await;
        }
        let Some(interval) = checks.digests_every else { return };
        loop {
            next_turn_as_leader(&gate, interval).await;
            // The next turn repeats a comparison that failed.
            let _ = checker.compare_digests().await;
        }
    };
    let contents = async {
        let Some(interval) = checks.contents_every else { return };
        loop {
            next_turn_as_leader(&gate, interval).await;
            let _ = compare_state(&gate).await;
            let _ = compare_contents(&gate).await;
        }
    };
    tokio::join!(answer_peers(Arc::clone(&gate)), digests, contents);
}

/// Resolves when members have raised the alarm CORRUPT for this one, and most voters agree on other
/// data. Clears that alarm if they agree with this member, as they do after its rebuild.
pub async fn until_outvoted(handle: Handle<KvMachine>, info: Arc<ClusterInfo>) {
    let (own, gate) = (info.member_id, Gate::new(handle, info));
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: own.0 };
    loop {
        sleep(ALARM_POLL).await;
        let is_raised = move |machine: &KvMachine| machine.alarms().clears_itself(alarm);
        if gate.read(Consistency::Stale, is_raised).await != Ok(true) {
            continue;
        }
        let began = Instant::now();
        match agrees_with_majority(&gate, own).await {
            Some(false) => return,
            Some(true) => {
                let (author, action) = (Author::Member, AlarmAction::Deactivate);
                if gate.propose(&Command::Alarm { author, action, alarm }).await.is_ok() {
                    tracing::info!(
                        "cleared the alarm CORRUPT: this member has the data of most voters"
                    );
                }
            }
            // All members read all keys for it, so it must not take most of their time.
            None => sleep(began.elapsed() * 4).await,
        }
    }
}

/// Whether the member has the data of most voters. `None` if too few of them answer alike.
async fn agrees_with_majority(gate: &Gate, member: NodeId) -> Option<bool> {
    if !Survey::of_state(gate).await.ok()?.agrees_with_majority(member)? {
        return Some(false);
    }
    Survey::of_contents(gate).await.ok()?.agrees_with_majority(member)
}

async fn next_turn_as_leader(gate: &Gate, interval: Duration) {
    loop {
        sleep(interval).await;
        if gate.status().role.role == Role::Leader {
            return;
        }
    }
}

/// Compares running checksums, and remembers what need not be repeated.
struct Checker<'a> {
    gate: &'a Gate,
    /// The members whose contents were equal despite their running checksums, and when.
    equal_contents: Option<(Vec<NodeId>, Instant)>,
    /// The last compaction that a successful comparison covered.
    checked_compaction: Revision,
}

impl<'a> Checker<'a> {
    fn new(gate: &'a Gate) -> Self {
        Self { gate, equal_contents: None, checked_compaction: Revision(0) }
    }

    async fn check_after_start(&mut self) {
        let mut role = self.gate.handle().role_changes();
        let _ = role.wait_for(|role| role.leader.is_some()).await;
        // With an answer missing, two members that differ could not tell which of them is wrong.
        for _ in 0..START_ATTEMPTS_MAX {
            if Survey::of_digests(self.gate).await.is_ok_and(|survey| survey.is_complete()) {
                break;
            }
            sleep(START_PAUSE).await;
        }
        match self.compare_digests().await {
            Ok(survey) if !survey.suspects().is_empty() => {}
            Ok(survey) if survey.is_complete() => {
                tracing::info!("initial corruption check passed: all members have equal data");
            }
            Ok(_) | Err(_) => tracing::info!(
                "initial corruption check is incomplete: some members are down or behind"
            ),
        }
    }

    /// Also compares the contents if necessary. Returns the last answers.
    async fn compare_digests(&mut self) -> Result<Survey, ServiceError> {
        let state = compare_state(self.gate).await?;
        if !state.suspects().is_empty() {
            return Ok(state);
        }
        let digests = Survey::of_digests(self.gate).await?;
        let suspects = digests.suspects();
        if suspects.is_empty() {
            if digests.is_complete() && digests.compact_revision > self.checked_compaction {
                self.checked_compaction = digests.compact_revision;
                let compact_revision = digests.compact_revision.0;
                tracing::info!(compact_revision, "finished compaction hash check");
            }
            return Ok(digests);
        }
        let were_equal = self.equal_contents.as_ref().is_some_and(|(members, when)| {
            *members == suspects && when.elapsed() < EQUAL_CONTENTS_TRUSTED
        });
        if were_equal || suspects.iter().all(|&member| digests.has_alarm(member)) {
            return Ok(digests);
        }
        let contents = compare_contents(self.gate).await?;
        if contents.suspects().is_empty() && contents.covers(&digests) {
            tracing::warn!(
                checksums = %digests,
                "members have equal keys and values, but different histories: old revisions may \
                 differ; replace the member whose checksum differs"
            );
            self.equal_contents = Some((suspects, Instant::now()));
        }
        Ok(contents)
    }
}

/// Compares all keys and values, and raises the alarms.
async fn compare_contents(gate: &Gate) -> Result<Survey, ServiceError> {
    let survey = Survey::of_contents(gate).await?;
    raise_alarms(gate, &survey, "keys and values (`quorate endpoint hashkv --cluster`)").await;
    Ok(survey)
}

/// Compares the registry, users and leases, and raises the alarms.
async fn compare_state(gate: &Gate) -> Result<Survey, ServiceError> {
    let survey = Survey::of_state(gate).await?;
    raise_alarms(gate, &survey, "users, roles, leases, and the data of Consul's API").await;
    Ok(survey)
}

async fn raise_alarms(gate: &Gate, survey: &Survey, compared: &str) {
    for suspect in survey.suspects().into_iter().filter(|&member| !survey.has_alarm(member)) {
        let member = format!("{:x}", suspect.0);
        tracing::error!(
            member,
            compared,
            checksums = %survey,
            "no majority has the data of this member; raising the alarm CORRUPT. If it stays, \
             replace the member that differs, and keep its data directory"
        );
        if let Err(status) = raise_alarm(gate, suspect).await {
            tracing::error!(member, error = status.message(), "cannot raise the alarm CORRUPT");
        }
    }
}

async fn raise_alarm(gate: &Gate, member: NodeId) -> Result<(), tonic::Status> {
    use_users_format(gate, "alarms").await?;
    let alarm = Alarm { kind: AlarmKind::Corrupt, member: member.0 };
    let (author, action) = (Author::Member, AlarmAction::Activate);
    gate.propose(&Command::Alarm { author, action, alarm }).await.map_err(to_status)?;
    Ok(())
}
