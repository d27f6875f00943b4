//! `quorate sql doctor`: one node collects the [`Facts`], and `nodes` and `ranges` judge them without
//! IO. The output has the form of `quorate doctor`.

mod nodes;
mod ranges;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use futures_util::future::{join, join_all};
use quorate_net::tls::certificate_expires;
use quorate_process::doctor;
pub(crate) use quorate_process::doctor::Finding;
use quorate_process::units::format_size;
use quorate_range_cluster::{Agreement, Node, Sickness};
use quorate_range_placement::{Descriptor, NodeNumber, NodeRecord, RangeId, Survey};
use serde::{Deserialize, Serialize};

pub(crate) use self::ranges::safe_to_stop;
use super::client::{Client, say};
use super::flags::{DoctorFlags, Format};
use super::words::{counted, listed};
use super::{Order, Refusal, bundle, check_numbers};
use crate::copies::advice;
use crate::error::NodeError;
use crate::founding::{self, other_clusters};
use crate::hello::HelloError;
use crate::node_file::HEALING_DAYS;
use crate::serving_layer::ServingLayer;
use crate::shared::Shared;
use crate::tasks::unix_ms;
use crate::{Address, health};

/// Also marks a node's own finding about clocks.
const CLOCKS_REMEDY: &str = "synchronise the clocks (NTP): now() and certificates depend on them";
const CORRECT_JOIN: &str = "name a former peer in this node's --join, or start all moved nodes \
    (docs/runbooks/sql-copies.md)";

/// What only a node's process knows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SelfReport {
    /// Why its data is closed, if it is.
    closed: Vec<String>,
    unix_ms: u64,
    /// When the certificate of each flag expires, in seconds since 1970.
    certificates: BTreeMap<String, i64>,
    /// The nodes that it reaches only through a third one.
    relayed: Vec<NodeNumber>,
    /// It has met damage, and has not been replaced yet.
    is_damaged: bool,
    recent_healings: usize,
    /// The directories with the damaged data of its predecessors.
    aside: Vec<String>,
}

/// A node's answer to [`Order::Describe`].
#[derive(Serialize, Deserialize)]
pub(crate) struct Description {
    report: SelfReport,
    /// What it has judged itself. Each problem continues a sentence that begins with the node's name.
    findings: Vec<Finding>,
    /// The ranges whose replicas have lost rows, and wait for a copy.
    fenced: Vec<RangeId>,
    pub(super) client_address: Option<String>,
    pub(super) http_address: Option<String>,
}

/// The answer of a node's peer port.
#[derive(Default)]
struct Visit {
    report: SelfReport,
    findings: Vec<Finding>,
    fenced: Vec<RangeId>,
    /// How far its clock is at least ahead of the examining node's.
    ahead_ms: i64,
}

struct Facts<'a> {
    survey: Survey,
    /// The error is the reason for the node's silence.
    visits: BTreeMap<NodeNumber, Result<Visit, Refusal>>,
    /// The nodes that were refused, because their release is too old.
    unsupported: BTreeSet<NodeNumber>,
    /// The nodes that the examining node does not call after its move.
    uncalled: Vec<NodeNumber>,
    unix_ms: u64,
    serving_layer: &'a dyn ServingLayer,
}

/// The names of its fields are those of the JSON output.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Diagnosis {
    summary: String,
    findings: Vec<Finding>,
    /// Each of them alone.
    safe_to_stop: Vec<NodeNumber>,
}

impl Facts<'_> {
    fn damaged(&self) -> Vec<NodeNumber> {
        let visits = self.visits.iter();
        let damaged =
            visits.filter(|(_, visit)| visit.as_ref().is_ok_and(|it| it.report.is_damaged));
        damaged.map(|(&node, _)| node).collect()
    }

    fn is_fenced(&self, range: &Descriptor, node: NodeNumber) -> bool {
        matches!(self.visits.get(&node), Some(Ok(visit)) if visit.fenced.contains(&range.id))
    }

    /// A silent node may still have an intact copy.
    fn lacks_intact_copy(&self, range: &Descriptor) -> bool {
        range.voters().all(|node| self.is_fenced(range, node))
    }
}

impl Description {
    pub(super) fn is_open(&self) -> bool {
        self.report.closed.is_empty()
    }

    pub(super) fn of(shared: &Shared) -> Self {
        let others = shared.state().other_clusters.clone();
        let now = Instant::now();
        let meetings = others.recent(now).into_iter().map(|meeting| Finding {
            is_failure: meeting.is_live(now),
            problem: meeting.describe(),
            remedy: other_clusters::REMEDY.into(),
        });
        let mut findings = Vec::from_iter(meetings);
        let node = shared.state().serving_node().cloned();
        findings.extend(node.iter().filter_map(own_sickness));
        findings.extend(node.iter().flat_map(own_time));
        findings.extend(node.iter().filter_map(|node| lost_writes(shared, node)));
        findings.extend(low_level(shared));
        findings.extend(founding::missing_join(shared));
        findings.extend(salvages(shared));
        findings.extend(advice::findings(shared));
        let warnings = shared.serving_layer.own_warnings().into_iter();
        findings.extend(warnings.map(|warning| Finding::warning(warning.problem, warning.remedy)));
        let replicas = node.iter().flat_map(|node| node.status().replicas);
        let fenced = replicas.filter(|it| it.is_fenced).map(|it| it.descriptor.id).collect();
        let shown = |address: &Address| address.seen_like(shared.flags.advertised());
        Self {
            report: SelfReport::of(shared),
            findings,
            fenced,
            client_address: shared.serving_layer.address().as_ref().map(shown),
            http_address: Some(shown(&shared.flags.http_address)),
        }
    }
}

fn own_sickness(node: &Node) -> Option<Finding> {
    let sickness = node.sickness()?;
    Some(Finding {
        is_failure: !matches!(sickness, Sickness::Recovering(_)),
        problem: sickness.to_string(),
        remedy:
            "check its disk and its load, and stop no other node (docs/runbooks/sql-failures.md)"
                .into(),
    })
}

/// Only a node that has had such a write knows of it, so the recovery must ask that node.
fn lost_writes(shared: &Shared, node: &Node) -> Option<Finding> {
    let waiting = node.status().replicas.into_iter().filter(|replica| replica.needs_recovery);
    let ranges = Vec::from_iter(waiting.map(|replica| replica.descriptor.id));
    let problem =
        format!("has a damaged write in {}, and no intact copy is left", listed("range", &ranges));
    let remedy = format!(
        "restore a backup, or give the write up with `quorate sql recover --damaged --peer-address {}` \
         (docs/runbooks/sql-recovery.md)",
        shared.flags.advertised()
    );
    (!ranges.is_empty()).then(|| Finding::failure(problem, remedy))
}

fn low_level(shared: &Shared) -> Option<Finding> {
    let low = shared.state().level_too_low.clone()?;
    let problem = format!(
        "serves no clients, because the cluster has format level {}, not {}",
        low.current, low.needed
    );
    Some(Finding::failure(problem, low.remedy()))
}

fn salvages(shared: &Shared) -> Option<Finding> {
    let count = shared.state().salvages.recent();
    let files = counted(count, "damaged table file");
    let problem = format!("has repaired {files} in {HEALING_DAYS} days");
    (count > 0).then(|| Finding::warning(problem, "check its disk"))
}

/// Of the findings about the whole cluster, only the leader of the system range reports its own.
fn own_time(node: &Node) -> Vec<Finding> {
    let (mut findings, agreement) = (Vec::new(), node.clock_agreement());
    let leads = node.raised_horizon().is_some();
    if matches!(agreement, Agreement::Without(_)) || (leads && agreement == Agreement::Disputed) {
        findings.push(Finding::warning(agreement.to_string(), CLOCKS_REMEDY));
    }
    if let (true, ahead_s @ 1..) = (leads, node.timestamps_ahead_ms() / 1000) {
        findings.push(Finding::warning(
            format!("hands out timestamps that are {ahead_s} s ahead of the clocks"),
            "name moments by their positions until the clocks have caught up (docs/runbooks/sql-clocks.md)",
        ));
    }
    findings
}

impl SelfReport {
    fn of(shared: &Shared) -> Self {
        let (state, flags) = (shared.state().clone(), &shared.flags);
        let files = [
            ("--peer-cert-file", &flags.security.peer_cert_file),
            ("--cert-file", &flags.cert_file),
        ];
        let certificates = files
            .into_iter()
            .filter_map(|(flag, path)| Some((flag.into(), certificate_expires(path.as_ref()?)?)));
        let peers = state.node().into_iter().flat_map(|node| node.status().nodes);
        let relayed = peers.filter(|(_, peer)| peer.boot.is_some() && peer.is_relayed);
        let aside = state.file.predecessors.iter().map(|it| shared.directory.aside(it.number));
        Self {
            closed: health::why_closed(&state),
            unix_ms: unix_ms(),
            certificates: certificates.collect(),
            relayed: relayed.map(|(node, _)| node).collect(),
            is_damaged: state.file.successor.is_some(),
            recent_healings: state.file.recent_healings(unix_ms()),
            aside: aside.filter(|it| it.exists()).map(|it| it.display().to_string()).collect(),
        }
    }
}

pub(super) async fn serve(
    shared: &Shared,
    node: &Node,
    stopping: &[NodeNumber],
) -> Result<Diagnosis, Refusal> {
    let roster = node.roster();
    check_numbers(&roster, stopping)?;
    let visits = Vec::from_iter(roster.members().map(|it| visit(shared, roster.cluster, it)));
    let (survey, visits) = join(super::steady_survey(node), join_all(visits)).await;
    let visits = roster.members().map(|it| it.number).zip(visits).collect();
    let (unsupported, serving_layer) = (shared.state().unsupported.clone(), &*shared.serving_layer);
    let (uncalled, unix_ms) = (node.uncalled(), unix_ms());
    Ok(examine(&Facts { survey, visits, unsupported, uncalled, unix_ms, serving_layer }, stopping))
}

/// The ranges whose replicas on this node are fenced.
pub(super) async fn fenced_on(
    shared: &Shared,
    cluster: u64,
    node: &NodeRecord,
) -> Result<Vec<RangeId>, Refusal> {
    Ok(visit(shared, cluster, node).await?.fenced)
}

async fn visit(shared: &Shared, cluster: u64, node: &NodeRecord) -> Result<Visit, Refusal> {
    let address = shared.address_of(node).ok_or(Refusal::UnknownNode(node.number))?;
    let sent = unix_ms();
    let reply = super::ask(&shared.dialer, &address, Some(cluster), &Order::Describe).await;
    let Description { report, findings, fenced, .. } =
        reply.map_err(|error| Refusal::Failed(error.to_string()))?.result?;
    // The node has read its clock at some moment of the call.
    let closest = report.unix_ms.max(sent).min(unix_ms());
    let ahead_ms = report.unix_ms.wrapping_sub(closest).cast_signed();
    Ok(Visit { report, findings, fenced, ahead_ms })
}

fn examine(facts: &Facts<'_>, stopping: &[NodeNumber]) -> Diagnosis {
    let Survey { roster, ranges, .. } = &facts.survey;
    let mut findings = ranges::examine(facts);
    findings.extend(nodes::examine(facts));
    findings.extend(
        facts
            .serving_layer
            .warnings()
            .into_iter()
            .map(|it| Finding::warning(it.problem, it.remedy)),
    );
    findings.extend(ranges::stop(facts, stopping));
    findings.sort_by_key(|finding| !finding.is_failure);
    let summary = format!(
        "cluster {:016x}, format level {}, {}, {}, {}",
        roster.cluster,
        roster.level,
        counted(roster.members().count(), "node"),
        counted(ranges.len(), "range"),
        format_size(ranges.iter().map(|range| range.bytes).sum())
    );
    Diagnosis { summary, findings, safe_to_stop: safe_to_stop(&facts.survey, &facts.damaged()) }
}

pub(crate) async fn run(flags: &DoctorFlags) -> Result<(), NodeError> {
    let order = Order::Examine(flags.can_stop.clone());
    let mut client = Client::new(&flags.cluster)?;
    let diagnosis =
        client.ask(&order).await.inspect(|_| client.announce()).or_else(|error| match error {
            // The node may well serve its own user.
            NodeError::Unreachable {
                error: HelloError::RefusedUser | HelloError::Stranger(_),
                ..
            } => Err(error),
            NodeError::Unreachable { .. } | NodeError::Refused(Refusal::Closed { .. }) => {
                let remedy = "start the nodes, or name a running one in --peer-address";
                let findings = vec![Finding::failure(error.to_string(), remedy)];
                Ok(Diagnosis {
                    summary: "no node serves".into(),
                    findings,
                    safe_to_stop: Vec::new(),
                })
            }
            error => Err(error),
        })?;
    match flags.output {
        Format::Text => say(&diagnosis),
        Format::Json => say(serde_json::to_string(&diagnosis).expect("plain data")),
    }
    if let Some(path) = &flags.bundle {
        bundle::write(path, &client, &diagnosis).await?;
    }
    match diagnosis.findings.iter().any(|finding| finding.is_failure) {
        true => Err(NodeError::CheckFailed),
        false => Ok(()),
    }
}

impl std::fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&doctor::report(&self.summary, &self.findings))?;
        write!(f, "safe to stop, one at a time: {}", listed("node", &self.safe_to_stop))
    }
}

#[cfg(test)]
mod tests;
