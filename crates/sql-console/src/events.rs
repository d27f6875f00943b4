//! Finds events by comparing what a node knows at two moments, and merges the lists of all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_range_placement::{Descriptor, NodeNumber, NodeState, RangeId};
use quorate_sql_schema::{Catalog, Relation};
use quorate_sql_store::{ClusterEvent, Recorded, Store};
use quorate_sql_types::Oid;
use serde_json::{Value, json};

/// Of one topic in one comparison, so that a large migration does not displace all other events.
const BURST_MAX: usize = 20;
const SHOWN_MAX: usize = 500;
/// Equal events of different nodes within these milliseconds are one.
const SAME_MS: u64 = 15_000;

/// What a node knows without asking another.
pub(crate) struct Scene {
    nodes: BTreeMap<NodeNumber, Condition>,
    /// Those of its own replicas.
    ranges: BTreeMap<RangeId, Arc<Descriptor>>,
    has_quorums: bool,
    catalog: Arc<Catalog>,
}

#[derive(Clone, Copy, PartialEq)]
enum Condition {
    Fine(&'static str),
    Trouble(&'static str),
}

pub(crate) fn news(topic: &str, text: String) -> ClusterEvent {
    ClusterEvent { topic: topic.into(), text, is_trouble: false }
}

pub(crate) fn trouble(topic: &str, text: String) -> ClusterEvent {
    ClusterEvent { is_trouble: true, ..news(topic, text) }
}

impl Scene {
    pub(crate) fn of(store: &Store) -> Self {
        let (status, roster) = (store.node().status(), store.node().roster());
        let nodes = roster.nodes.iter().map(|record| {
            let peer = status.nodes.get(&record.number).filter(|peer| peer.boot.is_some());
            let condition = match (record.state, peer) {
                (NodeState::Lost, _) => Condition::Trouble("is lost"),
                (_, None) => Condition::Trouble("does not answer"),
                (NodeState::Decommissioning, _) => Condition::Fine("is being decommissioned"),
                (_, Some(peer)) if peer.is_disk_full => Condition::Trouble("has a full disk"),
                (_, Some(peer)) if peer.is_draining => {
                    Condition::Trouble("is sick or about to stop")
                }
                _ => Condition::Fine("is live"),
            };
            (record.number, condition)
        });
        let ranges = status
            .replicas
            .iter()
            .map(|replica| (replica.descriptor.id, Arc::clone(&replica.descriptor)));
        Self {
            nodes: nodes.collect(),
            ranges: ranges.collect(),
            has_quorums: status.without_quorum.is_empty(),
            catalog: store.catalog(),
        }
    }

    pub(crate) fn since(&self, earlier: &Self) -> Vec<ClusterEvent> {
        let mut events = Vec::from_iter(changes(&earlier.nodes, &self.nodes).map(|change| {
            let text = |what: &str| format!("Node {} {what}", change.key);
            match (change.old, change.new) {
                (None, _) => news("node", text("joined")),
                (_, None) => news("node", text("left the cluster")),
                (_, Some(Condition::Fine(what))) => news("node", text(what)),
                (_, Some(Condition::Trouble(what))) => trouble("node", text(what)),
            }
        }));
        events.extend(match (earlier.has_quorums, self.has_quorums) {
            (true, false) => Some(trouble("range", "Ranges lost their quorum".into())),
            (false, true) => Some(news("range", "Ranges have their quorum again".into())),
            _ => None,
        });
        let ranges =
            changes(&earlier.ranges, &self.ranges).filter_map(|change| change.old.zip(change.new));
        events.extend(limited("range", ranges.flat_map(|(old, new)| range_changes(old, new))));
        let (old, new) = (&earlier.catalog, &self.catalog);
        if old.is_loaded() && new.is_loaded() && old.version() != new.version() {
            events.extend(limited("schema", schema_changes(old, new)));
            // Not every monitor may read every value.
            let settings = changes(&old.settings().0, &new.settings().0);
            events.extend(limited(
                "setting",
                settings.map(|change| format!("Changed {}", change.key)),
            ));
        }
        events
    }
}

struct Change<'a, K, V> {
    key: &'a K,
    old: Option<&'a V>,
    new: Option<&'a V>,
}

fn changes<'a, K: Ord, V: PartialEq>(
    old: &'a BTreeMap<K, V>,
    new: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = Change<'a, K, V>> {
    let keys = BTreeSet::from_iter(old.keys().chain(new.keys())).into_iter();
    keys.map(|key| Change { key, old: old.get(key), new: new.get(key) })
        .filter(|change| change.old != change.new)
}

fn limited(topic: &str, texts: impl IntoIterator<Item = String>) -> Vec<ClusterEvent> {
    let mut texts = Vec::from_iter(texts);
    if texts.len() > BURST_MAX {
        let more = texts.split_off(BURST_MAX - 1).len();
        texts.push(format!("{more} further changes"));
    }
    texts.into_iter().map(|text| news(topic, text)).collect()
}

fn range_changes(old: &Descriptor, new: &Descriptor) -> Vec<String> {
    let (mut texts, id) = (Vec::new(), new.id.0);
    if new.span.end != old.span.end {
        let what = if new.span.end < old.span.end { "split" } else { "absorbed its neighbour" };
        texts.push(format!("Range r{id} {what}"));
    }
    let [from, to] = [old, new].map(|range| BTreeSet::from_iter(range.voters()));
    texts.extend(
        to.difference(&from).map(|node| format!("Range r{id} got a replica on node {node}")),
    );
    texts.extend(from.difference(&to).map(|node| format!("Range r{id} left node {node}")));
    texts
}

fn schema_changes(old: &Catalog, new: &Catalog) -> Vec<String> {
    let relations = new.relations_changed_since(old);
    let (old, new) = (objects(old, &relations), objects(new, &relations));
    let texts = changes(&old, &new).filter_map(|change| match (change.old, change.new) {
        (Some(old), Some(new)) => Some(format!("Renamed {old} to {new}")),
        (Some(old), None) => Some(format!("Dropped {old}")),
        (None, new) => Some(format!("Created {}", new?)),
    });
    texts.collect()
}

/// Names these relations, and all databases and roles, such as "table orders".
fn objects(catalog: &Catalog, relations: &BTreeSet<Oid>) -> BTreeMap<Oid, String> {
    let present = relations.iter().filter_map(|oid| catalog.relation(*oid));
    let lasting = present.filter(|relation| !catalog.is_temporary(relation.schema()));
    let relations = lasting.filter_map(|relation| {
        let noun = match relation {
            Relation::Table(_) => "table",
            Relation::Index(table, at) if table.indexes[*at].storage != table.storage => "index",
            Relation::View(_) => "view",
            _ => return None,
        };
        Some((relation.oid(), format!("{noun} {}", relation.name())))
    });
    let databases =
        catalog.databases().map(|database| (database.oid, format!("database {}", database.name)));
    let roles = catalog.roles().map(|role| (role.oid, format!("role {}", role.name)));
    relations.chain(databases).chain(roles).collect()
}

/// Takes the oldest first, and returns the newest first, each with the nodes that have seen it.
pub(crate) fn merged(recorded: &[Recorded<ClusterEvent>]) -> Value {
    let mut events = Vec::<(&Recorded<ClusterEvent>, BTreeSet<NodeNumber>)>::new();
    let mut latest = BTreeMap::<&ClusterEvent, usize>::new();
    for seen in recorded {
        let is_known = latest.get(&seen.value).is_some_and(|at| {
            let (first, nodes) = &mut events[*at];
            seen.unix_ms <= first.unix_ms + SAME_MS && nodes.insert(seen.node)
        });
        if !is_known {
            latest.insert(&seen.value, events.len());
            events.push((seen, BTreeSet::from([seen.node])));
        }
    }
    let newest = events.iter().rev().take(SHOWN_MAX);
    newest
        .map(|(seen, nodes)| json!({ "at_ms": seen.unix_ms, "event": seen.value, "nodes": nodes }))
        .collect()
}
