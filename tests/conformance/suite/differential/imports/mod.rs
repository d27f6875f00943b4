//! Runs random histories on a real etcd, ends it, and imports what it leaves. Then etcd restarts,
//! and both must give the same answers to each user and each old token. `cargo xtask imports` runs
//! this.
//!
//! | variable | meaning |
//! |---|---|
//! | `QUORATE_HISTORIES`, `QUORATE_SEED` | the number of histories, and the seed of the first |
//! | `QUORATE_ETCD` | series such as `3.5`, or paths of programs, with commas; seeds take turns |

mod history;
mod questions;
mod requests;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use quorate_fuzz::Random;
use testkit::cluster::Cluster;
use testkit::cluster::proto::etcdserverpb as wire;
use testkit::etcd_programs::{earlier_etcd, etcd};
use testkit::process::{Ended, Process, program, quorate, run, succeed, until};
use tonic::Code;

use super::auth::signed;
use super::call::everything;
use super::clients::Clients;
use crate::number;
use history::{History, QUOTA_BYTES, Token};
use questions::{ask_everything, root_token};

const FLAGS: &[&str] = &["--bcrypt-cost=4", "--heartbeat-interval=20", "--election-timeout=200"];

/// A program of etcd.
struct Source {
    /// A series, or a path.
    name: String,
    program: PathBuf,
    /// Such as `3.5.21`.
    version: String,
}

/// How a history reaches Quorate.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Ending {
    /// etcd is killed. It has written its database only where a request forced that.
    Killed,
    /// etcd is killed, and its database is that of an earlier moment, as on a member that applies
    /// slowly. Only this leaves requests in the log that force a write, such as compactions.
    KilledFarBehind,
    Stopped,
    Snapshot,
    /// As `KilledFarBehind`, then through a backup of Quorate.
    KilledAndBackedUp,
}

/// Counts what the histories have covered.
#[derive(Default)]
struct Tally(BTreeMap<String, usize>);

impl Tally {
    fn add(&mut self, what: impl Into<String>, count: usize) {
        *self.0.entry(what.into()).or_default() += count;
    }
}

impl Source {
    async fn named(name: &str) -> Self {
        let path = match name {
            "3.7" => etcd(),
            "3.5" | "3.6" => earlier_etcd(name),
            path => path.into(),
        };
        let mut command = program(&path);
        command.arg("--version");
        let printed = run(command).await.stdout;
        let version = printed.split_whitespace().nth(2).expect("`etcd Version: 3.5.21`").into();
        Self { name: name.into(), program: path, version }
    }

    async fn start(&self, place: &Cluster, flags: &[String]) -> Process {
        let mut command = program(&self.program);
        command.args(place.command(0).get_args().skip(1)).args(flags);
        let process = Process::start(command.stderr(Stdio::null()));
        serving(place).await;
        process
    }
}

/// Waits until a member has applied its log. A refusal for a missing user shows that too.
async fn serving(place: &Cluster) {
    let clients = Clients::of(place.channel(0));
    until("the member to serve", async || {
        let answer = clients.make(everything(0, false), None).await;
        answer.err().is_none_or(|refusal| refusal.code() == Code::InvalidArgument)
    })
    .await;
}

async fn save(place: &Cluster) -> PathBuf {
    let token = root_token(&Clients::of(place.channel(0))).await;
    let request = signed(token.as_deref(), wire::SnapshotRequest {});
    let mut pieces = place.maintenance(0).snapshot(request).await.expect("root may").into_inner();
    let mut bytes = Vec::new();
    while let Some(piece) = pieces.message().await.expect("it is complete") {
        bytes.extend(piece.blob);
    }
    let file = place.directory().join("backup.db");
    fs::write(&file, bytes).expect("there is room");
    file
}

/// Imports a directory or file, and starts a member with it. Returns also what the import printed.
async fn import(from: &Path, options: &[&str], tokens: &str) -> (Cluster, Ended) {
    let mut place = Cluster::prepare(1, FLAGS);
    let mut command = quorate();
    command.arg("import").arg(from).arg("--data-dir").arg(place.data_directory(0)).args(options);
    command.args(["--name", "m0", "--initial-cluster", &format!("m0={}", place.peer_url(0))]);
    let ended = succeed(command).await;
    place.start_member_with(0, &[tokens.into()]);
    serving(&place).await;
    (place, ended)
}

/// Runs the history of a seed, and ends etcd. Returns what to import, and all tokens.
async fn leave_files(
    source: &Source,
    place: &Cluster,
    mut rng: Random,
    ending: Ending,
    tokens: &str,
) -> (PathBuf, Vec<Token>) {
    let mut flags = vec![tokens.to_owned(), "--backend-batch-interval=1h".into()];
    let has_quota = rng.chance(250);
    flags.extend(has_quota.then(|| format!("--quota-backend-bytes={QUOTA_BYTES}")));
    let mut etcd = source.start(place, &flags).await;
    let [early, late] = [rng.below(30), 10 + rng.below(70)];
    let mut history = History::begin(Clients::of(place.channel(0)), rng).await;
    history.run(early).await;
    let database = place.data_directory(0).join("member/snap/db");
    etcd.pause();
    let earlier = fs::read(&database).expect("etcd has made it");
    etcd.resume();
    if has_quota {
        history.may_exceed_the_quota();
    }
    history.run(late).await;
    let from = match ending {
        Ending::Snapshot => save(place).await,
        _ => place.data_directory(0),
    };
    if matches!(ending, Ending::Snapshot | Ending::Stopped) {
        etcd.terminate();
        etcd.ended().await;
    }
    drop(etcd);
    if matches!(ending, Ending::KilledFarBehind | Ending::KilledAndBackedUp) {
        fs::write(&database, earlier).expect("there is room");
    }
    (from, history.into_tokens())
}

/// Returns the answers that differ.
async fn differences(source: &Source, seed: u64, tally: &mut Tally) -> Vec<String> {
    use Ending::{Killed, KilledAndBackedUp, KilledFarBehind, Snapshot, Stopped};
    let mut rng = Random::new(seed);
    let endings = [[Killed; 3], [KilledFarBehind; 3], [KilledFarBehind; 3]];
    let ending =
        rng.pick(&[endings.as_flattened(), &[Stopped, Snapshot, KilledAndBackedUp]].concat());
    let place = Cluster::prepare(1, FLAGS);
    let key = place.directory().join("key");
    fs::write(&key, "a secret for tokens").expect("there is room");
    let jwt = format!("--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key={}", key.display());
    let (from, tokens) = leave_files(source, &place, rng, ending, &jwt).await;

    // The programs of the repository are the releases that an import assumes.
    let named = ["--source-version", &source.version];
    let options = if source.name.contains('/') { &named[..] } else { &[] };
    let (mut imported, printed) = import(&from, options, &jwt).await;
    if ending == KilledAndBackedUp {
        imported = import(&save(&imported).await, &[], &jwt).await.0;
    }
    let _etcd = source.start(&place, &[jwt]).await;
    let ask =
        |place: &Cluster| ask_everything(Clients::of(place.channel(0)), &tokens, &source.version);
    let (expected, found) = tokio::join!(ask(&place), ask(&imported));

    tally.add(format!("histories of etcd {}", source.version), 1);
    tally.add(format!("histories that ended {ending:?}"), 1);
    tally.add("answers compared", expected.len());
    tally.add("old tokens", tokens.len());
    tally.add("imports with an alarm", printed.stderr.contains("the alarm").into());
    tally.add(
        "imports that depend on the release",
        printed.stderr.contains("--source-version").into(),
    );
    if let Some(line) = printed.stdout.lines().find(|line| line.starts_with("Replayed")) {
        let numbers: Vec<usize> = line.split(' ').filter_map(|word| word.parse().ok()).collect();
        tally.add("imports with requests beyond consistent_index", 1);
        tally.add("replayed requests, applied", numbers[1]);
        tally.add("replayed requests, failed", numbers[2]);
    }
    let differing = expected.iter().zip(&found).filter(|(expected, found)| expected != found);
    let mut shown: Vec<_> = differing
        .map(|(expected, found)| format!("etcd:    {expected}\nquorate: {found}"))
        .collect();
    if expected.len() != found.len() {
        shown.push(format!("{} answers from etcd, {} from quorate", expected.len(), found.len()));
    }
    shown
}

#[tokio::test]
#[ignore = "needs Go: cargo xtask imports"]
async fn an_import_answers_as_the_restarted_etcd() {
    const DIFFERENCES_SHOWN_MAX: usize = 3;
    let mut sources = Vec::new();
    for name in std::env::var("QUORATE_ETCD").as_deref().unwrap_or("3.5,3.6,3.7").split(',') {
        sources.push(Source::named(name).await);
    }
    let (first, histories) = (number("QUORATE_SEED", 1), number("QUORATE_HISTORIES", 200));
    let (mut tally, mut equal) = (Tally::default(), 0);
    for seed in first..first + histories {
        let source = &sources[seed % sources.len()];
        let differences = differences(source, seed as u64, &mut tally).await;
        if differences.is_empty() {
            equal += 1;
            continue;
        }
        println!("cargo xtask imports --histories 1 --seed {seed} --etcd {}", source.name);
        differences.iter().take(DIFFERENCES_SHOWN_MAX).for_each(|it| println!("{it}"));
    }
    tally.0.iter().for_each(|(what, count)| println!("{count:>8}  {what}"));
    println!("{equal} of {histories} imports equal the restarted etcd");
    assert_eq!(equal, histories);
    let has_replayed = tally.0.get("replayed requests, failed").is_some_and(|count| *count > 0);
    assert!(has_replayed || histories < 10, "no refused request lay beyond consistent_index");
}
