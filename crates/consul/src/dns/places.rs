//! Finds in the catalog what a name stands for. Runs on a server, also for the DNS of its agents.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use quorate_consul_catalog::acl::{Resource, Rights};
use quorate_consul_catalog::definitions::{NODE_CHECK, ServiceDetails};
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::queries::{self, Selector};
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Work};
use quorate_registry::{Health, Node, Placement, Registry};
use quorate_store_service::Consistency;
use tokio::time::{Instant, timeout};

use super::names::{self, Subject};
use crate::access;
use crate::consul::{Consul, TokenKind};
use crate::endpoints::catalog::rendered::{InstanceListKey, Reach};
use crate::messages::{Freshness, Inquiry, Message, Place, Places, Question};
use crate::remote::client::{Client, Received};
use crate::settings::Settings;

/// How long a server waits for a leader before it answers from its own data.
const LEADER_PATIENCE: Duration = Duration::from_millis(400);
/// How long an agent waits for its server before it repeats an earlier answer.
const SERVER_PATIENCE: Duration = Duration::from_millis(700);
/// No resolver waits longer.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(10);
/// DNS cannot express a longer host name.
const HOST_BYTES_MAX: usize = 254;

/// Answers a question with this agent's token and settings.
pub(super) async fn look_up(
    consul: &Arc<Consul>,
    question: Question,
) -> Result<Arc<Places>, Refusal> {
    let settings = consul.settings();
    let freshness = match settings.dns_config.allow_stale {
        Some(true) => Freshness::Local,
        None if consul.links.is_some() => Freshness::CurrentIfLed,
        Some(false) | None => Freshness::Current,
    };
    let inquiry = Inquiry {
        question,
        token: consul.token(TokenKind::Dns),
        freshness,
        only_passing: settings.dns_config.only_passing,
    };
    let age_max = settings.dns_config.max_stale.map_or(Duration::MAX, |it| it.0);
    match consul.client() {
        Some(client) => Box::pin(ask_server(client, inquiry, age_max)).await,
        None => within_age(find(consul, &inquiry).await?, age_max),
    }
}

fn within_age(places: Places, age_max: Duration) -> Result<Arc<Places>, Refusal> {
    match Duration::from_millis(places.age_ms) <= age_max {
        true => Ok(Arc::new(places)),
        false => Err(Refusal::failed("No cluster leader")),
    }
}

async fn ask_server(
    client: &Client,
    inquiry: Inquiry,
    age_max: Duration,
) -> Result<Arc<Places>, Refusal> {
    let is_usable = |Received { places, at }: &Received| {
        inquiry.freshness != Freshness::Current
            && Duration::from_millis(places.age_ms) + at.elapsed() <= age_max
    };
    let earlier = client.places.get(&inquiry).filter(is_usable);
    let patience = if earlier.is_some() { SERVER_PATIENCE } else { ANSWER_WAIT_MAX };
    let answer = timeout(patience, client.ask::<Places>(&Message::LookUp(inquiry.clone()))).await;
    match answer
        .unwrap_or_else(|_| Err(Refusal::failed("no server answered in time")))
        .and_then(|places| within_age(places, age_max))
    {
        Err(error) if error.status != StatusCode::FORBIDDEN => {
            earlier.filter(is_usable).map(|it| it.places).ok_or(error)
        }
        Ok(places) if !places.all.is_empty() => {
            let bytes = json::encoded_bytes(&*places) + places.all.len() * size_of::<Place>();
            let received = Received { places: Arc::clone(&places), at: Instant::now() };
            client.places.insert(inquiry, received, bytes);
            Ok(places)
        }
        nothing => {
            client.places.remove(&inquiry);
            nothing
        }
    }
}

/// The consistency with which to read after this call.
async fn settle(consul: &Consul, freshness: Freshness) -> Result<Consistency, Refusal> {
    if freshness != Freshness::CurrentIfLed {
        return Ok(Consistency::stale_if(freshness == Freshness::Local));
    }
    let store = consul.store();
    if store.knows_leader()
        && matches!(timeout(LEADER_PATIENCE, store.read(|_| ())).await, Ok(Ok(())))
    {
        return Ok(Consistency::Stale);
    }
    // A server that is still catching up would deny names that exist.
    let name = consul.node_name().to_owned();
    let has_data = store
        .backend
        .read_registry(Consistency::Stale, move |it| it.check(&name, NODE_CHECK).is_some());
    if has_data.await? { Ok(Consistency::Stale) } else { Err(Refusal::failed("No cluster leader")) }
}

pub(crate) async fn find(consul: &Arc<Consul>, inquiry: &Inquiry) -> Result<Places, Refusal> {
    let consistency = settle(consul, inquiry.freshness).await?;
    let age = match inquiry.freshness {
        Freshness::Current => Duration::ZERO,
        Freshness::CurrentIfLed | Freshness::Local => {
            consul.server().data_age().unwrap_or_default()
        }
    };
    let places = read(consul, inquiry, consistency).await?;
    Ok(Places { age_ms: age.as_millis().try_into().unwrap_or(u64::MAX), ..places })
}

async fn read(
    consul: &Arc<Consul>,
    inquiry: &Inquiry,
    consistency: Consistency,
) -> Result<Places, Refusal> {
    let (backend, rights) = (
        &consul.store().backend,
        access::resolve(consul, &inquiry.token, None, consistency).await?,
    );
    let (mut selector, ttl, rights) = match inquiry.question.clone() {
        Question::Service { name, tag } => (Selector::of_service(name, tag), None, rights),
        Question::Proxies(name) | Question::Ingress(name) => {
            (Selector::of_proxies(name), None, rights)
        }
        Question::Query(name) => {
            let found =
                backend.read_registry(consistency, move |it| queries::find(it, &name)).await?;
            let Some(found) = found else { return Ok(Places::default()) };
            let query = found.expand(&consul.workers).await?;
            let rights = access::of_query(consul, &query, rights, consistency).await?;
            (query.service, query.dns.ttl(), rights)
        }
        Question::Node(name) => {
            let node =
                backend.read_registry(consistency, move |it| it.node(&name).cloned()).await?;
            let node = node.filter(|node| rights.reads(Resource::Node, &node.name));
            return Ok(Places {
                all: node.iter().map(|it| of_node(it)).collect(),
                ..Places::default()
            });
        }
        Question::Reverse(ip) => return with_address(consul, ip, rights, consistency).await,
    };
    selector.only_passing |= inquiry.only_passing;
    let listing = match inquiry.question {
        Question::Ingress(_) => InstanceListKey::new(&selector.service, Reach::Ingress),
        _ => InstanceListKey::of_selector(&selector),
    };
    let shared = Arc::clone(consul);
    let current = move |it: &Registry| shared.server().renderings.current(it, listing);
    let (rendering, _) = backend.read_registry(consistency, current).await?;
    let settings = consul.settings();
    let job = move |work: &Work| {
        let instances = work.over(rendering.instances.iter().zip(&rendering.weights));
        let usable = instances.filter(|(it, _)| selector.accepts(it, &rights));
        Ok(Places {
            all: usable
                .map(|(it, weight)| {
                    of_instance(it, *weight.get_or_init(|| weight_of(it)), &settings)
                })
                .collect(),
            service: selector.service.clone(),
            ttl,
            ..Places::default()
        })
    };
    consul.workers.run(Steps::Short, job).await
}

/// Empty if DNS cannot express it.
fn host(name: &str) -> String {
    if name.len() <= HOST_BYTES_MAX { name.to_owned() } else { String::new() }
}

fn of_node(node: &Node) -> Place {
    Place {
        node: Some(node.name.clone()),
        address: host(&node.address),
        labels: node.meta.clone(),
        ..Place::default()
    }
}

/// Whether the address of an instance is the name of its own service, and so leads nowhere.
fn names_itself(instance: &Placement, settings: &Settings) -> bool {
    let address = instance.address();
    address.len() <= HOST_BYTES_MAX
        && address.parse::<IpAddr>().is_err()
        && matches!(
            names::parse_host(address, settings).0,
            Subject::Listed(Question::Service { name, .. })
                if name.eq_ignore_ascii_case(&instance.service.name)
        )
}

fn weight_of(instance: &Placement) -> u16 {
    let weights = json::stored::<ServiceDetails>(&instance.service.details).weights;
    if instance.health() == Health::Passing { weights.passing } else { weights.warning }
}

fn of_instance(instance: &Placement, weight: u16, settings: &Settings) -> Place {
    let Placement { node, service, .. } = instance;
    let address = if names_itself(instance, settings) { &node.address } else { instance.address() };
    Place {
        node: Some(host(&node.name)).filter(|name| !name.is_empty() && address == node.address),
        address: host(address),
        port: service.port,
        weight,
        ..Place::default()
    }
}

async fn with_address(
    consul: &Consul,
    ip: IpAddr,
    rights: Rights,
    consistency: Consistency,
) -> Result<Places, Refusal> {
    let all = |it: &Registry| (it.nodes(), it.services(None));
    let (nodes, services) = consul.store().backend.read_registry(consistency, all).await?;
    let job = move |work: &Work| {
        let has_ip = |address: &str| address.parse() == Ok(ip);
        let reads_node = |name: &str| rights.reads(Resource::Node, name);
        if let Some(node) = work.over(&nodes).find(|it| has_ip(&it.address) && reads_node(&it.name))
        {
            return Ok(Places { all: vec![of_node(node)], ..Places::default() });
        }
        let service = work
            .over(&services)
            .find(|it| has_ip(&it.address) && rights.reads_service(it) && reads_node(&it.node));
        Ok(service
            .map(|it| Places {
                all: vec![Place::default()],
                service: it.name.clone(),
                ..Places::default()
            })
            .unwrap_or_default())
    };
    consul.workers.run(Steps::Short, job).await
}
