//! The decisions of a forced recovery. Nodes 1 and 2 survive.

use std::collections::BTreeMap;

use quorate_range_placement::recovery::{Inventory, LogState, Remedy, Survivor, assess};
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
    Remedy::Force { range: RangeId(range), node: NodeNumber(node) }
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
