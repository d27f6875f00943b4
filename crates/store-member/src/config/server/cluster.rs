//! The initial members of the cluster, with the IDs that etcd derives from their URLs.

use std::collections::BTreeMap;

use quorate_net::identity::{ClusterId, cluster_id, member_id};
use quorate_net::url::Url;
use quorate_raft::NodeId;

use super::super::flags::Flags;
use super::error::ConfigError;
use super::urls::{seen_from_outside, urls};
use super::{ClusterMember, InitialState};
use quorate_net::interfaces::own_address;

const ADVERTISED: &str = "initial-advertise-peer-urls";
const LISTENING: &str = "listen-peer-urls";

pub(super) struct InitialCluster {
    /// The member that is being configured.
    pub(super) member: NodeId,
    pub(super) cluster: ClusterId,
    /// See [`ServerConfig::members`](super::ServerConfig::members).
    pub(super) members: BTreeMap<NodeId, ClusterMember>,
}

impl InitialCluster {
    /// The cluster that the flags describe, for a member without data.
    pub(super) fn from_flags(
        flags: &Flags,
        name: &str,
        state: InitialState,
    ) -> Result<Self, ConfigError> {
        let advertised = urls(flags, ADVERTISED)?;
        let outside = seen_from_outside(flags, ADVERTISED, LISTENING, own_address)?;
        let outside = outside.map_or_else(|| advertised.clone(), |url| vec![url]);
        let by_name = match flags.text("initial-cluster") {
            Some(text) => members_by_name(text, state)?,
            None => BTreeMap::from([(name.to_owned(), outside.clone())]),
        };
        let own = by_name.get(name).ok_or_else(|| ConfigError::OwnNameMissing(name.to_owned()))?;
        if !Url::lead_to_same(&outside, own) && !Url::lead_to_same(&advertised, own) {
            return Err(own_urls_differ(name, own, flags.value(ADVERTISED)));
        }
        let own = own.clone();
        Ok(Self::of(flags, &own, by_name))
    }

    /// The same for a member with data, which knows its cluster. `--initial-cluster` may be
    /// outdated or invalid: it only serves to find peers.
    pub(super) fn of_member_with_data(flags: &Flags, name: &str) -> Result<Self, ConfigError> {
        let advertised = urls(flags, ADVERTISED)?;
        let listed = flags.text("initial-cluster").unwrap_or_default();
        let mut by_name = members_by_name(listed, InitialState::Existing).unwrap_or_default();
        // By default, its URL is the one that it had at its first start.
        let is_default = seen_from_outside(flags, ADVERTISED, LISTENING, own_address)?.is_some();
        if flags.text(ADVERTISED).is_some() && !is_default {
            by_name.retain(|_, urls| !urls.iter().any(|url| advertised.contains(url)));
            by_name.insert(name.to_owned(), advertised.clone());
        }
        let own = by_name.get(name).cloned().unwrap_or(advertised);
        Ok(Self::of(flags, &own, by_name))
    }

    fn of(flags: &Flags, own: &[Url], by_name: BTreeMap<String, Vec<Url>>) -> Self {
        let token = match flags.value("discovery-token") {
            "" => flags.value("initial-cluster-token"),
            token => token,
        };
        let id = |urls: &[Url]| {
            let urls: Vec<_> = urls.iter().map(Url::to_string).collect();
            member_id(&urls, token, None)
        };
        let member = id(own);
        let members = BTreeMap::from_iter(
            by_name
                .into_iter()
                .map(|(name, peer_urls)| (id(&peer_urls), ClusterMember { name, peer_urls })),
        );
        let ids: Vec<NodeId> = members.keys().copied().collect();
        Self { member, cluster: cluster_id(&ids), members }
    }
}

fn own_urls_differ(name: &str, own: &[Url], advertised: &str) -> ConfigError {
    let (name, advertised) = (name.to_owned(), advertised.to_owned());
    match own {
        [url] => ConfigError::OwnUrlDiffers { name, cluster: url.clone(), advertised },
        urls => {
            let cluster: Vec<_> = urls.iter().map(|url| format!("{name}={url}")).collect();
            ConfigError::OwnUrlsDiffer { cluster: cluster.join(","), advertised }
        }
    }
}

/// The sorted URLs of each member, at least one. A member with several URLs is listed once for
/// each.
pub(crate) fn members_by_name(
    text: &str,
    state: InitialState,
) -> Result<BTreeMap<String, Vec<Url>>, ConfigError> {
    let mut by_name: BTreeMap<String, Vec<Url>> = BTreeMap::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        // A password may precede the host.
        let form = || match part.rsplit_once('@') {
            Some((_, rest)) => ConfigError::MemberForm(format!("...@{rest}")),
            None => ConfigError::MemberForm(part.to_owned()),
        };
        let (name, url) = part.split_once('=').ok_or_else(form)?;
        if name.is_empty() {
            // `member add` prints members like this that were added but have not started. A joining
            // member does not need them.
            match state {
                InitialState::Existing => continue,
                InitialState::New => return Err(form()),
            }
        }
        let url =
            Url::parse(url).map_err(|error| ConfigError::Url { flag: "initial-cluster", error })?;
        let taken = by_name.iter().find(|(_, urls)| urls.contains(&url));
        if let Some((first, _)) = taken.filter(|(first, _)| *first != name) {
            let (first, second) = (first.clone(), name.to_owned());
            return Err(ConfigError::DuplicateUrl { url, first, second });
        }
        if taken.is_none() {
            by_name.entry(name.to_owned()).or_default().push(url);
        }
    }
    by_name.values_mut().for_each(|urls| urls.sort_by_key(Url::to_string));
    Ok(by_name)
}
