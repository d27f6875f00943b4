//! The decisions of a forced recovery. Nodes 1 and 2 survive.

use std::collections::BTreeMap;

use quorate_range_placement::recovery::{
    Condition, Conflict, Damage, Inventory, LogState, Remedy, Survivor, assess,
};
use quorate_range_placement::{
    Descriptor, KEY_END, MergeRole, NodeNumber, RangeId, ReplicaId, Span,
};

/// On the first of its voters. A higher ID has a higher generation.
fn replica(id: u64, span: Span, voters: &[u64]) -> Survivor {
    let replicas = Vec::from_iter(voters.iter().map(|&node| ReplicaId::from(node)));
    Survivor {
        node: replicas[0].node,
        electorates: vec![replicas.clone()],
        log: LogState::Whole,
        descriptor: Descriptor {
            id: RangeId(id),
            span,
            generation: id,
            configuration: 0,
            replicas,
            learners: Vec::new(),
        }
        .into(),
        merge: None,
        is_suspended: false,
        applied: 1,
        last_term: 1,
        last_index: 1,
        configuration: 0,
    }
}

fn nodes<const N: usize>(replicas: [Survivor; N]) -> BTreeMap<NodeNumber, Inventory> {
    let mut nodes = BTreeMap::from([1, 2].map(|node| (NodeNumber(node), Inventory::default())));
    for replica in replicas.into_iter().chain([replica(1, Span::default(), &[1])]) {
        nodes.get_mut(&replica.node).unwrap().replicas.push(replica);
    }
    nodes
}

fn force(range: u64, node: u32) -> Remedy {
    Remedy::Force { range: RangeId(range), node: NodeNumber(node), learners: Vec::new() }
}

#[test]
fn the_later_term_wins_over_the_longer_log() {
    let long = Survivor { last_index: 9, ..replica(2, Span::all(), &[1, 2, 3, 4, 5]) };
    let late = Survivor { last_term: 2, ..replica(2, Span::all(), &[2, 1, 3, 4, 5]) };
    assert_eq!(assess(&nodes([long, late])).remedies, [force(2, 2)]);
}

#[test]
fn a_voter_without_a_replica_counts_unless_it_was_removed() {
    let mut nodes = nodes([replica(2, Span::all(), &[1, 2, 3])]);
    assert_eq!(assess(&nodes).losses, []);
    nodes.get_mut(&NodeNumber(2)).unwrap().removed.insert(RangeId(2), 2.into());
    assert_eq!(assess(&nodes).remedies, [force(2, 1)]);
}

#[test]
fn a_survivor_ends_at_a_living_range_before_the_hole_is_filled() {
    let (living, hole) = (replica(3, Span::new("m", "p"), &[2]), Span::new("p", KEY_END));
    let wide = Survivor { is_suspended: true, ..replica(2, Span::all(), &[1]) };
    let first = assess(&nodes([wide.clone(), living.clone()]));
    assert_eq!(first.remedies, [Remedy::Resume { range: wide.descriptor, end: "m".into() }]);
    assert_eq!(
        Vec::from_iter(first.losses.into_iter().map(|it| it.span)),
        [Span::new("", "m"), hole.clone()]
    );
    let second = assess(&nodes([replica(2, Span::new("", "m"), &[1]), living]));
    assert_eq!(second.remedies, [Remedy::Create(hole)]);
}

#[test]
fn a_frozen_range_thaws_only_once_no_log_can_merge_it() {
    let right =
        Survivor { merge: Some(MergeRole::Frozen), ..replica(3, Span::new("m", KEY_END), &[1]) };
    let left = replica(2, Span::new("", "m"), &[1]);
    let absorbing = Some(MergeRole::Absorbing(right.descriptor.clone()));
    for left in [
        Survivor { merge: absorbing, ..left.clone() },
        Survivor { configuration: 9, ..left.clone() },
    ] {
        assert_eq!(assess(&nodes([left, right.clone()])).remedies, []);
    }
    let thaw = Remedy::Resume { range: right.descriptor.clone(), end: KEY_END.into() };
    assert_eq!(assess(&nodes([left, right])).remedies, [thaw]);
}

/// Nodes 1 and 2 have a copy of range 2, whose other voters are lost. That of node 1 is damaged, and has
/// the entries after `discarded`. That of node 2 ends with entry 5.
fn with_damaged_copy(discarded: u64, voters: &[u64]) -> BTreeMap<NodeNumber, Inventory> {
    let latest = Survivor { last_index: 9, ..replica(2, Span::all(), voters) };
    let mut nodes =
        nodes([Survivor { node: NodeNumber(2), last_index: 5, ..latest.clone() }, latest]);
    let damage = Damage { keys: vec![Span::new("k", "l")], discarded, ..Damage::default() };
    nodes.get_mut(&NodeNumber(1)).unwrap().damaged.insert(RangeId(2), damage);
    nodes
}

#[test]
fn an_intact_copy_stays_to_repair_the_latest_one() {
    let found = assess(&with_damaged_copy(5, &[1, 2, 3, 4, 5]));
    let learners = vec![NodeNumber(2)];
    assert_eq!(found.losses[0].condition, Condition::Repaired(learners.clone()));
    assert_eq!(
        found.remedies,
        [Remedy::Force { range: RangeId(2), node: NodeNumber(1), learners }]
    );
    assert_eq!(found.conflict, None);
}

#[test]
fn an_intact_copy_that_cannot_catch_up_needs_the_operator() {
    let conflict = Conflict { range: RangeId(2), damaged: NodeNumber(1), outdated: NodeNumber(2) };
    let mut nodes = with_damaged_copy(6, &[1, 2, 3, 4, 5]);
    assert_eq!(assess(&nodes).conflict, Some(conflict));
    // Node 2 has missed the split that has made the range.
    let unsplit = Survivor { node: NodeNumber(2), ..replica(7, Span::all(), &[1, 2, 3, 4, 5]) };
    let descriptor = Descriptor { generation: 0, ..Descriptor::clone(&unsplit.descriptor) }.into();
    nodes.get_mut(&NodeNumber(2)).unwrap().replicas = vec![Survivor { descriptor, ..unsplit }];
    assert_eq!(assess(&nodes).conflict, Some(conflict));
}

#[test]
fn a_range_with_a_quorum_forgets_keys_only_if_all_its_copies_are_damaged() {
    let mut nodes = with_damaged_copy(5, &[1, 2, 3]);
    assert_eq!(assess(&nodes).losses, []);
    nodes.get_mut(&NodeNumber(2)).unwrap().damaged.insert(RangeId(2), Damage::default());
    let found = assess(&nodes);
    // Node 2 has lost only old versions.
    assert_eq!(found.losses[0].condition, Condition::Incomplete(Vec::new()));
    // It must first get the entries that it lacks.
    assert_eq!(found.remedies, []);
    let Survivor { last_term, last_index, .. } = nodes[&NodeNumber(1)].replicas[0];
    let behind = &mut nodes.get_mut(&NodeNumber(2)).unwrap().replicas[0];
    (behind.last_term, behind.last_index) = (last_term, last_index);
    let remedies = assess(&nodes).remedies;
    assert_eq!(remedies, [Remedy::Forget { range: RangeId(2), node: NodeNumber(2) }]);
}

#[test]
fn a_damaged_voter_that_cannot_catch_up_is_not_kept() {
    let mut nodes = with_damaged_copy(6, &[1, 2, 3]);
    nodes.get_mut(&NodeNumber(2)).unwrap().damaged.insert(RangeId(2), Damage::default());
    let found = assess(&nodes);
    assert_eq!(found.losses[0].condition, Condition::Incomplete(vec![Span::new("k", "l")]));
    assert_eq!(found.remedies, [Remedy::Forget { range: RangeId(2), node: NodeNumber(1) }]);
}

#[test]
fn the_copy_that_was_told_to_forget_stays_the_choice() {
    let mut nodes = with_damaged_copy(6, &[1, 2, 3]);
    let damage = Damage { is_accepted: true, ..Damage::default() };
    nodes.get_mut(&NodeNumber(2)).unwrap().damaged.insert(RangeId(2), damage);
    let remedies = assess(&nodes).remedies;
    assert_eq!(remedies, [Remedy::Forget { range: RangeId(2), node: NodeNumber(2) }]);
}

#[test]
fn a_damaged_copy_that_has_missed_a_split_is_not_kept() {
    let mut nodes = with_damaged_copy(5, &[1, 2, 3]);
    // Its damage costs no row, so it would be the better choice.
    nodes.get_mut(&NodeNumber(2)).unwrap().damaged.insert(RangeId(2), Damage::default());
    let ahead =
        Survivor { applied: 7, last_index: 9, ..replica(2, Span::new("", "p"), &[1, 2, 3]) };
    let right = replica(3, Span::new("p", KEY_END), &[1, 2, 3]);
    nodes.get_mut(&NodeNumber(1)).unwrap().replicas.splice(..1, [ahead, right]);
    let remedies = assess(&nodes).remedies;
    assert_eq!(remedies, [Remedy::Forget { range: RangeId(2), node: NodeNumber(1) }]);
}
