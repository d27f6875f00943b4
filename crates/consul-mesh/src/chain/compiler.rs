//! Follows the entries from a service to its targets.

use std::collections::BTreeSet;

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;

use super::{Branch, Chain, Share, Split, Step, Target};
use crate::Protocol;
use crate::entry::Kind;
use crate::fields::{located, refuse_if};
use crate::resolver::{Reference, Resolver};
use crate::router::Route;
use crate::routing::Routing;
use crate::splitter::{SPLITS_MAX, Splitter};

/// Each costs every caller a cluster, and its agent a feed.
const TARGETS_MAX: usize = 128;
/// Splitters that lead to splitters, and redirects that lead to redirects.
const DEPTH_MAX: usize = 16;
/// Visits of splitters. Nested splitters could otherwise take exponential time.
const VISITS_MAX: usize = 1024;

/// A service, and the name of a subset or none.
#[derive(Clone, Copy)]
struct Wanted<'a> {
    service: &'a str,
    subset: &'a str,
}

impl<'a> Wanted<'a> {
    /// A subset belongs to its service, so another service drops it.
    fn following(self, Reference { service, service_subset, .. }: &'a Reference) -> Self {
        let is_own = service.is_empty() || service.eq_ignore_ascii_case(self.service);
        match (is_own, &**service_subset) {
            (true, "") => self,
            (true, subset) => Self { subset, ..self },
            (false, subset) => Self { service, subset },
        }
    }

    fn key(self) -> String {
        format!("{}/{}", self.subset, self.service.to_ascii_lowercase())
    }
}

/// The part of an entry that leads to a service.
#[derive(Clone, Copy)]
enum Link {
    Route(usize),
    /// All of an entry of this kind.
    Whole(Kind),
    Split(usize),
    Redirect,
    Failover,
}

impl Link {
    fn kind(self) -> Kind {
        match self {
            Self::Route(_) => Kind::ServiceRouter,
            Self::Whole(kind) => kind,
            Self::Split(_) => Kind::ServiceSplitter,
            Self::Redirect | Self::Failover => Kind::ServiceResolver,
        }
    }

    /// `service` names its entry.
    fn blame(self, service: &str, refusal: Refusal) -> Break {
        let (kind, field) = (
            self.kind(),
            match self {
                Self::Route(place) => format!("Routes[{place}] of "),
                Self::Whole(_) => String::new(),
                Self::Split(place) => format!("Splits[{place}] of "),
                Self::Redirect => "Redirect of ".to_owned(),
                Self::Failover => "Failover of ".to_owned(),
            },
        );
        let refusal = located(refusal, format_args!("{field}{} {service:?}", kind.name()));
        Break { refusal, culprit: Some((kind, service.to_owned())) }
    }
}

/// Why a chain does not compile.
pub(crate) struct Break {
    pub(crate) refusal: Refusal,
    /// The kind and name of the entry that leads to the mistake.
    pub(crate) culprit: Option<(Kind, String)>,
}

impl From<Refusal> for Break {
    fn from(refusal: Refusal) -> Self {
        Self { refusal, culprit: None }
    }
}

struct Compiler<'a> {
    /// The link that was followed last, and the name of its entry.
    latest: Option<(Link, &'a str)>,
    routing: &'a Routing,
    service: &'a str,
    /// Of the first service that was met. All others must have the same.
    protocol: Option<Protocol>,
    sees_requests: bool,
    visits: usize,
    splits: Vec<Split>,
    targets: Vec<Target>,
}

impl Chain {
    /// `protocol` replaces the declared protocol. With TCP, routers and splitters do not count.
    pub fn compile(
        routing: &Routing,
        service: &str,
        protocol: Option<Protocol>,
    ) -> Result<Self, Refusal> {
        Self::compile_or_blame(routing, service, protocol).map_err(|broken| broken.refusal)
    }

    pub(crate) fn compile_or_blame(
        routing: &Routing,
        service: &str,
        protocol: Option<Protocol>,
    ) -> Result<Self, Break> {
        let mut compiler = Compiler {
            latest: None,
            routing,
            service,
            protocol: None,
            sees_requests: protocol.is_none_or(Protocol::is_http),
            visits: 0,
            splits: Vec::new(),
            targets: Vec::new(),
        };
        compiler.chain(protocol).map_err(|refusal| match compiler.latest {
            Some((link, service)) => link.blame(service, refusal),
            None => refusal.into(),
        })
    }
}

impl<'a> Compiler<'a> {
    fn chain(&mut self, protocol: Option<Protocol>) -> Result<Chain, Refusal> {
        let (service, mut routes) = (self.service, None);
        let (router, splitter) = (self.routing.router(service), self.routing.splitter(service));
        if let Some(router) = router.filter(|_| self.sees_requests) {
            self.note_protocol(service)?;
            let branches = router.routes.iter().enumerate().map(|(place, route)| {
                self.latest = Some((Link::Route(place), service));
                self.branch(route)
            });
            routes = Some(branches.collect::<Result<_, _>>()?);
            self.latest = Some((Link::Whole(Kind::ServiceRouter), service));
        }
        let otherwise = self.step(Wanted { service, subset: "" })?;
        let declared = self.protocol.unwrap_or_default();
        let needing_http =
            if splitter.is_some() { Kind::ServiceSplitter } else { Kind::ServiceRouter };
        self.latest = Some((Link::Whole(needing_http), service));
        refuse_if(
            !declared.is_http() && (routes.is_some() || !self.splits.is_empty()),
            format_args!(
                "discovery chain {service:?} uses a protocol \"{declared}\" that does not permit \
                 advanced routing or splitting behavior"
            ),
        )?;
        Ok(Chain {
            service: service.to_owned(),
            protocol: protocol.unwrap_or(declared),
            skips_routing: !self.sees_requests && (router.is_some() || splitter.is_some()),
            routes,
            otherwise,
            splits: std::mem::take(&mut self.splits),
            targets: std::mem::take(&mut self.targets),
        })
    }

    fn note_protocol(&mut self, service: &str) -> Result<(), Refusal> {
        let protocol = self.routing.protocol(service);
        let first = *self.protocol.get_or_insert(protocol);
        refuse_if(
            protocol != first,
            format_args!(
                "discovery chain {:?} uses inconsistent protocols; service {service:?} has \
                 \"{protocol}\" which is not \"{first}\"",
                self.service
            ),
        )
    }

    fn branch(&mut self, route: &'a Route) -> Result<Branch, Refusal> {
        let mut wanted = Wanted { service: self.service, subset: "" };
        if let Some(destination) = &route.destination {
            wanted.subset = &destination.service_subset;
            if !destination.service.is_empty() {
                wanted.service = &destination.service;
            }
        }
        Ok(Branch { route: route.clone(), next: self.step(wanted)? })
    }

    /// Naming a subset bypasses the splitter of its service.
    fn splitter_for(&self, wanted: Wanted<'_>) -> Option<&'a Splitter> {
        let applies = self.sees_requests && wanted.subset.is_empty();
        self.routing.splitter(wanted.service).filter(|_| applies)
    }

    fn step(&mut self, wanted: Wanted<'a>) -> Result<Step, Refusal> {
        let Some(splitter) = self.splitter_for(wanted) else {
            return self.target_with_failover(wanted).map(Step::Target);
        };
        if let Some(place) = self.splits.iter().position(|split| split.service == splitter.name) {
            return Ok(Step::Split(place));
        }
        let shares = self.shares(splitter, &mut Vec::new())?;
        self.splits.push(Split { service: splitter.name.clone(), shares });
        Ok(Step::Split(self.splits.len() - 1))
    }

    /// `outer` names the splitters that have led here.
    fn shares(
        &mut self,
        splitter: &'a Splitter,
        outer: &mut Vec<&'a str>,
    ) -> Result<Vec<Share>, Refusal> {
        let is_circle = outer.contains(&&*splitter.name);
        outer.push(&splitter.name);
        refuse_if(is_circle, format_args!("detected circular reference: {}", outer.join(" -> ")))?;
        check_count("nested splitters", outer.len(), DEPTH_MAX)?;
        self.visits += 1;
        check_count("uses of splitters in a discovery chain", self.visits, VISITS_MAX)?;
        let mut shares = Vec::new();
        for (place, split) in splitter.splits.iter().enumerate() {
            self.latest = Some((Link::Split(place), &splitter.name));
            let wanted =
                Wanted { service: splitter.service_of(split), subset: &split.service_subset };
            match self.splitter_for(wanted).filter(|inner| inner.name != splitter.name) {
                Some(inner) => {
                    let scale =
                        |share: Share| Share { weight: share.weight.of(split.weight), ..share };
                    shares.extend(self.shares(inner, outer)?.into_iter().map(scale));
                }
                None => {
                    let target = self.target_with_failover(wanted)?;
                    shares.push(Share { weight: split.weight, target });
                }
            }
            check_count("splits", shares.len(), SPLITS_MAX)?;
        }
        outer.pop();
        Ok(shares)
    }

    fn target_with_failover(&mut self, wanted: Wanted<'a>) -> Result<usize, Refusal> {
        let wanted = self.resolve(wanted)?;
        let place = self.target(wanted)?;
        let rules = self.routing.resolver(wanted.service).map(|resolver| &resolver.failover);
        let rule = rules.and_then(|rules| rules.get(wanted.subset).or_else(|| rules.get(WILDCARD)));
        let other = rule.map(|reference| wanted.following(reference));
        if let Some(other) = other.filter(|other| other.key() != wanted.key()) {
            self.latest = Some((Link::Failover, wanted.service));
            let other = self.resolve(other)?;
            self.targets[place].failover = Some(self.target(other)?);
        }
        Ok(place)
    }

    /// Applies redirects and default subsets until neither changes anything.
    fn resolve(&mut self, mut wanted: Wanted<'a>) -> Result<Wanted<'a>, Refusal> {
        let mut visited = BTreeSet::new();
        loop {
            let service = wanted.service;
            refuse_if(
                !visited.insert(wanted.key()),
                format_args!("detected circular resolver redirect at {service:?}"),
            )?;
            check_count("redirects", visited.len(), DEPTH_MAX)?;
            self.note_protocol(service)?;
            let Some(resolver) = self.routing.resolver(service) else { return Ok(wanted) };
            let redirected = resolver.redirect.as_ref().map(|other| wanted.following(other));
            wanted = match redirected.filter(|other| other.key() != wanted.key()) {
                Some(other) => {
                    self.latest = Some((Link::Redirect, service));
                    other
                }
                None if wanted.subset.is_empty() && !resolver.default_subset.is_empty() => {
                    Wanted { service, subset: &resolver.default_subset }
                }
                None => return Ok(wanted),
            };
        }
    }

    fn target(&mut self, Wanted { service, subset }: Wanted<'_>) -> Result<usize, Refusal> {
        let is_same = |known: &Target| known.service == service && known.subset_name == subset;
        if let Some(place) = self.targets.iter().position(is_same) {
            return Ok(place);
        }
        let neutral = Resolver::default();
        let resolver = self.routing.resolver(service).unwrap_or(&neutral);
        let selection = resolver.subsets.get(subset);
        refuse_if(
            !subset.is_empty() && selection.is_none(),
            format_args!("service {service:?} does not have a subset named {subset:?}"),
        )?;
        let target = Target {
            service: service.to_owned(),
            subset_name: subset.to_owned(),
            subset: selection.cloned().unwrap_or_default(),
            connect_timeout: resolver.connect_timeout,
            request_timeout: resolver.request_timeout,
            is_configured: !resolver.is_neutral(),
            failover: None,
        };
        let label = target.label();
        refuse_if(
            self.targets.iter().any(|known| known.label() == label),
            format_args!("{label:?} names both a service and a subset in one discovery chain"),
        )?;
        self.targets.push(target);
        check_count("targets in a discovery chain", self.targets.len(), TARGETS_MAX)?;
        Ok(self.targets.len() - 1)
    }
}
