//! Tokens: their endpoints, the first ones of a cluster, and logins of etcd's users.

use std::sync::PoisonError;

use quorate_registry::{Document, Indexed, Operation, Registry, Scope, Verb};
use quorate_service::Consistency;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::directory::{Directory, Excerpt};
use super::policies::{
    self, Grants, Link, Named as _, NodeIdentity, Policy, ServiceIdentity, check_holder, is_linked,
};
use super::rights::denied;
use super::{
    ANONYMOUS_SECRET, COLLECTION, Level, Resource, document_id, load, not_found, require,
    require_enabled, secret_of, stamped, written,
};
use crate::consul::{Consul, document};
use crate::formats::{GoDuration, hex, is_uuid, json, now, random_uuid, sha256, timestamp};
use crate::http::{Answer, Call, List, Refusal, Reply};
use crate::work::{Steps, Work};

const TOKEN: &str = "token";
/// Leads from the digest of a secret to the token's accessor.
const SECRET: &str = "secret";
/// Exists once the cluster has had a management token.
const BOOTSTRAP: &str = "bootstrap";
const ANONYMOUS_ACCESSOR: &str = "00000000-0000-0000-0000-000000000002";
/// Expired tokens that are removed at once.
const REMOVALS_MAX: usize = 1000;

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub(super) struct Token {
    accessor: String,
    secret: String,
    description: String,
    pub(super) grants: Grants,
    is_local: bool,
    /// RFC 3339.
    created: String,
    /// RFC 3339; empty for never.
    expires: String,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Body {
    accessor_id: String,
    secret_id: String,
    description: String,
    policies: Vec<Link>,
    roles: Vec<Link>,
    service_identities: Vec<ServiceIdentity>,
    node_identities: Vec<NodeIdentity>,
    templated_policies: Vec<Value>,
    local: bool,
    expiration_ttl: GoDuration,
    expiration_time: String,
}

impl Body {
    fn into_token(self) -> Result<Token, Refusal> {
        let Self {
            accessor_id: accessor,
            secret_id: secret,
            description,
            policies,
            roles,
            service_identities,
            node_identities,
            local,
            ..
        } = self;
        if !self.templated_policies.is_empty() {
            return Err(Refusal::unsupported("templated policies"));
        }
        let expires = match (&*self.expiration_time, self.expiration_ttl.is_zero()) {
            ("", true) => None,
            ("", false) => Some(now() + self.expiration_ttl.0),
            (text, true) => Some(OffsetDateTime::parse(text, &Rfc3339).map_err(|_| {
                Refusal::bad("ExpirationTime must be a time such as 2030-01-31T12:00:00Z")
            })?),
            (_, false) => {
                return Err(Refusal::bad("ExpirationTTL and ExpirationTime cannot both be set"));
            }
        };
        let grants = Grants { policies, roles, service_identities, node_identities };
        let (created, expires) = (timestamp(now()), expires.map(timestamp).unwrap_or_default());
        let token =
            Token { accessor, secret, description, grants, is_local: local, created, expires };
        check_holder(&token).map(|()| token)
    }
}

fn digest(secret: &str) -> String {
    hex(&sha256(secret.as_bytes()))
}

impl Token {
    fn management(secret: String, description: &str) -> Self {
        let grants = Grants { policies: vec![Policy::management().link()], ..Grants::default() };
        Self {
            accessor: random_uuid(),
            secret,
            description: description.to_owned(),
            grants,
            created: timestamp(now()),
            ..Self::default()
        }
    }

    fn has_expired(&self) -> bool {
        OffsetDateTime::parse(&self.expires, &Rfc3339).is_ok_and(|end| end <= now())
    }

    fn with_accessor(registry: &Registry, accessor: &str) -> Option<Self> {
        load(registry, TOKEN, accessor).filter(|token: &Self| !token.has_expired())
    }

    pub(super) fn with_secret(registry: &Registry, secret: &str) -> Option<Self> {
        Self::with_accessor(registry, &load::<String>(registry, SECRET, &digest(secret))?)
    }

    pub(super) fn operations(&self, verb: Verb) -> Vec<Operation> {
        vec![
            document(verb, COLLECTION, document_id(SECRET, &digest(&self.secret)), &self.accessor),
            document(verb, COLLECTION, document_id(TOKEN, &self.accessor), self),
        ]
    }

    /// The operations that add it as a new token.
    pub(super) fn add(mut self, registry: &Registry) -> Result<Vec<Operation>, Refusal> {
        for id in [&mut self.accessor, &mut self.secret] {
            if id.is_empty() {
                *id = random_uuid();
            }
            let is_used = load::<Self>(registry, TOKEN, id).is_some()
                || load::<String>(registry, SECRET, &digest(id)).is_some();
            if !is_uuid(id) || is_used {
                return Err(Refusal::failed(
                    "Invalid Token: AccessorID and SecretID must be UUIDs that are not in use",
                ));
            }
        }
        // Every reader of ACLs sees accessors.
        if self.accessor.eq_ignore_ascii_case(&self.secret) {
            return Err(Refusal::failed("Invalid Token: AccessorID and SecretID must differ"));
        }
        if self.has_expired() {
            return Err(Refusal::failed("ExpirationTime cannot be before CreateTime"));
        }
        self.grants.bind(registry)?;
        Ok(self.operations(Verb::Set))
    }
}

/// `None` if the token has expired.
fn render(
    directory: &impl Directory,
    document: &Indexed<Document>,
    shows_secret: bool,
) -> Option<Value> {
    let token = Some(json::stored::<Token>(&document.body)).filter(|token| !token.has_expired())?;
    let mut value = json!({
        "AccessorID": token.accessor,
        "SecretID": if shows_secret { &token.secret } else { "<hidden>" },
        "Description": token.description,
        "Local": token.is_local,
        "CreateTime": token.created,
    });
    if !token.expires.is_empty() {
        value["ExpirationTime"] = token.expires.into();
    }
    token.grants.add_to(&mut value, directory);
    Some(stamped(value, document))
}

/// The documents that every cluster with ACLs has, as far as they are missing.
fn builtins(registry: &Registry) -> Vec<Operation> {
    if Token::with_accessor(registry, ANONYMOUS_ACCESSOR).is_some() {
        return Vec::new();
    }
    let (accessor, secret) = (ANONYMOUS_ACCESSOR.to_owned(), ANONYMOUS_SECRET.to_owned());
    let anonymous = Token {
        accessor,
        secret,
        description: "Anonymous Token".to_owned(),
        created: timestamp(now()),
        ..Token::default()
    };
    [&policies::operations(Verb::Set, &Policy::management())[..], &anonymous.operations(Verb::Set)]
        .concat()
}

fn bootstrapped() -> Operation {
    document(Verb::Set, COLLECTION, document_id(BOOTSTRAP, ""), &true)
}

/// Creates the builtin documents, and the management token of the configuration. The builtin ones
/// exist also while ACLs are off, because etcd's API can turn them on.
pub(crate) async fn set_up(consul: &Consul) -> Result<(), Refusal> {
    let acl = &consul.settings.acl;
    let secret = Some(acl.tokens.initial_management.clone())
        .filter(|secret| acl.enabled && !secret.is_empty());
    let plan = move |registry: &Registry| {
        let mut operations = builtins(registry);
        if let Some(secret) = secret.filter(|secret| Token::with_secret(registry, secret).is_none())
        {
            operations.push(bootstrapped());
            operations.extend(
                Token::management(secret, "Initial Management Token").operations(Verb::Set),
            );
        }
        Ok(operations)
    };
    consul.update(COLLECTION, plan).await.map(drop)
}

pub(crate) async fn remove_expired(consul: &Consul) -> Result<(), Refusal> {
    let all = consul.read(|it| it.documents(COLLECTION, &document_id(TOKEN, ""))).await?;
    let find = move |work: &Work| {
        let tokens = work.over(&all).map(|it| (json::stored::<Token>(&it.body), it.modify_index));
        let expired = tokens.filter(|(token, _)| token.has_expired()).take(REMOVALS_MAX);
        let removals = expired.flat_map(|(Token { accessor, secret, .. }, index)| {
            // A client may have deleted the token, and used its IDs for a new one.
            [
                document(Verb::DeleteAt(index), COLLECTION, document_id(TOKEN, &accessor), &()),
                document(Verb::Delete, COLLECTION, document_id(SECRET, &digest(&secret)), &()),
            ]
        });
        Ok(Vec::from_iter(removals))
    };
    let removals = consul.workers.run(Steps::Short, find).await?;
    if !removals.is_empty() {
        // After a conflict, the next round starts over.
        consul.write(removals).await?.ok();
    }
    Ok(())
}

/// Runs a plan that ends with the write of a token, and returns the token.
async fn write<P>(call: &Call, plan: P) -> Result<Value, Refusal>
where
    P: FnOnce(&Registry) -> Result<Vec<Operation>, Refusal> + Clone + Send + 'static,
{
    let document = written(call.consul.update(COLLECTION, plan).await?);
    call.consul
        .backend
        .read_registry(Consistency::Stale, move |it| render(it, &document, true))
        .await?
        .ok_or_else(not_found)
}

pub(crate) async fn bootstrap(call: &Call) -> Answer {
    require_enabled(call)?;
    // With users, the cluster has an administrator already.
    if call.consul.backend.auth().await?.is_enabled() {
        require(call, Level::Write)?;
    }
    let plan = |registry: &Registry| {
        if let Some(done) = registry.document(COLLECTION, &document_id(BOOTSTRAP, "")) {
            return Err(Refusal::forbidden(format!(
                "{}: ACL bootstrap no longer allowed (reset index: {})",
                denied(),
                done.modify_index
            )));
        }
        let token = Token::management(random_uuid(), "Bootstrap Token (Global Management)");
        Ok([builtins(registry), vec![bootstrapped()], token.operations(Verb::Set)].concat())
    };
    let mut token = write(call, plan).await?;
    token["ID"] = token["SecretID"].clone();
    Ok(call.json(&token))
}

/// Exchanges `user:password` for a token of etcd's API, which this API accepts too.
pub(crate) async fn login(call: &Call) -> Answer {
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Login {
        auth_method: String,
        bearer_token: String,
    }
    require_enabled(call)?;
    let Login { auth_method, bearer_token } = call.decode().await?;
    if auth_method != "etcd" {
        return Err(Refusal::forbidden(format!(
            "{}: the only auth method is \"etcd\"",
            not_found()
        )));
    }
    let credentials = bearer_token.trim_end_matches(['\r', '\n']).split_once(':');
    let (user, password) =
        credentials.ok_or_else(|| Refusal::bad("BearerToken must have the form user:password"))?;
    let secret =
        call.consul.backend.authenticate(user, password).await.map_err(|error| match error {
            quorate_service::BackendError::Credentials(why) => {
                Refusal::forbidden(format!("{}: {why}", denied()))
            }
            error => error.into(),
        })?;
    Ok(call.json(&json!({ "SecretID": secret, "AuthMethod": auth_method, "Description": format!("etcd user {user}"), "Local": true })))
}

pub(crate) async fn replication(call: &Call) -> Answer {
    require_enabled(call)?;
    Ok(call.json(&json!({ "Enabled": false, "Running": false, "SourceDatacenter": "", "ReplicatedIndex": 0 })))
}

pub(crate) async fn list(call: &Call) -> Answer {
    require(call, Level::Read)?;
    let shows_secrets = require(call, Level::Write).is_ok();
    let read = |it: &Registry| (it.documents(COLLECTION, &document_id(TOKEN, "")), Excerpt::of(it));
    let ((all, directory), origin) =
        call.read(Scope::Collection(COLLECTION.to_owned()), read).await?;
    let reply = call.render(move |call, work| {
        let tokens = work.over(&all).filter_map(|token| render(&directory, token, shows_secrets));
        let linked = tokens.filter(|it| {
            is_linked(it, "Policies", call.value("policy"))
                && is_linked(it, "Roles", call.value("role"))
        });
        call.long_json(work, &List::of(linked))
    });
    Ok(reply.await?.read_at(origin))
}

async fn answer(
    call: &Call,
    shows_secret: bool,
    find: impl FnOnce(&Registry) -> Option<Token> + Send + 'static,
) -> Answer {
    let read = move |it: &Registry| {
        render(it, it.document(COLLECTION, &document_id(TOKEN, &find(it)?.accessor))?, shows_secret)
    };
    let (token, origin) = call.read(Scope::Collection(COLLECTION.to_owned()), read).await?;
    call.found(&token.ok_or_else(not_found)?, origin)
}

pub(crate) async fn own(call: &Call) -> Answer {
    require_enabled(call)?;
    let secret = secret_of(call).to_owned();
    answer(call, true, move |it| Token::with_secret(it, &secret)).await
}

pub(crate) async fn read(call: &Call) -> Answer {
    require(call, Level::Read)?;
    let accessor = call.required("token ID")?;
    answer(call, require(call, Level::Write).is_ok(), move |it| Token::with_accessor(it, &accessor))
        .await
}

pub(crate) async fn create(call: &Call) -> Answer {
    require(call, Level::Write)?;
    let token = call.decode::<Body>().await?.into_token()?;
    Ok(call.json(&write(call, move |it| token.add(it)).await?))
}

/// Changes a token, or with `/clone` after the ID copies it.
pub(crate) async fn update(call: &Call) -> Answer {
    require(call, Level::Write)?;
    let (path, mut new) = (call.required("token ID")?, call.decode::<Body>().await?.into_token()?);
    let plan = move |registry: &Registry| {
        let source = path.strip_suffix("/clone");
        let old = Token::with_accessor(registry, source.unwrap_or(&path)).ok_or_else(not_found)?;
        if source.is_some() {
            let description =
                if new.description.is_empty() { old.description.clone() } else { new.description };
            return Token {
                accessor: String::new(),
                secret: String::new(),
                description,
                created: new.created,
                ..old
            }
            .add(registry);
        }
        let keeps = |new: &str, old: &str| new.is_empty() || new.eq_ignore_ascii_case(old);
        if !keeps(&new.accessor, &old.accessor)
            || !keeps(&new.secret, &old.secret)
            || !keeps(&new.expires, &old.expires)
        {
            return Err(Refusal::failed(
                "Changing the AccessorID, SecretID or expiration of a token is not permitted",
            ));
        }
        new.grants.bind(registry)?;
        Ok(Token { description: new.description, grants: new.grants, ..old }.operations(Verb::Set))
    };
    Ok(call.json(&write(call, plan).await?))
}

pub(crate) async fn delete(call: &Call) -> Answer {
    require(call, Level::Write)?;
    let accessor = call.required("token ID")?;
    if accessor == ANONYMOUS_ACCESSOR {
        return Err(Refusal::failed("Delete operation not permitted on the anonymous token"));
    }
    let plan = move |it: &Registry| {
        Ok(load::<Token>(it, TOKEN, &accessor)
            .map(|old| old.operations(Verb::Delete))
            .unwrap_or_default())
    };
    call.consul.update(COLLECTION, plan).await?;
    Ok(call.json(&true))
}

/// Sets a token of the agent until it stops. Only the default token has an effect.
pub(crate) async fn set_for_agent(call: &Call) -> Answer {
    const WITHOUT_EFFECT: [&str; 8] = [
        "agent",
        "acl_agent_token",
        "agent_master",
        "acl_agent_master_token",
        "agent_recovery",
        "replication",
        "acl_replication_token",
        "config_file_service_registration",
    ];
    #[derive(Default, Deserialize)]
    #[serde(default, rename_all = "PascalCase")]
    struct Setting {
        token: String,
    }
    require_enabled(call)?;
    call.rights.require(Resource::Agent, call.consul.node_name(), Level::Write)?;
    let Setting { token } = call.decode().await?;
    match &*call.name {
        "default" | "acl_token" => {
            *call.consul.default_token.lock().unwrap_or_else(PoisonError::into_inner) = token;
        }
        name if WITHOUT_EFFECT.contains(&name) => {}
        name => return Err(Refusal::missing(format!("Token {name:?} is unknown"))),
    }
    Ok(Reply::empty())
}
