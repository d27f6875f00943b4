//! What the server adds to the reasons for which a member stops: one of its own, and its wording.

use quorate_raft_runtime::{Failure, StopReason};
use quorate_store_machine::MachineError;
use thiserror::Error;

/// Most voters agree on other data.
#[derive(Debug, Error)]
#[error("the keys or values of this member differ from those of most voters")]
struct Differs;

pub(super) fn differs() -> StopReason {
    StopReason::Reported(Failure::new(Differs))
}

pub(super) fn is_difference(failure: &Failure) -> bool {
    failure.downcast_ref::<Differs>().is_some()
}

pub(super) fn machine_error(failure: &Failure) -> Option<&MachineError> {
    failure.downcast_ref()
}

/// The reason in the terms of the server, with its commands and flags.
pub fn describe_stop(reason: &StopReason) -> String {
    match reason {
        StopReason::Machine(error) => format!("the store failed: {error}"),
        StopReason::Removed => "this member was removed from its cluster".to_owned(),
        StopReason::Disowned => "the other members reject this member because it was removed from \
             the cluster; to rejoin, add it with `member add` and start it with an empty data \
             directory"
            .to_owned(),
        StopReason::Fenced => "the cluster was recovered by force without this member and no longer \
             accepts its data; to rejoin, add it with `member add` and start it with an empty data \
             directory"
            .to_owned(),
        StopReason::Forgotten => "the other members know this member with a different data \
             directory: without its old data it could vote twice in one term; restore the old \
             directory, or start with an empty one and --initial-cluster-state existing, or replace \
             the member"
            .to_owned(),
        StopReason::Panicked { thread } => format!(
            "the {thread} thread panicked: this is a bug in quorate, and standard error has the details"
        ),
        other => other.to_string(),
    }
}
