//! The library's part in a [start](quorate_raft_runtime::upkeep::start): its files, and its errors.

use quorate_disk::{Disk as _, RealDisk};
use quorate_net::description::Description;
use quorate_net::identity::{Incarnation, cluster_id, member_id};
use quorate_net::mark::FoundMark;
use quorate_net::transport::{Inquiry, PeerListener, RosterError};
use quorate_net::url::Url;
use quorate_raft::{Configuration, Member, NodeId};
use quorate_raft_founding::first_start::Founders;
use quorate_raft_founding::life::{Joins, Obstacle, Part, Settings};
use quorate_raft_runtime::upkeep::start::{Heard, Host, Opened, Place, Ready, Start};
use quorate_raft_runtime::upkeep::{OpenedLog, SplitError, Superseded, finish_recovery};
use quorate_wal::Identity;
use tokio::sync::Notify;

use crate::config::address_of;
use crate::entry::Entry;
use crate::error::{Cause, StartError};
use crate::machine::Machine;
use crate::opening::Opener;
use crate::snapshots::{Loaded, MachineError};

pub(crate) struct Joining<'a, M: Machine> {
    pub(crate) opener: &'a Opener<M>,
    /// Notified when a founder waits for the others.
    pub(crate) waits: &'a Notify,
    /// The member's address in its log, if the peers must confirm that it has another.
    pub(crate) recorded_address: Option<String>,
}

impl<M: Machine> Joining<'_, M> {
    pub(crate) async fn run(
        mut self,
        listeners: &[PeerListener],
    ) -> Result<Ready<(OpenedLog, Loaded<M>)>, StartError> {
        let Opener { config, inquiry, .. } = self.opener;
        let paths = &config.paths();
        // Resolving names takes time, and a member with a log founds nothing.
        let has_log = matches!(paths.owner(), Ok(Some(_)));
        let founder = if has_log { None } else { founder(inquiry) };
        let part = match &founder {
            None => Part::Joiner,
            Some(place) if place.members.members.len() == 1 => Part::LoneFounder,
            Some(_) => Part::Founder(Founders::All),
        };
        let seeking_ms_max = config.join_timeout.as_millis() as u64;
        let settings = Settings { part, joins: Joins::Any, seeking_ms_max, refreshes: true };
        Start { settings, founder, paths, listeners }.run(&mut self).await
    }

    fn has_run_at_its_address(&self) -> bool {
        let found = FoundMark::read(&self.opener.config.directory).ok().flatten();
        let url = found.and_then(|it| self.opener.config.member_url(&it.mark.address));
        url.is_some_and(|url| url.leads_to_same(&self.opener.inquiry.own[0]))
    }
}

impl<M: Machine> Host for Joining<'_, M> {
    type Data = (OpenedLog, Loaded<M>);
    type Error = StartError;

    fn explain_disk(error: SplitError) -> StartError {
        StartError::storage(error)
    }

    fn needs_choice(&self, member: &Superseded) -> bool {
        // A series of tickets counts too, because the first group may have another of its number.
        member.may_hold_writes(&mut |entry| {
            !matches!(Entry::decode(entry), Some(Entry::Transfer(_) | Entry::Level(_)))
        })
    }

    async fn has_log(&mut self) -> Result<bool, StartError> {
        let paths = self.opener.config.paths();
        finish_recovery(&paths.log_parent).map_err(StartError::storage)?;
        let has_log = paths.owner().map_err(StartError::storage)?.is_some();
        if !has_log && RealDisk.exists(&paths.state()).map_err(StartError::storage)? {
            return Err(StartError::storage(MachineError::NoLog { directory: paths.log() }));
        }
        Ok(has_log)
    }

    fn inquiry(&self, referred: &[Url]) -> Inquiry {
        let usual = self.opener.inquiry.clone();
        if referred.is_empty() { usual } else { Inquiry { peers: referred.to_vec(), ..usual } }
    }

    fn report_silence(&self, peers: &[Url], _: Option<&RosterError>) {
        let peers = Vec::from_iter(peers.iter().map(address_of)).join(", ");
        tracing::warn!(peers, "this member has no data, and waits until these peers answer");
        self.waits.notify_one();
    }

    fn create_log(&mut self, place: &Place) -> Result<(), StartError> {
        let (config, first) = (&self.opener.config, place.first_configuration());
        let created = config.paths().create_log(place.identity, first, config.wal_config());
        created.map_err(StartError::storage)
    }

    fn open(&mut self) -> Result<Opened<Self::Data>, StartError> {
        let (log, loaded) = self.opener.open()?;
        let (owner, logged) = (log.log.identity(), log.recovered.configuration());
        let own = logged.members.get(&NodeId(owner.member));
        let members = match own.map(|own| self.opener.config.check_owner(own)) {
            // A member that catches up passes through the member lists from before its move.
            Some(Err(StartError::OtherMember(recorded)))
                if logged.members.len() > 1 && self.has_run_at_its_address() =>
            {
                self.recorded_address = Some(recorded);
                None
            }
            checked => checked.transpose()?.map(|()| logged.clone()),
        };
        Ok(Opened { data: (log, loaded), owner, members })
    }

    fn explain(&self, obstacle: Obstacle, heard: &mut Heard) -> StartError {
        if let Some(recorded) = &self.recorded_address {
            return StartError::OtherMember(recorded.clone());
        }
        let Inquiry { own, peers, .. } = &self.opener.inquiry;
        match (obstacle, heard.answers.old_peer()) {
            (Obstacle::SecondCluster, _) => {
                StartError::SecondGroup { first: heard.referred.iter().map(address_of).collect() }
            }
            (Obstacle::Expected, _) => StartError::PeersNeeded,
            (Obstacle::OtherFounders, _) => StartError::OtherFounders,
            (Obstacle::Unlisted, _) => StartError::NotMember(address_of(&own[0])),
            (_, Some(url)) => StartError::OldPeer { address: address_of(url) },
            (_, None) => {
                let other_group = || (peers[0].clone(), RosterError::Unknown);
                let (url, error) = heard.answers.failures.pop().unwrap_or_else(other_group);
                StartError::NoAnswer { address: address_of(&url), error: Cause::new(error) }
            }
        }
    }
}

/// The new group of the peers, if they include this member. Every founder derives the same IDs.
pub(crate) fn founder(Inquiry { own, peers, .. }: &Inquiry) -> Option<Place> {
    let own = peers.iter().find(|url| **url == own[0]).or_else(|| {
        // Resolving names takes time.
        peers.iter().find(|url| url.leads_to_same(&own[0]))
    })?;
    let id = |url: &Url| member_id(&[url.to_string()], "", None);
    let record = |url: &Url| {
        let description = Description { peer_urls: vec![url.clone()], ..Description::default() };
        (id(url), Member { incarnation: 0, context: description.encode() })
    };
    let members = Configuration {
        voters: peers.iter().map(id).collect(),
        members: peers.iter().map(record).collect(),
        ..Configuration::default()
    };
    let cluster = cluster_id(&Vec::from_iter(members.voters.iter().copied())).0;
    let identity = Identity { cluster, member: id(own).0, incarnation: Incarnation::fresh().0 };
    Some(Place { identity, members, is_founder: true })
}
