//! Reads and checks the `Config` of an auth method.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::Algorithm;
use quorate_consul_catalog::formats::{GoDuration, json};
use quorate_consul_catalog::refusal::Refusal;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use thiserror::Error;

use crate::fetch::{FetchError, Protocol, RemoteKeys};
use crate::keys::{KEYS_MAX, Key, KeySet, is_supported};

/// Entries in `ClaimMappings`, and in `ListClaimMappings`. A login copies the claim of each.
const MAPPINGS_MAX: usize = 64;
const DEFAULT_LEEWAY: Duration = Duration::from_secs(150);
const DEFAULT_CLOCK_SKEW: Duration = Duration::from_secs(60);

#[derive(Debug, Error)]
pub(crate) enum ConfigError {
    #[error("cannot decode Config: {0}")]
    Decode(#[from] serde_json::Error),
    #[error("the type jwt has no setting {0:?}")]
    Unknown(String),
    #[error("set exactly one of JWTValidationPubKeys, JWKSURL and OIDCDiscoveryURL")]
    Source,
    #[error("JWKSCACert needs JWKSURL, and OIDCDiscoveryCACert needs OIDCDiscoveryURL")]
    UnusedAuthority,
    #[error(
        "JWTValidationPubKeys[{0}] must be a public key or certificate in PEM: RSA with 2048 to 8192 bits, P-256, P-384 or Ed25519"
    )]
    Key(usize),
    #[error("JWTValidationPubKeys can have at most {KEYS_MAX} keys")]
    TooManyKeys,
    #[error(
        "the algorithm {0:?} is not supported: use RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 or EdDSA"
    )]
    Algorithm(String),
    #[error("{0} can map at most {MAPPINGS_MAX} claims, each to a name of its own")]
    Mappings(&'static str),
    #[error("cannot use {0}: {1}")]
    Remote(&'static str, FetchError),
}

impl From<ConfigError> for Refusal {
    fn from(error: ConfigError) -> Self {
        Self::failed(format!("Invalid Auth Method: {error}"))
    }
}

/// A list of texts, which JSON may give as one text.
#[derive(Default)]
pub(crate) struct Texts(pub(crate) Vec<String>);

impl<'de> Deserialize<'de> for Texts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Self(vec![text])),
            list => Vec::deserialize(list).map(Self).map_err(D::Error::custom),
        }
    }
}

/// The settings as a client writes them.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Written {
    jwt_validation_pub_keys: Texts,
    jwks_url: String,
    jwks_ca_cert: String,
    oidc_discovery_url: String,
    oidc_discovery_ca_cert: String,
    jwt_supported_algs: Texts,
    bound_audiences: Texts,
    bound_issuer: String,
    claim_mappings: Mappings,
    list_claim_mappings: Mappings,
    expiration_leeway: Value,
    not_before_leeway: Value,
    clock_skew_leeway: Value,
}

/// For each claim, its name in binding rules.
pub(crate) type Mappings = BTreeMap<String, String>;

pub(crate) enum KeySource {
    Static(Arc<KeySet>),
    Remote(RemoteKeys),
}

pub(crate) struct Leeways {
    /// The life of a JWT that has no end.
    pub(crate) expiration: Duration,
    /// The life of a JWT that has no start.
    pub(crate) not_before: Duration,
    pub(crate) clock_skew: Duration,
}

/// The checked settings of an auth method.
pub struct Config {
    pub(crate) keys: KeySource,
    pub(crate) algorithms: Vec<Algorithm>,
    pub(crate) audiences: Vec<String>,
    pub(crate) issuer: Option<String>,
    pub(crate) values: Mappings,
    pub(crate) lists: Mappings,
    pub(crate) leeways: Leeways,
}

impl Config {
    pub(crate) fn parse(fields: Value) -> Result<Self, ConfigError> {
        let (written, mut unknown) = json::decode::<Written>(fields)?;
        // A misspelt restriction would admit too many JWTs.
        if let Some(name) = unknown.pop() {
            return Err(ConfigError::Unknown(name));
        }
        let algorithms = written.jwt_supported_algs.0.iter().map(|name| {
            let known = name.parse().ok().filter(|&algorithm| is_supported(algorithm));
            known.ok_or_else(|| ConfigError::Algorithm(name.clone()))
        });
        Ok(Self {
            keys: key_source(&written)?,
            algorithms: algorithms.collect::<Result<_, _>>()?,
            audiences: written.bound_audiences.0,
            issuer: Some(written.bound_issuer).filter(|issuer| !issuer.is_empty()),
            values: checked_mappings("ClaimMappings", written.claim_mappings)?,
            lists: checked_mappings("ListClaimMappings", written.list_claim_mappings)?,
            leeways: Leeways {
                expiration: leeway(&written.expiration_leeway)?.unwrap_or(DEFAULT_LEEWAY),
                not_before: leeway(&written.not_before_leeway)?.unwrap_or(DEFAULT_LEEWAY),
                clock_skew: leeway(&written.clock_skew_leeway)?.unwrap_or(DEFAULT_CLOCK_SKEW),
            },
        })
    }

    /// Where the issuer publishes its keys, unless the method contains them.
    fn remote_keys(&self) -> Option<&RemoteKeys> {
        match &self.keys {
            KeySource::Static(_) => None,
            KeySource::Remote(remote) => Some(remote),
        }
    }

    /// Fails if the issuer does not deliver its keys now.
    pub async fn check_issuer(&self) -> Result<(), Refusal> {
        if let Some(remote) = self.remote_keys() {
            let setting = remote.protocol.setting();
            remote.fetch().await.map_err(|error| ConfigError::Remote(setting, error))?;
        }
        Ok(())
    }

    /// With OIDC discovery, the URL is also the issuer's name.
    pub(crate) fn discovered_issuer(&self) -> Option<&str> {
        let remote = self.remote_keys()?;
        (remote.protocol == Protocol::Discovery).then_some(&remote.url)
    }
}

fn key_source(written: &Written) -> Result<KeySource, ConfigError> {
    let mut sources = Vec::new();
    for (protocol, url, authorities) in [
        (Protocol::Jwks, &written.jwks_url, &written.jwks_ca_cert),
        (Protocol::Discovery, &written.oidc_discovery_url, &written.oidc_discovery_ca_cert),
    ] {
        if !url.is_empty() {
            let (url, authorities) = (url.clone(), authorities.clone());
            sources.push(KeySource::Remote(RemoteKeys { protocol, url, authorities }));
        } else if !authorities.is_empty() {
            return Err(ConfigError::UnusedAuthority);
        }
    }
    let Texts(pems) = &written.jwt_validation_pub_keys;
    if pems.len() > KEYS_MAX {
        return Err(ConfigError::TooManyKeys);
    }
    if !pems.is_empty() {
        let numbered = pems.iter().enumerate();
        let keys = numbered.map(|(place, pem)| Key::from_pem(pem).ok_or(ConfigError::Key(place)));
        sources.push(KeySource::Static(Arc::new(KeySet(keys.collect::<Result<_, _>>()?))));
    }
    sources.pop().filter(|_| sources.is_empty()).ok_or(ConfigError::Source)
}

fn checked_mappings(setting: &'static str, mappings: Mappings) -> Result<Mappings, ConfigError> {
    let names = BTreeSet::from_iter(mappings.values()).len();
    if names < mappings.len() || names > MAPPINGS_MAX {
        return Err(ConfigError::Mappings(setting));
    }
    Ok(mappings)
}

/// [`GoDuration`] reads such a duration as zero.
pub(crate) fn is_negative(duration: &Value) -> bool {
    duration.as_f64().is_some_and(|nanoseconds| nanoseconds < 0.0)
        || duration.as_str().is_some_and(|text| text.starts_with('-'))
}

/// `None` for the default, which zero also asks for. A negative value turns the leeway off.
fn leeway(written: &Value) -> Result<Option<Duration>, ConfigError> {
    // Terraform writes numbers as texts.
    let number = written.as_str().and_then(|text| text.parse::<i64>().ok()).map(Value::from);
    let duration = Option::<GoDuration>::deserialize(number.as_ref().unwrap_or(written))?;
    Ok(duration
        .filter(|duration| is_negative(written) || !duration.is_zero())
        .map(|duration| duration.0))
}
