//! The problems that a member reports in its status, in etcd's words where etcd has any.

use quorate_raft_runtime::Handle;
use quorate_replica::repair::{Condition, RepairStatus};

use crate::info::ClusterInfo;
use crate::lost_writes::LOST_WRITES;
use crate::machine::{Alarm, AlarmKind, KvMachine};
use crate::members::Members;

const NO_LEADER: &str = "etcdserver: no leader";

/// Status of a member that has lost its data once.
pub(crate) const QUARANTINED: &str =
    "quorate: this member lost its data once and takes no part in elections";

/// Begins the status of a doubtful member.
pub(crate) const DOUBTFUL: &str =
    "quorate: this member may run on an outdated copy, and needs an answer from";

/// Status of an added voter that is still catching up.
const WAITS_FOR_VOTE: &str = "quorate: this member gets its vote once it has caught up";

/// Whether to list the problems that hinder no client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notes {
    /// For `quorate` and the console.
    Included,
    /// For other tools, which would take them for failures.
    Omitted,
}

/// The problems of this member, and the alarms of all.
pub fn problems(
    handle: &Handle<KvMachine>,
    info: &ClusterInfo,
    members: &Members,
    alarms: &[Alarm],
    notes: Notes,
) -> Vec<String> {
    let possible = [
        (handle.status().role.leader.is_none(), NO_LEADER),
        (members.waits_for_vote(info.member_id), WAITS_FOR_VOTE),
        (handle.is_quarantined(), QUARANTINED),
    ];
    let present = possible.into_iter().filter(|(exists, _)| *exists);
    let mut problems: Vec<_> = present.map(|(_, text)| text.to_owned()).collect();
    let repair = handle.repair_status();
    problems.extend(missing_copy(&repair, members));
    if notes == Notes::Included {
        problems.extend(repairs_in_progress(&repair));
        let repairs = handle.metrics().repairs.get();
        let repaired = format!("quorate: repairs since the start: {repairs}; check the disk");
        problems.extend((repairs > 0).then_some(repaired));
        if info.lost_writes.is_active() {
            problems.push(format!("memberID:{} alarm:{LOST_WRITES}", info.member_id.0));
        }
    }
    problems.extend(alarms.iter().map(alarm));
    problems
}

fn alarm(&Alarm { kind, member }: &Alarm) -> String {
    let name = match kind {
        AlarmKind::NoSpace => "NOSPACE",
        AlarmKind::Corrupt => "CORRUPT",
    };
    match member {
        // etcd prints a protobuf message, which omits zeros.
        0 => format!("alarm:{name}"),
        member => format!("memberID:{member} alarm:{name}"),
    }
}

/// The problem that an operator must solve, if the repair waits for members that do not answer.
fn missing_copy(repair: &RepairStatus, members: &Members) -> Option<String> {
    let name = |&id| match members.get(id) {
        Some(member) if !member.name.is_empty() => member.name,
        _ => format!("member {:x}", id.0),
    };
    if !repair.unheard.is_empty() {
        return Some(format!(
            "{DOUBTFUL} {}",
            Vec::from_iter(repair.unheard.iter().map(name)).join(" and ")
        ));
    }
    let names: Vec<_> = repair.waits_for.iter().map(name).collect();
    let waits = "quorate: this member has lost the end of its log, and waits for a copy from";
    (!names.is_empty()).then(|| format!("{waits} {}", names.join(" or ")))
}

fn repairs_in_progress(repair: &RepairStatus) -> impl Iterator<Item = String> {
    let parts = [
        (repair.owed.is_some() && repair.waits_for.is_empty(), "the end of its log"),
        (!repair.damaged_entries.is_empty(), "entries of its log"),
        (repair.state != Condition::Intact, "its store"),
    ];
    let damaged = parts.into_iter().filter(|(is_damaged, _)| *is_damaged);
    damaged.map(|(_, part)| format!("quorate: this member is repairing {part}"))
}
