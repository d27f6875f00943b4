//! `quorate copy separate`: prepares a copied data directory for a cluster of its own.

use quorate_node::description::Description;
use quorate_runtime::upkeep::{Separation, SplitError};
use quorate_wal::WalConfig;
use thiserror::Error;

use crate::config::{Directories, Url};

/// What has become of a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Separated {
    /// The new cluster gets its data.
    KeepsData,
    /// Its data was set aside. It joins the member with this name.
    Joins(String),
}

/// Why a copy was not separated.
#[derive(Debug, Error)]
#[expect(missing_docs, reason = "the texts say it all")]
pub enum SeparationError {
    #[error("--initial-cluster: {0:?} must be NAME=URL, such as m1=http://10.0.0.1:2380")]
    Malformed(String),
    #[error("--initial-cluster has {0} twice")]
    Repeated(Url),
    #[error("--initial-cluster has no member named {0:?}: check --name")]
    NotListed(String),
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
    let listed = members.split_first().filter(|_| members.iter().any(|member| member.name == name));
    let (first, others) = listed.ok_or_else(|| SeparationError::NotListed(name.to_owned()))?;
    let separation = Separation { paths: &directories.paths(), first, others };
    let separated = if first.name == name {
        separation.keep_data(WalConfig::default()).map(|()| Separated::KeepsData)?
    } else {
        separation.join_first().map(|()| Separated::Joins(first.name.clone()))?
    };
    quorate_consul::forget_servers(directories.data)?;
    Ok(separated)
}

/// Keeps the order of the names. A name with several URLs occurs once for each.
fn parse(list: &str) -> Result<Vec<Description>, SeparationError> {
    let mut members: Vec<Description> = Vec::new();
    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let parts = item.rsplit_once('=').filter(|(name, _)| !name.is_empty());
        let parsed = parts.and_then(|(name, url)| Some((name.to_owned(), Url::parse(url).ok()?)));
        let (name, url) = parsed.ok_or_else(|| SeparationError::Malformed(item.to_owned()))?;
        if members.iter().any(|member| member.peer_urls.contains(&url)) {
            return Err(SeparationError::Repeated(url));
        }
        match members.iter_mut().find(|member| member.name == name) {
            Some(member) => {
                member.peer_urls.push(url);
                member.peer_urls.sort();
            }
            None => members.push(Description { name, peer_urls: vec![url], becomes_voter: false }),
        }
    }
    Ok(members)
}
