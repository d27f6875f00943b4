//! Finds the rights of a client from its token, or from its user of etcd's API.

use std::sync::PoisonError;

use axum::http::{HeaderMap, header};
use quorate_service::{CertificateName, Consistency};

use crate::acl::policies::{Grants, Link};
use crate::acl::tokens::Token;
use crate::acl::{ANONYMOUS_SECRET, MANAGEMENT, Rights, not_found};
use crate::consul::Consul;
use crate::refusal::Refusal;
use crate::work::Steps;

/// Larger policies are parsed on another thread.
const BRIEF_POLICY_BYTES_MAX: usize = 32 << 10;

/// The rights of a token, or else of a certificate, or else of the agent's default token.
pub(crate) async fn resolve(
    consul: &Consul,
    secret: &str,
    certificate: Option<CertificateName>,
    consistency: Consistency,
) -> Result<Rights, Refusal> {
    // While etcd's API requires users, this one must not be a way around them.
    let has_users = consul.store.backend.auth().await?.is_enabled();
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
        consul.store.backend.read_registry(consistency, move |registry| {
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
    let user = consul.store.backend.user(headers, certificate).await.ok()??;
    let named = Vec::from_iter(
        user.roles().iter().map(|name| Link { id: String::new(), name: name.clone() }),
    );
    let management =
        user.is_root().then(|| Link { id: MANAGEMENT.to_owned(), name: String::new() });
    let policies = management.into_iter().chain(named.clone()).collect();
    Some(Grants { policies, roles: named, ..Grants::default() })
}
