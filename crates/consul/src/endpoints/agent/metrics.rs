//! `/v1/agent/metrics`: the common metrics of Consul under its names, and on a member also its own.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::formats::now;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Work};
use quorate_raft::Role;
use quorate_registry::Registry;
use quorate_store_service::Consistency;
use quorate_store_service::metrics::to_plain_text;
use serde_json::{Value, json};

use crate::EMULATED_VERSION;
use crate::endpoints::cluster::members::Servers;
use crate::exchange::{Answer, Call, Reply};
use crate::tallies::Tally;

/// By their names after `consul.`.
#[derive(Default)]
struct Figures<'a> {
    gauges: Vec<(&'static str, u64)>,
    counters: Vec<(&'static str, u64)>,
    timers: Vec<(&'static str, &'a Tally)>,
}

pub(crate) async fn show(call: &Call) -> Answer {
    let (consul, tallies) = (&call.consul, &call.consul.tallies);
    call.rights.require(Resource::Agent, consul.node_name(), Level::Read)?;
    let mut figures = Figures::default();
    figures.timers.extend([("api.http", &tallies.http), ("dns.domain_query", &tallies.dns)]);
    figures.counters.extend([
        ("client.rpc", tallies.relayed.count()),
        ("client.rpc.failed", tallies.failed_relays.count()),
    ]);
    figures.gauges.extend(memory());
    let mut own = String::new();
    if consul.is_server() {
        figures.gauges.extend(of_member(call).await?);
        figures.timers.extend([
            ("kvs.apply", &tallies.key_writes),
            ("txn.apply", &tallies.transactions),
            ("session.apply", &tallies.session_writes),
            ("catalog.register", &tallies.registrations),
        ]);
        let site = &consul.server().site;
        let sample = site.probe.take_sample().await.unwrap_or_default();
        own = to_plain_text(&site.metrics.scrape(&site.probe.status(), &sample));
    }
    let accepted = call.headers.get("accept").and_then(|it| it.to_str().ok()).unwrap_or_default();
    if call.value("format") == "prometheus" || accepted.contains("version=0.0.4") {
        return Ok(Reply::new(
            "text/plain; version=0.0.4; charset=utf-8",
            figures.for_prometheus() + &own,
        ));
    }
    Ok(call.json(&figures.with_own(&own)))
}

/// The resident and the virtual size of the process, where the system reports them.
fn memory() -> impl Iterator<Item = (&'static str, u64)> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    [("runtime.alloc_bytes", "VmRSS:"), ("runtime.sys_bytes", "VmSize:")].into_iter().filter_map(
        move |(name, field)| {
            let kibibytes: u64 =
                status.split_once(field)?.1.split_whitespace().next()?.parse().ok()?;
            Some((name, kibibytes << 10))
        },
    )
}

async fn of_member(call: &Call) -> Result<Vec<(&'static str, u64)>, Refusal> {
    let (backend, Servers(servers)) = (&call.store().backend, Servers::local(&call.consul).await?);
    let read = |it: &Registry| (it.nodes().len(), it.sessions(None).len(), it.services(None));
    let (nodes, sessions, services) = backend.read_registry(Consistency::Stale, read).await?;
    let instances = services.len();
    let count =
        move |work: &Work| Ok(BTreeSet::from_iter(work.over(&services).map(|it| &it.name)).len());
    let (names, status) =
        (call.consul.workers.run(Steps::Short, count).await?, backend.handle().status());
    let voters = servers.iter().filter(|it| it.member.is_voter);
    let tolerance =
        voters.clone().filter(|it| it.is_alive).count().saturating_sub(voters.count() / 2 + 1);
    let is_healthy = status.role.leader.is_some() && servers.iter().all(|it| it.is_alive);
    Ok(vec![
        ("autopilot.failure_tolerance", tolerance as u64),
        ("autopilot.healthy", is_healthy.into()),
        ("members.clients", call.consul.server().roll.hosts().len() as u64),
        ("members.servers", servers.len() as u64),
        ("raft.applied_index", status.applied.0),
        ("raft.last_index", status.last.index.0),
        ("server.isLeader", (status.role.role == Role::Leader).into()),
        ("session_ttl.active", sessions as u64),
        ("state.nodes", nodes as u64),
        ("state.service_instances", instances as u64),
        ("state.services", names as u64),
    ])
}

impl Figures<'_> {
    fn for_prometheus(&self) -> String {
        let mut text = format!(
            "# TYPE consul_version gauge\nconsul_version{{version=\"{EMULATED_VERSION}\"}} 1\n"
        );
        let full = |name: &str| format!("consul_{}", name.replace('.', "_"));
        for (kind, figures) in [("gauge", &self.gauges), ("counter", &self.counters)] {
            for (name, value) in figures {
                let _ = writeln!(text, "# TYPE {0} {kind}\n{0} {value}", full(name));
            }
        }
        for (name, tally) in &self.timers {
            let _ = writeln!(
                text,
                "# TYPE {0} summary\n{0}_sum {1}\n{0}_count {2}",
                full(name),
                tally.milliseconds(),
                tally.count()
            );
        }
        text
    }

    /// In Consul's JSON, with the gauges and counters of a text for Prometheus.
    fn with_own(&self, text: &str) -> Value {
        let gauge = |name: &str, value: f64, labels| json!({ "Name": name, "Value": value, "Labels": Value::from_iter::<BTreeMap<&str, &str>>(labels) });
        let sum = |name: &str, count: u64, sum: f64, labels| json!({ "Name": name, "Count": count, "Sum": sum, "Labels": Value::from_iter::<BTreeMap<&str, &str>>(labels) });
        let full = |name: &str| format!("consul.{name}");
        let mut gauges = Vec::from_iter(
            self.gauges.iter().map(|&(name, it)| gauge(&full(name), it as f64, BTreeMap::new())),
        );
        // Consul puts the name of the host into these, unless `telemetry` says otherwise.
        if let Ok(host) = std::fs::read_to_string("/proc/sys/kernel/hostname") {
            for (name, value) in self.gauges.iter().filter(|(name, _)| name.starts_with("runtime."))
            {
                let name = full(&format!("{}.{name}", host.trim()));
                gauges.push(gauge(&name, *value as f64, BTreeMap::new()));
            }
        }
        let mut counters = Vec::from_iter(
            self.counters
                .iter()
                .map(|&(name, it)| sum(&full(name), it, it as f64, BTreeMap::new())),
        );
        let samples =
            Vec::from_iter(self.timers.iter().map(|(name, it)| {
                sum(&full(name), it.count(), it.milliseconds(), BTreeMap::new())
            }));
        let mut kind = "";
        for line in text.lines() {
            if let Some(declaration) = line.strip_prefix("# TYPE ") {
                kind = declaration.rsplit(' ').next().unwrap_or_default();
            }
            match (parse_sample(line), kind) {
                (Some((name, labels, value)), "gauge") => gauges.push(gauge(name, value, labels)),
                (Some((name, labels, value)), "counter") => {
                    counters.push(sum(name, value as u64, value, labels));
                }
                _ => {}
            }
        }
        json!({ "Timestamp": now().to_string(), "Gauges": gauges, "Counters": counters, "Points": [], "Samples": samples })
    }
}

/// The name, labels and value in a line of our own metrics, whose labels contain no quotes.
fn parse_sample(line: &str) -> Option<(&str, BTreeMap<&str, &str>, f64)> {
    let (series, value) = line.rsplit_once(' ').filter(|_| !line.starts_with('#'))?;
    let (name, labels) = series.split_once('{').unwrap_or((series, ""));
    let labels =
        labels.trim_end_matches("\"}").split("\",").filter_map(|pair| pair.split_once("=\""));
    Some((name, labels.collect(), value.parse().ok()?))
}
