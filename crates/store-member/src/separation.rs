//! `quorate copy separate`: prepares a copied data directory for a cluster of its own.

use quorate_net::description::Description;
use quorate_raft_runtime::upkeep::{Separation, SplitError};
use quorate_wal::WalConfig;
use thiserror::Error;

use crate::config::{ConfigError, Directories, InitialState, members_by_name};
use crate::consul_agent;
use crate::recovery::stored_state;

/// What has become of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Separated {
    /// The new cluster gets its data.
    KeepsData,
    /// Its data was set aside. It joins the member with this name.
    Joins(String),
    /// It belongs to a client agent of Consul, which has forgotten its servers.
    Agent,
}

/// Why a copy was not separated.
#[derive(Debug, Error)]
pub enum SeparationError {
    #[error(transparent)]
    List(#[from] ConfigError),
    #[error(
        "--initial-cluster has no member named {0:?}: check --name, or for a client agent --data-dir"
    )]
    NotListed(String),
    #[error(transparent)]
    Agent(std::io::Error),
    #[error(transparent)]
    Data(#[from] SplitError),
    #[error(transparent)]
    Consul(#[from] quorate_consul::StateError),
}

/// Makes a stopped copy the member `name` of the cluster in `list`, which has the form of
/// `--initial-cluster`.
///
/// # Errors
/// The list is invalid, the member runs, or its data cannot be used.
pub fn separate(
    directories: Directories<'_>,
    name: &str,
    list: &str,
) -> Result<Separated, SeparationError> {
    let members = parse(list)?;
    // A server may have been a client agent before.
    let has_log = directories.paths().log().exists();
    if !has_log
        && !members.iter().any(|member| member.name == name)
        && quorate_consul::is_client_agent(directories.data)?
    {
        let _locked = consul_agent::lock(directories.data).map_err(SeparationError::Agent)?;
        quorate_consul::forget_servers(directories.data)?;
        return Ok(Separated::Agent);
    }
    let listed = members.split_first().filter(|_| members.iter().any(|member| member.name == name));
    let (first, others) = listed.ok_or_else(|| SeparationError::NotListed(name.to_owned()))?;
    let separation = Separation { paths: &directories.paths(), first, others };
    let separated = if first.name == name {
        let state_of = |log: &_| stored_state(&directories.paths().state(), log);
        separation.keep_data(WalConfig::default(), state_of).map(|()| Separated::KeepsData)?
    } else {
        separation.join_first().map(|()| Separated::Joins(first.name.clone()))?
    };
    quorate_consul::forget_servers(directories.data)?;
    Ok(separated)
}

/// Returns the members, beginning with the first in the list.
fn parse(list: &str) -> Result<Vec<Description>, ConfigError> {
    let describe = |(name, peer_urls)| Description { name, peer_urls, becomes_voter: false };
    let mut members =
        Vec::from_iter(members_by_name(list, InitialState::New)?.into_iter().map(describe));
    let first = list.split(',').find_map(|item| item.trim().split_once('=')).map(|(name, _)| name);
    members.sort_by_key(|member| Some(member.name.as_str()) != first);
    Ok(members)
}
