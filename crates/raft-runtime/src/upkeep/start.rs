//! Takes a member from its directory to open data and a member list, with real files and sockets.
//!
//! [`Life`] chooses each step, and explains why. This module does the steps that are the same for all
//! members. A [`Host`] adds the format of its state, and its words for each [`Obstacle`].

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use quorate_net::description::Description;
use quorate_net::identity::{ClusterId, Incarnation};
use quorate_net::transport::{
    ASKING_ROUND_MS_MAX, Answers, Caller, Inquiry, PeerListener, Roster, RosterError,
    TransportConfig, answer_during, wait_for_caller,
};
use quorate_net::url::Url;
use quorate_raft::{Configuration, NodeId};
use quorate_raft_founding::first_start::{LOOKING_MS, MemberStatus, Record, Survey};
use quorate_raft_founding::life::{
    Action, Directory, Event, Life, Listing, Obstacle, PAUSE_MS, Round, Settings,
};
use quorate_wal::Identity;
use tokio::time::{Instant, sleep, timeout};

use super::paths::DataPaths;
use super::split::{SplitError, Superseded};

/// How long a member with data waits for a later member list.
const REFRESH_MS_MAX: u64 = 500;

/// The store or the library, as far as their starts differ.
#[expect(async_fn_in_trait, reason = "a start stays on the thread that began it")]
pub trait Host {
    /// Its open log and state.
    type Data;
    type Error: Display;

    /// Words a failure of the disk, or of the file `history`.
    fn explain_disk(error: SplitError) -> Self::Error;

    /// Whether only an operator may give up the data of this member of a second cluster.
    fn needs_choice(&self, member: &Superseded) -> bool;

    /// Whether the directory has a log. Fails if it must not be used.
    async fn has_log(&mut self) -> Result<bool, Self::Error>;

    /// Where to ask. `referred` has the URLs of a cluster that the member must join, or is empty.
    fn inquiry(&self, referred: &[Url]) -> Inquiry;

    /// Fails if these peers, which have sent no member list, turn out to be other programs.
    async fn check_peers(&self, _failures: &[(Url, RosterError)]) -> Result<(), Self::Error> {
        Ok(())
    }

    /// Reports the peers that a founder waits for, each time that they change.
    fn report_silence(&self, peers: &[Url], error: Option<&RosterError>);

    fn create_log(&mut self, place: &Place) -> Result<(), Self::Error>;

    fn open(&mut self) -> Result<Opened<Self::Data>, Self::Error>;

    /// Words an obstacle. It may take the details out of `heard`.
    fn explain(&self, obstacle: Obstacle, heard: &mut Heard) -> Self::Error;
}

/// The place in a cluster of a member without data.
#[derive(Clone, Debug)]
pub struct Place {
    pub identity: Identity,
    pub members: Configuration,
    pub is_founder: bool,
}

/// The data of a member that has a log.
pub struct Opened<Data> {
    pub data: Data,
    pub owner: Identity,
    /// `None` if the data has no member list that could lead to the peers.
    pub members: Option<Configuration>,
}

/// What a start has learned, for the text of an obstacle.
#[derive(Default)]
pub struct Heard {
    /// The URLs of the cluster to which the member has given way.
    pub referred: Vec<Url>,
    /// The member that has called a lone founder.
    pub caller: Option<Caller>,
    /// From the latest round.
    pub answers: Answers,
    /// The latest member list of that round.
    pub latest: Option<Roster>,
    /// The peers without data, from all rounds: such a peer may have given up since.
    pub seekers: BTreeSet<Url>,
}

/// What a member starts from.
pub struct Start<'a> {
    pub settings: Settings,
    /// The place that the settings give a founder. Only a [joiner](quorate_raft_founding::life::Part)
    /// may lack it.
    pub founder: Option<Place>,
    pub paths: &'a DataPaths,
    pub listeners: &'a [PeerListener],
}

/// A member that may start its threads.
pub struct Ready<Data> {
    pub data: Data,
    /// The members to connect to, until the log has a later list.
    pub members: Configuration,
}

/// A start under way.
struct Starting<'a, H: Host> {
    start: Start<'a>,
    host: &'a mut H,
    life: Life,
    began: Instant,
    heard: Heard,
    /// The peers that the latest survey has missed.
    silent: Vec<Url>,
    /// The latest report of a wait, which is not repeated.
    reported: String,
    /// Where the member belongs, once its settings or its peers have said so.
    place: Option<Place>,
    opened: Option<Opened<H::Data>>,
}

impl Place {
    /// The configuration before the log's first entry. A member that joins gets it from the leader.
    pub fn first_configuration(&self) -> Configuration {
        if self.is_founder { self.members.clone() } else { Configuration::default() }
    }

    /// What a running cluster knows about the founder with this place and these URLs. May resolve names.
    fn status_in(&self, roster: &Roster, urls: &[Url]) -> MemberStatus {
        let (own, is_restored) = (NodeId(self.identity.member), roster.is_restored());
        let is_own_cluster = roster.cluster == ClusterId(self.identity.cluster);
        let is_expected =
            roster.configuration.members.get(&own).is_some_and(|it| it.incarnation == 0);
        let record = match roster.find(urls) {
            None if is_expected && is_own_cluster => Record::Founder,
            None => Record::Missing,
            Some((_, known)) if known.incarnation != 0 => Record::HasRun,
            // A restore may have used another token. An added member has no name before its first start.
            Some((_, known)) if is_restored && !Description::of(known).name.is_empty() => {
                Record::Founder
            }
            Some((id, _)) if !is_restored && id == own => Record::Founder,
            Some(_) => Record::Added,
        };
        MemberStatus { is_own_cluster, is_restored, record }
    }
}

impl<'a> Start<'a> {
    /// Founds, joins or reopens. Can be cancelled at any wait.
    ///
    /// # Errors
    /// The member must not start, or its disk fails.
    pub async fn run<H: Host>(self, host: &'a mut H) -> Result<Ready<H::Data>, H::Error> {
        let listeners = self.listeners;
        let mut starting = Starting {
            life: Life::new(self.settings),
            start: self,
            host,
            began: Instant::now(),
            heard: Heard::default(),
            silent: Vec::new(),
            reported: String::new(),
            place: None,
            opened: None,
        };
        loop {
            match starting.life.action() {
                Action::Run => return Ok(starting.into_ready()),
                // The other members of a new cluster ask this one too, also during its pauses.
                action if is_asking(action) => {
                    answer_during(&TransportConfig::default(), listeners, starting.ask()).await?;
                }
                _ => starting.step().await?,
            }
        }
    }
}

fn is_asking(action: Action) -> bool {
    matches!(action, Action::Survey | Action::AwaitFounders | Action::Seek | Action::Retry(_))
}

/// For a URL that was asked. A member without data answers that it knows no list.
fn has_answered(answers: &Answers, url: &Url) -> bool {
    answers.failures.iter().all(|(at, error)| at != url || matches!(error, RosterError::Unknown))
}

impl<H: Host> Starting<'_, H> {
    async fn ask(&mut self) -> Result<(), H::Error> {
        while is_asking(self.life.action()) {
            self.step().await?;
        }
        Ok(())
    }

    /// Does the current action, and reports its result.
    async fn step(&mut self) -> Result<(), H::Error> {
        let mut event = Event::Done;
        match self.life.action() {
            Action::Inspect => event = Event::Inspected(self.inspect().await?),
            Action::SetDataAside => {
                tracing::warn!(
                    "this member belongs to a second cluster, and has no client's write; joining the \
                     first"
                );
                let member = Superseded::require(self.start.paths);
                member.and_then(|member| member.set_data_aside()).map_err(H::explain_disk)?;
            }
            Action::Listen => {
                let transport = TransportConfig::default();
                let called = wait_for_caller(&transport, self.start.listeners);
                self.heard.caller = timeout(Duration::from_millis(LOOKING_MS), called).await.ok();
                event = self.heard.caller.map_or(Event::Done, |_| Event::Called);
            }
            Action::Survey => event = Event::Surveyed(self.survey().await?),
            Action::AwaitFounders => self.await_founders().await,
            Action::Seek => event = Event::Sought(self.seek().await?),
            Action::Retry(obstacle) => self.await_cluster(obstacle).await,
            Action::Found => {
                let place = self.start.founder.take().expect("a founder has a place");
                self.host.create_log(self.place.insert(place))?;
            }
            Action::Join => self.host.create_log(self.place.as_ref().expect("it is listed"))?,
            Action::Open => {
                let opened = self.opened.insert(self.host.open()?);
                event = Event::Opened { knows_members: opened.members.is_some() };
            }
            Action::Refresh => self.refresh().await,
            Action::Refuse(obstacle) => return Err(self.host.explain(obstacle, &mut self.heard)),
            Action::Run => unreachable!("the host runs the member"),
        }
        self.life.handle(event, self.began.elapsed().as_millis() as u64);
        Ok(())
    }

    async fn inspect(&mut self) -> Result<Directory, H::Error> {
        if let Some(member) = Superseded::find(self.start.paths).map_err(H::explain_disk)? {
            self.heard.referred = member.earlier().to_vec();
            if member.has_data() {
                return Ok(Directory::Superseded { needs_choice: self.host.needs_choice(&member) });
            }
        }
        Ok(match self.host.has_log().await? {
            true => Directory::Log,
            false if self.heard.referred.is_empty() => Directory::Empty,
            false => Directory::Referral,
        })
    }

    async fn survey(&mut self) -> Result<Option<Round>, H::Error> {
        let founder = self.start.founder.as_ref().expect("a founder has a place");
        let inquiry = self.host.inquiry(&[]);
        self.heard.answers = inquiry.ask(None, LOOKING_MS).await;
        let answers = &self.heard.answers;
        let Ok(latest) = answers.latest() else { return Ok(None) };
        if latest.is_none() {
            self.host.check_peers(&answers.failures).await?;
        }
        let listing = latest.as_ref().map(|roster| founder.status_in(roster, &inquiry.own));
        let mut silent = Vec::from_iter(answers.failures.iter().map(|(url, _)| url.clone()));
        silent.retain(|url| !has_answered(answers, url));
        silent.sort_unstable();
        let listed = latest.iter().flat_map(|list| list.configuration.members.values());
        // Its cluster may have removed a founder.
        if listing.is_some_and(|status| status.is_own_cluster) {
            let urls = Vec::from_iter(listed.clone().flat_map(|it| Description::of(it).peer_urls));
            silent.retain(|url| urls.contains(url));
        }
        // A peer with several URLs needs to answer at only one of them.
        for record in founder.members.members.values().chain(listed) {
            let urls = Description::of(record).peer_urls;
            if urls.iter().any(|url| has_answered(answers, url) && !inquiry.own.contains(url)) {
                silent.retain(|url| !urls.contains(url));
            }
        }
        let survey = Survey { listing, silent: silent.len() };
        let has_had_leader = latest.as_ref().is_some_and(|list| list.configuration.version > 0);
        (self.heard.latest, self.silent) = (latest, silent);
        Ok(Some(Round { survey, has_old_peer: answers.old_peer().is_some(), has_had_leader }))
    }

    async fn await_founders(&mut self) {
        let peers = Url::list(&self.silent);
        if self.reported != peers {
            let failure =
                self.heard.answers.failures.iter().find(|(at, _)| self.silent.contains(at));
            self.host.report_silence(&self.silent, failure.map(|(_, error)| error));
            self.reported = peers;
        }
        sleep(Duration::from_millis(PAUSE_MS)).await;
    }

    /// Finds the member by its URLs, and only in the latest list: an older one may have a former member
    /// with the same URLs.
    async fn seek(&mut self) -> Result<Listing, H::Error> {
        let owner = self.opened.as_ref().map(|opened| opened.owner);
        let (inquiry, heard) = (self.host.inquiry(&self.heard.referred), &mut self.heard);
        if self.reported.is_empty() {
            let members = Url::list(&inquiry.peers);
            tracing::info!(members, "asking the cluster for the ID of this member");
        }
        let cluster = owner.map(|owner| ClusterId(owner.cluster));
        heard.answers = inquiry.ask(cluster, ASKING_ROUND_MS_MAX).await;
        let Ok(latest) = heard.answers.latest() else { return Ok(Listing::TwoClusters) };
        heard.latest = latest;
        let Some(roster) = &heard.latest else {
            self.host.check_peers(&heard.answers.failures).await?;
            return Ok(heard.without_list());
        };
        let record = roster.find(&inquiry.own);
        let Some((id, record)) = record.filter(|(id, _)| owner.is_none_or(|it| it.member == id.0))
        else {
            return Ok(Listing::Unlisted);
        };
        // If the record has a disk, the new one is marked as its successor, and has no vote.
        let incarnation = Incarnation::after(record).0;
        let identity = Identity { cluster: roster.cluster.0, member: id.0, incarnation };
        self.place =
            Some(Place { identity, members: roster.configuration.clone(), is_founder: false });
        Ok(Listing::Listed)
    }

    async fn await_cluster(&mut self, obstacle: Obstacle) {
        let reason = self.host.explain(obstacle, &mut self.heard).to_string();
        if self.reported != reason {
            tracing::warn!(reason, "cannot join yet");
            self.reported = reason;
        }
        sleep(Duration::from_millis(PAUSE_MS)).await;
    }

    async fn refresh(&mut self) {
        let Some(Opened { owner, members: Some(known), .. }) = &mut self.opened else {
            unreachable!("only a member list is refreshed");
        };
        let inquiry = self.host.inquiry(&[]);
        let answers = inquiry.ask(Some(ClusterId(owner.cluster)), REFRESH_MS_MAX).await;
        if let Ok(Some(Roster { configuration: latest, .. })) = answers.latest()
            && latest.version > known.version
            && latest.members.contains_key(&NodeId(owner.member))
        {
            *known = latest;
        }
    }

    fn into_ready(self) -> Ready<H::Data> {
        let Opened { data, members, .. } = self.opened.expect("a member runs on open data");
        let members = self.place.map(|place| place.members).or(members);
        Ready { data, members: members.expect("a member runs with a member list") }
    }
}

impl Heard {
    /// Why no peer has sent a member list in this round.
    fn without_list(&mut self) -> Listing {
        let failures = &self.answers.failures;
        let empty = failures.iter().filter(|(_, error)| matches!(error, RosterError::Unknown));
        self.seekers.extend(empty.map(|(url, _)| url.clone()));
        // Such a peer accepts connections but does not answer, perhaps because it opens its data.
        let may_start = failures.iter().any(|(_, error)| matches!(error, RosterError::Late));
        if failures.is_empty() {
            Listing::NoPeers
        } else if self.answers.old_peer().is_some() {
            Listing::OldPeer
        } else if self.seekers.is_empty() || may_start {
            Listing::Silence
        } else {
            Listing::OthersSeek
        }
    }
}
