//! Access control: finds the rights of a request from its token, or from its user of etcd's API.
//!
//! Tokens, policies and roles are documents in one collection, so a change can depend on all of them.

mod directory;
pub(crate) mod policies;
mod rights;
mod rules;
#[cfg(test)]
mod tests;
pub(crate) mod tokens;

use std::sync::PoisonError;

use axum::http::{HeaderMap, StatusCode, header};
use quorate_registry::{Document, Indexed, Registry, Row, Stored};
use quorate_service::{CertificateName, Consistency};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use policies::{Grants, Link};
pub(crate) use rights::Rights;
#[cfg(test)]
pub(crate) use rules::parse_rules;
pub(crate) use rules::{Level, Resource};
use tokens::Token;

use crate::consul::Consul;
use crate::formats::{Base64, json, sha256};
use crate::http::{Call, Refusal};
use crate::work::Steps;

const COLLECTION: &str = "acl";
/// The ID of the policy that allows everything.
const MANAGEMENT: &str = "00000000-0000-0000-0000-000000000001";
const ANONYMOUS_SECRET: &str = "anonymous";
/// Larger policies are parsed on another thread.
const BRIEF_POLICY_BYTES_MAX: usize = 32 << 10;

/// The token that a request presents; empty for none.
fn secret_of(call: &Call) -> &str {
    let header = |name| call.headers.get(name).and_then(|value| value.to_str().ok());
    let bearer = header("authorization").and_then(|value| value.split_once(' '));
    let bearer =
        bearer.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer")).map(|(_, token)| token);
    let mut given =
        [Some(call.value("token")), header("x-consul-token"), bearer].into_iter().flatten();
    given.find(|token| !token.is_empty()).unwrap_or_default().trim()
}

pub(crate) async fn rights_of(call: &Call) -> Result<Rights, Refusal> {
    // The agent's own paths work without a leader, with the tokens that the member knows.
    let is_stale = call.is_stale() || (call.is_local && !call.consul.knows_leader());
    resolve(
        &call.consul,
        secret_of(call),
        call.certificate.clone(),
        Consistency::stale_if(is_stale),
    )
    .await
}

/// The rights of a token, or else of a certificate, or else of the agent's default token.
pub(crate) async fn resolve(
    consul: &Consul,
    secret: &str,
    certificate: Option<CertificateName>,
    consistency: Consistency,
) -> Result<Rights, Refusal> {
    // While etcd's API requires users, this one must not be a way around them.
    let has_users = consul.backend.auth().await?.is_enabled();
    if !has_users && !consul.settings.acl.enabled {
        return Ok(Rights::unenforced());
    }
    let allows_by_default = !has_users && consul.settings.acl.default_policy != "deny";
    let default = consul.default_token.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let certificate = certificate
        .filter(|CertificateName(name)| has_users && secret.is_empty() && !name.is_empty());
    let secret = [secret, &default, ANONYMOUS_SECRET]
        .into_iter()
        .find(|it| !it.is_empty())
        .unwrap_or_default();
    let datacenter = consul.settings.datacenter.clone();
    let read = |grants: Option<Grants>| {
        let (secret, datacenter) = (secret.to_owned(), datacenter.clone());
        consul.backend.read_registry(consistency, move |registry| {
            let grants = grants.or_else(|| Some(Token::with_secret(registry, &secret)?.grants))?;
            Some(grants.resolve(registry, &datacenter))
        })
    };
    let mut granted = match &certificate {
        Some(name) => {
            read(grants_of_user(consul, &HeaderMap::new(), Some(name.clone())).await).await?
        }
        None => read(None).await?,
    };
    if granted.is_none()
        && has_users
        && secret != ANONYMOUS_SECRET
        && let Ok(token) = secret.try_into()
    {
        let headers = HeaderMap::from_iter([(header::AUTHORIZATION, token)]);
        granted = read(grants_of_user(consul, &headers, None).await).await?;
    }
    // The anonymous token exists only after the first start with ACLs.
    let granted = granted.or_else(|| (secret == ANONYMOUS_SECRET).then(Default::default));
    let sources = granted.ok_or_else(not_found)?;
    if sources.bytes()? <= BRIEF_POLICY_BYTES_MAX {
        return Ok(Rights::new(sources.granted(&datacenter), allows_by_default));
    }
    let parse = move |_: &_| Ok(Rights::new(sources.granted(&datacenter), allows_by_default));
    consul.workers.run(Steps::Long, parse).await
}

/// A user has the policies and roles that are named like its roles in etcd's API.
async fn grants_of_user(
    consul: &Consul,
    headers: &HeaderMap,
    certificate: Option<CertificateName>,
) -> Option<Grants> {
    let user = consul.backend.user(headers, certificate).await.ok()??;
    let named = Vec::from_iter(
        user.roles().iter().map(|name| Link { id: String::new(), name: name.clone() }),
    );
    let management =
        user.is_root().then(|| Link { id: MANAGEMENT.to_owned(), name: String::new() });
    let policies = management.into_iter().chain(named.clone()).collect();
    Some(Grants { policies, roles: named, ..Grants::default() })
}

fn not_found() -> Refusal {
    Refusal::forbidden("ACL not found")
}

fn require_enabled(call: &Call) -> Result<(), Refusal> {
    if call.rights.is_enforced() {
        Ok(())
    } else {
        Err(Refusal::new(StatusCode::UNAUTHORIZED, "ACL support disabled"))
    }
}

/// Checks the right to read or manage ACLs.
fn require(call: &Call, level: Level) -> Result<(), Refusal> {
    require_enabled(call)?;
    call.rights.require(Resource::Acl, "", level)
}

/// The ID of a document. UUIDs ignore letter case.
fn document_id(kind: &str, id: &str) -> String {
    format!("{kind}/{}", id.to_ascii_lowercase())
}

fn load<T: DeserializeOwned + Default>(registry: &Registry, kind: &str, id: &str) -> Option<T> {
    registry.document(COLLECTION, &document_id(kind, id)).map(|it| json::stored(&it.body))
}

/// Adds the fields that every stored object has in an answer.
fn stamped(mut value: Value, document: &Indexed<Document>) -> Value {
    value["Hash"] = json!(Base64(sha256(document.body.as_bytes())));
    value["CreateIndex"] = document.create_index.into();
    value["ModifyIndex"] = document.modify_index.into();
    value
}

/// The document that an update has written.
fn written(row: Option<Row>) -> Stored<Document> {
    let Some(Row::Document(document)) = row else { unreachable!("the plan ends with a write") };
    document
}
