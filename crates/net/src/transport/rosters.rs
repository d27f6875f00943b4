//! Chooses among the member lists that peers sent. After a restore or a second founding, they may
//! come from two clusters.

use quorate_raft::Configuration;

use super::roster::Roster;

/// Equally many members of two clusters answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tie;

/// The latest list of the cluster that most answers come from. A restored cluster wins against
/// equally many members of a cluster that was not restored.
pub(super) fn latest(rosters: &[Roster]) -> Result<Option<&Roster>, Tie> {
    let has_rival = |roster: &Roster| {
        rosters.iter().any(|other| roster.cluster == other.cluster && roster.contradicts(other))
    };
    if !rosters.iter().any(|roster| roster.is_restored() || has_rival(roster)) {
        return Ok(rosters.iter().max_by_key(|roster| rank(roster)));
    }
    let support = |roster: &Roster| {
        let agreeing = rosters.iter().filter(|other| !roster.contradicts(other));
        (agreeing.count(), roster.is_restored())
    };
    let Some(best) = rosters.iter().max_by_key(|roster| (support(roster), rank(roster))) else {
        return Ok(None);
    };
    if rosters.iter().any(|other| best.contradicts(other) && support(other) == support(best)) {
        return Err(Tie);
    }
    Ok(Some(best))
}

/// Orders member lists by age. Lists of one version can differ: a member whose log has not reached
/// that version may not know which members have started.
fn rank(roster: &Roster) -> (u64, usize) {
    let Configuration { version, members, .. } = &roster.configuration;
    let started = members.values().filter(|member| member.incarnation != 0).count();
    (*version, started)
}

#[cfg(test)]
mod tests {
    use quorate_raft::{Member, NodeId};

    use super::*;
    use crate::identity::ClusterId;
    use crate::transport::RESTORED_VERSION;

    /// The list of a cluster whose first member has this incarnation.
    fn roster(version: u64, incarnation: u64) -> Roster {
        let members = [(NodeId(1), Member { incarnation, ..Member::default() })].into();
        let configuration = Configuration { version, members, ..Configuration::default() };
        Roster { cluster: ClusterId(1), configuration }
    }

    #[test]
    fn a_member_of_the_old_cluster_does_not_outvote_the_restored_ones() {
        let (behind, ahead) = (roster(RESTORED_VERSION + 1, 7), roster(RESTORED_VERSION + 2, 7));
        let (recovered, restored_earlier) = (roster(1 << 32, 8), roster(RESTORED_VERSION + 9, 8));
        for old in [&recovered, &restored_earlier] {
            let answers = [behind.clone(), old.clone(), ahead.clone()];
            assert_eq!(latest(&answers), Ok(Some(&ahead)));
        }
        assert_eq!(latest(&[recovered.clone(), ahead.clone()]), Ok(Some(&ahead)));
        assert_eq!(latest(&[restored_earlier, ahead.clone()]), Err(Tie));
        // A restore that was given up.
        assert_eq!(latest(&[recovered.clone(), ahead, recovered.clone()]), Ok(Some(&recovered)));
    }
}
