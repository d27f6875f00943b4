//! The part of `quorate dev` that runs in a member's process: it follows the supervisor's rules, and
//! reports the member's state. It has no port, so only the supervisor can reach it.

mod links;

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Arc;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use quorate_console::role_name;
use quorate_net::transport::{PeerTransport, Transport};
use quorate_raft::{Config, ElectionTimeout, LogIndex, Node};
use quorate_replica::ReplicaConfig;
use quorate_store_group::runtime::Handle;
use quorate_store_member::interposer::Interposer;
use quorate_store_service::machine::KvMachine;
use tokio::sync::watch;
use tokio::time::sleep;

use super::DevError;
use super::protocol::{ElectionTimer, Report, Rules, Timers, Update};
use links::FaultyLinks;

/// The entries at the end of the log whose terms are reported.
const ENTRIES_MAX: u64 = 24;
const WATCHED_INTERVAL: Duration = Duration::from_millis(50);
const UNWATCHED_INTERVAL: Duration = Duration::from_millis(500);
/// Updates that wait for the supervisor. Later ones are dropped, so that the member never waits.
const UPDATES_WAITING_MAX: usize = 16;
/// A story shows no repeated read: one read takes four messages in slow motion.
const READ_RETRY_MS: u64 = 5000;
/// The timeout of a stopped election timer: a year.
const NEVER_MS: u64 = 365 * 24 * 3600 * 1000;

#[derive(Debug)]
struct Supervisor {
    rules: watch::Receiver<Rules>,
    updates: SyncSender<Update>,
}

/// Reads the first rules, so that they apply from the member's first message.
pub(crate) fn attach_to_supervisor() -> Result<Arc<dyn Interposer>, DevError> {
    if io::stdin().is_terminal() {
        return Err(DevError::NoSupervisor);
    }
    let next = || serde_json::from_str::<Rules>(&io::stdin().lines().next()?.ok()?).ok();
    let (latest, rules) = watch::channel(next().ok_or(DevError::NoSupervisor)?);
    let (updates, waiting) = sync_channel::<Update>(UPDATES_WAITING_MAX);
    std::thread::Builder::new().name("rules".to_owned()).spawn(move || {
        while let Some(rules) = next() {
            latest.send_replace(rules);
        }
    })?;
    std::thread::Builder::new().name("updates".to_owned()).spawn(move || {
        let write = |update| writeln!(io::stdout(), "{}", serde_json::to_string(&update)?);
        waiting.into_iter().try_for_each(write)
    })?;
    Ok(Arc::new(Supervisor { rules, updates }))
}

impl Interposer for Supervisor {
    fn configure(&self, config: ReplicaConfig) -> ReplicaConfig {
        let Some(timers) = self.rules.borrow().timers else { return config };
        let raft = Config {
            election_timeout: election_timeout(timers),
            heartbeat_interval_ms: timers.heartbeat_ms,
            pre_vote: false,
            check_quorum: false,
            sticky_leader: false,
            fast_failover_ms: 0,
            ..config.raft
        };
        ReplicaConfig { raft, read_retry_ms: READ_RETRY_MS, ..config }
    }

    fn connect(&self, peers: PeerTransport, handle: &Handle<KvMachine>) -> Arc<dyn Transport> {
        let links = FaultyLinks::start(peers, self.rules.clone());
        let (rules, updates) = (self.rules.clone(), self.updates.clone());
        tokio::spawn(follow(handle.clone(), Arc::clone(&links), rules, updates));
        links
    }
}

fn election_timeout(timers: Timers) -> ElectionTimeout {
    timers.election_ms.map_or(ElectionTimeout::Exact(NEVER_MS), ElectionTimeout::Randomized)
}

/// Applies the rules for timers and reports changes, until the member or the supervisor stops.
async fn follow(
    handle: Handle<KvMachine>,
    links: Arc<FaultyLinks>,
    mut latest: watch::Receiver<Rules>,
    updates: SyncSender<Update>,
) {
    let (mut roles, mut reported, mut timer) = (handle.role_changes(), None, None);
    // The timers may have changed since the core was configured.
    let mut rules = Rules { timers: None, ..latest.borrow().clone() };
    loop {
        let earlier = std::mem::replace(&mut rules, latest.borrow_and_update().clone());
        if let Some(timers) = rules.timers.filter(|_| rules.timers != earlier.timers) {
            handle.set_heartbeat_interval(timers.heartbeat_ms).await;
            handle.set_election_timeout(election_timeout(timers)).await;
        }
        if rules.campaigns != earlier.campaigns {
            handle.campaign();
        }
        if let Some(report) = handle.inspect(report_of).await {
            let (connected, repairs) = (links.connected().len(), handle.metrics().repairs.get());
            // A running timer changes every report.
            timer = report.timer.filter(|_| rules.is_watched).map(|now| now.after(timer));
            let report = Report { connected, repairs, timer, rules: rules.clone(), ..report };
            let sent = links.take_sent();
            if reported.as_ref() != Some(&report) || !sent.is_empty() {
                let update = Update { report: report.clone(), sent };
                reported = updates.try_send(update).is_ok().then_some(report);
            }
        }
        let changed = tokio::select! {
            changed = latest.changed() => changed,
            changed = roles.changed() => changed,
            () = sleep(if rules.is_watched { WATCHED_INTERVAL } else { UNWATCHED_INTERVAL }) => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

fn report_of(node: &Node) -> Report {
    let (status, configuration) = (node.status(), node.configuration());
    let last = status.last.index.0;
    let shown = last.saturating_sub(ENTRIES_MAX) + 1..=last;
    let left_ms = node.election_timer_ms().filter(|&left_ms| left_ms < NEVER_MS / 2);
    Report {
        id: status.id.0,
        role: role_name(status.role.role).to_owned(),
        term: status.role.term.0,
        vote: status.vote.map(|id| id.0),
        leader: status.role.leader.map(|id| id.0),
        last,
        durable: status.durable.0,
        commit: status.commit.0,
        applied: status.applied.0,
        terms: shown.filter_map(|index| Some(node.term_at(LogIndex(index))?.0)).collect(),
        voters: configuration.voters.iter().map(|id| id.0).collect(),
        learners: configuration.learners.iter().map(|id| id.0).collect(),
        matched: node.progress().map(|peer| (peer.id.0, peer.matched.0)).collect(),
        timer: left_ms.map(|left_ms| ElectionTimer { left_ms, whole_ms: left_ms }),
        ..Report::default()
    }
}
