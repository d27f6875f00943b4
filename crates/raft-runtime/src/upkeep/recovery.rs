//! Recovers a group that has lost its majority for good. A write to the log of one stopped member
//! makes it the only member; `Recovered::force_sole_voter` in `quorate-raft` describes what can be
//! lost.
//!
//! The host must first check that the member could serve afterwards, by opening its state on a
//! [`DryDisk`] and applying the log.
//!
//! A recovery is also how an operator gives up what a log has lost. So it accepts every log that a start
//! would repair, and continues from the entries before the first lost one. It also accepts a state from
//! before the log's first entry, and [continues from there](LogStart::rewind_to).

use std::sync::Arc;
use std::time::Duration;

use quorate_disk::{Disk, RealDisk};
use quorate_net::description::Description;
use quorate_net::identity::{ClusterId, Incarnation};
use quorate_net::mark::{Doubting, Opening, OwnMark};
use quorate_net::transport::{Links, RosterError, TransportConfig, ask_roster};
use quorate_net::url::Url;
use quorate_raft::{
    Configuration, Entry, EntryId, LogIndex, NodeId, Payload, Persist, Recovered, RequestId,
    SnapshotMeta, Term,
};
use quorate_raft_founding::recovery::{Answer, Candidate, Refusal, Reply, Up, answer_of};
use quorate_replica::StateMachine;
use quorate_wal::{Identity, LogStart, StartedLog, Wal, WalConfig, WalError};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::dry_disk::DryDisk;
use super::fresh_log;
use super::history_file::HistoryFile;
use super::opening::{OpenError, is_quarantined, keep_evidence_of, keep_outdated, read_on};
use super::paths::DataPaths;

/// Timeout for each member's answer.
const ASKING_MS_MAX: u64 = 2000;
/// Bytes of entries to read at a time.
const READ_BYTES: usize = 8 << 20;

/// The log of a stopped member. It is locked, so that the member cannot start meanwhile.
pub struct Survivor {
    paths: DataPaths,
    config: WalConfig,
    /// The stored state, with which the log continues.
    state: Option<SnapshotMeta>,
    /// The log as a start would leave it, on a [`DryDisk`].
    pub log: Wal,
    /// Its content.
    pub recovered: Recovered,
    /// Whether it has lost entries that the member may have acknowledged. A recovery gives them up.
    pub has_lost_entries: bool,
}

/// A member of the cluster, according to the log and its own answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownMember {
    pub id: NodeId,
    /// Its name; empty if it has never started.
    pub name: String,
    pub peer_urls: Vec<Url>,
    pub votes: bool,
    pub answer: Answer,
}

impl Survivor {
    /// Opens the log, and changes nothing. `None` if there is none. `state_of` returns the last entry
    /// and the members of the state that a start would use with this log, or else of one from before the
    /// log, if there is a readable one.
    pub fn open(
        paths: &DataPaths,
        config: WalConfig,
        state_of: impl FnOnce(&LogStart) -> Option<SnapshotMeta>,
    ) -> Result<Option<Self>, WalError> {
        fresh_log::finish(&paths.log_parent)?;
        let Some(owner) = paths.owner()? else { return Ok(None) };
        let mut start = read(Arc::new(DryDisk::with_locks()), paths, owner, config)?;
        let state = state_of(&start);
        let earlier = state.as_ref().filter(|state| is_before(state, &start));
        if let Some(earlier) = earlier {
            start = start.rewind_to(earlier)?;
        }
        let ends_early = earlier.is_some() || start.ends_early(state.as_ref());
        let StartedLog { log, recovered, remains, .. } = start.finish(state.as_ref())?;
        let has_lost_entries =
            ends_early || remains.is_some_and(|it| recovered.last < it.written.max(it.commit));
        Ok(Some(Self { paths: paths.clone(), config, state, log, recovered, has_lost_entries }))
    }

    /// Repeats the opening on the real disk. After a crash, an ordinary start may follow. So the mark
    /// gets what a start would have stored.
    pub(super) fn make_real(self) -> Result<Self, WalError> {
        let owner = self.log.identity();
        drop(self.log);
        let mut start = read(Arc::new(RealDisk), &self.paths, owner, self.config)?;
        if let Some(earlier) = self.state.as_ref().filter(|state| is_before(state, &start)) {
            start = start.rewind_to(earlier)?;
        }
        keep_evidence_of(&start, &self.paths)?;
        if start.is_outdated(self.state.as_ref()) {
            keep_outdated(&start, self.state.as_ref())?;
        }
        let StartedLog { log, recovered, .. } = start.finish(self.state.as_ref())?;
        // The log was unlocked for a moment.
        if recovered != self.recovered {
            return Err(WalError::InUse { directory: self.paths.log() });
        }
        if self.has_lost_entries {
            let after = recovered.last_id();
            tracing::warn!(%after, "the log has lost its end; giving up all later writes");
        }
        Ok(Self { log, ..self })
    }

    /// Whether the member lost its data once, so that its log may lack acknowledged entries.
    pub fn is_reborn(&self) -> bool {
        is_quarantined(self.log.identity(), &self.recovered)
    }

    /// Whether the member has joined, but has received nothing yet.
    pub fn is_empty(&self) -> bool {
        self.recovered.configuration().members.is_empty()
    }

    /// Lists all members, and asks the others concurrently whether they are running.
    pub async fn members(&self, links: &Links) -> Vec<KnownMember> {
        let configuration: &Configuration = self.recovered.configuration();
        let identity = self.log.identity();
        let mut asked = Vec::new();
        for (&id, member) in &configuration.members {
            let Description { name, peer_urls, .. } = Description::of(member);
            let urls = if id.0 == identity.member { Vec::new() } else { peer_urls.clone() };
            let asking = tokio::spawn(ask(id, urls, ClusterId(identity.cluster), links.clone()));
            let votes = configuration.is_voter(id);
            let answer = Answer::None;
            asked.push((KnownMember { id, name, peer_urls, votes, answer }, asking));
        }
        let mut members = Vec::new();
        for (mut member, asking) in asked {
            member.answer = asking.await.unwrap_or(Answer::None);
            members.push(member);
        }
        members
    }

    /// Checks whether the answers of the members allow a recovery.
    ///
    /// # Errors
    /// A recovery is unnecessary or unsafe.
    pub fn check(&self, members: &[KnownMember]) -> Result<(), Refusal> {
        let candidate = Candidate {
            id: NodeId(self.log.identity().member),
            configuration: self.recovered.configuration(),
            has_lost_data: self.is_reborn(),
        };
        match candidate.check(members.iter().map(|member| (member.id, member.answer))) {
            // No other voter could supply the entries after a start.
            Err(Refusal::MajorityIsThere { voters: 1, .. })
                if self.has_lost_entries && candidate.configuration.is_sole_voter(candidate.id) =>
            {
                Ok(())
            }
            checked => checked,
        }
    }

    /// Makes this member the only one of its cluster. Durable when it returns. Call
    /// [`check`](Self::check) first. It leaves out so many terms, which the lost members may have used.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn force(self, skipped_terms: u64) -> Result<EntryId, WalError> {
        let mut real = self.make_real()?;
        let term = real.recovered.hard_state.term.max(real.recovered.last_id().term);
        real.recovered.hard_state.term = Term(term.0.saturating_add(skipped_terms));
        real.write_forced(None)
    }

    /// As [`force`](Self::force) without skipped terms, and makes `command` the first one of the recovered cluster. One write
    /// has both, so no client's command can come between them.
    ///
    /// # Errors
    /// The log cannot be written.
    pub fn force_with(self, command: Option<Arc<[u8]>>) -> Result<EntryId, WalError> {
        self.make_real()?.write_forced(command)
    }

    fn write_forced(mut self, command: Option<Arc<[u8]>>) -> Result<EntryId, WalError> {
        // The forced entry ends the debt of a damaged log, and the next start would remove its remains.
        self.log.reader().keep_remains(self.recovered.last_id())?;
        // The next start reports a file that cannot be read.
        let history = HistoryFile::read(&self.paths).ok();
        let mut identity = self.log.identity();
        let survivor = NodeId(identity.member);
        let mut forced = self.recovered.force_sole_voter(survivor);
        let written = forced.entries.last().expect("a recovery writes an entry").id;
        forced.entries.extend(command.map(|data| Entry {
            id: EntryId { index: written.index.next(), ..written },
            payload: Payload::Command { request: RequestId::default(), data },
        }));
        if self.is_reborn() {
            // The member may vote again: in the recovered cluster, its forgotten votes do not
            // matter.
            identity.incarnation = Incarnation::fresh().0;
            record_incarnation(&mut forced, survivor, identity.incarnation);
            fresh_log::replace(
                &self.paths.log_parent,
                &self.log,
                &self.recovered,
                identity,
                forced,
            )?;
        } else {
            self.log.append(&[forced])?;
        }
        if let Some(history) = history {
            history.pass_to_survivor(Incarnation(identity.incarnation))?;
        }
        forget_elections(&self.paths, identity);
        Ok(written)
    }
}

fn is_before(state: &SnapshotMeta, log: &LogStart) -> bool {
    state.last.index < log.recovered().snapshot.last.index
}

/// Reads the log as a start does, but accepts the loss of its last segments without evidence of a copy.
fn read(
    disk: Arc<dyn Disk>,
    paths: &DataPaths,
    Identity { cluster, member, .. }: Identity,
    config: WalConfig,
) -> Result<LogStart, WalError> {
    match read_on(Arc::clone(&disk), paths, config) {
        Err(WalError::EndUnknown { .. }) => {
            LogStart::read_copy(disk, &paths.log(), cluster, member, config)
        }
        read => read,
    }
}

/// The forced entry may have the term of an election that the survivor has only heard of, which would
/// look like a fork. A start in term 0 forgets all elections, and keeps the evidence of a copy.
fn forget_elections(paths: &DataPaths, owner: Identity) {
    // The next start reports a mark that cannot be used.
    let opened = OwnMark::open(Opening {
        directory: &paths.log_parent,
        owner: owner.incarnation,
        address: "",
        doubting: Doubting::OnEvidence,
        term: Term(0),
    });
    // A start in term 0 records no log, but this log holds promises.
    if let Ok(mark) = opened {
        mark.note_new_segment();
        let _ = mark.store();
    }
}

/// Applies all commands after `applied` up to `last`, because a recovery commits every entry.
pub fn replay<M: StateMachine>(
    machine: &mut M,
    log: &Wal,
    applied: LogIndex,
    last: LogIndex,
) -> Result<(), OpenError<M::Error>> {
    let mut next = applied.next();
    while next <= last {
        for entry in log.read(next, last, READ_BYTES).map_err(OpenError::Log)? {
            next = entry.id.index.next();
            if let Payload::Command { request, data } = entry.payload {
                machine.apply(entry.id, request, &data).map_err(OpenError::State)?;
            }
        }
    }
    Ok(())
}

/// Records the survivor's incarnation in the forced configuration, because peers would reject
/// another one.
fn record_incarnation(forced: &mut Persist, survivor: NodeId, incarnation: u64) {
    for Entry { payload, .. } in &mut forced.entries {
        if let Payload::Configuration { configuration, .. } = payload {
            let mut recorded = Configuration::clone(configuration);
            recorded.members.entry(survivor).or_default().incarnation = incarnation;
            *configuration = recorded.into();
        }
    }
}

/// Asks the member at these addresses whether it is running.
async fn ask(member: NodeId, addresses: Vec<Url>, cluster: ClusterId, links: Links) -> Answer {
    let config =
        TransportConfig { handshake_timeout_ms: ASKING_MS_MAX, ..TransportConfig::default() };
    let mut replies = Vec::new();
    for address in addresses {
        replies.push(match ask_roster(&config, &links, &address).await {
            Ok(roster) if roster.cluster == cluster => {
                let recoveries = roster.configuration.recoveries();
                let known = roster.configuration.members.get(&member);
                let lost = known.is_some_and(|known| Incarnation(known.incarnation).is_reborn());
                Reply::Up(Up { recoveries, can_elect: !lost })
            }
            // An old release runs too, and its data is just as unknown as that of a paused member.
            Err(RosterError::Late | RosterError::OldRelease) => Reply::Timeout,
            Ok(_) | Err(RosterError::Unknown) => Reply::Absent,
            Err(_) if listens_with_tls(&links, &address).await => Reply::NeedsCertificates,
            Err(_) => Reply::Absent,
        });
        if matches!(replies.last(), Some(Reply::Up(_))) {
            break;
        }
    }
    answer_of(replies)
}

/// Whether a request to this address may have failed only for lack of the right certificates.
async fn listens_with_tls(links: &Links, address: &Url) -> bool {
    /// The first byte of a TLS server's answer to plain text.
    const TLS_ALERT: u8 = 21;
    let probe = async {
        let mut socket = links.connect(address).await.ok()?;
        // A program that shares its port accepts connections also without its member.
        if address.is_secure() && links.connector.is_none() {
            return Some(true);
        }
        // The others may have turned on TLS since this member stopped.
        socket.write_all(&[0; 64]).await.ok()?;
        Some(socket.read_u8().await.ok()? == TLS_ALERT)
    };
    timeout(Duration::from_millis(ASKING_MS_MAX), probe).await == Ok(Some(true))
}

#[cfg(test)]
mod tests {
    use quorate_net::mark::FoundMark;
    use quorate_raft_founding::elections::Elections;
    use testkit_core::free_port;

    use super::*;
    use crate::upkeep::{FoundState, finish_log, read_log};

    /// The survivor will lead the term of that election, and its mark must not name another leader.
    #[test]
    fn a_recovery_forgets_an_election_that_the_survivor_has_only_heard_of() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().to_owned();
        let paths = DataPaths { log_parent: root.clone(), state_parent: root, state_name: "state" };
        let identity = Identity { cluster: 1, member: 1, incarnation: 7 };
        let configuration = Configuration::of_voters([1, 2, 3].map(NodeId));
        let snapshot = SnapshotMeta { configuration, ..SnapshotMeta::default() };
        Wal::create(Arc::new(RealDisk), &paths.log(), identity, &snapshot, WalConfig::default())
            .unwrap();
        let mark = OwnMark::open(Opening {
            directory: directory.path(),
            owner: identity.incarnation,
            address: "",
            doubting: Doubting::OnEvidence,
            term: Term(0),
        })
        .unwrap();
        mark.elected(Term(1), EntryId::default());
        mark.store().unwrap();

        let survivor = Survivor::open(&paths, WalConfig::default(), |_| None).unwrap().unwrap();
        assert_eq!(survivor.force(0).unwrap().term, Term(1));
        let found = FoundMark::read(directory.path()).unwrap().unwrap();
        assert_eq!(found.mark.elections, Elections::default());

        // The mark still notices a restore of the log.
        std::fs::rename(paths.log(), directory.path().join("former")).unwrap();
        std::fs::create_dir(paths.log()).unwrap();
        let restored = FoundMark::read(directory.path()).unwrap().unwrap();
        assert_eq!(restored.files, quorate_raft_founding::mark::Files::Copied);
    }

    /// The log of an only member, with the command `acknowledged` as entry 1.
    fn only_member(root: &std::path::Path) -> (DataPaths, WalConfig, SnapshotMeta) {
        let paths =
            DataPaths { log_parent: root.into(), state_parent: root.into(), state_name: "state" };
        let config = WalConfig { segment_bytes: 1 << 18, ..WalConfig::default() };
        let identity = Identity { cluster: 1, member: 1, incarnation: 7 };
        let configuration = Configuration::of_voters([NodeId(1)]);
        let first = SnapshotMeta { configuration, ..SnapshotMeta::default() };
        let mut log =
            Wal::create(Arc::new(RealDisk), &paths.log(), identity, &first, config).unwrap();
        let request = quorate_raft::RequestId { member: NodeId(1), boot: 1, sequence: 1 };
        let payload = Payload::Command { request, data: b"acknowledged".as_slice().into() };
        let entries = vec![Entry { id: EntryId::new(1, 1), payload }];
        let hard_state = Some(quorate_raft::HardState { term: Term(1), vote: Some(NodeId(1)) });
        let write = quorate_raft::WriteId(0);
        log.append(&[Persist { write, hard_state, snapshot: None, entries }]).unwrap();
        (paths, config, first)
    }

    #[test]
    fn only_a_recovery_gives_up_a_damaged_last_write() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, config, _) = only_member(directory.path());
        let open = || Survivor::open(&paths, config, |_| None).unwrap().unwrap();
        assert!(matches!(open().check(&[]), Err(Refusal::MajorityIsThere { .. })));
        let segment = paths.log().join("00000001.segment");
        let mut bytes = std::fs::read(&segment).unwrap();
        let at = bytes.windows(12).position(|it| it == b"acknowledged").unwrap();
        bytes[at] ^= 1;
        std::fs::write(&segment, &bytes).unwrap();

        let start = || {
            let found = FoundState::<()> { meta: None, lost_by: None, replayed_after: None };
            finish_log(read_log(&paths, config).unwrap(), found, |_| None)
        };
        assert!(matches!(start(), Err(OpenError::Log(WalError::LastCopyDamaged { .. }))));
        let survivor = open();
        assert_eq!(survivor.check(&[]), Ok(()));
        assert!(std::fs::read(&segment).unwrap() == bytes, "nothing has changed so far");
        assert_eq!(survivor.force(0).unwrap(), EntryId::new(2, 1));
        assert_eq!(start().unwrap().recovered.last_id(), EntryId::new(2, 1));
    }

    /// The block of entry 2 still has the echo of entry 1. A backup or the disk may have missed it.
    #[test]
    fn only_a_recovery_gives_up_the_writes_after_the_tear_of_an_only_member() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, config, _) = only_member(directory.path());
        let (segment, copy) = (paths.log().join("00000001.segment"), directory.path().join("copy"));
        let early = std::fs::read(&segment).unwrap();
        let pause = early.iter().rposition(|&byte| byte != 0).unwrap().next_multiple_of(4096);
        let (mut log, _) = Wal::open(Arc::new(RealDisk), &paths.log(), 1, 1, config).unwrap();
        for index in 2..=4 {
            let payload = Payload::Command { request: RequestId::default(), data: [1].into() };
            let entries = vec![Entry { id: EntryId::new(1, index), payload }];
            let write = quorate_raft::WriteId(index);
            log.append(&[Persist { write, hard_state: None, snapshot: None, entries }]).unwrap();
        }
        drop(log);
        let (directory, doubting) = (directory.path(), Doubting::OnEvidence);
        let opening = Opening { directory, owner: 7, address: "", doubting, term: Term(1) };
        drop(OwnMark::open(opening).unwrap());
        let late = std::fs::read(&segment).unwrap();
        std::fs::write(&copy, [&early[..pause], &late[pause..]].concat()).unwrap();
        std::fs::rename(&copy, &segment).unwrap();
        assert!(read_log(&paths, config).unwrap().is_torn_copy(None));

        let start = || {
            let found = FoundState::<()> { meta: None, lost_by: None, replayed_after: None };
            finish_log(read_log(&paths, config).unwrap(), found, |_| None)
        };
        assert!(matches!(start(), Err(OpenError::Log(WalError::LastCopyDamaged { .. }))));
        let survivor = Survivor::open(&paths, config, |_| None).unwrap().unwrap();
        assert_eq!(survivor.check(&[]), Ok(()));
        assert_eq!(survivor.force(0).unwrap(), EntryId::new(2, 2));
        assert_eq!(start().unwrap().recovered.last_id(), EntryId::new(2, 2));
    }

    #[test]
    fn a_recovery_continues_from_a_state_that_is_ahead_of_the_log() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, config, first) = only_member(directory.path());
        let state = SnapshotMeta { last: EntryId::new(3, 90), ..first };
        let survivor = Survivor::open(&paths, config, |_| Some(state.clone())).unwrap().unwrap();
        assert_eq!(survivor.force(0).unwrap(), EntryId::new(4, 91));
        assert_eq!(read_log(&paths, config).unwrap().recovered().snapshot, state);
    }

    /// The member then started with a whole log and no doubt, and could vote twice in term 3.
    #[test]
    fn an_interrupted_recovery_leaves_an_outdated_member_doubtful() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, config, first) = only_member(directory.path());
        let state = SnapshotMeta { last: EntryId::new(3, 90), ..first };
        let survivor = Survivor::open(&paths, config, |_| Some(state)).unwrap().unwrap();
        assert!(FoundMark::read(directory.path()).unwrap().is_none());
        drop(survivor.make_real().unwrap());
        assert!(FoundMark::read(directory.path()).unwrap().unwrap().mark.is_doubtful);
    }

    /// The repair removes the only file that the restore has replaced.
    #[test]
    fn a_recovery_keeps_the_evidence_of_a_restored_segment() {
        let directory = tempfile::tempdir().unwrap();
        let (paths, config, _) = only_member(directory.path());
        let opening = Opening {
            directory: directory.path(),
            owner: 7,
            address: "",
            doubting: Doubting::OnEvidence,
            term: Term(1),
        };
        drop(OwnMark::open(opening).unwrap());
        let (segment, copy) = (paths.log().join("00000001.segment"), directory.path().join("copy"));
        let mut bytes = std::fs::read(&segment).unwrap();
        let at = bytes.windows(12).position(|it| it == b"acknowledged").unwrap();
        bytes[at] ^= 1;
        std::fs::write(&copy, &bytes).unwrap();
        std::fs::rename(&copy, &segment).unwrap();

        Survivor::open(&paths, config, |_| None).unwrap().unwrap().force(0).unwrap();
        assert!(!segment.exists());
        // One start uses the evidence up.
        assert!(OwnMark::open(opening).unwrap().read(|mark| mark.is_doubtful));
        let found = FoundMark::read(directory.path()).unwrap().unwrap();
        assert_eq!(found.files, quorate_raft_founding::mark::Files::Same);
    }

    /// A paused member may have more data, so a failure at its next URL must not hide it.
    #[tokio::test]
    async fn a_timeout_at_one_url_takes_precedence() {
        let url = |port| Url::new("127.0.0.1", port);
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addresses = vec![url(silent.local_addr().expect("bound").port()), url(free_port())];
        assert_eq!(
            ask(NodeId(1), addresses, ClusterId(1), Links::default()).await,
            Answer::Silence
        );
    }
}
