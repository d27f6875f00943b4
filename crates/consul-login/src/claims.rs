//! Judges the times, the issuer and the audience of a signed JWT.

use jiff::Timestamp;
use jsonwebtoken::Algorithm;
use quorate_consul_catalog::refusal::Refusal;
use serde::Deserialize;
use serde_json::Value;
use thiserror::Error;

use crate::config::{Config, Texts};

/// Why a JWT is refused. No message repeats a part of the JWT.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum JwtError {
    #[error("it is malformed, or has an unknown algorithm")]
    Malformed,
    #[error("the auth method does not allow the algorithm {0:?}")]
    Algorithm(Algorithm),
    #[error("no key of the auth method matches its signature")]
    Signature,
    #[error("it has no expiration time (exp)")]
    Timeless,
    #[error("it has expired: get a new one")]
    Expired,
    #[error("it is not valid yet: compare the clocks of the issuer and the servers")]
    Early,
    #[error("without iat or nbf, it is valid only for NotBeforeLeeway before exp: add iat")]
    Undated,
    #[error("its issuer (iss) differs from BoundIssuer or OIDCDiscoveryURL")]
    Issuer,
    #[error("its audience (aud) is not in BoundAudiences")]
    Audience,
    #[error(
        "the claim {0:?} has the wrong type: map a list with ListClaimMappings, and a field of an object as /object/field"
    )]
    ClaimType(String),
}

impl From<JwtError> for Refusal {
    fn from(error: JwtError) -> Self {
        Self::failed(format!("Invalid JWT: {error}"))
    }
}

/// The claims of RFC 7519. Times are seconds since 1970, and can have a fraction.
#[derive(Deserialize)]
struct Registered {
    #[serde(rename = "exp")]
    expires: Option<f64>,
    #[serde(rename = "nbf")]
    not_before: Option<f64>,
    #[serde(rename = "iat")]
    issued: Option<f64>,
    #[serde(rename = "iss")]
    issuer: Option<String>,
    #[serde(rename = "aud")]
    audiences: Option<Texts>,
}

pub(crate) fn check(config: &Config, claims: &Value, now: Timestamp) -> Result<(), JwtError> {
    let claims = Registered::deserialize(claims).map_err(|_| JwtError::Malformed)?;
    check_times(config, &claims, now.as_second() as f64)?;
    let mut issuers = config.issuer.as_deref().into_iter().chain(config.discovered_issuer());
    if issuers.any(|issuer| claims.issuer.as_deref() != Some(issuer)) {
        return Err(JwtError::Issuer);
    }
    let Texts(audiences) = claims.audiences.unwrap_or_default();
    let is_addressed = match config.audiences.as_slice() {
        // Also with OIDC, unlike in Consul: another application of the issuer could replay its JWTs.
        [] => audiences.is_empty(),
        bound => audiences.iter().any(|audience| bound.contains(audience)),
    };
    if is_addressed { Ok(()) } else { Err(JwtError::Audience) }
}

fn check_times(config: &Config, claims: &Registered, now: f64) -> Result<(), JwtError> {
    let leeways = &config.leeways;
    let start = claims.not_before.into_iter().chain(claims.issued).reduce(f64::max);
    let is_oidc = config.discovered_issuer().is_some();
    // A missing end or start lies one leeway from the other, so no JWT is valid forever.
    let validity = match (start, claims.expires) {
        (Some(start), Some(end)) => start..end,
        (None, Some(end)) if is_oidc => now..end,
        (None, Some(end)) => end - leeways.not_before.as_secs_f64()..end,
        (Some(start), None) if !is_oidc => start..start + leeways.expiration.as_secs_f64(),
        (_, None) => return Err(JwtError::Timeless),
    };
    let skew = leeways.clock_skew.as_secs_f64();
    if now - skew >= validity.end {
        Err(JwtError::Expired)
    } else if now + skew < validity.start {
        Err(if start.is_some() { JwtError::Early } else { JwtError::Undated })
    } else {
        Ok(())
    }
}
