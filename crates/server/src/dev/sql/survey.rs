//! Asks the database for its nodes and ranges, and derives events from the changes.
//!
//! It reads `quorate.ranges` and `quorate.nodes` about once a second, but only while a page is
//! open, so an event from a gap says so. Without a quorum, the page shows the error and the last
//! known ranges.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::Serialize;
use tokio::time::{sleep, timeout};

use super::ports::address;
use super::{Database, Model, Node, Session};

const INTERVAL: Duration = Duration::from_millis(700);
/// Longer than a node takes to report a missing quorum.
const PATIENCE: Duration = Duration::from_secs(8);
/// Surveys run only while a page watches. After a longer gap, the time of an event is unknown.
const GAP_MAX: Duration = Duration::from_secs(5);
const NODES: &str = "SELECT id, address, state FROM quorate.nodes";
/// Has no keys, because they are values of rows.
const RANGES: &str =
    "SELECT id, table_name, replicas, learners, leader, bytes, health FROM quorate.ranges";

/// The cluster's view of itself. Nodes are given by their position.
#[derive(Default)]
pub(in crate::dev) struct Survey {
    pub(in crate::dev) states: BTreeMap<usize, String>,
    /// In the order of their keys.
    pub(in crate::dev) ranges: Vec<Range>,
    taken: Option<Instant>,
}

#[derive(Serialize)]
pub(in crate::dev) struct Range {
    /// Empty if none of its nodes answers.
    id: String,
    pub(in crate::dev) table: String,
    pub(in crate::dev) replicas: Vec<usize>,
    pub(in crate::dev) learners: Vec<usize>,
    pub(in crate::dev) leader: Option<usize>,
    bytes: u64,
    pub(in crate::dev) health: String,
}

/// Surveys while anything watches. Never returns.
pub(super) async fn keep_current(database: Arc<Database>) {
    loop {
        database
            .until(|model| model.watchers > 0 && model.nodes.iter().any(|node| node.has_joined))
            .await;
        database.survey().await;
        sleep(INTERVAL).await;
    }
}

impl Database {
    /// Renews the model's survey, or notes why that failed.
    pub(in crate::dev) async fn survey(&self) {
        let _turn = self.survey_turn.lock().await;
        let (url, nodes) = self.read(|model| (model.url(), model.nodes.clone()));
        let survey = timeout(PATIENCE, ask(&url, &nodes)).await;
        let survey = survey.unwrap_or_else(|_| Err("no answer in time".to_owned()));
        self.change(|model| model.problem = survey.map(|survey| model.receive(survey)).err());
    }
}

async fn ask(url: &str, nodes: &[Node]) -> Result<Survey, String> {
    let mut session = Session::open(url).await?;
    let (mut survey, mut positions) = (Survey::default(), BTreeMap::new());
    for row in session.run(NODES).await?.rows {
        if let Ok([id, peer, state]) = <[String; 3]>::try_from(row)
            && let Some(position) = nodes.iter().position(|node| address(node.ports.peer) == peer)
        {
            positions.insert(id, position);
            survey.states.insert(position, state);
        }
    }
    let list = |array: &str| {
        Vec::from_iter(array.split(['{', ',', '}']).filter_map(|id| positions.get(id).copied()))
    };
    let rows = session.run(RANGES).await?.rows.into_iter().flat_map(<[String; 7]>::try_from);
    survey.ranges.extend(rows.map(|[id, table, replicas, learners, leader, bytes, health]| {
        Range {
            id,
            table,
            replicas: list(&replicas),
            learners: list(&learners),
            leader: positions.get(&leader).copied(),
            bytes: bytes.parse().unwrap_or(0),
            health,
        }
    }));
    Ok(survey)
}

impl Model {
    fn receive(&mut self, survey: Survey) {
        if !self.survey.ranges.is_empty() {
            let gap = self.survey.taken.map(|taken| taken.elapsed()).filter(|gap| *gap > GAP_MAX);
            let when = gap.map(|gap| format!(", at some time in the last {} s", gap.as_secs()));
            for event in self.changes_to(&survey) {
                self.note(event + when.as_deref().unwrap_or_default());
            }
        }
        self.survey = Survey { taken: Some(Instant::now()), ..survey };
    }

    fn changes_to(&self, new: &Survey) -> Vec<String> {
        let (old, mut events) = (&self.survey, Vec::new());
        for (node, state) in
            new.states.iter().filter(|(node, state)| old.states.get(*node) != Some(*state))
        {
            events.push(format!("the cluster reports {} as {state}", self.nodes[*node].name));
        }
        let only_in = |one: &Range, other: &Range| {
            let nodes = one.replicas.iter().filter(|node| !other.replicas.contains(node));
            Vec::from_iter(nodes.map(|&node| self.nodes[node].name.as_str())).join(" and ")
        };
        let knew_all = old.ranges.iter().all(|range| !range.id.is_empty());
        for range in new.ranges.iter().filter(|range| !range.id.is_empty()) {
            let id = &range.id;
            let Some(before) = old.ranges.iter().find(|known| known.id == *id) else {
                events.extend(knew_all.then(|| format!("a split created range {id}")));
                continue;
            };
            events.push(match (only_in(before, range).as_str(), only_in(range, before).as_str()) {
                ("", "") => continue,
                ("", to) => format!("range {id} added a replica on {to}"),
                (from, "") => format!("range {id} removed its replica from {from}"),
                (from, to) => format!("range {id} moved a replica from {from} to {to}"),
            });
        }
        events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn survey(ranges: usize) -> Survey {
        let ranges = (1..=ranges).map(|id| {
            let (table, replicas, learners, leader, bytes, health) = Default::default();
            Range { id: id.to_string(), table, replicas, learners, leader, bytes, health }
        });
        Survey { ranges: ranges.collect(), ..Survey::default() }
    }

    #[test]
    fn an_event_that_no_page_has_watched_claims_no_time() {
        let mut model = Model::default();
        model.receive(survey(1));
        model.survey.taken = Instant::now().checked_sub(Duration::from_secs(40));
        model.receive(survey(2));
        model.receive(survey(3));
        let notes = serde_json::to_string(&model.notes).unwrap();
        assert!(notes.contains("range 2, at some time in the last 4"), "{notes}");
        assert!(notes.contains("range 3\""), "{notes}");
    }
}
