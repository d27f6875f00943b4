//! Starts the web console of a member.

use std::sync::{Arc, Mutex, PoisonError};

use axum::Router;
use quorate_api::etcd::Backend;
use quorate_console::{Damage, Options, console_pages, now_ms};

use crate::config::ServerConfig;

/// The damage that this process has found. It outlasts a restart of the member.
static DAMAGE: Mutex<Vec<Damage>> = Mutex::new(Vec::new());
/// The console shows only the latest damage.
const DAMAGE_MAX: usize = 16;

/// The pages under `/console`; none with `--enable-console=false`.
pub(super) fn pages(config: &ServerConfig, backend: Backend) -> Router {
    if !config.http.console {
        return Router::new();
    }
    let options = Options {
        host: Arc::new(config.clone()),
        memory_budget_bytes: config.memory_budget.bytes,
        has_json_api: config.http.gateway,
        damage: || DAMAGE.lock().unwrap_or_else(PoisonError::into_inner).clone(),
    };
    console_pages(backend, options)
}

/// Remembers why the member repairs its data.
pub(super) fn note_damage(cause: &str) {
    let damage = Damage { at_ms: now_ms(), cause: cause.to_owned() };
    let mut found = DAMAGE.lock().unwrap_or_else(PoisonError::into_inner);
    if found.len() == DAMAGE_MAX {
        found.remove(0);
    }
    found.push(damage);
}
