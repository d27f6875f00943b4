//! Findings about the quorum. Each names the next command, and the member to run it on.

use super::Finding;
use super::facts::{ClusterFacts, MemberFacts};
use super::page::Page;
use super::supervisor::Supervisor;
use super::words::quoted;

const MANUAL: &str = "docs/runbooks/store-recovery.md";

/// A missing quorum or leader, members that do not answer, and an even number of voters.
pub(super) fn examine(cluster: &ClusterFacts) -> Vec<Finding> {
    if cluster.members.is_empty() {
        return vec![Finding::failure(
            "no quorum has given this member any data: it lost its own, or has just joined",
            "run `quorate doctor --endpoints URL` with the client URL of a member that has kept its \
             data, or open the console there. Delete no data directory",
        )];
    }
    let voters = Voters::of(cluster);
    let mut findings = Vec::from_iter(voters.without_quorum(cluster));
    let cut_off = voters.intact.iter().filter(|member| member.leader() == 0);
    if findings.is_empty() {
        findings.extend(cut_off.map(|member| {
            Finding::warning(
                format!("{} knows no leader, although the cluster has one", names(&[member])),
                "if this lasts, read its log: that names the peers that refuse it or do not answer",
            )
        }));
    }
    findings.extend(cluster.members.iter().filter_map(|it| silence(it, &cluster.supervisor)));
    let count = voters.count();
    if count.is_multiple_of(2) {
        findings.push(Finding::warning(
            format!("{count} voters survive no more failures than {}", count - 1),
            "add or remove a member, so that their number is odd",
        ));
    }
    findings
}

/// Each voter is in one of these lists.
#[derive(Default)]
struct Voters<'a> {
    /// They answer, and have their data.
    intact: Vec<&'a MemberFacts>,
    /// They answer, but lost their data and cannot vote.
    emptied: Vec<&'a MemberFacts>,
    silent: Vec<&'a MemberFacts>,
}

impl<'a> Voters<'a> {
    fn of(cluster: &'a ClusterFacts) -> Self {
        let mut voters = Self::default();
        for member in cluster.members.iter().filter(|member| !member.is_learner) {
            match &member.status {
                Err(_) => voters.silent.push(member),
                Ok(_) if member.has_lost_data() => voters.emptied.push(member),
                Ok(_) => voters.intact.push(member),
            }
        }
        voters
    }

    fn count(&self) -> usize {
        self.intact.len() + self.emptied.len() + self.silent.len()
    }

    fn without_quorum(&self, cluster: &ClusterFacts) -> Option<Finding> {
        let (count, intact, silent) = (self.count(), self.intact.len(), self.silent.len());
        let is_majority = |voters| voters > count / 2;
        let (up, emptied) = (count - silent, names(&self.emptied));
        if cluster.has_leader() && is_majority(up) {
            return None;
        }
        Some(if !self.emptied.is_empty() && !is_majority(intact + silent) {
            Finding::failure(
                format!(
                    "no quorum: {} of {count} voters lost their data ({emptied}), so no election \
                     can succeed",
                    self.emptied.len()
                ),
                self.after_lost_disks(),
            )
        } else if !is_majority(up) {
            Finding::failure(
                format!("no quorum: only {up} of {count} voters answer, so no write succeeds"),
                self.start_the_silent(&cluster.supervisor),
            )
        } else if !is_majority(intact) {
            Finding::failure(
                format!(
                    "no quorum: only {intact} of {count} voters can vote, because {emptied} \
                     started without data"
                ),
                self.start_the_silent(&cluster.supervisor),
            )
        } else {
            Finding::failure(
                "the cluster has no leader",
                format!(
                    "wait for the election. If it does not end, read each member's log (`{}`): it \
                     names the peers that the member cannot reach",
                    cluster.supervisor.log("m?")
                ),
            )
        })
    }

    fn start_the_silent(&self, supervisor: &Supervisor) -> String {
        let start = format!(
            "start {} (`{}`), or repair the network; nothing is lost",
            names(&self.silent),
            supervisor.start(&self.silent)
        );
        match self.recovery() {
            Some(recovery) => format!("{start}. Only if those disks are lost for good: {recovery}"),
            None => format!("{start}. If those disks are lost for good, see {MANUAL}"),
        }
    }

    fn after_lost_disks(&self) -> String {
        let Some(recovery) = self.recovery().filter(|_| self.silent.is_empty()) else {
            return format!(
                "stop all members, and run `quorate recover --data-dir DIR` on {}: it changes \
                 nothing, and prints the last log entry. Run it again with --force on the member \
                 with the latest entry ({MANUAL})",
                names(&[&self.intact[..], &self.silent].concat())
            );
        };
        match self.intact.is_empty() {
            true => format!(
                "restore a backup with `quorate snapshot restore` (docs/store/backup.md). \
                 Without one, {recovery}"
            ),
            false => recovery,
        }
    }

    /// How to continue from the best member that answers. A member that lost its data may lack
    /// acknowledged writes whatever its log says, so it counts only if no other can exist.
    fn recovery(&self) -> Option<String> {
        let is_last = self.intact.is_empty() && self.silent.is_empty();
        let candidates = if is_last { &self.emptied } else { &self.intact };
        let last_entry = |member: &MemberFacts| {
            let log = member.page.as_ref().and_then(Page::log_range)?;
            Some((log.last.term, log.last.index))
        };
        let survivor = candidates.iter().rev().max_by_key(|member| last_entry(member))?;
        let command = recover_command(survivor) + if is_last { " --last-survivor" } else { "" };
        if candidates.len() > 1 && candidates.iter().any(|member| last_entry(member).is_none()) {
            return Some(format!(
                "stop all members, and run `quorate recover --data-dir DIR` on {}. Run it again \
                 with --force on the member with the latest log entry ({MANUAL})",
                names(candidates)
            ));
        }
        Some(format!(
            "stop all members. On {survivor}, run `{command}` as the owner of that directory: it \
             changes nothing, and shows what a recovery would keep and how to go on. A recovery \
             loses the writes that {survivor} lacks ({MANUAL})"
        ))
    }
}

fn recover_command(member: &MemberFacts) -> String {
    let directory = |flag| member.page.as_ref()?.directory(flag).map(quoted);
    let data = directory("data-dir").unwrap_or_else(|| "DIR".to_owned());
    let log = directory("wal-dir").map(|path| format!(" --wal-dir {path}")).unwrap_or_default();
    format!("quorate recover --data-dir {data}{log}")
}

fn silence(member: &MemberFacts, supervisor: &Supervisor) -> Option<Finding> {
    let error = member.status.as_ref().err()?;
    Some(if !member.urls.is_empty() {
        Finding::failure(
            format!("{member} does not answer: {error}"),
            format!(
                "start it (`{}`), or see why it stopped (`{}`). If its disk is lost, see {MANUAL}",
                supervisor.start(&[member]),
                supervisor.log(&member.name)
            ),
        )
    } else if !member.name.is_empty() {
        // Only a founder has a name before its first start.
        Finding::warning(
            format!("{member} has never started with the data of this cluster"),
            "start it. If it runs, it has other data. Unless you have just restored this cluster, \
             that may be the only copy of your data: keep it, and see \
             docs/runbooks/two-clusters.md. Data from before a restore is served to serializable \
             reads, so then stop it, move its data directory away, and start it again",
        )
    } else {
        Finding::warning(
            format!("{member} was added, but has never started"),
            "start it with --initial-cluster-state existing, or remove it: it counts as a voter \
             that does not answer",
        )
    })
}

fn names(members: &[&MemberFacts]) -> String {
    let names = Vec::from_iter(members.iter().map(ToString::to_string));
    match names.split_last() {
        Some((last, others @ [_, ..])) => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}
