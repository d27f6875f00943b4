//! Keeps the certificate authority of the mesh in the registry, and signs with it.
//!
//! The authority is one document, which its first use creates. So a cluster without a mesh stores
//! no key, and keeps its format level. Any server can sign, or change the document at its index.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use quorate_consul_authority::{
    Authority, AuthorityError, Bearer, FormerKeys, Handover, KeyKind, Seconds, Signed,
};
use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::authorship::{AUTHORITY, AUTHORITY_STATE};
use quorate_consul_catalog::formats::{Base64, GoDuration, json, now, random_uuid};
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::document;
use quorate_consul_catalog::work::Steps;
use quorate_consul_mesh::http_mode::HttpMode;
use quorate_consul_mesh::{Entry, Kind, stored};
use quorate_registry::{Document, Operation, Registry, Scope, Stored, Verb};
use quorate_store_service::{BackendError, Consistency};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use crate::access;
use crate::agent_names::AgentNames;
use crate::consul::Consul;
use crate::messages::{AgentSigningRequest, SigningRequest};
use crate::settings::AuthorityOptions;

pub(crate) const DOCUMENT: &str = AUTHORITY_STATE;
/// Its name has its version. It is stored apart from the state.
pub(crate) const FORMER_KEYS: &str = "former-keys-1";
/// Attempts to change the authority while other servers do.
const ATTEMPTS_MAX: usize = 8;
/// In the certificate of an agent.
const AGENT_HOSTS_MAX: usize = 64;
/// Interval at which roots are pruned and renewed.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(60);

/// The body of the document. It contains the private key, so no route may show it.
#[derive(Clone, Deserialize, PartialEq, Serialize)]
pub(crate) struct Record {
    pub(crate) authority: Authority,
    /// Clients expect to read back this option and the next. There are no intermediates.
    pub(crate) intermediate_lifetime: GoDuration,
    pub(crate) provider_state: BTreeMap<String, String>,
}

impl Record {
    pub(crate) fn new(authority: Authority, options: &AuthorityOptions) -> Self {
        let (intermediate_lifetime, provider_state) =
            (options.intermediate_cert_ttl, options.test_state.clone());
        Self { authority, intermediate_lifetime, provider_state }
    }

    pub(crate) fn first(options: &AuthorityOptions, now: Seconds) -> Result<Self, Refusal> {
        let given = &options.cluster_id;
        let cluster_id = if given.is_empty() { random_uuid() } else { given.clone() };
        let authority = Authority::new(&cluster_id, &options.configuration()?, now);
        Ok(Self::new(authority.map_err(Refusal::bad)?, options))
    }

    pub(crate) fn decode(document: &Document) -> Result<Self, Refusal> {
        // The decoder's error could quote the key.
        serde_json::from_str(&document.body).map_err(|_| {
            Refusal::failed("The stored certificate authority is invalid: restore another snapshot")
        })
    }

    pub(crate) fn changed(
        self,
        change: impl FnOnce(Authority) -> Result<Authority, AuthorityError>,
    ) -> Result<Self, Refusal> {
        Ok(Self { authority: change(self.authority).map_err(Refusal::bad)?, ..self })
    }
}

pub(crate) fn scope() -> Scope {
    Scope::Collection(AUTHORITY.to_owned())
}

pub(crate) fn find(registry: &Registry) -> Option<Stored<Document>> {
    registry.document(AUTHORITY, DOCUMENT).cloned()
}

pub(crate) fn find_with_former_keys(registry: &Registry) -> (Option<Stored<Document>>, FormerKeys) {
    let former = registry.document(AUTHORITY, FORMER_KEYS).map(|stored| json::stored(&stored.body));
    (find(registry), former.unwrap_or_default())
}

/// Creates the authority from this server's settings, unless another server is faster.
pub(crate) async fn create(consul: &Consul) -> Result<(), Refusal> {
    let options = consul.settings().connect.authority.clone();
    let record = Record::first(&options, now().as_second())
        .map_err(|error| Refusal::failed(format!("Invalid setting connect.ca_config: {error}")))?;
    // The settings may still have a key that was dropped before a restore.
    let (_, former) = consul.store().read(find_with_former_keys).await?;
    let record = record.changed(|authority| former.purge(authority, now().as_second()))?;
    write(consul, vec![document(Verb::Ensure, AUTHORITY, DOCUMENT.to_owned(), &record)])
        .await
        .map(drop)
}

/// Returns whether the conditions of the operations have held.
async fn write(consul: &Consul, mut operations: Vec<Operation>) -> Result<bool, Refusal> {
    consul.start_mesh("the certificate authority").await?;
    // No proxy has run before the first authority, so no application relies on TCP.
    let store = consul.store();
    if store.read(HttpMode::of).await? == HttpMode::Unused {
        // Below that level, the mesh would carry the protocols that it has accepted as TCP.
        store.require_http_mesh_level("the certificate authority").await?;
        operations.push(HttpMode::Enabled.operation(Verb::Ensure));
    }
    Ok(consul.store().write(operations).await?.is_ok())
}

/// Stores what `plan` derives from the document and the time, unless that is `None` or the same.
/// Returns the result of the plan.
pub(crate) async fn update<P>(
    consul: &Consul,
    handover: Handover,
    plan: P,
) -> Result<Option<Record>, Refusal>
where
    P: Fn(Option<&Stored<Document>>, Seconds) -> Result<Option<Record>, Refusal>,
{
    for _ in 0..ATTEMPTS_MAX {
        let (stored, known) = consul.store().read(find_with_former_keys).await?;
        let Some(new) = plan(stored.as_ref(), now().as_second())? else { return Ok(None) };
        let old = stored.as_ref().and_then(|old| Record::decode(old).ok());
        let mut former = known.clone();
        former.note(old.as_ref().map(|old| &old.authority), Some(&new.authority), handover);
        let verb = Verb::SetAt(stored.map_or(0, |old| old.modify_index));
        let mut operations = vec![document(verb, AUTHORITY, DOCUMENT.to_owned(), &new)];
        if former != known {
            operations.push(document(Verb::Set, AUTHORITY, FORMER_KEYS.to_owned(), &former));
        } else if old.as_ref() == Some(&new) {
            return Ok(Some(new));
        }
        if write(consul, operations).await? {
            let roots = new.authority.roots().map_err(Refusal::failed)?;
            let (active_root, trusted_roots) = (roots.active_root_id, roots.roots.len());
            tracing::info!(active_root, trusted_roots, "changed the certificate authority");
            return Ok(Some(new));
        }
    }
    Err(BackendError::Overload.into())
}

/// Prunes and renews the roots, if that is due. `None` without an authority.
async fn maintain(consul: &Consul) -> Result<Option<Record>, Refusal> {
    update(consul, Handover::CrossSigned, |stored, now| {
        let Some(stored) = stored else { return Ok(None) };
        Record::decode(stored)?.changed(|authority| authority.maintained(now)).map(Some)
    })
    .await
}

/// Never ends. Runs on each server, because the leader may serve only etcd's API.
pub(crate) async fn keep_up(consul: &Consul) {
    loop {
        sleep(UPKEEP_INTERVAL).await;
        if consul.is_led()
            && let Err(error) = maintain(consul).await
        {
            tracing::warn!(%error, "cannot check the roots of the mesh for expiry; retrying");
        }
    }
}

/// On a member: signs the key of a service, if the token may write that service.
pub(crate) async fn sign(consul: &Consul, request: SigningRequest) -> Result<Signed, Refusal> {
    consul.settings().connect.require_enabled()?;
    let rights = access::resolve(consul, &request.token, None, Consistency::Linearizable).await?;
    rights.require(Resource::Service, &request.service, Level::Write)?;
    let SigningRequest { service, public_key, for_ingress, .. } = request;
    let hosts = if for_ingress { hosts_of_ingress(consul, &service).await? } else { Vec::new() };
    issue(consul, Order { name: service, bearer: |name| Bearer::Service(name), hosts, public_key })
        .await
}

/// Only an operator can write the entry, so a gateway's token cannot choose these names.
async fn hosts_of_ingress(consul: &Consul, gateway: &str) -> Result<Vec<String>, Refusal> {
    let name = gateway.to_owned();
    let read =
        move |registry: &Registry| stored::find(registry, Kind::IngressGateway, &name).cloned();
    let entry =
        consul.store().read(read).await?.map(|found| Entry::of(Kind::IngressGateway, &found));
    Ok(match entry.filter(|entry| entry.name() == gateway) {
        Some(Entry::Ingress(entry)) => {
            entry.certified_names(&consul.settings().zones()).into_iter().collect()
        }
        _ => Vec::new(),
    })
}

/// On a server of `consul agent`: signs the key of an agent, if the token may write its node.
pub(crate) async fn sign_agent(
    consul: &Consul,
    request: AgentSigningRequest,
    source: IpAddr,
) -> Result<Signed, Refusal> {
    let AgentSigningRequest { node, public_key, hosts, token } = request;
    let security = &consul.links().security;
    consul.settings().connect.require_enabled()?;
    if !security.admits_tokens {
        return Err(Refusal::forbidden("The servers need auto_encrypt { allow_tls = true }"));
    }
    let rights = access::resolve(consul, &token, None, Consistency::Linearizable).await?;
    rights.require(Resource::Node, &node, Level::Write)?;
    check_count("names in auto_encrypt", hosts.len(), AGENT_HOSTS_MAX)?;
    let read = |registry: &Registry| stored::all(registry, Kind::IngressGateway);
    let gateways = consul.store().read(read).await?;
    let (zones, server_name) = (consul.settings().zones(), security.server_name.clone());
    let (own, wanted) = (node.clone(), hosts.clone());
    let checking = consul.workers.run(Steps::Long, move |_| {
        let names = AgentNames::new(&own, source, &rights, &server_name, &zones, &gateways);
        wanted.iter().try_for_each(|host| names.check(host))
    });
    checking.await?;
    // An upgrade of the agents must not end the way back for the servers.
    let store = consul.store();
    if !store.has_http_mesh_level().await? && store.read(find).await?.is_none() {
        return Err(Refusal::failed(
            "The mesh has no certificate authority yet: run `consul connect ca rotate`",
        ));
    }
    issue(consul, Order { name: node, bearer: |name| Bearer::Agent(name), hosts, public_key }).await
}

/// A certificate to which its client has the right.
struct Order {
    name: String,
    bearer: fn(&str) -> Bearer<'_>,
    hosts: Vec<String>,
    public_key: Base64,
}

async fn issue(consul: &Consul, order: Order) -> Result<Signed, Refusal> {
    // The first leaf creates the authority and raises the format level. Bad input must do neither.
    Authority::check_request(&order.name, &order.public_key.0).map_err(Refusal::bad)?;
    // The time comes before the read, so that no leaf outlives the trust in its root.
    let (time, settings) = (now().as_second(), consul.settings());
    let Record { authority, .. } = signer(consul, time).await?;
    let is_slow = matches!(authority.key_kind(), Ok(KeyKind::Rsa(_)));
    let signed = consul.workers.run(if is_slow { Steps::Long } else { Steps::Short }, move |_| {
        let Order { name, bearer, hosts, public_key } = &order;
        authority
            .sign(&settings.datacenter, bearer(name), hosts, &public_key.0, time)
            .map_err(Refusal::bad)
    });
    signed.await
}

/// The current authority. Writes only if it could not sign otherwise, so a full database signs too.
async fn signer(consul: &Consul, now: Seconds) -> Result<Record, Refusal> {
    match consul.store().read(find).await?.map(|stored| Record::decode(&stored)).transpose()? {
        Some(record) if record.authority.outlives_leaf(now) => return Ok(record),
        // After a long outage, or the restore of an old snapshot.
        Some(_) => {}
        None => create(consul).await?,
    }
    let removed = || Refusal::failed("A restore has removed the certificate authority: try again");
    maintain(consul).await?.ok_or_else(removed)
}
