//! The entry `service-resolver`: which instances stand for a service.

use std::collections::BTreeMap;

use quorate_consul_catalog::acl::WILDCARD;
use quorate_consul_catalog::definitions::proxy::GatewayKind;
use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::formats::filter::Filter;
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::fields::{Meta, check_meta, check_service_name, is_default, refuse_if, timeout};

const SUBSETS_MAX: usize = 64;
const SUBSET_NAME_BYTES_MAX: usize = 63;
/// Agents send it in a URL.
const FILTER_BYTES_MAX: usize = 2048;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Resolver {
    pub(crate) name: String,
    /// For calls that name no subset; empty for all instances.
    #[serde(skip_serializing_if = "is_default")]
    pub default_subset: String,
    #[serde(skip_serializing_if = "is_default")]
    pub subsets: BTreeMap<String, Subset>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) redirect: Option<Reference>,
    /// By the subset that has no healthy instance, or `*` for any.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) failover: BTreeMap<String, Reference>,
    #[serde(skip_serializing_if = "is_default", deserialize_with = "timeout")]
    pub(crate) connect_timeout: GoDuration,
    #[serde(skip_serializing_if = "is_default", deserialize_with = "timeout")]
    pub(crate) request_timeout: GoDuration,
    #[serde(skip_serializing_if = "is_default")]
    meta: Meta,
}

/// Selects instances. The default selects all that are not critical.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Subset {
    /// As `?filter` of `/v1/health/service`.
    #[serde(skip_serializing_if = "is_default")]
    pub filter: String,
    /// Whether a warning excludes an instance.
    #[serde(skip_serializing_if = "is_default")]
    pub only_passing: bool,
}

/// Names other instances. An empty field stays as it is.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub(crate) struct Reference {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) service: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) service_subset: String,
    /// Of a redirect. This field and the next can name only the local datacenter, and are kept
    /// because clients compare what they read with what they wrote.
    #[serde(skip_serializing_if = "is_default")]
    datacenter: String,
    /// Of a failover.
    #[serde(skip_serializing_if = "is_default")]
    datacenters: Vec<String>,
}

impl Subset {
    /// The filter for the proxies of a service. A terminating gateway passes, because it selects
    /// the subset itself. Empty for none.
    pub fn filter_of_proxies(&self) -> String {
        match self.filter.trim() {
            "" => String::new(),
            filter => {
                format!("({filter}) or Service.Kind == {:?}", GatewayKind::Terminating.name())
            }
        }
    }

    /// `sample` is an instance with all fields, or null to check only the syntax.
    pub fn check(&self, name: &str, sample: &Value) -> Result<(), Refusal> {
        check_count("bytes in a Filter", self.filter.len(), FILTER_BYTES_MAX)?;
        // The filter must be complete by itself, or it could reach out of its parentheses.
        for filter in [&self.filter, &self.filter_of_proxies()] {
            Filter::parse(filter, sample).map_err(|error| {
                Refusal::failed(format!(
                    "Filter for subset {name:?} is not a valid expression: {error}"
                ))
            })?;
        }
        Ok(())
    }
}

/// The name of a subset becomes a label of a name in TLS.
fn check_subset_name(name: &str) -> Result<(), Refusal> {
    let is_label = (1..=SUBSET_NAME_BYTES_MAX).contains(&name.len())
        && name.trim_matches('-') == name
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    refuse_if(
        !is_label,
        format_args!(
            "Subset {name:?} is invalid: use up to {SUBSET_NAME_BYTES_MAX} lower-case letters and \
             digits, and hyphens between them"
        ),
    )
}

impl Resolver {
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        check_service_name("Name", &self.name)?;
        check_count("subsets", self.subsets.len(), SUBSETS_MAX)?;
        for (name, subset) in &self.subsets {
            check_subset_name(name)?;
            subset.check(name, &Value::Null)?;
        }
        self.check_subset("DefaultSubset", &self.default_subset)?;
        if let Some(redirect) = &self.redirect {
            refuse_if(!self.failover.is_empty(), "Redirect and Failover cannot both be set")?;
            let stays_local = !redirect.datacenter.is_empty() && redirect.service_subset.is_empty();
            refuse_if(redirect.service.is_empty() && !stays_local, "Redirect.Service must be set")?;
            self.check_reference("Redirect", redirect)?;
        }
        for (subset, reference) in &self.failover {
            let field = format!("Failover[{subset:?}]");
            let is_known = subset == WILDCARD || self.subsets.contains_key(subset);
            refuse_if(!is_known, format_args!("{field}: not a valid subset"))?;
            refuse_if(
                is_default(reference),
                format_args!("{field} needs Service or ServiceSubset"),
            )?;
            self.check_reference(&field, reference)?;
        }
        check_meta(&self.meta)
    }

    /// Refuses every datacenter except the local one.
    pub(crate) fn check_datacenters(&self, local: &str) -> Result<(), Refusal> {
        let redirect = self.redirect.iter().map(|reference| ("Redirect".to_owned(), reference));
        let failovers = self
            .failover
            .iter()
            .map(|(subset, reference)| (format!("Failover[{subset:?}]"), reference));
        for (field, Reference { datacenter, datacenters, .. }) in redirect.chain(failovers) {
            let mut names = datacenters.iter().chain([datacenter]);
            if let Some(other) = names.find(|name| !name.is_empty() && *name != local) {
                return Err(Refusal::unsupported(&format!(
                    "federation: remove the datacenter {other:?} from {field}"
                )));
            }
        }
        Ok(())
    }

    fn check_subset(&self, field: &str, subset: &str) -> Result<(), Refusal> {
        let is_known = subset.is_empty() || self.subsets.contains_key(subset);
        refuse_if(!is_known, format_args!("{field} {subset:?} is not a valid subset"))
    }

    fn check_reference(&self, field: &str, reference: &Reference) -> Result<(), Refusal> {
        if reference.service.is_empty() || reference.service.eq_ignore_ascii_case(&self.name) {
            return self.check_subset(&format!("{field}.ServiceSubset"), &reference.service_subset);
        }
        check_service_name(&format!("{field}.Service"), &reference.service)
    }

    /// Whether it changes nothing.
    pub(crate) fn is_neutral(&self) -> bool {
        *self == Self { name: self.name.clone(), meta: self.meta.clone(), ..Self::default() }
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &str> {
        self.redirect.iter().chain(self.failover.values()).map(|reference| &*reference.service)
    }
}
