//! Lists the members, and answers the calls that Consul serves by gossip.

use quorate_raft::NodeId;
use quorate_registry::{Health, Scope};
use quorate_service::members::ClusterMember;
use quorate_service::{Backend, Consistency};
use serde_json::{Value, json};

use crate::EMULATED_VERSION;
use crate::acl::{Level, Resource};
use crate::consul::Consul;
use crate::exchange::{Answer, Call, Reply};
use crate::formats::uuid;
use crate::node_health::agents;
use crate::refusal::Refusal;

/// The states of a member in Consul's gossip.
const ALIVE: u8 = 1;
const FAILED: u8 = 4;

/// The default ID of a member's node. It begins with the member's ID, because lists show only that part.
pub(crate) fn node_id(backend: &Backend, member: NodeId) -> String {
    uuid(member.0, backend.info().cluster_id.0)
}

/// A member, with what the catalog knows of it.
pub(crate) struct Server {
    pub(crate) member: ClusterMember,
    pub(super) name: String,
    pub(super) node_id: String,
    pub(super) is_alive: bool,
    pub(super) is_leader: bool,
}

/// All members, ordered by name.
pub(crate) struct Servers(pub(crate) Vec<Server>);

impl Server {
    /// Where other members reach it.
    pub(crate) fn address(&self) -> String {
        self.member.peer_urls.first().map(|url| url.address().to_string()).unwrap_or_default()
    }

    pub(crate) fn render(&self, datacenter: &str) -> Value {
        let (host, port) =
            self.member.peer_urls.first().map_or(("", 0), |url| (url.host(), url.port()));
        let tags = json!({
            "build": format!("{EMULATED_VERSION}:"), "dc": datacenter, "id": self.node_id, "port": port.to_string(),
            "raft_vsn": "3", "role": "consul", "segment": "", "vsn": "2", "vsn_max": "3", "vsn_min": "2",
        });
        json!({
            "Name": self.name, "Addr": host, "Port": port, "Tags": tags,
            "Status": if self.is_alive { ALIVE } else { FAILED },
            "ProtocolMin": 1, "ProtocolMax": 5, "ProtocolCur": 2, "DelegateMin": 2, "DelegateMax": 5, "DelegateCur": 4,
        })
    }
}

impl Servers {
    /// The members as this one knows them, also without a leader.
    pub(crate) async fn local(consul: &Consul) -> Result<Self, Refusal> {
        let (backend, handle) = (&consul.store.backend, consul.store.backend.handle());
        let (agents, connected) =
            (backend.read_registry(Consistency::Stale, agents).await?, handle.connected_peers());
        let (own, leader) = (backend.info().member_id, handle.role().leader);
        let mut servers = Vec::from_iter(backend.members().await?.into_iter().map(|member| {
            let id = member.id;
            let (name, node_id, is_passing) = match agents.iter().find(|(agent, ..)| *agent == id) {
                _ if id == own => {
                    (consul.node_name().to_owned(), consul.settings.node_id.clone(), Some(true))
                }
                Some((_, node, check)) => (
                    node.name.clone(),
                    node.id.clone(),
                    leader.map(|_| check.health == Health::Passing),
                ),
                None => (member.name.clone(), node_id(backend, id), None),
            };
            // Without a leader or an agent, no check follows the member.
            let is_alive = is_passing.unwrap_or_else(|| connected.contains(&id));
            Server { member, name, node_id, is_alive, is_leader: leader == Some(id) }
        }));
        servers.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Self(servers))
    }

    /// The members with all committed changes, unless the client accepts stale data.
    pub(super) async fn of(call: &Call) -> Result<Self, Refusal> {
        call.consul.store.backend.read_registry(call.consistency(), |_| ()).await?;
        Self::local(&call.consul).await
    }

    /// Empty without a leader.
    pub(crate) fn leader_address(&self) -> String {
        self.0.iter().find(|server| server.is_leader).map(Server::address).unwrap_or_default()
    }
}

pub(crate) async fn leader(call: &Call) -> Answer {
    Ok(call.json(&Servers::local(&call.consul).await?.leader_address()))
}

pub(crate) async fn peers(call: &Call) -> Answer {
    let Servers(servers) = Servers::local(&call.consul).await?;
    Ok(call
        .json(&Vec::from_iter(servers.iter().filter(|it| it.member.is_voter).map(Server::address))))
}

pub(crate) async fn list(call: &Call) -> Answer {
    let (Servers(mut servers), datacenter) =
        (Servers::local(&call.consul).await?, &call.consul.settings.datacenter);
    servers.retain(|server| call.rights.reads(Resource::Node, &server.name));
    if !call.value("wan").is_empty() {
        servers.iter_mut().for_each(|server| server.name = format!("{}.{datacenter}", server.name));
    }
    Ok(call.json(&Vec::from_iter(servers.iter().map(|server| server.render(datacenter)))))
}

/// Succeeds for a member of this cluster, which needs no joining.
pub(crate) async fn join(call: &Call) -> Answer {
    call.rights.require(Resource::Agent, call.consul.node_name(), Level::Write)?;
    let Servers(servers) = Servers::local(&call.consul).await?;
    let is_named = |url: &quorate_node::url::Url| {
        url.host() == call.name || url.address().to_string() == call.name
    };
    if call.value("wan").is_empty()
        && servers.iter().any(|server| server.member.peer_urls.iter().any(is_named))
    {
        return Ok(Reply::empty());
    }
    Err(Refusal::unsupported("joining by gossip: add the member with `quorate member add`"))
}

/// Removes this member from the cluster, which stops it. The only member just stops.
pub(crate) async fn leave(call: &Call) -> Answer {
    call.rights.require(Resource::Agent, call.consul.node_name(), Level::Write)?;
    if Servers::of(call).await?.0.len() > 1 {
        return remove(call, call.consul.store.backend.info().member_id).await;
    }
    // SAFETY: neither call has memory effects.
    unsafe { libc::kill(libc::getpid(), libc::SIGTERM) };
    Ok(Reply::empty())
}

/// Removes a failed member. As in Consul, a member that is alive stays.
pub(crate) async fn force_leave(call: &Call) -> Answer {
    call.rights.require(Resource::Operator, "", Level::Write)?;
    match Servers::of(call).await?.0.iter().find(|server| server.name == call.name) {
        None => Err(Refusal::failed(format!("agent: No node found with name '{}'", call.name))),
        Some(server) if server.is_alive => Ok(Reply::empty()),
        Some(server) => remove(call, server.member.id).await,
    }
}

pub(super) async fn remove(call: &Call, id: NodeId) -> Answer {
    call.consul.store.backend.remove_member(id).await?;
    Ok(Reply::empty())
}

/// The origin. Without gossip, no node has measured its distances.
pub(crate) fn coordinate() -> Value {
    json!({ "Vec": vec![0; 8], "Error": 1.5, "Adjustment": 0, "Height": 0.00001 })
}

pub(crate) async fn datacenter_coordinates(call: &Call) -> Answer {
    Ok(call.json(&json!([{ "Datacenter": call.consul.settings.datacenter, "AreaID": "wan", "Coordinates": [] }])))
}

pub(crate) async fn node_coordinates(call: &Call) -> Answer {
    if !call.name.is_empty() {
        return Err(Refusal::missing(""));
    }
    let ((), origin) = call.read(Scope::Nodes, |_| ()).await?;
    call.found(&json!([]), origin)
}
