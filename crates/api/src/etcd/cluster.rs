//! The Cluster service: lists and changes the members.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_kv::Revision;
use quorate_net::url::Url;
use quorate_raft::{ChangeRefusal, NodeId};
use quorate_store_service::format_level::raise_for_added_member;
use quorate_store_service::members::{ClusterMember, Members, NewMember};
use quorate_store_service::{Consistency, Gate, Limit, ServiceError};
use tonic::{Request, Response};

use super::access::Access;
use super::delegate::delegate;
use super::error::{ApiError, Reply, to_status};
use super::gate::EtcdGate;
use crate::proto::etcdserverpb as wire;

/// The URLs of all members are in each change of members, and with each flush of the store.
const PEER_URLS_MAX: usize = 16;
const URL_BYTES_MAX: usize = 512;

pub(super) struct ClusterService {
    pub(super) gate: Arc<Gate>,
}

impl ClusterService {
    fn header(&self) -> Option<wire::ResponseHeader> {
        self.gate.header(Revision(0))
    }
}

/// All members, ordered by ID as in etcd.
pub(super) fn members_to_wire(members: &Members) -> Vec<wire::Member> {
    let to_wire = |member: ClusterMember| wire::Member {
        id: member.id.0,
        name: member.name,
        peer_urls: member.peer_urls.iter().map(Url::to_string).collect(),
        client_urls: member.client_urls,
        is_learner: members.is_learner(member.id),
    };
    members.iter().map(to_wire).collect()
}

fn peer_urls(texts: &[String]) -> Result<Vec<Url>, ApiError> {
    if texts.len() > PEER_URLS_MAX || texts.iter().any(|text| text.len() > URL_BYTES_MAX) {
        return Err(ServiceError::Limit(Limit::PeerUrls).into());
    }
    let mut urls = texts
        .iter()
        .map(|text| Url::parse(text).map_err(|_| ApiError::BadPeerUrls))
        .collect::<Result<Vec<_>, _>>()?;
    urls.sort_by_key(Url::to_string);
    // The member's flags, too, name each URL once.
    urls.dedup();
    if urls.is_empty() { Err(ApiError::BadPeerUrls) } else { Ok(urls) }
}

/// Seconds since 1970, for the ID of a new member. Any number will do if the clock is before that.
fn now_unix_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

impl wire::cluster_server::Cluster for ClusterService {
    delegate! { ClusterService:
        member_list(wire::MemberListRequest) -> wire::MemberListResponse;
        member_add(wire::MemberAddRequest) -> wire::MemberAddResponse;
        member_remove(wire::MemberRemoveRequest) -> wire::MemberRemoveResponse;
        member_update(wire::MemberUpdateRequest) -> wire::MemberUpdateResponse;
        member_promote(wire::MemberPromoteRequest) -> wire::MemberPromoteResponse;
    }
}

impl ClusterService {
    async fn member_list(
        &self,
        request: Request<wire::MemberListRequest>,
    ) -> Reply<wire::MemberListResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let members =
            self.gate.read(Consistency::stale_if(!request.linearizable), Members::of).await;
        let members = members_to_wire(&members.map_err(to_status)?);
        self.gate.check_access(Access::User, &author)?;
        Ok(Response::new(wire::MemberListResponse { header: self.header(), members }))
    }

    async fn member_add(
        &self,
        request: Request<wire::MemberAddRequest>,
    ) -> Reply<wire::MemberAddResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let new =
            NewMember { peer_urls: peer_urls(&request.peer_urls)?, is_learner: request.is_learner };
        let limits = &self.gate.info().limits;
        let mut added = None;
        let add = |members: &Members, reachable: &_| {
            let (id, change) = members.add(&new, now_unix_s(), reachable, limits)?;
            added = Some(id);
            Ok(change)
        };
        let members =
            members_to_wire(&self.gate.change_members(&author, add).await.map_err(to_status)?);
        raise_for_added_member(Arc::clone(&self.gate));
        let member = members.iter().find(|member| Some(NodeId(member.id)) == added).cloned();
        Ok(Response::new(wire::MemberAddResponse { header: self.header(), member, members }))
    }

    async fn member_remove(
        &self,
        request: Request<wire::MemberRemoveRequest>,
    ) -> Reply<wire::MemberRemoveResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let id = NodeId(request.id);
        let info = self.gate.info();
        let remove = |members: &Members, reachable: &_| members.remove(id, reachable, &info.limits);
        let members =
            members_to_wire(&self.gate.change_members(&author, remove).await.map_err(to_status)?);
        Ok(Response::new(wire::MemberRemoveResponse { header: self.header(), members }))
    }

    async fn member_update(
        &self,
        request: Request<wire::MemberUpdateRequest>,
    ) -> Reply<wire::MemberUpdateResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let wire::MemberUpdateRequest { id, peer_urls: texts } = request;
        let urls = peer_urls(&texts)?;
        let update = |members: &Members, _: &_| members.update(NodeId(id), &urls);
        let members = match self.gate.change_members(&author, update).await {
            // The member has these URLs already, which etcd accepts.
            Err(ServiceError::Change(ChangeRefusal::Unchanged)) => {
                self.gate.read(Consistency::Linearizable, Members::of).await
            }
            changed => changed,
        };
        let (header, members) = (self.header(), members_to_wire(&members.map_err(to_status)?));
        Ok(Response::new(wire::MemberUpdateResponse { header, members }))
    }

    async fn member_promote(
        &self,
        request: Request<wire::MemberPromoteRequest>,
    ) -> Reply<wire::MemberPromoteResponse> {
        let (author, request) = self.gate.admit(request).await?;
        let id = NodeId(request.id);
        let limits = &self.gate.info().limits;
        let promote = |members: &Members, _: &_| members.promote(id, limits);
        let members =
            members_to_wire(&self.gate.change_members(&author, promote).await.map_err(to_status)?);
        Ok(Response::new(wire::MemberPromoteResponse { header: self.header(), members }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_has_each_of_its_peer_urls_once() {
        let texts = ["http://b:1", "http://a:2", "http://b:1"].map(str::to_owned);
        assert_eq!(peer_urls(&texts), Ok(vec![Url::new("a", 2), Url::new("b", 1)]));
        assert_eq!(peer_urls(&[]), Err(ApiError::BadPeerUrls));
    }
}
