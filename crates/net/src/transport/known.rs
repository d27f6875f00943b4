//! The member list as this member knows it. The log defines it, but may be far behind after an
//! absence. Peers therefore send the list they know. It only serves to find and admit peers that
//! can bring the log up to date. It counts in no majority, since the core uses the log alone, and
//! it does not say which incarnation of a member is genuine.
//!
//! For example, C is down while D and E replace A and B. C's log then names only members that are gone,
//! so C would refuse the leader D. D sends its list first. C then admits D, and gets the missing entries.

use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_raft::{Configuration, Member};

use super::config::PeerIdentity;
use super::restores::is_restored;
use crate::description::Description;
use crate::url::Url;

#[derive(Debug)]
pub(super) struct Known {
    own: PeerIdentity,
    /// Maximum number of members in a list from a peer.
    members_max: usize,
    /// The configuration in force by the log.
    logged: Configuration,
    /// The latest configuration from a peer. Used until the log reaches its version.
    received: Configuration,
}

impl Known {
    /// `received` counts only if it contains this member.
    pub(super) fn new(own: PeerIdentity, members_max: usize, received: &Configuration) -> Self {
        let received = match received.members.contains_key(&own.member) {
            true => without_incarnations(received.clone()),
            false => Configuration::default(),
        };
        Self { own, members_max, logged: Configuration::default(), received }
    }

    pub(super) fn set_logged(&mut self, configuration: Configuration) {
        self.logged = configuration;
    }

    /// Takes a configuration from a peer, and returns whether it changed anything. It must be newer
    /// and contain this member with its incarnation. It must also follow as many recoveries as this
    /// member knows of, or a cluster could adopt the members of an earlier one with the same ID.
    /// For the same reason, both or neither must be of a restored cluster.
    pub(super) fn receive(&mut self, configuration: Configuration) -> bool {
        let Some(own) = configuration.members.get(&self.own.member) else { return false };
        let is_own_incarnation = own.incarnation == 0
            || own.incarnation == self.own.incarnation.0
            || self.own.incarnation.is_reborn();
        let latest = self.latest();
        let is_news = is_own_incarnation
            && configuration.version > latest
            && (latest == 0 || configuration.recoveries() == recoveries(latest))
            && (latest == 0 || is_restored(configuration.version) == is_restored(latest))
            && configuration.members.len() <= self.members_max;
        if is_news {
            self.received = without_incarnations(configuration);
        }
        is_news
    }

    /// The members to connect to and to admit.
    pub(super) fn combined(&self) -> Configuration {
        let Self { logged, received, .. } = self;
        if self.log_has_latest() {
            return logged.clone();
        }
        if logged.recoveries() < received.recoveries() {
            // Those members were given up, or belong to the cluster that this one was copied from.
            return received.clone();
        }
        // While the log catches up, all members of its configurations may be gone; the received
        // ones are there. Where the addresses of a member differ, both are tried.
        let mut known = received.clone();
        for (&id, member) in &logged.members {
            let entry = known.members.entry(id).or_insert_with(|| member.clone());
            let mut description = Description::of(entry);
            let mut logged_urls = Description::of(member).peer_urls;
            logged_urls.retain(|url| !description.peer_urls.contains(url));
            description.peer_urls.extend(logged_urls);
            *entry = Member { incarnation: member.incarnation, context: description.encode() };
        }
        known
    }

    /// The latest configuration, to be sent to others. Earlier ones are left out: a removed member
    /// may have had the URLs of a new one.
    pub(super) fn latest_alone(&self) -> &Configuration {
        if self.log_has_latest() { &self.logged } else { &self.received }
    }

    /// The URLs of this member in the latest configuration.
    pub(super) fn own_urls(&self) -> Option<Vec<Url>> {
        self.latest_alone().members.get(&self.own.member).map(|own| Description::of(own).peer_urls)
    }

    pub(super) fn logged_version(&self) -> u64 {
        self.logged.version
    }

    fn log_has_latest(&self) -> bool {
        self.logged.version >= self.received.version && !self.logged.members.is_empty()
    }

    fn latest(&self) -> u64 {
        self.logged.version.max(self.received.version)
    }

    /// The version of the latest configuration that contains this member.
    fn latest_with_self(&self) -> Option<u64> {
        let known = [&self.logged, &self.received].into_iter();
        let with_self = known.filter(|known| known.members.contains_key(&self.own.member));
        with_self.map(|known| known.version).max()
    }
}

/// The versions in [`Known`] that handshakes send and that refusals are compared with.
#[derive(Debug, Default)]
pub(super) struct Standing(Mutex<Versions>);

#[derive(Debug, Default)]
struct Versions {
    latest: u64,
    latest_with_self: Option<u64>,
}

impl Standing {
    pub(super) fn update(&self, known: &Known) {
        let (latest, latest_with_self) = (known.latest(), known.latest_with_self());
        *self.lock() = Versions { latest, latest_with_self };
    }

    /// The version of the latest configuration that this member knows.
    pub(super) fn latest(&self) -> u64 {
        self.lock().latest
    }

    /// Whether the committed configuration of this version, which does not contain this member,
    /// ends its membership. It does if it is later than every known one that contains the member,
    /// because member IDs are not reused. A new member that knows of no such configuration cannot
    /// tell.
    pub(super) fn is_ended_by(&self, committed: u64) -> bool {
        self.lock().latest_with_self.is_some_and(|version| committed > version)
    }

    /// How often the cluster was recovered by force, as far as this member knows.
    pub(super) fn recoveries(&self) -> u64 {
        recoveries(self.latest())
    }

    fn lock(&self) -> MutexGuard<'_, Versions> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn without_incarnations(mut configuration: Configuration) -> Configuration {
    for member in configuration.members.values_mut() {
        member.incarnation = 0;
    }
    configuration
}

/// How often the cluster was recovered by force before the configuration of this version.
pub(super) fn recoveries(version: u64) -> u64 {
    Configuration { version, ..Configuration::default() }.recoveries()
}

#[cfg(test)]
mod tests {
    use quorate_raft::NodeId;

    use super::*;
    use crate::identity::Incarnation;

    const OWN: NodeId = NodeId(1);
    const INCARNATION: Incarnation = Incarnation(11);
    const MEMBERS_MAX: usize = 4;

    fn new(received: &Configuration) -> Known {
        let own = PeerIdentity { cluster: 1, member: OWN, incarnation: INCARNATION };
        Known::new(own, MEMBERS_MAX, received)
    }

    fn of(version: u64, ids: &[u64]) -> Configuration {
        let members = ids.iter().map(|&id| NodeId(id));
        Configuration { version, ..Configuration::of_voters(members) }
    }

    fn ids(known: &Known) -> Vec<u64> {
        known.combined().members.keys().map(|id| id.0).collect()
    }

    #[test]
    fn a_received_list_is_used_until_the_log_reaches_its_version() {
        let mut known = new(&Configuration::default());
        known.set_logged(of(3, &[1, 2, 3]));
        assert!(!known.receive(of(3, &[1, 8])), "not newer");
        assert!(!known.receive(of(9, &[7, 8])), "without this member");
        assert!(known.receive(of(9, &[1, 8])));
        assert_eq!(ids(&known), [1, 2, 3, 8]);
        known.set_logged(of(8, &[1, 3, 7]));
        assert_eq!(ids(&known), [1, 3, 7, 8]);
        known.set_logged(of(9, &[1, 8]));
        assert_eq!(ids(&known), [1, 8]);
        // The log was truncated.
        known.set_logged(of(8, &[1, 3, 7]));
        assert_eq!(ids(&known), [1, 3, 7, 8]);
    }

    #[test]
    fn only_a_later_committed_configuration_ends_a_membership() {
        let standing = Standing::default();
        let mut known = new(&of(10, &[1, 8]));
        standing.update(&known);
        // A new member may know more than a peer whose log is behind.
        assert!(!standing.is_ended_by(9) && !standing.is_ended_by(10) && standing.is_ended_by(11));
        known.set_logged(of(12, &[2, 3]));
        standing.update(&known);
        assert_eq!(standing.latest(), 12);
        assert!(standing.is_ended_by(11));
        known.set_logged(of(13, &[1, 2, 3]));
        standing.update(&known);
        assert!(!standing.is_ended_by(13));
        // A new member whose log does not contain it yet, and that has lost the received list.
        let mut joining = new(&Configuration::default());
        joining.set_logged(of(3, &[2, 3]));
        standing.update(&joining);
        assert!(!standing.is_ended_by(9));
    }

    #[test]
    fn a_received_list_changes_addresses_but_not_incarnations() {
        let member = |incarnation, url: &str| Member {
            incarnation,
            context: format!("={url}").into_bytes().into(),
        };
        let with = |version, members: &[(u64, Member)]| {
            let members = members.iter().map(|(id, member)| (NodeId(*id), member.clone()));
            Configuration { version, members: members.collect(), ..Configuration::default() }
        };
        let own = |incarnation| member(incarnation, "http://own:1");
        let mut known = new(&Configuration::default());
        known.set_logged(with(3, &[(1, own(11)), (2, member(22, "http://old:1"))]));
        let moved =
            |incarnation| with(7, &[(1, own(incarnation)), (2, member(99, "http://new:1"))]);
        assert!(!known.receive(moved(12)), "for another incarnation of this member");
        let recovered = Configuration { version: (1 << 32) | 7, ..moved(11) };
        assert!(!known.receive(recovered), "after an unknown recovery");
        let restored = Configuration { version: crate::transport::RESTORED_VERSION, ..moved(11) };
        assert!(!known.receive(restored), "of a cluster that was restored without it");
        let many: Vec<_> = (1..=5).map(|id| (id, own(11))).collect();
        assert!(!known.receive(with(7, &many)), "too many");
        assert!(known.receive(moved(11)));
        let combined = known.combined();
        let peer = &combined.members[&NodeId(2)];
        assert_eq!(peer.incarnation, 22);
        let urls: Vec<_> =
            Description::of(peer).peer_urls.iter().map(ToString::to_string).collect();
        assert_eq!(urls, ["http://new:1", "http://old:1"]);
    }
}
