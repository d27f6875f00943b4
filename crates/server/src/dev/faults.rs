//! The buttons of the playground, which are also commands of `quorate dev`.

use std::sync::Arc;
use std::time::Duration;

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::time::timeout;
use tonic::Code;

use super::DevError;
use super::cluster::{Cluster, KEY};
use super::model::{Model, Wanted};
use super::sql::{Database, NODES_MAX};

const DELAY_MS_DEFAULT: u64 = 200;
pub(super) const DELAY_MS_MAX: u64 = 10_000;
/// How long an action waits for the members to follow it.
const FOLLOW_PATIENCE: Duration = Duration::from_secs(5);
/// How long a proposal waits for its commit.
const COMMIT_PATIENCE: Duration = Duration::from_secs(4);

/// Something to do to a cluster.
#[derive(Clone, Debug, Subcommand, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Action {
    /// Add a node to the SQL database; ranges then move to it
    Add {},
    /// Kill a member or node, and keep it down until `start` or `heal`
    Stop {
        /// Its name, such as m1, or n1 for a SQL node.
        member: String,
    },
    /// Start a stopped member or node, or resume a paused one
    #[command(visible_alias = "resume")]
    Start {
        /// Its name, such as m1, or n1 for a SQL node.
        member: String,
    },
    /// Freeze the process of a member or node, until `start` or `heal`
    Pause {
        /// Its name, such as m1, or n1 for a SQL node.
        member: String,
    },
    /// Cut these members or nodes off from all others; this replaces an earlier partition
    Partition {
        /// Their names, such as m1 m2, or n1 for a SQL node.
        #[arg(required = true, value_name = "MEMBER")]
        members: Vec<String>,
    },
    /// End the partition
    Reconnect {},
    /// Delay all messages between a member or node and its peers
    Slow {
        /// Its name, such as m1, or n1 for a SQL node.
        member: String,
        /// Delay in each direction, in milliseconds or as 1.5s, up to 10s; 0 ends the delay.
        #[arg(long, value_name = "MS", default_value_t = DELAY_MS_DEFAULT,
              visible_alias = "delay", value_parser = crate::cli::milliseconds)]
        delay_ms: u64,
    },
    /// End all faults: start and resume all processes, and end partitions and delays
    Heal {},
    /// Write a value to the key playground/value
    Propose {
        /// The value.
        value: String,
        /// The member that receives the request [default: the leader].
        #[arg(long, value_name = "MEMBER")]
        member: Option<String>,
    },
}

/// Why an action did not succeed.
#[derive(Debug, Error)]
pub(super) enum ActionError {
    #[error("there is no member {name:?}: choose one of {known}")]
    UnknownMember { name: String, known: String },
    #[error("there is no SQL node {name:?}: choose one of {known}")]
    UnknownNode { name: String, known: String },
    #[error(
        "this cluster has no SQL nodes: start it with 'quorate dev --sql', or run 'quorate demo'"
    )]
    NoDatabase,
    #[error("a local database can have at most {NODES_MAX} nodes, including removed ones")]
    TooManyNodes,
    #[error("{0} has not been ready yet: wait for it, or end the faults with 'quorate dev heal'")]
    StillJoining(String),
    #[error("cannot add a node: {0}")]
    NotAdded(#[from] DevError),
    #[error("{0} is not running: start it first")]
    NotRunning(String),
    #[error("a partition needs members on both sides: name some of the members, but not all")]
    OneSide,
    #[error("the delay can be at most {DELAY_MS_MAX} ms")]
    DelayTooLong,
    #[error("no member is running: start one first")]
    AllDown,
    #[error("{0} has not committed the value yet; that needs a leader with a majority")]
    NotCommitted(String),
    #[error("{member} refused the value: {why}")]
    Refused { member: String, why: String },
}

impl Action {
    /// Returns what it did. An invalid action changes nothing.
    pub(super) async fn run(
        &self,
        cluster: &Cluster,
        database: Option<&Arc<Database>>,
    ) -> Result<String, ActionError> {
        if self.is_for_nodes() {
            return database.ok_or(ActionError::NoDatabase)?.act(self).await;
        }
        let done = self.run_on_store(cluster).await?;
        match (self, database) {
            (Self::Heal {} | Self::Reconnect {}, Some(database)) => database.act(self).await,
            _ => Ok(done),
        }
    }

    fn is_for_nodes(&self) -> bool {
        let is_node =
            |name: &String| name.strip_prefix('n').is_some_and(|it| it.parse::<u64>().is_ok());
        match self {
            Self::Add {} => true,
            Self::Stop { member }
            | Self::Start { member }
            | Self::Pause { member }
            | Self::Slow { member, .. } => is_node(member),
            Self::Partition { members } => members.first().is_some_and(is_node),
            Self::Reconnect {} | Self::Heal {} | Self::Propose { .. } => false,
        }
    }

    async fn run_on_store(&self, cluster: &Cluster) -> Result<String, ActionError> {
        let mut done = Ok(String::new());
        match self {
            Self::Propose { value, member } => {
                done = propose(cluster, value, member.as_deref()).await;
            }
            _ => cluster.change(|model| done = self.change(model)),
        }
        let done = done?;
        cluster.change(|model| model.note(done.clone()));
        // A member that is too busy follows later.
        cluster.within(FOLLOW_PATIENCE, is_followed).await;
        Ok(done)
    }

    fn change(&self, model: &mut Model) -> Result<String, ActionError> {
        let mut want = |name: &str, wanted, done: &str| {
            let position = find(model, name)?;
            let member = &mut model.members[position];
            if wanted == Wanted::Paused && member.wanted == Wanted::Stopped {
                return Err(ActionError::NotRunning(name.to_owned()));
            }
            member.wanted = wanted;
            Ok(format!("{done} {name}"))
        };
        match self {
            Self::Stop { member } => want(member, Wanted::Stopped, "stopped"),
            Self::Start { member } => want(member, Wanted::Running, "started"),
            Self::Pause { member } => want(member, Wanted::Paused, "paused"),
            Self::Partition { members } => partition(model, members),
            Self::Slow { delay_ms, .. } if *delay_ms > DELAY_MS_MAX => {
                Err(ActionError::DelayTooLong)
            }
            Self::Slow { member, delay_ms } => {
                let position = find(model, member)?;
                model.members[position].delay_ms = *delay_ms;
                Ok(format!("messages from and to {member} are delayed by {delay_ms} ms"))
            }
            Self::Reconnect {} => {
                model.members.iter_mut().for_each(|member| member.side = 0);
                Ok("ended the partition".to_owned())
            }
            Self::Heal {} => {
                for member in &mut model.members {
                    (member.wanted, member.side, member.delay_ms) = (Wanted::Running, 0, 0);
                }
                Ok("healed all faults".to_owned())
            }
            Self::Add {} | Self::Propose { .. } => unreachable!("they are no faults"),
        }
    }
}

fn is_followed(model: &Model) -> bool {
    let has_ended = model.members.iter().all(|it| it.wanted != Wanted::Stopped || !it.has_process);
    has_ended && model.rules_are_in_force()
}

fn find(model: &Model, name: &str) -> Result<usize, ActionError> {
    model.members.iter().position(|member| member.name == name).ok_or_else(|| {
        let known = Vec::from_iter(model.members.iter().map(|member| member.name.as_str()));
        ActionError::UnknownMember { name: name.to_owned(), known: known.join(", ") }
    })
}

fn partition(model: &mut Model, names: &[String]) -> Result<String, ActionError> {
    names.iter().try_for_each(|name| find(model, name).map(drop))?;
    let done = divide(model.members.iter().map(|member| member.name.clone()).collect(), names)?;
    for member in &mut model.members {
        member.side = usize::from(names.contains(&member.name));
    }
    Ok(done)
}

/// Checks that a partition has two sides, and describes it.
pub(super) fn divide(all: Vec<String>, names: &[String]) -> Result<String, ActionError> {
    let (apart, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|name| names.contains(name));
    if apart.is_empty() || others.is_empty() {
        return Err(ActionError::OneSide);
    }
    Ok(format!("cut {} off from {}", apart.join(", "), others.join(", ")))
}

async fn propose(
    cluster: &Cluster,
    value: &str,
    name: Option<&str>,
) -> Result<String, ActionError> {
    let (position, member) = cluster.read(|model| {
        let running = || model.members.iter().position(|member| member.live().is_some());
        let position = match name {
            Some(name) => find(model, name)?,
            None => model.leader().or_else(running).ok_or(ActionError::AllDown)?,
        };
        let member = &model.members[position];
        match member.wanted {
            Wanted::Running => Ok((position, member.name.clone())),
            _ => Err(ActionError::NotRunning(member.name.clone())),
        }
    })?;
    match timeout(COMMIT_PATIENCE, cluster.put(position, value)).await {
        Ok(Ok(revision)) => Ok(format!("{member} committed {KEY} at revision {revision}")),
        // After other errors, the entry may still be committed.
        Ok(Err(status)) if is_refusal(status.code()) => {
            Err(ActionError::Refused { member, why: status.message().to_owned() })
        }
        _ => Err(ActionError::NotCommitted(member)),
    }
}

fn is_refusal(code: Code) -> bool {
    use Code::{InvalidArgument, PermissionDenied, ResourceExhausted, Unauthenticated};
    matches!(code, InvalidArgument | PermissionDenied | ResourceExhausted | Unauthenticated)
}
