//! What a story can do to its cluster, and what it can wait for. Members are numbered from 1, as in
//! their names.

use std::fs;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_api::proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use quorate_api::proto::etcdserverpb::{
    MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest, RangeRequest,
};
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::dev::cluster::{Cluster, KEY};
use crate::dev::layout::Layout;
use crate::dev::model::{Model, Staging, Wanted};
use crate::dev::protocol::{Kind, Report};

/// The time limit of one move.
const MOVE_PATIENCE: Duration = Duration::from_secs(60);
/// The time after which a candidate that has not won campaigns again.
const ELECTION_PATIENCE: Duration = Duration::from_secs(4);
/// Pause before a refused request is repeated, within the time limit of the move.
const RETRY: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug)]
pub(super) enum Move {
    Until(Fact),
    Stop(usize),
    Start(usize),
    /// Ends the member's election timer, once.
    Campaign(usize),
    /// Repeats that until the member leads.
    Elect(usize),
    StartElectionTimers,
    /// Loses the messages between these members and the others.
    Partition(&'static [usize]),
    /// Holds these messages back instead.
    Hold(&'static [usize]),
    Reconnect,
    /// Commits a value through the leader.
    Write(&'static str),
    /// Has a leader append a value, marks the entry, and does not wait for a commit.
    Propose(usize, &'static str),
    /// Messages carry entries only before the marked one, only up to it, or all.
    CarryBeforeMark,
    CarryThroughMark,
    CarryAll,
    /// Reads the value from the member's own data. Fails if it is another one.
    Read(usize, &'static str),
    AddLearner(usize),
    Promote(usize),
    Remove(usize),
    /// Flips a bit of this value in the log of a stopped member.
    Damage(usize, &'static str),
}

/// Something that the members report.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fact {
    /// Each running member is connected to all others.
    Connected,
    /// The running members serve clients, follow one leader, and have committed the same log.
    Settled,
    /// The first member voted for the second.
    Voted(usize, usize),
    VotesRefused(usize),
    /// The member's disk has the marked entry.
    HasMark(usize),
    /// The member's disk has another entry at that index.
    HasOther(usize),
    /// The member does not regard that index as committed.
    MarkUncommitted(usize),
    /// The leader's configuration has this many voters and learners.
    Seats(usize, usize),
    Repaired(usize),
}

#[derive(Debug, Error)]
pub(super) enum MoveError {
    #[error("{0:?} did not finish within {MOVE_PATIENCE:?}")]
    TimedOut(Move),
    #[error("a request failed: {}", .0.message())]
    Request(#[from] Status),
    #[error("m{0} returned another value than {1:?}")]
    OtherValue(usize, &'static str),
    #[error("cannot damage the log: {0}")]
    Damage(#[from] io::Error),
}

/// The cluster of a story.
pub(super) struct Actors {
    pub(super) cluster: Cluster,
    pub(super) layout: Layout,
    pub(super) directory: PathBuf,
}

pub(super) fn restage(cluster: &Cluster, change: impl FnOnce(&mut Staging)) {
    cluster.change(|model| change(model.staging.get_or_insert_default()));
}

/// What happens to messages between the two sides of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Crossing {
    Lost,
    Held,
}

impl Actors {
    pub(super) async fn make(&self, moves: &[Move]) -> Result<(), MoveError> {
        for &next in moves {
            let made = async {
                self.cluster.until(Model::rules_are_in_force).await;
                self.make_one(next).await
            };
            timeout(MOVE_PATIENCE, made).await.map_err(|_| MoveError::TimedOut(next))??;
        }
        Ok(())
    }

    async fn make_one(&self, next: Move) -> Result<(), MoveError> {
        let cluster = &self.cluster;
        let carry = |back: u64| {
            restage(cluster, |it| it.entries_through = it.marked.map(|(index, _)| index - back));
        };
        match next {
            Move::Until(fact) => cluster.until(|model| fact.holds(model)).await,
            Move::Stop(member) => {
                self.want(member, Wanted::Stopped, "stopped");
                cluster.until(|model| !model.members[member - 1].has_process).await;
            }
            Move::Start(member) => {
                self.want(member, Wanted::Running, "started");
                cluster.until(|model| live(model, member).is_some()).await;
            }
            Move::Campaign(member) => self.campaign(member).await,
            Move::Elect(member) => self.elect(member).await,
            Move::StartElectionTimers => restage(cluster, |it| it.has_election_timers = true),
            Move::Partition(apart) => self.divide(apart, Crossing::Lost),
            Move::Hold(apart) => self.divide(apart, Crossing::Held),
            Move::Reconnect => self.divide(&[], Crossing::Lost),
            Move::Write(value) => {
                while cluster.put(self.leader().await, value).await.is_err() {
                    sleep(RETRY).await;
                }
                self.note(format!("committed the value {value:?}"));
            }
            Move::Propose(member, value) => self.propose(member, value).await?,
            Move::CarryBeforeMark => carry(1),
            Move::CarryThroughMark => carry(0),
            Move::CarryAll => restage(cluster, |it| it.entries_through = None),
            Move::Read(member, value) => self.read(member, value).await?,
            Move::AddLearner(member) | Move::Promote(member) | Move::Remove(member) => {
                // The leader refuses a change until it has applied the previous one.
                while self.change_members(next, member).await.is_err() {
                    sleep(RETRY).await;
                }
            }
            Move::Damage(member, value) => {
                let place = flip_bit(&self.directory.join(format!("m{member}/log")), value)?;
                self.note(format!("flipped a bit in the log of m{member}, at {place}"));
            }
        }
        Ok(())
    }

    fn note(&self, text: String) {
        self.cluster.change(|model| model.note(text));
    }

    fn want(&self, member: usize, wanted: Wanted, done: &str) {
        self.cluster.change(|model| model.members[member - 1].wanted = wanted);
        self.note(format!("{done} m{member}"));
    }

    fn divide(&self, apart: &[usize], crossing: Crossing) {
        restage(&self.cluster, |staging| staging.holds_messages = crossing == Crossing::Held);
        self.cluster.change(|model| {
            for (number, member) in (1..).zip(&mut model.members) {
                member.side = usize::from(apart.contains(&number));
            }
        });
    }

    /// The position of the leader, once there is one.
    async fn leader(&self) -> usize {
        loop {
            self.cluster.until(|model| model.leader().is_some()).await;
            if let Some(leader) = self.cluster.read(Model::leader) {
                return leader;
            }
        }
    }

    async fn campaign(&self, member: usize) {
        let term = |model: &Model| live(model, member).map(|report| report.term);
        let before = self.cluster.read(term);
        self.cluster.change(|model| model.members[member - 1].campaigns += 1);
        self.note(format!("the election timer of m{member} ran out"));
        self.cluster.until(|model| term(model) > before).await;
    }

    async fn elect(&self, member: usize) {
        let leads = |model: &Model| live(model, member).is_some_and(Report::is_leader);
        while !self.cluster.read(leads) {
            let terms = |model: &Model| {
                let all = model.members.iter().filter_map(|it| Some(it.live()?.term));
                (live(model, member).map(|report| report.term), all.max())
            };
            let (own, highest) = self.cluster.read(terms);
            self.campaign(member).await;
            // A member that has missed a term campaigns in a term that is already decided.
            if own == highest {
                self.cluster.within(ELECTION_PATIENCE, leads).await;
            }
        }
    }

    async fn propose(&self, member: usize, value: &str) -> Result<(), Status> {
        let end = |model: &Model| live(model, member).map(|report| (report.durable, report.term));
        let before = self.cluster.read(end);
        tokio::select! {
            put = self.cluster.put(member - 1, value) => drop(put?),
            () = self.cluster.until(|model| end(model) > before) => {}
        }
        restage(&self.cluster, |it| it.marked = before.map(|(index, term)| (index + 1, term)));
        self.note(format!("m{member} appended the value {value:?}"));
        Ok(())
    }

    async fn read(&self, member: usize, value: &'static str) -> Result<(), MoveError> {
        let mut client = KvClient::new(self.cluster.connect(member - 1).await?);
        let range = RangeRequest { key: KEY.into(), ..RangeRequest::default() };
        let found = loop {
            match client.range(range.clone()).await {
                Ok(answer) => break answer.into_inner().kvs,
                Err(_no_leader) => sleep(RETRY).await,
            }
        };
        if found.first().is_none_or(|found| found.value != value.as_bytes()) {
            return Err(MoveError::OtherValue(member, value));
        }
        self.note(format!("read the value {value:?} from m{member}"));
        Ok(())
    }

    async fn change_members(&self, change: Move, member: usize) -> Result<(), Status> {
        let mut client = ClusterClient::new(self.cluster.connect(self.leader().await).await?);
        let id = self.cluster.read(|model| live(model, member).map_or(0, |report| report.id));
        let done = match change {
            Move::AddLearner(_) => {
                let peer_urls = vec![self.layout.members[member - 1].peer_url()];
                client.member_add(MemberAddRequest { peer_urls, is_learner: true }).await?;
                "added"
            }
            Move::Promote(_) => {
                client.member_promote(MemberPromoteRequest { id }).await.and(Ok("promoted"))?
            }
            _ => client.member_remove(MemberRemoveRequest { id }).await.and(Ok("removed"))?,
        };
        self.note(format!("{done} m{member}"));
        Ok(())
    }
}

impl Fact {
    fn holds(self, model: &Model) -> bool {
        let running = || model.members.iter().filter(|member| member.wanted == Wanted::Running);
        let leader = model.leader().and_then(|leader| model.members[leader].live());
        let (index, term) = model.staging.and_then(|it| it.marked).unwrap_or_default();
        let at_mark = |member| live(model, member).filter(|it| it.durable >= index)?.term_at(index);
        match self {
            Self::Connected => running()
                .all(|it| it.live().is_some_and(|it| it.connected + 1 >= running().count())),
            Self::Settled => leader.is_some_and(|leader| {
                let agrees = |it: &Report| {
                    (it.term, it.durable, it.commit) == (leader.term, leader.last, leader.last)
                };
                running().all(|member| member.is_ready && member.live().is_some_and(agrees))
            }),
            Self::Voted(voter, candidate) => {
                let vote = live(model, voter).and_then(|voter| model.position_of(voter.vote?));
                vote == Some(candidate - 1)
            }
            Self::VotesRefused(count) => {
                model.flights.iter().filter(|it| it.kind == Kind::VoteRefused).count() >= count
            }
            Self::HasMark(member) => at_mark(member) == Some(term),
            Self::HasOther(member) => at_mark(member).is_some_and(|other| other != term),
            Self::MarkUncommitted(member) => {
                live(model, member).is_some_and(|it| it.commit < index)
            }
            Self::Seats(voters, learners) => {
                leader.is_some_and(|it| (it.voters.len(), it.learners.len()) == (voters, learners))
            }
            Self::Repaired(member) => live(model, member).is_some_and(|it| it.repairs > 0),
        }
    }
}

fn live(model: &Model, member: usize) -> Option<&Report> {
    model.members[member - 1].live()
}

/// Returns the place of the flipped bit.
fn flip_bit(log: &Path, value: &str) -> io::Result<String> {
    for entry in fs::read_dir(log)? {
        let entry = entry?;
        let bytes = fs::read(entry.path())?;
        if let Some(at) = bytes.windows(value.len()).position(|found| found == value.as_bytes()) {
            let file = fs::File::options().write(true).open(entry.path())?;
            file.write_all_at(&[bytes[at] ^ 1], at as u64)?;
            file.sync_all()?;
            return Ok(format!("byte {at} of {}", entry.file_name().display()));
        }
    }
    Err(io::Error::new(io::ErrorKind::NotFound, "no segment contains the value"))
}
