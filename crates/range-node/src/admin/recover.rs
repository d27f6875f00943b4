//! `quorate sql recover`: gives up lost nodes, after it has shown what that may cost.

use std::collections::BTreeSet;
use std::fmt;

use quorate_range_cluster::{AdminError, Node};
use quorate_range_placement::recovery::Loss;
use quorate_range_placement::{NodeNumber, RangeId};
use serde::{Deserialize, Serialize};

use super::client::{Client, say};
use super::flags::RecoverFlags;
use super::words::{abridged, listed};
use super::{Order, Refusal, check_numbers};
use crate::error::{NodeError, join};
use crate::guest::{Guest, SpanName};

/// How often, and after which pause, a recovery continues when a node has joined in its middle.
const ATTEMPTS_MAX: u32 = 30;
const ATTEMPT_PAUSE_MS: u64 = 500;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Plan,
    Apply,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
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
    node: &Node,
    guest: &dyn Guest,
    action: Action,
    mut lost: Vec<NodeNumber>,
) -> Result<Report, Refusal> {
    let roster = node.roster();
    check_numbers(&roster, &lost)?;
    if lost.is_empty() && matches!(action, Action::Plan) {
        lost.extend(roster.nodes.iter().map(|it| it.number).filter(|&it| node.peer(it).is_none()));
    }
    lost.sort();
    lost.dedup();
    let losses = match action {
        _ if lost.is_empty() => Vec::new(),
        Action::Plan => node.plan_recovery(&lost).await?,
        Action::Apply => {
            tracing::warn!("`quorate sql recover` gives up {}", listed("node", &lost));
            apply(node, &lost).await?
        }
    };
    let names = guest.name_spans(&Vec::from_iter(losses.iter().map(|loss| loss.span.clone())));
    let losses = losses.iter().zip(names);
    let losses = losses.map(|(it, keys)| NamedLoss {
        range: it.range,
        keys,
        has_first_key: it.span.contains(&[]),
        survivor: it.survivor,
    });
    let is_interrupted = roster.recovered < roster.version.recoveries;
    Ok(Report { is_interrupted, lost, losses: losses.collect() })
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
    let plan: Report = client.ask(&Order::Recover(Action::Plan, flags.nodes.clone())).await?;
    let (lost, numbers) = (listed("node", &plan.lost), join(&plan.lost, " "));
    if plan.lost.is_empty() {
        say("All nodes answer, so there is nothing to recover.");
        return Ok(());
    }
    say(&plan);
    if flags.accept_data_loss {
        let done: Report = client.ask(&Order::Recover(Action::Apply, plan.lost)).await?;
        // A survivor may apply a split that its log had, and so reveal another range.
        for loss in done.losses.iter().filter(|loss| !plan.losses.contains(loss)) {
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

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lost = listed("node", &self.lost);
        if self.losses.is_empty() {
            return write!(f, "All ranges have a quorum without {lost}.");
        }
        writeln!(f, "These ranges have no quorum without {lost}:")?;
        self.losses.iter().try_for_each(|loss| writeln!(f, "  {loss}"))?;
        let tables = BTreeSet::from_iter(self.losses.iter().flat_map(|loss| &loss.keys.tables));
        if !tables.is_empty() {
            writeln!(f, "May lose writes: {}", join(&Vec::from_iter(tables), ", "))?;
        }
        let emptied = self
            .losses
            .iter()
            .filter(|it| it.survivor.is_none() && it.range != Some(RangeId::SYSTEM));
        let tables = BTreeSet::from_iter(emptied.clone().flat_map(|loss| &loss.keys.tables));
        if !tables.is_empty() {
            writeln!(f, "Will lose rows of any age: {}", join(&Vec::from_iter(tables), ", "))?;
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
        match self.range {
            Some(RangeId::SYSTEM) => write!(f, "range 1 (the system range, without rows)")?,
            Some(range) => write!(f, "range {range}, keys {start} to {end}")?,
            None => write!(f, "keys {start} to {end}")?,
        }
        if !tables.is_empty() && self.range != Some(RangeId::SYSTEM) {
            write!(f, " ({})", abridged(tables))?;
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
    fn the_summary_names_what_has_no_copy_left() {
        let summary = |survivor| {
            let keys = SpanName { tables: vec!["t".into()], ..SpanName::raw(&Span::all()) };
            let losses = vec![NamedLoss { range: None, keys, has_first_key: true, survivor }];
            Report { lost: vec![NodeNumber(2)], losses, is_interrupted: false }.to_string()
        };
        assert!(summary(None).contains("Will lose rows of any age: t\nWithout the catalog"));
        assert!(summary(Some(NodeNumber(1))).contains("May lose writes: t\nA transaction"));
    }
}
