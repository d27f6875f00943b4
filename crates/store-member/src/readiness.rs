//! Announces that a member serves clients. The replica decides when that is
//! (`quorate_replica::Readiness`).

use std::sync::Arc;
use std::time::Duration;

use quorate_api::etcd::{ClusterInfo, Health, follow_upgrade, publish, support_latest_format};
use quorate_process::notify::{self, Notice};
use quorate_raft_runtime::Handle;
use quorate_replica::{QUORUM_WAIT_MS, Readiness};
use quorate_store_service::Gate;
use quorate_store_service::format_level::require_latest_format;
use quorate_store_service::machine::{FORMAT_LEVEL, KvMachine, MemberAttributes, Publication};

use crate::config::{InitialState, ServerConfig, Url};

/// Pause after a read that failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Publishes this member's name and URLs, which takes a quorum. Then logs that it is ready, in the
/// words that etcd's tools wait for. Ends when the cluster uses all formats that this member knows.
pub(super) async fn announce(
    config: ServerConfig,
    handle: Handle<KvMachine>,
    info: Arc<ClusterInfo>,
    health: Health,
) {
    let client_urls = config.advertise_client_urls.iter().map(Url::to_string).collect();
    let (member, cluster) = (info.member_id, info.cluster_id);
    let attributes =
        MemberAttributes { member_id: member.0, name: config.name.clone(), client_urls };
    let published = async {
        let publication = choose_level(&config, &handle, attributes).await;
        publish(handle.clone(), Arc::clone(&info), publication.clone()).await;
        // A new cluster should refuse earlier programs before it reports that it is ready.
        require_latest_format(&Gate::new(handle.clone(), Arc::clone(&info))).await;
        publication
    };
    let (publication, ()) = tokio::join!(published, warn_without_quorum(&handle));
    health.set(true).await;
    let listening = config.listen_client_urls.iter().chain(&config.http.listen_urls);
    for url in listening {
        tracing::info!(
            address = %url.address(),
            name = config.name,
            member = %format_args!("{:x}", member.0),
            %cluster,
            "ready to serve client requests"
        );
    }
    notify::send(&[Notice::Ready]);
    let long_requests = async {
        if config.allows_long_requests() {
            follow_upgrade(handle.clone(), Arc::clone(&info), publication).await;
        }
    };
    tokio::join!(long_requests, support_latest_format(handle.clone(), Arc::clone(&info)));
}

/// A cluster that uses a later level can no longer be downgraded. So only founders publish it at
/// once, and members that need it for long requests. Others wait until a client needs it.
async fn choose_level(
    config: &ServerConfig,
    handle: &Handle<KvMachine>,
    attributes: MemberAttributes,
) -> Publication {
    let latest = Publication { attributes, format_level: FORMAT_LEVEL, ..Publication::default() };
    let may_found = config.initial_state == InitialState::New;
    let has_long_requests = config.allows_long_requests();
    loop {
        let (own, publication) = (handle.status().id, latest.clone());
        let is_due = move |machine: &KvMachine| {
            (may_found && machine.member(own).is_none())
                || (has_long_requests && machine.format_level() == 0)
                || machine.has_published(&publication)
        };
        match handle.read(is_due).await {
            Ok(true) => return latest,
            Ok(false) => return Publication { format_level: 0, ..latest },
            Err(_no_quorum) => tokio::time::sleep(RETRY_PAUSE).await,
        }
    }
}

/// Waits until clients are admitted, and warns if there is no quorum.
async fn warn_without_quorum(handle: &Handle<KvMachine>) {
    let mut readiness = handle.readiness_changes();
    let admitted = readiness.wait_for(|readiness| *readiness != Readiness::Waiting).await;
    if admitted.is_ok_and(|readiness| *readiness == Readiness::WithoutQuorum) {
        tracing::warn!(
            waited_ms = QUORUM_WAIT_MS,
            applied = handle.status().applied.0,
            "no quorum yet: only serializable reads succeed, from the last state that this member \
             knows to be committed"
        );
    }
}
