//! Follows the chains of a proxy's upstreams, and the instances of their targets.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_consul_catalog::definitions::proxy::DestinationType;
use quorate_consul_mesh::Protocol;
use quorate_consul_mesh::chain::Chain;
use quorate_consul_xds::Reach;

use super::proxy::Admitted;
use super::sources::Sources;
use crate::endpoints::mesh::chains::CHAINS_MAX;
use crate::following::Known;
use crate::mesh::escaped;

/// A request for chains ends with the name that exceeds this.
const PATH_BYTES_MAX: usize = 4096;

#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) kind: DestinationType,
    pub(super) name: &'a str,
    /// Replaces the protocol of the destination's defaults.
    pub(super) protocol: Option<Protocol>,
}

#[derive(Default)]
pub(super) struct Upstreams {
    /// The chains that Envoy has got, by service.
    in_use: BTreeMap<String, Arc<Chain>>,
}

impl Upstreams {
    pub(super) fn latest(
        &mut self,
        wanted: &[Wanted<'_>],
        admitted: &Admitted,
        sources: &mut Sources,
    ) -> Vec<Option<Reach>> {
        let mut compiled =
            if admitted.has_chains { compiled(wanted, sources) } else { BTreeMap::new() };
        let mut earlier = std::mem::take(&mut self.in_use);
        let reach = |&Wanted { kind, name, protocol }: &Wanted<'_>| {
            let direct = || Arc::new(Chain::direct(name, protocol.unwrap_or_default()));
            if kind == DestinationType::PreparedQuery {
                return Some(Reach { chain: direct(), pools: vec![sources.query_result(name)] });
            }
            let new = if admitted.has_chains { compiled.remove(name) } else { Some(direct()) };
            let (new, old) = (new.map(|chain| with_pools(chain, sources)), earlier.remove(name));
            let skipped = old.as_ref().is_some_and(|chain| chain.skips_routing);
            // Calls keep their way until the instances of every new target are known.
            let reach = match new {
                Some(new) if old.is_none() || new.pools.iter().all(Option::is_some) => new,
                _ => with_pools(old?, sources),
            };
            if reach.chain.skips_routing && !skipped {
                tracing::warn!(
                    proxy = admitted.service.id,
                    upstream = name,
                    "an upstream ignores the router and splitter of its service: remove its \
                     protocol tcp, from the registration or from UpstreamConfig"
                );
            }
            self.in_use.insert(name.to_owned(), Arc::clone(&reach.chain));
            Some(reach)
        };
        wanted.iter().map(reach).collect()
    }
}

fn with_pools(chain: Arc<Chain>, sources: &mut Sources) -> Reach {
    let pools = chain.targets.iter().map(|target| sources.proxies(&target.service, &target.subset));
    Reach { pools: pools.collect(), chain }
}

/// The chains that a server has sent, by service. Many share a feed, because an agent has few.
fn compiled(wanted: &[Wanted<'_>], sources: &mut Sources) -> BTreeMap<String, Arc<Chain>> {
    let mut services =
        wanted.iter().filter(|wanted| wanted.kind == DestinationType::Service).peekable();
    let mut chains = BTreeMap::new();
    while services.peek().is_some() {
        let mut path = "connect/chains".to_owned();
        for (place, Wanted { name, protocol, .. }) in services.by_ref().take(CHAINS_MAX).enumerate()
        {
            let (separator, protocol) =
                (if place == 0 { '?' } else { '&' }, protocol.map_or("", Protocol::name));
            path += &format!("{separator}service={protocol}:{}", escaped(name));
            if path.len() > PATH_BYTES_MAX {
                break;
            }
        }
        if let Some(Ok(answer)) = sources.answer(path, "chains", Known::decode::<Vec<Arc<Chain>>>) {
            chains.extend(answer.iter().map(|chain| (chain.service.clone(), Arc::clone(chain))));
        }
    }
    chains
}
