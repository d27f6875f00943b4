//! `connect proxy`.

use std::collections::BTreeMap;

use quorate_consul_catalog::definitions::proxy::PROXY_KIND;
use quorate_consul_client::Request;
use quorate_consul_proxy::{Announcement, Options, Plan, PlanSource, Public};
use serde_json::Value;

use crate::frame::{
    Command, Context as _, Failure, Flag, HTTP, Line, LogFormat, Outcome, SERVER, output,
};

const PREPARING: &str = "Error preparing configuration";
/// A registration takes the place of these flags.
const PLAN_FLAGS: [&str; 6] =
    ["service", "upstream", "listen", "service-addr", "register", "register-id"];

const FLAGS: &[Flag] = &[
    Flag::value("sidecar-for", "ID", "run the registered sidecar of this service")
        .variable("CONNECT_SIDECAR_FOR"),
    Flag::value("proxy-id", "ID", "run this registered proxy").variable("CONNECT_PROXY_ID"),
    Flag::value("service", "NAME", "stand for this service, without a registration"),
    Flag::value("upstream", "NAME:[HOST:]PORT", "offer a service, or NAME.query, here; repeatable"),
    Flag::value("listen", "[HOST]:PORT", "accept calls from other services here"),
    Flag::value("service-addr", "[HOST]:PORT", "the application that answers those calls"),
    Flag::switch("register", "register as NAME-proxy while running; needs -listen"),
    Flag::value("register-id", "SUFFIX", "append this to the ID of that registration"),
    Flag::value("drain-timeout", "DURATION", "time for open connections after SIGTERM")
        .default("5s"),
    Flag::value("threads", "N", "threads for connections; half of the cores by default, up to 8"),
    Flag::value("log-level", "LEVEL", "trace, debug, info, warn or error").default("info"),
    Flag::switch("log-json", "log in JSON"),
    Flag::value("pprof-addr", "ADDRESS", "has no effect: pprof profiles Go programs").tunes(),
];

pub(super) const COMMANDS: &[Command] = &[Command {
    name: "connect proxy",
    summary: "Run a sidecar that carries a service's connections over mutual TLS",
    operands: "",
    details: "The proxy follows its registration, its certificate and the intentions while it runs.
With ACLs, give it a token with the identity of its service.

  consul connect proxy -sidecar-for web

Without a registration, flags describe it. This offers db on port 9191, and calls it as web:

  consul connect proxy -service web -upstream db:9191",
    flags: &[FLAGS, HTTP, SERVER],
    run,
}];

fn run(line: &Line) -> Outcome {
    let (threads, drain_timeout) = (line.parsed("threads")?, line.duration("drain-timeout")?);
    let source = match (line.value("proxy-id"), line.value("sidecar-for")) {
        (Some(id), _) => PlanSource::Registration(id.to_owned()),
        (None, Some(service)) => PlanSource::Registration(sidecar_of(line, service)?),
        (None, None) => PlanSource::Fixed(plan(line)?),
    };
    let announcement = announcement(line, &source)?;
    let replaced =
        if matches!(source, PlanSource::Registration(_)) { &PLAN_FLAGS[..] } else { &[] };
    for flag in replaced.iter().chain(&["pprof-addr"]).filter(|flag| line.is_given(flag)) {
        output::warn(format_args!("-{flag} has no effect on this proxy"));
    }
    let format = if line.is_on("log-json") { LogFormat::Json } else { LogFormat::Text };
    line.start_logging(line.text("log-level"), format)?;
    let (agent, drain_timeout) = (line.options()?, drain_timeout.unwrap_or_default());
    quorate_consul_proxy::run(Options { agent, source, announcement, threads, drain_timeout })
        .context("Failed running proxy")
}

fn plan(line: &Line) -> Result<Plan, Failure> {
    let service = line.value("service").ok_or("pass -sidecar-for, -proxy-id or -service");
    let service = service.context(PREPARING)?.to_owned();
    let public = match (line.value("listen"), line.value("service-addr")) {
        (Some(listen), Some(application)) => {
            Some(Public::new(listen, application).context(PREPARING)?)
        }
        (Some(_), None) => return Err("-listen needs -service-addr").context(PREPARING),
        (None, _) if line.is_given("upstream") => None,
        (None, _) => return Err("-service needs -listen or -upstream").context(PREPARING),
    };
    let upstreams: Result<_, _> = line.values("upstream").into_iter().map(str::parse).collect();
    Ok(Plan { service, public, upstreams: upstreams.context(PREPARING)? })
}

fn announcement(line: &Line, source: &PlanSource) -> Result<Option<Announcement>, Failure> {
    match source {
        _ if !line.is_on("register") => Ok(None),
        PlanSource::Fixed(Plan { service, public: Some(public), .. }) => {
            Ok(Some(Announcement::new(service, public, line.value("register-id"))))
        }
        _ => Err("-register needs -service and -listen").context(PREPARING),
    }
}

/// The ID of the only proxy that the agent has for this instance of a service.
pub(super) fn sidecar_of(line: &Line, service_id: &str) -> Result<String, Failure> {
    // Other kinds of services can have anything in `Proxy`.
    let mut services: BTreeMap<String, Value> = line
        .agent()?
        .json(Request::get("agent/services"))
        .context(format_args!("Error looking up the sidecar of {service_id}"))?;
    services.retain(|_, service| {
        let parent = service["Proxy"]["DestinationServiceID"].as_str().unwrap_or_default();
        service["Kind"] == PROXY_KIND && parent.eq_ignore_ascii_case(service_id)
    });
    match &*Vec::from_iter(services.into_keys()) {
        [id] => Ok(id.clone()),
        [] => Err(Failure::new(format_args!(
            "No sidecar proxy registered for {service_id}: pass the ID of a service that has a \
             sidecar_service, and a token that can read the sidecar"
        ))),
        ids => Err(Failure::new(format_args!(
            "More than one sidecar proxy registered for {service_id}: pass -proxy-id with one of {}",
            ids.join(", ")
        ))),
    }
}
