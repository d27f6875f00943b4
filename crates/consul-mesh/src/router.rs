//! The entry `service-router`: chooses where a request goes by its path, headers and method.

use std::collections::BTreeSet;

use quorate_consul_catalog::formats::GoDuration;
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use serde::{Deserialize, Serialize};

use crate::fields::{Meta, check_meta, check_service_name, is_default, refuse_if, timeout};
use crate::pattern;

const ROUTES_MAX: usize = 256;
/// Headers, parameters, methods or status codes in one route.
const CONDITIONS_MAX: usize = 32;
const TEXT_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Router {
    pub(crate) name: String,
    /// The first match counts. Other requests go to the service itself.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) routes: Vec<Route>,
    #[serde(skip_serializing_if = "is_default")]
    meta: Meta,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Route {
    #[serde(skip_serializing_if = "is_default")]
    r#match: Option<Match>,
    #[serde(skip_serializing_if = "is_default")]
    pub destination: Option<Destination>,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default)]
struct Match {
    #[serde(rename = "HTTP", skip_serializing_if = "is_default")]
    http: Option<HttpMatch>,
}

/// A request must meet all conditions that are not empty.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct HttpMatch {
    #[serde(skip_serializing_if = "is_default")]
    pub path_exact: String,
    #[serde(skip_serializing_if = "is_default")]
    pub path_prefix: String,
    #[serde(skip_serializing_if = "is_default")]
    pub path_regex: String,
    #[serde(skip_serializing_if = "is_default")]
    pub header: Vec<FieldMatch>,
    #[serde(skip_serializing_if = "is_default")]
    pub query_param: Vec<FieldMatch>,
    #[serde(skip_serializing_if = "is_default")]
    pub methods: Vec<String>,
}

/// One test of a header or of a parameter.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct FieldMatch {
    pub name: String,
    #[serde(skip_serializing_if = "is_default")]
    pub present: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub exact: String,
    #[serde(skip_serializing_if = "is_default")]
    pub prefix: String,
    #[serde(skip_serializing_if = "is_default")]
    pub suffix: String,
    #[serde(skip_serializing_if = "is_default")]
    pub regex: String,
    #[serde(skip_serializing_if = "is_default")]
    pub invert: bool,
}

#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Destination {
    /// Empty for the router's own.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) service: String,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) service_subset: String,
    /// Replaces the matched part of the path.
    #[serde(skip_serializing_if = "is_default")]
    pub prefix_rewrite: String,
    #[serde(skip_serializing_if = "is_default", deserialize_with = "timeout")]
    pub request_timeout: GoDuration,
    #[serde(skip_serializing_if = "is_default", deserialize_with = "timeout")]
    pub idle_timeout: GoDuration,
    #[serde(skip_serializing_if = "is_default")]
    pub num_retries: u32,
    /// Envoy repeats such requests in any case, since no application has seen them.
    #[serde(skip_serializing_if = "is_default")]
    retry_on_connect_failure: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub retry_on_status_codes: Vec<u32>,
}

impl Router {
    pub(crate) fn normalize(&mut self) -> Result<(), Refusal> {
        check_service_name("Name", &self.name)?;
        check_count("routes", self.routes.len(), ROUTES_MAX)?;
        for (place, route) in self.routes.iter_mut().enumerate() {
            route.normalize().map_err(|Refusal { status, text }| {
                Refusal::new(status, format_args!("Route[{place}] {text}"))
            })?;
        }
        check_meta(&self.meta)
    }

    pub(crate) fn services(&self) -> impl Iterator<Item = &str> {
        self.routes.iter().filter_map(|route| Some(&*route.destination.as_ref()?.service))
    }
}

impl Route {
    /// The route that follows the routes of every router.
    pub(crate) fn fallback(service: &str) -> Self {
        let http = HttpMatch { path_prefix: "/".to_owned(), ..HttpMatch::default() };
        let destination = Destination { service: service.to_owned(), ..Destination::default() };
        Self { r#match: Some(Match { http: Some(http) }), destination: Some(destination) }
    }

    /// `None` if every request matches.
    pub fn conditions(&self) -> Option<&HttpMatch> {
        self.r#match.as_ref()?.http.as_ref()
    }

    fn normalize(&mut self) -> Result<(), Refusal> {
        if let Some(Match { http: Some(conditions) }) = &mut self.r#match {
            conditions.normalize()?;
        }
        let Some(destination) = &self.destination else { return Ok(()) };
        if !destination.service.is_empty() {
            check_service_name("Destination.Service", &destination.service)?;
        }
        let has_prefix = self.conditions().is_some_and(|conditions| {
            !conditions.path_exact.is_empty() || !conditions.path_prefix.is_empty()
        });
        refuse_if(
            !destination.prefix_rewrite.is_empty() && !has_prefix,
            "can have PrefixRewrite only with PathExact or PathPrefix",
        )?;
        check_path("PrefixRewrite", &destination.prefix_rewrite)?;
        check_count("status codes", destination.retry_on_status_codes.len(), CONDITIONS_MAX)
    }
}

impl HttpMatch {
    fn normalize(&mut self) -> Result<(), Refusal> {
        refuse_if(
            count_set([&self.path_exact, &self.path_prefix, &self.path_regex]) > 1,
            "can have only one of PathExact, PathPrefix and PathRegex",
        )?;
        check_path("PathExact", &self.path_exact)?;
        check_path("PathPrefix", &self.path_prefix)?;
        check_pattern("PathRegex", &self.path_regex)?;
        let count = self.header.len() + self.query_param.len() + self.methods.len();
        check_count("conditions", count, CONDITIONS_MAX)?;
        for (place, header) in self.header.iter().enumerate() {
            header.check(&format!("Header[{place}]"))?;
        }
        for (place, parameter) in self.query_param.iter().enumerate() {
            let field = format!("QueryParam[{place}]");
            refuse_if(
                parameter.invert || count_set([&parameter.prefix, &parameter.suffix]) > 0,
                format_args!("{field} can have no Prefix, Suffix or Invert"),
            )?;
            parameter.check(&field)?;
        }
        let mut seen = BTreeSet::new();
        for method in &mut self.methods {
            method.make_ascii_uppercase();
            // The methods of a route become one regular expression.
            let is_word = (1..=TEXT_BYTES_MAX).contains(&method.len())
                && method.bytes().all(|byte| byte.is_ascii_uppercase() || byte == b'-');
            refuse_if(!is_word, format_args!("Methods contains the invalid method {method:?}"))?;
            let is_new = seen.insert(method.clone());
            refuse_if(!is_new, format_args!("Methods contains {method:?} more than once"))?;
        }
        Ok(())
    }
}

impl FieldMatch {
    fn check(&self, field: &str) -> Result<(), Refusal> {
        let Self { name, present, exact, prefix, suffix, regex, .. } = self;
        refuse_if(name.is_empty(), format_args!("{field} needs a Name"))?;
        refuse_if(
            count_set([exact, prefix, suffix, regex]) + usize::from(*present) != 1,
            format_args!("{field} needs exactly one of Present, Exact, Prefix, Suffix and Regex"),
        )?;
        [name, exact, prefix, suffix].into_iter().try_for_each(|text| check_text(field, text))?;
        check_pattern(&format!("{field}.Regex"), regex)
    }
}

fn count_set<const COUNT: usize>(fields: [&String; COUNT]) -> usize {
    fields.into_iter().filter(|field| !field.is_empty()).count()
}

fn check_text(field: &str, text: &str) -> Result<(), Refusal> {
    refuse_if(
        text.len() > TEXT_BYTES_MAX || text.contains(char::is_control),
        format_args!("{field} must have at most {TEXT_BYTES_MAX} bytes of printable text"),
    )
}

fn check_path(field: &str, path: &str) -> Result<(), Refusal> {
    check_text(field, path)?;
    let is_path = path.is_empty() || (path.starts_with('/') && !path.contains(' '));
    refuse_if(!is_path, format_args!("{field} must begin with '/', and have no space: {path:?}"))
}

fn check_pattern(field: &str, text: &str) -> Result<(), Refusal> {
    pattern::check(text).map_err(|problem| {
        Refusal::failed(format!("{field} is not a valid regular expression: {problem}"))
    })
}
