//! Judges one survey of a waiting node.
//!
//! Say that a has the list `a,c`, and b has `b,c`. Both are deciders, and both could found a cluster
//! with c. So a decider needs the same list on all its nodes, and c's list matches at most one.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;

use quorate_range_placement::{NodeNumber, NodeRecord, NodeState, Roster};

use super::{Obstacle, Profile, Standing, member_with};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict<A> {
    /// Survey again.
    Wait(Vec<Obstacle<A>>),
    /// Store this cluster, then show it.
    Enter(Arc<Roster>),
    /// Ask any of these nodes of a running cluster for admission.
    Apply(Vec<A>),
}

/// The survey has one answer for each of the `founders`, which include this node. `cluster` is a
/// random ID for a new cluster.
pub(super) fn judge<A: Clone + Display + Ord, P>(
    own: &Profile<A, P>,
    founders: &[A],
    survey: &[Result<Profile<A, P>, Obstacle<A>>],
    cluster: u64,
) -> Verdict<A> {
    assert_eq!(founders.len(), survey.len());
    let (mut obstacles, mut running, mut is_requested) = (Vec::new(), Vec::new(), false);
    for (listed, answer) in founders.iter().cloned().zip(survey) {
        match answer.as_ref().map(|other| (&other.address, &other.standing)) {
            Err(obstacle) => obstacles.push(obstacle.clone()),
            Ok((_, Standing::Founded(roster))) => match member_with(roster, own.incarnation) {
                Some(_) => return Verdict::Enter(Arc::clone(roster)),
                None => running.push((listed, roster.cluster)),
            },
            Ok((advertised, _)) if *advertised != listed => {
                obstacles.push(Obstacle::OtherAddress { listed, advertised: advertised.clone() });
            }
            Ok((_, Standing::Waiting { founders: theirs, has_init, .. })) => {
                is_requested |= has_init;
                // Another set could have another decider.
                if BTreeSet::from_iter(theirs) != BTreeSet::from_iter(founders) {
                    obstacles.push(Obstacle::OtherList(listed));
                }
            }
        }
    }
    // A cluster that runs is never founded again.
    if let Some((first, cluster)) = running.first().cloned() {
        return match running.iter().find(|(_, other)| *other != cluster) {
            Some((second, _)) => Verdict::Wait(vec![Obstacle::TwoClusters(first, second.clone())]),
            None => Verdict::Apply(running.into_iter().map(|(address, _)| address).collect()),
        };
    }
    // A silent node may have a cluster, so the founding needs all of them.
    if is_requested && obstacles.is_empty() && decider(founders) == Some(&own.address) {
        return Verdict::Enter(cluster_of(cluster, survey.iter().flatten()));
    }
    Verdict::Wait(obstacles)
}

/// The only one of these nodes that may found their cluster.
pub fn decider<A: Ord>(founders: &[A]) -> Option<&A> {
    founders.iter().min()
}

/// A new cluster of these nodes, numbered from 1, at the format level that all of them offer.
pub fn cluster_of<'a, A: Display + 'a, P: 'a>(
    cluster: u64,
    nodes: impl IntoIterator<Item = &'a Profile<A, P>>,
) -> Arc<Roster> {
    let nodes = Vec::from_iter(nodes);
    let level = nodes.iter().map(|node| node.release.offered).min().unwrap_or_default();
    let nodes = nodes.into_iter().zip(1..).map(|(node, number)| NodeRecord {
        number: NodeNumber(number),
        incarnation: node.incarnation,
        address: node.address.to_string(),
        zone: node.zone.clone(),
        state: NodeState::Active,
    });
    Roster { level, ..Roster::of_founders(cluster, nodes.collect()) }.into()
}

#[cfg(test)]
mod tests {
    use quorate_range_placement::{FormatLevel, Release};

    use super::*;

    /// Its number is its address.
    fn waiting(node: u64, list: &[u64]) -> Profile<u64> {
        let (founders, release) = (list.to_vec(), Release::default());
        let standing = Standing::Waiting { founders, has_init: true, obstacles: Vec::new() };
        let (address, incarnation, zone) = (node, node, String::new());
        Profile { address, zone, incarnation, run: 9, standing, release, postscript: () }
    }

    fn alone(node: u64) -> Profile<u64> {
        let own = waiting(node, &[node]);
        Profile { standing: Standing::Founded(cluster_of(node, [&own])), ..own }
    }

    #[test]
    fn a_node_under_two_names_does_not_count_twice() {
        let own = waiting(1, &[1, 2]);
        let verdict = judge(&own, &[1, 2], &[Ok(own.clone()), Ok(own.clone())], 0);
        assert_eq!(
            verdict,
            Verdict::Wait(vec![Obstacle::OtherAddress { listed: 2, advertised: 1 }])
        );
    }

    #[test]
    fn a_latecomer_applies_to_one_cluster_only() {
        let own = waiting(3, &[3, 1, 2]);
        let verdict = |second| judge(&own, &[3, 1, 2], &[own.clone(), alone(1), second].map(Ok), 0);
        assert_eq!(verdict(waiting(2, &[2, 1])), Verdict::Apply(vec![1]));
        assert_eq!(verdict(alone(2)), Verdict::Wait(vec![Obstacle::TwoClusters(1, 2)]));
    }

    #[test]
    fn a_new_cluster_has_the_level_of_its_oldest_founder() {
        let new = Profile { release: Release::current(), ..waiting(1, &[]) };
        assert_eq!(cluster_of(7, [&new]).level, FormatLevel::LATEST);
        assert_eq!(cluster_of(7, [&new, &waiting(2, &[])]).level, FormatLevel::ONE);
    }
}
