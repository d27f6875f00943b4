//! `/v1/connect/ca` and `/v1/agent/connect/ca`: the roots, the leaves, and the authority's options.

use std::collections::BTreeMap;

use quorate_consul_authority::{Handover, Roots, Seconds};
use quorate_consul_catalog::acl::{Level, Resource};
use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::refusal::Refusal;
use quorate_registry::{Document, Stored};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::authority::{self, Record};
use crate::exchange::{Answer, Blocking, Call, Origin, Reply};
use crate::settings::AuthorityOptions;

const INTERMEDIATE_LIFETIME_DEFAULT: GoDuration = GoDuration::seconds(365 * 24 * 3600);

/// Reads the authority. At its first use, creates it and starts over.
async fn read(call: &Call) -> Result<(Stored<Document>, Origin), Refusal> {
    call.settings.connect.require_enabled()?;
    if let (Some(stored), origin) = call.read(authority::scope(), authority::find).await? {
        return Ok((stored, origin));
    }
    // A read must not end the way back to the earlier release, whatever its token may do.
    if !call.store().has_http_mesh_level().await? {
        return Err(Refusal::failed(
            "The mesh has no certificate authority yet: request a leaf, or run `consul connect ca rotate`",
        ));
    }
    authority::create(&call.consul).await?;
    Err(Refusal::start_over())
}

fn require_operator(call: &Call) -> Result<(), Refusal> {
    call.rights.require(Resource::Operator, "", Level::Write)?;
    call.settings.connect.require_enabled()
}

fn render_roots(call: &Call, roots: &Roots) -> Reply {
    if !call.is_on("pem") {
        return call.json(roots);
    }
    Reply::new("application/pem-certificate-chain", roots.pem())
}

fn roots_of(stored: &Stored<Document>) -> Result<Roots, Refusal> {
    let mut roots = Record::decode(stored)?.authority.roots().map_err(Refusal::failed)?;
    for root in &mut roots.roots {
        (root.create_index, root.modify_index) = (stored.create_index, stored.modify_index);
    }
    Ok(roots)
}

pub(crate) async fn roots(call: &Call) -> Answer {
    let (stored, origin) = read(call).await?;
    Ok(render_roots(call, &roots_of(&stored)?).read_at(origin))
}

pub(crate) async fn roots_of_agent(call: &Call) -> Answer {
    let mut followed = call.consul.follow_roots().await?;
    Blocking::of(call)?.wait_for_feed(call, &mut followed, |known| known.index).await?;
    let known = followed.latest()?;
    let reply = render_roots(call, &*known.decode::<Roots>()?);
    Ok(reply.header("x-consul-index", known.index).aged(followed.outage()))
}

pub(crate) async fn leaf(call: &Call) -> Answer {
    let service = call.required("service name")?;
    call.rights.require(Resource::Service, &service, Level::Write)?;
    if !["", &call.settings.datacenter].contains(&call.value("dc")) {
        return Err(Refusal::failed("No path to datacenter"));
    }
    let mut followed = call.consul.follow_leaf(&service, &call.token()).await?;
    if Blocking::of(call)?.wait_for_feed(call, &mut followed, |leaf| leaf.modify_index).await? {
        // A token can be revoked while its query waits.
        call.current_rights().await?.require(Resource::Service, &service, Level::Write)?;
    }
    let leaf = followed.latest()?;
    let reply = call.json(&*leaf).header("cache-control", "no-store");
    Ok(reply.header("x-consul-index", leaf.modify_index).aged(followed.outage()))
}

/// Unlike Consul's, this has no `PrivateKey`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ShownOptions<'a> {
    #[serde(rename = "IntermediateCertTTL")]
    intermediate_cert_ttl: String,
    #[serde(rename = "LeafCertTTL")]
    leaf_cert_ttl: String,
    private_key_bits: usize,
    private_key_type: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    root_cert: Option<&'a str>,
    #[serde(rename = "RootCertTTL")]
    root_cert_ttl: String,
}

pub(crate) async fn configuration(call: &Call) -> Answer {
    #[derive(Serialize)]
    #[serde(rename_all = "PascalCase")]
    struct Shown<'a> {
        provider: &'static str,
        config: ShownOptions<'a>,
        state: Option<BTreeMap<String, String>>,
        force_without_cross_signing: bool,
        create_index: u64,
        modify_index: u64,
    }
    require_operator(call)?;
    let (stored, origin) = read(call).await?;
    let Record { authority, intermediate_lifetime, provider_state } = Record::decode(&stored)?;
    let key_kind = authority.key_kind().map_err(Refusal::failed)?;
    let text = |duration: GoDuration| duration.to_string().replace("h0m0s", "h");
    let seconds = |seconds: Seconds| text(GoDuration::seconds(seconds.unsigned_abs()));
    let intermediate = Some(intermediate_lifetime).filter(|given| !given.is_zero());
    let shown = Shown {
        provider: "consul",
        config: ShownOptions {
            intermediate_cert_ttl: text(intermediate.unwrap_or(INTERMEDIATE_LIFETIME_DEFAULT)),
            leaf_cert_ttl: seconds(authority.lifetimes().leaf),
            private_key_bits: key_kind.bits(),
            private_key_type: key_kind.name(),
            root_cert: authority.supplied_certificate(),
            root_cert_ttl: seconds(authority.lifetimes().root),
        },
        state: Some(provider_state).filter(|state| !state.is_empty()),
        force_without_cross_signing: false,
        create_index: stored.create_index,
        modify_index: stored.modify_index,
    };
    call.found(&shown, origin)
}

fn handover(call: &Call) -> Handover {
    if call.is_on("drop-old-roots") { Handover::DropOldRoots } else { Handover::CrossSigned }
}

pub(crate) async fn configure(call: &Call) -> Answer {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Body {
        provider: String,
        config: Value,
        force_without_cross_signing: bool,
    }
    require_operator(call)?;
    let (body, expected) = (call.decode::<Body>().await?, call.number("cas")?);
    if body.provider.is_empty() {
        return Err(Refusal::bad("Missing Provider: set it to \"consul\""));
    }
    let options = AuthorityOptions::read(&body.provider, body.config)?;
    let handover = match handover(call) {
        Handover::CrossSigned if body.force_without_cross_signing => Handover::WithoutCrossSigning,
        handover => handover,
    };
    let result = authority::update(&call.consul, handover, |stored, now| match stored {
        _ if expected.is_some_and(|index| index != stored.map_or(0, |old| old.modify_index)) => {
            Ok(None)
        }
        Some(stored) => reconfigure(Record::decode(stored)?, &options, handover, now).map(Some),
        None => {
            let mut options = options.clone();
            if options.cluster_id.is_empty() {
                options.cluster_id.clone_from(&call.settings.connect.authority.cluster_id);
            }
            Record::first(&options, now).map(Some)
        }
    });
    let is_applied = result.await?.is_some();
    Ok(if expected.is_some() { call.json(&is_applied) } else { Reply::empty() })
}

fn reconfigure(
    Record { authority, .. }: Record,
    options: &AuthorityOptions,
    handover: Handover,
    now: Seconds,
) -> Result<Record, Refusal> {
    if !authority.trust_domain().starts_with(&options.cluster_id.to_ascii_lowercase()) {
        return Err(Refusal::bad("cluster_id cannot change: it is part of every identity"));
    }
    let configured = authority.configured(&options.configuration()?, handover, now);
    Ok(Record::new(configured.map_err(Refusal::bad)?, options))
}

/// Consul has no such route: it rotates only for another key or kind of key.
/// Without an authority, the new root is the first.
pub(crate) async fn rotate(call: &Call) -> Answer {
    require_operator(call)?;
    let rotated = authority::update(&call.consul, handover(call), |stored, now| {
        let Some(stored) = stored else { return Ok(None) };
        let record = Record::decode(stored)?;
        record.changed(|authority| authority.rotated(handover(call), now)).map(Some)
    });
    if rotated.await?.is_none() {
        authority::create(&call.consul).await?;
    }
    Ok(render_roots(call, &roots_of(&read(call).await?.0)?))
}
