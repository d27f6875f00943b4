//! `quorate sql recover`: gives up lost nodes, after it has shown what that may cost.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use futures_util::future::{join_all, try_join_all};
use quorate_range_cluster::{AdminError, Node};
use quorate_range_placement::recovery::Loss;
use quorate_range_placement::{NodeNumber, NodeRecord, RangeId, Roster};
use serde::{Deserialize, Serialize};

use super::client::{Client, say};
use super::flags::RecoverFlags;
use super::words::{abridged, listed};
use super::{Order, Refusal, check_numbers, doctor};
use crate::error::{NodeError, join};
use crate::guest::SpanName;
use crate::hello::{self, HelloError};
use crate::printable;
use crate::shared::Shared;

/// How often, and after which pause, a recovery continues when a node has joined in its middle.
const ATTEMPTS_MAX: u32 = 30;
const ATTEMPT_PAUSE_MS: u64 = 500;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Plan,
    Apply,
}

/// A node's answer to [`Order::Recover`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Cost {
    report: Report,
    /// The ranges that continue from a replica which has lost rows to damage.
    #[serde(deserialize_with = "hello::appended")]
    damaged: Vec<RangeId>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Report {
    lost: Vec<NodeNumber>,
    losses: Vec<NamedLoss>,
    /// Whether an earlier recovery has not finished.
    is_interrupted: bool,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NamedLoss {
    range: Option<RangeId>,
    keys: SpanName,
    has_first_key: bool,
    survivor: Option<NodeNumber>,
}

pub(super) async fn serve(
    shared: &Shared,
    node: &Node,
    action: Action,
    mut lost: Vec<NodeNumber>,
) -> Result<Cost, Refusal> {
    let roster = node.roster();
    check_numbers(&roster, &lost)?;
    if lost.is_empty() && matches!(action, Action::Plan) {
        lost.extend(roster.nodes.iter().map(|it| it.number).filter(|&it| node.peer(it).is_none()));
    }
    lost.sort();
    lost.dedup();
    // A recovery ends the fences.
    let mut fenced = fenced_replicas(shared, &roster, &lost).await;
    let losses = match action {
        _ if lost.is_empty() => Vec::new(),
        Action::Plan => node.plan_recovery(&lost).await?,
        Action::Apply => {
            let members = roster.members().filter(|member| lost.contains(&member.number));
            try_join_all(Vec::from_iter(members.map(|member| check_is_down(shared, member))))
                .await?;
            tracing::warn!("`quorate sql recover` gives up {}", listed("node", &lost));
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
    let damaged = losses.iter().filter_map(|loss| {
        let (range, survivor) = loss.range.zip(loss.survivor)?;
        fenced.get(&survivor)?.as_ref().ok()?.contains(&range).then_some(range)
    });
    let damaged = damaged.collect();
    let spans = Vec::from_iter(losses.iter().map(|loss| loss.span.clone()));
    let names = shared.guest.name_spans(&spans);
    let losses = losses.iter().zip(names);
    let losses = losses.map(|(it, keys)| NamedLoss {
        range: it.range,
        keys,
        has_first_key: it.span.contains(&[]),
        survivor: it.survivor,
    });
    let is_interrupted = roster.recovered < roster.version.recoveries;
    Ok(Cost { report: Report { is_interrupted, lost, losses: losses.collect() }, damaged })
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

pub(crate) async fn run(flags: &RecoverFlags) -> Result<(), NodeError> {
    let mut client = Client::new(&flags.cluster)?;
    // The plan comes first in any case: if the recovery is interrupted, its repetition finds less.
    let cost: Cost = client.ask(&Order::Recover(Action::Plan, flags.nodes.clone())).await?;
    client.announce();
    let plan = &cost.report;
    let (lost, numbers) = (listed("node", &plan.lost), join(&plan.lost, " "));
    if plan.lost.is_empty() {
        say("All nodes answer, so there is nothing to recover.");
        return Ok(());
    }
    say(&cost);
    if flags.accept_data_loss {
        let done: Cost = client.ask(&Order::Recover(Action::Apply, plan.lost.clone())).await?;
        // A survivor may apply a split that its log had, and so reveal another range.
        for loss in done.report.losses.iter().filter(|loss| !plan.losses.contains(loss)) {
            say(format_args!("Also found: {loss}"));
        }
        say(format_args!(
            "Recovered: the cluster has given up {lost}. Check the tables above, and add new nodes \
             (docs/sql/recovery.md)."
        ));
    } else if plan.is_interrupted {
        say(format_args!(
            "Finish the earlier recovery: `quorate sql recover {numbers} --accept-data-loss`."
        ));
    } else if plan.losses.is_empty() {
        say(format_args!("No recovery is needed: use `quorate sql decommission {numbers}`."));
    } else {
        say(format_args!(
            "This was a dry run, and nothing was changed. If you can start {lost} again, do that \
             instead.\nOtherwise run `quorate sql recover {numbers} --accept-data-loss` with the \
             same flags."
        ));
    }
    Ok(())
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { lost, losses, .. } = &self.report;
        let lost = listed("node", lost);
        if losses.is_empty() {
            return write!(f, "All ranges have a quorum without {lost}.");
        }
        writeln!(f, "These ranges have no quorum without {lost}:")?;
        let is_damaged = |it: &&NamedLoss| it.range.is_some_and(|it| self.damaged.contains(&it));
        for loss in losses {
            match is_damaged(&loss) {
                true => writeln!(f, "  {loss}. That copy is damaged, so SOME ROWS ARE LOST")?,
                false => writeln!(f, "  {loss}")?,
            }
        }
        let tables = BTreeSet::from_iter(losses.iter().flat_map(|loss| &loss.keys.tables));
        if !tables.is_empty() {
            writeln!(f, "May lose writes: {}", printable(&join(&Vec::from_iter(tables), ", ")))?;
        }
        let emptied =
            losses.iter().filter(|it| it.survivor.is_none() && it.range != Some(RangeId::SYSTEM));
        let incomplete = emptied.clone().chain(losses.iter().filter(is_damaged));
        let tables = BTreeSet::from_iter(incomplete.flat_map(|loss| &loss.keys.tables));
        if !tables.is_empty() {
            writeln!(
                f,
                "Will lose rows of any age: {}",
                printable(&join(&Vec::from_iter(tables), ", "))
            )?;
        }
        if emptied.into_iter().any(|loss| loss.has_first_key) {
            writeln!(f, "Without the catalog, ALL DATABASES, TABLES AND ROLES ARE LOST.")?;
        }
        write!(
            f,
            "A transaction that wrote to these ranges may remain in part, also in other tables."
        )
    }
}

impl fmt::Display for NamedLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let SpanName { tables, start, end } = &self.keys;
        let (start, end) = (printable(start), printable(end));
        match self.range {
            Some(RangeId::SYSTEM) => write!(f, "range 1 (the system range, without rows)")?,
            Some(range) => write!(f, "range {range}, keys {start} to {end}")?,
            None => write!(f, "keys {start} to {end}")?,
        }
        if !tables.is_empty() && self.range != Some(RangeId::SYSTEM) {
            write!(f, " ({})", printable(&abridged(tables)))?;
        }
        match self.survivor {
            Some(node) => write!(f, ": continues from node {node}, and may lose its latest writes"),
            None if self.range == Some(RangeId::SYSTEM) => write!(f, ": is created again"),
            None => write!(f, ": no copy is left, so ALL ROWS ARE LOST"),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::Span;

    use super::*;

    #[test]
    fn a_name_cannot_forge_a_line() {
        let name = || "a\nb".to_owned();
        let keys = SpanName { tables: vec![name()], start: name(), end: name() };
        let losses = vec![NamedLoss { range: None, keys, has_first_key: false, survivor: None }];
        let report = Report { lost: vec![NodeNumber(2)], losses, is_interrupted: false };
        assert_eq!(Cost { report, damaged: vec![] }.to_string().matches("a\\nb").count(), 5);
    }

    #[test]
    fn the_summary_names_what_has_no_copy_left() {
        let range = Some(RangeId::FIRST);
        let summary = |survivor, damaged| {
            let keys = SpanName { tables: vec!["t".into()], ..SpanName::raw(&Span::all()) };
            let losses = vec![NamedLoss { range, keys, has_first_key: true, survivor }];
            let report = Report { lost: vec![NodeNumber(2)], losses, is_interrupted: false };
            Cost { report, damaged }.to_string()
        };
        assert!(
            summary(None, vec![]).contains("Will lose rows of any age: t\nWithout the catalog")
        );
        let survivor = Some(NodeNumber(1));
        assert!(summary(survivor, vec![]).contains("May lose writes: t\nA transaction"));
        assert!(summary(survivor, vec![RangeId::FIRST]).contains(
            "SOME ROWS ARE LOST\nMay lose writes: t\nWill lose rows of any age: t\nA transaction"
        ));
    }
}
