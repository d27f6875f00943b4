//! All settings of a member.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use super::ServerConfig;
use crate::interposer::Interposer;

/// The settings of a member. [`ServerConfig`] and its parts are released and cannot gain fields, so
/// further settings go here, also those of Consul's API.
#[derive(Clone)]
#[non_exhaustive]
pub struct MemberConfig {
    released: ServerConfig,
    /// Comes between the member and its peers. No flag sets it.
    pub interposer: Option<Arc<dyn Interposer>>,
}

impl From<ServerConfig> for MemberConfig {
    fn from(released: ServerConfig) -> Self {
        Self { released, interposer: None }
    }
}

impl Deref for MemberConfig {
    type Target = ServerConfig;

    fn deref(&self) -> &ServerConfig {
        &self.released
    }
}

impl DerefMut for MemberConfig {
    fn deref_mut(&mut self) -> &mut ServerConfig {
        &mut self.released
    }
}
