//! The definition of a check that the agent runs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Scope, parse_health};
use crate::formats::GoDuration;
use crate::refusal::Refusal;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct CheckDefinition {
    #[serde(alias = "ID")]
    pub(crate) check_id: String,
    pub(crate) name: String,
    pub(crate) notes: String,
    pub(crate) service_id: String,
    /// The result until there is a first one; critical if empty.
    pub(crate) status: String,
    pub(crate) ttl: GoDuration,
    pub(crate) interval: GoDuration,
    pub(crate) timeout: GoDuration,
    pub(crate) http: String,
    pub(crate) method: String,
    pub(crate) header: BTreeMap<String, Vec<String>>,
    pub(crate) body: String,
    pub(crate) disable_redirects: bool,
    pub(crate) tls_skip_verify: bool,
    pub(crate) tls_server_name: String,
    pub(crate) tcp: String,
    pub(crate) grpc: String,
    pub(crate) grpc_use_tls: bool,
    #[serde(alias = "ScriptArgs")]
    pub(crate) args: Vec<String>,
    pub(crate) success_before_passing: u32,
    pub(crate) failures_before_critical: u32,
    pub(crate) output_max_size: usize,
    pub(crate) deregister_critical_service_after: GoDuration,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failures_before_warning: Option<u32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) tcp_use_tls: bool,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) udp: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) h2ping: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) h2ping_use_tls: Option<bool>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) alias_node: String,
    /// The ID of a service.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) alias_service: String,
    /// The token with which an alias reads another node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) token: String,
    // Kinds that are refused by name.
    #[serde(skip_serializing)]
    docker_container_id: String,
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
    pub(crate) fn maintenance(check_id: String, name: &str, notes: &str, service_id: &str) -> Self {
        Self {
            check_id,
            name: name.to_owned(),
            notes: notes.to_owned(),
            service_id: service_id.to_owned(),
            ..Self::default()
        }
    }

    /// Consul's name of the kind.
    pub(crate) fn kind(&self) -> &'static str {
        let kinds = [
            ("grpc", self.grpc.is_empty()),
            ("http", self.http.is_empty()),
            ("ttl", self.ttl.is_zero()),
            ("tcp", self.tcp.is_empty()),
            ("udp", self.udp.is_empty()),
            ("h2ping", self.h2ping.is_empty()),
            ("alias", self.alias_node.is_empty() && self.alias_service.is_empty()),
            ("script", self.args.is_empty()),
        ];
        kinds.into_iter().find(|(_, is_unset)| !is_unset).map_or("maintenance", |(kind, _)| kind)
    }

    pub(crate) fn check(&self, allows_scripts: bool) -> Result<(), Refusal> {
        if !self.docker_container_id.is_empty() || !self.os_service.is_empty() {
            return Err(Refusal::unsupported("checks in Docker and of Windows services"));
        }
        if !self.status.is_empty() && parse_health(&self.status).is_none() {
            return Err(Refusal::bad("Bad check status"));
        }
        let invalid = |problem: &str| Err(Refusal::bad(format!("Invalid check: {problem}")));
        let targets = [&self.http, &self.tcp, &self.udp, &self.grpc, &self.h2ping];
        let count =
            targets.iter().filter(|it| !it.is_empty()).count() + usize::from(!self.args.is_empty());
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
        if !self.args.is_empty() && !allows_scripts {
            return Err(Refusal::failed(
                "Scripts are disabled on this agent from remote calls; to enable, configure 'enable_script_checks' to true",
            ));
        }
        Ok(())
    }
}
