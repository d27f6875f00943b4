//! Logs the changes of a member's role and of its group.

use quorate_raft::{Configuration, NodeId, Role, RoleStatus, StepDown};

pub(super) fn log_configuration(configuration: &Configuration) {
    let Configuration { version, voters, learners, members, .. } = configuration;
    let recorded = members.values().filter(|member| member.incarnation != 0).count();
    let (voters, learners) = (voters.len(), learners.len());
    let joint = configuration.is_joint();
    tracing::info!(version, voters, learners, joint, recorded, "using cluster configuration");
}

pub(super) fn log_step_down(why: StepDown, disk_name: &str) {
    let stalled = format!("{disk_name} has not completed a write for an election timeout");
    let (is_problem, reason) = match why {
        StepDown::DiskStalled => (true, stalled.as_str()),
        StepDown::QuorumLost => (true, "no contact with a quorum for an election timeout"),
        StepDown::Fault => (true, "this member has a fault, reported next"),
        StepDown::LaterTerm => (false, "another member has a higher term"),
        StepDown::HandedOver => (false, "transferred leadership to another member"),
        StepDown::Removed => (false, "this member is no longer a voter"),
    };
    if is_problem {
        tracing::warn!("stepped down as leader: {reason}");
    } else {
        tracing::info!("stepped down as leader: {reason}");
    }
}

pub(super) fn log_role(member: NodeId, change: &RoleStatus) {
    let role = match change.role {
        Role::Follower => "follower",
        Role::PreCandidate => "pre-candidate",
        Role::Candidate => "candidate",
        Role::Leader => "leader",
    };
    let leader = change.leader.map_or_else(|| "none".to_owned(), |id| format!("{:x}", id.0));
    tracing::info!(
        member = %format_args!("{:x}", member.0),
        role,
        term = change.term.0,
        leader,
        "role changed"
    );
}
