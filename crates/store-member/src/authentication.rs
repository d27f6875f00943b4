//! Reads the keys of tokens.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_store_service::auth::{Authentication, JwtKeys, TokenKind};

use super::StartError;
use crate::config::{AuthOptions, JwtOptions, TokenOptions};

const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=31;

/// Reads the files in the options.
pub(super) fn authentication(options: &AuthOptions) -> Result<Authentication, StartError> {
    let tokens = match &options.tokens {
        TokenOptions::Simple { ttl_s } => TokenKind::Simple { ttl: Duration::from_secs(*ttl_s) },
        TokenOptions::Jwt(options) => TokenKind::Jwt(Arc::new(keys(options)?)),
    };
    let mut bcrypt_cost = options.bcrypt_cost;
    if !BCRYPT_COSTS.contains(&bcrypt_cost) {
        tracing::warn!(
            given = bcrypt_cost,
            used = Authentication::BCRYPT_COST,
            "--bcrypt-cost must be between 4 and 31: using the default"
        );
        bcrypt_cost = Authentication::BCRYPT_COST;
    }
    let accepts_logins_while_off = options.accepts_logins_while_off;
    Ok(Authentication { tokens, bcrypt_cost, accepts_logins_while_off })
}

fn keys(options: &JwtOptions) -> Result<JwtKeys, StartError> {
    let read = |path: &Path| {
        std::fs::read(path)
            .map_err(|error| StartError::TokenKey { path: path.to_path_buf(), error })
    };
    let public = options.public_key.as_deref().map(read).transpose()?;
    let private = options.private_key.as_deref().map(read).transpose()?;
    let (public, private) = (public.as_deref(), private.as_deref());
    Ok(JwtKeys::new(&options.sign_method, public, private, options.ttl_s)?)
}
