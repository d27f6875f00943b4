//! Runs every client command against a real cluster, and checks its effect through the API, or what
//! it prints against what the API was told. A command without a case fails the test.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use prost::Message;
use quorate_api::proto::etcdserverpb as wire;
use serde_json::{Value, json};
use testkit::cluster::Cluster;
use testkit::process::{Ended, Process, quorate, run, run_with_input, until};

use crate::routes::{Caller, base64};

/// Commands that are not clients of a cluster. Other modules test them.
const NO_CLIENTS: [&str; 12] = [
    "demo",
    "dev",
    "recover",
    "split",
    "copy",
    "import",
    "raft-node",
    "completion",
    "consul",
    "server",
    "sql",
    "help",
];

/// The commands below these words, as `--help` lists them.
async fn commands_below(words: &str) -> Vec<String> {
    let mut command = quorate();
    command.args(words.split_whitespace()).arg("--help");
    let help = run(command).await.stdout;
    let lists = help.split("\n\n").filter(|section| section.starts_with("Commands"));
    let listed = lists.flat_map(|list| list.lines().skip(1));
    let listed = listed.filter(|line| !line.starts_with("   "));
    let names = listed.filter_map(|line| line.split_whitespace().next());
    let names = names.filter(|name| !NO_CLIENTS.contains(name));
    names.map(|name| format!("{words} {name}").trim().to_owned()).collect()
}

struct Stage {
    cluster: Cluster,
    api: Caller,
    /// Options of every command.
    options: Vec<String>,
    lines: BTreeSet<String>,
}

/// A command that runs until it is stopped.
struct Running {
    process: Process,
    output: PathBuf,
}

impl Running {
    async fn prints(&self, text: &str) {
        let has = async || std::fs::read_to_string(&self.output).is_ok_and(|it| it.contains(text));
        until(&format!("the output {text:?}"), has).await;
    }

    async fn interrupt(mut self) -> Option<i32> {
        // SAFETY: kill has no memory effects, and the process is ours until it is waited for.
        unsafe { libc::kill(self.process.id().cast_signed(), libc::SIGINT) };
        self.process.ended().await
    }
}

impl Stage {
    fn command(&mut self, line: &str) -> Command {
        self.lines.insert(format!("{line} "));
        let mut command = quorate();
        command.current_dir(self.cluster.directory()).args(&self.options).args(line.split(' '));
        command.env("QUORATE_ENDPOINTS", self.cluster.client_address(0));
        command
    }

    async fn run(&mut self, line: &str, input: &str) -> Ended {
        run_with_input(self.command(line), input.as_bytes()).await
    }

    /// Runs a command that must succeed, and returns what it printed.
    async fn ok(&mut self, line: &str) -> String {
        let ended = self.run(line, "").await;
        assert_eq!(ended.status, Some(0), "{line}: {}{}", ended.stdout, ended.stderr);
        ended.stdout
    }

    async fn prints(&mut self, line: &str, expected: &str) {
        let printed = self.ok(line).await;
        assert!(printed.contains(expected), "{line}: {expected:?} is not in {printed:?}");
    }

    fn spawn(&mut self, line: &str) -> Running {
        let output = self.cluster.directory().join(format!("output-{}", self.lines.len()));
        let file = std::fs::File::create(&output).expect("a new file");
        Running { process: Process::start(self.command(line).stdout(file)), output }
    }

    async fn ask<T: Message + Default>(&self, method: &str, request: Value) -> T {
        T::decode(self.api.ok(method, request).await).expect("an answer of this method")
    }

    /// The keys with a prefix, as `key=value`.
    async fn keys(&self, prefix: &str) -> Vec<String> {
        let range =
            json!({ "key": base64(prefix), "range_end": base64(format!("{prefix}\u{10ffff}")) });
        let found: wire::RangeResponse = self.ask("Range", range).await;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        found.kvs.iter().map(|kv| format!("{}={}", text(&kv.key), text(&kv.value))).collect()
    }

    async fn members(&self) -> Vec<wire::Member> {
        self.ask::<wire::MemberListResponse>("MemberList", json!({ "linearizable": true }))
            .await
            .members
    }
}

async fn keys(stage: &mut Stage) {
    let watch = stage.spawn("watch k/ --prefix --rev 1");
    for line in ["put k/a 3", "put k/b 2", "put k/c 1", "put k/d 0", "del k/d"] {
        stage.ok(line).await;
    }
    assert_eq!(stage.keys("k/").await, ["k/a=3", "k/b=2", "k/c=1"]);
    assert_eq!(stage.ok("get k/b").await, "2\n");
    assert_eq!(stage.ok("get k/ --prefix --sort-by value --limit 1").await, "k/c\t1\n");
    let line =
        "get k/ --prefix --print-value-only --hex --command-timeout 240s --dial-timeout 239.5s";
    assert_eq!(stage.ok(line).await, "\\x33\n\\x32\n\\x31\n");
    stage.prints("get k/b -w fields --timeout 1m", "\"Value\" : \"2\"\n").await;
    watch.prints("PUT\nk/d\n0\nDELETE\nk/d\n").await;
    for _ in 0..2 {
        let ended = stage.run("txn", "value(\"k/a\") = \"3\"\n\nput k/a 4\n\ndel k/b\n\n").await;
        assert_eq!(ended.status, Some(0), "{}", ended.stderr);
    }
    assert_eq!(stage.keys("k/").await, ["k/a=4", "k/c=1"]);
    stage.ok("compaction 3 --physical").await;
    let at = |revision: i64| json!({ "key": base64("k/a"), "revision": revision });
    stage.api.call("Range", &at(2)).await.expect_err("it is compacted");
    stage.api.ok("Range", at(3)).await;

    let perf = stage.spawn("check perf --prefix load/");
    until("the load to begin", async || !stage.keys("load/").await.is_empty()).await;
    assert_eq!(perf.interrupt().await, Some(1), "a check that did not end has not passed");
}

async fn leases_and_locks(stage: &mut Stage) {
    let granted = stage.ok("lease grant 10m").await;
    let lease = granted.split(' ').nth(1).expect("an ID");
    let id = i64::from_str_radix(lease, 16).expect("an ID");
    let remaining = async |stage: &Stage| {
        stage.ask::<wire::LeaseTimeToLiveResponse>("LeaseTimeToLive", json!({ "ID": id })).await
    };
    assert_eq!(remaining(stage).await.granted_ttl, 600);
    stage.ok(&format!("put leased x --lease {lease}")).await;
    stage.prints("lease list", lease).await;
    stage.prints(&format!("lease timetolive {lease} --keys"), "leased").await;

    stage.ok("lock l touch ran").await;
    assert!(stage.cluster.directory().join("ran").exists());
    for (line, prefix, value) in [("lock l", "l/", "="), ("elect e me", "e/", "=me")] {
        let holder = stage.spawn(line);
        holder.prints(prefix).await;
        assert!(matches!(&stage.keys(prefix).await[..], [held] if held.ends_with(value)), "{line}");
        assert_eq!(holder.interrupt().await, Some(0));
        assert_eq!(stage.keys(prefix).await, [""; 0], "{line}");
    }

    // Only a renewal makes the remaining time rise.
    until("the lease to age", async || remaining(stage).await.ttl <= 597).await;
    let before = std::time::Instant::now();
    stage.ok(&format!("lease keep-alive {lease} --once")).await;
    let left = remaining(stage).await.ttl;
    assert!(left + before.elapsed().as_secs().cast_signed() >= 599, "{left}");
    stage.ok(&format!("lease revoke {lease}")).await;
    assert_eq!((remaining(stage).await.ttl, stage.keys("leased").await.len()), (-1, 0));
}

async fn alarms_and_health(stage: &mut Stage) {
    let own = stage.cluster.id(0).await;
    for line in ["status", "endpoint status"] {
        stage.prints(line, &format!("{own:x}")).await;
    }
    assert!(stage.ok("status").await.starts_with("ENDPOINT "), "scripts count the columns");
    stage.prints("status --names", "\nm0 ").await;
    stage.prints("status -o json", "\"name\":\"m0\"").await;
    stage.prints("status -w table", "│ IS LEADER │").await;
    stage.prints("endpoint health", " is healthy").await;
    stage.prints("defrag", ": defragmented").await;
    let hash = stage.ask::<wire::HashKvResponse>("HashKV", json!({ "revision": 4 })).await.hash;
    stage.prints("endpoint hashkv --rev 4", &hash.to_string()).await;
    for (member, alarm) in [(own, "NOSPACE"), (7, "NOSPACE"), (7, "CORRUPT")] {
        stage
            .api
            .ok("Alarm", json!({ "action": "ACTIVATE", "memberID": member, "alarm": alarm }))
            .await;
    }
    let doctor = stage.run("doctor", "").await;
    assert!(doctor.status == Some(1) && doctor.stdout.contains("NOSPACE"), "{}", doctor.stdout);
    let listed = stage.ok("alarm list").await;
    assert_eq!(listed.lines().count(), 3, "{listed}");
    assert_eq!(stage.ok("alarm disarm").await, listed);
    assert_eq!(stage.ask::<wire::AlarmResponse>("Alarm", json!({})).await.alarms, []);
    stage.ok("put after 1").await;
}

async fn backups_and_mirrors(stage: &mut Stage) {
    stage.ok("snapshot save backup.db").await;
    let revision = stage.cluster.revision(0).await;
    stage.prints("snapshot status backup.db", &format!(" {revision} ")).await;
    let mut copy = Cluster::prepare(1, &[]);
    let (directory, url) = (copy.data_directory(0), copy.peer_url(0));
    let flags = format!("--name m0 --initial-cluster m0={url} --initial-advertise-peer-urls {url}");
    // A new file system has this directory.
    std::fs::create_dir_all(directory.join("lost+found")).expect("a new directory");
    let restore = format!("snapshot restore - --data-dir {} {flags}", directory.display());
    let piped = stage.command("snapshot save -").output().expect("the program was built");
    assert!(piped.status.success() && !stage.cluster.directory().join("-").exists());
    let whole = piped.stdout;
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    for line in ["snapshot status -", &restore] {
        for input in [&whole[..whole.len() - 32], &whole[..whole.len() / 2], &damaged, &[], &whole]
        {
            let ended = run_with_input(stage.command(line), input).await;
            assert_eq!(ended.status, Some((input != whole).into()), "{line}: {}", ended.stderr);
        }
    }
    let (closed, pipe) = std::io::pipe().expect("a pipe");
    drop(closed);
    let unread = stage.command("snapshot save -").stdout(pipe).output().expect("it was built");
    assert_eq!(unread.status.code(), Some(3), "{unread:?}");
    copy.start_member(0);
    copy.wait_until_it_serves(0).await;
    assert_eq!(copy.get(0, "k/a").await.expect("it serves"), Some(b"4".to_vec()));

    let _mirror = stage.spawn(&format!("make-mirror {} --prefix k/", copy.client_address(0)));
    stage.ok("put k/new 5").await;
    until("the mirror", async || copy.get(0, "k/new").await.is_ok_and(|value| value.is_some()))
        .await;
}

async fn users_and_roles(stage: &mut Stage) {
    for line in
        ["user add root:root", "user add alice:old", "role add r", "user grant-role alice r"]
    {
        stage.ok(line).await;
    }
    stage.ok("role grant-permission r read k/ --prefix").await;
    assert_eq!(stage.run("user passwd alice", "alice\n").await.status, Some(0));
    for (line, text) in [
        ("user list", "alice\nroot"),
        ("role list", "r\n"),
        ("user get alice", ": r"),
        ("role get r", "k/"),
    ] {
        stage.prints(line, text).await;
    }
    stage.prints("auth status", "false").await;
    stage.ok("auth enable").await;
    let key = json!({ "key": base64("k/a") });
    stage.api.call("Range", &key).await.expect_err("it needs a user now");
    stage.options = vec!["--user=root:root".to_owned()];
    stage.prints("auth status", "true").await;
    let alice = stage.api.log_in("alice").await.expect("the new password");
    alice.call("Put", &key).await.expect_err("she may only read");
    for (line, may_read) in [
        ("role revoke-permission r k/ --prefix", false),
        ("role grant-permission r readwrite k/a", true),
        ("user revoke-role alice r", false),
        ("user grant-role alice r", true),
        ("role delete r", false),
    ] {
        assert_eq!(alice.call("Range", &key).await.is_ok(), !may_read, "before {line}");
        stage.ok(line).await;
        assert_eq!(alice.call("Range", &key).await.is_ok(), may_read, "after {line}");
    }
    stage.ok("user delete alice").await;
    assert!(stage.api.log_in("alice").await.is_err());
    stage.ok("auth disable").await;
    stage.options.clear();
    stage.api.ok("Range", key).await;
}

async fn members(stage: &mut Stage) {
    let new = stage.cluster.prepare_another();
    stage
        .ok(&format!("member add m{new} --learner --peer-urls {}", stage.cluster.peer_url(new)))
        .await;
    let id = stage.members().await.iter().find(|member| member.is_learner).expect("a learner").id;
    stage.cluster.move_peer_port(new);
    let url = stage.cluster.peer_url(new);
    stage.ok(&format!("member update {id:x} --peer-urls {url}")).await;
    assert!(
        stage.members().await.iter().any(|member| member.id == id && member.peer_urls == [&*url])
    );
    stage.prints("member list", &url).await;
    stage.cluster.start_member(new);
    let unknown = stage.run("member remove m9", "").await;
    assert!(unknown.status == Some(2) && unknown.stderr.contains("(m0)"), "{}", unknown.stderr);
    let promote = format!("member promote m{new}");
    until("the learner to catch up", async || stage.run(&promote, "").await.status == Some(0))
        .await;
    assert!(stage.members().await.iter().all(|member| !member.is_learner));
    for (index, member) in [(new, format!("{id:x}")), (0, "m0".to_owned())] {
        stage.ok(&format!("move-leader {member}")).await;
        assert_eq!(stage.cluster.leader().await, index);
    }
    stage.ok(&format!("member remove m{new}")).await;
    assert_eq!(stage.members().await.len(), 1);
}

/// `certificates.rs` runs a cluster on such files.
async fn local_commands(stage: &mut Stage) {
    for line in ["cert authority", "cert member m 10.0.0.1", "cert client u", "cert browser u"] {
        stage.prints(line, "Created tls/").await;
    }
    stage.prints("cert renew m", "Renewed tls/m-peer.pem").await;
    stage.prints("cert list", "729 days   10.0.0.1\n").await;
    stage.prints("backup-key backups.key", "age1").await;
    assert_eq!(stage.ok("version").await, stage.ok("--version").await);
}

#[tokio::test]
async fn every_client_command_does_what_it_reports() {
    let cluster = Cluster::start_with(1, &["--bcrypt-cost=4"]).await;
    let api = Caller::new(cluster.channel(0));
    let mut stage = Stage { cluster, api, options: Vec::new(), lines: BTreeSet::new() };
    keys(&mut stage).await;
    leases_and_locks(&mut stage).await;
    alarms_and_health(&mut stage).await;
    backups_and_mirrors(&mut stage).await;
    users_and_roles(&mut stage).await;
    members(&mut stage).await;
    local_commands(&mut stage).await;

    let mut commands = commands_below("").await;
    assert!(commands.len() > 20, "{commands:?}");
    while let Some(command) = commands.pop() {
        let below = commands_below(&command).await;
        let has_case = stage.lines.iter().any(|line| line.starts_with(&format!("{command} ")));
        assert!(has_case, "`quorate {command}` has no case");
        commands.extend(below);
    }
}

/// The packages `ranges` and `sql-tests` test the nodes themselves, in programs of their own.
#[tokio::test]
async fn the_program_runs_a_database_node() {
    let directory = tempfile::tempdir().unwrap();
    let [peer, http, sql] =
        [(); 3].map(|()| format!("127.0.0.1:{}", testkit::process::free_port()));
    let (mut start, mut init) = (quorate(), quorate());
    start.args(["sql", "start", "--peer-address", &peer, "--join", &peer, "--http-address", &http]);
    start
        .args(["--sql-address", &sql, "--data-dir"])
        .arg(directory.path())
        .stderr(std::process::Stdio::null());
    let mut node = Process::start(&mut start);
    init.args(["sql", "init", "--peer-address", &peer]);
    assert_eq!(run(init).await.status, Some(0));
    until("readiness", async || testkit::http_client::get(&http, "/readyz").await.status == 200)
        .await;
    crate::early_answers::check_early_answer(&http, "POST /status", 405).await;
    node.terminate();
    assert_eq!(node.ended().await, Some(0));
}
