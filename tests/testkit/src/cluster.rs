//! A cluster of real `quorate server` processes on loopback, and clients of etcd's API.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tonic::transport::{Channel, Endpoint};

use crate::http_client;
use crate::process::{PATIENCE, Process, free_port, program, quorate, until};
use crate::server::{Directory, Server};

use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{PutRequest, RangeRequest, StatusRequest, StatusResponse};
use proto::mvccpb::KeyValue;
pub use quorate_api::proto;

/// Timeout of a status request. They are repeated, also to paused members.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// Keys in one page of a full read.
const PAGE: i64 = 10_000;
/// Maximum size of an answer in bytes.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Lets a founder create its cluster while other founders are down.
pub const NO_WAIT: &str = "--initial-cluster-wait=false";

/// Flags for short timers. With still shorter ones, a busy machine causes elections.
pub mod quick {
    /// The interval between heartbeats.
    pub const HEARTBEAT: &str = "--heartbeat-interval=60";
    /// The election timeout.
    pub const ELECTION: &str = "--election-timeout=600";
}

struct Member {
    server: Server,
    client_port: u16,
    peer_port: u16,
    /// The port on which it listens for peers, if a proxy has `peer_port`.
    hidden_port: Option<u16>,
    channel: Channel,
    /// The program that it runs; `None` for this build.
    program: Option<PathBuf>,
}

impl Member {
    /// Chooses a name and ports, but starts no process.
    fn prepare(directory: &Directory, index: usize) -> Self {
        let client_port = free_port();
        let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{client_port}"))
            .expect("an address is a URI")
            .connect_timeout(PATIENCE)
            .timeout(PATIENCE)
            .tcp_nodelay(true);
        Self {
            server: directory.server(&format!("m{index}")),
            client_port,
            peer_port: free_port(),
            hidden_port: None,
            channel: endpoint.connect_lazy(),
            program: None,
        }
    }
}

/// Members with their data in a temporary directory. The first ones are the initial voters.
pub struct Cluster {
    members: Vec<Member>,
    /// Number of initial members; the others join later.
    initial: usize,
    directory: Directory,
    flags: Vec<&'static str>,
}

impl Cluster {
    /// Starts members with etcd's default timers, and waits for a leader.
    pub async fn start(count: usize) -> Self {
        Self::start_with(count, &[]).await
    }

    /// Starts members with additional flags, and waits for a leader.
    pub async fn start_with(count: usize, flags: &[&'static str]) -> Self {
        let mut cluster = Self::prepare(count, flags);
        crate::origin::fill(&cluster).await;
        for index in 0..count {
            let mut command = cluster.command(index);
            command.args(cluster.thread_flag(index));
            cluster.server(index).spawn(&mut command);
        }
        cluster.leader().await;
        crate::origin::settle(&cluster).await;
        cluster
    }

    /// Prepares members without starting them.
    pub fn prepare(count: usize, flags: &[&'static str]) -> Self {
        let directory = Directory::create();
        let members = (0..count).map(|index| Member::prepare(&directory, index)).collect();
        Self { members, initial: count, directory, flags: flags.to_vec() }
    }

    /// Prepares another member and returns its index. It must still be added to the cluster and
    /// started.
    pub fn prepare_another(&mut self) -> usize {
        let index = self.members.len();
        self.members.push(Member::prepare(&self.directory, index));
        index
    }

    /// The client URL of a member.
    pub fn client_url(&self, index: usize) -> String {
        format!("http://127.0.0.1:{}", self.members[index].client_port)
    }

    /// The peer URL of a member.
    pub fn peer_url(&self, index: usize) -> String {
        format!("http://{}", self.peer_address(index))
    }

    /// Changes the peer port of a member from its next start on.
    pub fn move_peer_port(&mut self, index: usize) {
        self.members[index].peer_port = free_port();
    }

    /// Leaves the peer address of a member to a proxy. Returns the port on which the member listens.
    pub fn hide_peer_port(&mut self, index: usize) -> u16 {
        *self.members[index].hidden_port.insert(free_port())
    }

    /// Changes the program of a member from its next start on; `None` for this build.
    pub fn install(&mut self, index: usize, program: Option<&Path>) {
        self.members[index].program = program.map(Path::to_path_buf);
    }

    /// The number of members, running or not.
    pub fn count(&self) -> usize {
        self.members.len()
    }

    /// The temporary directory with the data and the logs of all members.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The comma-separated client URLs of all members.
    pub fn endpoints(&self) -> String {
        let url = |member: &Member| format!("http://127.0.0.1:{}", member.client_port);
        self.members.iter().map(url).collect::<Vec<_>>().join(",")
    }

    /// Starts a member with its existing data, if any. A founder does not wait for the others, so that a
    /// test can start only some. [`Cluster::command`] has the default, with which it waits.
    pub fn start_member(&mut self, index: usize) {
        let threads = self.thread_flag(index);
        self.start_member_with(index, threads.as_slice());
    }

    /// Members on one machine divide its cores, so a small machine would test only one thread.
    fn thread_flag(&self, index: usize) -> Option<String> {
        let needs_threads = self.count() > 1
            && self.members[index].program.is_none()
            && !self.flags.iter().any(|flag| flag.starts_with("--client-threads"));
        needs_threads.then(|| "--client-threads=2".to_owned())
    }

    /// Like [`Cluster::start_member`], with the default number of threads, and with flags that override
    /// the usual ones.
    pub fn start_member_with(&mut self, index: usize, flags: &[String]) {
        let mut command = self.command(index);
        if self.members[index].program.is_none() {
            command.arg(NO_WAIT);
        }
        self.server(index).spawn(command.args(flags));
    }

    /// The command that starts a member.
    pub fn command(&self, index: usize) -> Command {
        let peer = |m: &Member| format!("{}=http://127.0.0.1:{}", m.server.name(), m.peer_port);
        let joins = index >= self.initial;
        let known = if joins { self.count() } else { self.initial };
        let all: Vec<String> = self.members[..known].iter().map(peer).collect();
        let member = &self.members[index];
        let Member { server, client_port, peer_port, .. } = member;
        let client_url = format!("http://127.0.0.1:{client_port}");
        let peer_url = format!("http://127.0.0.1:{peer_port}");
        let mut command = member.program.as_deref().map_or_else(quorate, program);
        let listen_url = format!("http://127.0.0.1:{}", member.hidden_port.unwrap_or(*peer_port));
        if !Path::new(command.get_program()).ends_with("etcd") {
            command.arg("server");
        }
        command
            .args(["--name", server.name()])
            .arg("--data-dir")
            .arg(self.data_directory(index))
            .args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url])
            .args(["--listen-peer-urls", &listen_url, "--initial-advertise-peer-urls", &peer_url])
            .args(["--initial-cluster", &all.join(",")])
            .args(&self.flags);
        if joins {
            command.args(["--initial-cluster-state", "existing"]);
        }
        command
    }

    /// The data directory of a member.
    pub fn data_directory(&self, index: usize) -> PathBuf {
        self.members[index].server.data_directory()
    }

    /// The server of a member, for example to start it with a changed command.
    pub fn server(&mut self, index: usize) -> &mut Server {
        &mut self.members[index].server
    }

    /// The log of a member; empty if it was never started.
    pub fn log(&self, index: usize) -> String {
        self.members[index].server.log()
    }

    /// The client address of a member.
    pub fn client_address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.members[index].client_port)
    }

    /// The peer address of a member.
    pub fn peer_address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.members[index].peer_port)
    }

    /// The process of a running member.
    pub fn process(&mut self, index: usize) -> &mut Process {
        self.server(index).running()
    }

    /// Asks a member to stop, and returns its exit status.
    pub async fn stop(&mut self, index: usize) -> Option<i32> {
        self.server(index).stop().await
    }

    /// Waits until a member has ended, and returns its exit status.
    pub async fn ended(&mut self, index: usize) -> Option<i32> {
        self.server(index).ended().await
    }

    /// Waits until a member answers a linearizable read.
    pub async fn wait_until_it_serves(&self, index: usize) {
        let what = format!("m{index} to serve");
        until(&what, async || self.get(index, "any").await.is_ok()).await;
    }

    /// A linearizable read of one key.
    pub async fn get(&self, index: usize, key: &str) -> Result<Option<Vec<u8>>, tonic::Status> {
        let request = RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() };
        let response = self.kv(index).range(request).await?.into_inner();
        Ok(response.kvs.first().map(|kv| kv.value.to_vec()))
    }

    /// A put that must succeed.
    pub async fn put(&self, index: usize, key: &str, value: &str) {
        let put = put(key.to_owned(), value.to_owned());
        self.kv(index).put(put).await.unwrap_or_else(|error| panic!("put {key}: {error}"));
    }

    /// Puts one value under many keys, through all members. A few puts share each write of the log,
    /// which saves most of the time.
    pub async fn put_all(&self, keys: impl Iterator<Item = String>, value: &str) {
        const AT_A_TIME: usize = 24;
        for keys in Vec::from_iter(keys).chunks(AT_A_TIME) {
            let mut puts = tokio::task::JoinSet::new();
            for (key, member) in keys.iter().zip((0..self.count()).cycle()) {
                let (mut kv, put) = (self.kv(member), put(key.clone(), value.to_owned()));
                puts.spawn(async move { kv.put(put).await.expect("a put succeeds") });
            }
            puts.join_all().await;
        }
    }

    /// A client for the leases on one member.
    pub fn lease(&self, index: usize) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel(index)).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// A connection to one member.
    pub fn channel(&self, index: usize) -> Channel {
        self.members[index].channel.clone()
    }

    /// kill -9.
    pub fn kill(&mut self, index: usize) {
        self.server(index).kill();
    }

    /// Waits until most members agree on a leader, and returns its index.
    pub async fn leader(&self) -> usize {
        let mut leader = None;
        until("a leader", async || {
            leader = self.agreed_leader().await;
            leader.is_some()
        })
        .await;
        leader.expect("it was found")
    }

    async fn agreed_leader(&self) -> Option<usize> {
        let mut ids = Vec::new();
        for index in 0..self.count() {
            ids.push(
                self.status(index)
                    .await
                    .ok()
                    .and_then(|s| s.header.map(|h| (h.member_id, s.leader))),
            );
        }
        let leaders: Vec<u64> = ids.iter().flatten().map(|&(_, leader)| leader).collect();
        let first = leaders.first().copied().unwrap_or(0);
        let running = self.members.iter().filter(|member| member.server.process.is_some()).count();
        let agreed = leaders.len() > running / 2 && leaders.iter().all(|&l| l == first);
        let found = ids.iter().position(|id| id.is_some_and(|(id, _)| id == first));
        found.filter(|_| agreed && first != 0)
    }

    /// Asks a member for its status, with a short timeout.
    pub async fn status(&self, index: usize) -> Result<StatusResponse, tonic::Status> {
        let mut request = tonic::Request::new(StatusRequest::default());
        request.set_timeout(STATUS_TIMEOUT);
        Ok(self.maintenance(index).status(request).await?.into_inner())
    }

    /// The revision in a member's status.
    pub async fn revision(&self, index: usize) -> i64 {
        self.status(index).await.expect("a status").header.expect("a header").revision
    }

    /// The value of a member's metric without labels.
    pub async fn metric(&self, index: usize, name: &str) -> u64 {
        let page = http_client::get(&self.client_address(index), "/metrics").await.body;
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.and_then(|value| value.parse().ok()).unwrap_or_else(|| panic!("no number in {name}"))
    }

    /// A client for the keys on one member.
    pub fn kv(&self, index: usize) -> KvClient<Channel> {
        KvClient::new(self.members[index].channel.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// A client for the member list on one member.
    pub fn cluster(&self, index: usize) -> ClusterClient<Channel> {
        ClusterClient::new(self.members[index].channel.clone())
    }

    /// The ID of a member.
    pub async fn id(&self, index: usize) -> u64 {
        let status = self.status(index).await.expect("it is up");
        status.header.expect("a status has a header").member_id
    }

    /// A client of one member's maintenance.
    pub fn maintenance(&self, index: usize) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.members[index].channel.clone())
    }

    /// Waits until a member has applied everything that the leader had applied at the time of the
    /// call.
    pub async fn wait_until_caught_up(&self, index: usize) {
        let leader = self.leader().await;
        let target = loop {
            if let Ok(status) = self.status(leader).await {
                break status.raft_applied_index;
            }
        };
        until(&format!("m{index} to catch up"), async || {
            self.status(index).await.map_or(0, |status| status.raft_applied_index) >= target
        })
        .await;
    }

    /// All keys with this prefix in the member's own state, at one revision.
    pub async fn everything(&self, index: usize, prefix: &str) -> Vec<KeyValue> {
        let mut all: Vec<KeyValue> = Vec::new();
        let range_end = prefix_end(prefix);
        let mut key = prefix.as_bytes().to_vec();
        let mut revision = 0;
        loop {
            let request = RangeRequest {
                key: key.into(),
                range_end: range_end.clone().into(),
                limit: PAGE,
                revision,
                serializable: true,
                ..RangeRequest::default()
            };
            let response = self.kv(index).range(request).await.expect("a local read").into_inner();
            revision = response.header.map_or(0, |header| header.revision);
            all.extend(response.kvs);
            let Some(last) = all.last().filter(|_| response.more) else { return all };
            key = [&last.key[..], &[0]].concat();
        }
    }
}

/// The end of the range of keys with this prefix.
pub fn prefix_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last += 1;
    }
    end
}

/// A put of a text.
pub fn put(key: String, value: String) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() }
}
