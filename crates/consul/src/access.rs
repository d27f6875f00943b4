//! Finds the rights of a client from its token, or from its user of etcd's API.

use axum::http::{HeaderMap, StatusCode, header};
use quorate_consul_catalog::acl::policies::{Granted, Grants, Link, Sources};
use quorate_consul_catalog::acl::tokens::{Token, has_passed, is_bootstrapped};
use quorate_consul_catalog::acl::{ANONYMOUS_SECRET, MANAGEMENT, Rights, not_found};
use quorate_consul_catalog::formats::{json, sha256};
use quorate_consul_catalog::queries::Query;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::Steps;
use quorate_store_service::{CertificateName, Consistency};

use crate::consul::{Consul, TokenKind};
use crate::messages::{Entitlement, Message};
use crate::remote::client::Client;

/// Larger policies are parsed on another thread.
const BRIEF_POLICY_BYTES_MAX: usize = 32 << 10;

/// The stored sources of a token's rights.
#[derive(Default)]
struct Found {
    sources: Sources,
    allows_by_default: bool,
    /// As [`Token::expires`].
    expires: String,
}

/// On a member: the rights of a token. An empty one is anonymous.
pub(crate) async fn resolve(
    consul: &Consul,
    secret: &str,
    user: Option<CertificateName>,
    consistency: Consistency,
) -> Result<Rights, Refusal> {
    let Some(Found { sources, allows_by_default, .. }) =
        find(consul, secret, user, consistency).await?
    else {
        return Ok(Rights::unenforced());
    };
    let (bytes, settings) = (sources.bytes()?, consul.settings());
    let parse = move || Rights::new(sources.granted(&settings.datacenter), allows_by_default);
    if bytes <= BRIEF_POLICY_BYTES_MAX {
        return Ok(parse());
    }
    consul.workers.run(Steps::Long, move |_| Ok(parse())).await
}

/// The rights with which a prepared query runs for a caller.
pub(crate) async fn of_query(
    consul: &Consul,
    query: &Query,
    callers: Rights,
    consistency: Consistency,
) -> Result<Rights, Refusal> {
    if query.token.is_empty() {
        Ok(callers)
    } else {
        resolve(consul, &query.token, None, consistency).await
    }
}

/// As [`resolve`], for an agent.
pub(crate) async fn entitlement(
    consul: &Consul,
    secret: &str,
    consistency: Consistency,
) -> Result<Entitlement, Refusal> {
    let Some(Found { sources, allows_by_default, expires }) =
        find(consul, secret, None, consistency).await?
    else {
        return Ok(Entitlement::Unenforced);
    };
    sources.bytes()?;
    Ok(Entitlement::Granted {
        granted: sources.granted(&consul.settings().datacenter),
        allows_by_default,
        expires,
    })
}

/// The rights of the agent's recovery token, if this is that token.
pub(crate) fn of_recovery(consul: &Consul, secret: &str) -> Option<Rights> {
    let recovery = consul.token(TokenKind::Recovery);
    let is_given = !recovery.is_empty() && sha256(recovery.as_bytes()) == sha256(secret.as_bytes());
    (is_given && consul.settings().acl.enabled)
        .then(|| Rights::new(Granted::for_recovery(consul.node_name()), false))
}

/// On an agent without a member: asks a server. While none answers, `acl.down_policy` decides.
pub(crate) async fn ask_server(
    consul: &Consul,
    client: &Client,
    secret: &str,
) -> Result<Rights, Refusal> {
    let (settings, key) = (consul.settings(), sha256(secret.as_bytes()));
    if !settings.acl.enabled {
        return Ok(Rights::unenforced());
    }
    let entitlement = match client.ask::<Entitlement>(&Message::Rights(secret.to_owned())).await {
        Ok(entitlement) => {
            client.entitlements.insert(key, entitlement.clone(), json::encoded_bytes(&entitlement));
            entitlement
        }
        Err(error) if error.status == StatusCode::FORBIDDEN => {
            client.entitlements.remove(&key);
            return Err(error);
        }
        Err(error) => match &*settings.acl.down_policy {
            "allow" => Entitlement::Unenforced,
            "deny" => return Err(error),
            _ => unless_expired(client.entitlements.get(&key).ok_or(error)?)?,
        },
    };
    Ok(rights_of(entitlement))
}

/// The rights that a server last sent for a token, unless `acl.down_policy` ignores them.
pub(crate) fn remembered(consul: &Consul, client: &Client, secret: &str) -> Option<Rights> {
    if ["allow", "deny"].contains(&&*consul.settings().acl.down_policy) {
        return None;
    }
    unless_expired(client.entitlements.get(&sha256(secret.as_bytes()))?).ok().map(rights_of)
}

/// An outage must not lengthen the life of a token.
fn unless_expired(entitlement: Entitlement) -> Result<Entitlement, Refusal> {
    match &entitlement {
        Entitlement::Granted { expires, .. } if has_passed(expires) => Err(not_found()),
        _ => Ok(entitlement),
    }
}

fn rights_of(entitlement: Entitlement) -> Rights {
    match entitlement {
        Entitlement::Unenforced => Rights::unenforced(),
        Entitlement::Granted { granted, allows_by_default, .. } => {
            Rights::new(granted, allows_by_default)
        }
    }
}

/// `None` while no rights are enforced. A user, named by a certificate, comes before the token.
async fn find(
    consul: &Consul,
    secret: &str,
    user: Option<CertificateName>,
    consistency: Consistency,
) -> Result<Option<Found>, Refusal> {
    // While etcd's API requires users, this one must not be a way around them.
    let (has_users, settings) =
        (consul.store().backend.auth().await?.is_enabled(), consul.settings());
    if !has_users && !settings.acl.enabled {
        return Ok(None);
    }
    let allows_by_default = !has_users && settings.acl.default_policy != "deny";
    let secret = if secret.is_empty() { ANONYMOUS_SECRET } else { secret };
    let read = |grants: Option<Grants>| {
        let (secret, datacenter) = (secret.to_owned(), settings.datacenter.clone());
        consul.store().backend.read_registry(consistency, move |registry| {
            let (grants, expires) = match grants {
                Some(grants) => (grants, String::new()),
                None => Token::with_secret(registry, &secret).map(|it| (it.grants, it.expires))?,
            };
            Some(Found {
                sources: grants.resolve(registry, &datacenter),
                allows_by_default,
                expires,
            })
        })
    };
    let mut granted = match user.filter(|CertificateName(name)| has_users && !name.is_empty()) {
        Some(name) => read(grants_of_user(consul, &HeaderMap::new(), Some(name)).await).await?,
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
    let anonymous = || Found { allows_by_default, ..Found::default() };
    let granted = granted.or_else(|| (secret == ANONYMOUS_SECRET).then(anonymous));
    if granted.is_none()
        && !has_users
        && !consul.store().backend.read_registry(Consistency::Stale, is_bootstrapped).await?
    {
        return Err(Refusal::forbidden(format!(
            "ACL system must be bootstrapped before making any requests that require authorization: {}",
            not_found()
        )));
    }
    granted.ok_or_else(not_found).map(Some)
}

/// A user has the policies and roles that are named like its roles in etcd's API.
async fn grants_of_user(
    consul: &Consul,
    headers: &HeaderMap,
    certificate: Option<CertificateName>,
) -> Option<Grants> {
    let user = consul.store().backend.user(headers, certificate).await.ok()??;
    let named = Vec::from_iter(
        user.roles().iter().map(|name| Link { id: String::new(), name: name.clone() }),
    );
    let management =
        user.is_root().then(|| Link { id: MANAGEMENT.to_owned(), name: String::new() });
    let policies = management.into_iter().chain(named.clone()).collect();
    Some(Grants::linking(policies, named))
}

#[test]
fn remembered_rights_end_with_their_token() {
    for (field, is_valid) in [
        ("", true),
        (r#","expires":"2999-01-01T00:00:00Z""#, true),
        (r#","expires":"2001-01-01T00:00:00Z""#, false),
    ] {
        let granted = r#""granted":{"texts":[],"rules":[]},"allows_by_default":false"#;
        let text = format!(r#"{{"Granted":{{{granted}{field}}}}}"#);
        let entitlement = serde_json::from_str(&text).unwrap();
        assert_eq!(unless_expired(entitlement).is_ok(), is_valid, "{text}");
    }
}
