//! Parses the rules of a policy, such as `key_prefix "app/" { policy = "write" }`.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use thiserror::Error;

use crate::formats::hcl::{self, SyntaxError};

/// What a rule is about.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Resource {
    /// Tokens, policies and roles.
    Acl,
    /// An agent's settings, metrics and log, by the name of its node.
    Agent,
    /// Events, by name.
    Event,
    Key,
    /// Nodes, by name.
    Node,
    /// The members of the cluster.
    Operator,
    /// Prepared queries, by name.
    Query,
    /// Services, by name.
    Service,
    /// Sessions, by the name of their node.
    Session,
    /// Intentions, by their destination. Rules for this variant or the next reach an agent only as
    /// text.
    Intention,
    /// The settings of the whole mesh.
    Mesh,
}

/// Among rules for the same name, the greatest level wins.
#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub enum Level {
    /// Allows reading.
    Read,
    /// Also list keys.
    List,
    /// Also change.
    Write,
    /// Allows nothing.
    Deny,
}

#[derive(Clone, Debug, Deserialize, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Rule {
    pub(super) resource: Resource,
    pub(super) name: String,
    pub(super) is_prefix: bool,
    pub(super) level: Level,
}

impl Rule {
    pub(super) fn exact(resource: Resource, name: &str, level: Level) -> Self {
        Self { resource, name: name.to_owned(), is_prefix: false, level }
    }

    /// For all names.
    pub(super) fn all(resource: Resource, level: Level) -> Self {
        Self { resource, name: String::new(), is_prefix: true, level }
    }
}

/// Why the rules are refused. Consul ignores unknown resources, but a misspelt `deny` must not pass.
#[derive(Debug, Error)]
pub(crate) enum RuleError {
    #[error(transparent)]
    Syntax(#[from] SyntaxError),
    #[error("unknown resource {0:?}")]
    Resource(String),
    #[error("{0} needs a name and a block with a policy")]
    Form(String),
    #[error("invalid policy {0}: expected read, write or deny, or list for keys")]
    Level(Value),
}

/// Resources of features that do not exist here. Their rules have no effect. Of `mesh`, that is
/// only the form `mesh_prefix`, which a stored policy can contain.
pub(super) const WITHOUT_EFFECT: [&str; 5] =
    ["keyring", "mesh", "peering", "namespace", "identity"];

/// The level of `mesh` or `intentions`. The last one counts, and an empty one is no rule. Earlier
/// releases accepted any value, so an invalid one denies instead of failing the policy.
fn mesh_level(value: &Value) -> Option<Level> {
    let last = one_or_many(value).last().filter(|last| !last.is_null() && **last != "")?;
    Some(level(Resource::Mesh, last).unwrap_or(Level::Deny))
}

/// Parses stored rules, as every release does. `plain_form` rewrites other forms before they are stored.
pub(crate) fn parse_rules(text: &str) -> Result<Vec<Rule>, RuleError> {
    let mut rules = Vec::new();
    for (word, value) in &hcl::parse_stored(text)? {
        let (kind, is_prefix) =
            word.strip_suffix("_prefix").map_or((word.as_str(), false), |kind| (kind, true));
        let resource = match (kind, is_prefix) {
            ("acl", false) => Resource::Acl,
            ("operator", false) => Resource::Operator,
            ("agent", _) => Resource::Agent,
            ("event", _) => Resource::Event,
            ("key", _) => Resource::Key,
            ("node", _) => Resource::Node,
            ("query", _) => Resource::Query,
            ("service", _) => Resource::Service,
            ("session", _) => Resource::Session,
            ("mesh", false) => {
                rules.extend(mesh_level(value).map(|level| Rule::exact(Resource::Mesh, "", level)));
                continue;
            }
            _ if WITHOUT_EFFECT.contains(&kind) => continue,
            _ => return Err(RuleError::Resource(word.clone())),
        };
        if matches!(resource, Resource::Acl | Resource::Operator) {
            rules.push(Rule {
                resource,
                name: String::new(),
                is_prefix,
                level: level(resource, value)?,
            });
            continue;
        }
        match named_rules(word, value, resource) {
            // Earlier releases stored these unread. The other rules of such a policy must stay in force.
            Err(_) if resource == Resource::Query => {}
            named => rules.extend(named?),
        }
    }
    Ok(rules)
}

fn named_rules(word: &str, value: &Value, resource: Resource) -> Result<Vec<Rule>, RuleError> {
    let (malformed, mut rules) = (|| RuleError::Form(word.to_owned()), Vec::new());
    for by_name in one_or_many(value) {
        for (name, blocks) in by_name.as_object().ok_or_else(malformed)? {
            // One rule for all blocks, so that a long name is not copied for each.
            let (mut greatest, mut of_intentions) = (None, None);
            for block in one_or_many(blocks) {
                let policy = block.get("policy").ok_or_else(malformed)?;
                greatest = greatest.max(Some(level(resource, policy)?));
                if resource == Resource::Service {
                    of_intentions = of_intentions.max(mesh_level(&block["intentions"]));
                }
            }
            let is_prefix = word.ends_with("_prefix");
            for (resource, level) in [(resource, greatest), (Resource::Intention, of_intentions)] {
                rules.extend(level.map(|level| Rule {
                    resource,
                    name: name.clone(),
                    is_prefix,
                    level,
                }));
            }
        }
    }
    Ok(rules)
}

/// The level that a rule for a service gives if it lacks `intentions`.
pub(super) fn implied_for_intentions(of_service: Level) -> Level {
    if of_service == Level::Deny { Level::Deny } else { Level::Read }
}

fn one_or_many(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

fn level(resource: Resource, value: &Value) -> Result<Level, RuleError> {
    match value.as_str().map(str::to_ascii_lowercase).as_deref() {
        Some("read") => Ok(Level::Read),
        Some("list") if resource == Resource::Key => Ok(Level::List),
        Some("write") => Ok(Level::Write),
        Some("deny") => Ok(Level::Deny),
        _ => Err(RuleError::Level(value.clone())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hcl_and_json_give_the_same_rules() {
        let hcl = parse_rules(
            "key_prefix \"a\" { policy = \"list\" } keyring = \"read\" operator = \"deny\"",
        );
        let json = parse_rules(r#"{"key_prefix": {"a": {"policy": "list"}}, "operator": "deny"}"#);
        assert_eq!(hcl.as_ref().unwrap().len(), 2);
        assert_eq!(hcl.unwrap(), json.unwrap());
    }

    #[test]
    fn mistakes_are_refused() {
        for (text, error) in [
            ("key_prefx \"\" { policy = \"deny\" }", "unknown resource \"key_prefx\""),
            ("key { policy = \"deny\" }", "key needs a name and a block with a policy"),
            ("node \"a\" { policy = \"list\" }", "invalid policy \"list\""),
        ] {
            assert!(parse_rules(text).unwrap_err().to_string().starts_with(error), "{text}");
        }
    }
}
