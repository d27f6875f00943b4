use std::sync::Arc;

use quorate_range_placement::{NodeReport, NodeState, Presence, RangeReport, Release, Span};
use quorate_range_txn::Task;

use super::*;
use crate::founding::tests::waiting;
use crate::founding::{Profile, cluster_of};
use crate::serving_layer::SpanName;

struct OneTable;

impl ServingLayer for OneTable {
    fn run(self: Arc<Self>, _: Node) -> Task<()> {
        unreachable!("no node runs")
    }

    fn name_spans(&self, spans: &[Span]) -> Vec<SpanName> {
        spans.iter().map(|it| SpanName { tables: vec!["t".into()], ..SpanName::raw(it) }).collect()
    }
}

/// Three healthy nodes in three zones.
fn healthy() -> Facts<'static> {
    let nodes = [1, 2, 3].map(|node| Profile { zone: format!("z{node}"), ..waiting(node, &[]) });
    let (roster, numbers) = (cluster_of(7, &nodes), [1, 2, 3].map(NodeNumber));
    let ranges =
        [Arc::clone(&roster.system), roster.first_range().into()].map(|descriptor| RangeReport {
            descriptor,
            term: 1,
            bytes: 1 << 20,
            is_merging: false,
            leader: Some(NodeNumber(1)),
            requests_per_second: 0,
            calm_ms: 0,
            is_divergent: false,
            usage: quorate_range_placement::RangeUsage::default(),
        });
    let nodes = numbers.map(|node| (node, Presence::Answers(NodeReport::default()))).into();
    let (policy, gaps, steps) = Default::default();
    let survey = Survey {
        roster,
        policy,
        nodes,
        ranges: ranges.into(),
        gaps,
        steps,
        range_bytes_max: 64 << 20,
    };
    let visits = numbers.map(|node| (node, Ok(Visit::default()))).into();
    Facts {
        survey,
        visits,
        unsupported: BTreeSet::new(),
        uncalled: Vec::new(),
        unix_ms: 1_000_000,
        serving_layer: &OneTable,
    }
}

impl Facts<'_> {
    fn second(&mut self) -> &mut NodeReport {
        match self.survey.nodes.get_mut(&NodeNumber(2)) {
            Some(Presence::Answers(report)) => report,
            _ => unreachable!("it answers"),
        }
    }

    fn visit(&mut self) -> &mut Visit {
        self.visits.get_mut(&NodeNumber(2)).unwrap().as_mut().unwrap()
    }

    /// Their replicas of range 2 have lost rows.
    fn fence(&mut self, nodes: &[u32]) {
        for node in nodes.iter().copied().map(NodeNumber) {
            let report = NodeReport { is_catching_up: true, ..NodeReport::default() };
            self.survey.nodes.insert(node, Presence::Answers(report));
            self.visits
                .insert(node, Ok(Visit { fenced: vec![RangeId::FIRST], ..Visit::default() }));
        }
    }

    fn silence(&mut self, nodes: &[u32]) {
        self.survey
            .nodes
            .extend(nodes.iter().map(|&node| (NodeNumber(node), Presence::Silent(900))));
    }
}

#[track_caller]
fn finds(expected: &str, change: fn(&mut Facts<'_>)) {
    let mut facts = healthy();
    change(&mut facts);
    let text = examine(&facts, &[NodeNumber(1)]).to_string();
    assert!(text.contains(expected), "{text}");
}

#[test]
fn no_recovery_is_advised_beside_an_older_release() {
    for older in [&[2, 3][..], &[2]] {
        let mut facts = healthy();
        facts.silence(&[2, 3]);
        facts.survey.gaps.push(Span::all());
        facts.unsupported.extend(older.iter().copied().map(NodeNumber));
        let text = examine(&facts, &[]).to_string();
        assert!(text.contains("restart this node with its old program"), "{text}");
        assert!(
            !text.replace("do not run `quorate sql recover`", "").contains("recover"),
            "{text}"
        );
    }
}

#[test]
fn problems_of_ranges_name_their_tables() {
    finds(
        "2 ranges, 2.0 MiB: no problems found\nsafe to stop, one at a time: nodes 1, 2, 3",
        |_| {},
    );
    finds(
        "FAILURE: no quorum for ranges 1, 2 (the system range, t): cannot reach nodes 2, 3",
        |it| it.silence(&[2, 3]),
    );
    finds("WARNING: too few copies of ranges 1, 2", |it| {
        let roster = Arc::make_mut(&mut it.survey.roster);
        roster.nodes.push(NodeRecord { number: NodeNumber(4), ..roster.nodes[1].clone() });
        (roster.nodes[1].state, roster.last_node) = (NodeState::Lost, NodeNumber(4));
        it.survey.nodes.insert(NodeNumber(4), Presence::Answers(NodeReport::default()));
        it.silence(&[2]);
    });
    finds("WARNING: no leader for range 2 (t)", |it| it.survey.ranges[1].leader = None);
    finds("range 2 (t) differ", |it| it.survey.ranges[1].is_divergent = true);
    finds("cannot follow the rule of range", |it| {
        Arc::make_mut(&mut it.survey.policy).default.replicas = 5;
    });
    finds("the loss of zone z1 would stop ranges 1, 2", |it| {
        Arc::make_mut(&mut it.survey.roster).nodes[1].zone = "z1".into();
    });
    finds("a replica of some keys of t", |it| {
        it.silence(&[2]);
        it.survey.gaps.push(Span::all());
    });
    finds("older than that range", |it| it.survey.gaps.push(Span::all()));
}

#[test]
fn a_stop_is_unsafe_while_another_node_is_away_or_behind() {
    finds("one at a time: no node", |it| it.silence(&[2]));
    finds("one at a time: node 2", |it| it.visit().report.is_damaged = true);
    finds("one at a time: node 2", |it| it.second().is_draining = true);
    finds("FAILURE: a stop of node 1 would stop", |it| it.second().is_catching_up = true);
}

#[test]
fn healthy_nodes_that_cannot_stop_together_can_stop_in_turn() {
    let text = examine(&healthy(), &[2, 3].map(NodeNumber)).to_string();
    assert!(text.contains("(the system range, t)\n    stop them one at a time"), "{text}");
    finds("\n    wait until the other nodes are ready", |it| it.second().is_catching_up = true);
}

#[test]
fn a_stopped_node_is_one_problem() {
    let mut facts = healthy();
    facts.silence(&[2]);
    let text = examine(&facts, &[]).to_string();
    assert!(text.contains("1 problem\nFAILURE: node 2"), "{text}");
    assert!(text.contains("too few copies of ranges 1, 2 (the system range, t)\n"), "{text}");
}

#[test]
fn a_range_without_an_intact_copy_is_one_problem() {
    let mut facts = healthy();
    facts.fence(&[1, 2, 3]);
    facts.survey.ranges[1].leader = None;
    let text = examine(&facts, &[]).to_string();
    assert!(text.contains("1 problem\nFAILURE: no intact copy of range 2 (t) is left"), "{text}");
}

#[test]
fn a_silent_node_may_have_the_intact_copy() {
    let mut facts = healthy();
    facts.fence(&[1, 2]);
    facts.silence(&[3]);
    let text = examine(&facts, &[]).to_string();
    assert!(text.contains("node 2 (n:2) has a damaged copy of range 2 (t)"), "{text}");
    assert!(!text.contains("no intact copy") && !text.contains("catching up"), "{text}");
}

#[test]
fn problems_of_nodes_name_the_node() {
    finds("FAILURE: node 2 (n:2) does not answer", |it| it.silence(&[2]));
    finds("WARNING: node 2 (n:2) does not answer", |it| {
        it.silence(&[2]);
        it.survey.ranges.clear();
    });
    finds("node 2 (n:2) runs a release before 0.5.0\n    go through each release", |it| {
        it.silence(&[2]);
        it.unsupported.insert(NodeNumber(2));
    });
    finds("FAILURE: the disk of node 2 (n:2) is full", |it| it.second().is_disk_full = true);
    finds("it has room for 9.0 MiB", |it| it.second().room_bytes = Some(9 << 20));
    finds("on nodes 1, 3; 9.0 on node 2", |it| it.second().release.version = "9.0".into());
    finds("is not finished\n    upgrade node 1 (n:1) to 0.5.0; upgrade node 3 (n:3) to", |facts| {
        facts.second().release = Release::current();
    });
    finds("is not finished, and node 2 can no longer go back", |facts| {
        let current = Release::current();
        facts.second().release = Release { required: current.known, ..current };
    });
    finds("node 3 is 4 s ahead of node 2", |it| it.visit().ahead_ms = -4000);
    finds("reaches node 3 only through", |it| it.visit().report.relayed = vec![NodeNumber(3)]);
    finds("(f) has expired", |it| it.visit().report.certificates = [("f".into(), 999)].into());
    finds("expires in 1 day", |it| it.visit().report.certificates = [("f".into(), 90_000)].into());
}

#[test]
fn one_wrong_clock_is_one_problem() {
    finds("1 problem\nWARNING: node 2 (n:2) has a clock that is 60 s ahead", |facts| {
        let own = Finding::warning(Agreement::Without(60).to_string(), CLOCKS_REMEDY);
        *facts.visit() = Visit { ahead_ms: 60_000, findings: vec![own], ..Visit::default() };
    });
}
