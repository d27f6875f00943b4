//! What a server does with the links of agents and of other servers.

mod formation;
mod hosts;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Request, Response};
use percent_encoding::percent_decode_str;
use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::formats::{json, now, sha256};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_link::{Entrance, Guest, Mode};
use quorate_consul_pilot::formation::Formation;
use quorate_net::tls::TlsError;
use quorate_net::url::Url;
use quorate_raft::NodeId;
use quorate_store_service::Consistency;
use serde::Serialize;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

use crate::access;
use crate::authority;
use crate::consul::{Consul, lock};
use crate::dns;
use crate::exchange::{Answer, Relayed, Reply};
use crate::links::Links;
use crate::messages::{Hello, Message, PATH, Pulse, Welcome};
use crate::remote::calls::other_cluster;
use crate::remote::relay::NODE_HEADER;
use crate::settings::Security;
use crate::whereabouts;
pub use formation::Admission;
pub(crate) use formation::{announce, peer_urls};

/// A message before the guest is admitted, and after that.
const HELLO_BYTES_MAX: usize = 16 << 10;
const MESSAGE_BYTES_MAX: usize = 4 << 20;
const MESSAGE_WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a member may take to show that it runs.
const STATUS_WAIT_MAX: Duration = Duration::from_secs(1);

/// The state of a server that has no cluster yet.
type Forming = Option<Arc<Mutex<Formation>>>;

/// The connections that agents and servers have opened to this server.
pub struct Arrivals {
    entrance: Entrance,
    sockets: mpsc::Receiver<std::net::TcpStream>,
}

impl Links {
    /// Reads the certificates with which a server accepts these connections.
    ///
    /// # Errors
    /// A certificate cannot be used.
    pub fn arrivals(
        &self,
        sockets: mpsc::Receiver<std::net::TcpStream>,
    ) -> Result<Arrivals, TlsError> {
        Ok(Arrivals { entrance: self.security.entrance()?, sockets })
    }
}

impl Consul {
    /// Serves agents and new servers on a member, each with one of the permits. After
    /// [`Consul::stop`], finishes their requests and ends.
    pub async fn serve_links(self: Arc<Self>, arrivals: Arrivals, permits: Arc<Semaphore>) {
        serve(self, arrivals, permits, None).await;
    }
}

async fn serve(
    consul: Arc<Consul>,
    Arrivals { entrance, sockets }: Arrivals,
    permits: Arc<Semaphore>,
    forming: Forming,
) {
    let (stopping, spawner) = (consul.stopping.subscribe(), consul.spawner.clone());
    let handler = move |guest, request| {
        let visit = Visit { consul: Arc::clone(&consul), guest, forming: forming.clone() };
        async move { visit.answer(request).await }
    };
    entrance.serve(sockets, spawner, permits, stopping, handler).await;
}

/// One request on a link.
struct Visit {
    consul: Arc<Consul>,
    guest: Arc<Guest>,
    forming: Forming,
}

fn reply(value: &impl Serialize) -> Answer {
    Ok(Reply::new("application/json", json::encode_large(value)))
}

fn no_cluster() -> Refusal {
    Refusal::failed("this server has no cluster yet")
}

impl Visit {
    async fn answer(self, mut request: Request<Body>) -> Response<Body> {
        if request.uri().path() == PATH || !self.guest.is_admitted() || self.forming.is_some() {
            return self.receive(request.into_body()).await.unwrap_or_else(Reply::from).response;
        }
        let node =
            request.headers().get(NODE_HEADER).and_then(|it| it.to_str().ok()).unwrap_or_default();
        let relayed = Relayed(percent_decode_str(node).decode_utf8_lossy().into());
        request.extensions_mut().insert(relayed);
        // Boxed, because it would enlarge the future of every heartbeat.
        Box::pin(self.consul.answer_without_filters(request)).await
    }

    async fn receive(&self, body: Body) -> Answer {
        let bytes_max = if self.guest.is_admitted() { MESSAGE_BYTES_MAX } else { HELLO_BYTES_MAX };
        let bytes =
            timeout(MESSAGE_WAIT_MAX, to_bytes(body, bytes_max)).await.map_err(Refusal::bad)?;
        let message =
            serde_json::from_slice(&bytes.map_err(Refusal::too_large)?).map_err(|_| {
                Refusal::bad("the server does not know this message: upgrade the servers first")
            })?;
        let leader = || self.consul.store().backend.handle().role().leader;
        let reply_pulse = |pulse| {
            let cluster = Some(self.consul.store().backend.info().cluster_id.0);
            reply(&Pulse { cluster, ..pulse })
        };
        match (message, &self.forming) {
            (Message::Hello(hello), _) => reply(&Box::pin(self.admit(hello)).await?),
            _ if !self.guest.is_admitted() => Err(Refusal::forbidden("the link is not admitted")),
            (Message::Greet(greeting), Some(formation)) => {
                self.require_server(&greeting.address)?;
                let mut formation = lock(formation);
                formation.hear(&greeting);
                reply(&Welcome::Forming(formation.greeting().clone()))
            }
            (_, Some(_)) => Err(no_cluster()),
            (Message::Heartbeat(identity), None) => {
                reply_pulse(self.consul.server().roll.hear(identity, leader()))
            }
            (Message::Starting(identity), None) => {
                reply_pulse(self.consul.server().roll.hear_starting(identity, leader()))
            }
            (message, None) => Box::pin(self.serve(message)).await,
        }
    }

    async fn serve(&self, message: Message) -> Answer {
        let (consul, backend) = (&self.consul, &self.consul.store().backend);
        match message {
            Message::Hello(_) | Message::Heartbeat(_) | Message::Starting(_) => {
                unreachable!("they are answered at once")
            }
            Message::Greet(greeting) => {
                self.require_server(&greeting.address)?;
                let members = backend.members().await?;
                let ids = members.iter().map(|member| member.id.0).collect();
                reply(&Welcome::Member {
                    cluster: backend.info().cluster_id.0,
                    ids,
                    servers: formation::peer_urls(&members),
                })
            }
            Message::Enlist(url) => reply(&enlist(consul, self.require_server(&url)?).await?),
            Message::Meet(theirs) => {
                let url = self.require_server(&theirs.url)?;
                reply(&whereabouts::answer(consul, &theirs, url).await?)
            }
            Message::Move { member, url, cluster } => {
                let url = self.require_server(&url)?;
                if cluster != backend.info().cluster_id.0 {
                    return Err(other_cluster());
                }
                if answers(consul, NodeId(member)).await {
                    return Err(Refusal::failed("that member answers at its known address"));
                }
                tracing::info!(%url, "a server has a new address");
                reply(&backend.move_member(NodeId(member), url).await?)
            }
            Message::Heard { url, mut hosts } => {
                self.require_server(&url)?;
                if backend.handle().role().leader != Some(backend.info().member_id) {
                    return Err(Refusal::failed("this server does not lead"));
                }
                let (roll, known) = (&consul.server().roll, consul.server().roll.hosts());
                hosts.retain(|name| known.contains_key(name));
                lock(&roll.heard).extend(hosts);
                reply(&())
            }
            Message::Enroll { identity, node, token } => {
                reply(&hosts::enroll(consul, &identity, node, &token).await?)
            }
            Message::Write { identity, operations, token, tokens } => {
                hosts::check_operations(consul, &identity, &operations)?;
                hosts::authorize_services(consul, &operations, &token, &tokens).await?;
                reply(&hosts::write(consul, &identity, operations).await?)
            }
            Message::Leave(identity) => reply(&hosts::leave(consul, &identity).await?),
            Message::Rights(secret) => {
                let consistency = Consistency::stale_if(!consul.store().knows_leader());
                reply(&access::entitlement(consul, &secret, consistency).await?)
            }
            Message::Sign(request) => reply(&authority::sign(consul, request).await?),
            Message::SignAgent(request) => {
                reply(&authority::sign_agent(consul, request, self.guest.address).await?)
            }
            Message::LookUp(inquiry) => reply(&dns::find(consul, &inquiry).await?),
        }
    }

    async fn admit(&self, hello: Hello) -> Result<(), Refusal> {
        let address = self.guest.address;
        if !self.consul.links().network.admits(address) {
            return Err(Refusal::forbidden(format!(
                "the server does not admit {address}: add it to serf_lan_allowed_cidrs there"
            )));
        }
        let (security, datacenter) =
            (&self.consul.links().security, &self.consul.settings().datacenter);
        if hello.datacenter != *datacenter {
            return Err(Refusal::forbidden(format!(
                "the server is in the datacenter {datacenter:?}, not in {:?}",
                hello.datacenter
            )));
        }
        // Comparing digests reveals nothing about the proof.
        let proof = security.key_proof();
        if !proof.is_empty() && sha256(proof.as_bytes()) != sha256(hello.key_proof.as_bytes()) {
            return Err(Refusal::forbidden(
                "the key is missing or differs: set encrypt as on the servers",
            ));
        }
        if security.requires_certificates && self.guest.certificate.is_none() {
            if !security.admits_tokens {
                return Err(Refusal::forbidden(
                    "the server requires a certificate: set cert_file and key_file here, or auto_encrypt.allow_tls there",
                ));
            }
            if self.forming.is_some() {
                return Err(no_cluster());
            }
            let consistency = Consistency::stale_if(!self.consul.store().knows_leader());
            let rights = access::resolve(&self.consul, &hello.token, None, consistency).await?;
            rights
                .require(Resource::Node, &hello.node, Level::Write)
                .map_err(|_| hosts::lacks_node_right(&hello.node))?;
        }
        self.guest.admit();
        Ok(())
    }

    /// Checks that the guest is the server at this URL.
    fn require_server(&self, url: &str) -> Result<Url, Refusal> {
        let (url, links) = (Url::parse(url).map_err(Refusal::bad)?, self.consul.links());
        if !is_server(&links.security, &self.guest, url.host()) {
            let name = &links.security.server_name;
            return Err(Refusal::forbidden(format!(
                "a server needs the protection that the other servers have, and with TLS a certificate for {name}"
            )));
        }
        Ok(url)
    }
}

async fn answers(consul: &Consul, member: NodeId) -> bool {
    consul.store().backend.statuses(&[member], STATUS_WAIT_MAX).await.iter().any(Option::is_some)
}

/// Makes sure that the server without data at this URL is a member. Returns the URLs of all.
async fn enlist(consul: &Consul, url: Url) -> Result<BTreeSet<String>, Refusal> {
    let backend = &consul.store().backend;
    let members = backend.current_members().await?;
    let holder = members.iter().find(|member| member.peer_urls.contains(&url));
    if let Some(holder) = holder {
        // The server will take the ID of this member, which would lock out a member that has moved.
        let has_moved = consul.server().sightings.is_elsewhere(holder.id, &url);
        if has_moved || answers(consul, holder.id).await {
            return Err(Refusal::failed("a running member is still listed at this address"));
        }
    } else {
        tracing::info!(%url, "adding a server that asks to join");
        backend.add_running_member(url, now().as_second() as u64).await?;
    }
    let (members, links) =
        (Vec::from_iter(backend.current_members().await?.iter()), consul.links());
    // The server asks for its ID at these URLs, and all may be outdated just after a move.
    let is_listed = members.iter().flat_map(|member| &member.peer_urls).any(|url| links.is_at(url));
    let mut urls = peer_urls(&members);
    urls.extend((!is_listed).then(|| links.own_url().to_string()));
    Ok(urls)
}

/// Whether a guest could also use the peer protocol.
fn is_server(security: &Security, guest: &Guest, host: &str) -> bool {
    if !security.uses_certificates {
        return !security.relies_on_key() || guest.mode == Mode::SharedKey;
    }
    let certificate = guest.certificate.as_ref().filter(|_| guest.mode == Mode::Certificates);
    security.certifies_server(certificate, host)
}
