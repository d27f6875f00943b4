//! Long-running commands outlast outages, and the member list needs no quorum.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use testkit::cluster::Cluster;
use testkit::process::{Ended, Process, quorate, run, succeed, until};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;

use crate::as_etcdctl::words;

/// Tokens expire during every outage.
const FLAGS: &[&str] = &[
    "--heartbeat-interval=50ms",
    "--election-timeout=500ms",
    "--bcrypt-cost=4",
    "--auth-token-ttl=2s",
];
const OUTAGE: &str = "the cluster is unavailable, retrying: ";
/// The value of the write that a [`Delay`] holds back.
const LATE: &str = "arrives-late";

fn client(cluster: &Cluster, line: &str) -> Command {
    let mut command = quorate();
    command.args(words(line)).current_dir(cluster.directory());
    command.env("QUORATE_ENDPOINTS", cluster.endpoints());
    command
}

async fn ok(cluster: &Cluster, line: &str) -> Ended {
    succeed(client(cluster, line)).await
}

/// A command that runs, with its output and its errors in files.
struct Running {
    process: Process,
    files: [PathBuf; 2],
}

impl Running {
    fn start(cluster: &Cluster, name: &str, line: &str) -> Self {
        let files =
            ["out", "err"].map(|ending| cluster.directory().join(format!("{name}.{ending}")));
        let [out, err] = files.each_ref().map(|path| File::create(path).expect("a new file"));
        let mut command = client(cluster, &format!("--timeout 1s {line}"));
        Self { process: Process::start(command.stdout(out).stderr(err)), files }
    }

    fn output(&self) -> String {
        fs::read_to_string(&self.files[0]).expect("text")
    }

    async fn prints(&mut self, text: &str) {
        let all = || self.files.iter().flat_map(fs::read_to_string).collect::<String>();
        until(&format!("{text:?} in {}", self.files[0].display()), async || {
            let is_running = self.process.is_running();
            let has_it = all().contains(text);
            assert!(has_it || is_running, "it ended without {text:?}: {}", all());
            has_it
        })
        .await;
    }
}

async fn has(cluster: &Cluster, key: &str, value: Option<&str>) {
    let expected = value.map(|value| value.as_bytes().to_vec());
    until(key, async || cluster.get(0, key).await.is_ok_and(|found| found == expected)).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn commands_outlast_a_lost_quorum_and_a_restart() {
    let (mut source, mut copy) =
        tokio::join!(Cluster::start_with(2, FLAGS), Cluster::start_with(1, FLAGS));
    for line in ["put k/0 v", "user add root:root", "auth enable"] {
        ok(&source, line).await;
    }
    let mut watch = Running::start(&source, "watch", "--user root:root watch k/ --prefix --rev 1");
    let mut mirror = Running::start(
        &source,
        "mirror",
        &format!("--user root:root make-mirror {} --prefix k/", copy.endpoints()),
    );
    let mut leader = Running::start(&source, "leader", "--user root:root elect e first --ttl 1h");
    leader.prints("\tfirst").await;
    let mut waiting =
        Running::start(&source, "waiting", "--user root:root elect e second --ttl 2s");
    let mut listener = Running::start(&source, "listener", "--user root:root elect e --listen");
    let script = "echo held; until [ -e done ]; do sleep 0.05; done; echo finished";
    let mut job =
        Running::start(&source, "job", &format!("--user root:root lock l sh -c '{script}'"));
    job.prints("held").await;
    listener.prints("\tfirst").await;
    watch.prints("k/0").await;
    has(&copy, "k/0", Some("v")).await;
    let candidates =
        async || ok(&source, "--user root:root get e/ --prefix --count-only").await.stdout == "2\n";
    until("the second candidate", candidates).await;

    source.kill(1);
    fs::write(source.directory().join("done"), "").expect("written");
    for command in [&mut watch, &mut mirror, &mut waiting, &mut job] {
        command.prints(OUTAGE).await;
    }
    waiting.prints("waiting again").await;
    source.kill(0);
    copy.kill(0);
    (0..2).for_each(|index| source.start_member(index));
    until("a quorum", async || {
        run(client(&source, "--user root:root put k/1 v")).await.status == Some(0)
    })
    .await;
    mirror.prints(&format!("destination: {OUTAGE}")).await;
    ok(&source, "--user root:root del k/0").await;
    copy.start_member(0);

    assert_eq!(job.process.ended().await, Some(0));
    assert_eq!(
        ok(&source, "--user root:root get l/ --prefix").await.stdout,
        "",
        "the lock is released"
    );
    watch.prints("DELETE").await;
    watch.prints("the cluster is available again").await;
    assert_eq!(watch.output(), "PUT\nk/0\nv\nPUT\nk/1\nv\nDELETE\nk/0\n\n");
    has(&copy, "k/0", None).await;
    has(&copy, "k/1", Some("v")).await;
    leader.process.terminate();
    assert_eq!(leader.process.ended().await, Some(0));
    waiting.prints("\tsecond").await;
    listener.prints("\tsecond").await;
}

#[tokio::test]
#[ignore = "slow"]
async fn members_are_listed_and_leases_wait_without_a_quorum() {
    let mut cluster = Cluster::start_with(2, FLAGS).await;
    until("both names", async || !ok(&cluster, "member list").await.stdout.contains(" - ")).await;
    let granted = ok(&cluster, "lease grant 1m").await.stdout;
    cluster.kill(1);
    let listed = ok(&cluster, "member list --timeout 1s").await;
    assert!(
        listed.stdout.contains(" m1 ") && listed.stderr.contains("no quorum"),
        "{}",
        listed.stderr
    );
    assert_eq!(ok(&cluster, "member list --consistency s").await.stdout, listed.stdout);
    let strict = run(client(&cluster, "member list --consistency l --timeout 200ms")).await;
    assert_eq!(strict.status, Some(3));
    let all = run(client(&cluster, "endpoint status --cluster --names --timeout 1s")).await;
    assert!(all.stdout.contains("\nm0 ") && all.stderr.contains("1 of 2"), "{}", all.stdout);

    let line = format!("lease keep-alive {}", granted.split(' ').nth(1).expect("an ID"));
    let mut renewing = Running::start(&cluster, "renewing", &line);
    renewing.prints(OUTAGE).await;
    cluster.start_member(1);
    renewing.prints("keepalived with TTL(60)").await;
}

/// A proxy that holds back the first request with [`LATE`], as a member does that hangs.
#[derive(Default)]
struct Delay {
    has_held: AtomicBool,
    release: Notify,
    answered: Notify,
}

impl Delay {
    async fn relay(&self, client: TcpStream, member: TcpStream) -> std::io::Result<()> {
        const DATA_FRAME: u8 = 0;
        let ((mut asked, mut back), (mut answers, mut on)) =
            (client.into_split(), member.into_split());
        let is_released = AtomicBool::new(false);
        let requests = async {
            let mut buffer = vec![0; 1 << 16];
            while let count @ 1.. = asked.read(&mut buffer).await? {
                let is_late = buffer[..count].windows(LATE.len()).any(|it| it == LATE.as_bytes());
                if is_late && !self.has_held.swap(true, Ordering::Relaxed) {
                    self.release.notified().await;
                    is_released.store(true, Ordering::Relaxed);
                    on.write_all(&buffer[..count]).await?;
                    // The member must not learn that the client has given up.
                    std::future::pending::<()>().await;
                }
                on.write_all(&buffer[..count]).await?;
            }
            Ok(())
        };
        let responses = async {
            loop {
                let mut frame = vec![0; 9];
                answers.read_exact(&mut frame).await?;
                frame.resize(9 + u32::from_be_bytes([0, frame[0], frame[1], frame[2]]) as usize, 0);
                answers.read_exact(&mut frame[9..]).await?;
                if frame[3] == DATA_FRAME && is_released.load(Ordering::Relaxed) {
                    self.answered.notify_one();
                }
                let _ = back.write_all(&frame).await;
            }
        };
        tokio::select! { ended = requests => ended, ended = responses => ended }
    }
}

#[tokio::test]
async fn a_delayed_write_of_a_mirror_cannot_undo_later_ones() {
    let (source, copy) = tokio::join!(Cluster::start_with(1, FLAGS), Cluster::start_with(1, FLAGS));
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let line = format!("make-mirror {}", listener.local_addr().expect("bound"));
    let (delay, address) = (Arc::new(Delay::default()), copy.client_address(0));
    let proxy = Arc::clone(&delay);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (proxy, member) = (Arc::clone(&proxy), TcpStream::connect(&address).await);
            tokio::spawn(async move { proxy.relay(client, member?).await });
        }
    });
    source.put(0, "other", "v").await;
    let _mirror = Running::start(&source, "mirror", &line);
    has(&copy, "other", Some("v")).await;
    source.put(0, "k", LATE).await;
    has(&copy, "k", Some(LATE)).await;
    ok(&source, "del k").await;
    has(&copy, "k", None).await;

    delay.release.notify_one();
    delay.answered.notified().await;
    assert_eq!(ok(&copy, "get '' --prefix").await.stdout, "other\tv\n");
}
