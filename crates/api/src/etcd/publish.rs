//! Publishes the name, client URLs and format level of this member through the log. So every member
//! can list those of all members.

use std::sync::Arc;
use std::time::Duration;

use quorate_raft::NodeId;
use quorate_store_group::runtime::Handle;
use quorate_store_service::{ClusterInfo, Consistency, Gate, ServiceError};

use super::error::etcd_text;
use crate::machine::{Command, KvMachine, Publication};

/// Pause after a failed attempt, in milliseconds.
const RETRY_DELAY_MS: u64 = 200;
/// Interval between checks whether the other members were upgraded, in milliseconds.
const UPGRADE_POLL_MS: u64 = 1000;

/// What the state machine knows of a publication.
#[derive(Clone, Copy)]
struct Published {
    /// It contains this publication.
    is_current: bool,
    /// It contains no publication of this member.
    is_first: bool,
    /// The format level that the cluster uses.
    format_level: u8,
}

/// Publishes this member. Retries until it succeeds or the member stops; publishing twice does no
/// harm.
pub async fn publish(handle: Handle<KvMachine>, info: Arc<ClusterInfo>, publication: Publication) {
    let gate = Gate::new(handle, info);
    let known = publication.format_level;
    loop {
        let published = gate.read(Consistency::Linearizable, published(&publication)).await;
        // Founders must not make each other's levels invalid: one of them may fail soon.
        let asks_for_levels =
            known > 0 && !published.is_ok_and(|it| it.is_first || it.format_level >= known);
        // It may have been published before a restart.
        if published.is_ok_and(|published| published.is_current) && !asks_for_levels {
            return;
        }
        let publication = Publication { asks_for_levels, ..publication.clone() };
        match gate.propose(&Command::PublishMember(publication)).await {
            Ok(_) | Err(ServiceError::Stopped | ServiceError::RequestTooLarge) => return,
            Err(error) => {
                let reason = etcd_text(error);
                tracing::warn!(
                    reason,
                    "cannot publish this member's name and client URLs; retrying"
                );
                tokio::time::sleep(Duration::from_millis(RETRY_DELAY_MS)).await;
            }
        }
    }
}

/// Waits until the cluster uses the format level that this member knows, and logs the change. Until
/// then it publishes this member again whenever another member asks for that.
pub async fn follow_upgrade(
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
    publication: Publication,
) {
    let gate = Gate::new(handle, info);
    let mut pace = tokio::time::interval(Duration::from_millis(UPGRADE_POLL_MS));
    let known = publication.format_level;
    let mut was_behind = false;
    loop {
        pace.tick().await;
        match gate.read(Consistency::Stale, published(&publication)).await {
            Ok(Published { format_level, .. }) if format_level >= known => break,
            Ok(Published { is_current: true, .. }) => {}
            Ok(Published { is_current: false, .. }) => {
                // If this fails, the next check repeats it.
                let _ = gate.propose(&Command::PublishMember(publication.clone())).await;
            }
            Err(ServiceError::Stopped) => return,
            Err(_) => {}
        }
        was_behind = true;
    }
    if was_behind {
        tracing::info!(
            format_level = known,
            "all members support this format level and the cluster now uses it: members can no \
             longer be downgraded to an earlier version"
        );
    }
}

fn published(publication: &Publication) -> impl FnOnce(&KvMachine) -> Published + Send + 'static {
    let publication = publication.clone();
    move |machine| Published {
        is_current: machine.has_published(&publication),
        is_first: machine.member(NodeId(publication.attributes.member_id)).is_none(),
        format_level: machine.format_level(),
    }
}

#[cfg(test)]
mod tests {
    use quorate_store_service::Proposable;
    use quorate_store_service::test_member::{OTHER, OWN, cluster_info, start_member};
    use testkit_core::PATIENCE;

    use super::*;
    use crate::machine::{Applied, MemberAttributes};

    fn publication(member_id: u64, format_level: u8) -> Publication {
        let attributes = MemberAttributes { member_id, ..MemberAttributes::default() };
        Publication { attributes, format_level, asks_for_levels: false }
    }

    /// A command of the next format level, with bytes that this build can apply.
    struct Newer;

    impl Proposable for Newer {
        fn format_level(&self) -> u8 {
            1
        }

        fn encode(&self) -> Arc<[u8]> {
            Command::PublishMember(publication(OTHER, 1)).encode().into()
        }

        fn describe(&self) -> String {
            String::new()
        }
    }

    #[tokio::test]
    async fn a_newer_command_is_refused_until_every_member_was_upgraded() {
        let running = start_member();
        let handle = running.handle();
        let info = cluster_info();
        let gate = Gate::new(handle.clone(), Arc::clone(&info));
        let hear = async |publication: Publication| {
            gate.propose(&Command::PublishMember(publication)).await.expect("it leads");
        };
        let begin = |level| publish(handle.clone(), Arc::clone(&info), publication(OWN, level));
        let newer = async || gate.propose(&Newer).await;

        // Both run the earlier program; then this one is upgraded.
        begin(0).await;
        hear(publication(OTHER, 0)).await;
        begin(1).await;
        assert_eq!(newer().await, Err(ServiceError::NotCapable));

        // The other one is upgraded, and has to hear the level of this one again.
        hear(Publication { asks_for_levels: true, ..publication(OTHER, 1) }).await;
        assert_eq!(newer().await, Err(ServiceError::NotCapable));
        let follow = follow_upgrade(handle.clone(), Arc::clone(&info), publication(OWN, 1));
        tokio::time::timeout(PATIENCE, follow).await.expect("in time");
        assert_eq!(newer().await, Ok(Applied::MemberPublished));

        // A restart says nothing new.
        let commit = async || {
            // The status may lag behind an answer, but not behind a later read.
            handle.read(|_| ()).await.expect("it leads");
            handle.status().commit
        };
        let before = commit().await;
        begin(1).await;
        assert_eq!(commit().await, before);
    }
}
