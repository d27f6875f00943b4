//! Random clusters, under an executor that starts and finishes only some steps between two plans.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_fuzz::Random;
use quorate_range_placement::planner::{Health, health};
use quorate_range_placement::{
    Action, NodeNumber, NodeReport, NodeState, Presence, Rule, RuledSpan, Span, Step,
};

use super::model::{MIB, Model};

const ZONES: [&str; 4] = ["a", "b", "c", "d"];

/// A value within this many percent of `usual`.
fn around(random: &mut Random, usual: u64, percent: u64) -> u64 {
    usual * (100 - percent + random.below_u64(2 * percent + 1)) / 100
}

fn settle(random: &mut Random, model: &mut Model) -> Vec<Step> {
    model.settle_with(|steps| steps.min(1 + random.below(12)))
}

/// `SEEDS=N` runs more of them.
fn seeds(usual: u64) -> impl Iterator<Item = Random> {
    let count = std::env::var("SEEDS").map_or(usual, |count| count.parse().unwrap());
    (0..count).inspect(|seed| println!("seed {seed}")).map(Random::new)
}

fn with_ranges(zones: &[&str], count: u64, mut bytes: impl FnMut() -> u64) -> Model {
    let mut model = Model::new(zones);
    for number in 0..count {
        let at = model.split(format!("{number:02}").into());
        model.survey.ranges[at].bytes = bytes();
    }
    model
}

fn random_rule(random: &mut Random, zones: &[&str]) -> Rule {
    Rule {
        replicas: random.pick(&[1, 2, 3, 3, 3, 4, 5]),
        zones: (0..random.pick(&[0, 0, 1, 3])).map(|_| random.pick(zones).to_owned()).collect(),
        leader_zone: (random.below(3) == 0).then(|| random.pick(zones).to_owned()),
    }
}

fn disturb(model: &mut Model, random: &mut Random, zones: &[&str]) {
    let node = NodeNumber(1 + random.below_u64(model.survey.nodes.len() as u64) as u32);
    match random.below(9) {
        0 => model.set_state(node, NodeState::Decommissioning),
        1 => model.set_presence(node, Presence::Silent(u64::MAX)),
        2 => {
            let report = NodeReport { is_disk_full: random.below(2) == 0, ..NodeReport::default() };
            model.set_presence(node, Presence::Answers(report));
        }
        3 => Arc::make_mut(&mut model.survey.policy).default = random_rule(random, zones),
        4 => {
            let span = Span::new(
                format!("0{}x", random.below_u64(10)),
                format!("1{}", random.below_u64(10)),
            );
            let rule = random_rule(random, zones);
            Arc::make_mut(&mut model.survey.policy).spans = vec![RuledSpan { span, rule }];
        }
        5 => {
            for range in &mut model.survey.ranges {
                range.requests_per_second = random.pick(&[0, 0, 0, 40, 300, 4000]);
                range.calm_ms = if range.requests_per_second < 100 { u64::MAX } else { 0 };
            }
        }
        6 => {
            let at = random.below(model.survey.ranges.len());
            let voters = Vec::from_iter(model.survey.ranges[at].descriptor.voters());
            if !voters.contains(&node) {
                model.place(at, &voters, &[node]);
            }
        }
        _ => model.join(random.pick(zones)),
    }
}

#[test]
fn every_range_ends_healthy_or_has_an_obstacle() {
    for mut random in seeds(150) {
        let zones = &ZONES[..=random.below(4)];
        let founders = Vec::from_iter((0..=random.below_u64(9)).map(|_| random.pick(zones)));
        let (count, mib_max) = (random.below_u64(25), random.pick(&[1, 10, 64]));
        let mut model = with_ranges(&founders, count, || random.below_u64(mib_max * MIB));
        for _ in 0..6 {
            (0..=random.below_u64(3)).for_each(|_| disturb(&mut model, &mut random, zones));
            settle(&mut random, &mut model);
            let (survey, obstacles) = (&model.survey, model.plan().obstacles);
            let mut reports = survey.nodes.keys().filter_map(|&node| survey.report(node));
            let has_full_disk = reports.any(|report| report.is_disk_full);
            for range in &survey.ranges {
                let is_explained = match health(survey, range) {
                    Health::Healthy => range.descriptor.learners.is_empty(),
                    Health::Misplaced if has_full_disk => true,
                    _ => obstacles.iter().any(|it| it.range == range.descriptor.id),
                };
                assert!(is_explained, "{range:?} under {:?} {:?}", survey.policy, survey.roster);
            }
        }
    }
}

#[test]
fn a_gibibyte_ends_within_a_fifth_as_nodes_come_and_go() {
    for mut random in seeds(60) {
        let mut model =
            with_ranges(&[""; 3], 22 + random.below_u64(9), || around(&mut random, 48 * MIB, 33));
        let changes: [fn(&mut Model); 3] = [
            |model| (0..3).for_each(|_| model.join("")),
            |model| model.set_presence(NodeNumber(2), Presence::Silent(u64::MAX)),
            |model| model.set_state(NodeNumber(4), NodeState::Decommissioning),
        ];
        for change in changes {
            change(&mut model);
            assert_no_return(&settle(&mut random, &mut model));
            let bytes = model.shares(|_, range| range.bytes);
            let (least, most) = (bytes.values().min().unwrap(), bytes.values().max().unwrap());
            assert!(most - least <= least / 5, "{bytes:?}");
        }
    }
}

#[test]
fn drifting_sizes_and_noisy_loads_keep_no_range_moving() {
    for mut random in seeds(40) {
        let zones = &ZONES[..=random.below(4)];
        let founders = Vec::from_iter((0..4 + random.below_u64(5)).map(|_| random.pick(zones)));
        let mut model = with_ranges(&founders, random.pick(&[2, 3, 5, 20]), || 0);
        let ranges = 0..model.survey.ranges.len();
        let sizes = Vec::from_iter(ranges.clone().map(|_| around(&mut random, 48 * MIB, 30)));
        let loads = Vec::from_iter(ranges.map(|_| random.pick(&[0, 10, 50, 1000, 1000, 3000])));
        let mut late_steps = Vec::new();
        for round in 0..100 {
            for (at, range) in model.survey.ranges.iter_mut().enumerate().skip(1) {
                range.bytes = around(&mut random, sizes[at], 4);
                range.requests_per_second = around(&mut random, loads[at], 20);
            }
            late_steps.extend(settle(&mut random, &mut model).into_iter().filter(|_| round > 0));
        }
        // Noise can reveal a gap that was just within the margin, but it keeps no range moving.
        for range in &model.survey.ranges {
            let steps = late_steps.iter().filter(|step| step.range.id == range.descriptor.id);
            let actions = Vec::from_iter(steps.map(|step| &step.action));
            assert!(actions.len() <= 4, "{actions:?}");
        }
    }
}

#[test]
fn scattered_small_ranges_merge_without_detours() {
    for mut random in seeds(30) {
        let founders =
            Vec::from_iter((0..4 + random.below_u64(8)).map(|_| random.pick(&ZONES[..3])));
        let mut model = with_ranges(&founders, 30, || random.below_u64(MIB));
        settle(&mut random, &mut model);
        model.survey.ranges.iter_mut().for_each(|range| range.calm_ms = u64::MAX);
        assert_no_return(&settle(&mut random, &mut model));
        assert_eq!(model.survey.ranges.len(), 2);
    }
}

/// cockroach #104292.
fn assert_no_return(steps: &[Step]) {
    let mut left = BTreeSet::new();
    for step in steps {
        if let Action::Move { add, remove } = step.action {
            assert!(add.is_none_or(|node| !left.contains(&(step.range.id, node))), "{step:?}");
            left.extend(remove.map(|node| (step.range.id, node)));
        }
    }
}
