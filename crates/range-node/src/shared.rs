//! The state of the process, which its ports show.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use quorate_net::tls::TlsClient;
use quorate_range_cluster::Node;

use crate::directory::Directory;
use crate::driver::Events;
use crate::flags::StartFlags;
use crate::founding::{Profile, Standing};
use crate::guest::Guest;
use crate::metrics::Metrics;

/// How long a request of `init` counts. A command that has given up must not found a cluster later.
const INIT_LIFETIME: Duration = Duration::from_secs(3);

pub(crate) struct Shared {
    pub(crate) flags: Arc<StartFlags>,
    pub(crate) guest: Arc<dyn Guest>,
    pub(crate) directory: Directory,
    pub(crate) tls: Option<TlsClient>,
    pub(crate) metrics: Metrics,
    pub(crate) state: Mutex<State>,
}

#[derive(Clone)]
pub(crate) struct State {
    pub(crate) profile: Profile,
    pub(crate) last_init: Option<Instant>,
    pub(crate) data: Data,
    pub(crate) is_stopping: bool,
    pub(crate) reopenings: u64,
}

#[derive(Clone)]
pub(crate) enum Data {
    Closed,
    /// Closed, because a write found the disk full.
    NoSpace,
    Open {
        node: Node,
        events: Events,
    },
}

impl State {
    pub(crate) fn new(profile: Profile) -> Self {
        Self { profile, last_init: None, data: Data::Closed, is_stopping: false, reopenings: 0 }
    }

    pub(crate) fn node(&self) -> Option<&Node> {
        match &self.data {
            Data::Open { node, .. } => Some(node),
            Data::Closed | Data::NoSpace => None,
        }
    }
}

impl Shared {
    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the process")
    }

    pub(crate) fn profile(&self) -> Profile {
        let state = self.state();
        let mut profile = state.profile.clone();
        if let Standing::Waiting { has_init, .. } = &mut profile.standing {
            *has_init = state.last_init.is_some_and(|at| at.elapsed() < INIT_LIFETIME);
        }
        profile
    }
}
