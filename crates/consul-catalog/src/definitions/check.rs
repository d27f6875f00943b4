//! The definition of a check that the agent runs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Scope, parse_health};
use crate::formats::GoDuration;
use crate::refusal::Refusal;

/// Whether a check may run a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scripts {
    /// It may.
    Allowed,
    /// A check with `Args` is invalid.
    Refused,
}

/// A check of an agent. The field that names a target gives its kind.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CheckDefinition {
    /// Unique on the node; by default the name.
    #[serde(alias = "ID")]
    pub check_id: String,
    pub name: String,
    /// For people, and not interpreted.
    pub notes: String,
    /// Empty for a check of the node.
    pub service_id: String,
    /// The result until there is a first one; critical if empty.
    pub status: String,
    /// It becomes critical if no client reports within this time.
    pub ttl: GoDuration,
    /// The pause between two runs.
    pub interval: GoDuration,
    /// The longest run; zero for the default of its kind.
    pub timeout: GoDuration,
    /// A URL that must answer with status 2xx.
    pub http: String,
    /// The method of that request; empty for GET.
    pub method: String,
    pub header: BTreeMap<String, Vec<String>>,
    pub body: String,
    /// Whether a redirect counts as the answer.
    pub disable_redirects: bool,
    /// Whether to accept any certificate.
    pub tls_skip_verify: bool,
    /// The name that the certificate must have; empty for the host.
    pub tls_server_name: String,
    /// An address that must accept a connection.
    pub tcp: String,
    /// An address, and after `/` a service, for gRPC's health protocol.
    pub grpc: String,
    pub grpc_use_tls: bool,
    /// A program and its arguments.
    #[serde(alias = "ScriptArgs")]
    pub args: Vec<String>,
    /// Successes in a row before it passes.
    pub success_before_passing: u32,
    /// Failures in a row before it is critical.
    pub failures_before_critical: u32,
    /// Bytes of output that are kept; 0 for the most.
    pub output_max_size: usize,
    /// Its service is removed after it has been critical this long; zero for never.
    pub deregister_critical_service_after: GoDuration,
    /// Failures in a row before it warns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failures_before_warning: Option<u32>,
    /// Whether the TCP check also needs a TLS handshake.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tcp_use_tls: bool,
    /// An address that must not reject a datagram.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub udp: String,
    /// An address that must answer a ping of HTTP/2.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub h2ping: String,
    /// Whether that ping uses TLS, as it does by default.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub h2ping_use_tls: Option<bool>,
    /// The node whose health it copies; empty for the agent's own.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub alias_node: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub alias_service: String,
    /// The token with which an alias reads another node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub token: String,
    /// The container in which the program runs; empty for the agent's host.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub docker_container_id: String,
    /// See [`CheckDefinition::set_container_command_apart`].
    #[serde(skip_serializing_if = "Vec::is_empty")]
    container_args: Vec<String>,
    // A kind that is refused by name.
    #[serde(skip_serializing)]
    os_service: String,
    // Accepted without effect.
    #[serde(skip_serializing)]
    shell: String,
    #[serde(skip_serializing)]
    namespace: Scope,
    #[serde(skip_serializing)]
    partition: Scope,
}

impl CheckDefinition {
    /// A check that stays critical until it is removed.
    pub fn maintenance(check_id: String, name: &str, notes: &str, service_id: &str) -> Self {
        Self {
            check_id,
            name: name.to_owned(),
            notes: notes.to_owned(),
            service_id: service_id.to_owned(),
            ..Self::default()
        }
    }

    /// The program that it runs, with its arguments; empty for none.
    pub fn command(&self) -> &[String] {
        let is_apart = self.args.is_empty() && !self.docker_container_id.is_empty();
        if is_apart { &self.container_args } else { &self.args }
    }

    /// Prepares it for the agent's file, where a container's command has a field of its own.
    pub fn set_container_command_apart(&mut self) {
        if !self.docker_container_id.is_empty() && !self.args.is_empty() {
            self.container_args = std::mem::take(&mut self.args);
        }
    }

    /// Consul's name of the kind.
    pub fn kind(&self) -> &'static str {
        let kinds = [
            ("grpc", self.grpc.is_empty()),
            ("http", self.http.is_empty()),
            ("ttl", self.ttl.is_zero()),
            ("tcp", self.tcp.is_empty()),
            ("udp", self.udp.is_empty()),
            ("h2ping", self.h2ping.is_empty()),
            ("alias", self.alias_node.is_empty() && self.alias_service.is_empty()),
            ("docker", self.docker_container_id.is_empty()),
            ("script", self.args.is_empty()),
        ];
        kinds.into_iter().find(|(_, is_unset)| !is_unset).map_or("maintenance", |(kind, _)| kind)
    }

    /// Refuses a check without exactly one kind, or with fields that do not fit its kind.
    pub fn check(&self, scripts: Scripts) -> Result<(), Refusal> {
        if !self.os_service.is_empty() {
            return Err(Refusal::unsupported("checks of Windows services"));
        }
        if !self.status.is_empty() && parse_health(&self.status).is_none() {
            return Err(Refusal::bad("Bad check status"));
        }
        let invalid = |problem: &str| Err(Refusal::bad(format!("Invalid check: {problem}")));
        if !self.docker_container_id.is_empty() && self.command().is_empty() {
            return invalid("DockerContainerID needs Args");
        }
        let targets = [&self.http, &self.tcp, &self.udp, &self.grpc, &self.h2ping];
        let count = targets.iter().filter(|it| !it.is_empty()).count()
            + usize::from(!self.command().is_empty());
        let is_alias = !self.alias_node.is_empty() || !self.alias_service.is_empty();
        match (count, self.interval.is_zero(), self.ttl.is_zero()) {
            (0, true, true) if is_alias => {}
            _ if is_alias => return invalid("an alias can have no Interval, TTL or target"),
            (_, false, false) => return invalid("Interval and TTL cannot both be specified"),
            (1.., true, _) => {
                return invalid("Interval must be > 0 for Script, HTTP, or TCP checks");
            }
            (0, _, true) => return invalid("TTL must be > 0 for TTL checks"),
            (2.., ..) => {
                return invalid(
                    "only one of HTTP, TCP, UDP, GRPC, H2PING and Args can be specified",
                );
            }
            _ => {}
        }
        if self.failures_before_warning > Some(self.failures_before_critical) {
            return invalid("FailuresBeforeWarning can't be higher than FailuresBeforeCritical");
        }
        if !self.command().is_empty() && scripts == Scripts::Refused {
            return Err(Refusal::failed(
                "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true",
            ));
        }
        Ok(())
    }
}
