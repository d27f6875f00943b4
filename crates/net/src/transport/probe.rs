//! Finds out which process answers at an address. A receiver greets before it judges its caller, so a
//! probe needs no admission, and causes no further probe.
//!
//! For example, a copy of B calls A, and A probes B's recorded address. The greeting from there has the
//! claim of B's original, so A knows that the original still runs, and closes the probe unanswered.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_raft::NodeId;
use quorate_raft_founding::meeting::Meeting;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::config::{Links, TransportConfig};
use super::dial::Dialer;
use super::history::Greeting;
use super::inbound::Inbound;
use crate::identity::ClusterId;
use crate::tls::PeerCertificate;
use crate::url::Url;

/// Addresses that one caller can make this member dial.
const ADDRESSES_MAX: usize = 64;

/// The process at an address.
pub(super) struct Resident {
    pub(super) url: Url,
    pub(super) greeting: Greeting,
    /// Only if it is valid for that URL.
    certificate: Option<PeerCertificate>,
}

/// Returns the member of this cluster that answers at each of these URLs, if one does. Certificates
/// prove at most the host, so a handshake must still check the member.
pub async fn identify(
    config: &TransportConfig,
    links: &Links,
    urls: Vec<Url>,
    cluster: ClusterId,
) -> BTreeMap<Url, NodeId> {
    let residents = start(config, links, urls).join_all().await.into_iter().flatten();
    let members = residents.filter(|resident| resident.greeting.introduction.cluster == cluster.0);
    members.map(|resident| (resident.url, resident.greeting.introduction.member)).collect()
}

/// Probes the addresses concurrently.
pub(super) fn all(inbound: &Inbound, urls: Vec<Url>) -> JoinSet<Option<Resident>> {
    start(&inbound.config, &inbound.links, urls)
}

fn start(config: &TransportConfig, links: &Links, urls: Vec<Url>) -> JoinSet<Option<Resident>> {
    let deadline = Duration::from_millis(config.handshake_timeout_ms);
    let mut probes = JoinSet::new();
    for url in urls.into_iter().take(ADDRESSES_MAX) {
        let dialer = Dialer::anonymous(config, links, &url);
        probes.spawn(async move {
            let (stream, greeting) = timeout(deadline, dialer.probe(&url)).await.ok()??;
            let certificate =
                stream.peer_certificate().filter(|shown| shown.is_valid_for(url.host()));
            Some(Resident { url, greeting, certificate })
        });
    }
    probes
}

/// Asks the members in the list of a caller that cannot prove who it is. Returns the URLs of those
/// that [prove its history](Meeting::is_proved_by), if they are enough.
pub(super) async fn witnesses(
    inbound: &Inbound,
    meeting: Meeting<'_>,
    urls: &[Url],
) -> Option<Vec<Url>> {
    let _permit = inbound.proofs.try_acquire().ok()?;
    let mut probes = all(inbound, urls.iter().filter(|url| url.is_secure()).cloned().collect());
    let mut witnesses: Vec<Resident> = Vec::new();
    while let Some(probed) = probes.join_next().await {
        // One stolen certificate must not speak for two members.
        let is_new = |resident: &Resident| {
            resident.certificate.is_some()
                && witnesses.iter().all(|other| other.certificate != resident.certificate)
                && meeting.is_witness(&resident.greeting.introduction)
        };
        witnesses.extend(probed.ok().flatten().filter(is_new));
        if meeting.is_proved_by(witnesses.iter().map(|witness| &witness.greeting.introduction)) {
            return Some(witnesses.into_iter().map(|witness| witness.url).collect());
        }
    }
    None
}
