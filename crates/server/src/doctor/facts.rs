//! Asks every member of a cluster for its state.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use quorate_api::proto::etcdserverpb::{Member, StatusResponse};
use quorate_client::{Client, Endpoint, Result};
use tokio::task::{JoinSet, LocalSet};

use super::page::Page;

/// The state of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct ClusterFacts {
    pub(crate) members: Vec<MemberFacts>,
    /// The time on this machine, in seconds since 1970.
    pub(crate) now: i64,
}

/// The state of a member.
#[derive(Clone, Debug)]
pub(crate) struct MemberFacts {
    pub(crate) id: u64,
    /// Empty until the member has started.
    pub(crate) name: String,
    pub(crate) is_learner: bool,
    /// Its client URLs; none until it has started.
    pub(crate) urls: Vec<String>,
    /// Its status, or why it does not answer.
    pub(crate) status: Result<StatusFacts, String>,
    /// Its metrics page, if it could be read.
    pub(crate) page: Option<Page>,
}

/// The parts of a status that are examined.
#[derive(Clone, Debug)]
pub(crate) struct StatusFacts {
    pub(crate) version: String,
    pub(crate) leader: u64,
    pub(crate) applied: u64,
    pub(crate) errors: Vec<String>,
}

impl ClusterFacts {
    /// How much of the cluster could be examined.
    pub(crate) fn summary(&self) -> String {
        let up = self.members.iter().filter(|member| member.status.is_ok());
        let answered = format!("{} of {} members answered", up.clone().count(), self.members.len());
        match up.filter(|member| member.page.is_none()).count() {
            0 => answered,
            count => format!("{answered} ({count} without metrics: disks and clocks not checked)"),
        }
    }
}

impl MemberFacts {
    /// The leader that the member knows; 0 for none.
    pub(super) fn leader(&self) -> u64 {
        self.status.as_ref().map_or(0, |status| status.leader)
    }
}

impl fmt::Display for MemberFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name.as_str() {
            "" => write!(f, "member {:x}", self.id),
            name => f.write_str(name),
        }
    }
}

impl From<StatusResponse> for StatusFacts {
    fn from(status: StatusResponse) -> Self {
        let StatusResponse { version, leader, raft_applied_index, errors, .. } = status;
        Self { version, leader, applied: raft_applied_index, errors }
    }
}

/// Asks every member at the URLs that it advertises, all at once: waiting for a dead member
/// would make the members that answered earlier seem to lag.
///
/// # Errors
/// No member lists the others.
pub(crate) async fn collect(client: &Client) -> Result<ClusterFacts> {
    let (local, mut asked) = (LocalSet::new(), JoinSet::new());
    for member in client.known_members().await? {
        asked.spawn_local_on(member_facts(client.at(&member.client_urls), member), &local);
    }
    let mut members = local.run_until(asked.join_all()).await;
    members.sort_by_key(|member| (member.name.clone(), member.id));
    Ok(ClusterFacts { members, now: seconds(SystemTime::now()) })
}

async fn read_page(client: &Client, endpoint: &Endpoint) -> Option<Page> {
    let page = client.page(endpoint, "/metrics").await?;
    Some(Page {
        clock_offset_seconds: page.date.map(|date| seconds(date) - seconds(SystemTime::now())),
        certificate_expires: client.certificate_expires(endpoint).await,
        ..Page::parse(&page.text)
    })
}

/// Seconds since 1970.
pub(super) fn seconds(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

async fn member_facts(client: Result<Client>, member: Member) -> MemberFacts {
    let Member { id, name, client_urls: urls, is_learner, .. } = member;
    let (mut status, mut page) = (Err("it advertises no client URL".to_owned()), None);
    if let Ok(client) = client {
        for (endpoint, answer) in client.status().await {
            match answer {
                Ok(answer) => {
                    status = Ok(answer.into());
                    page = read_page(&client, &endpoint).await;
                    break;
                }
                Err(error) => status = Err(error.to_string()),
            }
        }
    }
    MemberFacts { id, name, is_learner, urls, status, page }
}
