//! Tokens: how they are stored, the first ones of a cluster, and their expiry.

use jiff::Timestamp;
use quorate_registry::{Document, Indexed, Operation, Registry, Verb};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::directory::Directory;
use super::policies::{
    self, Grants, Link, Named as _, NodeIdentity, Policy, ServiceIdentity, check_holder,
};
use super::templates::TemplatedPolicy;
use super::{ANONYMOUS_SECRET, COLLECTION, denied, document_id, load, not_found, stamped};
use crate::formats::{GoDuration, hex, is_uuid, json, normalize_time, now, random_uuid, sha256};
use crate::refusal::Refusal;
use crate::store::{Store, document};
use crate::work::{Steps, Work, Workers};

pub const TOKEN: &str = "token";
/// Leads from the digest of a secret to the token's accessor.
const SECRET: &str = "secret";
/// Exists once the cluster has had a management token.
const BOOTSTRAP: &str = "bootstrap";
/// The ID of the token of requests that have none.
pub const ANONYMOUS_ACCESSOR: &str = "00000000-0000-0000-0000-000000000002";
/// Tokens that one command removes.
const REMOVALS_MAX: usize = 1000;

/// A token as it is stored.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Token {
    /// Its public ID.
    pub accessor: String,
    secret: String,
    description: String,
    pub grants: Grants,
    is_local: bool,
    /// RFC 3339.
    pub created: String,
    /// RFC 3339; empty for never.
    pub expires: String,
    /// The method whose login has created it; otherwise empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub auth_method: String,
}

/// The properties of a login's token, apart from its rights.
pub struct LoginTerms {
    pub auth_method: String,
    pub description: String,
    /// Only shown, since there is one datacenter.
    pub is_local: bool,
    /// Zero for no expiry.
    pub lifetime: GoDuration,
}

#[derive(Clone, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Body {
    accessor_id: String,
    secret_id: String,
    description: String,
    policies: Vec<Link>,
    roles: Vec<Link>,
    service_identities: Vec<ServiceIdentity>,
    node_identities: Vec<NodeIdentity>,
    templated_policies: Vec<TemplatedPolicy>,
    local: bool,
    expiration_ttl: GoDuration,
    expiration_time: String,
}

impl Body {
    /// Fails for an invalid expiry, or if the token is too large.
    pub fn into_token(self) -> Result<Token, Refusal> {
        let Self {
            accessor_id: accessor,
            secret_id: secret,
            description,
            policies,
            roles,
            service_identities,
            node_identities,
            templated_policies,
            local,
            ..
        } = self;
        let expires = match (&*self.expiration_time, self.expiration_ttl.is_zero()) {
            ("", true) => String::new(),
            ("", false) => (now() + self.expiration_ttl.0).to_string(),
            (text, true) => normalize_time(text).ok_or_else(|| {
                Refusal::bad("ExpirationTime must be a time such as 2030-01-31T12:00:00Z")
            })?,
            (_, false) => {
                return Err(Refusal::bad("ExpirationTTL and ExpirationTime cannot both be set"));
            }
        };
        let grants =
            Grants { policies, roles, service_identities, node_identities, templated_policies };
        let created = now().to_string();
        let token = Token {
            accessor,
            secret,
            description,
            grants,
            is_local: local,
            created,
            expires,
            auth_method: String::new(),
        };
        check_holder(&token).map(|()| token)
    }
}

fn digest(secret: &str) -> String {
    hex(sha256(secret.as_bytes()))
}

impl Token {
    fn management(secret: String, description: &str) -> Self {
        let grants = Grants { policies: vec![Policy::management().link()], ..Grants::default() };
        Self {
            accessor: random_uuid(),
            secret,
            description: description.to_owned(),
            grants,
            created: now().to_string(),
            ..Self::default()
        }
    }

    /// A token for a login, still without IDs. Fails if it is too large.
    pub fn of_login(terms: LoginTerms, grants: Grants, now: Timestamp) -> Result<Self, Refusal> {
        let LoginTerms { auth_method, description, is_local, lifetime } = terms;
        let expires =
            if lifetime.is_zero() { String::new() } else { (now + lifetime.0).to_string() };
        let created = now.to_string();
        let token = Self {
            description,
            grants,
            is_local,
            created,
            expires,
            auth_method,
            ..Self::default()
        };
        check_holder(&token).map(|()| token)
    }

    fn has_expired(&self) -> bool {
        has_passed(&self.expires)
    }

    /// `None` if it is unknown or has expired.
    pub fn with_accessor(registry: &Registry, accessor: &str) -> Option<Self> {
        load(registry, TOKEN, accessor).filter(|token: &Self| !token.has_expired())
    }

    /// `None` if it is unknown or has expired.
    pub fn with_secret(registry: &Registry, secret: &str) -> Option<Self> {
        Self::with_accessor(registry, &load::<String>(registry, SECRET, &digest(secret))?)
    }

    /// The operations that write or delete it, with the entry that leads from its secret to it.
    pub fn operations(&self, verb: Verb) -> Vec<Operation> {
        vec![
            document(verb, COLLECTION, document_id(SECRET, &digest(&self.secret)), &self.accessor),
            document(verb, COLLECTION, document_id(TOKEN, &self.accessor), self),
        ]
    }

    /// Chooses the missing IDs of a new token, and checks the others.
    fn complete_ids(&mut self, registry: &Registry) -> Result<(), Refusal> {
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
        Ok(())
    }

    /// The operations that add it as a new token.
    pub fn plan_addition(mut self, registry: &Registry) -> Result<Vec<Operation>, Refusal> {
        self.complete_ids(registry)?;
        if self.has_expired() {
            return Err(Refusal::failed("ExpirationTime cannot be before CreateTime"));
        }
        self.grants.bind(registry)?;
        Ok(self.operations(Verb::Set))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Secret {
    /// It has the secret.
    Shown,
    /// It has `<hidden>` instead.
    Hidden,
}

/// Whether the time in [`Token::expires`] has come.
pub fn has_passed(expires: &str) -> bool {
    // Most tokens have no end, and an error of the parser allocates.
    !expires.is_empty() && expires.parse::<Timestamp>().is_ok_and(|end| end <= now())
}

/// `None` if the token has expired.
pub fn render(
    directory: &impl Directory,
    document: &Indexed<Document>,
    secret: Secret,
) -> Option<Value> {
    let token = Some(json::stored::<Token>(&document.body)).filter(|token| !token.has_expired())?;
    let mut value = json!({
        "AccessorID": token.accessor,
        "SecretID": if secret == Secret::Shown { &token.secret } else { "<hidden>" },
        "Description": token.description,
        "Local": token.is_local,
        "CreateTime": token.created,
    });
    if !token.expires.is_empty() {
        value["ExpirationTime"] = token.expires.into();
    }
    if !token.auth_method.is_empty() {
        value["AuthMethod"] = token.auth_method.into();
    }
    token.grants.add_to(&mut value, directory);
    Some(stamped(value, document))
}

/// The documents that every cluster with ACLs has, as far as they are missing.
pub fn builtins(registry: &Registry) -> Vec<Operation> {
    let missing = Policy::builtins()
        .into_iter()
        .filter(|it| registry.link(Policy::KIND, &it.link().id).is_none());
    let policies = Vec::from_iter(missing.flat_map(|it| policies::operations(Verb::Set, &it)));
    if Token::with_accessor(registry, ANONYMOUS_ACCESSOR).is_some() {
        return policies;
    }
    let (accessor, secret) = (ANONYMOUS_ACCESSOR.to_owned(), ANONYMOUS_SECRET.to_owned());
    let anonymous = Token {
        accessor,
        secret,
        description: "Anonymous Token".to_owned(),
        created: now().to_string(),
        ..Token::default()
    };
    [policies, anonymous.operations(Verb::Set)].concat()
}

/// Whether the cluster has ever had a management token.
pub fn is_bootstrapped(registry: &Registry) -> bool {
    registry.document(COLLECTION, &document_id(BOOTSTRAP, "")).is_some()
}

pub(crate) fn bootstrapped() -> Operation {
    document(Verb::Set, COLLECTION, document_id(BOOTSTRAP, ""), &true)
}

/// Creates the builtin documents, and the management token of the configuration. The builtin ones
/// exist also while ACLs are off, because etcd's API can turn them on.
pub async fn set_up(store: &Store, secret: Option<String>) -> Result<(), Refusal> {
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
    store.update_documents(plan).await.map(drop)
}

/// Removes the expired tokens. They are invalid already.
pub async fn remove_expired(store: &Store, workers: &Workers) -> Result<(), Refusal> {
    // After a conflict, the next round starts over.
    remove_where(store, workers, Token::has_expired).await.map(drop)
}

/// Removes the selected tokens. Returns false if some remain, because another request changed one.
pub async fn remove_where(
    store: &Store,
    workers: &Workers,
    is_selected: impl Fn(&Token) -> bool + Send + 'static,
) -> Result<bool, Refusal> {
    let all = store.read(|it| it.documents(COLLECTION, &document_id(TOKEN, ""))).await?;
    let find = move |work: &Work| {
        let tokens = work.over(&all).map(|it| (json::stored::<Token>(&it.body), it.modify_index));
        let selected = tokens.filter(|(token, _)| is_selected(token));
        let removals = selected.map(|(Token { accessor, secret, .. }, index)| {
            // A client may have deleted the token, and used its IDs for a new one.
            [
                document(Verb::DeleteAt(index), COLLECTION, document_id(TOKEN, &accessor), &()),
                document(Verb::Delete, COLLECTION, document_id(SECRET, &digest(&secret)), &()),
            ]
        });
        Ok(Vec::from_iter(removals))
    };
    let removals = workers.run(Steps::Short, find).await?;
    for batch in removals.chunks(REMOVALS_MAX) {
        if store.write(batch.concat()).await?.is_err() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A request for the first management token.
#[derive(Clone)]
pub struct Bootstrap {
    /// Empty for a random one.
    pub secret: String,
    /// The index of an earlier bootstrap, which an operator allows to be repeated.
    pub reset_index: Option<u64>,
}

/// The operations that make the first management token, unless there has been one.
pub fn plan_bootstrap(registry: &Registry, request: Bootstrap) -> Result<Vec<Operation>, Refusal> {
    let marker = document_id(BOOTSTRAP, "");
    if let Some(done) = registry.document(COLLECTION, &marker)
        && request.reset_index != Some(done.modify_index)
    {
        if let Some(given) = request.reset_index {
            return Err(Refusal::failed(format!(
                "Invalid bootstrap reset index (specified {given}, reset index: {})",
                done.modify_index
            )));
        }
        return Err(Refusal::forbidden(format!(
            "{}: ACL bootstrap no longer allowed (reset index: {})",
            denied(),
            done.modify_index
        )));
    }
    let mut token = Token::management(request.secret, "Bootstrap Token (Global Management)");
    token.complete_ids(registry)?;
    // The marker gets a new index, so that a reset works only once.
    let renewal = vec![document(Verb::Delete, COLLECTION, marker, &()), bootstrapped()];
    Ok([builtins(registry), renewal, token.operations(Verb::Set)].concat())
}

/// The operations that change the token at `path`, or copy it if `/clone` follows its accessor.
pub fn plan_update(
    registry: &Registry,
    path: &str,
    mut new: Token,
) -> Result<Vec<Operation>, Refusal> {
    let source = path.strip_suffix("/clone");
    let old = Token::with_accessor(registry, source.unwrap_or(path)).ok_or_else(not_found)?;
    if source.is_some() {
        if !old.auth_method.is_empty() {
            return Err(Refusal::failed("Cannot clone a token from an auth method: log in again"));
        }
        let description =
            if new.description.is_empty() { old.description.clone() } else { new.description };
        return Token {
            accessor: String::new(),
            secret: String::new(),
            description,
            created: new.created,
            ..old
        }
        .plan_addition(registry);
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
}
