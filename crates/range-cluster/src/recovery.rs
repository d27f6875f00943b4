//! Drives a forced recovery from one node. `quorate_range_placement::recovery` has the steps.
//!
//! The system range comes first, and excludes the lost nodes. No other range is forced before every
//! survivor has stopped talking to them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use quorate_range_host::{Command, Request};
use quorate_range_placement::recovery::{Assessment, Condition, Inventory, Loss, Remedy, assess};
use quorate_range_placement::system::{self, NodeRefusal, Recovery};
use quorate_range_placement::{
    Descriptor, FormatLevel, NodeNumber, RangeId, ReplicaId, Roster, Span, Timestamp,
};
use serde::{Deserialize, Serialize};

use crate::inspection::inspection_of;
use crate::knowledge::SharedKnowledge;
use crate::loans::{add_undone_keys, close_loans, combine_copies};
use crate::node::AdminError;
use crate::orders::Order;
use crate::questions::{AskNode, Question, Reply};
use crate::shared::Shared;
use crate::survey::{PAGE_MS_MAX, PAGE_REPLICAS_MAX, release_of};
use crate::unresolved::add_unresolved_keys;

/// Milliseconds between two rounds.
const ROUND_MS: u64 = 200;
/// Rounds without fewer losses after which the recovery gives up. Those of a repair do not count.
const ROUNDS_MAX: u32 = 150;
/// The same with those rounds, which make about 25 minutes. A transfer may fail again and again.
const REPAIR_ROUNDS_MAX: u32 = 7500;
/// Remedies in one round.
const REMEDIES_MAX: usize = 512;
/// By how much the lost nodes may have raised a version or ID beyond all that survivors know. Terms get
/// the same margin, although the campaigns of a data range can skip more.
const COUNT_MARGIN: u64 = 10_000;

/// A page of a node's inventory, with all else that the system range may have lost.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Holdings {
    pub(crate) inventory: Inventory,
    next: Option<RangeId>,
    pub(crate) roster: Arc<Roster>,
    /// The peers that answer.
    peers: Vec<NodeNumber>,
    /// The latest that its clock or its data shows.
    timestamp: Timestamp,
}

/// A remedy for one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Treatment {
    Force { range: RangeId, version: u64, recovery: Recovery },
    Resume { range: Arc<Descriptor>, end: Bytes, generation: u64 },
    Create { descriptor: Descriptor, recovery: Recovery },
    Forget { range: RangeId, recovery: Recovery },
    ForceAndRepair { range: RangeId, version: u64, recovery: Recovery, learners: Vec<NodeNumber> },
}

/// What all survivors have.
struct Findings {
    inventories: BTreeMap<NodeNumber, Inventory>,
    recovery: Recovery,
    /// Whether all of them have excluded the lost nodes.
    has_excluded_lost: bool,
    /// Above every term, generation and configuration.
    version: u64,
}

impl Findings {
    fn assess(&self) -> Result<Assessment, AdminError> {
        let assessment = assess(&self.inventories);
        assessment.conflict.map_or(Ok(assessment), |conflict| Err(conflict.into()))
    }

    /// The nodes with a damaged copy of this range, with the latest log first.
    fn damaged_copies(&self, range: RangeId) -> Vec<NodeNumber> {
        let all = self.inventories.values().filter(|it| it.damaged.contains_key(&range));
        let mut copies = Vec::from_iter(all.flat_map(|it| &it.replicas));
        copies.retain(|it| it.descriptor.id == range);
        copies.sort_by_key(|it| Reverse((it.last_term, it.last_index)));
        copies.iter().map(|it| it.node).collect()
    }

    /// Rises while an intact learner catches up, which it must before it can repair a range.
    fn applied_by_learners(&self, losses: &[Loss]) -> u64 {
        let repaired =
            losses.iter().filter(|loss| matches!(loss.condition, Condition::Repaired(_)));
        let ranges = BTreeSet::from_iter(repaired.filter_map(|loss| loss.range));
        let replicas = self.inventories.values().flat_map(|inventory| &inventory.replicas);
        let learners = replicas.filter(|replica| ranges.contains(&replica.descriptor.id));
        learners.map(|replica| replica.applied).sum()
    }
}

/// Decides when a recovery gives up.
#[derive(Default)]
struct Patience {
    fewest_losses: Option<usize>,
    applied: u64,
    rounds: u32,
    idle_rounds: u32,
}

impl Patience {
    fn count_round(&mut self, findings: &Findings, losses: &[Loss]) -> Result<(), AdminError> {
        let (applied, losses) = (findings.applied_by_learners(losses), losses.len());
        if self.fewest_losses.is_none_or(|fewest| losses < fewest) {
            *self = Self { fewest_losses: Some(losses), ..Self::default() };
        }
        let is_repairing = std::mem::replace(&mut self.applied, applied) < applied
            || findings.inventories.values().any(|inventory| inventory.is_repairing);
        self.rounds += 1;
        self.idle_rounds = if is_repairing { 0 } else { self.idle_rounds + 1 };
        if self.idle_rounds > ROUNDS_MAX || self.rounds > REPAIR_ROUNDS_MAX {
            return Err(AdminError::Unrecovered(losses));
        }
        Ok(())
    }
}

impl Shared {
    pub(crate) async fn recover(
        self: &Arc<Self>,
        lost: &[NodeNumber],
    ) -> Result<Vec<Loss>, AdminError> {
        let (mut losses, mut proposed, mut patience) = (Vec::new(), None, Patience::default());
        loop {
            let findings = examine(&self.knowledge, self, lost).await?;
            let now = findings.assess()?;
            patience.count_round(&findings, &now.losses)?;
            // Nodes answer at different moments, so one round can miss a range that is moving.
            if proposed.replace(now.remedies.clone()).as_ref() == Some(&now.remedies) {
                let is_system_lost = now.remedies.iter().any(Remedy::is_for_system);
                if now.losses.is_empty() && findings.has_excluded_lost {
                    break;
                }
                add_losses(self, &mut losses, now.losses, &findings).await?;
                if !findings.has_excluded_lost {
                    announce_losses(self, &findings).await;
                }
                let has_begun =
                    is_recovering(&self.knowledge) && excludes_all(&self.knowledge.roster(), lost);
                if !is_system_lost && !has_begun {
                    // The next round repeats it, if the system range is still electing its leader.
                    let _ =
                        self.change_system(system::Command::BeginRecovery(findings.recovery)).await;
                } else if is_system_lost || findings.has_excluded_lost {
                    let remedies = now.remedies.into_iter().take(REMEDIES_MAX);
                    join_all(remedies.map(|remedy| self.apply(remedy, &findings))).await;
                    proposed = None;
                }
            }
            self.runtime.sleep(ROUND_MS).await;
        }
        if is_recovering(&self.knowledge) {
            self.change_system(system::Command::EndRecovery).await?;
        }
        Ok(losses)
    }

    pub(crate) async fn holdings(&self, from: RangeId) -> Option<Holdings> {
        let mut inventory = self.orders.request(Request::Inventory).await.ok()?;
        inventory.replicas.retain(|it| it.descriptor.id >= from);
        let next = inventory.replicas.get(PAGE_REPLICAS_MAX).map(|it| it.descriptor.id);
        inventory.replicas.truncate(PAGE_REPLICAS_MAX);
        inventory.removed.retain(|&range, _| range >= from && next.is_none_or(|next| range < next));
        let stored = self.states.all().into_iter().map(|it| it.state.recent_timestamp());
        let clock = Timestamp::of_unix_ms(self.clock.unix_ms());
        let timestamp = stored.chain(self.timestamps.latest()).fold(clock, Ord::max);
        let known = self.knowledge.read();
        let peers = known.nodes.keys().copied().filter(|&node| known.reaches(node)).collect();
        Some(Holdings { inventory, next, roster: Arc::clone(&known.roster), peers, timestamp })
    }

    /// The next round shows whether it has worked.
    async fn apply(self: &Arc<Self>, remedy: Remedy, findings: &Findings) -> Option<()> {
        let (version, mut recovery) = (findings.version, findings.recovery.clone());
        if let Remedy::Force { range, node, .. } | Remedy::Forget { range, node } = remedy
            && range != RangeId::SYSTEM
            && findings.inventories[&node].damaged.contains_key(&range)
        {
            // The replica may refuse all earlier transactions, and a survivor's clock can be ahead.
            let now = self.timestamp().await.ok()?;
            recovery.limit = Timestamp::of_unix_ms(now.unix_ms() + Recovery::CLOCK_MARGIN_MS);
        }
        // Always the same node, so that a repeated attempt cannot create a second range.
        let creator = ReplicaId {
            node: *findings.inventories.keys().next()?,
            added: version.try_into().ok()?,
        };
        let empty = |id, span, generation| Descriptor {
            id,
            span,
            generation,
            configuration: version,
            replicas: vec![creator],
            learners: Vec::new(),
        };
        let (nodes, treatment) = match remedy {
            Remedy::Force { range, node, learners } if learners.is_empty() => {
                (vec![node], Treatment::Force { range, version, recovery })
            }
            Remedy::Force { range, node, learners } => {
                (vec![node], Treatment::ForceAndRepair { range, version, recovery, learners })
            }
            Remedy::Forget { range, node } => {
                let mut others = findings.damaged_copies(range);
                others.retain(|&other| other != node);
                close_loans(self, range, &others).await.then_some(())?;
                (vec![node], Treatment::Forget { range, recovery })
            }
            Remedy::Resume { range, end } => {
                (range.voters().collect(), Treatment::Resume { range, end, generation: version })
            }
            Remedy::Create(span) => {
                let descriptor = empty(self.name_range().await?, span, version);
                (vec![creator.node], Treatment::Create { descriptor, recovery })
            }
            Remedy::CreateSystem => {
                let descriptor = empty(RangeId::SYSTEM, Span::default(), 0);
                (vec![creator.node], Treatment::Create { descriptor, recovery })
            }
        };
        for node in nodes {
            self.ask(node, Question::Treat(treatment.clone().into()), PAGE_MS_MAX).await;
        }
        Some(())
    }

    pub(crate) async fn treat(self: &Arc<Self>, treatment: Treatment) -> Option<()> {
        self.orders.push(Order::Host(match treatment {
            Treatment::Force { range, version, recovery } => {
                self.knowledge
                    .write()
                    .doubt
                    .iter_mut()
                    .for_each(|doubt| doubt.lost.extend(&recovery.lost));
                Request::Force { range, version, recovery, learners: Vec::new() }
            }
            Treatment::ForceAndRepair { range, version, recovery, learners } => {
                Request::Force { range, version, recovery, learners }
            }
            Treatment::Forget { range, recovery } => Request::Forget { range, recovery },
            Treatment::Create { descriptor, recovery } => Request::Create { descriptor, recovery },
            Treatment::Resume { range, end, generation } => {
                let led = self
                    .knowledge
                    .raft_leadership(range.id)
                    .filter(|led| led.descriptor == range)?;
                let spare = self.name_range().await?;
                return self
                    .orders
                    .propose(&led, Command::Resume { end, spare, generation })
                    .await
                    .map(drop);
            }
        }));
        Some(())
    }
}

pub(crate) async fn verify_survivors(
    knowledge: &SharedKnowledge,
    client: &impl AskNode,
    lost: &[NodeNumber],
) -> Result<usize, AdminError> {
    let findings = examine(knowledge, client, lost).await?;
    let Assessment { losses, conflict, .. } = assess(&findings.inventories);
    let endangered = BTreeSet::from_iter(losses.iter().filter_map(|loss| loss.range));
    let inspections = findings.inventories.iter().map(|(&node, inventory)| {
        let ranges = inventory.replicas.iter().map(|replica| replica.descriptor.id);
        inspection_of(client, node, ranges.filter(|range| endangered.contains(range)).collect())
    });
    let unread = try_join_all(inspections).await?.iter().map(|found| found.unread).sum();
    if unread > 0 {
        return Ok(unread);
    }
    let incomplete = losses.iter().filter(|it| matches!(it.condition, Condition::Incomplete(_)));
    let ranges = incomplete.filter_map(|loss| loss.range).chain(conflict.map(|it| it.range));
    let mut changed = 0;
    for range in Vec::from_iter(ranges) {
        changed +=
            usize::from(combine_copies(client, range, &findings.damaged_copies(range)).await?);
    }
    Ok(changed)
}

pub(crate) async fn plan_recovery(
    knowledge: &SharedKnowledge,
    client: &impl AskNode,
    lost: &[NodeNumber],
) -> Result<Vec<Loss>, AdminError> {
    let (findings, mut losses) = (examine(knowledge, client, lost).await?, Vec::new());
    add_losses(client, &mut losses, findings.assess()?.losses, &findings).await?;
    Ok(losses)
}

/// A forced range may split, and so reveal further losses.
async fn add_losses(
    client: &impl AskNode,
    known: &mut Vec<Loss>,
    found: Vec<Loss>,
    findings: &Findings,
) -> Result<(), AdminError> {
    let mut new = Vec::new();
    for mut loss in found {
        // The survivor's log can grow until it forgets its keys.
        let has_undone_keys = add_undone_keys(client, &mut loss).await?;
        let place = (&loss.span.start, loss.range);
        match known.binary_search_by(|other| (&other.span.start, other.range).cmp(&place)) {
            Ok(at) if has_undone_keys => known[at].outdated = loss.outdated,
            Ok(_) => {}
            Err(_) => new.push(loss),
        }
    }
    add_unresolved_keys(client, &mut new, findings.inventories.keys().copied()).await?;
    known.append(&mut new);
    known.sort_by_key(|loss| (loss.span.start.clone(), loss.range));
    Ok(())
}

/// A doubtful survivor waits for the lost nodes, and other doubtful ones wait for it. No release
/// forces a range to version 0.
async fn announce_losses(client: &impl AskNode, findings: &Findings) {
    let recovery = findings.recovery.clone();
    let notice = Treatment::Force { range: RangeId::SYSTEM, version: 0, recovery };
    for &node in findings.inventories.keys() {
        client.ask(node, Question::Treat(notice.clone().into()), PAGE_MS_MAX).await;
    }
}

fn is_recovering(knowledge: &SharedKnowledge) -> bool {
    let roster = knowledge.roster();
    roster.recovered < roster.version.recoveries
}

async fn examine(
    knowledge: &SharedKnowledge,
    client: &impl AskNode,
    lost: &[NodeNumber],
) -> Result<Findings, AdminError> {
    let roster = knowledge.roster();
    if let Some(&node) = lost.iter().find(|node| !(1..=roster.last_node.0).contains(&node.0)) {
        return Err(NodeRefusal::Unknown(node).into());
    }
    if lost.contains(&knowledge.own_node()) {
        return Err(AdminError::NotLost(knowledge.own_node()));
    }
    let nodes =
        Vec::from_iter(roster.members().map(|it| it.number).filter(|it| !lost.contains(it)));
    let all = try_join_all(nodes.iter().map(|&node| holdings_with_damage(client, node))).await?;
    all.iter().for_each(|it| knowledge.learn_roster(&it.roster));
    if let Some(&node) = all.iter().flat_map(|it| &it.peers).find(|it| lost.contains(it)) {
        return Err(AdminError::NotLost(node));
    }
    let mut roster = Roster::clone(&knowledge.roster());
    if let Some(new) =
        roster.members().find(|it| !nodes.contains(&it.number) && !lost.contains(&it.number))
    {
        return Err(AdminError::Silent(new.number));
    }
    if roster.level < knowledge.required_level() {
        roster.level = level_of_survivors(knowledge, client, &nodes).await?.max(roster.level);
    }
    let (mut version, mut last_range) = (roster.system.configuration, 0);
    for it in all.iter().flat_map(|it| &it.inventory.replicas) {
        version = version.max(it.last_term).max(it.configuration).max(it.descriptor.generation);
        last_range = last_range.max(it.descriptor.id.0);
        roster.last_node = it.descriptor.nodes().fold(roster.last_node, Ord::max);
    }
    for (range, replica) in all.iter().flat_map(|it| &it.inventory.removed) {
        (version, last_range) = (version.max(replica.added.into()), last_range.max(range.0));
    }
    let latest = all.iter().map(|it| it.timestamp).max().unwrap_or_default();
    Ok(Findings {
        recovery: Recovery {
            roster: roster.into(),
            lost: lost.to_vec(),
            limit: Timestamp::of_unix_ms(latest.unix_ms() + Recovery::CLOCK_MARGIN_MS),
            last_range: RangeId(last_range + COUNT_MARGIN),
        },
        has_excluded_lost: all.iter().all(|it| excludes_all(&it.roster, lost)),
        version: version + COUNT_MARGIN,
        inventories: nodes.into_iter().zip(all.into_iter().map(|it| it.inventory)).collect(),
    })
}

/// The lost nodes may have raised the cluster to this level, and written in its formats.
async fn level_of_survivors(
    knowledge: &SharedKnowledge,
    client: &impl AskNode,
    nodes: &[NodeNumber],
) -> Result<FormatLevel, AdminError> {
    let mut level = knowledge.required_level();
    for &node in nodes {
        level = level.min(release_of(client, node).await.ok_or(AdminError::Silent(node))?.required);
    }
    Ok(level)
}

async fn holdings_with_damage(
    client: &impl AskNode,
    node: NodeNumber,
) -> Result<Holdings, AdminError> {
    let mut holdings = all_holdings(client, node).await?;
    let found = inspection_of(client, node, Vec::new()).await?;
    holdings.inventory.damaged = found.damaged;
    holdings.inventory.is_repairing = found.is_repairing;
    Ok(holdings)
}

pub(crate) async fn all_holdings(
    client: &impl AskNode,
    node: NodeNumber,
) -> Result<Holdings, AdminError> {
    let (mut inventory, mut from) = (Inventory::default(), RangeId::SYSTEM);
    loop {
        let Some(Reply::Holdings(mut page)) =
            client.ask(node, Question::Holdings(from), PAGE_MS_MAX).await
        else {
            return Err(AdminError::Silent(node));
        };
        inventory.replicas.append(&mut page.inventory.replicas);
        inventory.removed.append(&mut page.inventory.removed);
        let Some(next) = page.next else { return Ok(Holdings { inventory, ..*page }) };
        from = next;
    }
}

fn excludes_all(roster: &Roster, lost: &[NodeNumber]) -> bool {
    lost.iter().all(|&node| roster.excludes(node))
}
