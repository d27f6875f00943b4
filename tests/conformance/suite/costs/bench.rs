//! Measures single requests to a member that has a cap on its memory.

use std::collections::BTreeSet;
use std::os::unix::process::CommandExt as _;
use std::time::{Duration, Instant};

use bytes::Bytes;
use serde_json::{Value, json};
use testkit::cluster::Cluster;
use testkit::process::Process;
use tokio::sync::oneshot;
use tonic::codec::CompressionEncoding;
use tonic::transport::Endpoint;

use crate::routes::{Caller, Page, all_routes, base64, encode, json_paths, route};

pub(super) const MIB: usize = 1 << 20;
/// The member ends if it needs more than this.
const MEMORY_CAP_BYTES: u64 = 1500 << 20;
/// The memory that a request may take besides three times its size.
const ALLOWANCE_BYTES: usize = 64 * MIB;
/// A build for tests reads the disk slowly, so its cache holds all values.
const MEMORY_BUDGET: &str =
    if cfg!(debug_assertions) { "--memory-budget=256MiB" } else { "--memory-budget=64MiB" };
/// Between two requests of the other client.
const PAUSE: Duration = Duration::from_millis(if cfg!(debug_assertions) { 50 } else { 2 });

enum Body {
    Grpc(Vec<Bytes>),
    Gzip(Bytes),
    Json(String),
    Page,
    /// For a page.
    Post(String),
}

/// A request, and what it must lead to.
pub(super) struct Case {
    name: &'static str,
    what: &'static str,
    body: Body,
    /// Messages or lines that are read, unless the answer ends before.
    answers_max: usize,
    changed_bytes: usize,
    /// Part of the error, or of the last answer.
    refusal: Option<&'static str>,
    /// Whether no limit refuses it. A route needs such a case.
    is_permitted: bool,
}

impl Case {
    fn with(name: &'static str, what: &'static str, body: Body) -> Self {
        let answers_max = usize::MAX;
        Self { name, what, body, answers_max, changed_bytes: 0, refusal: None, is_permitted: true }
    }

    pub(super) fn grpc(name: &'static str, what: &'static str, message: &Value) -> Self {
        Self::stream(name, what, std::slice::from_ref(message))
    }

    pub(super) fn stream(name: &'static str, what: &'static str, messages: &[Value]) -> Self {
        Self::with(name, what, Body::Grpc(messages.iter().map(|it| encode(name, it)).collect()))
    }

    /// The message does not count in the request's size, because it compresses well.
    pub(super) fn gzip(name: &'static str, what: &'static str, message: Vec<u8>) -> Self {
        Self::with(name, what, Body::Gzip(message.into()))
    }

    pub(super) fn json(name: &'static str, what: &'static str, text: String) -> Self {
        Self::with(name, what, Body::Json(text))
    }

    pub(super) fn page(path: &'static str) -> Self {
        Self::with(path, "", Body::Page)
    }

    pub(super) fn post(path: &'static str, what: &'static str, body: &Value) -> Self {
        Self::with(path, what, Body::Post(body.to_string()))
    }

    pub(super) fn answers(self, answers_max: usize) -> Self {
        Self { answers_max, ..self }
    }

    pub(super) fn changing(self, changed_bytes: usize) -> Self {
        Self { changed_bytes, ..self }
    }

    pub(super) fn refused(self, refusal: &'static str) -> Self {
        Self { refusal: Some(refusal), is_permitted: false, ..self }
    }

    /// The request is within the limits, but cannot succeed in a cluster of one.
    pub(super) fn failing(self, error: &'static str) -> Self {
        Self { refusal: Some(error), ..self }
    }
}

/// What came back.
#[derive(Default)]
struct Outcome {
    /// Of the request and its answers.
    bytes: usize,
    last: Bytes,
    error: Option<String>,
}

pub(super) struct Bench {
    cluster: Cluster,
    member: Option<Process>,
    pub(super) caller: Caller,
    measured: BTreeSet<String>,
}

impl Bench {
    pub(super) async fn start() -> Self {
        let cluster = Cluster::prepare(1, &["--bcrypt-cost=4", MEMORY_BUDGET]);
        let caller = Caller::new(cluster.channel(0));
        let mut bench = Self { cluster, member: None, caller, measured: BTreeSet::new() };
        bench.restart().await;
        println!("| route | request | size, MiB | memory, MiB | allowed | delay, ms | allowed |");
        println!("|---|---|--:|--:|--:|--:|--:|");
        bench
    }

    fn connect(&self) -> Caller {
        let endpoint = Endpoint::from_shared(self.cluster.client_url(0)).expect("a URL");
        Caller::new(endpoint.tcp_nodelay(true).connect_lazy())
    }

    async fn restart(&mut self) {
        if let Some(mut member) = self.member.take() {
            member.terminate();
            // The last flush of a large store can take longer than `ended` waits.
            let mut pace = tokio::time::interval(PAUSE);
            while member.is_running() {
                pace.tick().await;
            }
            assert_eq!(member.ended().await, Some(0));
        }
        let mut command = self.cluster.command(0);
        let cap = libc::rlimit { rlim_cur: MEMORY_CAP_BYTES, rlim_max: MEMORY_CAP_BYTES };
        // SAFETY: setrlimit is safe between fork and exec, and reads only `cap`.
        unsafe {
            command.pre_exec(move || match libc::setrlimit(libc::RLIMIT_DATA, &raw const cap) {
                0 => Ok(()),
                _ => Err(std::io::Error::last_os_error()),
            });
        }
        self.member = Some(Process::start(command.stderr(std::process::Stdio::null())));
        let caller = self.connect();
        // Loading a large store can take longer than `until` waits.
        let mut pace = tokio::time::interval(PAUSE);
        while caller.call("AuthStatus", &json!({})).await.is_err() {
            assert!(self.member.as_mut().is_some_and(Process::is_running), "it does not start");
            pace.tick().await;
        }
        self.caller = caller;
        self.log_in().await;
    }

    /// Continues as `root` if authentication is on.
    pub(super) async fn log_in(&mut self) {
        self.caller = self.caller.log_in("root").await.unwrap_or_else(|_| self.connect());
    }

    fn process_file(&self, name: &str) -> String {
        format!("/proc/{}/{name}", self.member.as_ref().expect("it runs").id())
    }

    fn peak_bytes(&self) -> usize {
        self.member.as_ref().expect("it runs").memory_bytes("VmHWM")
    }

    /// Sends the request, checks its outcome and its memory, and returns its last answer.
    pub(super) async fn run(&mut self, case: Case) -> Bytes {
        if crate::number("QUORATE_RESTARTS", usize::from(!cfg!(debug_assertions))) > 0 {
            self.restart().await;
        }
        let other = Caller { token: self.caller.token.clone(), ..self.connect() };
        disturb(&other).await;
        // Sets the peak to the present size.
        std::fs::write(self.process_file("clear_refs"), "5").expect("the process is ours");
        let before = self.peak_bytes();
        let (stop, stopped) = oneshot::channel();
        let delay = tokio::spawn(longest_delay(other, stopped));
        let outcome = self.send(&case).await;
        drop(stop);
        let delay = delay.await.expect("no panic");
        let (size, grown) =
            (outcome.bytes + case.changed_bytes, self.peak_bytes().saturating_sub(before));
        let allowed = ALLOWANCE_BYTES + 3 * size;
        let Case { name, what, refusal, .. } = case;
        let in_mib = |bytes: usize| bytes as f64 / MIB as f64;
        println!(
            "| {name} | {what}{} | {:.2} | {:.1} | {:.0} | {} | {:.0} |",
            if refusal.is_some() { " (refused)" } else { "" },
            in_mib(size),
            in_mib(grown),
            in_mib(allowed),
            delay.as_millis(),
            100.0 + 100.0 * in_mib(size),
        );
        if let Some(refusal) = refusal {
            let last = || String::from_utf8_lossy(&outcome.last).chars().take(300).collect();
            let text = outcome.error.unwrap_or_else(last);
            assert!(text.contains(refusal), "{name}, {what}: {text}");
        } else {
            assert_eq!(outcome.error, None, "{name}, {what}");
        }
        self.measured.extend(case.is_permitted.then(|| route(name)));
        assert!(grown <= allowed, "{name}, {what}: took {} MiB", grown / MIB);
        outcome.last
    }

    async fn send(&self, case: &Case) -> Outcome {
        let (mut caller, mut outcome) = (self.caller.clone(), Outcome::default());
        let messages = match &case.body {
            Body::Json(text) => {
                return self.fetch(case, &json_paths(case.name)[0], Some(text)).await;
            }
            Body::Post(text) => return self.fetch(case, case.name, Some(text)).await,
            Body::Page => return self.fetch(case, case.name, None).await,
            Body::Grpc(messages) => {
                outcome.bytes = messages.iter().map(Bytes::len).sum();
                messages.clone()
            }
            Body::Gzip(message) => {
                caller.compression = Some(CompressionEncoding::Gzip);
                vec![message.clone()]
            }
        };
        let read = async {
            let mut answers = caller.open(case.name, tokio_stream::iter(messages)).await?;
            for _ in 0..case.answers_max {
                let Some(answer) = answers.message().await? else { break };
                outcome.bytes += answer.len();
                outcome.last = answer;
            }
            Ok::<_, tonic::Status>(())
        };
        let error = read.await.err().map(|status| status.message().to_owned());
        Outcome { error, ..outcome }
    }

    async fn fetch(&self, case: &Case, path: &str, body: Option<&str>) -> Outcome {
        let address = self.cluster.client_address(0);
        let mut page = Page::open(&address, path, self.caller.token.as_deref(), body).await;
        let mut outcome = Outcome { bytes: body.map_or(0, str::len), ..Outcome::default() };
        for _ in 0..case.answers_max {
            let Some(line) = page.line().await else { break };
            outcome.bytes += line.len();
            outcome.last = line.into();
        }
        let error =
            (page.status >= 400).then(|| String::from_utf8_lossy(&outcome.last).into_owned());
        Outcome { error, ..outcome }
    }

    /// Fails for a route without a permitted request.
    pub(super) fn check_all_routes_were_measured(&self) {
        let routes = all_routes();
        let missing = Vec::from_iter(routes.difference(&self.measured));
        assert!(missing.is_empty(), "add the most expensive request of {missing:?}");
    }
}

/// Needs a client thread, the apply thread, and the thread that reads old values. Only its
/// duration counts, so it may be refused.
async fn disturb(other: &Caller) {
    let key = base64("other");
    let _ = other.call("Put", &json!({ "key": key })).await;
    let _ = other
        .call(
            "Range",
            &json!({ "key": key, "range_end": base64("others"), "sort_target": "VALUE" }),
        )
        .await;
}

async fn longest_delay(other: Caller, mut stopped: oneshot::Receiver<()>) -> Duration {
    let mut longest = Duration::ZERO;
    while tokio::time::timeout(PAUSE, &mut stopped).await.is_err() {
        let began = Instant::now();
        disturb(&other).await;
        longest = longest.max(began.elapsed());
    }
    longest
}
