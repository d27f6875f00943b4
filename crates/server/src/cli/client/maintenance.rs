//! `quorate compaction | defrag | alarm | move-leader | endpoint ...`: maintenance of members.

use std::time::{Duration, Instant};

use clap::{Args, Subcommand};
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use quorate_api::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_client::{Answers, Client, ClientError, Result};

use super::member::MemberId;
use super::{Arguments, ClientOptions, EXIT_HELP, status};

/// The key that a health check reads. It need not exist, as in etcdctl.
const HEALTH_KEY: &[u8] = b"health";
/// The answer to a client whose user may not read that key. It proves that the member works.
const DENIED_TEXT: &str = "etcdserver: permission denied";

#[derive(Debug, Args)]
pub(in crate::cli) struct CompactionArguments {
    /// Revision up to which changes are forgotten; the keys as they were at it stay readable.
    revision: i64,
    /// Wait until the old changes are removed.
    #[arg(long)]
    physical: bool,
}

/// Which members a command asks.
#[derive(Debug, Args)]
pub(in crate::cli) struct Members {
    /// Ask all members of the cluster, not only those in --endpoints.
    #[arg(long)]
    cluster: bool,
}

/// The commands of `quorate alarm`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum AlarmCommand {
    /// List the active alarms.
    #[command(after_help = EXIT_HELP, visible_alias = "ls")]
    List(ClientOptions),
    /// Clear all alarms. A member raises its alarm again if the cause persists.
    #[command(after_help = EXIT_HELP)]
    Disarm(ClientOptions),
}

/// The commands of `quorate endpoint`.
#[derive(Debug, Subcommand)]
pub(in crate::cli) enum EndpointCommand {
    /// Check that each member can read the latest data, which needs a quorum.
    #[command(after_help = EXIT_HELP)]
    Health(Arguments<Members>),
    /// Show the status of each member, as `quorate status`.
    #[command(after_help = EXIT_HELP)]
    Status(Arguments<Members>),
    /// Print a checksum of each member's data; equal revisions have equal checksums.
    #[command(name = "hashkv", after_help = EXIT_HELP)]
    HashKv(Arguments<HashArguments>),
}

#[derive(Debug, Args)]
pub(in crate::cli) struct HashArguments {
    #[command(flatten)]
    members: Members,
    /// Revision to compare [default: 0, the latest of each member].
    #[arg(long, value_name = "REVISION", default_value_t = 0, hide_default_value = true)]
    rev: i64,
}

impl Members {
    async fn select(&self, client: Client) -> Result<Client> {
        if self.cluster { client.of_all_members().await } else { Ok(client) }
    }
}

pub(super) async fn compact(
    arguments: Arguments<CompactionArguments>,
    before: ClientOptions,
) -> Result<()> {
    let (CompactionArguments { revision, physical }, client, output) = arguments.connect(before)?;
    client.compact(wire::CompactionRequest { revision, physical }).await?;
    output.done(&format!("compacted revision {revision}"))
}

pub(super) async fn defragment(arguments: Arguments<Members>, before: ClientOptions) -> Result<()> {
    let (members, client, output) = arguments.connect(before)?;
    let client = members.select(client).await?;
    let request = wire::DefragmentRequest {};
    let answers = client
        .each(async |connection| MaintenanceClient::new(connection).defragment(request).await)
        .await;
    output.defragmented(&answers)?;
    all_answered(&answers)
}

pub(super) async fn move_leader(
    arguments: Arguments<MemberId>,
    before: ClientOptions,
) -> Result<()> {
    let (MemberId { id }, client, output) = arguments.connect(before)?;
    let previous = match client.move_leader(id).await {
        // The leader may be a member that is not among the endpoints.
        Err(ClientError::NoLeader { .. }) => client.of_all_members().await?.move_leader(id).await?,
        answer => answer?,
    };
    output.done(&format!("Leadership transferred from {previous:x} to {id:x}"))
}

pub(super) async fn execute_alarm(command: AlarmCommand, before: ClientOptions) -> Result<()> {
    let (AlarmCommand::List(options) | AlarmCommand::Disarm(options)) = &command;
    let (client, output) = options.clone().connect(before)?;
    let active = client.alarm(wire::AlarmRequest::default()).await?.alarms;
    if matches!(command, AlarmCommand::List(_)) {
        return output.alarms(&active);
    }
    // A member clears only the one alarm that a request names, as etcd does.
    let mut cleared = Vec::new();
    for wire::AlarmMember { member_id, alarm } in active {
        let action = wire::alarm_request::AlarmAction::Deactivate.into();
        cleared.extend(client.alarm(wire::AlarmRequest { action, member_id, alarm }).await?.alarms);
    }
    output.alarms(&cleared)
}

pub(super) async fn execute_endpoint(
    command: EndpointCommand,
    before: ClientOptions,
) -> Result<()> {
    match command {
        EndpointCommand::Status(arguments) => {
            let (members, client, output) = arguments.connect(before)?;
            status(&members.select(client).await?, &output).await
        }
        EndpointCommand::Health(arguments) => {
            let (members, client, output) = arguments.connect(before)?;
            let answers = health(&members.select(client).await?).await;
            output.health(&answers)?;
            all_answered(&answers)
        }
        EndpointCommand::HashKv(arguments) => {
            let (HashArguments { members, rev }, client, output) = arguments.connect(before)?;
            let client = members.select(client).await?;
            let request = wire::HashKvRequest { revision: rev };
            let answers = client
                .each(async |connection| MaintenanceClient::new(connection).hash_kv(request).await)
                .await;
            output.hashes(&answers)?;
            all_answered(&answers)
        }
    }
}

/// Reads from each member with a quorum, and measures the time of the read.
async fn health(client: &Client) -> Answers<Duration> {
    let request = wire::RangeRequest { key: HEALTH_KEY.into(), ..Default::default() };
    let read = async |connection| {
        let started = Instant::now();
        match KvClient::new(connection).range(request.clone()).await {
            Err(status) if status.message() != DENIED_TEXT => Err(status),
            _ => Ok(tonic::Response::new(started.elapsed())),
        }
    };
    client.each(read).await
}

/// The result of a command that has printed the answers, errors included.
fn all_answered<T>(answers: &Answers<T>) -> Result<()> {
    let asked = answers.len();
    let failed = answers.iter().filter(|(_, answer)| answer.is_err()).count();
    if failed == 0 { Ok(()) } else { Err(ClientError::SomeFailed { failed, asked }) }
}
