//! Decides what a member does by itself after it has stopped, or failed to start. Each remedy leads to
//! a new [start](crate::life). Most damage stops nothing: the running member repairs it.
//!
//! Take a member whose peers refuse it, because they know another disk for it. If its log is empty, it
//! has created that log while they were down, and loses nothing by giving it up. If the log has entries,
//! an operator may have mounted the wrong disk, and the right one may exist. So the member stays down.

use quorate_raft::EntryId;

/// Restarts for damage in one run of the program. After that, the disk is not trusted any more.
const DAMAGE_RESTARTS_MAX: u64 = 3;
/// Starts in one run of the program, for all reasons together.
const RESTARTS_MAX: u64 = 100;

/// A problem that may need no operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    /// The log has lost entries that only a start can give up.
    DamagedLog,
    /// A command needs a part of the state that no peer has sent in time.
    DamagedState,
    /// Most voters agree on another state.
    Differs,
    /// The log is gone, or has lost its end without a trace, and with it the member's promises.
    ShortLog,
    /// As `ShortLog`, and a damaged state has entries that the log has lost.
    StateBeyondLog,
    /// The leader lacks this committed entry.
    RolledBack(EntryId),
    /// Another copy of the directory has run, so the next start is doubtful.
    OutdatedCopy,
    /// The others know another data directory.
    Forgotten,
    /// It has given way to an earlier founding of its cluster.
    GaveWay,
    /// A write found no room.
    DiskFull,
}

/// How a member has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct End {
    pub problem: Problem,
    /// False if its start has failed.
    pub has_run: bool,
    pub is_log_empty: bool,
}

/// What a host does before it starts its member again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy {
    /// Nothing: the start deals with the problem.
    Restart,
    WaitForRoom,
    /// It gives up the data, once the other members are a quorum.
    Rejoin(OldData),
}

/// What becomes of the data of a member that rejoins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldData {
    /// It has no entries.
    Remove,
    Keep,
    /// It is kept, because it has this committed entry, which the cluster has lost.
    LastCopy(EntryId),
}

/// Chooses remedies, and limits how often. It lasts from one start of the member to the next.
#[derive(Clone, Debug, Default)]
pub struct Healer {
    /// Whether the settings leave all damage to an operator.
    pub leaves_damage: bool,
    restarts: u64,
    damage_restarts: u64,
    /// Whether the latest start followed a wait for room.
    was_full: bool,
}

impl Healer {
    /// Counts a restart, and returns its remedy. `None` if the member must stay down.
    pub fn remedy(&mut self, End { problem, has_run, is_log_empty }: End) -> Option<Remedy> {
        let was_full = std::mem::replace(&mut self.was_full, problem == Problem::DiskFull);
        let remedy = match problem {
            // The start joins the earlier cluster, or asks the operator.
            Problem::GaveWay => return Some(Remedy::Restart),
            Problem::OutdatedCopy => Remedy::Restart,
            _ if self.leaves_damage => return None,
            // The operator who starts a member should see at once why it does not serve.
            Problem::DiskFull if !has_run && !was_full => return None,
            Problem::DiskFull => Remedy::WaitForRoom,
            Problem::DamagedLog | Problem::DamagedState => Remedy::Restart,
            Problem::ShortLog | Problem::Forgotten if is_log_empty => {
                Remedy::Rejoin(OldData::Remove)
            }
            Problem::Forgotten => return None,
            // Its log may differ too, with entries that the others have lost and numbered anew.
            Problem::Differs => Remedy::Rejoin(OldData::Keep),
            Problem::ShortLog | Problem::StateBeyondLog => Remedy::Rejoin(OldData::Keep),
            Problem::RolledBack(entry) => Remedy::Rejoin(OldData::LastCopy(entry)),
        };
        self.restarts += 1;
        self.damage_restarts +=
            u64::from(!matches!(problem, Problem::DiskFull | Problem::OutdatedCopy));
        (self.restarts <= RESTARTS_MAX && !self.distrusts_disk()).then_some(remedy)
    }

    /// Whether the data has been damaged too often.
    pub fn distrusts_disk(&self) -> bool {
        self.damage_restarts > DAMAGE_RESTARTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn end(problem: Problem) -> End {
        End { problem, has_run: true, is_log_empty: false }
    }

    #[test]
    fn damage_allows_fewer_restarts_than_a_full_disk() {
        let restarts = |problem| {
            let mut healer = Healer::default();
            (0..1000).map_while(|_| healer.remedy(end(problem))).count() as u64
        };
        assert_eq!(restarts(Problem::DamagedLog), DAMAGE_RESTARTS_MAX);
        assert_eq!(restarts(Problem::DiskFull), RESTARTS_MAX);
    }

    #[test]
    fn a_start_waits_for_room_only_after_the_member_has_run() {
        let (full, mut healer) = (end(Problem::DiskFull), Healer::default());
        let at_start = End { has_run: false, ..full };
        assert_eq!(healer.clone().remedy(at_start), None);
        assert_eq!([full, at_start].map(|it| healer.remedy(it)), [Some(Remedy::WaitForRoom); 2]);
    }

    #[test]
    fn a_member_that_leaves_damage_alone_still_follows_its_peers() {
        let mut healer = Healer { leaves_damage: true, ..Healer::default() };
        let problems = [Problem::GaveWay, Problem::OutdatedCopy, Problem::DamagedLog];
        let restart = Some(Remedy::Restart);
        assert_eq!(problems.map(|it| healer.remedy(end(it))), [restart, restart, None]);
    }
}
