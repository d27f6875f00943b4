//! Keeps the health of a service as JSON, so that all callers share one rendering for each change.
//! Each caller gets the parts that its token and parameters select. DNS shares the instances.

use std::io::{self, Write};
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use axum::body::Bytes;
use quorate_consul_catalog::definitions::proxy::GatewayKind;
use quorate_consul_catalog::queries::Selector;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::work::{Steps, Work, Workers};
use quorate_registry::{Placement, Registry, Scope};
use tokio::sync::OnceCell;

use super::gateways::Gateways;
use super::proxies::Proxies;
use super::{defaults, render};
use crate::cache::Cache;
use crate::exchange::{Call, Origin};
use crate::settings::Settings;

const CACHED_BYTES_MAX: usize = 32 << 20;
/// A longer answer is rendered for each caller.
const TEXT_BYTES_MAX: usize = 8 << 20;

/// Which instances stand for a service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    /// Those with its name.
    Direct,
    /// Its proxies, its native instances, and its terminating gateways.
    Mesh,
    /// Its ingress gateways.
    Ingress,
}

/// Names a list of instances.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InstanceListKey {
    /// In lower case.
    service: String,
    reach: Reach,
}

impl InstanceListKey {
    pub(crate) fn new(service: &str, reach: Reach) -> Self {
        Self { service: service.to_ascii_lowercase(), reach }
    }

    pub(crate) fn of_selector(selector: &Selector) -> Self {
        Self::new(&selector.service, if selector.connect { Reach::Mesh } else { Reach::Direct })
    }

    /// Reads it with the consistency that the client asked for.
    pub(crate) async fn read(self, call: &Call) -> Result<(Arc<Rendering>, Origin), Refusal> {
        let (consul, defaults) = (Arc::clone(&call.consul), defaults::requested_scope(call));
        let read = move |registry: &Registry| {
            let (rendering, mut origin) = consul.server().renderings.current(registry, self);
            if let Some(scope) = defaults {
                origin.add_scope(registry, scope);
            }
            (rendering, origin)
        };
        Ok(call.store().backend.read_registry(call.consistency(), read).await?)
    }
}

pub(crate) struct Renderings {
    cache: Cache<InstanceListKey, Arc<Rendering>>,
    pub(super) proxies: Proxies,
    gateways: Gateways,
}

impl Default for Renderings {
    fn default() -> Self {
        Self {
            cache: Cache::new(CACHED_BYTES_MAX),
            proxies: Proxies::default(),
            gateways: Gateways::default(),
        }
    }
}

/// The instances of a service at one index.
pub(crate) struct Rendering {
    listing: InstanceListKey,
    index: u64,
    pub(crate) instances: Arc<[Placement]>,
    /// For each instance, its weight in SRV records, once DNS has decoded it.
    pub(crate) weights: Box<[OnceLock<u16>]>,
    /// `None` if it is too long.
    text: OnceCell<Option<Text>>,
}

/// A list in JSON, and the place of each item.
struct Text {
    list: Bytes,
    items: Vec<Range<usize>>,
}

impl Renderings {
    /// Runs within a read of the registry. Threads that miss at the same time each make a rendering.
    pub(crate) fn current(
        &self,
        registry: &Registry,
        listing: InstanceListKey,
    ) -> (Arc<Rendering>, Origin) {
        let InstanceListKey { service, reach } = &listing;
        let gateways = match reach {
            Reach::Direct => None,
            Reach::Mesh => Some(self.gateways.of(registry, GatewayKind::Terminating, service)),
            Reach::Ingress => Some(self.gateways.of(registry, GatewayKind::Ingress, service)),
        };
        let mut origin = match reach {
            Reach::Direct => Origin::of(registry, vec![Scope::Service(service.clone())]),
            Reach::Mesh => self.proxies.origin(registry, service),
            Reach::Ingress => Origin::of(registry, vec![Scope::Restore]),
        };
        gateways.iter().for_each(|linked| linked.add_scopes(registry, &mut origin));
        let index = origin.index;
        if let Some(known) = self.cache.get(&listing).filter(|known| known.index == index) {
            return (known, origin);
        }
        let mut instances = match reach {
            Reach::Direct => registry.placements(Some(service)),
            Reach::Mesh => self.proxies.placements(registry, service),
            Reach::Ingress => Vec::new(),
        };
        gateways.iter().for_each(|linked| linked.add_placements(registry, &mut instances));
        let instances: Arc<[Placement]> = instances.into();
        let weights = instances.iter().map(|_| OnceLock::new()).collect();
        let new = Arc::new(Rendering { listing, index, instances, weights, text: OnceCell::new() });
        match new.instances.len() {
            0 => self.cache.remove(&new.listing),
            count => {
                self.cache.insert(
                    new.listing.clone(),
                    Arc::clone(&new),
                    count * size_of::<Placement>(),
                );
            }
        }
        (new, origin)
    }
}

struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > TEXT_BYTES_MAX {
            Err(io::ErrorKind::FileTooLarge.into())
        } else {
            self.0.write(bytes)
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Text {
    fn of(work: &Work, instances: &[Placement], datacenter: &str) -> Option<Self> {
        let (mut list, mut items) = (Bounded(b"[".to_vec()), Vec::new());
        for instance in work.over(instances) {
            list.0.extend((!items.is_empty()).then_some(b','));
            let start = list.0.len();
            serde_json::to_writer(&mut list, &render::with_checks(work, instance, datacenter))
                .ok()?;
            items.push(start..list.0.len());
        }
        list.0.push(b']');
        Some(Self { list: list.0.into_boxed_slice().into(), items })
    }
}

impl Renderings {
    /// The list of some instances, in the given order. `None` if all together are too long.
    pub(super) async fn list(
        &self,
        rendering: &Arc<Rendering>,
        places: &[usize],
        workers: &Workers,
        settings: &Arc<Settings>,
    ) -> Result<Option<Bytes>, Refusal> {
        let render = || async {
            let (instances, settings) = (Arc::clone(&rendering.instances), Arc::clone(settings));
            let job = move |work: &Work| Ok(Text::of(work, &instances, &settings.datacenter));
            let text = workers.run(Steps::Short, job).await?;
            // The rows may be as large as their text, and may have no other owner by now.
            let bytes = 2 * text.as_ref().map_or(TEXT_BYTES_MAX, |it| it.list.len());
            if self
                .cache
                .get(&rendering.listing)
                .is_some_and(|known| Arc::ptr_eq(&known, rendering))
            {
                self.cache.insert(rendering.listing.clone(), Arc::clone(rendering), bytes);
            }
            Ok::<_, Refusal>(text)
        };
        let Some(Text { list, items }) = rendering.text.get_or_try_init(render).await? else {
            return Ok(None);
        };
        if places.len() == items.len() && places.is_sorted() {
            return Ok(Some(list.clone()));
        }
        let chosen = Vec::from_iter(places.iter().map(|&place| &list[items[place].clone()]));
        Ok(Some([&b"["[..], &chosen.join(&b','), b"]"].concat().into()))
    }
}
