//! Lists the members, also without a quorum, and finds one by its name.

use std::time::Duration;

use quorate_api::proto::etcdserverpb::cluster_client::ClusterClient;
use quorate_api::proto::etcdserverpb::{Member, MemberListRequest, MemberListResponse};
use tokio::time::Instant;
use tonic::Response;

use super::connection::{is_no_answer, within};
use super::{Client, ClientError, Result};

/// How long a list waits for a quorum: long enough for an election with the default timers.
const QUORUM_PATIENCE: Duration = Duration::from_secs(3);

impl Client {
    /// The list as one member knows it. Needs no quorum.
    pub async fn known_member_list(&self) -> Result<MemberListResponse> {
        let request = MemberListRequest { linearizable: false };
        self.read(async |connection| ClusterClient::new(connection).member_list(request).await)
            .await
    }

    /// The members as one of them knows them. Needs no quorum.
    pub async fn known_members(&self) -> Result<Vec<Member>> {
        Ok(self.known_member_list().await?.members)
    }

    /// The current list or, if no quorum confirms it in time, that of one member with a note.
    pub async fn best_member_list(&self) -> Result<MemberListResponse> {
        let patience =
            QUORUM_PATIENCE.min(Duration::from_millis(self.config.request_timeout_ms / 2));
        self.read(async |connection| {
            let mut cluster = ClusterClient::new(connection);
            let current = cluster.member_list(MemberListRequest { linearizable: true });
            match within(Instant::now() + patience, current).await {
                Err(status) if is_no_answer(&status) => {}
                answer => return answer.map(Response::new),
            }
            let known = cluster.member_list(MemberListRequest { linearizable: false }).await?;
            self.note("no quorum: the list of members is that of one member, and may be outdated");
            Ok(known)
        })
        .await
    }

    /// A client of these members, at the URLs that they advertise.
    pub fn of_members(&self, members: &[Member]) -> Result<Self> {
        self.at(members.iter().flat_map(|member| &member.client_urls))
    }

    /// A client of every member of the cluster. Needs a quorum.
    pub async fn of_all_members(&self) -> Result<Self> {
        self.of_members(&self.member_list().await?.members)
    }

    /// The ID of the member with this name or hexadecimal ID.
    ///
    /// # Errors
    /// No member has the name, or the text fits several members.
    pub async fn member_id(&self, text: &str) -> Result<u64> {
        let text = text.trim();
        // IDs are never reused, so an outdated list cannot lead to another member.
        let list = match u64::from_str_radix(text, 16) {
            Ok(_) => self.known_member_list().await?,
            Err(_) => self.member_list().await?,
        };
        choose(text, &list.members).map_err(|problem| ClientError::Argument { problem })
    }
}

/// A name such as `db1` is also a hexadecimal number, so both readings count.
fn choose(text: &str, members: &[Member]) -> Result<u64, String> {
    let id = u64::from_str_radix(text, 16).ok();
    let fits = |it: &&Member| Some(it.id) == id || (it.name == text && !text.is_empty());
    let listed = |members: &[&Member]| {
        let each = members.iter().map(|member| match member.name.as_str() {
            "" => format!("{:x} (not started)", member.id),
            name => format!("{:x} ({name})", member.id),
        });
        each.collect::<Vec<_>>().join(", ")
    };
    match members.iter().filter(fits).collect::<Vec<_>>().as_slice() {
        [member] => Ok(member.id),
        // The cluster decides about an ID that the list lacks.
        [] => id.ok_or_else(|| {
            let all = listed(&members.iter().collect::<Vec<_>>());
            format!("no member has the name or ID {text:?}; the members are {all}")
        }),
        several => Err(format!("{text:?} fits several members, {}: use an ID", listed(several))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_must_fit_exactly_one_member() {
        let members = [(1, "m1"), (2, "db1"), (3, "twin"), (4, "twin"), (5, ""), (6, "1")];
        let members =
            members.map(|(id, name)| Member { id, name: name.into(), ..Member::default() });
        for (text, id) in [("m1", 1), ("db1", 2), ("4", 4), ("5", 5), ("FF", 255)] {
            assert_eq!(choose(text, &members), Ok(id), "{text}");
        }
        let refused =
            [("twin", "3 (twin), 4 (twin)"), ("1", "several"), ("", "no member"), ("M1", "(m1)")];
        for (text, words) in refused {
            let problem = choose(text, &members).unwrap_err();
            assert!(problem.contains(words), "{problem}");
        }
    }
}
