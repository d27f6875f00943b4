//! A group's leader changes its members until they are the replicas that the [catalog](super::catalog) wants.
//!
//! New replicas join as learners. Once all have caught up, one joint change makes them voters, and removes the
//! others. So no new voter lacks a command when a former one leaves.
//!
//! The catalog and the group are two logs. So the leader reads the group's members *between* two reads of the
//! catalog, and acts only if both find the same record. The group refuses a change if its members have changed
//! since, and the catalog ignores the report of an outdated record.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft::{
    Configuration, ConfigurationChange, MemberChange, Node, NodeId, ProgressState, Role,
};

use super::catalog::{Change, Record, Stage};
use super::seat::Seat;
use super::session::{Session, View};
use crate::machine::Machine;
use crate::supervisor::Run;

/// Between two looks at an unfinished move. It doubles while nothing changes.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(640);

/// A group, as its leader sees it.
struct Members {
    configuration: Configuration,
    /// Whether the leader has applied that configuration.
    is_committed: bool,
    /// The leader, and the replicas on hosts that answer.
    reachable: BTreeSet<NodeId>,
    /// The replicas that get the leader's entries as they come.
    following: BTreeSet<NodeId>,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Done,
    Wait,
    Change(Vec<MemberChange>),
    Report,
}

/// Does a replica's part in the moves of its group. Never returns.
pub(super) async fn follow_catalog<M: Machine>(session: &Session<M>, seat: &Seat<M>, run: &Run<M>) {
    let (mut roles, mut members) =
        (run.handle.role_changes(), run.signals.configuration.subscribe());
    let mut pause = PAUSE_MIN;
    loop {
        let leads = roles.borrow_and_update().role == Role::Leader;
        members.mark_unchanged();
        let is_done = !leads || take_step(session, seat, run).await == Some(Step::Done);
        pause = tokio::select! {
            _ = roles.changed() => PAUSE_MIN,
            _ = members.changed() => PAUSE_MIN,
            () = seat.record_changed.notified() => PAUSE_MIN,
            () = tokio::time::sleep(pause), if !is_done => PAUSE_MAX.min(2 * pause),
        };
    }
}

/// `None` if it must be tried again.
async fn take_step<M: Machine>(session: &Session<M>, seat: &Seat<M>, run: &Run<M>) -> Option<Step> {
    let view = session.view();
    let Some(record) = seat.record_in(&view.catalog) else { return Some(Step::Done) };
    // Most looks find nothing to do, and need no message.
    if let idle @ (Step::Done | Step::Wait) = plan(record, &view, &look(run).await?) {
        return Some(idle);
    }
    run.handle.confirm_read().await.ok()?;
    let members = look(run).await?;
    let latest = session.root.read(Clone::clone).await.ok()?;
    seat.record_in(&latest).filter(|latest| *latest == record)?;
    match plan(record, &view, &members) {
        Step::Change(steps) => {
            let expected = Some(members.configuration.version);
            let change = ConfigurationChange { expected, steps, always_joint: false };
            run.handle.change_members(change).await.ok()?;
        }
        Step::Report => {
            let Record { number, version, .. } = *record;
            let report = Change::Settle { name: Arc::clone(&seat.name), number, version };
            session.root.propose(&report).await.ok()?.ok()?;
        }
        Step::Done | Step::Wait => {}
    }
    None
}

async fn look<M: Machine>(run: &Run<M>) -> Option<Members> {
    let mut reachable = BTreeSet::from_iter(run.handle.connected_peers());
    let applied = run.signals.configuration.borrow().version;
    let describe = move |node: &Node| {
        let following =
            node.progress().filter(|it| it.state == ProgressState::Replicate && it.matched.0 > 0);
        let (configuration, following) =
            (node.configuration().clone(), following.map(|it| it.id).collect());
        reachable.insert(node.id());
        Members {
            is_committed: configuration.version == applied,
            configuration,
            reachable,
            following,
        }
    };
    run.handle.inspect(describe).await
}

fn plan(record: &Record, view: &View, group: &Members) -> Step {
    let Members { configuration, is_committed, reachable, following } = group;
    if !is_committed || configuration.is_joint() {
        return Step::Wait;
    }
    let wanted = BTreeSet::from_iter(record.wanted.iter().map(|&id| NodeId(id)));

    // First the changes that affect no majority. A host's address is in the records of its replicas.
    let mut steps = Vec::from_iter(
        configuration.learners.difference(&wanted).map(|&id| MemberChange::Remove { id }),
    );
    for &id in &wanted {
        match (configuration.members.get(&id), view.member_record(id)) {
            (None, Some(member)) => steps.push(MemberChange::AddLearner { id, member }),
            (Some(known), Some(member)) if *known != member => {
                steps.push(MemberChange::Record { id, member });
            }
            _ => {}
        }
    }
    if !steps.is_empty() {
        return Step::Change(steps);
    }
    if configuration.voters == wanted {
        return if record.stage == Stage::Settled { Step::Done } else { Step::Report };
    }

    // A configuration counts as soon as it is in the log. Without a majority, it could not be taken back.
    let new = wanted.difference(&configuration.voters);
    let has_majority = 2 * wanted.intersection(reachable).count() > wanted.len();
    if !has_majority || !new.clone().all(|id| reachable.contains(id) && following.contains(id)) {
        return Step::Wait;
    }
    let removals = configuration.voters.difference(&wanted).map(|&id| MemberChange::Remove { id });
    Step::Change(new.map(|&id| MemberChange::Promote { id }).chain(removals).collect())
}
