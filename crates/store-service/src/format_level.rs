//! Makes the cluster use the latest format when a client first needs it. Until then, its members can
//! return to an earlier version of the program.
//!
//! A member asks by publishing its level, and the others answer with theirs. A request that not all
//! answer is withdrawn, so that it does not raise the level when the last member returns.
//!
//! A rise does not wait for members that have never published, such as a late founder. So a
//! [`Command::RequireLevel`] follows it, at which an earlier program stops.

use std::sync::Arc;
use std::time::Duration;

use quorate_raft::NodeId;
use quorate_raft_runtime::Handle;
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use crate::error::ServiceError;
use crate::gate::{Consistency, Gate};
use crate::info::ClusterInfo;
use crate::machine::{
    Command, FORMAT_LEVEL, KvMachine, MemberAttributes, Publication, UNSTARTED_LEVEL,
};
use crate::proposal::SHARED_ENTRIES;

/// How long a request waits for the other members, in milliseconds.
const PATIENCE_MS: u64 = 4000;
/// Pause between two looks at what they have published, in milliseconds.
const POLL_MS: u64 = 50;
/// Interval at which a member looks whether another one needs the latest format, in milliseconds.
const FOLLOW_MS: u64 = 1000;
/// Looks after which a member withdraws a request whose client or member has gone. They take longer
/// than [`PATIENCE_MS`].
const ABANDONED_LOOKS: u32 = 6;

/// Which members have published that they support the latest format.
#[derive(Debug, Default)]
struct Support {
    /// The level that the cluster uses.
    used: u8,
    /// The attributes of this member, if it has not published its support.
    unpublished: Option<MemberAttributes>,
    /// The attributes of this member, if it has.
    published: Option<MemberAttributes>,
    /// Another member has published its support.
    is_asked_for: bool,
    /// The names of the members that have not.
    missing: Vec<String>,
}

impl Support {
    fn of(machine: &KvMachine, own: NodeId) -> Self {
        let mut support = Self { used: machine.format_level(), ..Self::default() };
        for &id in machine.configuration().members.keys() {
            let attributes = machine.member(id).cloned();
            let is_published = attributes.clone().is_some_and(|attributes| {
                let (format_level, asks_for_levels) = (FORMAT_LEVEL, false);
                machine.has_published(&Publication { attributes, format_level, asks_for_levels })
            });
            if is_published {
                if id == own {
                    support.published = attributes;
                } else {
                    support.is_asked_for = true;
                }
                continue;
            }
            let name = attributes.as_ref().map(|attributes| attributes.name.clone());
            support.missing.push(name.unwrap_or_else(|| format!("{:x}", id.0)));
            if id == own {
                support.unpublished = attributes;
            }
        }
        support
    }
}

async fn support(gate: &Gate, consistency: Consistency) -> Result<Support, ServiceError> {
    let own = gate.info().member_id;
    gate.read(consistency, move |machine: &KvMachine| Support::of(machine, own)).await
}

/// Clears the levels that all members have published.
async fn withdraw(gate: &Gate, attributes: MemberAttributes) -> Result<(), ServiceError> {
    let publication = Publication { attributes, format_level: 0, asks_for_levels: true };
    gate.propose(&Command::PublishMember(publication)).await.map(drop)
}

/// Publishes that this member supports the latest format, asks the others for the same, and waits
/// until the cluster uses at least the `needed` level. If it does not in time, returns the names of
/// the members that run an earlier version, or are down.
pub async fn use_format(gate: &Gate, needed: u8) -> Result<Option<String>, ServiceError> {
    let deadline = Instant::now() + Duration::from_millis(PATIENCE_MS);
    // What others published before may no longer be true, so it does not count.
    let mut asks_for_levels = true;
    // A repeated request makes all members look missing for a moment.
    let mut fewest_missing = Vec::new();
    loop {
        let Support { used, unpublished, published, missing, .. } =
            support(gate, Consistency::Linearizable).await?;
        if used >= needed {
            return Ok(None);
        }
        if fewest_missing.is_empty() || missing.len() <= fewest_missing.len() {
            fewest_missing = missing;
        }
        if Instant::now() >= deadline {
            if let Some(attributes) = published.or(unpublished) {
                withdraw(gate, attributes).await?;
            }
            // The last answer may have come first.
            let used = support(gate, Consistency::Linearizable).await?.used;
            return Ok((used < needed).then(|| fewest_missing.join(", ")));
        }
        if let Some(attributes) = unpublished {
            let format_level = FORMAT_LEVEL;
            let publication = Publication { attributes, format_level, asks_for_levels };
            gate.propose(&Command::PublishMember(publication)).await?;
            asks_for_levels = false;
        } else {
            sleep(Duration::from_millis(POLL_MS)).await;
        }
    }
}

/// Lets copies skip a member that was just added, in case it never starts. The addition does not need
/// that, so this runs in the background, and the level stays if a member is down or not upgraded.
pub fn raise_for_added_member(gate: Arc<Gate>) {
    tokio::spawn(async move {
        let used = gate.read(Consistency::Stale, KvMachine::format_level).await;
        let Ok(..UNSTARTED_LEVEL) = used else { return };
        match use_format(&gate, UNSTARTED_LEVEL).await {
            // Until the next regular look, a new member with an earlier program could get its vote.
            Ok(None) => _ = require_latest_format(&gate).await,
            Ok(Some(members)) => tracing::info!(
                members,
                "the format level stays: some members are down or not upgraded"
            ),
            Err(error) => tracing::info!(?error, "cannot ask for the latest format level"),
        }
    });
}

/// Stops the members that run an earlier program, if the cluster uses the latest format. Returns
/// whether the log has the command for that.
pub async fn require_latest_format(gate: &Gate) -> bool {
    let required = gate.read(Consistency::Stale, KvMachine::required_level).await;
    // The gate refuses the command below its level.
    required.is_ok_and(|level| level >= FORMAT_LEVEL)
        || gate.propose(&Command::RequireLevel(FORMAT_LEVEL)).await.is_ok()
}

async fn share_entries(gate: &Gate) {
    let own = gate.info().member_id;
    let prepare = move |machine: &KvMachine| machine.hooks().answer_batches_of(own);
    loop {
        match gate.read(Consistency::Stale, prepare).await {
            Ok(()) => return gate.handle().share_entries(SHARED_ENTRIES),
            Err(ServiceError::Stopped) => return,
            Err(_) => sleep(Duration::from_millis(FOLLOW_MS)).await,
        }
    }
}

/// Publishes that this member supports the latest format as soon as another member needs it. Ends
/// when the cluster uses and requires it. From then on, this member's writes share entries.
pub async fn support_latest_format(handle: Handle<KvMachine>, info: Arc<ClusterInfo>) {
    let gate = Gate::new(handle, info);
    let mut pace = interval(Duration::from_millis(FOLLOW_MS));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut was_unused, mut has_asked, mut unanswered) = (false, false, 0);
    loop {
        pace.tick().await;
        let mut seen = support(&gate, Consistency::Stale).await;
        if let Ok(Support {
            used: ..FORMAT_LEVEL, is_asked_for: true, unpublished: Some(_), ..
        }) = seen
        {
            // A member that catches up passes requests that were withdrawn since.
            seen = support(&gate, Consistency::Linearizable).await;
        }
        let is_waiting = matches!(seen, Ok(Support { published: Some(_), .. }));
        unanswered = if is_waiting { unanswered + 1 } else { 0 };
        // If a proposal fails, a later look repeats it.
        match seen {
            Ok(Support { used: FORMAT_LEVEL.., .. }) => {
                if require_latest_format(&gate).await {
                    break;
                }
                continue;
            }
            // An earlier program on this member may have dropped some levels. So its first answer
            // asks again: all members must count the same publications.
            Ok(Support { is_asked_for: true, unpublished: Some(attributes), .. }) => {
                let (format_level, asks_for_levels) = (FORMAT_LEVEL, !has_asked);
                let publication = Publication { attributes, format_level, asks_for_levels };
                has_asked |= gate.propose(&Command::PublishMember(publication)).await.is_ok();
            }
            Ok(Support { published: Some(attributes), .. }) if unanswered >= ABANDONED_LOOKS => {
                _ = withdraw(&gate, attributes).await;
                unanswered = 0;
            }
            Err(ServiceError::Stopped) => return,
            Ok(_) | Err(_) => {}
        }
        was_unused = true;
    }
    const { assert!(FORMAT_LEVEL == UNSTARTED_LEVEL, "writes must still share entries at this level") };
    share_entries(&gate).await;
    if was_unused {
        tracing::info!(
            format_level = FORMAT_LEVEL,
            "the cluster now uses the latest format: members can no longer be downgraded to an \
             earlier version"
        );
    }
}

#[cfg(test)]
mod tests {
    use testkit_core::PATIENCE;
    use tokio::time::timeout;

    use super::*;
    use crate::test_member::{OTHER, OWN, cluster_info, start_member};

    async fn publish(gate: &Gate, member_id: u64, format_level: u8) {
        let attributes = MemberAttributes { member_id, ..MemberAttributes::default() };
        let publication = Publication { attributes, format_level, asks_for_levels: false };
        gate.propose(&Command::PublishMember(publication)).await.expect("it leads");
    }

    async fn upgraded(handle: &Handle<KvMachine>) -> Gate {
        let gate = Gate::new(handle.clone(), cluster_info());
        publish(&gate, OWN, 0).await;
        publish(&gate, OTHER, 0).await;
        gate
    }

    async fn current(gate: &Gate) -> Support {
        support(gate, Consistency::Linearizable).await.expect("it leads")
    }

    #[tokio::test]
    async fn a_refused_request_raises_no_level_when_the_last_member_is_ready() {
        let running = start_member();
        let gate = upgraded(running.handle()).await;
        assert!(use_format(&gate, FORMAT_LEVEL).await.expect("it leads").is_some());
        publish(&gate, OTHER, FORMAT_LEVEL).await;
        assert_eq!(current(&gate).await.used, 0);
    }

    #[tokio::test]
    async fn a_level_is_required_only_after_its_rise() {
        let running = start_member();
        let gate = upgraded(running.handle()).await;
        let required = async || gate.read(Consistency::Stale, KvMachine::required_level).await;
        publish(&gate, OWN, FORMAT_LEVEL).await;
        assert!(!require_latest_format(&gate).await);
        assert_eq!((current(&gate).await.used, required().await), (0, Ok(0)));

        publish(&gate, OTHER, FORMAT_LEVEL).await;
        let follow = support_latest_format(running.handle().clone(), cluster_info());
        timeout(PATIENCE, follow).await.expect("in time");
        assert_eq!(required().await, Ok(FORMAT_LEVEL));
    }

    #[tokio::test]
    async fn the_rise_for_an_added_member_is_required_at_once() {
        let running = start_member();
        let gate = Arc::new(upgraded(running.handle()).await);
        raise_for_added_member(Arc::clone(&gate));
        let required = async {
            let mut pace = interval(Duration::from_millis(POLL_MS));
            while current(&gate).await.published.is_none() {
                pace.tick().await;
            }
            publish(&gate, OTHER, FORMAT_LEVEL).await;
            while gate.read(Consistency::Stale, KvMachine::required_level).await != Ok(FORMAT_LEVEL)
            {
                pace.tick().await;
            }
        };
        timeout(PATIENCE, required).await.expect("in time");
    }

    #[tokio::test]
    async fn an_abandoned_request_is_withdrawn() {
        let running = start_member();
        let gate = upgraded(running.handle()).await;
        publish(&gate, OWN, FORMAT_LEVEL).await;
        tokio::spawn(support_latest_format(running.handle().clone(), cluster_info()));
        let withdrawn = async {
            let mut pace = interval(Duration::from_millis(POLL_MS));
            while current(&gate).await.published.is_some() {
                pace.tick().await;
            }
        };
        timeout(PATIENCE, withdrawn).await.expect("in time");
    }
}
