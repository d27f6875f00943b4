//! `quorate sql recover`: gives up lost nodes, after it has shown what that may cost.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use quorate_range_cluster::{AdminError, Node};
use quorate_range_placement::recovery::{Condition, Conflict, Loss};
use quorate_range_placement::{NodeNumber, NodeRecord, RangeId, Roster};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::client::{Client, say};
use super::flags::RecoverFlags;
use super::recovery_cost::{Cost, Estimate, LostKeys, NamedLoss, Repairs, Report, Summary};
use super::words::{counted, listed};
use super::{Order, Refusal, check_numbers, doctor, steady_survey};
use crate::error::{NodeError, join};
use crate::hello::HelloError;
use crate::shared::Shared;

/// How often, and after which pause, a recovery continues when a node has joined in its middle.
const ATTEMPTS_MAX: u32 = 30;
const ATTEMPT_PAUSE_MS: u64 = 500;
/// How often the command asks for the progress of the verification, and how often it prints that.
const VERIFICATION_POLL: Duration = Duration::from_millis(100);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The time for a node to drop its damaged blocks, and to open its data again.
const SALVAGE_TIMEOUT: Duration = Duration::from_mins(1);
/// A node that cannot drop its damage stops again at each reading.
const INTERRUPTIONS_MAX: u32 = 20;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Plan,
    Apply,
}

pub(super) async fn serve(
    shared: &Shared,
    node: &Node,
    action: Action,
    mut lost: Vec<NodeNumber>,
) -> Result<Estimate, Refusal> {
    let roster = node.roster();
    check_numbers(&roster, &lost)?;
    if lost.is_empty() && matches!(action, Action::Plan) {
        lost.extend(roster.nodes.iter().map(|it| it.number).filter(|&it| node.peer(it).is_none()));
    }
    lost.sort();
    lost.dedup();
    // A recovery ends the fences.
    let mut fenced = fenced_replicas(shared, &roster, &lost).await;
    let is_interrupted = roster.recovered < roster.version.recoveries;
    let replicas = node.status().replicas;
    // Outside a recovery, only a lost split suspends a range, or leaves keys without one.
    let lacks_entry = replicas.iter().any(|replica| replica.needs_recovery || replica.is_suspended)
        || lost.is_empty() && !steady_survey(node).await.gaps.is_empty();
    let is_intact = !lacks_entry && lost.is_empty() && fenced.values().flatten().all(Vec::is_empty);
    let losses = match action {
        // While all nodes answer, a survey of ranges that are moving must not suggest a loss.
        Action::Plan if is_intact => Vec::new(),
        Action::Apply if is_intact && !is_interrupted => Vec::new(),
        Action::Plan if lost.is_empty() && !lacks_entry => {
            let mut losses = node.plan_recovery(&lost).await?;
            losses.retain(|loss| matches!(loss.condition, Condition::Incomplete(_)));
            losses
        }
        Action::Plan => node.plan_recovery(&lost).await?,
        Action::Apply => {
            let members = roster.members().filter(|member| lost.contains(&member.number));
            try_join_all(Vec::from_iter(members.map(|member| check_is_down(shared, member))))
                .await?;
            tracing::warn!("`quorate sql recover` gives up {}", given_up(&lost));
            apply(node, &lost).await?
        }
    };
    // A plan that passed over a silent survivor could understate the loss.
    let mut survivors = losses.iter().filter_map(|loss| loss.survivor);
    if matches!(action, Action::Plan)
        && let Some(silent) = survivors.find(|node| fenced.get(node).is_some_and(Result::is_err))
    {
        fenced.remove(&silent).transpose()?;
    }
    let (mut damaged, mut repaired, mut lost_keys) = (Vec::new(), Vec::new(), Vec::new());
    for loss in &losses {
        let Some(range) = loss.range else { continue };
        match &loss.condition {
            Condition::Repaired(_) => repaired.push(range),
            Condition::Incomplete(keys) => {
                damaged.push(range);
                lost_keys.extend_from_slice(keys);
            }
            Condition::Intact => {}
        }
    }
    let mut outdated = Vec::new();
    for keys in losses.iter().flat_map(|loss| loss.outdated.iter().chain(&loss.unresolved)) {
        keys.clone().add_to(&mut outdated);
    }
    let [lost_keys, outdated_keys] =
        [lost_keys, outdated].map(|it| shared.serving_layer.name_spans(&it));
    let repairs = Some(Repairs { repaired, lost_keys, outdated_keys });
    let spans = Vec::from_iter(losses.iter().map(|loss| loss.span.clone()));
    let names = shared.serving_layer.name_spans(&spans);
    let losses = losses.iter().zip(names);
    let losses = losses.map(|(it, keys)| NamedLoss {
        range: it.range,
        keys,
        has_first_key: it.span.contains(&[]),
        survivor: it.survivor,
    });
    let report = Report { is_interrupted, lost, losses: losses.collect() };
    Ok(Estimate { cost: Cost { report, damaged }, repairs })
}

fn given_up(lost: &[NodeNumber]) -> String {
    if lost.is_empty() {
        "the rows and writes that no node has intact".into()
    } else {
        listed("node", lost)
    }
}

/// A node without a link may still serve, with another certificate or another history.
async fn check_is_down(shared: &Shared, node: &NodeRecord) -> Result<(), Refusal> {
    let Some(address) = shared.address_of(node) else { return Ok(()) };
    let cluster = Some(shared.roster().cluster);
    match super::ask(&shared.dialer, &address, cluster, &Order::Describe).await {
        Ok(reply)
            if reply.from.incarnation == node.incarnation
                && reply.result.as_ref().is_ok_and(doctor::Description::is_open) =>
        {
            Err(AdminError::NotLost(node.number).into())
        }
        Err(error) if !error.is_absence() && !matches!(error, HelloError::Foreign) => {
            Err(Refusal::Failed(format!(
                "node {} may still run, because a process answers at {address} ({error}). Correct \
                 the settings, or stop that process",
                node.number
            )))
        }
        _ => Ok(()),
    }
}

async fn fenced_replicas(
    shared: &Shared,
    roster: &Roster,
    lost: &[NodeNumber],
) -> BTreeMap<NodeNumber, Result<Vec<RangeId>, Refusal>> {
    let survivors = Vec::from_iter(roster.members().filter(|it| !lost.contains(&it.number)));
    let visits = survivors.iter().map(|it| doctor::fenced_on(shared, roster.cluster, it));
    survivors.iter().map(|it| it.number).zip(join_all(visits).await).collect()
}

/// An application that has waited for the quorum succeeds as soon as the system range serves again.
/// The recovery then needs the new node's answer, while that node still opens its data.
async fn apply(node: &Node, lost: &[NodeNumber]) -> Result<Vec<Loss>, AdminError> {
    let last_node = node.roster().last_node;
    for _ in 1..ATTEMPTS_MAX {
        match node.recover(lost).await {
            Err(AdminError::Silent(new)) if new > last_node => {
                node.runtime().sleep(ATTEMPT_PAUSE_MS).await;
            }
            result => return result,
        }
    }
    node.recover(lost).await
}

/// Whether the error says that a node answers again, which only its silence had made count as lost.
fn has_returned(flags: &RecoverFlags, error: &NodeError) -> bool {
    flags.nodes.is_empty() && error.to_string().contains(AdminError::NOT_LOST)
}

/// Waits until the survivors have read their copies of all ranges without a quorum.
async fn verify(
    client: &mut Client,
    lost: &[NodeNumber],
    flags: &RecoverFlags,
) -> Result<(), NodeError> {
    let (mut printed_at, mut silent_since, mut interruptions) = (Instant::now(), None, 0);
    loop {
        match client.ask::<usize>(&Order::VerifySurvivors(lost.to_vec())).await {
            Ok(0) => return Ok(()),
            Ok(unread) => {
                silent_since = None;
                if printed_at.elapsed() >= PROGRESS_INTERVAL {
                    printed_at = Instant::now();
                    let unread = counted(unread, "replica");
                    let _ = writeln!(io::stderr(), "verifying the survivors: {unread} to go");
                }
            }
            Err(error) if has_returned(flags, &error) => return Err(error),
            // A node that has met damage closes its data for a moment.
            Err(error) => {
                interruptions += u32::from(silent_since.is_none());
                let since = *silent_since.get_or_insert_with(Instant::now);
                if since.elapsed() > SALVAGE_TIMEOUT || interruptions > INTERRUPTIONS_MAX {
                    return Err(Refusal::Failed(format!(
                        "cannot verify the surviving copies: {error}. Read the logs of the nodes. If \
                         one has damage that it cannot drop, name it as lost too, or use --no-verify"
                    ))
                    .into());
                }
            }
        }
        sleep(VERIFICATION_POLL).await;
    }
}

/// The plan comes first in any case: if the recovery is interrupted, its repetition finds less.
async fn plan(client: &mut Client, flags: &RecoverFlags) -> Result<Estimate, NodeError> {
    // A node that counted as lost can return meanwhile, as after opening its data again.
    for _ in 0..INTERRUPTIONS_MAX {
        match try_to_plan(client, flags).await {
            Err(error) if has_returned(flags, &error) => sleep(VERIFICATION_POLL).await,
            result => return result,
        }
    }
    try_to_plan(client, flags).await
}

async fn try_to_plan(client: &mut Client, flags: &RecoverFlags) -> Result<Estimate, NodeError> {
    let order = Order::Recover(Action::Plan, flags.nodes.clone());
    let first: Estimate = match client.ask(&order).await {
        // The damaged copies may repair each other, and then need no older one.
        Err(NodeError::Refused(Refusal::Failed(reason)))
            if reason.contains(Conflict::REASON) && !flags.no_verify =>
        {
            // This fails at once for a silent node that the command has not named.
            client.ask::<usize>(&Order::VerifySurvivors(flags.nodes.clone())).await?;
            verify(client, &flags.nodes, flags).await?;
            let estimate = client.ask(&order).await?;
            say("The damaged copies have repaired each other.");
            estimate
        }
        result => result?,
    };
    client.announce();
    let Report { lost, losses, .. } = &first.cost.report;
    if flags.accept_data_loss && flags.nodes.is_empty() && !lost.is_empty() {
        let silent = listed("node", lost);
        let message = format!("no answer from {silent}: start all nodes, or name the lost ones");
        return Err(Refusal::Failed(message).into());
    }
    if flags.no_verify || losses.is_empty() {
        return Ok(first);
    }
    verify(client, lost, flags).await?;
    let second: Estimate = client.ask(&Order::Recover(Action::Plan, lost.clone())).await?;
    let mut repaired = first.cost.damaged;
    repaired.retain(|range| !second.cost.damaged.contains(range));
    if !repaired.is_empty() {
        let ranges = listed("range", &repaired);
        say(format_args!("The damaged copies of {ranges} have repaired each other."));
    }
    Ok(second)
}

/// Prints what the plan has not shown.
fn say_news(plan: &Estimate, done: &Estimate) {
    // A survivor may apply a split that its log had, and so reveal another range.
    for loss in &done.cost.report.losses {
        let is_same = |known: &NamedLoss| {
            known == loss || (loss.range.is_some() && known.range == loss.range)
        };
        if !plan.cost.report.losses.iter().any(is_same) {
            say(format_args!("Also found: {loss}"));
        }
    }
    // More damage may have shown. And the tables have their names only once the catalog serves.
    let [planned, actual] = [plan, done].map(|estimate| {
        let keys = estimate.repairs.as_ref().map(|repairs| LostKeys(repairs).to_string());
        format!("{}{}", keys.unwrap_or_default(), Summary(estimate))
    });
    if !actual.is_empty() && actual != planned {
        say(actual.trim_end());
    }
}

pub(crate) async fn run(flags: &RecoverFlags) -> Result<(), NodeError> {
    let mut client = Client::new(&flags.cluster)?;
    let estimate = plan(&mut client, flags).await?;
    let plan = &estimate.cost.report;
    let has_findings = !plan.lost.is_empty() || !plan.losses.is_empty();
    if !has_findings && !plan.is_interrupted {
        say("All nodes answer, so there is nothing to recover.");
        return Ok(());
    }
    let lost = given_up(&plan.lost);
    let numbers = if plan.lost.is_empty() { "--damaged".into() } else { join(&plan.lost, " ") };
    if has_findings {
        say(&estimate);
    }
    if flags.accept_data_loss {
        let done: Estimate = client.ask(&Order::Recover(Action::Apply, plan.lost.clone())).await?;
        say_news(&estimate, &done);
        let replace = if plan.lost.is_empty() { "" } else { ", and add new nodes" };
        say(format_args!(
            "Recovered: the cluster has given up {lost}. Check the tables above{replace} \
             (docs/runbooks/sql-recovery.md)."
        ));
    } else if plan.is_interrupted {
        say(format_args!(
            "Finish the earlier recovery: `quorate sql recover {numbers} --accept-data-loss`."
        ));
    } else if plan.losses.is_empty() {
        say(format_args!("No recovery is needed: use `quorate sql decommission {numbers}`."));
    } else if plan.lost.is_empty() {
        say(format_args!(
            "This was a dry run, and nothing was given up. If you have a recent backup, restore that \
             instead.\nOtherwise run `quorate sql recover {numbers} --accept-data-loss` with the \
             same flags."
        ));
    } else {
        say(format_args!(
            "This was a dry run, and nothing was changed. If you can start {lost} again, do that \
             instead.\nOtherwise run `quorate sql recover {numbers} --accept-data-loss` with the \
             same flags."
        ));
    }
    Ok(())
}
