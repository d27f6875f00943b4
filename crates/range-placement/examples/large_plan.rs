//! Times the planner on 200 nodes in four zones, with a million ranges.
//!
//! `cargo run --release -p quorate-range-placement -F benchmarks --example large_plan [RANGES]`

use std::num::ParseIntError;
use std::sync::Arc;
use std::time::Instant;

use quorate_range_placement::{
    NodeNumber, NodeRecord, NodeReport, NodeState, Presence, RangeId, RangeReport, ReplicaId,
    Roster, Survey, planner,
};

const NODES: u32 = 200;
const ZONES: u32 = 4;

fn main() -> Result<(), ParseIntError> {
    let ranges = std::env::args().nth(1).map_or(Ok(1_000_000), |count| count.parse())?;
    let balanced = survey(ranges, NODES);
    let changed = |name, change: fn(&mut Survey)| {
        let mut survey = balanced.clone();
        change(&mut survey);
        time(name, &survey);
    };
    time("balanced", &balanced);
    time("20 empty nodes", &survey(ranges, NODES - 20));
    changed("a dead node", |survey| kill(survey, |node| node.0 == 7));
    changed("a dead zone", |survey| kill(survey, |node| node.0 % ZONES == 0));
    changed("all ranges empty", |survey| survey.ranges.iter_mut().for_each(|it| it.bytes = 0));
    changed("an impossible rule", |survey| {
        Arc::make_mut(&mut survey.policy).default.zones = vec!["nowhere".to_owned()];
    });
    Ok(())
}

fn time(name: &str, survey: &Survey) {
    #[expect(clippy::disallowed_methods, reason = "measures real time")]
    let started = Instant::now();
    let plan = planner::plan(survey);
    let (steps, obstacles) = (plan.steps.len(), plan.obstacles.len());
    let ms = started.elapsed().as_millis();
    println!("{name:20}{ms:6} ms{steps:6} steps{obstacles:8} obstacles");
}

fn kill(survey: &mut Survey, is_dead: fn(NodeNumber) -> bool) {
    for (_, presence) in survey.nodes.iter_mut().filter(|(node, _)| is_dead(**node)) {
        *presence = Presence::Silent(u64::MAX);
    }
    for range in &mut survey.ranges {
        range.leader = range.descriptor.voters().find(|&node| !is_dead(node));
    }
}

/// Ranges of 32 to 62 MiB, spread evenly over the first `used_nodes`.
fn survey(count: u32, used_nodes: u32) -> Survey {
    let record = |number| NodeRecord {
        number: NodeNumber(number),
        incarnation: number.into(),
        address: format!("node-{number}:1"),
        zone: format!("zone-{}", number % ZONES),
        state: NodeState::Active,
    };
    let roster = Roster::of_founders(1, (1..=NODES).map(record).collect());
    let (mut descriptors, mut rest) = (vec![Arc::clone(&roster.system)], roster.first_range());
    for number in 1..=count {
        let nodes = (number..number + 3).map(|it| NodeNumber(1 + it % used_nodes));
        rest.replicas = nodes.map(|node| ReplicaId { node, added: 0 }).collect();
        let (key, id) = (number.to_be_bytes().to_vec(), RangeId(rest.id.0 + 1));
        let right = if number < count { rest.split_off(key.into(), id) } else { None };
        descriptors.push(Arc::new(rest.clone()));
        rest = right.unwrap_or(rest);
    }
    let ranges = descriptors.into_iter().map(|descriptor| RangeReport {
        term: 1,
        bytes: (32 + descriptor.id.0 % 31) << 20,
        is_merging: false,
        leader: Some(descriptor.replicas[0].node),
        requests_per_second: 0,
        calm_ms: u64::MAX,
        is_divergent: false,
        usage: quorate_range_placement::RangeUsage::default(),
        descriptor,
    });
    let answers = |node: &NodeRecord| (node.number, Presence::Answers(NodeReport::default()));
    Survey {
        policy: Arc::default(),
        nodes: roster.nodes.iter().map(answers).collect(),
        ranges: ranges.collect(),
        gaps: Vec::new(),
        steps: Vec::new(),
        range_bytes_max: 64 << 20,
        roster: roster.into(),
    }
}
