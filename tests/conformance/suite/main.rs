//! Tests of the real program: real processes on loopback, real clients and real kills. The quick
//! tests run with all others. Tests marked `ignored` take minutes or need an idle machine, and have
//! their own commands (`cargo xtask`).

/// Client commands for administrators.
mod administration;
/// The program under the name `etcd`.
mod as_etcd;
/// The program under the names `etcdctl` and `etcdutl`.
mod as_etcdctl;
/// Users, roles, tokens and alarms.
mod auth;
/// Backups, and what becomes of them.
mod backup;
/// Bad input and broken environments: a clear error, and no data changed or lost.
mod bad_input;
/// `quorate cert`, and refusals that name the user.
mod certificates;
/// Rotating faults under load.
mod chaos;
/// Clients on several threads.
#[cfg(target_os = "linux")]
mod client_threads;
/// Clients in other languages.
mod clients;
/// The effect of every client command.
mod commands;
/// Whether all members answer as one store.
mod consistency;
/// Consul's API.
mod consul;
mod copies;
/// Members whose data differs.
mod corruption;
/// The memory and the delay that each route of etcd's API can cause.
#[cfg(target_os = "linux")]
mod costs;
/// The unit, alert rules and dashboard in `deploy/`.
mod deploy;
/// Whether etcd gives the same answers.
mod differential;
/// `quorate doctor`.
mod doctor;
mod early_answers;
/// Databases for etcd.
mod etcd_file;
/// The real etcdctl.
mod etcdctl;
/// etcd's JSON API.
mod gateway;
/// Locks and elections on the command line.
mod held;
/// Health checks and other pages over HTTP/1.1.
mod http;
/// Repeated kills of the leader under load.
mod kill_leader;
/// Leases on real members.
mod lease;
/// A steady load of puts, and a check that no acknowledged put is lost.
mod load;
/// A hundred thousand leases.
mod made_for_etcd;
mod many_leases;
/// Adding, removing and moving members.
mod membership;
/// The metrics of etcd's dashboards and alerts.
mod metrics;
mod migration;
/// Networks with free default ports.
mod network;
/// Peers of releases before 0.5.0.
mod old_peers;
/// Long-running commands during outages.
mod outages;
/// The ten scenarios of the RaftNode API.
mod raft_node;
/// Streamed ranges.
mod range_stream;
/// Recovery of a cluster that lost its majority.
mod recovery;
/// Data directories of earlier builds.
mod released;
/// Damaged data is repaired from a peer.
mod repair;
mod repair_losses;
mod repair_streams;
mod repair_together;
/// Restarts of all members at once.
mod restart;
/// Restored clusters, and members of the old ones.
mod restored;
/// The right that each route of etcd's API needs.
mod rights;
/// The routes of the client port, and a client for any of them.
mod routes;
/// Data on disk, snapshots, and members that lost their data.
mod scheduled_backups;
mod second_cluster;
mod store;
/// TLS for clients and between members.
mod tls;
/// Traces that are sent to a collector.
mod traces;
/// Unix sockets instead of ports.
mod unix_sockets;
/// Upgrades from an earlier build, and the way back.
mod upgrade;
/// Watches, also while members fail.
mod watch;

/// A number from the environment, for example the length of a long test.
fn number(variable: &str, default: usize) -> usize {
    std::env::var(variable).ok().and_then(|text| text.parse().ok()).unwrap_or(default)
}
