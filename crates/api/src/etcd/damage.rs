//! Describes, for a status, the damage that a member has not repaired yet.

use quorate_node::runtime::{Condition, RepairStatus};
use quorate_service::members::Members;

/// The problem that an operator must solve, if the repair waits for members that do not answer.
pub(super) fn problem(repair: &RepairStatus, members: &Members) -> Option<String> {
    let name = |&id| match members.get(id) {
        Some(member) if !member.name.is_empty() => member.name,
        _ => format!("member {:x}", id.0),
    };
    let names: Vec<_> = repair.waits_for.iter().map(name).collect();
    let waits = "quorate: this member has lost the end of its log, and waits for a copy from";
    (!names.is_empty()).then(|| format!("{waits} {}", names.join(" or ")))
}

/// The repairs in progress.
pub(super) fn notes(repair: &RepairStatus) -> impl Iterator<Item = String> {
    let parts = [
        (repair.owed.is_some() && repair.waits_for.is_empty(), "the end of its log"),
        (!repair.damaged_entries.is_empty(), "entries of its log"),
        (repair.state != Condition::Intact, "its store"),
    ];
    let damaged = parts.into_iter().filter(|(is_damaged, _)| *is_damaged);
    damaged.map(|(_, part)| format!("quorate: this member is repairing {part}"))
}
