//! Lists the commands.

mod acl;
mod agent;
mod autopilot;
mod catalog;
mod config;
mod connect_ca;
mod connect_http;
mod envoy;
mod event;
mod intention;
mod kv;
mod local;
mod lock;
mod login;
mod members;
mod proxy;
mod raft;
mod services;
mod snapshot;
mod tls;
mod usage;
mod watch;

use crate::frame::{Command, Group, Menu, Program, Unsupported};

const FAMILIES: &[&[Command]] = &[
    // The help sorts the commands by name.
    acl::COMMANDS,
    acl::auth_method::COMMANDS,
    acl::binding_rule::COMMANDS,
    acl::policy::COMMANDS,
    acl::role::COMMANDS,
    acl::templated_policy::COMMANDS,
    acl::token::COMMANDS,
    config::COMMANDS,
    connect_ca::COMMANDS,
    connect_http::COMMANDS,
    intention::COMMANDS,
    login::COMMANDS,
    tls::COMMANDS,
    envoy::COMMANDS,
    local::COMMANDS,
    agent::COMMANDS,
    autopilot::COMMANDS,
    catalog::COMMANDS,
    event::COMMANDS,
    kv::COMMANDS,
    lock::COMMANDS,
    raft::COMMANDS,
    services::COMMANDS,
    snapshot::COMMANDS,
    usage::COMMANDS,
    watch::COMMANDS,
    members::COMMANDS,
    proxy::COMMANDS,
];

/// `agent` is here only for the help: the program runs it without this crate.
const GROUPS: &[Group] = &[
    Group { name: "acl", summary: "Manage tokens, policies, roles and logins" },
    Group { name: "acl auth-method", summary: "Manage the ways to log in" },
    Group { name: "acl binding-rule", summary: "Manage the rights that a login grants" },
    Group { name: "acl policy", summary: "Manage policies" },
    Group { name: "acl role", summary: "Manage roles" },
    Group { name: "acl templated-policy", summary: "Show the built-in templates of policies" },
    Group { name: "acl token", summary: "Manage tokens" },
    Group { name: "agent", summary: "Run an agent with Consul's flags and configuration files" },
    Group { name: "catalog", summary: "List datacenters, nodes and services" },
    Group { name: "config", summary: "Manage configuration entries" },
    Group { name: "connect", summary: "Run proxies of the service mesh, and manage its authority" },
    Group { name: "connect ca", summary: "Configure the certificate authority of the mesh" },
    Group { name: "intention", summary: "Manage which service may call which" },
    Group { name: "kv", summary: "Read and write keys" },
    Group { name: "operator", summary: "Inspect and change the cluster of servers" },
    Group {
        name: "operator autopilot",
        summary: "Inspect and configure the removal of dead servers",
    },
    Group { name: "operator raft", summary: "List and remove servers, and move the leadership" },
    Group { name: "operator usage", summary: "Count what the catalog contains" },
    Group { name: "services", summary: "Register and deregister the services of an agent" },
    Group { name: "snapshot", summary: "Save, inspect and restore backups" },
    Group { name: "tls", summary: "Create certificates for agents and clients" },
    Group { name: "tls ca", summary: "Create a certificate authority" },
    Group { name: "tls cert", summary: "Create a certificate" },
];

const UNSUPPORTED: &[Unsupported] = &[
    Unsupported {
        name: "connect expose",
        reason: "write the entry ingress-gateway with `config write`",
    },
    Unsupported {
        name: "connect redirect-traffic",
        reason: "the mesh has no transparent proxies; declare upstreams",
    },
    Unsupported {
        name: "debug",
        reason: "use `consul info`, `consul monitor` and /v1/agent/metrics",
    },
    Unsupported {
        name: "exec",
        reason: "agents run no remote commands; use `consul event` with a watch",
    },
    Unsupported {
        name: "keyring",
        reason: "there is no gossip; the setting `encrypt` has the only key",
    },
    Unsupported { name: "license", reason: "Quorate needs no license key" },
    Unsupported { name: "namespace", reason: "only the namespace `default` exists" },
    Unsupported { name: "operator area", reason: "a cluster is one datacenter" },
    Unsupported { name: "operator utilization", reason: "Quorate needs no license key" },
    Unsupported { name: "partition", reason: "only the partition `default` exists" },
    Unsupported { name: "peering", reason: "a cluster is one datacenter" },
    Unsupported { name: "resource", reason: "use `consul config`" },
    Unsupported { name: "rtt", reason: "nodes have no network coordinates" },
    Unsupported { name: "services export", reason: "a cluster is one datacenter" },
    Unsupported { name: "services exported-services", reason: "a cluster is one datacenter" },
    Unsupported { name: "services imported-services", reason: "a cluster is one datacenter" },
    Unsupported { name: "snapshot agent", reason: "run `consul snapshot save` from a timer" },
    Unsupported {
        name: "snapshot decode",
        reason: "restore the snapshot into `consul agent -dev`, and query it",
    },
    Unsupported {
        name: "troubleshoot",
        reason: "use `consul intention check` and the proxy's log",
    },
];

const MENU: Menu = Menu { families: FAMILIES, groups: GROUPS, unsupported: UNSUPPORTED };

/// Runs the command that the words name, and returns its exit status.
pub fn run(program: &'static Program, words: &[String]) -> u8 {
    let mut words = words.to_vec();
    if let Some(first) = words.first_mut()
        && ["-v", "-version", "--version"].contains(&first.as_str())
    {
        "version".clone_into(first);
    }
    MENU.run(program, &words)
}

/// The help that lists the commands.
pub fn overview() -> String {
    MENU.overview()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::flag::Class;

    #[test]
    fn each_flag_has_the_class_that_its_help_states() {
        for flag in MENU.commands().flat_map(|command| command.flags.concat()) {
            let is_refused = matches!(flag.class, Class::Refused(_));
            assert_eq!(is_refused, flag.help == "not supported", "-{}", flag.name);
            assert_eq!(
                flag.class == Class::Tunes,
                flag.help.contains("no effect"),
                "-{}",
                flag.name
            );
        }
    }
}
