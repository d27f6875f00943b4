//! Binding rules: how they are stored, and what they grant to an identity.

use quorate_consul_catalog::acl::document_id;
use quorate_consul_catalog::acl::policies::{Grant, Policy};
use quorate_consul_catalog::acl::templates::{Template, Variables};
use quorate_consul_catalog::formats::filter::FilterError;
use quorate_consul_catalog::formats::json;
use quorate_consul_catalog::limits::check_count;
use quorate_consul_catalog::refusal::Refusal;
use quorate_consul_catalog::store::document;
use quorate_consul_catalog::work::Work;
use quorate_registry::{Document, Operation, Registry, Stored, Verb};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::COLLECTION;
use crate::config::Config;
use crate::identity::{Identity, parse_selector};
use crate::method::{AuthMethod, is_plain_name};

/// Rules of all methods together. One command can delete them, and a search by ID visits them.
pub(crate) const RULES_MAX: usize = 4096;
const RULE_BYTES_MAX: usize = 8 << 10;
/// The ID of a rule's document is `rule/METHOD/ID`.
const KIND: &str = "rule";
const TEMPLATED_POLICY: &str = "templated-policy";

#[derive(Debug, Error)]
pub(crate) enum RuleError {
    #[error("the Selector is invalid: {0}")]
    Selector(#[from] FilterError),
    #[error(
        "the Selector is invalid: {0} has several values, so test it with `in`, `not in` or `is empty`"
    )]
    NoText(String),
    #[error("unknown BindType {0:?}: use service, node, role, policy or templated-policy")]
    Type(String),
    #[error("only the BindType templated-policy takes BindVars")]
    UnusedVariables,
    #[error("a variable lacks its closing brace")]
    Unclosed,
    #[error("unknown variable {0:?}: use value.NAME, with a name from the method's ClaimMappings")]
    Variable(String),
    #[error("the bound name exceeds {0} bytes")]
    TooLong(usize),
    #[error("the bound name {0:?} needs letters, digits, '-' or '_'")]
    Name(String),
    #[error(
        "the bound name {0:?} needs lower-case letters and digits, with '-' or '_' only between them"
    )]
    IdentityName(String),
    #[error(
        "a claim cannot choose the policy {0:?}: name it in a rule of its own, with a Selector"
    )]
    ChosenBuiltin(String),
    #[error(transparent)]
    Template(#[from] Refusal),
}

/// Grants a right to the logins whose claims match a selector.
#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct BindingRule {
    /// A UUID.
    #[serde(rename = "ID")]
    pub id: String,
    description: String,
    /// The name of its method, which cannot change.
    pub auth_method: String,
    pub(crate) selector: String,
    bind_type: String,
    bind_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    bind_vars: Option<Variables>,
}

impl BindingRule {
    pub fn find(registry: &Registry, id: &str) -> Option<Stored<Document>> {
        let id = id.to_ascii_lowercase();
        Self::all(registry).into_iter().find(|rule| rule.id.rsplit('/').next() == Some(&id))
    }

    pub fn all(registry: &Registry) -> Vec<Stored<Document>> {
        registry.documents(COLLECTION, &document_id(KIND, ""))
    }

    /// The documents of one method's rules.
    pub fn of_method(registry: &Registry, method: &str) -> Vec<Stored<Document>> {
        registry.documents(COLLECTION, &document_id(KIND, &format!("{method}/")))
    }

    pub fn decode(document: &Document) -> Self {
        json::stored(&document.body)
    }

    pub fn method(&self, registry: &Registry) -> Result<Stored<Document>, Refusal> {
        AuthMethod::find(registry, &self.auth_method).ok_or_else(|| {
            Refusal::failed(format!("cannot find auth method with name {:?}", self.auth_method))
        })
    }

    /// Checks it against the settings of its method. Can be slow.
    pub fn check(&self, config: &Config) -> Result<(), Refusal> {
        check_count("bytes in a binding rule", json::encoded_bytes(self), RULE_BYTES_MAX)?;
        let invalid = |error: RuleError| Refusal::failed(format!("Invalid Binding Rule: {error}"));
        parse_selector(&self.selector).map_err(invalid)?;
        self.grant(&Identity::example(config)).map(drop).map_err(invalid)
    }

    /// The operations that add a checked rule.
    pub fn plan_addition(&self, registry: &Registry) -> Result<Vec<Operation>, Refusal> {
        self.method(registry)?;
        check_count("binding rules", Self::all(registry).len() + 1, RULES_MAX)?;
        Ok(vec![self.write()])
    }

    /// The operations that replace the rule with the same ID by a checked one.
    pub fn plan_update(&self, registry: &Registry) -> Result<Vec<Operation>, Refusal> {
        if !self.replaced(registry)?.auth_method.eq_ignore_ascii_case(&self.auth_method) {
            return Err(Refusal::failed("The AuthMethod of a binding rule cannot change"));
        }
        Ok(vec![self.write()])
    }

    /// The stored rule with the same ID.
    pub fn replaced(&self, registry: &Registry) -> Result<Self, Refusal> {
        let old = Self::find(registry, &self.id).map(|old| Self::decode(&old));
        old.ok_or_else(|| Refusal::failed(format!("cannot find binding rule {:?}", self.id)))
    }

    pub(crate) fn write(&self) -> Operation {
        let id = document_id(KIND, &format!("{}/{}", self.auth_method, self.id));
        document(Verb::Set, COLLECTION, id, self)
    }

    /// `None` if the selector does not match, or is invalid: 0.4.0 stored selectors with wrong types.
    pub(crate) fn apply(
        &self,
        identity: &Identity<'_>,
        work: &Work,
    ) -> Result<Option<Grant>, RuleError> {
        let selector = match parse_selector(&self.selector) {
            Ok(selector) => selector,
            Err(error) => {
                tracing::warn!(rule = self.id, %error, "this binding rule matches no login: update it");
                return Ok(None);
            }
        };
        identity.matches(&selector, work).then(|| self.grant(identity)).transpose()
    }

    fn grant(&self, identity: &Identity<'_>) -> Result<Grant, RuleError> {
        let variable = self.bind_vars.as_ref().map_or("", |variables| &variables.name);
        if !variable.is_empty() && self.bind_type != TEMPLATED_POLICY {
            return Err(RuleError::UnusedVariables);
        }
        let name = identity.fill_in(&self.bind_name)?;
        match &*self.bind_type {
            "service" => identity_name(name).map(Grant::Service),
            "node" => identity_name(name).map(Grant::Node),
            "role" if is_plain_name(&name) => Ok(Grant::Role(name)),
            "policy" if name != self.bind_name && Policy::is_builtin_name(&name) => {
                Err(RuleError::ChosenBuiltin(name))
            }
            // As in `builtin/global-read-only`.
            "policy" if name.splitn(2, '/').all(is_plain_name) => Ok(Grant::Policy(name)),
            "role" | "policy" => Err(RuleError::Name(name)),
            TEMPLATED_POLICY => {
                // A claim cannot choose the template.
                let template = Template::with_name(&self.bind_name)?;
                let variable = identity.fill_in(variable)?;
                template.check(&variable)?;
                Ok(Grant::Template { name, variable: template.named.map(|_| variable) })
            }
            other => Err(RuleError::Type(other.to_owned())),
        }
    }
}

fn identity_name(name: String) -> Result<String, RuleError> {
    let is_valid = is_plain_name(&name)
        && !name.bytes().any(|byte| byte.is_ascii_uppercase())
        && name.trim_matches(['-', '_']) == name;
    if is_valid { Ok(name) } else { Err(RuleError::IdentityName(name)) }
}
