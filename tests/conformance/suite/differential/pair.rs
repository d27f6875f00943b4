//! The two stores: one member of etcd, and three of quorate. Both start empty and receive the same
//! calls, so their revisions are always equal.

use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;
use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb as wire;
use testkit::etcd_programs;
use testkit::process::{PATIENCE, Process, free_port, until};
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use super::auth::{Caller, Logins};
use super::call::{Anchors, Answer, Call, Outcome, Step};
use super::clients::{Clients, advance};
use super::leases::Chosen;
use super::watch::WatchRequest::{Cancel, Create, Progress, Unknown};
use super::watch::{Comparison, Settled, Stream, WatchCall};

/// Passwords would otherwise take most of the time.
const QUICK_HASHES: &str = "--bcrypt-cost=4";
/// The version in `tools/etcd`.
const SAME_VERSION: &str = "--emulated-version=3.7.4";

/// A running etcd, with its data in a temporary directory. Its durability is not tested, so it need
/// not sync its disk.
pub(super) struct Etcd {
    _process: Process,
    endpoint: String,
    _directory: TempDir,
}

impl Etcd {
    pub(super) async fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let endpoint = format!("http://127.0.0.1:{}", free_port());
        let peer_url = format!("http://127.0.0.1:{}", free_port());
        let mut command = Command::new(etcd_programs::etcd());
        command
            .args(["--name", "reference", "--log-level", "error", "--unsafe-no-fsync"])
            .arg(QUICK_HASHES)
            .arg("--data-dir")
            .arg(directory.path())
            .args(["--listen-client-urls", &endpoint, "--advertise-client-urls", &endpoint])
            .args(["--listen-peer-urls", &peer_url, "--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", &format!("reference={peer_url}")])
            // The default quota is too small for this test.
            .args(["--quota-backend-bytes", &(8_u64 << 30).to_string()])
            .stdin(Stdio::null())
            .stdout(Stdio::null());
        let process = Process::start(&mut command);
        let etcd = Etcd { _process: process, endpoint, _directory: directory };
        let clients = Clients::of(etcd.channel());
        until("etcd to serve", async || clients.catch_up().await.is_ok()).await;
        etcd
    }

    pub(super) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    fn channel(&self) -> Channel {
        Endpoint::from_shared(self.endpoint.clone())
            .expect("an address is a URI")
            .timeout(PATIENCE)
            .tcp_nodelay(true)
            .connect_lazy()
    }
}

/// A call and both answers.
#[derive(Debug)]
pub(super) struct Exchange {
    pub(super) call: Call,
    pub(super) caller: Caller,
    /// The member of quorate that received the call.
    pub(super) member: usize,
    pub(super) etcd: Outcome,
    pub(super) quorate: Outcome,
    /// The hash that etcd may have stored for the requested revision.
    pub(super) kept: Option<KeptHash>,
}

/// A hash that etcd stored at a compaction.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeptHash {
    /// The previous compacted revision; -1 if there is none.
    pub(super) compacted_before: i64,
    /// Whether this was the last compaction.
    pub(super) is_last: bool,
}

/// Number of compactions whose hashes etcd stores.
const KEPT_HASHES: usize = 10;

/// Both stores and the state of the current sequence.
pub(super) struct Pair {
    _etcd: Etcd,
    etcd_client: Clients,
    _cluster: Cluster,
    members: Vec<Clients>,
    /// Members that are known to have applied everything. Only they can answer serializable reads
    /// without stale data.
    caught_up: Vec<bool>,
    anchors: Anchors,
    /// All compacted revisions, in order.
    compactions: Vec<i64>,
    /// The lease IDs that each side has chosen.
    chosen: [Chosen; 2],
    logins: [Logins; 2],
    /// Whether the sequence has made calls for users or alarms.
    may_be_restricted: bool,
    /// Members that may not know yet which tokens are valid, or who has the role `root`.
    admits_wrongly: Vec<bool>,
    watches: Watches,
    /// Calls to make before the next one of the sequence.
    next: VecDeque<Step>,
}

/// The watch streams of a sequence.
#[derive(Default)]
struct Watches {
    streams: BTreeMap<usize, Watched>,
    /// The revision at which all streams were last settled.
    settled: i64,
    /// Whether the sequence is over, and the watchers that suppress progress notices are cancelled.
    is_over: bool,
}

struct Watched {
    etcd: Stream,
    quorate: Stream,
    member: usize,
}

impl Pair {
    /// Starts both stores. `QUORATE_PROGRAM` can name another build of quorate.
    pub(super) async fn start(member_count: usize) -> Self {
        let etcd = Etcd::start().await;
        let program = std::env::var_os("QUORATE_PROGRAM").map(PathBuf::from);
        let mut cluster = Cluster::prepare(member_count, &[QUICK_HASHES, SAME_VERSION]);
        for index in 0..member_count {
            cluster.install(index, program.as_deref());
            cluster.start_member(index);
        }
        cluster.leader().await;
        Self {
            etcd_client: Clients::of(etcd.channel()),
            _etcd: etcd,
            members: (0..member_count).map(|index| Clients::of(cluster.channel(index))).collect(),
            _cluster: cluster,
            caught_up: vec![false; member_count],
            anchors: Anchors { begin: 1, now: 1, compacted: -1 },
            compactions: Vec::new(),
            chosen: Default::default(),
            logins: Default::default(),
            may_be_restricted: false,
            admits_wrongly: vec![false; member_count],
            watches: Watches::default(),
            next: VecDeque::new(),
        }
    }

    pub(super) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// Makes the next call on both sides. Returns `None` once the sequence is over and all watch
    /// streams are settled.
    pub(super) async fn next(
        &mut self,
        steps: &mut std::slice::Iter<'_, Step>,
    ) -> Option<Exchange> {
        if self.next.is_empty() {
            self.plan(steps.next());
        }
        let step = self.next.pop_front()?;
        Some(self.make(&step).await)
    }

    fn plan(&mut self, step: Option<&Step>) {
        let settle = Step::new(Call::Settle, 0);
        match step {
            Some(step) if step.call.needs_settled() && !self.watches.streams.is_empty() => {
                self.next.extend([settle, step.clone()]);
            }
            Some(step) => self.next.push_back(step.clone()),
            None if self.watches.is_over || self.watches.streams.is_empty() => {}
            None => {
                self.watches.is_over = true;
                self.next.push_back(settle.clone());
                let now = self.anchors.now;
                for (&stream, watched) in &self.watches.streams {
                    let cancel = |id| Call::Watch(WatchCall { stream, request: Cancel(id) });
                    let silent = watched.etcd.silent(now).into_iter();
                    self.next.extend(silent.map(|id| Step::new(cancel(id), 0)));
                }
                self.next.push_back(settle);
            }
        }
    }

    /// Makes a call on both sides.
    async fn make(&mut self, step: &Step) -> Exchange {
        let call = step.call.at(&self.anchors);
        match &call {
            Call::Settle => return self.settle().await,
            Call::Watch(watch) => return self.watch(watch, step.member).await,
            _ => {}
        }
        let member = self.member_for(step, &call);
        let has_token = self.logins[0].token(step.caller).is_some();
        let caller = if has_token { step.caller } else { Caller::Anonymous };
        let ready = if std::mem::take(&mut self.admits_wrongly[member]) {
            self.catch_up(member).await
        } else {
            Ok(())
        };
        let make = async |clients: &Clients, side: Side| {
            let side = side as usize;
            clients.make(self.chosen[side].named(&call), self.logins[side].token(caller)).await
        };
        let (etcd, quorate) = tokio::join!(
            make(&self.etcd_client, Side::Etcd),
            make(&self.members[member], Side::Quorate)
        );
        let etcd = etcd.map(|answer| self.translated(Side::Etcd, &call, answer));
        let quorate =
            ready.and(quorate).map(|answer| self.translated(Side::Quorate, &call, answer));
        self.note(&call, member, &etcd, quorate.is_ok());
        let kept = if let Call::HashKv(hash) = &call { self.kept(hash.revision) } else { None };
        Exchange { call, caller, member, etcd, quorate, kept }
    }

    /// The answer without the lease IDs and tokens that this side has chosen.
    fn translated(&mut self, side: Side, call: &Call, mut answer: Answer) -> Answer {
        let side = side as usize;
        if let (Call::Auth(call), Answer::Auth(_, answer)) = (call, &mut answer) {
            self.logins[side].note(call, answer);
        }
        self.chosen[side].note(call, &answer);
        self.chosen[side].unnamed(answer)
    }

    fn kept(&self, revision: i64) -> Option<KeptHash> {
        let place = self.compactions.iter().rposition(|&compacted| compacted == revision)?;
        let later = self.compactions.len() - place - 1;
        let compacted_before = place.checked_sub(1).map_or(-1, |before| self.compactions[before]);
        (later < KEPT_HASHES).then_some(KeptHash { compacted_before, is_last: later == 0 })
    }

    fn member_for(&self, step: &Step, call: &Call) -> usize {
        let stale = call.is_serializable() && !self.caught_up[step.member];
        let current = self.caught_up.iter().position(|&caught_up| caught_up);
        if stale { current.unwrap_or(step.member) } else { step.member }
    }

    fn note(&mut self, call: &Call, member: usize, etcd: &Outcome, answered: bool) {
        self.may_be_restricted |= matches!(call, Call::Auth(_) | Call::Alarm(_));
        if answered && matches!(call, Call::Auth(call) if call.changes_admission()) {
            self.admits_wrongly.fill(true);
        }
        if answered && call.is_proposed() {
            self.caught_up.fill(false);
        }
        if answered && !call.is_serializable() {
            self.caught_up[member] = true;
        }
        if let Ok(answer) = etcd {
            self.anchors.now = answer.revision().unwrap_or(self.anchors.now);
            if let Call::Compact(compaction) = call {
                self.anchors.compacted = compaction.revision;
                self.compactions.push(compaction.revision);
            }
        }
    }

    /// Sends a request on a watch stream. Opens the stream if necessary.
    async fn watch(&mut self, call: &WatchCall, member: usize) -> Exchange {
        let member = self.watches.streams.get(&call.stream).map_or(member, |of| of.member);
        let (etcd, quorate) = match self.catch_up(member).await {
            Ok(()) => self.ask_streams(call, member).await,
            Err(error) => (Ok(Answer::Watch(None)), Err(error)),
        };
        let call = Call::Watch(call.clone());
        Exchange { call, caller: Caller::Anonymous, member, etcd, quorate, kept: None }
    }

    async fn ask_streams(&mut self, call: &WatchCall, member: usize) -> (Outcome, Outcome) {
        let now = self.anchors.now;
        let Watched { etcd, quorate, .. } =
            self.watches.streams.entry(call.stream).or_insert_with(|| Watched {
                etcd: Stream::open(self.etcd_client.channel.clone(), None),
                quorate: Stream::open(self.members[member].channel.clone(), None),
                member,
            });
        match &call.request {
            Create(create) => {
                let both = tokio::join!(
                    etcd.create(create.clone(), now),
                    quorate.create(create.clone(), now)
                );
                let answer = |response: Result<_, Status>| Ok(Answer::Watch(Some(response?)));
                (answer(both.0), answer(both.1))
            }
            Cancel(id) => {
                let both = tokio::join!(etcd.cancel(*id), quorate.cancel(*id));
                let answer = |response: Result<_, Status>| Ok(Answer::Watch(response?));
                (answer(both.0), answer(both.1))
            }
            Progress => {
                let beside_ended = etcd.has_ended();
                let both =
                    tokio::join!(etcd.progress_of_etcd(now), quorate.progress_of_quorate(now));
                let answer = |revision: Result<_, Status>| {
                    Ok(Answer::Progress { revision: revision?, beside_ended })
                };
                (answer(both.0), answer(both.1))
            }
            Unknown => {
                etcd.send_empty_request();
                quorate.send_empty_request();
                (Ok(Answer::Watch(None)), Ok(Answer::Watch(None)))
            }
        }
    }

    /// Makes sure that a member has applied everything.
    async fn catch_up(&mut self, member: usize) -> Result<(), Status> {
        if !self.caught_up[member] {
            self.members[member].catch_up().await?;
            self.caught_up[member] = true;
        }
        Ok(())
    }

    /// Waits until all streams have received everything.
    async fn settle(&mut self) -> Exchange {
        let now = self.anchors.now;
        let writes = now - self.watches.settled;
        let catching_up = self.watches.streams.values().any(|of| of.etcd.is_catching_up());
        let comparison = match writes {
            0 => Comparison::Headers,
            1 if !catching_up => Comparison::Responses,
            _ => Comparison::Events,
        };
        let [mut of_etcd, mut of_quorate] = [(); 2].map(|()| Settled {
            comparison,
            received: BTreeMap::new(),
            remarks: Vec::new(),
        });
        let mut streams = std::mem::take(&mut self.watches.streams);
        let settled = async {
            for (&stream, watched) in &mut streams {
                let Watched { etcd, quorate, member } = watched;
                let etcd_settled = etcd.settle_etcd(now).await;
                etcd_settled.map_err(|error| (Side::Etcd, error))?;
                let quorate_settled = async {
                    self.catch_up(*member).await?;
                    quorate.settle_quorate(etcd, now).await
                };
                quorate_settled.await.map_err(|error| (Side::Quorate, error))?;
                of_etcd.take(stream, etcd);
                of_quorate.take(stream, quorate);
            }
            Ok(())
        };
        let settled = settled.await;
        self.watches.streams = streams;
        self.watches.settled = now;
        let [chosen_by_etcd, chosen_by_quorate] = &self.chosen;
        let mut etcd = Ok(chosen_by_etcd.unnamed(Answer::Settled(of_etcd)));
        let mut quorate = Ok(chosen_by_quorate.unnamed(Answer::Settled(of_quorate)));
        match settled {
            Ok(()) => {}
            Err((Side::Etcd, error)) => etcd = Err(error),
            Err((Side::Quorate, error)) => quorate = Err(error),
        }
        Exchange {
            call: Call::Settle,
            caller: Caller::Anonymous,
            member: 0,
            etcd,
            quorate,
            kept: None,
        }
    }

    /// Brings both stores to the same revision without keys, users or alarms. With `compactions`,
    /// also compacts the history.
    pub(super) async fn clean(&mut self, compactions: bool) {
        self.watches = Watches::default();
        self.next.clear();
        let clean = async {
            let of_etcd = |error| ("etcd", error);
            let of_quorate = |error| ("quorate", error);
            if std::mem::take(&mut self.may_be_restricted) {
                let [at_etcd, at_quorate] = &mut self.logins;
                self.etcd_client.lift_restrictions(at_etcd).await.map_err(of_etcd)?;
                self.members[0].lift_restrictions(at_quorate).await.map_err(of_quorate)?;
                self.admits_wrongly.fill(true);
            }
            let [by_etcd, by_quorate] = &mut self.chosen;
            let etcd = self.etcd_client.empty(by_etcd.take()).await.map_err(of_etcd)?;
            let quorate = self.members[0].empty(by_quorate.take()).await.map_err(of_quorate)?;
            let mut now = etcd;
            // There must be an event at the latest revision.
            if etcd != quorate || etcd == 1 {
                // At least one put and one delete, so that both can reach the same revision.
                now = etcd.max(quorate) + 2;
                advance(&mut self.etcd_client.kv, etcd, now).await.map_err(of_etcd)?;
                advance(&mut self.members[0].kv, quorate, now).await.map_err(of_quorate)?;
            }
            // The history before the common revision differs, so it must be compacted.
            let forget = compactions || etcd != quorate;
            if forget && self.anchors.compacted < now {
                let compaction = wire::CompactionRequest { revision: now, physical: false };
                self.etcd_client.kv.compact(compaction).await.map_err(of_etcd)?;
                self.members[0].kv.compact(compaction).await.map_err(of_quorate)?;
                self.anchors.compacted = now;
                self.compactions.push(now);
            }
            Ok(now)
        };
        let now = clean.await.unwrap_or_else(|(who, error)| {
            panic!("{who} cannot begin anew: {error}; did it survive the calls before?")
        });
        self.caught_up.fill(false);
        self.caught_up[0] = true;
        self.anchors = Anchors { begin: now, now, ..self.anchors };
        self.watches.settled = now;
    }
}

/// Also the index of what is kept for each side.
#[derive(Clone, Copy)]
enum Side {
    Etcd,
    Quorate,
}

impl Settled {
    fn take(&mut self, stream: usize, from: &mut Stream) {
        let (received, remarks) = from.take_responses();
        self.received.extend(received.into_iter().map(|(id, received)| ((stream, id), received)));
        self.remarks.extend(remarks.into_iter().map(|text| format!("stream {stream}: {text}")));
    }
}
