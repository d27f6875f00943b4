//! The store's part in a [start](quorate_raft_runtime::upkeep::start): its flags, its files, and its
//! errors. The members of `quorate server` and Consul's servers share it.

use quorate_net::identity::Incarnation;
use quorate_net::transport::{Caller, Inquiry, Links, PeerListener, RosterError};
use quorate_raft::{Configuration, NodeId};
use quorate_raft_founding::life::{Joins, Obstacle, Part, Settings};
use quorate_raft_runtime::upkeep::start::{self, Heard, Host, Place, Ready, Start};
use quorate_raft_runtime::upkeep::{SplitError, Superseded};
use quorate_store::Trust;
use quorate_wal::{Identity, WalConfig};

use crate::config::{InitialState, ServerConfig, Url};
use crate::data_directory::{DataDirectory, DataDirectoryError, check_owner, first_configuration};
use crate::joining::{JoinError, StoredList, inquiry, load_joined, store_joined};
use crate::opening::{self, Opened};
use crate::own_certificate::{self, PeerUrls};
use crate::reachability::warn_if_moved;
use crate::{StartError, etcd_peers, recovery, split};

/// Total time to find the member's ID. The other members may still be starting.
const SEEKING_MS_MAX: u64 = 30_000;
/// With fewer members, the others are no quorum.
const REJOINING_MEMBERS_MIN: usize = 3;

struct Member<'a> {
    config: &'a ServerConfig,
    consul: Option<&'a quorate_consul::Prepared>,
    links: &'a Links,
    trust: Trust,
    /// Whether this start has created the log.
    is_new: bool,
}

/// Opens the member's data, and first creates it if there is none.
pub(super) async fn open_data(
    config: &ServerConfig,
    consul: Option<&quorate_consul::Prepared>,
    listeners: &[PeerListener],
    links: &Links,
    trust: Trust,
) -> Result<(Opened, Configuration), StartError> {
    let (cluster, member) = (config.cluster.0, config.member.0);
    let identity = Identity { cluster, member, incarnation: Incarnation::fresh().0 };
    let founder = Some(Place { identity, members: first_configuration(config), is_founder: true });
    let paths = &config.directories().paths();
    let mut host = Member { config, consul, links, trust, is_new: false };
    let Ready { data, members } =
        Start { settings: settings(config), founder, paths, listeners }.run(&mut host).await?;
    if !host.is_new {
        let member = NodeId(data.data.log.identity().member);
        own_certificate::check(config, PeerUrls::recorded(config, member, &members)).await?;
        if !records_own_url(config) {
            warn_if_moved(config, member, &members);
        }
    }
    Ok((data, members))
}

fn settings(config: &ServerConfig) -> Settings {
    let part = match config.initial_state {
        InitialState::Existing => Part::Joiner,
        InitialState::New if config.peers().next().is_none() => Part::LoneFounder,
        InitialState::New => Part::Founder(config.founders),
    };
    let may_rejoin = config.auto_rejoin && config.members.len() >= REJOINING_MEMBERS_MIN;
    Settings {
        part,
        joins: if may_rejoin { Joins::Own } else { Joins::Restored },
        seeking_ms_max: SEEKING_MS_MAX,
        refreshes: part == Part::Joiner,
    }
}

/// Such a server of Consul may start at any address, also at the former one of another member.
fn records_own_url(config: &ServerConfig) -> bool {
    config.consul_links.as_ref().is_some_and(|links| links.returns)
}

impl Host for Member<'_> {
    type Data = Opened;
    type Error = StartError;

    fn explain_disk(error: SplitError) -> StartError {
        error.into()
    }

    fn needs_choice(&self, member: &Superseded) -> bool {
        !self.config.auto_rejoin || split::may_hold_writes(member)
    }

    async fn has_log(&mut self) -> Result<bool, StartError> {
        let has_log = DataDirectory::has_log(self.config.directories())?;
        if !has_log {
            own_certificate::check(self.config, PeerUrls::in_flags(self.config)).await?;
        } else if self.config.force_new_cluster {
            recovery::flag::force_new_cluster(self.config, self.links).await?;
        }
        Ok(has_log)
    }

    fn inquiry(&self, referred: &[Url]) -> Inquiry {
        let mut inquiry = inquiry(self.config, self.links);
        inquiry.peers.extend_from_slice(referred);
        inquiry
    }

    async fn check_peers(&self, failures: &[(Url, RosterError)]) -> Result<(), StartError> {
        Ok(etcd_peers::check(failures, self.links).await?)
    }

    fn report_silence(&self, peers: &[Url], error: Option<&RosterError>) {
        tracing::warn!(
            peers = Url::list(peers),
            error = error.map(ToString::to_string),
            "this member has no data, and waits until these peers answer, because they may have its \
             cluster's data. To create a new cluster without them, set --initial-cluster-wait=false"
        );
    }

    fn create_log(&mut self, place: &Place) -> Result<(), StartError> {
        if !place.is_founder {
            store_joined(&self.config.data_directory, &place.members)
                .map_err(DataDirectoryError::from)?;
        }
        let (paths, first) = (self.config.directories().paths(), place.first_configuration());
        let created = paths.create_log(place.identity, first, WalConfig::default());
        created.map_err(DataDirectoryError::from)?;
        (self.is_new, self.trust) = (true, Trust::Full);
        Ok(recovery::flag::use_up_if_set(self.config)?)
    }

    fn open(&mut self) -> Result<start::Opened<Opened>, StartError> {
        let opened = opening::open(self.config, self.trust)?;
        let Opened { data, machine } = &opened;
        let (owner, logged) = (data.log.identity(), data.recovered.configuration());
        let member = NodeId(owner.member);
        // With another member's node name too, a server has not moved, but has the wrong directory.
        let named = self.consul.and_then(|consul| consul.member_with_own_name(machine.registry()));
        if !records_own_url(self.config) || named.is_some_and(|named| named != member) {
            check_owner(data, self.config, |id| Some(machine.member(id)?.name.clone()))?;
        }
        let members = if logged.members.contains_key(&member) {
            Some(logged.clone())
        } else {
            match load_joined(&self.config.data_directory) {
                // The log has not yet reached the entry that added this member, or it was removed.
                StoredList::Found(list) => Some(list),
                StoredList::Missing if logged.members.is_empty() => None,
                // Initial members are in the log from the start, so this one was removed.
                StoredList::Missing => Some(Configuration::of_voters([member])),
                StoredList::Damaged => Some(logged.clone()),
            }
        };
        Ok(start::Opened { data: opened, owner, members })
    }

    fn explain(&self, obstacle: Obstacle, heard: &mut Heard) -> StartError {
        let (own, roster) = (self.config.peer_urls(self.config.member), heard.latest.as_ref());
        let listed = roster.and_then(|roster| roster.find(&own));
        let member = listed.map_or(self.config.member, |(id, _)| id).0;
        let (cluster, urls) =
            (roster.map_or(self.config.cluster, |it| it.cluster), Url::list(&own));
        StartError::Join(match obstacle {
            Obstacle::SecondCluster => return split::choice_needed(self.config, &heard.referred),
            Obstacle::Expected => {
                let Caller { cluster, member, expects } = heard.caller.expect("it was called");
                JoinError::Expected { cluster, by: member.0, member: expects.0 }
            }
            Obstacle::TwoClusters | Obstacle::OtherFounders => JoinError::TwoClusters,
            Obstacle::OldPeer => {
                JoinError::OldPeer { url: heard.answers.old_peer().expect("it answered").clone() }
            }
            Obstacle::DataLost => JoinError::DataLost { cluster, member, urls },
            Obstacle::Added => JoinError::IsAdded { cluster, member, urls },
            Obstacle::Removed => JoinError::IsRemoved { cluster, urls },
            Obstacle::Unlisted => JoinError::NotAdded { cluster, urls },
            Obstacle::AllJoin => {
                JoinError::NobodyRuns { waiting: Url::list(&Vec::from_iter(heard.seekers.clone())) }
            }
            Obstacle::NoPeers | Obstacle::NoAnswer => match heard.answers.failures.pop() {
                Some((address, error)) => JoinError::NoAnswer { address, error },
                None => JoinError::NobodyElse,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_net::description::Description;
    use quorate_net::transport::{
        Admission, Delivery, Inbox, PeerIdentity, PeerTransport, SnapshotOffer, TransportConfig,
        answer_during,
    };
    use quorate_raft::{Envelope, Member};
    use tempfile::TempDir;
    use tokio::net::TcpListener;
    use tokio::time::timeout;

    use super::*;
    use crate::config::Flags;

    /// Ignores everything.
    struct NoInbox;

    impl Inbox for NoInbox {
        fn deliver(&self, _envelope: Envelope) {}
        fn unreachable(&self, _peer: NodeId) {}
        fn reborn(&self, _peer: NodeId) {}
        fn snapshot_advanced(&self, _to: NodeId) {}
        fn snapshot_sent(&self, _to: NodeId, _delivery: Delivery) {}
        fn snapshot_offered(&self, _offer: &SnapshotOffer) -> Admission {
            Admission::Unwanted
        }
    }

    /// A configuration of members with these IDs and URLs.
    fn configuration(version: u64, members: &[(u64, &Url)]) -> Configuration {
        let members = members.iter().map(|&(id, url)| {
            let description = Description { peer_urls: vec![url.clone()], ..Default::default() };
            (NodeId(id), Member { incarnation: 0, context: description.encode() })
        });
        Configuration { version, members: members.collect(), ..Configuration::default() }
    }

    async fn port() -> (TcpListener, Url) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        (listener, Url::new("127.0.0.1", port))
    }

    /// A URL that refuses connections.
    fn dead_url() -> Url {
        Url::new("127.0.0.1", testkit_core::free_port())
    }

    /// Starts a member of this cluster that answers with this configuration.
    fn answers(
        cluster: u64,
        member: u64,
        port: TcpListener,
        known: &Configuration,
    ) -> PeerTransport {
        let (member, incarnation) = (NodeId(member), Incarnation(member));
        let identity = PeerIdentity { cluster, member, incarnation };
        let (inbox, listener): (Arc<dyn Inbox>, _) =
            (Arc::new(NoInbox), PeerListener { listener: port.into(), tls: None });
        let config = TransportConfig::default();
        PeerTransport::start(&config, &Links::default(), identity, known, vec![listener], &inbox)
    }

    /// The member `a` at `own`. `others` continues its `--initial-cluster`.
    fn config(directory: &TempDir, own: &Url, others: &str, state: &str) -> ServerConfig {
        let flags = [
            "--name=a".to_owned(),
            format!("--data-dir={}", directory.path().display()),
            format!("--initial-advertise-peer-urls={own}"),
            format!("--initial-cluster=a={own},{others}"),
            format!("--initial-cluster-state={state}"),
        ];
        ServerConfig::from_flags(&Flags::parse(flags, []).expect("flags")).expect("good flags")
    }

    /// Returns the member's ID, and the version of its member list.
    async fn start(config: &ServerConfig) -> Result<(u64, u64), String> {
        let opened = open_data(config, None, &[], &Links::default(), Trust::Full).await;
        let (opened, members) = opened.map_err(|error| error.to_string())?;
        Ok((opened.data.log.identity().member, members.version))
    }

    /// Member 3 was removed and member 4 has its URL. The only member in the flags does not know
    /// that yet.
    #[tokio::test]
    async fn a_joining_member_takes_its_id_from_the_latest_configuration() {
        let ((behind, behind_url), (ahead, ahead_url)) = (port().await, port().await);
        let (directory, own) = (TempDir::new().expect("a directory"), dead_url());
        let before = configuration(5, &[(1, &ahead_url), (2, &behind_url), (3, &own)]);
        let after = configuration(7, &[(1, &ahead_url), (2, &behind_url), (4, &own)]);
        let _members = (answers(1, 2, behind, &before), answers(1, 1, ahead, &after));
        let config = config(&directory, &own, &format!("b={behind_url}"), "existing");
        assert_eq!(start(&config).await, Ok((4, 7)));
    }

    /// The peer answers at one of its two URLs.
    #[tokio::test]
    async fn a_founder_needs_one_answer_from_each_peer() {
        let (directory, (peer, peer_url)) = (TempDir::new().expect("a directory"), port().await);
        let config =
            config(&directory, &dead_url(), &format!("b={peer_url},b={}", dead_url()), "new");
        let listeners = [PeerListener { listener: peer.into(), tls: None }];
        let (transport, started) = (TransportConfig::default(), start(&config));
        let started =
            timeout(testkit_core::PATIENCE, answer_during(&transport, &listeners, started));
        assert_eq!(started.await, Ok(Ok((config.member.0, 0))));
    }

    #[tokio::test]
    async fn a_member_of_a_running_cluster_creates_no_other_one() {
        // Whether the peer has the cluster ID of the flags; the record's ID, if not that of the flags;
        // whether the record has this member's URL; its incarnation; and the refusal.
        for (is_own_cluster, id, is_here, incarnation, refusal) in [
            (true, None, true, 0, None),
            (false, Some(9), false, 7, None),
            (true, None, true, 7, Some("lost its data")),
            (false, Some(9), true, 7, Some("lost its data")),
            (true, Some(9), true, 0, Some("--initial-cluster-state is new")),
            (false, Some(9), true, 0, Some("--initial-cluster-state is new")),
            (true, Some(9), false, 7, Some("was removed")),
        ] {
            let (directory, own) = (TempDir::new().expect("a directory"), dead_url());
            let (peer, peer_url) = port().await;
            let config = config(&directory, &own, &format!("b={peer_url}"), "new");
            let id = id.unwrap_or(config.member.0);
            let url = if is_here { &own } else { &peer_url };
            let mut known = configuration(1, &[(id, url), (2, &peer_url)]);
            known.members.get_mut(&NodeId(id)).expect("listed").incarnation = incarnation;
            let peer = answers(if is_own_cluster { config.cluster.0 } else { 9 }, 2, peer, &known);
            // Only its log tells a member which others have run.
            quorate_net::transport::Transport::configure(&peer, &known);
            let started = start(&config).await;
            let Some(words) = refusal else {
                assert_eq!(started, Ok((config.member.0, 0)));
                continue;
            };
            let refused = started.expect_err(words);
            assert!(refused.contains(words), "{refused}");
            assert!(refused.contains("--initial-cluster-state existing"), "{refused}");
        }
    }
}
