//! Measures the size, memory and delay of requests to a member under a memory cap.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use testkit::http_client::get;
use testkit::process::{PATIENCE, Process};
use tokio::time::{MissedTickBehavior, interval};

use super::{IS_QUICK, MIB};
use crate::consul::{Agents, Cap, Client, DENY, route_of, routes};

const FLUSHES: &str = "etcd_disk_backend_commit_duration_seconds_count ";

struct Cost {
    route: String,
    size: usize,
    /// The part of the size that is changed data.
    changed: usize,
    memory: usize,
    delay: Duration,
    stored_before: usize,
    memory_before: usize,
}

impl Cost {
    fn set_changed(&mut self, bytes: usize) {
        (self.size, self.changed) = (self.size - self.changed + bytes, bytes);
    }
}

/// A member under a memory cap, and the costs of its requests so far.
pub(super) struct Meter {
    pub(super) agents: Agents,
    member: Process,
    pub(super) root: Client,
    costs: Vec<Cost>,
    /// Collected, so that the table is printed in any case.
    surprises: Vec<String>,
}

impl Meter {
    pub(super) async fn start() -> Self {
        let agents = Agents::prepare(1, &["--consul-kv-prefix=/consul/"], DENY);
        let member = agents.start_capped(Cap::MemoryMib(1024));
        agents.until_registered(0).await;
        let root = agents.clients[0].with("root");
        root.put("agent/token/default", json!({"Token": "root"})).await;
        Self { agents, member, root, costs: Vec::new(), surprises: Vec::new() }
    }

    async fn stored_bytes(&self) -> usize {
        self.metric("quorate_quota_used_bytes ").await
    }

    async fn metric(&self, name: &str) -> usize {
        let page = get(&self.agents.cluster.client_address(0), "/metrics").await.body;
        let value = page.lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().parse().unwrap()
    }

    /// `request` returns the bytes that it has sent and received.
    pub(super) async fn measure(&mut self, route: String, request: impl Future<Output = usize>) {
        let stored = self.stored_bytes().await;
        // Resets the peak.
        std::fs::write(format!("/proc/{}/clear_refs", self.member.id()), "5").unwrap();
        let (before, is_done) =
            (self.member.memory_bytes("VmRSS"), Arc::new(AtomicBool::new(false)));
        let other = tokio::spawn(longest_delay(self.root.clone(), Arc::clone(&is_done)));
        let bytes = request.await;
        is_done.store(true, Ordering::Relaxed);
        let delay = other.await.unwrap();
        let memory = self.member.memory_bytes("VmHWM").saturating_sub(before);
        // A restore replaces all data.
        let changed = if route == "PUT snapshot" {
            stored
        } else {
            self.stored_bytes().await.abs_diff(stored)
        };
        self.costs.push(Cost {
            route,
            size: bytes + changed,
            changed,
            memory,
            delay,
            stored_before: stored,
            memory_before: before,
        });
    }

    /// Counts these bytes as the data that the last request has changed. The quota hides a delete of
    /// keys: the history of their copies grows by about as much as the keys free.
    pub(super) fn count_deleted(&mut self, bytes: usize) {
        self.costs.last_mut().expect("a request").set_changed(bytes);
    }

    /// Waits until catalog and store have the data of the last request, and charges that work to it.
    /// An agent answers before a large change has reached them, and a later request would be blamed.
    pub(super) async fn count_rest(&mut self) {
        let mut pace = interval(Duration::from_millis(200));
        let is_done = Arc::new(AtomicBool::new(false));
        let other = tokio::spawn(longest_delay(self.root.clone(), Arc::clone(&is_done)));
        // The agent brings its changes to the catalog in order.
        self.root.put("agent/service/register", json!({"Name": "last"})).await;
        let began = Instant::now();
        while self.root.get("catalog/service/last").await == json!([]) {
            assert!(began.elapsed() < PATIENCE, "the catalog does not follow the agent");
            pace.tick().await;
        }
        // A flush may have begun before that.
        let awaited = self.metric(FLUSHES).await + 2;
        while self.metric(FLUSHES).await < awaited {
            pace.tick().await;
        }
        is_done.store(true, Ordering::Relaxed);
        let (stored, peak) = (self.stored_bytes().await, self.member.memory_bytes("VmHWM"));
        let cost = self.costs.last_mut().expect("a request");
        cost.set_changed(stored.abs_diff(cost.stored_before));
        cost.memory = cost.memory.max(peak.saturating_sub(cost.memory_before));
        cost.delay = cost.delay.max(other.await.unwrap());
    }

    pub(super) async fn send_as(
        &mut self,
        client: &Client,
        request: &str,
        body: &[u8],
        status: u16,
    ) -> Vec<u8> {
        let mut answer = (0, Vec::new());
        self.measure(route_of(request), async {
            answer = client.exchange(request, body).await;
            request.len() + body.len() + answer.1.len()
        })
        .await;
        if answer.0 != status {
            let text = String::from_utf8_lossy(&answer.1);
            self.surprises.push(format!("{request:.80}: {}, not {status}: {text:.200}", answer.0));
        }
        answer.1
    }

    pub(super) async fn expect(
        &mut self,
        request: &str,
        body: impl Display,
        status: u16,
    ) -> Vec<u8> {
        self.send_as(&self.root.clone(), request, body.to_string().as_bytes(), status).await
    }

    pub(super) async fn send(&mut self, request: &str, body: impl Display) {
        self.expect(request, body, 200).await;
    }

    /// Returns a field of the answer.
    pub(super) async fn create(
        &mut self,
        request: &str,
        body: impl Display,
        field: &str,
    ) -> String {
        let answer: Value = serde_json::from_slice(&self.expect(request, body, 200).await).unwrap();
        answer[field].as_str().unwrap().to_owned()
    }

    /// A refusal must be cheap too.
    pub(super) async fn refused(
        &mut self,
        request: &str,
        body: impl Display,
        status: u16,
        reason: &str,
    ) {
        let answer = String::from_utf8(self.expect(request, body, status).await).unwrap();
        if !answer.contains(reason) {
            self.surprises.push(format!("{request:.80}: {answer:.200} lacks {reason:?}"));
        }
    }

    /// Prints the table, and checks the statuses, the memory and that every route has a case.
    pub(super) fn finish(mut self) {
        report(&self.costs);
        let measured = BTreeSet::from_iter(self.costs.iter().map(|cost| &cost.route));
        let missing =
            Vec::from_iter(routes().into_iter().filter(|route| !measured.contains(route)));
        assert!(missing.is_empty(), "these routes have no case: {missing:?}");
        for Cost { route, size, memory, .. } in &self.costs {
            if *memory > 64 * MIB + 3 * size {
                self.surprises.push(format!("{route} of {size} bytes took {memory} of memory"));
            }
        }
        assert!(self.surprises.is_empty(), "{:#?}", self.surprises);
    }

    /// Stores data without measuring.
    pub(super) async fn fill(&self, steps: impl Iterator<Item = Value>) {
        for batch in Vec::from_iter(steps).chunks(64) {
            self.root.put("txn", json!(batch)).await;
        }
    }
}

/// Another client, which needs the threads for clients, the log and applying.
async fn longest_delay(client: Client, is_done: Arc<AtomicBool>) -> Duration {
    let mut longest = Duration::ZERO;
    let mut pace = interval(Duration::from_millis(if IS_QUICK { 50 } else { 2 }));
    pace.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let began = Instant::now();
        // A timeout counts as a delay.
        let (status, _) = client.exchange("PUT kv/other", b"").await;
        assert!([200, 500].contains(&status), "{status}");
        longest = longest.max(began.elapsed());
        if is_done.load(Ordering::Relaxed) {
            return longest;
        }
        pace.tick().await;
    }
}

fn report(costs: &[Cost]) {
    let mib = |bytes: usize| bytes as f64 / MIB as f64;
    let allowed_ms = |cost: &Cost| 100.0 + 100.0 * mib(cost.size);
    let load = |cost: &&Cost| {
        let of_memory = cost.memory as f64 / (64 * MIB + 3 * cost.size) as f64;
        (of_memory.max(cost.delay.as_secs_f64() * 1000.0 / allowed_ms(cost)) * 1e6) as u64
    };
    let (mut sorted, mut shown) = (Vec::from_iter(costs), BTreeSet::new());
    sorted.sort_by_key(|cost| std::cmp::Reverse(load(cost)));
    println!("\nFor each route, the request that came nearest to a bound:");
    println!(
        "{:<40}{:>10}{:>12}{:>9}{:>10}{:>9}",
        "route", "size MiB", "memory MiB", "allowed", "delay ms", "allowed"
    );
    for cost in sorted.into_iter().filter(|cost| shown.insert(&cost.route)) {
        let Cost { route, size, memory, delay, .. } = cost;
        let (size, memory, delay) = (mib(*size), mib(*memory), delay.as_millis());
        println!(
            "{route:<40}{size:>10.2}{memory:>12.1}{:>9.0}{delay:>10}{:>9.0}",
            64.0 + 3.0 * size,
            allowed_ms(cost)
        );
    }
}
