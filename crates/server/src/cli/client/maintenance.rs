//! `quorate compaction | defrag | alarm | move-leader | endpoint ...`: maintenance of members.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::etcd_output::Reply;
use clap::{Args, Subcommand};
use quorate_api::etcd::LOST_WRITES_TYPE;
use quorate_api::proto::etcdserverpb as wire;
use quorate_api::proto::etcdserverpb::alarm_request::AlarmAction;
use quorate_api::proto::etcdserverpb::kv_client::KvClient;
use quorate_api::proto::etcdserverpb::maintenance_client::MaintenanceClient;
use quorate_etcd_client::{Answers, Client, ClientError, Result, unavailable};
use quorate_store_member::config::Directories;
use quorate_store_member::will_have_data;
use tonic::Status;

use super::member::{self, MemberId};
use super::options::note;
use super::output::Output;
use super::{Arguments, ClientOptions, Dialect, EXIT_HELP, OutputFormat};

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

#[derive(Debug, Args)]
pub(in crate::cli) struct StatusArguments {
    #[command(flatten)]
    members: Members,
    /// Begin each line with the member's name [default: only on a terminal].
    #[arg(long)]
    names: bool,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct DefragArguments {
    #[command(flatten)]
    members: Members,
    /// Accepted for scripts written for etcdctl 3.5: the directory of a stopped member.
    #[arg(long, hide = true)]
    data_dir: Option<PathBuf>,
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
    Status(Arguments<StatusArguments>),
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
    async fn select(&self, client: Client, output: &mut Output) -> Result<Client> {
        if !self.cluster {
            return Ok(client);
        }
        output.spell_endpoints_as("");
        client.of_members(&member::list(&client, output.dialect, None).await?.members)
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

pub(super) async fn defragment(
    arguments: Arguments<DefragArguments>,
    before: ClientOptions,
) -> Result<()> {
    let (DefragArguments { members, data_dir }, client, mut output) = arguments.connect(before)?;
    if let Some(directory) = data_dir {
        return defragment_directory(&directory);
    }
    let client = members.select(client, &mut output).await?;
    let send = async |connection| {
        let started = Instant::now();
        let answer =
            MaintenanceClient::new(connection).defragment(wire::DefragmentRequest {}).await;
        Ok(answer?.map(|_| started.elapsed()))
    };
    let answers = client.each(send).await;
    output.defragmented(&answers)?;
    all_answered(&answers)
}

/// There is nothing to do for a member's directory. Any other one must not seem defragmented.
pub(in crate::cli) fn defragment_directory(directory: &Path) -> Result<()> {
    if !will_have_data(Directories::new(directory, None)) {
        let text = format!("{} has no log of a member of Quorate", directory.display());
        return Err(ClientError::Refused { text });
    }
    note("nothing to do: members reuse free space by themselves");
    Ok(())
}

pub(super) async fn move_leader(
    arguments: Arguments<MemberId>,
    before: ClientOptions,
) -> Result<()> {
    let (MemberId { member }, client, output) = arguments.connect(before)?;
    let id = client.member_id(&member).await?;
    let previous = match client.move_leader(id).await {
        // The leader may be a member that is not among the endpoints.
        Err(ClientError::NoLeader { .. }) => client.of_all_members().await?.move_leader(id).await?,
        answer => answer?,
    };
    let text = format!("Leadership transferred from {previous:x} to {id:x}");
    output.announce(&text, Reply::LeaderMoved)
}

pub(super) async fn status(
    arguments: Arguments<StatusArguments>,
    before: ClientOptions,
) -> Result<()> {
    let (StatusArguments { members, names }, client, mut output) = arguments.connect(before)?;
    let client = members.select(client, &mut output).await?;
    let statuses = client.status().await;
    // Scripts count the columns, so the text that they read has no names unless they ask.
    let has_names = output.dialect == Dialect::Quorate
        && (names || output.format == OutputFormat::Json || io::stdout().is_terminal());
    let known = match statuses.iter().find(|(_, status)| has_names && status.is_ok()) {
        Some((endpoint, _)) => client.at([&endpoint.to_string()])?.known_members().await,
        None => Ok(Vec::new()),
    };
    let known = known.unwrap_or_default();
    output.statuses(&statuses, has_names.then_some(&known))?;
    if output.dialect == Dialect::Etcdctl || statuses.iter().any(|(_, status)| status.is_ok()) {
        return all_answered(&statuses);
    }
    Err(unavailable(statuses.into_iter().filter_map(|(_, status)| status.err()).collect()))
}

pub(super) async fn execute_alarm(command: AlarmCommand, before: ClientOptions) -> Result<()> {
    let (AlarmCommand::List(options) | AlarmCommand::Disarm(options)) = &command;
    let (client, output) = options.clone().connect(before)?;
    let mut answer = client.alarm(wire::AlarmRequest::default()).await?;
    let action = match command {
        AlarmCommand::List(_) => AlarmAction::Get,
        AlarmCommand::Disarm(_) => AlarmAction::Deactivate,
    };
    if action == AlarmAction::Deactivate {
        // A member clears only the one alarm that a request names, as etcd does.
        for wire::AlarmMember { member_id, alarm } in std::mem::take(&mut answer).alarms {
            let request = wire::AlarmRequest { action: action.into(), member_id, alarm };
            answer.alarms.extend(client.alarm(request).await?.alarms);
        }
    }
    // Scripts for etcdctl take any alarm for a failure.
    if !output.is_of_etcdctl() {
        answer.alarms.extend(lost_writes(&client, action).await?);
    }
    output.alarms(&answer)
}

/// Lists or clears the alarm LOST_WRITES, which each member reports only for itself.
async fn lost_writes(client: &Client, action: AlarmAction) -> Result<Vec<wire::AlarmMember>> {
    let request =
        wire::AlarmRequest { action: action.into(), member_id: 0, alarm: LOST_WRITES_TYPE };
    let send = async |connection| MaintenanceClient::new(connection).alarm(request).await;
    let by_member = |answers: Answers<wire::AlarmResponse>| {
        let answers = answers.into_iter().filter_map(|(_, answer)| answer.ok());
        answers.filter_map(|answer| Some((answer.header?.member_id, answer.alarms)))
    };
    // The endpoints come first, because the URLs that members advertise may be out of reach.
    let mut answered = Vec::from_iter(by_member(client.each_at_once(&send).await));
    let mut others = client.known_members().await?;
    // A member that has never started has no URLs, and no data.
    others.retain(|it| !it.client_urls.is_empty() && answered.iter().all(|(id, _)| *id != it.id));
    if !others.is_empty() {
        answered.extend(by_member(client.of_members(&others)?.each_at_once(&send).await));
    }
    for silent in others.iter().filter(|it| answered.iter().all(|(id, _)| *id != it.id)) {
        note(&format!("cannot ask {} for the alarm LOST_WRITES: run quorate doctor", silent.name));
    }
    // A member can have several URLs, and answers a type that it does not know with all its alarms.
    let alarms = answered.into_iter().flat_map(|(_, alarms)| alarms);
    let lost = alarms.filter(|alarm| alarm.alarm == LOST_WRITES_TYPE);
    Ok(BTreeMap::from_iter(lost.map(|alarm| (alarm.member_id, alarm))).into_values().collect())
}

pub(super) async fn execute_endpoint(
    command: EndpointCommand,
    before: ClientOptions,
) -> Result<()> {
    match command {
        EndpointCommand::Status(arguments) => status(arguments, before).await,
        EndpointCommand::Health(arguments) => {
            let (members, client, mut output) = arguments.connect(before)?;
            let (client, started) = (members.select(client, &mut output).await?, Instant::now());
            let answers = health(&client, output.dialect).await;
            output.health(&answers, started.elapsed())?;
            all_answered(&answers)
        }
        EndpointCommand::HashKv(arguments) => {
            let (HashArguments { members, rev }, client, mut output) = arguments.connect(before)?;
            let client = members.select(client, &mut output).await?;
            let request = wire::HashKvRequest { revision: rev };
            let answers = client
                .each(async |connection| MaintenanceClient::new(connection).hash_kv(request).await)
                .await;
            output.hashes(&answers)?;
            all_answered(&answers)
        }
    }
}

/// Reads from each member with a quorum, and measures the time of the read. For etcdctl, an alarm
/// makes a member unhealthy too.
async fn health(client: &Client, dialect: Dialect) -> Answers<Duration> {
    let request = wire::RangeRequest { key: HEALTH_KEY.into(), ..Default::default() };
    let read = async |connection| {
        let mut maintenance = MaintenanceClient::new(Clone::clone(&connection));
        let started = Instant::now();
        let took = match KvClient::new(connection).range(request.clone()).await {
            Err(status) if status.message() != DENIED_TEXT => return Err(status),
            _ => started.elapsed(),
        };
        if dialect == Dialect::Etcdctl {
            let alarms =
                maintenance.alarm(wire::AlarmRequest::default()).await?.into_inner().alarms;
            let kinds = alarms.iter().map(|it| format!("{} ", it.alarm().as_str_name()));
            if !alarms.is_empty() {
                return Err(Status::unknown(format!(
                    "Active Alarm(s): {}",
                    String::from_iter(kinds)
                )));
            }
        }
        Ok(tonic::Response::new(took))
    };
    client.each_at_once(read).await
}

/// The result of a command that has printed the answers, errors included.
fn all_answered<T>(answers: &Answers<T>) -> Result<()> {
    let asked = answers.len();
    let failed = answers.iter().filter(|(_, answer)| answer.is_err()).count();
    if failed == 0 { Ok(()) } else { Err(ClientError::SomeFailed { failed, asked }) }
}
